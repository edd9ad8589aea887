//! Handles requests from the leader's own clients and packets from serving learners. Each write becomes a
//! `WriteRequest` to be proposed.

use zk_wire::client::{ErrorCode, OpCode, Request};
use zk_wire::quorum::{ForwardedRequest, Packet, SessionPacket, probe_round};
use zk_wire::{SessionId, Xid, Zxid};

use super::broadcast::SyncWaiter;
use super::write_request::WriteRequest;
use super::{Leading, RoleOver, Stage};
use crate::heartbeat::LivenessClock;
use crate::io::{LinkId, Output, Outputs};
use crate::local::Local;
use crate::request::clients::{ReconnectingClient, Submission, SubmissionKind};
use crate::request::cost::{CHANGE, INPUT_BUDGET, capped_sum};
use crate::request::older_releases::replace_create2_in_multi;
use crate::request::prep::Write;
use crate::session::Owner;
use crate::status::PeerEvent;
use crate::time::{Mono, Now};
use crate::zab::Renewer;

impl Leading {
    /// Handles a write or sync from one of the leader's own clients.
    pub(crate) fn submit(
        &mut self,
        submission: Submission,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        let Submission {
            conn,
            session,
            xid,
            auth,
            kind: what,
        } = submission;
        let write = match what {
            SubmissionKind::Write(request, _) => Write::Client(request),
            SubmissionKind::Undecodable(..) => Write::Refused(ErrorCode::MarshallingError),
            SubmissionKind::Close => Write::CloseSession,
            SubmissionKind::Sync(_) => {
                self.sync(SyncWaiter::Client(conn), local, now, out);
                return Ok(());
            }
        };
        let ask = WriteRequest {
            owner: Owner::Leader,
            session,
            was_local: local.local_sessions.contains(session),
            xid,
            auth,
            write,
        };
        self.propose(ask, local, now, out)
    }

    /// Proposes a createSession for one of the leader's own clients.
    pub(crate) fn create_session(
        &mut self,
        session: SessionId,
        timeout_ms: i32,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        let ask = WriteRequest::internal(session, Write::CreateSession { timeout_ms });
        self.propose(ask, local, now, out)
    }

    /// Revalidates the session of a client that reconnected to the leader. The client is answered after a sync, so that
    /// the requests of its earlier connections are complete.
    pub(crate) fn reopen_session(
        &mut self,
        client: ReconnectingClient,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) {
        if self.is_inactive() {
            return;
        }
        let is_valid = self.move_session(
            (client.session, client.timeout_ms),
            Owner::Leader,
            local,
            now,
            out,
        );
        let move_id = local.moves.latest(client.session);
        local.clients.revalidated(client.conn, move_id);
        // Sync even before rejecting the session: a leader that was paused may not know the sessions that its successor
        // created.
        self.sync(SyncWaiter::Session { client, is_valid }, local, now, out);
    }

    /// Resumes a local session, which only this server knows, once the requests of its earlier connections are
    /// complete.
    pub(crate) fn reopen_local_session(
        &mut self,
        client: ReconnectingClient,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) {
        let is_valid = true;
        self.sync(SyncWaiter::Session { client, is_valid }, local, now, out);
    }

    /// Extends a session's expiry time. Returns false if the session does not exist or is closing.
    pub(crate) fn touch_session(&mut self, session: SessionId, timeout_ms: i32, now: Now) -> bool {
        let Stage::Broadcast(b) = &mut self.stage else {
            return false;
        };
        b.sessions.touch(session, timeout_ms, now.mono)
    }

    /// Whether a session is alive, has not moved to another server, and already has the deadline that client activity
    /// at `now` would give it, or a later one.
    pub(crate) fn is_touched_here(&self, session: SessionId, timeout_ms: i32, now: Mono) -> bool {
        let broadcast = self.stage.broadcast();
        broadcast.is_some_and(|b| b.sessions.is_touched(session, timeout_ms, now))
            && !self.has_moved(session)
    }

