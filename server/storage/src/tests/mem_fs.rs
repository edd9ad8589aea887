//! An in-memory file system for crash tests. It fails at a chosen call, and loses or tears unsynced writes on a crash.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Cursor, Read};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use super::SeededRng;
use crate::{Fs, FsFile};

const SECTOR: usize = 512;

/// The part of an unsynced write that may survive a crash.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Tearing {
    /// A prefix of the write survives.
    Prefix,
    /// Any subset of the write's sectors survives.
    Sectors,
}

#[derive(Debug, Clone, Default)]
struct Inode {
    /// The content that reads return, including unsynced changes.
    seen: Vec<u8>,
    durable: Vec<u8>,
    /// The changes since the last sync. Writes whose sync failed never become durable, but stay readable until a crash.
    changes: Vec<Change>,
}

#[derive(Debug, Clone)]
enum Change {
    Write(usize, Vec<u8>),
    SetLen(usize),
}

impl Change {
    fn apply(&self, data: &mut Vec<u8>) {
        match self {
            Self::Write(at, bytes) => {
                let end = at + bytes.len();
                if data.len() < end {
                    data.resize(end, 0);
                }
                data[*at..end].copy_from_slice(bytes);
            }
            Self::SetLen(len) => data.resize(*len, 0),
        }
    }
}

type Names = BTreeMap<PathBuf, usize>;

#[derive(Debug, Clone)]
enum NameChange {
    Link(PathBuf, usize),
    Unlink(PathBuf),
    Rename(PathBuf, PathBuf),
}

impl NameChange {
    fn apply(&self, names: &mut Names) {
        match self {
            Self::Link(path, inode) => {
                names.insert(path.clone(), *inode);
            }
            Self::Unlink(path) => {
                names.remove(path);
            }
            Self::Rename(from, to) => {
                if let Some(inode) = names.remove(from) {
                    names.insert(to.clone(), inode);
                }
            }
        }
    }

    fn dir(&self) -> &Path {
        let (Self::Link(path, _) | Self::Unlink(path) | Self::Rename(path, _)) = self;
        path.parent().unwrap()
    }
}

#[derive(Debug, Clone, Default)]
struct Disk {
    inodes: Vec<Inode>,
    names: Names,
    durable_names: Names,
    name_changes: Vec<NameChange>,
    dirs: BTreeSet<PathBuf>,
    /// Number of mutating calls so far.
    calls: usize,
    /// The number of the first mutating call that fails. All later calls fail too.
    stop_at: Option<usize>,
    syncs: usize,
    /// The number of a single sync that fails.
    failing_sync: Option<usize>,
    reads: usize,
    /// The number of a single read that fails.
    failing_read: Option<usize>,
}

/// A handle to an in-memory file system. Clones share the same contents.
#[derive(Debug, Clone, Default)]
pub(super) struct MemFs(Arc<Mutex<Disk>>);

impl MemFs {
    fn with<T>(&self, f: impl FnOnce(&mut Disk) -> T) -> T {
        f(&mut self.0.lock().unwrap())
    }

    /// Counts a changing call; an error once the disk has stopped.
    fn call(&self) -> io::Result<()> {
        self.with(|d| {
            d.calls += 1;
            match d.stop_at {
                Some(n) if d.calls > n => Err(io::Error::other("the power is gone")),
                _ => Ok(()),
            }
        })
    }

    pub(super) fn calls(&self) -> usize {
        self.with(|d| d.calls)
    }

    pub(super) fn file_syncs(&self) -> usize {
        self.with(|d| d.syncs)
    }

    /// The disk works for `n` more changing calls.
    pub(super) fn stop_after(&self, n: usize) {
        self.with(|d| d.stop_at = Some(d.calls + n));
    }

    /// Of the syncs of files that come next, the one after `n` others fails.
    pub(super) fn fail_sync_after(&self, n: usize) {
        self.with(|d| d.failing_sync = Some(d.syncs + n + 1));
    }

    /// Of the reads that come next, the one after `n` others fails.
    pub(super) fn fail_read_after(&self, n: usize) {
        self.with(|d| d.failing_read = Some(d.reads + n + 1));
    }

    /// Whether that read has come.
    pub(super) fn failed_a_read(&self) -> bool {
        self.with(|d| d.failing_read.is_some_and(|n| d.reads >= n))
    }

    /// The disk works again; nothing was lost: only the process had died.
    pub(super) fn revive(&self) {
        self.with(|d| d.stop_at = None);
    }

    /// The disk works again; of what was not synced, chance decided.
    pub(super) fn power_loss(&self, chance: &mut SeededRng, tearing: Tearing) {
        self.with(|d| {
            d.stop_at = None;
            for inode in &mut d.inodes {
                for change in std::mem::take(&mut inode.changes) {
                    tear(change, &mut inode.durable, chance, tearing);
                }
                inode.seen.clone_from(&inode.durable);
            }
            for change in std::mem::take(&mut d.name_changes) {
                if chance.below(2) == 0 {
                    change.apply(&mut d.durable_names);
                }
            }
            d.names.clone_from(&d.durable_names);
        });
    }

