//! The storage thread's main loop, and the background thread that writes one snapshot at a time.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tracing::{error, info, warn};
use zk_core::db::LogEntry;
use zk_core::{Configs, Database, DiskOp, DiskSeq};
use zk_storage::{SnapshotOutcome, StdFs, Storage, StorageError, TruncOutcome, restored};
use zk_wire::Zxid;

use super::open::recover;
use super::throttled::Throttled;
use super::{DiskQueue, DiskReport, Job, SaveOutcome, StagedRestore};
use crate::config::ConfigFiles;
use crate::context::ServerContext;
use crate::shutdown::{exit_code, fatal};

/// Largest batch of disk operations after which the storage thread itself runs the core to send the acknowledgements,
/// instead of waking the driver task. It does so only if no further operations are queued.
const INLINE_ACK_BATCH_MAX: u64 = 16;

/// Starts the storage thread, which exits when the queue is closed and empty. A disk error terminates the process,
/// because continuing could acknowledge writes that are not durable.
///
/// The storage thread calls `handle_reports` to pass the queued completion reports directly to the core. The callback
/// returns false if the driver task must still be woken.
///
/// # Errors
/// Fails if the thread cannot be spawned.
pub fn spawn(
    storage: Storage<StdFs>,
    queue: Arc<DiskQueue>,
    context: Arc<ServerContext>,
    staged: Arc<StagedRestore>,
    handle_reports: impl Fn() -> bool + Send + 'static,
) -> std::io::Result<JoinHandle<()>> {
    let runtime = Handle::current();
    let saving = Arc::new(AtomicBool::new(false));
    let mut worker = Worker {
        config_files: ConfigFiles::new(&context.settings),
        storage,
        queue,
        context,
        staged,
        handle_reports: Box::new(handle_reports),
        saving,
        unflushed: false,
    };
    std::thread::Builder::new()
        .name("quorate-storage".into())
        .spawn(move || {
            // Enter the tokio runtime, because this thread sometimes runs the core and executes its outputs, which may
            // spawn tasks.
            let _runtime = runtime.enter();
            while let Some(ops) = worker.queue.take() {
                if let Err(e) = worker.batch(ops) {
                    fatal(exit_code::UNEXPECTED, &format!("storage: {e}"));
                }
            }
        })
}

/// Sets the last-snapshot timestamp metric to now. Called when a snapshot has become durable.
fn note_snapshot(context: &ServerContext) {
    let now_s = context.clock.wall_ms() / 1000;
    context.metrics.snapshot_at.set(now_s.unsigned_abs());
}

/// Returns the outcome for a durable snapshot at `path`. The snapshot counts as written even if its size is unreadable.
fn written(zxid: Zxid, path: &Path) -> SaveOutcome {
    let len = std::fs::metadata(path)
        .inspect_err(|e| warn!("cannot read the size of {}: {e}", path.display()))
        .map(|file| file.len())
        .ok();
    SaveOutcome::Written { zxid, len }
}

#[derive(Debug, thiserror::Error)]
enum WorkError {
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error("cannot start the snapshot thread: {0}")]
    Thread(#[from] std::io::Error),
}

struct Worker {
    storage: Storage<StdFs>,
    queue: Arc<DiskQueue>,
    context: Arc<ServerContext>,
    staged: Arc<StagedRestore>,
    handle_reports: Box<dyn Fn() -> bool + Send>,
    saving: Arc<AtomicBool>,
    unflushed: bool,
    config_files: Option<ConfigFiles>,
}

