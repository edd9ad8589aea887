//! Writes a snapshot on any thread, concurrently with appends to the log.

use std::fmt;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use zk_wire::Zxid;

use crate::durable;
use crate::error::StorageError;
use crate::fs::Fs;
use crate::recovery::Dirs;
use crate::retention;
use crate::snapshot::format;
use crate::snapshot::writer::{self, BodyChunks, TrailerSections};

/// A fencing counter for snapshot jobs, incremented by each truncation or snapshot installation. A job from an older
/// generation must not publish its snapshot, which may contain discarded transactions.
#[derive(Debug, Clone, Default)]
pub(crate) struct Generation(Arc<Mutex<u64>>);

impl Generation {
    pub(crate) fn lock(&self) -> MutexGuard<'_, u64> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Invalidates all existing snapshot jobs. No job can publish or purge files while the returned guard is held.
    pub(crate) fn advance(&self) -> MutexGuard<'_, u64> {
        let mut now = self.lock();
        *now += 1;
        now
    }
}

/// The result of running a [`SnapshotJob`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SnapshotOutcome {
    /// The snapshot is durable under its final name.
    Written {
        /// The number of old snapshots and log files that were purged.
        purged: usize,
    },
    /// The snapshot was discarded, because a truncation or snapshot installation started after the job was created.
    Superseded,
}

/// A prepared snapshot that can be written on any thread. Created by [`crate::Storage::snapshot_job`].
pub struct SnapshotJob<F: Fs> {
    pub(crate) fs: F,
    pub(crate) dirs: Dirs,
    pub(crate) retain: usize,
    pub(crate) body: BodyChunks,
    pub(crate) sections: TrailerSections,
    pub(crate) created_in_generation: u64,
    pub(crate) generation: Generation,
}

impl<F: Fs> fmt::Debug for SnapshotJob<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "snapshot {}", self.zxid())
    }
}

impl<F: Fs> SnapshotJob<F> {
    /// The last zxid in the snapshot.
    #[must_use]
    pub fn zxid(&self) -> Zxid {
        self.sections.last_zxid
    }

    /// The file that [`SnapshotJob::run`] writes.
    #[must_use]
    pub fn path(&self) -> PathBuf {
        format::path(&self.dirs.snap, self.zxid())
    }

    /// Durably writes the snapshot, then purges old snapshots and logs. At most one job may run at a time.
    ///
    /// # Errors
    /// Fails with [`StorageError::Io`]. The log stays usable, but a temporary file may remain until the next recovery.
    pub fn run(self) -> Result<SnapshotOutcome, StorageError> {
        let (tmp, zxid) = (self.tmp_path(), self.zxid());
        writer::write(&self.fs, &tmp, self.body, self.sections)?;
        let now = self.generation.lock();
        if *now != self.created_in_generation {
            durable::remove(&self.fs, &tmp)?;
            return Ok(SnapshotOutcome::Superseded);
        }
        durable::publish(&self.fs, &tmp, &format::path(&self.dirs.snap, zxid))?;
        let Dirs { snap, log } = &self.dirs;
        let purged = retention::purge(&self.fs, snap, log, self.retain)?;
        Ok(SnapshotOutcome::Written { purged })
    }

    fn tmp_path(&self) -> PathBuf {
        // Avoid the name `snapshot.*.tmp`, which Apache would mistake for a snapshot.
        let zxid = self.zxid().as_u64();
        self.dirs
            .snap
            .join(format!("quorate-snapshot.{zxid:x}.tmp"))
    }
}
