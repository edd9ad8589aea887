//! Admission of learners: resolves several links with the same server id, and rejects data from another ensemble.
//!
//! A learner that reconnects may be told to truncate transactions that it acknowledged on its old link, and the network
//! may still deliver those acknowledgements. So the new link supersedes the old one before synchronization begins.
//!
//! A link from another process with the id of a serving learner means a restart or a clone. The new link is parked
//! until the old link closes (a restart), or is rejected when the old link answers a PING sent after the new one
//! arrived, which proves that both processes are running (a clone).

use zk_wire::quorum::{LearnerInfo, Packet};
use zk_wire::{Epoch, Sid, Zxid};

use super::confirmation::ConfirmedAction;
use super::link::{Link, LinkState};
use super::{Leading, Stage};
use crate::io::{LinkId, Output, Outputs};
use crate::local::Local;
use crate::status::PeerEvent;
use crate::time::Now;

/// Returns the zxid for a PING that tests whether the process on an older link with the same server id is still
/// running. The counter identifies the `newer` link. Epoch 0 sets it apart from normal pings, because no leader serves
/// in that epoch.
fn duplicate_probe(newer: LinkId) -> Zxid {
    let counter = Zxid::from_u64(newer.0).counter();
    Zxid::new(Epoch(0), counter | 1)
}

impl Leading {
    /// Makes `id` the only link of the learner `sid`: closes its other links and discards its earlier acknowledgements.
    pub(super) fn supersede(&mut self, id: LinkId, sid: Sid, out: &mut Outputs) {
        if let Stage::Broadcast(b) = &mut self.stage {
            b.forget_acks(sid);
        }
        for older in self.links_where(|other, link| other != id && link.sid == Some(sid)) {
            self.drop_link(older, "it connected again".to_owned(), out);
        }
    }

    pub(super) fn links_where(&self, holds: impl Fn(LinkId, &Link) -> bool) -> Vec<LinkId> {
        let found = self.links.iter().filter(|(id, link)| holds(**id, link));
        found.map(|(id, _)| *id).collect()
    }

    /// Parks the link `id` (pauses its handshake) if another process with the same server id is already being served,
    /// and pings that process. Returns true if the link was parked.
    pub(super) fn park_duplicate(&mut self, id: LinkId, out: &mut Outputs) -> bool {
        let Some(new) = self.links.get(&id) else {
            return false;
        };
        let others = self.links_where(|_, link| {
            link.sid == new.sid && link.is_serving() && link.instance != new.instance
        });
        let (Some(older), Some(link)) = (others.first().copied(), self.links.get_mut(&id)) else {
            return false;
        };
        link.state = LinkState::AwaitOlderLink(older);
        let zxid = duplicate_probe(id);
        let (link, packet) = (older, Packet::Ping { zxid });
        out.push(Output::ToLink { link, packet });
        true
    }

    /// Handles the reply to the liveness PING `zxid` on the link `older`. That link's process is still running, so the
    /// newer link that claims the same server id is rejected.
    pub(super) fn reject_duplicate(&mut self, older: LinkId, zxid: Zxid, out: &mut Outputs) {
        let parked = LinkState::AwaitOlderLink(older);
        for id in self.links_where(|id, link| link.state == parked && duplicate_probe(id) == zxid) {
            if let Some(sid) = self.links.get(&id).and_then(|link| link.sid) {
                out.push(Output::Event(PeerEvent::DuplicateRefused { sid }));
            }
            if self
                .links
                .get(&id)
                .is_some_and(|link| link.capabilities.quorate)
            {
                let (link, packet) = (id, Packet::DuplicateId);
                out.push(Output::ToLink { link, packet });
            }
            self.drop_link(id, "another running server has its id".to_owned(), out);
        }
    }

    /// Resumes the handshake of the links that were waiting for `older`, a link with the same server id, to close.
    pub(super) fn unpark(&mut self, older: LinkId, out: &mut Outputs) {
        let Some(epoch) = self.epoch() else { return };
        for id in self.links_where(|_, link| link.state == LinkState::AwaitOlderLink(older)) {
            self.send_leader_info(id, epoch, out);
        }
    }

    /// Whether the learner's current epoch is later than this leader's. A quorum must have accepted that epoch, so
    /// either this leader has lost its quorum, or the learner's data was restored or belongs to another ensemble.
    pub(super) fn is_from_later_epoch(&self, info: &LearnerInfo) -> bool {
        let current = info.instance.and_then(|instance| instance.current_epoch);
        self.epoch().is_some_and(|epoch| current > Some(epoch))
    }

    /// Rejects a learner from a later epoch, once a quorum has confirmed that this server still leads.
    pub(super) fn reject_foreign(
        &mut self,
        id: LinkId,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), String> {
        let link = self
            .links
            .get_mut(&id)
            .filter(|link| link.capabilities.quorate);
        let (Some(link), Stage::Broadcast(_)) = (link, &self.stage) else {
            return Err("its data is from a later epoch than this server's".to_owned());
        };
        link.state = LinkState::Rejected;
        self.confirm(ConfirmedAction::ForeignHistory(id), None, local, now, out);
        Ok(())
    }
}
