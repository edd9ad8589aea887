//! The hooks through which the checkers observe disk operations and recoveries.

use zk_core::{DiskOp, HistoryState, Recovery};
use zk_wire::Zxid;

use super::Checks;
use crate::invariants::CheckResult;
use crate::invariants::ledger::Exception;

impl Checks {
    /// Records that the history of server `sid` was damaged or abandoned.
    pub(crate) fn on_disk_damaged(&mut self, sid: u8) {
        self.durability.disk_lost(sid);
        self.damage.on_damage(sid);
    }

    /// Whether the injected faults justify that server `sid` is blocked until an administrator acts.
    pub(crate) fn may_need_person(&self, sid: u8) -> bool {
        self.left_over.contains(&sid) || self.ledger.may_need_person()
    }

    /// Whether the injected faults justify that the data of server `sid` differs from its leader's.
    pub(crate) fn may_diverge(&self, sid: u8) -> bool {
        self.replaced_disks.contains(&sid)
            || self.ledger.is_excepted()
            || self.ledger.may_need_person()
    }

    /// Records the start of a disk operation, which a crash may interrupt from now on.
    pub(crate) fn on_disk_op_started(&mut self, sid: u8, op: &DiskOp) {
        self.damage.on_mark_changed(sid, self.durability.end(sid));
        if let DiskOp::Truncate { to, .. } = op {
            self.on_rewrite_started(sid, *to);
        } else if let DiskOp::InstallSnapshot { state, .. } = op {
            self.on_rewrite_started(sid, state.last_applied());
        } else if let DiskOp::AbandonHistory | DiskOp::MarkOutvoted = op {
            self.on_disk_damaged(sid);
            self.epochs.forget(sid);
        }
    }

    fn on_rewrite_started(&mut self, sid: u8, to: Zxid) {
        self.durability.truncation_started(sid, to);
        self.damage.on_mark_changed(sid, to);
    }

    /// Records that the recovered log of server `sid` must survive any crash from now on.
    pub(crate) fn on_recovery_synced(&mut self, sid: u8) {
        self.durability.recovery_synced(sid);
        self.damage.on_recovery_synced(sid);
    }

    /// Records a completed disk operation, which must survive any crash from now on.
    pub(crate) fn on_disk_op_durable(&mut self, sid: u8, op: &DiskOp) -> CheckResult {
        self.on_recovery_synced(sid);
        match op {
            DiskOp::Append { zxid, .. } => self.durability.synced(sid, *zxid),
            DiskOp::InstallSnapshot { state, .. } => {
                self.durability.synced(sid, state.last_applied());
                self.damage.on_files_replaced(sid);
                self.on_resynced(sid);
            }
            DiskOp::AcceptedEpoch(epoch, _) => self.epochs.accepted(sid, *epoch)?,
            DiskOp::CurrentEpoch(epoch) => {
                self.epochs.current(sid, *epoch)?;
                self.on_resynced(sid);
            }
            DiskOp::Initialize
            | DiskOp::MarkOutvoted
            | DiskOp::AbandonHistory
            | DiskOp::Timeline(_)
            | DiskOp::SaveSnapshot(_)
            | DiskOp::Checkpoint(_)
            | DiskOp::Config(_)
            | DiskOp::Truncate { .. }
            | DiskOp::ReadLog { .. } => {}
        }
        Ok(())
    }

    fn on_resynced(&mut self, sid: u8) {
        self.durability.resynced(sid);
        self.replaced_disks.remove(&sid);
        self.left_over.remove(&sid);
    }

    /// Checks that the recovery of server `sid`, at its start or after a truncation, returns all durable transactions, or
    /// else reports damage that a fault has really caused.
    pub(crate) fn on_recovered(&mut self, sid: u8, recovery: &Recovery) -> CheckResult {
        if self.replaces_disks {
            self.epochs.forget(sid);
            return Ok(());
        }
        let end = recovery.database.last_applied();
        let (kept, may_miss_damage) =
            (self.durability.end(sid), self.damage.on_recovered(sid, end));
        self.has_lost_timeline |= end > Zxid::ZERO && recovery.timeline.terms.is_empty();
        let is_new = recovery.history_state == HistoryState::Lost
            && kept == Zxid::ZERO
            && !self.durability.lost().contains(&sid);
        if recovery.history_state != HistoryState::Whole && !is_new {
            self.durability.disk_lost(sid);
            self.durability.forget(sid);
            self.epochs.forget(sid);
            self.history.set_log_end(sid, end);
            return self.damage.check_report(sid);
        }
        if !self.replaced_disks.contains(&sid) {
            self.durability.resynced(sid);
        }
        if self.may_fork {
            if may_miss_damage && end < kept {
                self.ledger.except(Exception::MarkWindow);
            }
            self.durability.synced(sid, end);
            self.durability.defer_after(sid, kept);
            self.epochs.forget(sid);
            return Ok(());
        }
        self.epochs.accepted(sid, recovery.accepted_epoch)?;
        self.epochs.recovered(sid, recovery.current_epoch, end)?;
        // The transactions added by a mistaken single-member restore are not in the ensemble's history.
        if self.replaced_disks.contains(&sid)
            && self.history.txn(self.history.resolve(end)).is_none()
        {
            self.history.set_log_end(sid, Zxid::ZERO);
            return Ok(());
        }
        self.durability.recovered(sid, end, &self.history)?;
        self.durability.defer_after(sid, kept);
        self.history.set_log_end(sid, end);
        self.history
            .check_digest(sid, end, recovery.database.digest())
    }
}