    /// The disk works again; of the sectors that were written and not synced, it kept those for which `keeps` says so
    /// by their number in the file.
    pub(super) fn power_loss_that(&self, keeps: impl Fn(usize) -> bool) {
        self.with(|d| {
            d.stop_at = None;
            for inode in &mut d.inodes {
                for change in std::mem::take(&mut inode.changes) {
                    match &change {
                        Change::Write(at, bytes) => {
                            write_sectors(*at, bytes, &mut inode.durable, &keeps);
                        }
                        Change::SetLen(_) => change.apply(&mut inode.durable),
                    }
                }
                inode.seen.clone_from(&inode.durable);
            }
            d.name_changes.clear();
            d.names.clone_from(&d.durable_names);
        });
    }

    /// An independent disk with the same content.
    pub(super) fn copy(&self) -> Self {
        Self(Arc::new(Mutex::new(self.with(|d| d.clone()))))
    }

    pub(super) fn get(&self, path: &str) -> Vec<u8> {
        self.with(|d| d.inodes[d.names[Path::new(path)]].seen.clone())
    }

    /// Replaces or creates a file, durably.
    pub(super) fn put(&self, path: &str, data: &[u8]) {
        self.with(|d| {
            d.inodes.push(Inode {
                seen: data.to_vec(),
                durable: data.to_vec(),
                changes: Vec::new(),
            });
            let inode = d.inodes.len() - 1;
            d.names.insert(path.into(), inode);
            d.durable_names.insert(path.into(), inode);
        });
    }

    pub(super) fn delete(&self, path: &str) {
        self.with(|d| {
            d.names.remove(Path::new(path)).unwrap();
            d.durable_names.remove(Path::new(path));
        });
    }

    /// Every file and its content.
    pub(super) fn all(&self) -> BTreeMap<PathBuf, Vec<u8>> {
        self.with(|d| {
            let names = d.names.iter();
            names
                .map(|(path, i)| (path.clone(), d.inodes[*i].seen.clone()))
                .collect()
        })
    }

    /// File names in a directory.
    pub(super) fn names(&self, dir: &str) -> Vec<String> {
        let mut names = self.list(Path::new(dir)).unwrap();
        names.sort();
        names
    }

    fn inode(&self, path: &Path) -> io::Result<usize> {
        self.with(|d| d.names.get(path).copied())
            .ok_or(io::ErrorKind::NotFound.into())
    }

    fn change(&self, change: NameChange) {
        self.with(|d| {
            change.apply(&mut d.names);
            d.name_changes.push(change);
        });
    }
}

/// The system knows no directory without a name.
fn named(dir: &Path) -> io::Result<()> {
    if dir.as_os_str().is_empty() {
        return Err(io::ErrorKind::NotFound.into());
    }
    Ok(())
}

/// Writes those sectors for which `keeps` says so by their number in the file.
fn write_sectors(
    at: usize,
    bytes: &[u8],
    data: &mut Vec<u8>,
    mut keeps: impl FnMut(usize) -> bool,
) {
    let mut from = 0;
    while from < bytes.len() {
        let sector = (at + from) / SECTOR;
        let to = ((sector + 1) * SECTOR - at).min(bytes.len());
        if keeps(sector) {
            Change::Write(at + from, bytes[from..to].to_vec()).apply(data);
        }
        from = to;
    }
}

fn tear(change: Change, data: &mut Vec<u8>, chance: &mut SeededRng, tearing: Tearing) {
    let Change::Write(at, bytes) = &change else {
        if chance.below(2) == 0 {
            change.apply(data);
        }
        return;
    };
    match (chance.below(3), tearing) {
        (0, _) => {}
        (1, _) => change.apply(data),
        (_, Tearing::Prefix) => {
            let kept = chance.below(bytes.len() + 1);
            Change::Write(*at, bytes[..kept].to_vec()).apply(data);
        }
        (_, Tearing::Sectors) => write_sectors(*at, bytes, data, |_| chance.below(2) == 0),
    }
}

/// A `MemFs` file that is open for writing.
#[derive(Debug)]
pub(super) struct MemFile {
    fs: MemFs,
    inode: usize,
}

impl MemFile {
    fn change(&self, change: Change) {
        self.fs.with(|d| {
            let inode = &mut d.inodes[self.inode];
            change.apply(&mut inode.seen);
            inode.changes.push(change);
        });
    }
}

impl FsFile for MemFile {
    fn write_all_at(&mut self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let at = usize::try_from(offset).unwrap();
        if let Err(e) = self.fs.call() {
            // The call during which the power goes may have got as far as the disk.
            if self.fs.with(|d| d.stop_at == Some(d.calls - 1)) {
                self.change(Change::Write(at, bytes.to_vec()));
            }
            return Err(e);
        }
        self.change(Change::Write(at, bytes.to_vec()));
        Ok(())
    }

