//! A FUSE file system that mirrors a backing directory, with hooks that delay or fail its calls.
//!
//! Files use direct I/O, so every read and write reaches the hooks. The backing files are never synced.

pub mod faulty;
mod inodes;

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{DirEntryExt, FileExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use fuser::{
    BackgroundSession, BsdFileFlags, Config, FileAttr, FileHandle, FileType, Filesystem,
    FopenFlags, Generation, INodeNo, LockOwner, OpenFlags, RenameFlags, ReplyAttr, ReplyCreate,
    ReplyData, ReplyDirectory, ReplyEmpty, ReplyEntry, ReplyOpen, ReplyStatfs, ReplyWrite, Request,
    TimeOrNow, WriteFlags,
};
use rustix::fs::OFlags;
use tempfile::TempDir;

use self::inodes::Inodes;

/// A call that is about to read or change a file.
#[derive(Debug, Clone, Copy)]
pub enum Access<'a> {
    /// Reads the file.
    Read(&'a File),
    /// Writes the file at an offset, with a length in bytes.
    Write(&'a Arc<File>, u64, u64),
    /// Sets the length of the file.
    Resize(&'a Arc<File>, u64),
    /// Creates a file or directory with this name, or renames one to it.
    Link(&'a OsStr),
}

/// The hooks that distinguish one simulated disk from another.
pub trait Behavior: Send + Sync + 'static {
    /// Time for which the kernel may cache names and attributes.
    const TTL: Duration;

    /// Whether `statfs` returns the size of the backing file system. Otherwise it returns zero blocks.
    const REPORTS_SPACE: bool;

    /// The name of a file whose writes must not wait for an fsync on another descriptor, as on ext4 and XFS. FUSE locks the inode
    /// during an fsync, so each lookup of this file returns a new inode, called an alias.
    const ALIASED_FILE: Option<&str> = None;

    /// Runs before each access.
    ///
    /// # Errors
    /// An error fails the call, which then has no effect.
    fn admit(&self, _: Access<'_>) -> io::Result<()> {
        Ok(())
    }

    /// Runs after a write with `O_SYNC` or `O_DSYNC`.
    ///
    /// # Errors
    /// An error fails the call.
    fn finish_synchronous_write(&self) -> io::Result<()> {
        Ok(())
    }

    /// Handles the fsync of a file, or of a directory if `file` is `None`. Any thread may call `reply`.
    fn sync(&self, file: Option<Arc<File>>, reply: impl FnOnce(io::Result<()>) + Send + 'static);
}

/// A mounted file system. Dropping it unmounts it and deletes its files.
#[derive(Debug)]
pub struct Mount {
    _session: BackgroundSession,
    _backing: TempDir,
}

impl Mount {
    /// Mounts an empty file system that stores its files under `backing` and serves up to `threads` calls at once.
    ///
    /// # Errors
    /// Fails if the kernel has no FUSE or the user may not mount.
    pub fn new(
        mount_point: &Path,
        backing: &Path,
        behavior: impl Behavior,
        threads: usize,
    ) -> io::Result<Self> {
        let backing = TempDir::new_in(backing)?;
        let inodes = Inodes::new(backing.path())?;
        let mut config = Config::default();
        config.n_threads = Some(threads);
        // A server in a pod runs as another user, and only root may open a FUSE mount to other users.
        if rustix::process::geteuid().is_root() {
            config.acl = fuser::SessionACL::All;
        }
        Ok(Self {
            _session: fuser::spawn_mount(Mirror { inodes, behavior }, mount_point, &config)?,
            _backing: backing,
        })
    }
}

struct Mirror<B> {
    inodes: Inodes,
    behavior: B,
}

impl<B: Behavior> Mirror<B> {
    /// Returns the backing path for a new directory entry, unless the [`Behavior`] hook rejects its name.
    fn new_path(&self, parent: INodeNo, name: &OsStr) -> io::Result<PathBuf> {
        self.behavior.admit(Access::Link(name))?;
        self.inodes.child(parent, name)
    }

    fn reply_entry(reply: ReplyEntry, entry: io::Result<FileAttr>) {
        match entry {
            Ok(attributes) => reply.entry(&B::TTL, &attributes, Generation(0)),
            Err(error) => reply.error(error.into()),
        }
    }

    fn list(&self, ino: INodeNo, offset: u64, reply: &mut ReplyDirectory) -> io::Result<()> {
        let entries = fs::read_dir(self.inodes.path(ino)?)?;
        let mut entries = entries.collect::<io::Result<Vec<_>>>()?;
        // The inode number serves as the offset, so that a deletion during a listing does not skip an entry.
        entries.sort_by_key(DirEntryExt::ino);
        for entry in entries.iter().filter(|entry| entry.ino() > offset) {
            let (number, kind) = (entry.ino(), file_type(entry.file_type()?));
            if reply.add(INodeNo(number), number, kind, entry.file_name()) {
                break;
            }
        }
        Ok(())
    }
}

impl<B: Behavior> Filesystem for Mirror<B> {
    fn lookup(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        let path = self.inodes.child(parent, name);
        let is_alias = B::ALIASED_FILE.is_some_and(|aliased| name == aliased);
        Self::reply_entry(
            reply,
            path.and_then(|path| self.inodes.look_up(&path, is_alias)),
        );
    }

    fn forget(&self, _: &Request, ino: INodeNo, lookups: u64) {
        self.inodes.forget(ino, lookups);
    }

    fn getattr(&self, _: &Request, ino: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        match self.inodes.attributes(ino) {
            Ok(attributes) => reply.attr(&B::TTL, &attributes),
            Err(error) => reply.error(error.into()),
        }
    }

    fn setattr(
        &self,
        request: &Request,
        ino: INodeNo,
        _: Option<u32>,
        _: Option<u32>,
        _: Option<u32>,
        size: Option<u64>,
        _: Option<TimeOrNow>,
        _: Option<TimeOrNow>,
        _: Option<SystemTime>,
        handle: Option<FileHandle>,
        _: Option<SystemTime>,
        _: Option<SystemTime>,
        _: Option<SystemTime>,
        _: Option<BsdFileFlags>,
        reply: ReplyAttr,
    ) {
        let resize = |size| {
            let file = self.inodes.file(ino)?;
            self.behavior.admit(Access::Resize(&file, size))?;
            file.set_len(size)
        };
        match size.map_or(Ok(()), resize) {
            Ok(()) => self.getattr(request, ino, handle, reply),
            Err(error) => reply.error(error.into()),
        }
    }

    fn mkdir(&self, _: &Request, parent: INodeNo, name: &OsStr, _: u32, _: u32, reply: ReplyEntry) {
        let made = self.new_path(parent, name).and_then(|path| {
            fs::create_dir(&path)?;
            self.inodes.look_up(&path, false)
        });
        Self::reply_entry(reply, made);
    }

    fn create(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        _: u32,
        _: u32,
        _: i32,
        reply: ReplyCreate,
    ) {
        let created = self.new_path(parent, name).and_then(|path| {
            File::create_new(&path)?;
            self.inodes.look_up(&path, false)
        });
        let direct = FopenFlags::FOPEN_DIRECT_IO;
        match created {
            Ok(file) => reply.created(&B::TTL, &file, Generation(0), FileHandle(0), direct),
            Err(error) => reply.error(error.into()),
        }
    }

    fn unlink(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        let path = self.inodes.child(parent, name);
        reply_empty(reply, path.and_then(fs::remove_file));
    }

    fn rmdir(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        let path = self.inodes.child(parent, name);
        reply_empty(reply, path.and_then(fs::remove_dir));
    }

    fn rename(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        new_parent: INodeNo,
        new_name: &OsStr,
        _: RenameFlags,
        reply: ReplyEmpty,
    ) {
        let from = self.inodes.child(parent, name);
        let to = self.new_path(new_parent, new_name);
        reply_empty(reply, from.and_then(|from| fs::rename(from, to?)));
    }

    fn open(&self, _: &Request, _: INodeNo, _: OpenFlags, reply: ReplyOpen) {
        reply.opened(FileHandle(0), FopenFlags::FOPEN_DIRECT_IO);
    }

    fn read(
        &self,
        _: &Request,
        ino: INodeNo,
        _: FileHandle,
        offset: u64,
        size: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        let mut data = vec![0; size as usize];
        let read = self.inodes.file(ino).and_then(|file| {
            self.behavior.admit(Access::Read(&file))?;
            file.read_at(&mut data, offset)
        });
        match read {
            Ok(len) => reply.data(data.get(..len).unwrap_or_default()),
            Err(error) => reply.error(error.into()),
        }
    }

    fn write(
        &self,
        _: &Request,
        ino: INodeNo,
        _: FileHandle,
        offset: u64,
        data: &[u8],
        _: WriteFlags,
        flags: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        let written = self.inodes.file(ino).and_then(|file| {
            self.behavior
                .admit(Access::Write(&file, offset, data.len() as u64))?;
            file.write_all_at(data, offset)?;
            // The bits of `O_SYNC` include `O_DSYNC`.
            if flags.0.cast_unsigned() & OFlags::SYNC.bits() != 0 {
                self.behavior.finish_synchronous_write()?;
            }
            u32::try_from(data.len()).map_err(io::Error::other)
        });
        match written {
            Ok(len) => reply.written(len),
            Err(error) => reply.error(error.into()),
        }
    }

    fn fsync(&self, _: &Request, ino: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        match self.inodes.file(ino) {
            Ok(file) => self
                .behavior
                .sync(Some(file), |done| reply_empty(reply, done)),
            Err(error) => reply.error(error.into()),
        }
    }

    fn fsyncdir(&self, _: &Request, _: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        self.behavior.sync(None, |done| reply_empty(reply, done));
    }

    fn readdir(
        &self,
        _: &Request,
        ino: INodeNo,
        _: FileHandle,
        offset: u64,
        mut reply: ReplyDirectory,
    ) {
        match self.list(ino, offset, &mut reply) {
            Ok(()) => reply.ok(),
            Err(error) => reply.error(error.into()),
        }
    }

    fn statfs(&self, _: &Request, ino: INodeNo, reply: ReplyStatfs) {
        const BLOCK_LEN: u32 = 4096;
        const NAME_LEN_MAX: u32 = 255;
        let file = self.inodes.file(ino);
        match file.and_then(|file| Ok(rustix::fs::fstatvfs(file)?)) {
            Ok(_) if !B::REPORTS_SPACE => reply.statfs(0, 0, 0, 0, 0, 512, NAME_LEN_MAX, 0),
            Ok(disk) => {
                let blocks = |count| count * disk.f_frsize / u64::from(BLOCK_LEN);
                let (all, free) = (blocks(disk.f_blocks), blocks(disk.f_bavail));
                reply.statfs(all, free, free, 0, 0, BLOCK_LEN, NAME_LEN_MAX, BLOCK_LEN);
            }
            Err(error) => reply.error(error.into()),
        }
    }
}

fn file_type(kind: fs::FileType) -> FileType {
    if kind.is_dir() {
        FileType::Directory
    } else {
        FileType::RegularFile
    }
}

fn reply_empty(reply: ReplyEmpty, done: io::Result<()>) {
    match done {
        Ok(()) => reply.ok(),
        Err(error) => reply.error(error.into()),
    }
}
