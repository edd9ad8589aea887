//! NEWLEADER: the history goes to disk first, then the epoch, and then the acknowledgement leaves.

use bytes::Bytes;
use zk_wire::{Epoch, Zxid};

use super::mistakes::{self, Mistake};
use super::{Incoming, Learner, Stage};
use crate::db::HistoryState;
use crate::io::{DiskOp, Outputs};
use crate::local::Local;
use crate::local::disk::After;
use crate::time::Now;
use crate::zab::leader::RoleOver;

/// What a learner does when it has the whole history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Step {
    LogHistory,
    SeeConfig,
    /// Writes `currentEpoch`, and acknowledges when that is durable.
    BeginEpoch,
    Mistake(Mistake),
}

/// An epoch without its history would win elections with too little data. `mistakes.rs` has the known wrong orders.
const STEPS: [Step; 3] = [Step::LogHistory, Step::SeeConfig, Step::BeginEpoch];

impl Learner {
    /// The history is complete.
    pub(super) fn new_leader(
        &mut self,
        config: Option<&Bytes>,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        let Stage::Syncing { incoming, .. } = &mut self.stage else {
            return Ok(());
        };
        incoming.new_leader = true;
        let from_snapshot = incoming.snapshot.is_some();
        if let Some(database) = incoming.snapshot.take() {
            local.install(*database, now, out);
        } else if local.worth.history_state != HistoryState::Whole
            && local.history_last() == Zxid::ZERO
        {
            // In sync with a leader that has nothing yet: without a snapshot its disk would look as if it
            // had lost everything again.
            local.write_down(out);
        }
        for step in mistakes::reorder(&STEPS, local) {
            self.take_step(step, from_snapshot, config, local, out)?;
        }
        // With this on disk, and no election before it is, the server has what its leader has.
        local.worth.history_state = HistoryState::Whole;
        Ok(())
    }

    fn take_step(
        &mut self,
        step: Step,
        from_snapshot: bool,
        config: Option<&Bytes>,
        local: &mut Local,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        let Stage::Syncing { epoch, incoming } = &mut self.stage else {
            return Ok(());
        };
        let ack = After::Ack(self.link, Zxid::new(*epoch, 0));
        match step {
            Step::LogHistory => log_committed(incoming, from_snapshot, local, out)?,
            Step::SeeConfig => {
                if let Some(text) = config {
                    incoming.config = local.see_config_text(text, out);
                    self.leader_config.clone_from(&incoming.config);
                }
            }
            Step::BeginEpoch => begin_epoch(*epoch, local, Some(ack), out),
            Step::Mistake(mistake) => self.make(mistake, ack, local, out)?,
        }
        Ok(())
    }
}

/// Writes `currentEpoch`.
pub(super) fn begin_epoch(
    epoch: Epoch,
    local: &mut Local,
    after: Option<After>,
    out: &mut Outputs,
) {
    local.epochs.current = epoch;
    local.disk(DiskOp::CurrentEpoch(epoch), after, out);
}

/// Logs the proposals whose commit came; the others stay. They are part of the leader's history,
/// which is committed when the leader is established. Behind a snapshot they are all that a leader
/// may have applied while it sent it.
fn log_committed(
    incoming: &mut Incoming,
    from_snapshot: bool,
    local: &mut Local,
    out: &mut Outputs,
) -> Result<(), RoleOver> {
    if from_snapshot {
        local.worth.fuzzy_until = incoming.committed.back().copied();
    }
    while let Some(zxid) = incoming.committed.front().copied() {
        if zxid <= local.last_logged {
            incoming.committed.pop_front();
            continue;
        }
        let Some(entry) = incoming.staged.pop_front() else {
            break;
        };
        if entry.zxid() != zxid {
            return Err(RoleOver(format!(
                "COMMIT of {zxid} before {}",
                entry.zxid()
            )));
        }
        incoming.committed.pop_front();
        local.append(&entry, None, out);
        local.take_ahead(entry, out);
    }
    Ok(())
}
