//! The inode table of the simulated disk: an open backing file for each inode that the kernel references.

use std::collections::HashMap;
use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use fuser::{FileAttr, INodeNo};
use rustix::io::Errno;

use super::file_type;

/// The next inode number for an alias (a further inode for the same file). It is far above the numbers of backing files.
static NEXT_ALIAS: AtomicU64 = AtomicU64::new(1 << 62);

/// Maps inode numbers to backing files. An inode has the number of its backing file, except for the root and for aliases
/// (further inodes for the same file).
pub(super) struct Inodes(Mutex<HashMap<u64, Inode>>);

struct Inode {
    file: Arc<File>,
    /// The kernel's reference count. The file is closed at zero.
    lookups: u64,
}

impl Inodes {
    pub(super) fn new(root: &Path) -> io::Result<Self> {
        let file = Arc::new(File::open(root)?);
        let root = (INodeNo::ROOT.0, Inode { file, lookups: 1 });
        Ok(Self(Mutex::new(HashMap::from([root]))))
    }

    pub(super) fn file(&self, ino: INodeNo) -> io::Result<Arc<File>> {
        let file = self.lock().get(&ino.0).map(|inode| Arc::clone(&inode.file));
        Ok(file.ok_or(Errno::STALE)?)
    }

    /// A path to the backing file that stays valid across renames.
    pub(super) fn path(&self, ino: INodeNo) -> io::Result<PathBuf> {
        Ok(format!("/proc/self/fd/{}", self.file(ino)?.as_raw_fd()).into())
    }

    pub(super) fn child(&self, parent: INodeNo, name: &OsStr) -> io::Result<PathBuf> {
        Ok(self.path(parent)?.join(name))
    }

    /// Adds a reference to the backing file at `path`, and returns its attributes. With `is_alias`, the file gets a new inode.
    pub(super) fn look_up(&self, path: &Path, is_alias: bool) -> io::Result<FileAttr> {
        let file = Arc::new(
            File::options()
                .read(true)
                .write(!path.is_dir())
                .open(path)?,
        );
        let number = match is_alias {
            true => NEXT_ALIAS.fetch_add(1, Ordering::Relaxed),
            false => file.metadata()?.ino(),
        };
        let new = Inode { file, lookups: 0 };
        self.lock().entry(number).or_insert(new).lookups += 1;
        self.attributes(INodeNo(number))
    }

    pub(super) fn forget(&self, ino: INodeNo, lookups: u64) {
        let mut inodes = self.lock();
        if let Some(inode) = inodes.get_mut(&ino.0) {
            inode.lookups = inode.lookups.saturating_sub(lookups);
            if inode.lookups == 0 {
                inodes.remove(&ino.0);
            }
        }
    }

    pub(super) fn attributes(&self, ino: INodeNo) -> io::Result<FileAttr> {
        let metadata = self.file(ino)?.metadata()?;
        let time = metadata.modified()?;
        Ok(FileAttr {
            ino,
            size: metadata.len(),
            blocks: metadata.blocks(),
            atime: time,
            mtime: time,
            ctime: time,
            crtime: time,
            kind: file_type(metadata.file_type()),
            perm: (metadata.mode() & 0o777) as u16,
            nlink: u32::try_from(metadata.nlink()).map_err(io::Error::other)?,
            uid: metadata.uid(),
            gid: metadata.gid(),
            rdev: 0,
            // A block size of 0 selects the file system's default.
            blksize: 0,
            flags: 0,
        })
    }

    fn lock(&self) -> MutexGuard<'_, HashMap<u64, Inode>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