    /// Whether the session of one of the leader's own clients has since reconnected to another server.
    pub(crate) fn has_moved(&self, session: SessionId) -> bool {
        let broadcast = self.stage.broadcast();
        broadcast.is_some_and(|b| b.sessions.has_moved(session, Owner::Leader))
    }

    /// Returns the next time at which sessions may expire. After a pause of this process, expiry is deferred until
    /// queued reports of session activity are read.
    ///
    /// `None` while the closeSessions of previously expired sessions are uncommitted. Also `None` during a leadership
    /// transfer, because the next leader restarts all session timeouts, and without a quorum.
    pub(super) fn expiry_deadline(&self, awake: &LivenessClock) -> Option<Mono> {
        let b = self.stage.broadcast()?;
        let may_expire =
            self.transfer.is_none() && b.expiring.is_empty() && self.lacks_quorum_since.is_none();
        let at = b.sessions.next_deadline().filter(|_| may_expire)?;
        Some(awake.defer_timeout(at))
    }

    /// Proposes closeSession for one batch of expired sessions. The next batch waits until this one is committed.
    pub(super) fn expire_sessions(
        &mut self,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        if self
            .expiry_deadline(&local.awake)
            .is_none_or(|at| at > now.mono)
        {
            return Ok(());
        }
        let mut spent = 0;
        while spent < 2 * INPUT_BUDGET
            && let Stage::Broadcast(b) = &mut self.stage
            && let Some((session, owner)) = b.sessions.pop_due(now.mono)
        {
            if owner.is_some_and(|owner| self.touch_reports.is_overdue(owner, now.mono)) {
                // The session is due again at the next half tick.
                b.sessions.renew(session, 0, now.mono);
                spent += CHANGE;
                continue;
            }
            b.sessions.set_closing(session);
            let ephemerals = local
                .db
                .ephemeral_path_lens(session)
                .map(|len| CHANGE + len as u64);
            spent += CHANGE + capped_sum(ephemerals, 2 * INPUT_BUDGET);
            b.expiring.insert(session);
            out.push(Output::Event(PeerEvent::SessionExpired { session }));
            let ask = WriteRequest::internal(session, Write::CloseSession);
            self.propose(ask, local, now, out)?;
        }
        Ok(())
    }

    /// Proposes a deleteContainer for `path` on behalf of the container manager, without a session.
    pub(super) fn propose_cleanup(
        &mut self,
        path: String,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        let ask = WriteRequest::internal(SessionId::NONE, Write::DeleteContainer { path });
        self.propose(ask, local, now, out)
    }

