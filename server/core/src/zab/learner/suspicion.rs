//! The reaction to missing heartbeats, which is Raft's pre-vote. The learner keeps its role and polls the voters. It
//! leaves before `syncLimit` only if another leader exists or can be elected. Otherwise a short outage of one link
//! would cost a synchronization, and the connections of all clients that have a write in flight.
//!
//! The poll is a LOOKING notification without a candidate. It counts in no election, and every server answers it.

use zk_wire::Sid;
use zk_wire::election::{Notification, ServerState};

use super::Learner;
use crate::election::Vote;
use crate::io::{Output, Outputs};
use crate::local::Local;
use crate::zab::leader::RoleOver;

impl Learner {
    /// Whether the leader has been silent, or has heard no quorum, for `quorate.heartbeat.timeoutMs`.
    pub(crate) fn suspects_leader(&self) -> bool {
        self.suspects_leader
    }

    /// Polls the voters, or ends the role if that is not needed. Another observer master is always worth a try.
    pub(super) fn suspect_leader(
        &mut self,
        local: &mut Local,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        self.suspects_leader = true;
        if self.via_master || self.is_quorum_looking(local) {
            return Err(self.abandon_leader(local));
        }
        let poll = Notification {
            sender: local.sender_history(),
            ..Vote::NOBODY.to_notification(
                ServerState::Looking,
                local.election.round(),
                local.ensemble.text(),
            )
        };
        for to in local.ensemble.voters().filter(|sid| *sid != local.cfg.sid) {
            let notification = poll.clone();
            out.push(Output::Notify { to, notification });
        }
        Ok(())
    }

    /// Ends the role if the leader is suspected, and the notification shows that it is replaced or can be.
    pub(crate) fn check_suspicion(
        &self,
        from: Sid,
        n: &Notification,
        local: &mut Local,
    ) -> Result<(), RoleOver> {
        let is_confirmed = self.suspects_leader
            && match n.state == ServerState::Looking {
                true => from == self.leader || self.is_quorum_looking(local),
                false => {
                    n.vote.leader != Some(self.leader)
                        || n.vote.epoch > Some(local.epochs.accepted())
                }
            };
        match is_confirmed {
            true => Err(self.abandon_leader(local)),
            false => Ok(()),
        }
    }

    fn is_quorum_looking(&self, local: &Local) -> bool {
        let timeout_ago = local.awake.now().minus(local.awake.timeout_ms());
        self.last_contact_at
            .is_some_and(|at| local.is_quorum_looking_since(at.min(timeout_ago)))
    }

    fn abandon_leader(&self, local: &mut Local) -> RoleOver {
        local.record_early_timeout();
        self.record_lost_leader(local);
        RoleOver("no heartbeat from the leader within quorate.heartbeat.timeoutMs".into())
    }
}
