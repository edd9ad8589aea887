//! A leader that cannot do its work makes room for another one.

use zk_wire::election::ServerState;

use super::{Leading, RoleOver};
use crate::io::{Output, Outputs};
use crate::local::Local;
use crate::local::ballot::StandingBack;
use crate::status::{ElectionCause, PeerEvent};
use crate::time::Now;

/// The longest time for the leadership transfer of a leader whose disk is stalled, ms.
const TRANSFER_MAX_MS: u64 = 1_000;

/// Ends a leadership that has failed. If the others can elect a leader without this server, they get the first chance.
pub(super) fn fail(why: String, local: &mut Local, out: &mut Outputs) -> RoleOver {
    let me = local.cfg.sid;
    if local.ensemble.is_quorum_of(|sid| sid != me) && !local.cfg.bugs.failed_leader_stands_again()
    {
        local.ballot.standing_back = Some(StandingBack::Waiting);
        out.push(Output::Event(PeerEvent::StandsBack));
    }
    RoleOver(why)
}

impl Leading {
    /// Gives up the leadership if the disk is stalled and the others can do better: by a transfer, and else at once.
    pub(super) fn check_disk(
        &mut self,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        if !local.is_disk_stalled() || local.cfg.bugs.stalled_leader_stays() {
            self.is_stepping_down = false;
            return Ok(());
        }
        if self.transfer.is_some() || !self.others_can_do_better(local) {
            return Ok(());
        }
        if !std::mem::replace(&mut self.is_stepping_down, true) {
            let state = ServerState::Leading;
            out.push(Output::Event(PeerEvent::DiskTooSlow { state }));
            let patience_ms = TRANSFER_MAX_MS.min(local.disk_stall_ms());
            let cause = ElectionCause::Transfer;
            if let Ok(outcome) = self.transfer(None, cause, patience_ms, local, now, out) {
                return outcome;
            }
        }
        Err(fail("its disk is stalled".into(), local, out))
    }

    /// Whether the connected followers are a quorum, and one has made durable what this disk has not. If all disks are
    /// slow, a new leader would not help.
    fn others_can_do_better(&self, local: &Local) -> bool {
        let followers = || {
            self.links
                .values()
                .filter(|l| !l.observer)
                .filter_map(|l| l.sid)
        };
        let is_ahead = |sid| match (self.stage.broadcast(), local.disk.oldest_append()) {
            (Some(b), Some(zxid)) => b.acked_by(sid) >= zxid,
            (None, _) | (_, None) => true,
        };
        local.ensemble.is_quorum(followers()) && followers().any(is_ahead)
    }
}
