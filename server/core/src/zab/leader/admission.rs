//! Admission of a learner: which of several links with one id counts, and whether its data belongs to this ensemble.
//!
//! A learner that reconnects may be told to truncate transactions that it has acknowledged on its old link, and the
//! network may still deliver those acknowledgements. So the new link supersedes the old one before synchronization begins.
//!
//! A link from another process with the id of a serving learner comes from a restart or from a clone. It waits until the
//! old link ends, or until the old link answers a PING that was sent after the new one arrived, which proves that both
//! processes run.

use zk_wire::quorum::{LearnerInfo, Packet};
use zk_wire::{Epoch, Sid, Zxid};

use super::confirmation::Confirmed;
use super::link::{Link, LinkState};
use super::{Leading, Stage};
use crate::io::{LinkId, Output, Outputs};
use crate::local::Local;
use crate::status::PeerEvent;
use crate::time::Now;

/// The zxid of the PING that tests whether the process behind an older link still runs. The counter identifies the
/// new link. No leader serves in epoch 0.
fn duplicate_probe(newer: LinkId) -> Zxid {
    let counter = Zxid::from_u64(newer.0).counter();
    Zxid::new(Epoch(0), counter | 1)
}

impl Leading {
    /// Closes all other links of the learner on `id`, and forgets its acknowledgements.
    pub(super) fn supersede(&mut self, id: LinkId, sid: Sid, local: &Local, out: &mut Outputs) {
        if let Stage::Broadcast(b) = &mut self.stage {
            b.forget_acks(sid);
        }
        if local.cfg.bugs.superseded_link_counts() {
            return;
        }
        for older in self.links_where(|other, link| other != id && link.sid == Some(sid)) {
            self.drop_link(older, "it connected again".to_owned(), out);
        }
    }

    fn links_where(&self, holds: impl Fn(LinkId, &Link) -> bool) -> Vec<LinkId> {
        let found = self.links.iter().filter(|(id, link)| holds(**id, link));
        found.map(|(id, _)| *id).collect()
    }

    /// Parks the link `id` if another process with its server id is being served; true if it did.
    pub(super) fn park_duplicate(&mut self, id: LinkId, local: &Local, out: &mut Outputs) -> bool {
        let Some(new) = self.links.get(&id) else {
            return false;
        };
        let others = self.links_where(|_, link| {
            link.sid == new.sid && link.is_serving() && link.instance != new.instance
        });
        let (Some(older), Some(link)) = (others.first().copied(), self.links.get_mut(&id)) else {
            return false;
        };
        if local.cfg.bugs.clone_replaces_follower() {
            return false;
        }
        link.state = LinkState::AwaitOlderLink(older);
        let zxid = duplicate_probe(id);
        let (link, packet) = (older, Packet::Ping { zxid });
        out.push(Output::ToLink { link, packet });
        true
    }

    /// Rejects the parked link whose probe the link `older` has answered with `zxid`.
    pub(super) fn reject_duplicate(&mut self, older: LinkId, zxid: Zxid, out: &mut Outputs) {
        let parked = LinkState::AwaitOlderLink(older);
        for id in self.links_where(|id, link| link.state == parked && duplicate_probe(id) == zxid) {
            if let Some(sid) = self.links.get(&id).and_then(|link| link.sid) {
                out.push(Output::Event(PeerEvent::DuplicateRefused { sid }));
            }
            if self.links.get(&id).is_some_and(Link::has_extensions) {
                let (link, packet) = (id, Packet::DuplicateId);
                out.push(Output::ToLink { link, packet });
            }
            self.drop_link(id, "another running server has its id".to_owned(), out);
        }
    }

    /// Continues the handshake of the links that were parked behind `older`, which has ended.
    pub(super) fn unpark(&mut self, older: LinkId, out: &mut Outputs) {
        let Some(epoch) = self.epoch() else { return };
        for id in self.links_where(|_, link| link.state == LinkState::AwaitOlderLink(older)) {
            self.send_leader_info(id, epoch, out);
        }
    }

    /// Whether a learner has begun a later epoch than this leader's. A quorum has promised that epoch. So either this
    /// leader has no quorum left, or the learner's data was restored or belongs to another ensemble.
    pub(super) fn is_from_later_epoch(&self, info: &LearnerInfo, local: &Local) -> bool {
        let current = info.instance.and_then(|instance| instance.current_epoch);
        self.epoch().is_some_and(|epoch| current > Some(epoch))
            && !local.cfg.bugs.restored_overrides_quorum()
    }

    /// Tells such a learner to discard its data, once a quorum has confirmed this leader.
    pub(super) fn reject_foreign(
        &mut self,
        id: LinkId,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), String> {
        let (Some(link), Stage::Broadcast(_)) = (self.links.get_mut(&id), &self.stage) else {
            return Err("its data is from a later epoch than this server's".to_owned());
        };
        link.state = LinkState::Rejected;
        self.confirm(Confirmed::ForeignHistory(id), None, local, now, out);
        Ok(())
    }
}
