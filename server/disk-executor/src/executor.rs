//! Executes the core's disk operations in order, with group commit.

mod room;

use tracing::{info, warn};
use zk_core::db::LogEntry;
use zk_core::{Configs, Database, DiskOp, DiskSeq, Input, LinkId};
use zk_storage::{Fs, Storage, StorageError, TruncOutcome};
use zk_wire::Zxid;
use zk_wire::recovery::SetAside;
use zk_wire::timeline::Timeline;

use crate::startup::{RecoveryPolicy, recover_history};

/// The parts of disk operations that depend on the environment: threads, clocks and the place of the config files.
pub trait Host<F: Fs> {
    /// Queues a completion for the core.
    fn complete(&mut self, input: Input);

    /// Persists the committed and the proposed config.
    ///
    /// # Errors
    /// Fails if the server must stop.
    fn write_configs(&mut self, configs: &Configs) -> Result<(), StorageError>;

    /// Runs a [`Storage::snapshot_job`] for `state` in the background. The log is durable and rolled, and no job runs.
    ///
    /// # Errors
    /// Fails if the server must stop.
    fn start_snapshot(
        &mut self,
        storage: &Storage<F>,
        state: &Database,
    ) -> Result<(), StorageError>;

    /// Calls [`Storage::flush`], and may measure it.
    ///
    /// # Errors
    /// Fails if the server must stop.
    fn flush(&mut self, storage: &mut Storage<F>) -> Result<(), StorageError> {
        storage.flush()
    }
}

/// Executes batches of disk operations: [`Executor::make_room`] and [`Executor::execute`] for each, then
/// [`Executor::end_batch`]. After an error, the server must stop, because it could acknowledge writes that are not durable.
pub struct Executor<F: Fs> {
    storage: Storage<F>,
    policy: RecoveryPolicy,
    room: room::RoomState,
    has_unflushed: bool,
    has_unsynced_timeline: bool,
    /// Whether [`Input::PurgeHoldFound`] was sent.
    has_reported_hold: bool,
    /// The last operation that was executed.
    last: DiskSeq,
    /// The last operation whose completion has yet to be reported.
    unreported: Option<DiskSeq>,
}

impl<F: Fs> Executor<F> {
    /// Takes over a storage that [`crate::recover`] has recovered.
    pub fn new(storage: Storage<F>, policy: RecoveryPolicy) -> Self {
        Self {
            storage,
            policy,
            room: room::RoomState::default(),
            has_unflushed: false,
            has_unsynced_timeline: false,
            has_reported_hold: false,
            last: DiskSeq::default(),
            unreported: None,
        }
    }

    /// The storage on which the operations are executed.
    pub fn storage(&self) -> &Storage<F> {
        &self.storage
    }

