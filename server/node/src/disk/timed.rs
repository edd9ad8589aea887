//! Measures the recovery of the data directory at startup, and reports its progress.

use std::borrow::{Borrow, BorrowMut};
use std::io;
use std::path::Path;
use std::thread::available_parallelism;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use quorate_observability::metrics::Metrics;
use quorate_process::clock::Clock;
use tracing::info;
use zk_core::RecoveryBuilder;
use zk_wire::Zxid;
use zk_wire::recovery::RecoverySink;
use zk_wire::snapshot::{NodeRecords, SnapshotItem};
use zk_wire::txn::Txn;

use super::LoadProgress;
use super::parallel_load::ParallelLoad;

/// Interval between progress messages in the log while the data directory is loading.
const LOG_INTERVAL: Duration = Duration::from_secs(5);

/// Number of snapshot items and transactions between two progress updates, which keeps clock reads rare.
const ITEMS_PER_UPDATE: u32 = 10_000;

/// Durations and counts of the recovery at startup, for the metrics.
#[derive(Debug)]
pub struct RecoveryTimings {
    snapshot: Duration,
    log: Duration,
    txns: u64,
    all: Duration,
    /// Modification time of the newest snapshot file; `None` if there is no snapshot.
    snapshot_at: Option<SystemTime>,
}

impl RecoveryTimings {
    /// Records the recovery timings in the startup metrics.
    pub fn record(&self, metrics: &Metrics) {
        let stages = &metrics.stages;
        stages.startup_snapshot.observe_ms(self.snapshot);
        stages.startup_log.observe_ms(self.log);
        stages.startup_txns.observe(self.txns);
        stages.startup.observe_ms(self.all);
        let since_1970 = self
            .snapshot_at
            .and_then(|at| at.duration_since(UNIX_EPOCH).ok());
        metrics
            .snapshot_at
            .set(since_1970.map_or(0, |age| age.as_secs()));
    }
}

/// Returns the modification time of the newest snapshot file in the data directory.
pub(super) fn newest_snapshot_at(data_dir: &Path) -> io::Result<Option<SystemTime>> {
    let mut newest = None;
    for entry in std::fs::read_dir(data_dir.join("version-2"))? {
        let entry = entry?;
        if entry
            .file_name()
            .as_encoded_bytes()
            .starts_with(b"snapshot.")
        {
            newest = newest.max(Some(entry.metadata()?.modified()?));
        }
    }
    Ok(newest)
}

/// A `RecoverySink` that wraps the `RecoveryBuilder` to measure the recovery, report its progress and use
/// several threads.
#[derive(Debug)]
pub(super) struct TimedRecovery<'a> {
    clock: Clock,
    progress: &'a LoadProgress,
    builder: RecoveryBuilder,
    parallel: ParallelLoad,
    snapshot_began: Duration,
    snapshot: Duration,
    txns: u64,
    /// Number of snapshot items and transactions left until the next progress update.
    until_update: u32,
    reported_at: Duration,
}

impl<'a> TimedRecovery<'a> {
    pub(super) fn new(clock: Clock, progress: &'a LoadProgress, builder: RecoveryBuilder) -> Self {
        Self {
            clock,
            progress,
            builder,
            parallel: ParallelLoad::new(1),
            snapshot_began: Duration::ZERO,
            snapshot: Duration::ZERO,
            txns: 0,
            until_update: ITEMS_PER_UPDATE,
            reported_at: clock.elapsed(),
        }
    }

    /// Counts one item. Periodically updates the progress counters and logs them, because a large directory loads
    /// slowly.
    fn count_item(&mut self) {
        self.until_update -= 1;
        if self.until_update == 0 {
            self.update_progress();
        }
    }

    fn update_progress(&mut self) {
        self.until_update = ITEMS_PER_UPDATE;
        self.progress.update(self.builder.node_count(), self.txns);
        let now = self.clock.elapsed();
        if now.saturating_sub(self.reported_at) >= LOG_INTERVAL {
            self.reported_at = now;
            info!("{}", self.progress);
        }
    }

    /// Returns the timings of the recovery that started at `began`.
    pub(super) fn timings(
        &self,
        began: Duration,
        snapshot_at: Option<SystemTime>,
    ) -> RecoveryTimings {
        let all = self.clock.elapsed().saturating_sub(began);
        RecoveryTimings {
            snapshot: self.snapshot,
            log: all.saturating_sub(self.snapshot),
            txns: self.txns,
            all,
            snapshot_at,
        }
    }
}

impl Borrow<RecoveryBuilder> for TimedRecovery<'_> {
    fn borrow(&self) -> &RecoveryBuilder {
        &self.builder
    }
}

impl BorrowMut<RecoveryBuilder> for TimedRecovery<'_> {
    fn borrow_mut(&mut self) -> &mut RecoveryBuilder {
        &mut self.builder
    }
}

impl RecoverySink for TimedRecovery<'_> {
    fn end_log(&mut self) -> Result<(), String> {
        self.builder.end_log()
    }

    fn begin(&mut self, zxid: Zxid) {
        self.snapshot_began = self.clock.elapsed();
        self.parallel = ParallelLoad::new(available_parallelism().map_or(1, usize::from));
        self.builder.begin(zxid);
    }

    fn item(&mut self, item: SnapshotItem) -> Result<(), String> {
        self.count_item();
        self.parallel.drain(&mut self.builder)?;
        self.builder.item(item)
    }

    fn nodes(&mut self, records: NodeRecords) -> Result<(), String> {
        self.parallel.load(records, &mut self.builder)?;
        self.update_progress();
        Ok(())
    }

    fn end_snapshot(&mut self, digest: Option<(Zxid, u64)>) -> Result<(), String> {
        std::mem::replace(&mut self.parallel, ParallelLoad::new(1)).drain(&mut self.builder)?;
        self.builder.end_snapshot(digest)?;
        self.snapshot = self.clock.elapsed().saturating_sub(self.snapshot_began);
        Ok(())
    }

    fn txn(&mut self, txn: Txn, raw: Bytes) -> Result<(), String> {
        self.txns += 1;
        self.count_item();
        self.builder.txn(txn, raw)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn newest_snapshot_time_is_latest_mtime_of_snapshot_files() {
        let dir = tempfile::tempdir().unwrap();
        assert!(newest_snapshot_at(dir.path()).is_err());
        let files = dir.path().join("version-2");
        std::fs::create_dir(&files).unwrap();
        std::fs::write(files.join("log.1"), "").unwrap();
        assert_eq!(newest_snapshot_at(dir.path()).unwrap(), None);
        let at = |secs| UNIX_EPOCH + Duration::from_secs(secs);
        for (name, secs) in [
            ("snapshot.0", 5000),
            ("snapshot.7", 9000),
            ("snapshot.3", 7000),
        ] {
            let file = std::fs::File::create(files.join(name)).unwrap();
            file.set_modified(at(secs)).unwrap();
        }
        assert_eq!(newest_snapshot_at(dir.path()).unwrap(), Some(at(9000)));
    }
}
