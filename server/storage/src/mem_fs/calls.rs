//! The [`Fs`] calls of the in-memory file system, with their injected failures.

use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::inode::{Change, Content, Inode};
use super::names::{Entry, NameChange};
use super::{Disk, MemFs, not_found};
use crate::space::Volume;
use crate::{Fs, FsFile};

fn to_index(offset: u64) -> io::Result<usize> {
    usize::try_from(offset).map_err(io::Error::other)
}

impl Disk {
    /// Counts a call that modifies the disk. Fails once the call count set with `MemFs::set_crash_point` is used up.
    fn count_mutation(&mut self) -> io::Result<()> {
        self.mutations.count();
        if self.mutations.has_failed() {
            return Err(io::Error::other("the power is gone"));
        }
        Ok(())
    }

    fn require_dir(&self, dir: &Path) -> io::Result<()> {
        self.names
            .is_dir(dir)
            .then_some(())
            .ok_or_else(|| not_found(dir))
    }

    fn link(&mut self, path: &Path, entry: Entry) -> io::Result<()> {
        if !self.names.has_parent(path) {
            return Err(not_found(path));
        }
        self.names.change(NameChange::Link(path.to_owned(), entry));
        Ok(())
    }
}

/// A file that is open for writing.
#[derive(Debug)]
pub struct MemFile {
    fs: MemFs,
    inode: usize,
    path: Arc<Path>,
}

impl FsFile for MemFile {
    fn write_all_at(&mut self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let mut disk = self.fs.disk();
        // The first write that fails in a simulated crash may still reach the disk, so record it before returning the
        // error.
        if !disk.mutations.has_failed() {
            disk.check_room(&self.path, self.inode, offset + bytes.len() as u64)?;
            let change = Change::Write(to_index(offset)?, bytes.to_vec());
            disk.inode(self.inode)?.change(change);
        }
        disk.count_mutation()
    }

    fn set_len(&mut self, len: u64) -> io::Result<()> {
        let mut disk = self.fs.disk();
        disk.count_mutation()?;
        disk.inode(self.inode)?
            .change(Change::SetLen(to_index(len)?));
        Ok(())
    }

    fn allocate(&mut self, offset: u64, len: u64) -> io::Result<()> {
        let mut disk = self.fs.disk();
        disk.count_mutation()?;
        disk.check_room(&self.path, self.inode, offset + len)?;
        let inode = disk.inode(self.inode)?;
        inode.preallocated = inode.preallocated.max(offset + len);
        Ok(())
    }

    fn sync(&mut self) -> io::Result<()> {
        let mut disk = self.fs.disk();
        disk.count_mutation()?;
        disk.sync_rounds += 1;
        if disk.syncs.count() {
            disk.inode(self.inode)?.fail_sync();
            return Err(io::Error::other("the disk takes nothing"));
        }
        disk.inode(self.inode).map(Inode::sync)
    }
}

/// A file that is open for reading. To mimic what an operating system may do, the first read fails with `Interrupted`,
/// and later reads can be short.
#[derive(Debug)]
pub struct MemReader {
    fs: MemFs,
    inode: usize,
    /// With direct I/O, the file's on-disk content. If `None`, reads come from the page cache and see later writes.
    direct: Option<Content>,
    offset: usize,
    interrupted: bool,
}

impl Read for MemReader {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if !std::mem::replace(&mut self.interrupted, true) {
            return Err(io::ErrorKind::Interrupted.into());
        }
        let mut disk = self.fs.disk();
        if disk.reads.count() {
            return Err(io::Error::other("the disk gives nothing"));
        }
        let cached = &disk.inode(self.inode)?.cached;
        let content = self.direct.as_ref().unwrap_or(cached);
        let left = content.len.saturating_sub(self.offset);
        let len = out.len().min(left.div_ceil(2));
        content.read(self.offset, out.split_at_mut(len).0);
        self.offset += len;
        Ok(len)
    }
}

/// A lock on a directory, released on drop.
#[derive(Debug)]
pub struct MemLock {
    fs: MemFs,
    dir: PathBuf,
}

impl Drop for MemLock {
    fn drop(&mut self) {
        self.fs.disk().locked.remove(&self.dir);
    }
}

impl Fs for MemFs {
    type File = MemFile;
    type Reader = MemReader;
    type Lock = MemLock;

