//! An in-memory file system with fault injection, for the storage tests and the simulator.
//!
//! Killing a process loses nothing. A power loss keeps only what was synced for certain: each other write is lost, kept
//! or torn, and each other change of a directory is lost or kept, in any combination. A crash point stops the disk in
//! the middle of a sequence of calls. Single reads and fsyncs can fail.

mod calls;
mod inode;
mod names;
#[cfg(test)]
mod tests;
mod volumes;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

pub use calls::{MemFile, MemLock, MemReader};
use inode::{Change, Inode};
use names::{Entry, NameChange, Names};

/// The part of an unsynced write that may survive a power loss.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Tearing {
    /// A prefix of the write.
    Prefix,
    /// Any subset of the write's sectors, the last of which may be incomplete. Independently, the file may have its old
    /// or its new length.
    Sectors,
}

/// Counts the file system calls of one kind, and selects the call at which a failure is injected.
#[derive(Debug, Clone, Copy, Default)]
struct CallCounter {
    calls: usize,
    /// The 1-based number of the call at which a failure is injected, if any.
    failing: Option<usize>,
}

impl CallCounter {
    /// Counts a call, and returns whether a failure must be injected into it.
    fn count(&mut self) -> bool {
        self.calls += 1;
        self.failing == Some(self.calls)
    }

    fn fail_after(&mut self, calls: usize) {
        self.failing = Some(self.calls + calls + 1);
    }

    fn has_failed(self) -> bool {
        self.failing.is_some_and(|failing| self.calls >= failing)
    }
}

#[derive(Debug, Clone, Default)]
struct Disk {
    inodes: Vec<Inode>,
    names: Names,
    mounts: Vec<volumes::Mount>,
    /// The inode and first path of each created file. It takes space while it is open, even without a name.
    created: Vec<(usize, Weak<Path>)>,
    locked: BTreeSet<PathBuf>,
    /// Counts the calls that modify the disk. After an injected failure, all later ones fail too, which simulates a
    /// crash.
    mutations: CallCounter,
    syncs: CallCounter,
    reads: CallCounter,
    sync_rounds: usize,
}

impl Disk {
    fn index_of(&self, path: &Path) -> io::Result<usize> {
        match self.names.cached.get(path) {
            Some(Entry::File(index)) => Ok(*index),
            Some(Entry::Dir) | None => Err(not_found(path)),
        }
    }

    fn inode(&mut self, index: usize) -> io::Result<&mut Inode> {
        let inode = self.inodes.get_mut(index);
        inode.ok_or_else(|| io::Error::other("the disk was replaced"))
    }
}

fn not_found(path: &Path) -> io::Error {
    io::Error::new(io::ErrorKind::NotFound, path.display().to_string())
}

/// A handle to an in-memory file system. Clones share the same disk.
#[derive(Debug, Clone, Default)]
pub struct MemFs(Arc<Mutex<Disk>>);

impl MemFs {
    fn disk(&self) -> MutexGuard<'_, Disk> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns an independent copy of the disk, like a volume snapshot, without its locks and pending faults.
    #[must_use]
    pub fn copy(&self) -> Self {
        let disk = self.disk();
        Self(Arc::new(Mutex::new(Disk {
            inodes: disk.inodes.clone(),
            names: disk.names.clone(),
            ..Disk::default()
        })))
    }

    /// Erases all files, as if the disk had been replaced.
    pub fn wipe(&self) {
        let mut disk = self.disk();
        disk.inodes.clear();
        disk.names = Names::default();
    }

    /// Number of mutating calls so far.
    #[must_use]
    pub fn mutations(&self) -> usize {
        self.disk().mutations.calls
    }

    /// Number of fsyncs of files so far.
    #[must_use]
    pub fn file_syncs(&self) -> usize {
        self.disk().syncs.calls
    }

    /// Number of fsyncs of files and directories so far. Concurrent ones count once.
    #[must_use]
    pub fn sync_rounds(&self) -> usize {
        self.disk().sync_rounds
    }

    /// Sets a crash point: `calls` more mutating calls succeed, and all later ones fail.
    pub fn set_crash_point(&self, calls: usize) {
        self.disk().mutations.fail_after(calls);
    }

