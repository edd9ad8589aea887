//! A simulated disk with a fixed flush time: a FUSE file system that mirrors a directory in memory.
//!
//! `fsync`, `fdatasync` and synchronous writes (`O_DSYNC`, `RWF_DSYNC`) take the flush time, however much data they
//! cover. Flushes of different files overlap. Any other write costs one FUSE call.

use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};
use quorate_testkit::disk::{Behavior, Mount};
use quorate_testkit::linux::use_precise_timers;
use tempfile::TempDir;

/// A mounted disk. Dropping it unmounts it and deletes its files.
#[derive(Debug)]
pub struct SlowDisk {
    _mount: Mount,
    mount_point: TempDir,
}

impl SlowDisk {
    /// Mounts a disk that stores its files under `backing` and serves up to `threads` calls at once.
    ///
    /// # Errors
    /// Fails if the kernel has no FUSE or the user may not mount.
    pub fn mount(backing: &Path, flush: Duration, threads: usize) -> Result<Self> {
        let mount_point = TempDir::new_in(backing)?;
        let mount = Mount::new(mount_point.path(), backing, FlushTime(flush), threads);
        Ok(Self {
            _mount: mount.context("--flush cannot mount its FUSE file system; try as root")?,
            mount_point,
        })
    }

    /// The disk's root directory.
    #[must_use]
    pub fn path(&self) -> &Path {
        self.mount_point.path()
    }
}

struct FlushTime(Duration);

impl Behavior for FlushTime {
    // All changes go through the mount, so cached names and attributes stay valid.
    const TTL: Duration = Duration::from_secs(3600);
    const REPORTS_SPACE: bool = true;

    fn finish_synchronous_write(&self) -> io::Result<()> {
        use_precise_timers()?;
        thread::sleep(self.0);
        Ok(())
    }

    fn sync(&self, _: Option<Arc<File>>, reply: impl FnOnce(io::Result<()>) + Send + 'static) {
        reply(self.finish_synchronous_write());
    }
}
