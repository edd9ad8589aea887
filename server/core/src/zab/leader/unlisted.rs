//! Withholds the data from learners that `trust.rs` does not admit.
//!
//! An unlisted learner stays connected, and its handshake continues once a config lists it. Apache's procedure starts a new
//! server first and adds it then, and the new config may need that server for its quorum, as from one voter to two. A
//! waiting follower therefore counts as available for a reconfiguration.

use zk_wire::quorum::{LearnerInfo, Packet};
use zk_wire::{Sid, Zxid};

use super::link::{Link, LinkState};
use super::{Leading, RoleOver};
use crate::io::{LinkId, Output, Outputs};
use crate::local::Local;
use crate::local::strangers::report_refusal;
use crate::time::Now;
use crate::trust::Distrust;

impl Leading {
    /// Judges the learner that has sent `info` on the link `id`. Returns false if its handshake must not continue.
    pub(super) fn admit_learner(
        &mut self,
        id: LinkId,
        (info, is_observer): (&LearnerInfo, bool),
        local: &Local,
        out: &mut Outputs,
    ) -> bool {
        let Some(link) = self.links.get_mut(&id) else {
            return false;
        };
        link.connection.ensemble = info.ensemble;
        let Err(reason) = local.check_learner(info, &link.connection) else {
            return true;
        };
        let waits = reason == Distrust::Unlisted;
        let why = report_refusal(info.sid, &link.connection, reason, out);
        if !waits {
            self.drop_link(id, why, out);
            return false;
        }
        link.state = LinkState::AwaitListing;
        link.observer = is_observer;
        link.may_have_lost_data = !is_observer && info.has_lost_data() && !local.cfg.like_apache;
        link.unlisted = Some(info.clone());
        if info.waits_for_listing && !local.cfg.like_apache {
            let (link, packet) = (id, Packet::Unlisted);
            out.push(Output::ToLink { link, packet });
        }
        false
    }

    /// Judges all learners again, because the members may have changed.
    pub(super) fn review_learners(
        &mut self,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        let is_removed = |link: &Link| {
            link.sid
                .is_some_and(|sid| local.check_peer(sid, &link.connection).is_err())
        };
        for id in self.links_where(|_, link| is_removed(link)) {
            self.drop_link(id, "it is no longer a member".to_owned(), out);
        }
        for id in self.links_where(|_, link| link.state == LinkState::AwaitListing) {
            let Some(link) = self.links.get_mut(&id) else {
                continue;
            };
            let Some(info) = link.unlisted.take() else {
                continue;
            };
            link.state = LinkState::ExpectInfo;
            let packet = match link.observer {
                true => Packet::ObserverInfo(info),
                false => Packet::FollowerInfo(info),
            };
            self.dispatch_packet(id, packet, local, now, out)?;
        }
        Ok(())
    }

    /// Returns the unlisted followers that can synchronize while a reconfiguration after `last` waits for their votes. One
    /// that may have lost data needs its barrier to precede that reconfiguration (`witnesses.rs`).
    pub(super) fn waiting_followers(&self, last: Zxid) -> impl Iterator<Item = Sid> {
        let is_ready = move |link: &&Link| {
            let has_barrier = link.barrier_after.is_some_and(|after| after < last);
            !link.observer && (has_barrier || !link.may_have_lost_data)
        };
        let links = self.links.values().filter(is_ready);
        links.filter_map(|link| Some(link.unlisted.as_ref()?.sid))
    }
}