    /// Executes one operation.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn execute(
        &mut self,
        seq: DiskSeq,
        op: DiskOp,
        host: &mut impl Host<F>,
    ) -> Result<(), StorageError> {
        assert_eq!(seq.0, self.last.0 + 1, "disk operations are out of order");
        self.last = seq;
        // Only appends are batched. In particular, an epoch must not become durable before its history.
        if !matches!(op, DiskOp::Append { .. }) {
            self.flush(host)?;
        }
        // These two sync the recovered log together with their own files.
        if !matches!(op, DiskOp::AcceptedEpoch(..) | DiskOp::Append { .. }) {
            self.storage.sync_deferred()?;
        }
        if matches!(
            op,
            DiskOp::Truncate { .. }
                | DiskOp::InstallSnapshot { .. }
                | DiskOp::MarkOutvoted
                | DiskOp::AbandonHistory
        ) {
            self.room.history_replaced();
        }
        match op {
            DiskOp::Checkpoint(_) => {}
            DiskOp::Append { zxid, .. } if zxid <= self.room.checkpoint => {}
            DiskOp::Append { zxid, raw } => {
                self.storage.append(zxid, &raw)?;
                self.has_unflushed = true;
            }
            DiskOp::AcceptedEpoch(epoch, None) => self.storage.write_accepted_epoch(epoch)?,
            DiskOp::AcceptedEpoch(epoch, Some(next)) => self.storage.prepare_epoch(epoch, *next)?,
            DiskOp::CurrentEpoch(epoch) => self.storage.write_current_epoch(epoch)?,
            DiskOp::Timeline(timeline) => {
                self.storage.switch_timeline(&timeline)?;
                self.has_unsynced_timeline = true;
            }
            DiskOp::Config(configs) => host.write_configs(&configs)?,
            DiskOp::MarkOutvoted => self.storage.mark_diverged()?,
            DiskOp::AbandonHistory => self.storage.abandon_history()?,
            DiskOp::Initialize => self.storage.initialize()?,
            DiskOp::Truncate { to, keeps_tail } => {
                return self.reply(host, |this| this.truncate(to, keeps_tail));
            }
            DiskOp::ReadLog {
                after,
                bytes_max,
                is_segment,
                link,
            } => {
                return self.reply(host, |this| {
                    this.read_log(after, bytes_max, is_segment, link)
                });
            }
            DiskOp::InstallSnapshot {
                state,
                timeline,
                keep,
            } => self.install(&state, &timeline, keep)?,
            DiskOp::SaveSnapshot(state) => self.save_snapshot(&state, host)?,
        }
        self.unreported = Some(seq);
        Ok(())
    }

    /// Makes the batch durable. Returns the operation for [`Input::DiskDone`], unless all are reported already.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn end_batch(&mut self, host: &mut impl Host<F>) -> Result<Option<DiskSeq>, StorageError> {
        self.flush(host)?;
        Ok(self.unreported.take())
    }

    /// Rolls the log, and starts a snapshot of `state` in the background, unless another one runs or there is no room.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn save_snapshot(
        &mut self,
        state: &Database,
        host: &mut impl Host<F>,
    ) -> Result<(), StorageError> {
        if !self.admit_snapshot(state, host)? {
            return Ok(());
        }
        self.storage.roll_and_stage()?;
        host.start_snapshot(&self.storage, state)
    }

    fn flush(&mut self, host: &mut impl Host<F>) -> Result<(), StorageError> {
        if std::mem::take(&mut self.has_unflushed) {
            host.flush(&mut self.storage)?;
        }
        if std::mem::take(&mut self.has_unsynced_timeline) {
            self.storage.sync_deferred()?;
        }
        Ok(())
    }

    /// Runs an operation that has its own completion, after reporting the earlier ones.
    fn reply(
        &mut self,
        host: &mut impl Host<F>,
        run: impl FnOnce(&mut Self) -> Result<Input, StorageError>,
    ) -> Result<(), StorageError> {
        if let Some(through) = self.end_batch(host)? {
            host.complete(Input::DiskDone { through });
        }
        host.complete(run(self)?);
        Ok(())
    }

    fn install(
        &mut self,
        state: &Database,
        timeline: &Timeline,
        keep: SetAside,
    ) -> Result<(), StorageError> {
        let keep = match std::mem::take(&mut self.room.lacks_tail_room) {
            true => SetAside::State,
            false => keep,
        };
        let (zxid, body) = (state.last_applied(), state.snapshot());
        self.storage
            .install_snapshot(zxid, body, (zxid, state.digest()), timeline, keep)
    }

    fn truncate(&mut self, to: Zxid, keeps_tail: bool) -> Result<Input, StorageError> {
        let seq = self.last;
        let outcome = match std::mem::take(&mut self.room.lacks_tail_room) {
            true => TruncOutcome::NeedSnapshot {
                reason: "there is no room for a copy of the tail".to_owned(),
            },
            false => self.storage.truncate_log(to, keeps_tail)?,
        };
        match outcome {
            TruncOutcome::Truncated { last_zxid } => {
                info!("truncated the log to {last_zxid}, as the leader asked");
                let recovery = Box::new(recover_history(
                    &mut self.storage,
                    self.policy,
                    &mut self.policy.builder(),
                )?);
                Ok(Input::Truncated { seq, recovery })
            }
            TruncOutcome::NeedSnapshot { reason } => {
                warn!(
                    "the leader asked to truncate the log to {to}, which is not possible: {reason}"
                );
                Ok(Input::TruncateImpossible { seq })
            }
        }
    }

    fn read_log(
        &mut self,
        after: Zxid,
        bytes_max: u64,
        is_segment: bool,
        link: LinkId,
    ) -> Result<Input, StorageError> {
        let entry = |(txn, raw)| LogEntry { txn, raw };
        let found = match is_segment {
            true => Some((after, self.storage.log_segment(after, bytes_max)?)),
            false => self.storage.log_after(after, bytes_max)?,
        };
        let found = found.map(|(common, rest)| (common, rest.into_iter().map(entry).collect()));
        Ok(Input::LogRead {
            seq: self.last,
            link,
            found,
        })
    }
}
