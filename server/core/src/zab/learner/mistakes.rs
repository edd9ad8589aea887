//! The mistakes at NEWLEADER that can be made on purpose (`crate::bugs`): other steps, or another order.

use super::new_leader::Step;
use super::{Learner, Stage};
use crate::db::{HistoryState, LogEntry};
use crate::io::{DiskOp, Outputs};
use crate::local::Local;
use crate::local::disk::OnDurable;
use crate::zab::leader::RoleOver;

/// A step that a correct learner does not take.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Mistake {
    /// Writes `currentEpoch`, and nothing waits for it.
    WriteEpoch,
    AckAtOnce,
    /// Logs what a past role had not logged.
    LogLate,
    /// Takes all proposals for committed.
    CommitAll,
    /// Logs and acknowledges the uncommitted proposals.
    LogProposals,
}

/// The steps with the mistakes that are switched on.
pub(super) fn reorder(correct: &[Step], local: &Local) -> Vec<Step> {
    use Mistake::{AckAtOnce, CommitAll, LogLate, LogProposals, WriteEpoch};
    use Step::{BeginEpoch, LogHistory, Mistake as Wrong};

    let bugs = local.cfg.bugs;
    let lost = local.integrity.history_state != HistoryState::Whole;
    let mut steps = correct.to_vec();
    let mut replace = |is_on: bool, step: Step, by: &[Step]| {
        if is_on && let Some(at) = steps.iter().position(|each| *each == step) {
            steps.splice(at..=at, by.iter().copied());
        }
    };
    let on = bugs.zk4643_epoch_before_history();
    replace(on, LogHistory, &[Wrong(WriteEpoch), LogHistory]);
    let on = bugs.zk4785_history_after_epoch_and_ack();
    replace(on, BeginEpoch, &[Wrong(WriteEpoch)]);
    replace(on, LogHistory, &[BeginEpoch, LogHistory]);
    let on = bugs.zk4712_past_role_writes_on();
    replace(on, LogHistory, &[Wrong(LogLate), LogHistory]);
    let on = bugs.zk4394_uncommitted_taken_for_committed();
    replace(on, LogHistory, &[Wrong(CommitAll), LogHistory]);
    replace(bugs.zk3911_history_logged_at_uptodate(), LogHistory, &[]);
    let on = bugs.zk4685_proposals_acked_first();
    replace(on, BeginEpoch, &[Wrong(LogProposals), BeginEpoch]);
    replace(
        bugs.current_epoch_too_late(),
        BeginEpoch,
        &[Wrong(AckAtOnce)],
    );
    let on =
        bugs.zk4646_new_leader_acked_too_early() || bugs.lost_history_acked_too_early() && lost;
    replace(on, BeginEpoch, &[Wrong(AckAtOnce), Wrong(WriteEpoch)]);
    steps
}

impl Learner {
    pub(super) fn make(
        &mut self,
        mistake: Mistake,
        ack: OnDurable,
        local: &mut Local,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        let Stage::Syncing { epoch, incoming } = &mut self.stage else {
            return Ok(());
        };
        match mistake {
            Mistake::WriteEpoch => local.begin_epoch(*epoch, None, out),
            Mistake::AckAtOnce => self.durable(ack, out),
            Mistake::LogLate => {
                for late in std::mem::take(&mut local.late) {
                    let (zxid, raw) = (late.zxid(), late.raw);
                    local.submit_to_disk(DiskOp::Append { zxid, raw }, None, out);
                }
            }
            Mistake::CommitAll => {
                incoming.committed = incoming.staged.iter().map(LogEntry::zxid).collect();
            }
            Mistake::LogProposals => {
                for entry in std::mem::take(&mut incoming.staged) {
                    self.log_proposal(entry, local, out)?;
                }
            }
        }
        Ok(())
    }
}
