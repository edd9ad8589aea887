//! Makes room for each operation before it runs, by the policy in [`zk_storage::space`].
//!
//! Appends go to space that is already allocated, so most of them need no measurement. An operation without room waits
//! at the head of the queue, which the core sees as a slow disk. The remedies are, in order:
//!
//! 1. Purge the files that the newest snapshot makes unnecessary.
//! 2. Wait for the running snapshot.
//! 3. Write a *checkpoint*: a snapshot that replaces the whole log, and the waiting appends that it includes.
//! 4. Use the room of the next snapshot, and the reserve.
//! 5. Wait for a person to free space.

use tracing::{error, info, warn};
use zk_core::{Database, DiskOp, Input};
use zk_storage::space::{Demand, Space};
use zk_storage::{Fs, StorageError, record_len};
use zk_wire::Zxid;
use zk_wire::recovery::SetAside;

use super::{Executor, Host};

/// The files are measured at least at every this many polls. Without purging there may be thousands.
const POLLS_PER_SURVEY: u64 = 10;

/// The room for the log that a server without space asks a person for.
const RESUME_LOG_BYTES: u64 = 1 << 20;

/// The executor's knowledge of its space, and its open requests to the core.
#[derive(Debug, Default)]
pub(super) struct RoomState {
    /// The last measurement that included the files, unless files have been replaced since.
    survey: Option<Space>,
    /// The bytes of log that were allocated since `survey`.
    allocated: u64,
    polls: u64,
    /// The snapshot size of the last state that the core has sent.
    data_len: Option<u64>,
    /// The contents of the last [`Input::DiskCapacity`].
    reported: Option<(u64, bool)>,
    set_aside_bytes: u64,
    awaits_snapshot: bool,
    /// The end of the log for which a checkpoint was requested.
    awaits_checkpoint: Option<Zxid>,
    /// The zxid of the last checkpoint. Appends up to it are durable without being written.
    pub(super) checkpoint: Zxid,
    /// Whether the next operation has no room to copy its tail. Whole files are then set aside, which takes none.
    pub(super) lacks_tail_room: bool,
    /// Whether the last measurement found no volume to manage.
    is_unlimited: bool,
    /// These two keep a lasting shortage from being logged repeatedly.
    is_out_of_space: bool,
    skips_snapshots: bool,
}

impl RoomState {
    /// Forgets the facts about a history that is being truncated or replaced.
    pub(super) fn history_replaced(&mut self) {
        (self.survey, self.data_len, self.awaits_checkpoint) = (None, None, None);
        self.checkpoint = Zxid::ZERO;
    }
}

/// Whether a checkpoint that is queued behind `op` may be written before it. A leader's snapshot also precedes the
/// current epoch and the configs, but never the accepted epoch or its timeline.
fn may_overtake(op: &DiskOp) -> bool {
    matches!(
        op,
        DiskOp::Append { .. }
            | DiskOp::CurrentEpoch(_)
            | DiskOp::Config(_)
            | DiskOp::ReadLog { .. }
            | DiskOp::SaveSnapshot(_)
            | DiskOp::Checkpoint(_)
    )
}

impl<F: Fs> Executor<F> {
    /// The bytes of the files that were set aside, as of a recent [`Executor::poll_space`].
    pub fn set_aside_bytes(&self) -> u64 {
        self.room.set_aside_bytes
    }

    /// Reacts to changes of the volumes. Call this at the start and every [`crate::SPACE_INTERVAL`].
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn poll_space(&mut self, host: &mut impl Host<F>) -> Result<(), StorageError> {
        let is_survey_due = self.room.polls.is_multiple_of(POLLS_PER_SURVEY);
        self.room.polls += 1;
        self.room.survey.take_if(|_| is_survey_due);
        if let Some(space) = self.purge_for(Demand::default(), host)? {
            self.storage.adjust_reserves(&space, Demand::default());
            // Only the core's state shows whether deletes have made a snapshot possible.
            if space.is_log_full(false) {
                self.request_snapshot(&space, host);
            }
        } else if is_survey_due {
            self.room.set_aside_bytes = self.storage.measure_files()?.set_aside;
        }
        if is_survey_due && !self.has_reported_hold && self.storage.has_purge_hold()? {
            self.has_reported_hold = true;
            host.complete(Input::PurgeHoldFound);
        }
        self.storage.expire_verification();
        Ok(())
    }