    fn create(&self, path: &Path) -> io::Result<MemFile> {
        let mut disk = self.disk();
        disk.count_mutation()?;
        if disk.index_of(path).is_err() {
            let entry = Entry::File(disk.inodes.len());
            disk.inodes.push(Inode::default());
            disk.link(path, entry)?;
        }
        let (fs, inode) = (self.clone(), disk.index_of(path)?);
        disk.inode(inode)?.change(Change::SetLen(0));
        let path = Arc::from(path);
        disk.created.retain(|(_, path)| path.strong_count() > 0);
        disk.created.push((inode, Arc::downgrade(&path)));
        Ok(MemFile { fs, inode, path })
    }

    fn open_write(&self, path: &Path) -> io::Result<MemFile> {
        let (fs, inode) = (self.clone(), self.disk().index_of(path)?);
        Ok(MemFile {
            fs,
            inode,
            path: path.into(),
        })
    }

    fn open_read(&self, path: &Path, offset: u64) -> io::Result<MemReader> {
        Ok(MemReader {
            fs: self.clone(),
            inode: self.disk().index_of(path)?,
            direct: None,
            offset: to_index(offset)?,
            interrupted: false,
        })
    }

    fn open_read_disk(&self, path: &Path, offset: u64) -> io::Result<MemReader> {
        let mut reader = self.open_read(path, offset)?;
        reader.direct = Some(self.disk().inode(reader.inode)?.on_disk());
        Ok(reader)
    }

    fn len(&self, path: &Path) -> io::Result<Option<u64>> {
        let disk = self.disk();
        let inode = disk
            .index_of(path)
            .ok()
            .and_then(|index| disk.inodes.get(index));
        Ok(inode.map(|inode| inode.cached.len as u64))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let disk = self.disk();
        disk.require_dir(dir)?;
        let entries = disk.names.cached.iter();
        let files =
            entries.filter(|(path, entry)| path.parent() == Some(dir) && **entry != Entry::Dir);
        let names = files.filter_map(|(path, _)| path.file_name());
        Ok(names
            .map(|name| name.to_string_lossy().into_owned())
            .collect())
    }

    fn subdirs(&self, dir: &Path) -> Vec<PathBuf> {
        let disk = self.disk();
        let entries = disk.names.cached.iter();
        let dirs =
            entries.filter(|(path, entry)| **entry == Entry::Dir && path.parent() == Some(dir));
        dirs.map(|(path, _)| path.clone()).collect()
    }

    fn allocated(&self, path: &Path) -> u64 {
        let disk = self.disk();
        let inode = disk
            .index_of(path)
            .ok()
            .and_then(|index| disk.inodes.get(index));
        inode.map_or(0, Inode::allocated)
    }

    fn volume(&self, dir: &Path) -> Option<Volume> {
        self.disk().volume(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut disk = self.disk();
        disk.count_mutation()?;
        let entry = match disk.names.is_dir(from) {
            true => Entry::Dir,
            false => Entry::File(disk.index_of(from)?),
        };
        if from.parent() != to.parent() {
            // The two directories are synced independently, so a power loss may leave the file under both names.
            disk.link(to, entry)?;
        }
        disk.names
            .change(NameChange::Rename(from.to_owned(), to.to_owned()));
        Ok(())
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let mut disk = self.disk();
        disk.index_of(path)?;
        disk.count_mutation()?;
        disk.names.change(NameChange::Unlink(path.to_owned()));
        Ok(())
    }

    fn remove_tree(&self, dir: &Path) -> io::Result<()> {
        let mut disk = self.disk();
        disk.require_dir(dir)?;
        disk.count_mutation()?;
        disk.names.change(NameChange::Unlink(dir.to_owned()));
        Ok(())
    }

    fn is_dir(&self, path: &Path) -> io::Result<bool> {
        Ok(self.disk().names.is_dir(path))
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        let mut disk = self.disk();
        disk.count_mutation()?;
        disk.link(path, Entry::Dir)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        let mut disk = self.disk();
        disk.require_dir(dir)?;
        disk.count_mutation()?;
        disk.sync_rounds += 1;
        disk.names.sync(dir);
        Ok(())
    }

    fn sync_all(&self, paths: &[PathBuf]) -> Vec<io::Result<()>> {
        let sync = |path: &PathBuf| match self.is_dir(path)? {
            true => self.sync_dir(path),
            false => self.open_write(path)?.sync(),
        };
        let before = self.sync_rounds();
        let results = paths.iter().map(sync).collect();
        self.disk().sync_rounds = before + 1;
        results
    }

    fn check_writable(&self, dir: &Path) -> io::Result<()> {
        self.disk().require_dir(dir)
    }

    fn lock_dir(&self, dir: &Path) -> io::Result<Option<MemLock>> {
        let is_free = self.disk().locked.insert(dir.to_owned());
        Ok(is_free.then(|| MemLock {
            fs: self.clone(),
            dir: dir.to_owned(),
        }))
    }
}
