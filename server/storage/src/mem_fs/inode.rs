//! The content of one in-memory file, and the part of it that survives a power loss.

use super::Tearing;

/// Sector size in bytes. Each sector of a write may survive a power loss or not.
const SECTOR: usize = 512;

/// A sparse file: the range from the end of `bytes` up to `len` reads as zeros.
#[derive(Debug, Clone, Default)]
pub(super) struct Content {
    pub(super) bytes: Vec<u8>,
    pub(super) len: usize,
}

/// A change that has not been synced.
#[derive(Debug, Clone)]
pub(super) enum Change {
    Write(usize, Vec<u8>),
    SetLen(usize),
}

impl Content {
    fn write(&mut self, offset: usize, bytes: &[u8]) {
        let end = offset + bytes.len();
        self.bytes.resize(self.bytes.len().max(end), 0);
        if let Some(range) = self.bytes.get_mut(offset..end) {
            range.copy_from_slice(bytes);
        }
        self.len = self.len.max(end);
    }

    fn set_len(&mut self, len: usize) {
        self.bytes.truncate(len);
        self.len = len;
    }

    fn apply(&mut self, change: &Change) {
        match change {
            Change::Write(offset, bytes) => self.write(*offset, bytes),
            Change::SetLen(len) => self.set_len(*len),
        }
    }

    /// Writes the parts of `bytes` that lie in the sectors, counted from the start of the file, that `keeps` selects.
    fn write_sectors(
        &mut self,
        mut offset: usize,
        mut bytes: &[u8],
        mut keeps: impl FnMut(usize) -> bool,
    ) {
        while !bytes.is_empty() {
            let (part, rest) = bytes.split_at(bytes.len().min(SECTOR - offset % SECTOR));
            if keeps(offset / SECTOR) {
                self.write(offset, part);
            }
            (offset, bytes) = (offset + part.len(), rest);
        }
    }

    /// Fills `out` with the bytes from `offset` on.
    pub(super) fn read(&self, offset: usize, out: &mut [u8]) {
        out.fill(0);
        let stored = self.bytes.get(offset..).unwrap_or_default();
        out.iter_mut()
            .zip(stored)
            .for_each(|(to, from)| *to = *from);
    }
}

/// A file, with its content in the page cache and on the disk.
#[derive(Debug, Clone, Default)]
pub(super) struct Inode {
    pub(super) cached: Content,
    durable: Content,
    unsynced: Vec<Change>,
    /// The offset up to which space is allocated ahead of writes.
    pub(super) preallocated: u64,
}

impl Inode {
    /// The bytes that the file takes on its volume.
    pub(super) fn allocated(&self) -> u64 {
        self.preallocated.max(self.cached.bytes.len() as u64)
    }

    pub(super) fn change(&mut self, change: Change) {
        if let Change::SetLen(len) = change
            && len <= self.cached.len
        {
            self.preallocated = self.preallocated.min(len as u64);
        }
        self.cached.apply(&change);
        self.unsynced.push(change);
    }

    pub(super) fn sync(&mut self) {
        self.unsynced
            .drain(..)
            .for_each(|change| self.durable.apply(&change));
    }

    /// Models a failed fsync: the unsynced writes stay readable, but never become durable. Changes of the file length
    /// are not affected, because they go through the file system's journal.
    pub(super) fn fail_sync(&mut self) {
        self.unsynced
            .retain(|change| matches!(change, Change::SetLen(_)));
    }

    /// Returns the content that a direct read would see. Direct I/O first writes back the dirty pages of the page
    /// cache.
    pub(super) fn on_disk(&self) -> Content {
        let mut synced = self.clone();
        synced.sync();
        synced.durable
    }

    /// Flips bits of one byte, in the cache and on the disk.
    pub(super) fn flip(&mut self, offset: usize, mask: u8) {
        let contents = [&mut self.cached, &mut self.durable].into_iter();
        contents
            .filter_map(|content| content.bytes.get_mut(offset))
            .for_each(|byte| *byte ^= mask);
    }

    /// Loses, keeps or tears each unsynced change at random.
    pub(super) fn lose_power(&mut self, below: &mut impl FnMut(usize) -> usize, tearing: Tearing) {
        if !self.unsynced.is_empty() {
            let lengths = [self.durable.len, self.cached.len];
            // Sometimes lose or keep all unsynced changes, because independent random choices would rarely produce
            // these two cases.
            match below(6) {
                0 => self.unsynced.clear(),
                1 => self.sync(),
                _ => self.tear(below, tearing),
            }
            // The length may reach the disk without the data, or the data without the length.
            if let Some(len) = lengths
                .get(below(5))
                .filter(|_| tearing == Tearing::Sectors)
            {
                self.durable.set_len(*len);
            }
        }
        self.cached.clone_from(&self.durable);
    }

    fn tear(&mut self, below: &mut impl FnMut(usize) -> usize, tearing: Tearing) {
        for change in self.unsynced.drain(..) {
            match (below(3), &change) {
                (0, _) => {}
                (1, _) | (_, Change::SetLen(_)) => self.durable.apply(&change),
                (_, Change::Write(offset, bytes)) => {
                    let is_cut = tearing == Tearing::Prefix || below(2) == 0;
                    let len = if is_cut {
                        below(bytes.len() + 1)
                    } else {
                        bytes.len()
                    };
                    let in_order = tearing == Tearing::Prefix || is_cut && below(2) == 0;
                    let keeps = |_| in_order || below(2) == 0;
                    self.durable
                        .write_sectors(*offset, bytes.split_at(len).0, keeps);
                }
            }
        }
    }

    /// Simulates a power loss that keeps all unsynced changes of the file length, and the unsynced sectors that `keeps`
    /// selects.
    pub(super) fn lose_power_keeping(&mut self, keeps: impl Fn(usize) -> bool) {
        for change in self.unsynced.drain(..) {
            match change {
                Change::Write(offset, bytes) => self.durable.write_sectors(offset, &bytes, &keeps),
                Change::SetLen(len) => self.durable.set_len(len),
            }
        }
        self.cached.clone_from(&self.durable);
    }
}