    fn set_len(&mut self, len: u64) -> io::Result<()> {
        self.fs.call()?;
        self.change(Change::SetLen(usize::try_from(len).unwrap()));
        Ok(())
    }

    fn sync(&mut self) -> io::Result<()> {
        self.fs.call()?;
        self.fs.with(|d| {
            d.syncs += 1;
            let inode = &mut d.inodes[self.inode];
            let changes = std::mem::take(&mut inode.changes);
            if d.failing_sync == Some(d.syncs) {
                // Lengths are in the journal of the file system, which has no part in this.
                let lengths = changes
                    .into_iter()
                    .filter(|c| matches!(c, Change::SetLen(_)));
                inode.changes = lengths.collect();
                return Err(io::Error::other("the disk takes nothing"));
            }
            changes.iter().for_each(|c| c.apply(&mut inode.durable));
            Ok(())
        })
    }
}

/// A `MemFs` file that is open for reading. As an operating system may, it fails the first read with `Interrupted` and
/// returns short reads.
#[derive(Debug)]
pub(super) struct MemReader {
    fs: MemFs,
    data: Cursor<Vec<u8>>,
    interrupted: bool,
}

impl MemReader {
    fn new(fs: &MemFs, data: Vec<u8>, offset: u64) -> Self {
        let mut data = Cursor::new(data);
        data.set_position(offset);
        Self {
            fs: fs.clone(),
            data,
            interrupted: false,
        }
    }
}

impl Read for MemReader {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if !std::mem::replace(&mut self.interrupted, true) {
            return Err(io::ErrorKind::Interrupted.into());
        }
        let fails = self.fs.with(|d| {
            d.reads += 1;
            d.failing_read == Some(d.reads)
        });
        if fails {
            return Err(io::Error::other("the disk gives nothing"));
        }
        let all = self.data.get_ref().len() as u64;
        let left = all.saturating_sub(self.data.position());
        let part = usize::try_from(left.div_ceil(2)).unwrap().min(out.len());
        self.data.read(&mut out[..part])
    }
}

impl Fs for MemFs {
    type File = MemFile;
    type Reader = MemReader;
    type Lock = ();

    fn create(&self, path: &Path) -> io::Result<MemFile> {
        self.call()?;
        let inode = match self.inode(path) {
            Ok(inode) => inode,
            Err(_) => self.with(|d| {
                d.inodes.push(Inode::default());
                d.inodes.len() - 1
            }),
        };
        self.change(NameChange::Link(path.to_owned(), inode));
        let file = MemFile {
            fs: self.clone(),
            inode,
        };
        file.change(Change::SetLen(0));
        Ok(file)
    }

    fn open_write(&self, path: &Path) -> io::Result<MemFile> {
        Ok(MemFile {
            inode: self.inode(path)?,
            fs: self.clone(),
        })
    }

    fn open_read(&self, path: &Path, offset: u64) -> io::Result<MemReader> {
        let inode = self.inode(path)?;
        let seen = self.with(|d| d.inodes[inode].seen.clone());
        Ok(MemReader::new(self, seen, offset))
    }

    fn open_read_disk(&self, path: &Path, offset: u64) -> io::Result<MemReader> {
        let inode = self.inode(path)?;
        let disk = self.with(|d| {
            let inode = &d.inodes[inode];
            let mut disk = inode.durable.clone();
            // What is not written yet is written first.
            inode.changes.iter().for_each(|c| c.apply(&mut disk));
            disk
        });
        Ok(MemReader::new(self, disk, offset))
    }

    fn len(&self, path: &Path) -> io::Result<Option<u64>> {
        let inode = self.inode(path).ok();
        Ok(inode.map(|inode| self.with(|d| d.inodes[inode].seen.len() as u64)))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let names = self.with(|d| d.names.keys().cloned().collect::<Vec<_>>());
        let inside = names.iter().filter(|path| path.parent() == Some(dir));
        let names = inside.map(|path| path.file_name().unwrap().to_str().unwrap().to_owned());
        Ok(names.collect())
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.call()?;
        self.inode(from)?;
        self.change(NameChange::Rename(from.to_owned(), to.to_owned()));
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.inode(path)?;
        self.call()?;
        self.change(NameChange::Unlink(path.to_owned()));
        Ok(())
    }

    fn is_dir(&self, path: &Path) -> io::Result<bool> {
        Ok(path == Path::new("/") || self.with(|d| d.dirs.contains(path)))
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        named(path)?;
        self.call()?;
        self.with(|d| d.dirs.insert(path.to_owned()));
        Ok(())
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        named(dir)?;
        self.call()?;
        self.with(|d| {
            let (now, later): (Vec<_>, Vec<_>) = d
                .name_changes
                .drain(..)
                .partition(|change| change.dir() == dir);
            d.name_changes = later;
            for change in now {
                change.apply(&mut d.durable_names);
            }
        });
        Ok(())
    }

    fn check_writable(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn lock_dir(&self, _: &Path) -> io::Result<Option<()>> {
        Ok(Some(()))
    }
}
