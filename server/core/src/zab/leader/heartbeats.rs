//! Heartbeats between a leader and its Quorate learners. They only speed up failure detection; no guarantee depends on
//! them.

use zk_wire::Sid;

use super::link::LinkState;

use super::{Leading, RoleOver};
use crate::io::{LinkId, Outputs};
use crate::local::Local;
use crate::time::{Mono, Now};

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
            link.is_suspected = false;
        }
    }

    /// Returns the latest time since which a quorum has been heard from; `None` without a quorum.
    pub(crate) fn quorum_contact_at(&self, local: &Local) -> Option<Mono> {
        let has_quorum = |at: &Mono| {
            let heard = self.followers(|link| link.is_serving() && link.last_contact_at >= *at);
            self.standalone || local.ensemble.is_quorum(heard.chain([self.me]))
        };
        let followers = self.links.values().filter(|link| !link.observer);
        followers
            .map(|link| link.last_contact_at)
            .chain([local.awake.now()])
            .filter(has_quorum)
            .max()
    }

    /// Sends heartbeats to the learners, and suspects the silent ones. They keep their links until `syncLimit`, unless
    /// a restarted process waits to replace one. The leader stays too: the followers can replace it without its help.
    pub(super) fn send_heartbeats(
        &mut self,
        local: &mut Local,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        self.heartbeat_at = local.awake.next_wakeup();
        for (id, link) in self.links.iter_mut().filter(|(_, link)| link.stream_open()) {
            link.is_suspected |= link.detector.is_lost(&local.awake);
            link.send_heartbeat(*id, local, out);
        }
        let is_awaited = |id| {
            self.links
                .values()
                .any(|link| link.state == LinkState::AwaitOlderLink(id))
        };
        for id in self.links_where(|id, link| link.is_suspected && is_awaited(id)) {
            let why = "no heartbeat within quorate.heartbeat.timeoutMs".to_owned();
            self.drop_link(id, why, out);
        }
        if self.stage.broadcast().is_none() {
            return Ok(());
        }
        if self.is_quorum_connected(local) {
            self.permit_shutdowns(local, out);
            return Ok(());
        }
        match self.is_inactive() {
            true => Err(RoleOver("fewer followers than a quorum needs".into())),
            false => Ok(()),
        }
    }

    /// Whether this leader has lost contact with its quorum, including the follower `sid`.
    pub(crate) fn misses(&self, sid: Sid, local: &Local) -> bool {
        !self.is_quorum_connected(local)
            && self
                .followers(|link| link.is_suspected)
                .any(|silent| silent == sid)
    }
}
