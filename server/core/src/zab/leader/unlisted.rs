//! Withholds the data from learners that `trust.rs` does not admit.
//!
//! An unlisted learner stays connected, and its handshake continues once a config lists it. Apache's procedure starts a new
//! server first and adds it then, and the new config may need that server for its quorum, as from one voter to two. Such a
//! reconfiguration invites the server, and waits in the backlog until it is synchronized. If it were proposed earlier and the
//! leader failed, every election would need a server that knows nothing of its vote.

use zk_wire::Sid;
use zk_wire::client::Request;
use zk_wire::membership::Membership;
use zk_wire::quorum::{LearnerInfo, Packet};
use zk_wire::txn::TxnBody;

use super::link::{Link, LinkState};
use super::write_request::WriteRequest;
use super::{Leading, RoleOver};
use crate::db::parse_config;
use crate::io::{LinkId, Output, Outputs};
use crate::local::Local;
use crate::local::strangers::report_refusal;
use crate::request::outstanding::Outstanding;
use crate::request::prep::{Prepared, Write, WriteContext, prepare};
use crate::session::SessionCheck;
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
        if waits && self.invited.contains(&id) {
            return true;
        }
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
        for id in self.links_where(|id, link| is_removed(link) && !self.invited.contains(&id)) {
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

    /// Whether each invited learner is synchronized or gone.
    pub(super) fn have_invited_arrived(&self) -> bool {
        (self.invited.iter()).all(|id| self.links.get(id).is_none_or(Link::is_serving))
    }

    /// Admits `links` although they are unlisted. Returns whether there are any.
    pub(super) fn invite(&mut self, links: Vec<LinkId>, now: Now) -> bool {
        if links.is_empty() {
            return false;
        }
        self.invited.extend(links);
        self.ping_at = now.mono;
        true
    }

    /// Returns the unlisted followers that `request` makes voters, if it is a reconfiguration that succeeds only with them.
    pub(super) fn needed_newcomers(
        &self,
        request: &WriteRequest,
        local: &Local,
        now: Now,
    ) -> Vec<LinkId> {
        let (Write::Client(Request::Reconfig(_)), Some(b)) =
            (&request.write, self.stage.broadcast())
        else {
            return Vec::new();
        };
        // A barrier that is not proposed yet would wait behind the request (`witnesses.rs`).
        let can_sync = |link: &Link| {
            let has_barrier = link.barrier_after.is_some_and(|after| after < b.last());
            !link.observer && (has_barrier || !link.may_have_lost_data)
        };
        let waiting: Vec<(LinkId, Sid)> = (self.links.iter())
            .filter(|(_, link)| can_sync(link))
            .filter_map(|(id, link)| Some((*id, link.unlisted.as_ref()?.sid)))
            .collect();
        let synced: Vec<Sid> = self
            .synced()
            .chain(waiting.iter().map(|(_, sid)| *sid))
            .collect();
        let context = WriteContext {
            session: request.session,
            auth: &request.auth,
            session_check: SessionCheck::ALLOWED,
            zxid: b.last(),
            time_ms: now.wall_ms,
            cfg: &local.cfg,
            ensemble: &local.ensemble,
            synced: &synced,
            room: self.room(local),
            has_member_on_3_4: !local.election.members_on_3_4().is_empty(),
        };
        let mut scratch = Outstanding::new(local.db.digest());
        let Prepared::Recorded(TxnBody::SetData {
            data: Some(text), ..
        }) = prepare(&local.db, &mut scratch, context, &request.write)
        else {
            return Vec::new();
        };
        let next = parse_config(&text).filter(|next| !next.is_quorum(self.synced()));
        let votes = |sid: Sid| {
            next.iter()
                .flat_map(Membership::voters)
                .any(|voter| voter == sid)
        };
        let needed = waiting.into_iter().filter(|(_, sid)| votes(*sid));
        needed.map(|(id, _)| id).collect()
    }
}