    /// Returns whether `op` may be executed now. `later` are the operations behind it. After false, the caller ends the
    /// batch, and tries again when an operation is queued, when a snapshot ends, and after each [`Executor::poll_space`].
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn make_room<'a>(
        &mut self,
        op: &DiskOp,
        later: impl Iterator<Item = &'a DiskOp>,
        host: &mut impl Host<F>,
    ) -> Result<bool, StorageError> {
        if self.room.is_unlimited
            || matches!(
                op,
                DiskOp::ReadLog { .. } | DiskOp::SaveSnapshot(_) | DiskOp::Checkpoint(_)
            )
        {
            return Ok(true);
        }
        if let DiskOp::Append { zxid, raw } = op {
            let len = record_len(raw);
            return Ok(*zxid <= self.room.checkpoint
                || len <= self.storage.log_room()
                || self.extend_log(*zxid, len, later, host)?);
        }
        let (mut demand, mut tail) = (Demand::default(), None);
        if let DiskOp::InstallSnapshot { state, keep, .. } = op {
            demand = Demand::snapshot(state.snapshot_len());
            if let SetAside::Tail { after } = keep {
                tail = Some(*after);
            }
        } else if let DiskOp::Truncate {
            to,
            keeps_tail: true,
        } = op
        {
            tail = Some(*to);
        }
        if let Some(after) = tail
            && let Some(space) = self.measure()?
        {
            // Read the tail only if its upper bound does not fit.
            demand.log = space.files.live_log + space.files.old_logs;
            if demand.log > 0 && !space.fits(demand) {
                demand.log = self.storage.tail_len(after)?;
            }
        }
        let Some(space) = self.purge_for(demand, host)? else {
            return Ok(true);
        };
        self.room.lacks_tail_room = demand.log > 0 && !space.is_saving && !space.fits(demand);
        if self.room.lacks_tail_room {
            demand.log = 0;
        }
        Ok(self.claim(&space, demand))
    }

    /// Returns whether a background snapshot of `state` may start, and if so frees its room.
    pub(super) fn admit_snapshot(
        &mut self,
        state: &Database,
        host: &mut impl Host<F>,
    ) -> Result<bool, StorageError> {
        let (zxid, len) = (state.last_applied(), state.snapshot_len());
        self.room.awaits_snapshot = false;
        if self.storage.is_saving() {
            info!("snapshot {zxid} skipped: the previous snapshot is still being written");
            return Ok(false);
        }
        // The log that would continue an older state is gone.
        if zxid < self.room.checkpoint {
            return Ok(false);
        }
        self.room.data_len = Some(len);
        let Some(space) = self.purge_for(Demand::snapshot(len), host)? else {
            return Ok(true);
        };
        let fits = space.admits_snapshot();
        if fits {
            self.storage.adjust_reserves(&space, Demand::snapshot(len));
            self.storage.verify_snapshots(space.expects_purge());
            self.room.survey = None;
        } else if !self.room.skips_snapshots {
            let dir = self.storage.dirs().0.display();
            warn!(
                "snapshots are skipped until {dir} has room for {len} bytes; delete znodes or free some disk space"
            );
        }
        self.room.skips_snapshots = !fits;
        Ok(fits)
    }

    /// Allocates log space for the record `zxid` of `len` bytes. Returns false if the record must wait.
    fn extend_log<'a>(
        &mut self,
        zxid: Zxid,
        len: u64,
        later: impl Iterator<Item = &'a DiskOp>,
        host: &mut impl Host<F>,
    ) -> Result<bool, StorageError> {
        let mut space = self.purge_for(Demand::log(len), host)?;
        if let Some(short) = space.filter(|space| space.must_shorten_log(len)) {
            if short.is_saving || !self.try_checkpoint(later, host)? {
                return Ok(false);
            }
            space = self.purge_for(Demand::log(len), host)?;
        }
        let Some(space) = space.filter(|_| zxid > self.room.checkpoint) else {
            return Ok(true);
        };
        let bytes = space.allocation(len, self.storage.log_file_len());
        if !self.claim(&space, Demand::log(bytes)) {
            return Ok(false);
        }
        self.request_snapshot(&space, host);
        if self.storage.log_file_len() >= space.log_file_max() {
            self.storage.roll()?;
        }
        self.room.allocated += bytes;
        self.storage.allocate_log(zxid, bytes)
    }

    /// Writes a checkpoint if that is possible. Returns false if the core has yet to send the state.
    fn try_checkpoint<'a>(
        &mut self,
        later: impl Iterator<Item = &'a DiskOp>,
        host: &mut impl Host<F>,
    ) -> Result<bool, StorageError> {
        let through = self.storage.last_zxid()?;
        for op in later {
            if let DiskOp::Checkpoint(state) = op
                && state.last_applied() >= through
            {
                return self.write_checkpoint(state, host).map(|()| true);
            }
            if !may_overtake(op) {
                return Ok(true);
            }
        }
        if self.room.awaits_checkpoint.replace(through) != Some(through) {
            host.complete(Input::CheckpointWanted { through });
        }
        Ok(false)
    }

    fn write_checkpoint(
        &mut self,
        state: &Database,
        host: &mut impl Host<F>,
    ) -> Result<(), StorageError> {
        let (zxid, demand) = (state.last_applied(), Demand::snapshot(state.snapshot_len()));
        self.room.data_len = Some(state.snapshot_len());
        let Some(space) = self
            .purge_for(demand, host)?
            .filter(|space| space.fits(demand))
        else {
            return Ok(());
        };
        self.storage.adjust_reserves(&space, demand);
        self.room.survey = None;
        if self
            .storage
            .checkpoint(zxid, state.snapshot(), state.digest())?
        {
            info!("snapshot {zxid} has replaced the log, which had no more room");
            self.room.checkpoint = zxid;
        }
        Ok(())
    }

    fn request_snapshot(&mut self, space: &Space, host: &mut impl Host<F>) {
        if space.wants_snapshot() && !std::mem::replace(&mut self.room.awaits_snapshot, true) {
            host.complete(Input::SnapshotWanted);
        }
    }

    /// Releases as much of the reserves as `demand` needs. Returns false if even all of them are too little.
    fn claim(&mut self, space: &Space, demand: Demand) -> bool {
        if space.fits(demand) {
            self.storage.adjust_reserves(space, demand);
            if std::mem::take(&mut self.room.is_out_of_space) {
                info!("there is disk space again");
            }
            return true;
        }
        if !space.is_saving && !std::mem::replace(&mut self.room.is_out_of_space, true) {
            // Ask for enough to write a snapshot too, or the next operation would wait again.
            let enough = Demand {
                data: demand.data.max(Demand::snapshot(space.data_len).data),
                log: demand.log + RESUME_LOG_BYTES,
            };
            let (missing, (data_dir, log_dir)) = (space.missing(enough), self.storage.dirs());
            let (bytes, dir) = (missing.data, data_dir).max((missing.log, log_dir));
            let purging = if space.may_purge {
                ""
            } else {
                ", and set autopurge.purgeInterval=1"
            };
            error!(
                "No space left on device: {} needs {bytes} more bytes, and this server waits for them; free some disk \
                 space or enlarge the volume{purging}. Files that were set aside take {} bytes",
                dir.display(),
                space.files.set_aside
            );
        }
        false
    }

    /// Purges as far as the policy wants before `demand`, reports the capacity, and returns the resulting space.
    fn purge_for(
        &mut self,
        demand: Demand,
        host: &mut impl Host<F>,
    ) -> Result<Option<Space>, StorageError> {
        let mut has_progress = true;
        while let Some(space) = self.measure()? {
            if !(has_progress && space.wants_purge(demand)) {
                self.report_capacity(&space, host);
                return Ok(Some(space));
            }
            has_progress = self.storage.purge_oldest()?;
            self.room.survey = None;
        }
        Ok(None)
    }

    /// Measures the volumes, and also the files unless they cannot have changed much.
    fn measure(&mut self) -> Result<Option<Space>, StorageError> {
        let (room, measured) = (&mut self.room, self.storage.measure_volumes());
        room.is_unlimited = measured.is_none();
        let Some(mut space) = measured else {
            return Ok(None);
        };
        let free = |space: &Space| [space.data.free, space.log.unwrap_or(space.data).free];
        let is_current = |old: &Space| {
            let mut pairs = free(old).into_iter().zip(free(&space));
            !old.is_saving
                && pairs.all(|(old, new)| old.abs_diff(new).max(room.allocated) <= new / 128)
        };
        if let Some(survey) = room.survey.filter(is_current) {
            space.files = survey.files;
        } else {
            space.files = self.storage.measure_files()?;
            (room.survey, room.allocated) = (Some(space), 0);
            room.set_aside_bytes = space.files.set_aside;
        }
        space.data_len = room.data_len.unwrap_or(space.files.snapshot);
        Ok(Some(space))
    }

    /// Tells the core of a changed capacity. The limit ignores noise, and measurements that race with other threads.
    fn report_capacity(&mut self, space: &Space, host: &mut impl Host<F>) {
        let limit = space.snapshot_limit();
        let (old, was_full) = self.room.reported.unwrap_or((limit, false));
        let is_too_low = space.data.is_reclaiming && limit < old;
        let is_noise = space.is_saving || is_too_low || old.abs_diff(limit) <= old / 32;
        let new = (
            if is_noise { old } else { limit },
            space.is_log_full(was_full) && (was_full || !space.awaits_purged_space()),
        );
        if self.room.reported.replace(new) != Some(new) {
            let (snapshot_bytes, is_log_full) = new;
            if is_log_full && !was_full && !space.may_purge {
                let dir = self.storage.dirs().1.display();
                warn!(
                    "{dir} is almost full, and purging is off; set autopurge.purgeInterval=1 or enlarge the volume"
                );
            }
            host.complete(Input::DiskCapacity {
                snapshot_bytes,
                is_log_full,
            });
        }
    }
}