    /// Cancels the failures scheduled by [`Self::set_crash_point`], and returns whether any call has failed because of
    /// them.
    pub fn clear_crash_point(&self) -> bool {
        let mut disk = self.disk();
        let reached = disk.mutations.has_failed();
        disk.mutations.failing = None;
        reached
    }

    /// Lets `calls` more fsyncs of files succeed, and the next one fail.
    pub fn fail_sync_after(&self, calls: usize) {
        self.disk().syncs.fail_after(calls);
    }

    /// Lets `calls` more reads succeed, and the next one fail.
    pub fn fail_read_after(&self, calls: usize) {
        self.disk().reads.fail_after(calls);
    }

    /// Whether the read failure scheduled by [`Self::fail_read_after`] has occurred.
    #[must_use]
    pub fn failed_a_read(&self) -> bool {
        self.disk().reads.has_failed()
    }

    /// Simulates a power loss, and cancels any [`Self::set_crash_point`]. `below(n)` must return a random number in
    /// `0..n`.
    pub fn lose_power(&self, tearing: Tearing, mut below: impl FnMut(usize) -> usize) {
        self.clear_crash_point();
        let mut disk = self.disk();
        for inode in &mut disk.inodes {
            inode.lose_power(&mut below, tearing);
        }
        // Pick one survival probability for all unsynced directory changes: 0, 1/4, 1/2, 3/4 or 1.
        let quarters = below(5);
        disk.names.lose_power(|| below(4) < quarters);
    }

    /// Simulates a power loss that keeps the unsynced sectors that `keeps` selects, and loses all unsynced directory
    /// changes.
    pub fn lose_power_keeping(&self, keeps: impl Fn(usize) -> bool) {
        self.clear_crash_point();
        let mut disk = self.disk();
        for inode in &mut disk.inodes {
            inode.lose_power_keeping(&keeps);
        }
        disk.names.lose_power(|| false);
    }

    /// Creates or replaces a file and creates its parent directories, all durably.
    pub fn put(&self, path: &str, bytes: &[u8]) {
        let mut inode = Inode::default();
        inode.change(Change::Write(0, bytes.to_vec()));
        inode.sync();
        let mut disk = self.disk();
        let mut entry = Entry::File(disk.inodes.len());
        disk.inodes.push(inode);
        for name in Path::new(path)
            .ancestors()
            .filter(|name| name.file_name().is_some())
        {
            disk.names
                .change_durably(&NameChange::Link(name.to_owned(), entry));
            entry = Entry::Dir;
        }
    }

    /// Removes a file durably.
    ///
    /// # Panics
    /// If the file does not exist.
    pub fn delete(&self, path: &str) {
        let mut disk = self.disk();
        assert!(disk.index_of(Path::new(path)).is_ok(), "no file {path}");
        disk.names.change_durably(&NameChange::Unlink(path.into()));
    }

    /// Durably flips the bits of `mask` in one byte of a file.
    ///
    /// # Errors
    /// Fails if the file does not exist.
    pub fn flip(&self, path: &Path, offset: usize, mask: u8) -> io::Result<()> {
        let mut disk = self.disk();
        let index = disk.index_of(path)?;
        disk.inode(index).map(|inode| inode.flip(offset, mask))
    }

    /// Returns the content of every file, by its path.
    #[must_use]
    pub fn all(&self) -> BTreeMap<PathBuf, Vec<u8>> {
        let disk = self.disk();
        let content = |path: &PathBuf| {
            let content = &disk.inodes.get(disk.index_of(path).ok()?)?.cached;
            let mut bytes = content.bytes.clone();
            bytes.resize(content.len, 0);
            Some((path.clone(), bytes))
        };
        disk.names.cached.keys().filter_map(content).collect()
    }
}

#[cfg(test)]
impl MemFs {
    pub(crate) fn get(&self, path: &str) -> Vec<u8> {
        self.all().remove(Path::new(path)).unwrap()
    }

    /// The sorted names of the files in a directory, which need not exist.
    pub(crate) fn names(&self, dir: &str) -> Vec<String> {
        crate::Fs::list(self, Path::new(dir)).unwrap_or_default()
    }
}