impl Worker {
    fn batch(&mut self, ops: VecDeque<Job>) -> Result<(), WorkError> {
        let metrics = &self.context.metrics;
        let count = ops.len() as u64;
        metrics.batch_size.observe(count);
        // A batch drains the whole queue, so the batch size is also the queue length.
        metrics.stages.log_queue.observe(count);
        let mut done = None;
        for job in ops {
            let (seq, op, since) = match job {
                Job::Op { seq, op, since } => (seq, op, since),
                Job::Save(state, reply) => {
                    self.save(&state, Some(reply))?;
                    continue;
                }
            };
            match op {
                DiskOp::Append { zxid, raw } => {
                    self.append(zxid, &raw, since)?;
                }
                // Flush first: an epoch may be written only after all earlier transactions are durable.
                DiskOp::AcceptedEpoch(epoch) => {
                    self.flush()?;
                    self.storage.write_accepted_epoch(epoch)?;
                }
                DiskOp::CurrentEpoch(epoch) => {
                    self.flush()?;
                    self.storage.write_current_epoch(epoch)?;
                }
                DiskOp::Config(configs) => {
                    self.flush()?;
                    self.write_configs(&configs);
                }
                DiskOp::MarkOutvoted => {
                    self.flush()?;
                    self.storage.mark_diverged()?;
                }
                DiskOp::Initialize => {
                    self.flush()?;
                    self.storage.initialize()?;
                }
                DiskOp::Truncate { to } => {
                    self.flush()?;
                    self.report_done(done.take());
                    self.truncate(seq, to)?;
                    continue;
                }
                DiskOp::ReadLog { after, link } => {
                    self.flush()?;
                    self.report_done(done.take());
                    let found = self.log_after(after)?;
                    self.queue.report(DiskReport::LogRead(seq, link, found));
                    continue;
                }
                DiskOp::InstallSnapshot(state) => self.install(&state)?,
                DiskOp::SaveSnapshot(state) => self.save(&state, None)?,
            }
            done = Some(seq);
        }
        self.flush()?;
        if let Some(through) = done {
            self.acknowledge(through, count);
        }
        Ok(())
    }

    fn report_done(&self, through: Option<DiskSeq>) {
        if let Some(through) = through {
            self.queue.report(DiskReport::Done(through));
        }
    }

    /// Reports that a batch of `count` operations is durable. After a small batch, this thread passes the report to the
    /// core itself if it can; otherwise it wakes the driver task.
    fn acknowledge(&self, through: DiskSeq, count: u64) {
        self.queue.push_report(DiskReport::Done(through));
        let has_time = count <= INLINE_ACK_BATCH_MAX && self.queue.is_empty();
        if !(has_time && (self.handle_reports)()) {
            self.queue.wake_driver();
        }
    }

    /// Appends a transaction to the log without an fsync, and records its queueing time and write time.
    fn append(&mut self, zxid: Zxid, raw: &[u8], queued_at: Duration) -> Result<(), StorageError> {
        let processors = &self.context.metrics.processors;
        let began = self.context.clock.elapsed();
        processors
            .log_wait
            .observe_ms(began.saturating_sub(queued_at));
        self.storage.append(zxid, raw)?;
        let took = self.context.clock.elapsed().saturating_sub(began);
        processors.log_write.observe_ms(took);
        self.unflushed = true;
        Ok(())
    }

    /// Writes the membership files. A failure is only logged, because the server can relearn the members from the log
    /// and its peers, so a read-only config directory need not stop it.
    fn write_configs(&mut self, configs: &Configs) {
        if let Some(files) = &mut self.config_files
            && let Err(e) = files.write(configs)
        {
            error!("cannot write the list of members: {e}; make its directory writable");
        }
    }

    fn flush(&mut self) -> Result<(), StorageError> {
        if !std::mem::take(&mut self.unflushed) {
            return Ok(());
        }
        let before = self.context.clock.elapsed();
        self.storage.flush()?;
        self.discard_restored()?;
        let took = self.context.clock.elapsed().saturating_sub(before);
        self.context.metrics.fsync.observe_ms(took);
        self.context.metrics.fsync_duration.observe(took);
        let is_slow = took >= self.context.active_settings().settings.fsync_warning;
        let at_ms = self.context.clock.wall_ms();
        self.context.history.record_fsync(at_ms, took, is_slow);
        if is_slow {
            self.context.metrics.fsync_slow.inc();
            warn!("fsync of the transaction log took {} ms", took.as_millis());
        }
        Ok(())
    }

    /// Deletes a restored backup that still waits in the data directory. It is obsolete once this server has data from
    /// a leader.
    fn discard_restored(&self) -> Result<(), StorageError> {
        if self.staged.replace(None).is_some() {
            info!("this server has data of the ensemble: removing the restored state");
            restored::discard(&self.context.settings.data_dir)?;
        }
        Ok(())
    }

