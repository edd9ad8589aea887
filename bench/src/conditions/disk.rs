//! A simulated disk with a fixed flush time: a FUSE file system that mirrors a directory in memory.
//!
//! `fsync`, `fdatasync` and synchronous writes (`O_DSYNC`, `RWF_DSYNC`) take the flush time, however much data they
//! cover. Flushes of different files overlap. Any other write costs one FUSE call, because only direct I/O shows the file
//! system which writes are synchronous.

mod inodes;

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{DirEntryExt, FileExt};
use std::path::Path;
use std::thread;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result};
use fuser::{
    BackgroundSession, BsdFileFlags, Config, FileAttr, FileHandle, FileType, Filesystem,
    FopenFlags, Generation, INodeNo, LockOwner, OpenFlags, RenameFlags, ReplyAttr, ReplyCreate,
    ReplyData, ReplyDirectory, ReplyEmpty, ReplyEntry, ReplyOpen, ReplyStatfs, ReplyWrite, Request,
    TimeOrNow, WriteFlags,
};
use rustix::fs::OFlags;
use tempfile::TempDir;

use self::inodes::Inodes;
use super::use_precise_timers;

/// Time for which the kernel may cache names and attributes. All changes go through the mount, so they stay valid.
const TTL: Duration = Duration::from_secs(3600);

/// A mounted disk. Dropping it unmounts it and deletes its files.
#[derive(Debug)]
pub struct SlowDisk {
    _session: BackgroundSession,
    mount_point: TempDir,
    _backing: TempDir,
}

impl SlowDisk {
    /// Mounts a disk that stores its files under `backing` and serves up to `threads` calls at once.
    ///
    /// # Errors
    /// Fails if the kernel has no FUSE or the user may not mount.
    pub fn mount(backing: &Path, flush: Duration, threads: usize) -> Result<Self> {
        let (mount_point, backing) = (TempDir::new_in(backing)?, TempDir::new_in(backing)?);
        let inodes = Inodes::new(backing.path())?;
        let mut config = Config::default();
        config.n_threads = Some(threads);
        let session = fuser::spawn_mount(Mirror { inodes, flush }, mount_point.path(), &config)
            .context("--flush cannot mount its FUSE file system; try as root")?;
        Ok(Self {
            _session: session,
            mount_point,
            _backing: backing,
        })
    }

    /// The disk's root directory.
    #[must_use]
    pub fn path(&self) -> &Path {
        self.mount_point.path()
    }
}

/// The file system. It forwards each call to the backing directory, except for flushes.
struct Mirror {
    inodes: Inodes,
    flush: Duration,
}

impl Mirror {
    fn wait_for_flush(&self) -> io::Result<()> {
        use_precise_timers()?;
        thread::sleep(self.flush);
        Ok(())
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

impl Filesystem for Mirror {
    fn lookup(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        let path = self.inodes.child(parent, name);
        reply_entry(reply, path.and_then(|path| self.inodes.look_up(&path)));
    }

    fn forget(&self, _: &Request, ino: INodeNo, lookups: u64) {
        self.inodes.forget(ino, lookups);
    }

    fn getattr(&self, _: &Request, ino: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        match self.inodes.attributes(ino) {
            Ok(attributes) => reply.attr(&TTL, &attributes),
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
        match size.map_or(Ok(()), |size| self.inodes.file(ino)?.set_len(size)) {
            Ok(()) => self.getattr(request, ino, handle, reply),
            Err(error) => reply.error(error.into()),
        }
    }

    fn mkdir(&self, _: &Request, parent: INodeNo, name: &OsStr, _: u32, _: u32, reply: ReplyEntry) {
        let made = self.inodes.child(parent, name).and_then(|path| {
            fs::create_dir(&path)?;
            self.inodes.look_up(&path)
        });
        reply_entry(reply, made);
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
        let created = self.inodes.child(parent, name).and_then(|path| {
            File::create_new(&path)?;
            self.inodes.look_up(&path)
        });
        let direct = FopenFlags::FOPEN_DIRECT_IO;
        match created {
            Ok(file) => reply.created(&TTL, &file, Generation(0), FileHandle(0), direct),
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
        let to = self.inodes.child(new_parent, new_name);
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
        let file = self.inodes.file(ino);
        match file.and_then(|file| file.read_at(&mut data, offset)) {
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
            file.write_all_at(data, offset)?;
            // The bits of `O_SYNC` include `O_DSYNC`.
            if flags.0.cast_unsigned() & OFlags::SYNC.bits() != 0 {
                self.wait_for_flush()?;
            }
            u32::try_from(data.len()).map_err(io::Error::other)
        });
        match written {
            Ok(len) => reply.written(len),
            Err(error) => reply.error(error.into()),
        }
    }

    fn fsync(&self, _: &Request, _: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        reply_empty(reply, self.wait_for_flush());
    }

    fn fsyncdir(&self, _: &Request, _: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        reply_empty(reply, self.wait_for_flush());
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

fn reply_entry(reply: ReplyEntry, entry: io::Result<FileAttr>) {
    match entry {
        Ok(attributes) => reply.entry(&TTL, &attributes, Generation(0)),
        Err(error) => reply.error(error.into()),
    }
}

fn reply_empty(reply: ReplyEmpty, done: io::Result<()>) {
    match done {
        Ok(()) => reply.ok(),
        Err(error) => reply.error(error.into()),
    }
}
