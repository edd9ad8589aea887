//! The storage thread's main loop, and the background threads that write snapshots and sync the mark.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread::JoinHandle;

use quorate_process::shutdown::{exit_code, fatal};
use quorate_settings::ConfigFiles;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tracing::{error, info, warn};
use zk_core::{Configs, Database, DiskOp, DiskSeq, Input};
use zk_disk_executor::{Executor, Host, MARK_INTERVAL, SPACE_INTERVAL};
use zk_storage::{MarkFile, SnapshotOutcome, StdFs, Storage, StorageError, restored};
use zk_wire::Zxid;

use super::open::policy;
use super::throttled::Throttled;
use super::{DiskQueue, Job, SaveOutcome, StagedRestore};
use crate::context::ServerContext;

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
    let mark_thread = spawn_mark_thread(storage.mark().clone())?;
    let mut executor = Executor::new(storage, policy(&context.settings));
    let mut worker = Worker {
        config_files: ConfigFiles::new(&context.settings),
        queue,
        context,
        staged,
        handle_reports: Box::new(handle_reports),
        snapshot_reply: None,
        first_snapshot: None,
    };
    std::thread::Builder::new()
        .name("quorate-storage".into())
        .spawn(move || {
            // Enter the tokio runtime, because this thread sometimes runs the core and executes its outputs, which may
            // spawn tasks.
            let _runtime = runtime.enter();
            exit_on_error(worker.run(&mut executor));
            drop(mark_thread);
            exit_on_error(executor.storage().mark().sync());
            if worker.first_snapshot.is_some_and(|job| job.join().is_err()) {
                fatal(exit_code::UNEXPECTED, "the snapshot thread panicked");
            }
        })
}

/// Starts the thread that syncs the mark. It exits when the returned sender is dropped.
fn spawn_mark_thread(mark: MarkFile<StdFs>) -> std::io::Result<mpsc::SyncSender<()>> {
    let (running, stopped) = mpsc::sync_channel(0);
    std::thread::Builder::new()
        .name("quorate-mark".into())
        .spawn(move || {
            while stopped.recv_timeout(MARK_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                exit_on_error(mark.sync());
            }
        })?;
    Ok(running)
}

