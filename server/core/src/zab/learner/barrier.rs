//! The learner's side of syncs and lease renewals (requests to extend sessions), which complete only after the leader
//! has proven that it still leads.
//!
//! A Quorate leader confirms its leadership with a quorum before it answers either request. Apache leaders do
//! not, so their SYNC reply is proof only if the leader and this server together are a quorum.
//! Otherwise this server submits an empty multi as a barrier: its commit needs a quorum and changes no data.

use bytes::Bytes;
use zk_wire::client::{OpCode, Request};
use zk_wire::quorum::{ForwardedRequest, Packet, SessionPacket};
use zk_wire::{SessionId, Xid, Zxid};

use super::revalidations::RevalidationOrigin;
use super::{Learner, SyncWaiter};
use crate::io::{Output, Outputs};
use crate::local::Local;
use crate::session::SessionIds;
use crate::time::Now;
use crate::zab::Renewer;
use crate::zab::sessions::send_moves;

/// Wraps a request that this server originates for forwarding to the leader, with xid 0 and no credentials.
fn internal_request(session: SessionId, request: &Request) -> ForwardedRequest {
    const HEADER_LEN: usize = 8;
    let body: Bytes = request.encode_with_header(Xid(0)).slice(HEADER_LEN..);
    ForwardedRequest {
        session,
        xid: Xid(0),
        op: request.op().to_wire(),
        body,
        auth: Vec::new(),
    }
}

/// Builds a sync of `/` that this server originates for `session`.
pub(super) fn internal_sync(session: SessionId) -> ForwardedRequest {
    let path = Some("/".to_owned());
    internal_request(session, &Request::Sync { path })
}

impl Learner {
    /// Whether a SYNC reply from the leader proves that no later epoch was established when the sync was requested.
    fn sync_is_proof(&self, local: &Local) -> bool {
        let both = |sid| sid == self.leader || sid == local.cfg.sid;
        self.leader_confirms || local.ensemble.is_quorum_of(both)
    }

    /// Returns the session id for this learner's barriers (empty multis sent in place of a sync). No such session
    /// exists, so a barrier does not make this server the owner of any session.
    fn barrier_session(&mut self, session_ids: &mut SessionIds) -> SessionId {
        *self
            .barrier_session
            .get_or_insert_with(|| session_ids.next())
    }

    /// Forwards the sync `request` to the leader, or an empty multi as a barrier if a SYNC reply would not prove
    /// leadership.
    pub(super) fn sync(
        &mut self,
        waiter: SyncWaiter,
        request: ForwardedRequest,
        local: &mut Local,
        out: &mut Outputs,
    ) {
        debug_assert_eq!(request.op, OpCode::Sync.to_wire());
        self.syncs.push_back(waiter);
        let request = match self.sync_is_proof(local) {
            true => request,
            false => internal_request(
                self.barrier_session(&mut local.session_ids),
                &Request::Multi(Vec::new()),
            ),
        };
        self.forward(request, out);
    }

    /// Handles the leader's SYNC reply, which answers the oldest pending sync.
    pub(super) fn sync_answered(&mut self, local: &mut Local, now: Now, out: &mut Outputs) {
        if self.sync_is_proof(local) {
            return self.complete_sync(local, now, out);
        }
        // After a reconfiguration since the sync was sent, the reply no longer proves that the leader has a quorum.
        // Retry this server's own syncs as an empty multi, whose commit does. Disconnect clients and observers instead,
        // because their later writes would overtake the retry.
        let why = "the members changed during a sync";
        match self.syncs.pop_front() {
            Some(SyncWaiter::Client(conn)) => local.clients.close(conn, why, out),
            Some(SyncWaiter::ObserverLink(link)) => self.close_observer(link, why, out),
            Some(who @ (SyncWaiter::Renewal(_) | SyncWaiter::Reconnect(_))) => {
                let request = internal_sync(self.barrier_session(&mut local.session_ids));
                self.sync(who, request, local, out);
            }
            None => {}
        }
    }

