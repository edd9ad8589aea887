//! Heartbeats between a leader and Quorate learners. They detect failures early; no guarantee depends on them.

use super::link::LinkState;
use super::{Leading, RoleOver};
use crate::io::{LinkId, Outputs};
use crate::local::Local;
use crate::time::Now;

impl Leading {
    /// Something came from a learner, whatever it is.
    pub(crate) fn hears(&mut self, id: LinkId, local: &Local, now: Now) {
        if let Some(link) = self.links.get_mut(&id) {
            let limit = if link.state == LinkState::Serving {
                local.cfg.sync_limit
            } else {
                local.cfg.init_limit + local.cfg.sync_limit
            };
            link.silent_at = now.mono.plus(local.ticks(limit));
            link.pulse.hears(&local.awake);
            link.heard_at = now.mono;
        }
    }

    /// Says that this leader is there, and gives up on learners that are lost.
    pub(super) fn beat(&mut self, local: &mut Local, out: &mut Outputs) -> Result<(), RoleOver> {
        self.beat_at = local.awake.next_turn();
        let mut lost = Vec::new();
        for (id, link) in self.links.iter().filter(|(_, link)| link.stream_open()) {
            if link.pulse.is_lost(&local.awake) {
                lost.push(*id);
            } else {
                link.beat(*id, local, out);
            }
        }
        if lost.is_empty() {
            return Ok(());
        }
        for id in lost {
            let why = "no heartbeat within quorate.heartbeat.timeoutMs".to_owned();
            self.drop_link(id, why, out);
        }
        self.check_quorum(local, out)
    }
}
