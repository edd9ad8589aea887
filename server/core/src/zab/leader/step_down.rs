//! Steps down a leader that has failed or whose disk is stalled, so that another server can lead.

use zk_wire::election::ServerState;

use super::{Leading, RoleOver};
use crate::io::{Output, Outputs};
use crate::local::Local;
use crate::local::ballot::Abstention;
use crate::status::{ElectionCause, PeerEvent};
use crate::time::Now;

/// Maximum timeout of a leadership transfer caused by a stalled disk, in ms.
const TRANSFER_MAX_MS: u64 = 1_000;

/// Ends a leadership that has failed. If the other voters are a quorum, this server briefly stays out of the next
/// election so that one of them can win.
pub(super) fn fail(why: String, local: &mut Local, out: &mut Outputs) -> RoleOver {
    let me = local.cfg.sid;
    if local.ensemble.is_quorum_of(|sid| sid != me) {
        local.ballot.abstention = Some(Abstention::Waiting);
        out.push(Output::Event(PeerEvent::Abstains));
    }
    RoleOver(why)
}

impl Leading {
    /// Steps down if the leader's disk is stalled and another voter would do better. Tries a leadership transfer once,
    /// and otherwise ends the role immediately.
    pub(super) fn check_disk(
        &mut self,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        if !local.is_disk_stalled() {
            self.is_stepping_down = false;
            return Ok(());
        }
        if self.transfer.is_some() || !self.others_can_do_better(local) {
            return Ok(());
        }
        if !std::mem::replace(&mut self.is_stepping_down, true) {
            let state = ServerState::Leading;
            out.push(Output::Event(PeerEvent::DiskTooSlow { state }));
            let timeout_ms = TRANSFER_MAX_MS.min(local.disk_stall_ms());
            let cause = ElectionCause::Transfer;
            if self
                .begin_transfer(None, cause, timeout_ms, local, now)
                .is_ok()
            {
                return self.continue_transfer(local, out);
            }
        }
        Err(fail("its disk is stalled".into(), local, out))
    }

    /// Whether the connected followers are a quorum without the leader, and one of them has acknowledged a write that
    /// the leader's disk has not completed. If all disks are slow, a new leader would not help.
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