    fn install(&mut self, state: &Database) -> Result<(), StorageError> {
        self.unflushed = false;
        let zxid = state.last_applied();
        (self.storage).install_snapshot(zxid, state.snapshot(), (zxid, state.digest()))?;
        note_snapshot(&self.context);
        self.discard_restored()
    }

    fn truncate(&mut self, seq: DiskSeq, to: Zxid) -> Result<(), WorkError> {
        match self.storage.truncate_log(to)? {
            TruncOutcome::Truncated { last_zxid } => {
                info!("truncated the log to {last_zxid}, as the leader asked");
                let recovery = Box::new(recover(&mut self.storage, &self.context.settings)?);
                self.queue.report(DiskReport::Truncated(seq, recovery));
                Ok(())
            }
            TruncOutcome::NeedSnapshot { reason: why } => {
                warn!("the leader asked to truncate the log to {to}, which is not possible: {why}");
                self.queue.report(DiskReport::TruncateImpossible(seq));
                Ok(())
            }
        }
    }

    /// Reads the log for a learner whose last zxid is `after`. Returns the last zxid in common and the transactions
    /// that follow it.
    fn log_after(&mut self, after: Zxid) -> Result<Option<(Zxid, Vec<LogEntry>)>, StorageError> {
        let found = self.storage.log_after(after)?;
        Ok(found.map(|(common, behind)| {
            let entry = |(txn, raw)| LogEntry { txn, raw };
            (common, behind.into_iter().map(entry).collect())
        }))
    }

    /// Rolls the log and writes a snapshot on a background thread. The snapshot is skipped if another is in progress,
    /// because a later snapshot will supersede it anyway.
    fn save(
        &mut self,
        state: &Database,
        reply: Option<oneshot::Sender<SaveOutcome>>,
    ) -> Result<(), WorkError> {
        self.unflushed = false;
        self.storage.roll()?;
        let zxid = state.last_applied();
        // Ignore a failed send: the requester may have disconnected.
        let answer = move |saved| reply.map(|reply| reply.send(saved).is_ok());
        // Check this before creating the job, because `snapshot_job` would block while the previous job purges old
        // files.
        if self.saving.swap(true, Ordering::AcqRel) {
            info!("snapshot {zxid} skipped: the previous snapshot is still being written");
            answer(SaveOutcome::Skipped);
            return Ok(());
        }
        let body = Throttled::new(state.snapshot());
        let job = (self.storage).snapshot_job(zxid, body, (zxid, state.digest()))?;
        let (saving, context) = (self.saving.clone(), self.context.clone());
        std::thread::Builder::new()
            .name("quorate-snapshot".into())
            .spawn(move || {
                let before = context.clock.elapsed();
                let path = job.path();
                let saved = match job.run() {
                    Ok(SnapshotOutcome::Written { purged }) => {
                        let took = context.clock.elapsed().saturating_sub(before);
                        context.metrics.snapshot.observe_ms(took);
                        note_snapshot(&context);
                        info!(
                            "snapshot {zxid} written in {} ms, {purged} old files removed",
                            took.as_millis()
                        );
                        written(zxid, &path)
                    }
                    Ok(SnapshotOutcome::Superseded) => {
                        info!("snapshot {zxid} not kept: there is a newer one");
                        SaveOutcome::Skipped
                    }
                    Err(e) => fatal(exit_code::SNAPSHOT, &format!("snapshot: {e}")),
                };
                saving.store(false, Ordering::Release);
                answer(saved);
            })?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_of_unknown_size_is_still_written() {
        let dir = tempfile::tempdir().unwrap();
        let (zxid, path) = (Zxid::from_u64(7), dir.path().join("snapshot.7"));
        assert_eq!(
            written(zxid, &path),
            SaveOutcome::Written { zxid, len: None }
        );
        std::fs::write(&path, "ZKSN").unwrap();
        assert_eq!(
            written(zxid, &path),
            SaveOutcome::Written { zxid, len: Some(4) }
        );
    }
}
