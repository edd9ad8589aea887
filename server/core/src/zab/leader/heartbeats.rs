//! Heartbeats between a leader and its Quorate learners. They only speed up failure detection; no guarantee depends on
//! them.

use super::link::LinkState;
use super::{Leading, RoleOver};
use crate::io::{LinkId, Outputs};
use crate::local::Local;
use crate::time::Now;

impl Leading {
    /// Restarts the timeouts of the link `id` because data of any kind has arrived on it.
    pub(crate) fn record_activity(&mut self, id: LinkId, local: &Local, now: Now) {
        if let Some(link) = self.links.get_mut(&id) {
            let limit = if link.state == LinkState::Serving {
                local.cfg.sync_limit
            } else {
                local.cfg.init_limit + local.cfg.sync_limit
            };
            link.timeout_at = now.mono.plus(local.ticks(limit));
            link.detector.record_activity(&local.awake);
            link.last_contact_at = now.mono;
        }
    }

    /// Sends heartbeats to the learners, and drops those whose heartbeat timeout has expired.
    pub(super) fn send_heartbeats(
        &mut self,
        local: &mut Local,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        self.heartbeat_at = local.awake.next_wakeup();
        let mut lost = Vec::new();
        for (id, link) in self.links.iter().filter(|(_, link)| link.stream_open()) {
            if link.detector.is_lost(&local.awake) {
                lost.push(*id);
            } else {
                link.send_heartbeat(*id, local, out);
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
