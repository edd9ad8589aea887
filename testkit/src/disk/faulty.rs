//! An in-memory FUSE file system that injects errors into selected calls on selected files. Requires root.
//!
//! When an fsync fails, the file's unsynced data is discarded, as a kernel may do.

use std::collections::HashMap;
use std::fs::{self, File};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use rustix::io::Errno;

use super::{Access, Behavior, Mount};

/// A class of file system call that can be made to fail.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Call {
    /// A read of a file.
    Read,
    /// Any call that modifies or renames a file.
    Write,
    /// An fsync of a file.
    Sync,
}

/// The error that a failing call returns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Failure {
    /// An I/O error.
    Eio,
    /// No space is left.
    Enospc,
}

/// A fault injection rule: which calls fail, on which files, and with which error.
#[derive(Debug, Clone, Copy)]
pub struct Fault {
    /// The class of calls that fail.
    pub call: Call,
    /// The fault applies to files whose name contains this string.
    pub name: &'static str,
    /// The error that the failing calls return.
    pub failure: Failure,
    /// The fault applies only to calls at or after this byte offset in the file.
    pub spared: u64,
}

/// A mounted fault-injecting file system. Dropping it unmounts it.
#[derive(Debug)]
pub struct BadDisk {
    state: Arc<Mutex<State>>,
    _mount: Mount,
}

impl BadDisk {
    /// Mounts the file system at `path`, with no fault set.
    ///
    /// # Errors
    /// Fails if the user is not root, or the kernel has no FUSE.
    pub fn mounted_at(path: &Path) -> Result<Self> {
        let state = Arc::default();
        // With one thread, a hung fsync blocks all other calls.
        let mount = Mount::new(path, Path::new("/dev/shm"), Injector(Arc::clone(&state)), 1)
            .context("cannot mount a file system in user space (only root can)")?;
        Ok(Self {
            state,
            _mount: mount,
        })
    }

    /// Sets the fault to inject from now on, or clears it with `None`. Resets the count of failed calls.
    pub fn set(&self, fault: Option<Fault>) {
        let mut state = lock(&self.state);
        state.fault = fault;
        state.hits = 0;
    }

    /// Makes each fsync take `delay`, including those in progress. Fsyncs of different files overlap. `Duration::MAX`
    /// simulates a hung disk, on which all other calls wait behind the fsync.
    pub fn delay_syncs(&self, delay: Duration) {
        lock(&self.state).sync_delay = delay;
    }

    /// How many calls failed since the last [`BadDisk::set`].
    pub fn hits(&self) -> u32 {
        lock(&self.state).hits
    }
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

/// An undo record for one unsynced write or resize.
#[derive(Debug)]
struct Undo {
    /// Keeps a deleted file open, so that its inode number is not reused.
    file: Arc<File>,
    old_len: u64,
    offset: u64,
    old_data: Vec<u8>,
}

#[derive(Debug, Default)]
struct State {
    /// The changes since the last fsync, by the inode number of the backing file.
    unsynced: HashMap<u64, Vec<Undo>>,
    fault: Option<Fault>,
    hits: u32,
    sync_delay: Duration,
}

impl State {
    /// Fails if the current fault applies to this call on a file of this name.
    fn check(&mut self, call: Call, name: &str, offset: u64) -> io::Result<()> {
        let is_hit = |fault: &Fault| {
            fault.call == call && name.contains(fault.name) && offset >= fault.spared
        };
        let Some(fault) = self.fault.filter(is_hit) else {
            return Ok(());
        };
        self.hits += 1;
        Err(io::Error::from(match fault.failure {
            Failure::Eio => Errno::IO,
            Failure::Enospc => Errno::NOSPC,
        }))
    }

    fn check_file(&mut self, call: Call, file: &File, offset: u64) -> io::Result<()> {
        let path = fs::read_link(format!("/proc/self/fd/{}", file.as_raw_fd()))?;
        self.check(
            call,
            &path.file_name().unwrap_or_default().to_string_lossy(),
            offset,
        )
    }

    /// Records the file's length and up to `len` bytes at `offset` before they change, so that a failed fsync can undo the
    /// change.
    fn save(&mut self, file: &Arc<File>, offset: u64, len: u64) -> io::Result<()> {
        let metadata = file.metadata()?;
        let len = len.min(metadata.len().saturating_sub(offset));
        let mut old_data = vec![0; usize::try_from(len).map_err(io::Error::other)?];
        file.read_exact_at(&mut old_data, offset)?;
        self.unsynced.entry(metadata.ino()).or_default().push(Undo {
            file: Arc::clone(file),
            old_len: metadata.len(),
            offset,
            old_data,
        });
        Ok(())
    }

    fn sync(&mut self, file: &File) -> io::Result<()> {
        let changes = self.unsynced.remove(&file.metadata()?.ino());
        let synced = self.check_file(Call::Sync, file, u64::MAX);
        if synced.is_err() {
            for undo in changes.iter().flatten().rev() {
                undo.file.write_all_at(&undo.old_data, undo.offset)?;
                undo.file.set_len(undo.old_len)?;
            }
        }
        synced
    }
}

struct Injector(Arc<Mutex<State>>);

impl Behavior for Injector {
    const TTL: Duration = Duration::ZERO;
    const REPORTS_SPACE: bool = false;
    const ALIASED_FILE: Option<&str> = Some("quorate.mark");

    fn admit(&self, access: Access<'_>) -> io::Result<()> {
        let mut state = lock(&self.0);
        match access {
            Access::Read(file) => state.check_file(Call::Read, file, u64::MAX),
            Access::Write(file, offset, len) => {
                state.check_file(Call::Write, file, offset)?;
                state.save(file, offset, len)
            }
            Access::Resize(file, len) => {
                state.check_file(Call::Write, file, u64::MAX)?;
                state.save(file, len, u64::MAX)
            }
            Access::Link(name) => state.check(Call::Write, &name.to_string_lossy(), u64::MAX),
        }
    }

    fn sync(&self, file: Option<Arc<File>>, reply: impl FnOnce(io::Result<()>) + Send + 'static) {
        let (state, began) = (Arc::clone(&self.0), Instant::now());
        let delay = lock(&state).sync_delay;
        let wait = move || {
            while began.elapsed() < lock(&state).sync_delay {
                thread::sleep(Duration::from_millis(5));
            }
            reply(file.map_or(Ok(()), |file| lock(&state).sync(&file)));
        };
        if delay.is_zero() || delay == Duration::MAX {
            wait();
        } else {
            thread::spawn(wait);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_fsync_reverts_the_file_to_its_last_synced_content() -> Result<()> {
        let backing = tempfile::NamedTempFile::new()?;
        let (file, disk) = (Arc::new(backing.reopen()?), Injector(Arc::default()));
        let write = |offset, data: &[u8]| {
            disk.admit(Access::Write(&file, offset, data.len() as u64))?;
            file.write_all_at(data, offset)
        };
        write(0, b"synced")?;
        lock(&disk.0).sync(&file)?;
        write(4, b"overwritten")?;
        disk.admit(Access::Resize(&file, 2))?;
        file.set_len(2)?;
        write(30, b"after a hole")?;
        lock(&disk.0).fault = Some(Fault {
            call: Call::Sync,
            name: "",
            failure: Failure::Eio,
            spared: 0,
        });
        assert!(lock(&disk.0).sync(&file).is_err());
        assert_eq!(fs::read(backing.path())?, b"synced");
        Ok(())
    }
}
