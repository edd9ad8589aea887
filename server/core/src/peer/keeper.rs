//! Announces and withdraws Keeper's writes as the leader and the voters change (`local/keeper_support.rs`).

use super::{Peer, Role};
use crate::io::{Output, Outputs};
use crate::status::{KeeperWrites, PeerEvent};

impl Peer {
    /// Adjusts the feature flags and the client connections to the current leader and voters. This must run before
    /// suspended connections resume, so that a leader never receives a write that it does not know.
    pub(super) fn update_keeper_writes(&mut self, out: &mut Outputs) {
        let local = &mut self.local;
        if local.cfg.keeper.is_none() {
            return;
        }
        let support = &mut local.keeper_support;
        let state = match &self.role {
            _ if !local.serving => None,
            Role::Learner(learner) if !learner.leader_supports_keeper => {
                Some(KeeperWrites::Unsupported(learner.leader))
            }
            Role::Learner(_) | Role::Leading(_) => {
                Some(support.evaluate(local.cfg.sid, &local.ensemble))
            }
            Role::Draining | Role::Looking(_) => None,
        };
        if std::mem::replace(&mut support.in_effect, state) == state {
            return;
        }
        local
            .clients
            .announce_keeper_writes(state == Some(KeeperWrites::Announced));
        if let Some(KeeperWrites::Unsupported(_)) = state {
            local.clients.withdraw_keeper_writes(out);
        }
        out.extend(state.map(|state| Output::Event(PeerEvent::KeeperWrites { state })));
    }
}