    /// Completes the oldest pending sync, after its SYNC reply has arrived or the empty multi sent in its place has
    /// been applied.
    pub(super) fn complete_sync(&mut self, local: &mut Local, now: Now, out: &mut Outputs) {
        match self.syncs.pop_front() {
            Some(SyncWaiter::Client(conn)) => local.clients.complete_sync(&local.db, conn, out),
            Some(SyncWaiter::ObserverLink(link)) => self.observer_synced(link, out),
            Some(SyncWaiter::Renewal(renewer)) => renewer.complete(false, local, out),
            Some(SyncWaiter::Reconnect(conn)) => {
                let Some((who, is_alive)) = self.revalidations.synced(conn) else {
                    return;
                };
                if local.settle_session(conn, is_alive, out) {
                    // Restart the session timeout, because the client's timers start only with the connect response.
                    let (session, timeout_ms) = (who.session, who.timeout_ms);
                    local.local_sessions.touch(session, timeout_ms, now.mono);
                    self.touched.insert(session, timeout_ms);
                }
            }
            None => {}
        }
    }

    /// Renews session leases: asks the leader to extend the `touched` sessions, and to confirm with a quorum that it
    /// still leads.
    pub(crate) fn renew(
        &mut self,
        renewer: Renewer,
        touched: Vec<(SessionId, i32)>,
        local: &mut Local,
        out: &mut Outputs,
    ) {
        if self.leader_confirms {
            return self.renewals.send(self.link, renewer, touched, out);
        }
        // This leader does not support `Renew`, so report the active sessions in an unsolicited PING reply. Every
        // leader accepts such a reply at any time and handles it before the next packet.
        let (link, zxid) = (self.link, Zxid::ZERO);
        let packet = Packet::PingReply { zxid, touched };
        out.push(Output::ToLink { link, packet });
        let session = self.barrier_session(&mut local.session_ids);
        if self.sync_is_proof(local) {
            // The reply to REVALIDATE proves as much as SYNC, and does not wait for the commit of earlier proposals.
            self.revalidations
                .push(RevalidationOrigin::Renewal(session, renewer));
            return self.send_revalidate(session, 0, out);
        }
        self.confirm_renewal(renewer, local, out);
    }

    /// Completes a renewal if a reply from the leader is proof of its leadership, and otherwise submits a barrier.
    pub(super) fn confirm_renewal(
        &mut self,
        renewer: Renewer,
        local: &mut Local,
        out: &mut Outputs,
    ) {
        if self.sync_is_proof(local) {
            return renewer.complete(false, local, out);
        }
        let request = internal_sync(self.barrier_session(&mut local.session_ids));
        self.sync(SyncWaiter::Renewal(renewer), request, local, out);
    }

    /// Handles a packet from the leader about session extensions (leases) or reconnects (moves), during the handshake
    /// or later.
    pub(super) fn session_packet(
        &mut self,
        packet: SessionPacket,
        local: &mut Local,
        out: &mut Outputs,
    ) {
        match &packet {
            SessionPacket::ReportMoves => send_moves(self.link, &local.moves, out),
            SessionPacket::Moves(moves) => {
                for (session, id) in moves {
                    local.record_move(*session, *id);
                }
                self.relay_to_observers(&packet, out);
            }
            SessionPacket::MovesEnd { complete_since } => {
                local.moves.complete_since = *complete_since;
                self.leader_confirms = true;
            }
            SessionPacket::EpochSealed => {
                local.resuming.sealed = local.serving;
                self.relay_to_observers(&packet, out);
            }
            SessionPacket::Renewed { all_alive } => self.renewals.answered(*all_alive, local, out),
            SessionPacket::NoRoom { session, xid } => {
                (local.clients).refuse_for_capacity(&local.db, (*session, *xid), out);
            }
            SessionPacket::Renew(_)
            | SessionPacket::Token(_)
            | SessionPacket::LeaseLinkOffer { .. }
            | SessionPacket::AttachLeaseLink { .. } => {}
        }
    }
}