fn exit_on_error(result: Result<(), StorageError>) {
    if let Err(e) = result {
        fatal(exit_code::UNEXPECTED, &format!("storage: {e}"));
    }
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

struct Worker {
    queue: Arc<DiskQueue>,
    context: Arc<ServerContext>,
    staged: Arc<StagedRestore>,
    handle_reports: Box<dyn Fn() -> bool + Send>,
    /// The administrator who waits for the snapshot that is about to start.
    snapshot_reply: Option<oneshot::Sender<SaveOutcome>>,
    /// The thread of the first snapshot, for which a clean stop waits. Administrators restart a server to get one.
    first_snapshot: Option<JoinHandle<()>>,
    config_files: Option<ConfigFiles>,
}

impl Worker {
    /// Executes jobs until the queue is closed. Those that still wait for space then were never acknowledged.
    fn run(&mut self, executor: &mut Executor<StdFs>) -> Result<(), StorageError> {
        let mut jobs = VecDeque::new();
        let mut poll_at = self.context.clock.elapsed();
        loop {
            let now = self.context.clock.elapsed();
            if now >= poll_at {
                poll_at = now + SPACE_INTERVAL;
                executor.poll_space(self)?;
                self.context
                    .metrics
                    .set_aside_bytes
                    .set(executor.set_aside_bytes());
            }
            if !self.queue.take(&mut jobs, poll_at.saturating_sub(now)) {
                return Ok(());
            }
            if !jobs.is_empty() {
                self.batch(executor, &mut jobs)?;
            }
        }
    }

    /// Executes `ops`, up to the first that must wait for space.
    fn batch(
        &mut self,
        executor: &mut Executor<StdFs>,
        ops: &mut VecDeque<Job>,
    ) -> Result<(), StorageError> {
        let metrics = &self.context.metrics;
        let count = ops.len() as u64;
        metrics.batch_size.observe(count);
        // A batch drains the whole queue, so the batch size is also the queue length.
        metrics.stages.log_queue.observe(count);

        let mut now = self.context.clock.elapsed();
        while let Some(job) = ops.pop_front() {
            if let Some(op) = job.op()
                && !executor.make_room(op, ops.iter().filter_map(Job::op), self)?
            {
                ops.push_front(job);
                break;
            }
            let (seq, op, since) = match job {
                Job::Op { seq, op, since } => (seq, op, since),
                Job::Save(state, reply) => {
                    self.snapshot_reply = Some(reply);
                    executor.save_snapshot(&state, self)?;
                    if let Some(reply) = self.snapshot_reply.take() {
                        // Ignore a failed send: the requester may have disconnected.
                        reply.send(SaveOutcome::Skipped).unwrap_or_default();
                    }
                    continue;
                }
            };
            let appends = matches!(op, DiskOp::Append { .. });
            let installs = matches!(op, DiskOp::InstallSnapshot { .. });
            executor.execute(seq, op, self)?;
            let began = std::mem::replace(&mut now, self.context.clock.elapsed());
            if appends {
                let processors = &self.context.metrics.processors;
                processors.log_wait.observe_ms(began.saturating_sub(since));
                processors.log_write.observe_ms(now.saturating_sub(began));
            } else if installs {
                note_snapshot(&self.context);
                self.discard_restored()?;
            }
        }
        if let Some(through) = executor.end_batch(self)? {
            self.acknowledge(through, count);
        }
        Ok(())
    }

    /// Reports that a batch of `count` operations is durable. After a small batch, this thread passes the report to the
    /// core itself if it can; otherwise it wakes the driver task.
    fn acknowledge(&self, through: DiskSeq, count: u64) {
        self.queue.push_report(Input::DiskDone { through });
        let has_time = count <= INLINE_ACK_BATCH_MAX && self.queue.is_empty();
        if !(has_time && (self.handle_reports)()) {
            self.queue.wake_driver();
        }
    }

    /// Deletes a restored backup that still waits in the data directory. It is obsolete once this server has data from
    /// a leader.
    fn discard_restored(&self) -> Result<(), StorageError> {
        if self.staged.replace(None).is_some() {
            info!("this server has data of the ensemble: removing the restored state");
            restored::discard(&StdFs, &self.context.settings.data_dir)?;
        }
        Ok(())
    }
}

impl Host<StdFs> for Worker {
    fn complete(&mut self, input: Input) {
        self.queue.report(input);
    }

    /// Writes the membership files. A failure is only logged, because the server can relearn the members from the log
    /// and its peers, so a read-only config directory need not stop it.
    fn write_configs(&mut self, configs: &Configs) -> Result<(), StorageError> {
        if let Some(files) = &mut self.config_files
            && let Err(e) = files.write(configs)
        {
            error!("cannot write the list of members: {e}; make its directory writable");
        }
        Ok(())
    }

    fn flush(&mut self, storage: &mut Storage<StdFs>) -> Result<(), StorageError> {
        let before = self.context.clock.elapsed();
        storage.flush()?;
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

    /// Writes a snapshot on a background thread.
    fn start_snapshot(
        &mut self,
        storage: &Storage<StdFs>,
        state: &Database,
    ) -> Result<(), StorageError> {
        let reply = self.snapshot_reply.take();
        let zxid = state.last_applied();
        // Ignore a failed send: the requester may have disconnected.
        let answer = move |saved| reply.map(|reply| reply.send(saved).is_ok());
        let body = Throttled::new(state.snapshot());
        let job = storage.snapshot_job(zxid, body, (zxid, state.digest()))?;
        let (queue, context) = (self.queue.clone(), self.context.clone());
        let spawned = std::thread::Builder::new()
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
                    Ok(SnapshotOutcome::NoSpace) => {
                        warn!(
                            "snapshot {zxid} abandoned: no space is left for {}",
                            path.display()
                        );
                        SaveOutcome::Skipped
                    }
                    Err(e) => fatal(exit_code::SNAPSHOT, &format!("snapshot: {e}")),
                };
                queue.snapshot_ended();
                answer(saved);
            });
        let thread = spawned.unwrap_or_else(|e| {
            let why = format!("cannot start the snapshot thread: {e}");
            fatal(exit_code::UNEXPECTED, &why)
        });
        self.first_snapshot.get_or_insert(thread);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn saved_snapshot_is_reported_as_written_even_if_its_file_size_is_unreadable() {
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
