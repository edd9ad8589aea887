//! NEWLEADER: the history goes to disk first, then the epoch, and then the acknowledgement leaves.

use bytes::Bytes;
use zk_wire::Zxid;

use super::mistakes::{self, Mistake};
use super::{Incoming, Learner, Stage};
use crate::db::{Entry, HistoryState, parse_config};
use crate::io::Outputs;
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
        if self.via_master && !self.leader_confirms {
            // Such a master passes touches on with the leader's next PING, so no barrier can confirm them.
            local.ballot.bypass_masters = true;
            let why = "its observer master cannot renew session leases, so it connects to the leader instead";
            return Err(RoleOver(why.into()));
        }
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
                // A text that is no config is ignored, as Apache does.
                incoming.config = config.and_then(|text| parse_config(text));
                self.leader_config.clone_from(&incoming.config);
                if let Some(next) = &incoming.config {
                    // An open proposal counts once it is logged. Otherwise this server could activate it as the next
                    // leader without its transaction.
                    let is_open = |entry: &Entry| entry.zxid().to_wire() == next.version;
                    let seen = match incoming.staged.iter().any(is_open) {
                        true => local.ensemble.committed(),
                        false => next,
                    };
                    local.see_config(seen.clone(), out);
                }
            }
            Step::BeginEpoch => local.begin_epoch(*epoch, Some(ack), out),
            Step::Mistake(mistake) => self.make(mistake, ack, local, out)?,
        }
        Ok(())
    }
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