    /// Handles a packet from a learner in the broadcast phase.
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "unknown and misplaced packets are alike"
    )]
    pub(super) fn serve_packet(
        &mut self,
        id: LinkId,
        packet: Packet,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        let serves_nobody = self.is_inactive();
        let Stage::Broadcast(b) = &mut self.stage else {
            return Ok(());
        };
        match packet {
            Packet::Ack(zxid) => self.learner_ack(id, zxid, local, now, out),
            Packet::PingReply { zxid, touched } => {
                match self.links.get_mut(&id) {
                    Some(link) if link.observer => {
                        link.lag.observer_replied(zxid, b.committed(), now.mono)
                    }
                    // The follower is still receiving the proposals that precede UPTODATE.
                    Some(link) if zxid == Zxid::ZERO && touched.is_empty() => {
                        link.record_progress(now.mono)
                    }
                    Some(link) => link.lag.follower_replied(zxid),
                    None => {}
                }
                for (session, timeout_ms) in touched {
                    b.sessions.touch(session, timeout_ms, now.mono);
                }
                match probe_round(zxid) {
                    Some(round) => self.probe_answered(id, round, local, now, out),
                    None => {
                        self.touch_reports.record_reply(id);
                        self.record_catch_up(id, zxid);
                        self.reject_duplicate(id, zxid, out);
                    }
                }
                Ok(())
            }
            Packet::Sessions(SessionPacket::Renew(touches)) => {
                self.renew(Renewer::Learner(id), &touches, local, now, out);
                Ok(())
            }
            Packet::Sessions(SessionPacket::Token(token)) => {
                self.watch_token(token);
                Ok(())
            }
            Packet::Revalidate { .. } if serves_nobody => Ok(()),
            Packet::Revalidate {
                session,
                timeout_ms,
            } => {
                let owner = Owner::Learner(id);
                let valid = self.move_session((session, timeout_ms), owner, local, now, out);
                let packet = Packet::Revalidated { session, valid };
                out.push(Output::ToLink { link: id, packet });
                Ok(())
            }
            Packet::Request(request) => self.learner_request(id, request, local, now, out),
            Packet::Transfer(step) => self.transfer_packet(id, step, local, now, out),
            Packet::Heartbeat(beat) => {
                if let Some(link) = self.links.get_mut(&id) {
                    link.detector.record_heartbeat(beat);
                }
                Ok(())
            }
            Packet::Capacity(capacity) => {
                if let Some(link) = self.links.get_mut(&id) {
                    link.capacity = Some(capacity);
                }
                Ok(())
            }
            Packet::Comparison(step) => self.comparison_packet(id, step, local, now, out),
            // Ignore unknown or unexpected packets and keep the link, as Apache does.
            _ => Ok(()),
        }
    }

    fn learner_ack(
        &mut self,
        id: LinkId,
        zxid: Zxid,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        let Stage::Broadcast(b) = &self.stage else {
            return Ok(());
        };
        if zxid > b.last {
            self.drop_link(id, format!("ACK of {zxid}, which was never proposed"), out);
            return Ok(());
        }
        let Some(link) = self.links.get_mut(&id) else {
            return Ok(());
        };
        link.oldest_unacked.take_if(|(watched, _)| *watched <= zxid);
        link.record_progress(now.mono);
        // Ignore ACKs from observers, and the ACK of UPTODATE (counter 0), which acknowledges no proposal.
        if link.observer || zxid.counter() == 0 {
            return Ok(());
        }
        link.lag.acked(zxid);
        match link.sid {
            Some(sid) => self.acked(sid, zxid, local, now, out),
            None => Ok(()),
        }
    }

    fn learner_request(
        &mut self,
        id: LinkId,
        mut request: ForwardedRequest,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        // Only Apache servers lack leadership transfers. A Quorate server has already replaced its client's create2.
        if self
            .links
            .get(&id)
            .is_some_and(|link| !link.capabilities.transfer)
        {
            replace_create2_in_multi(&mut request);
        }
        let ForwardedRequest {
            session,
            xid,
            op,
            body,
            auth,
        } = request;
        let write = match OpCode::from_wire(op) {
            Some(OpCode::Sync) => {
                let waiter = match xid == Xid(0) && !local.cfg.like_apache {
                    true => SyncWaiter::Reconnect(id, session),
                    false => SyncWaiter::Learner(id),
                };
                self.sync(waiter, local, now, out);
                return Ok(());
            }
            Some(OpCode::CloseSession) => Write::CloseSession,
            Some(OpCode::CreateSession) => {
                match body.first_chunk::<4>().map(|raw| i32::from_be_bytes(*raw)) {
                    Some(timeout_ms) => Write::CreateSession { timeout_ms },
                    None => Write::Refused(ErrorCode::MarshallingError),
                }
            }
            Some(OpCode::KeeperMulti) if local.cfg.keeper.is_none() => {
                Write::Refused(ErrorCode::Unimplemented)
            }
            Some(op) => match Request::decode(op, body.clone(), body.len()) {
                Ok(Some(request)) => Write::Client(request),
                Ok(None) => Write::Refused(ErrorCode::Unimplemented),
                Err(_) => Write::Refused(ErrorCode::MarshallingError),
            },
            None => return Ok(()),
        };
        let owner = Owner::Learner(id);
        self.propose(
            WriteRequest {
                owner,
                session,
                was_local: false,
                xid,
                auth: auth.into(),
                write,
            },
            local,
            now,
            out,
        )
    }
}
