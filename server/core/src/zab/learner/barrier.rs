//! Syncs and lease renewals: requests that complete only when the leader has proven that it still leads.
//!
//! A Quorate leader confirms its leadership before it answers either. Apache's leaders and those of earlier releases
//! do not. Their SYNC is proof enough only if they and this server are a quorum. Otherwise this server has an empty
//! multi committed as a barrier, which takes a quorum and changes nothing.

use bytes::Bytes;
use zk_wire::client::{OpCode, Request};
use zk_wire::quorum::{ForwardedRequest, Packet, SessionPacket};
use zk_wire::{SessionId, Xid, Zxid};

use super::{Learner, Syncing};
use crate::io::{Output, Outputs};
use crate::local::Local;
use crate::time::Now;
use crate::zab::Renewer;
use crate::zab::sessions::{send_moves, send_sessions};

/// A request that this server makes by itself.
fn own_request(session: SessionId, request: &Request) -> ForwardedRequest {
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

/// A sync that this server makes by itself.
pub(super) fn own_sync(session: SessionId) -> ForwardedRequest {
    let path = Some("/".to_owned());
    own_request(session, &Request::Sync { path })
}

impl Learner {
    /// Whether a SYNC from the leader proves that no later epoch was established when it was requested.
    fn sync_is_proof(&self, local: &Local) -> bool {
        let both = |sid| sid == self.leader || sid == local.cfg.sid;
        self.leader_confirms || local.ensemble.is_quorum_of(both)
    }

    /// The session id of this role's barriers. No such session exists, so they change no owner.
    fn barrier_session(&mut self, local: &mut Local) -> SessionId {
        *self
            .barrier_session
            .get_or_insert_with(|| local.session_ids.next())
    }

    /// Sends the sync `request` for `who`, or a barrier in its place.
    pub(super) fn sync(
        &mut self,
        who: Syncing,
        request: ForwardedRequest,
        local: &mut Local,
        out: &mut Outputs,
    ) {
        debug_assert_eq!(request.op, OpCode::Sync.to_wire());
        self.syncs.push_back(who);
        let request = match self.sync_is_proof(local) {
            true => request,
            false => own_request(self.barrier_session(local), &Request::Multi(Vec::new())),
        };
        self.forward(request, out);
    }

    /// The leader has answered the oldest sync.
    pub(super) fn sync_answered(&mut self, local: &mut Local, now: Now, out: &mut Outputs) {
        if self.sync_is_proof(local) {
            return self.complete_sync(local, now, out);
        }
        // A reconfiguration was proposed meanwhile. A barrier would be overtaken by the later writes of a client.
        let why = "the members changed during a sync";
        match self.syncs.pop_front() {
            Some(Syncing::Client(conn)) => local.clients.close(conn, why, out),
            Some(Syncing::ObserverLink(link)) => self.close_observer(link, why, out),
            Some(who @ (Syncing::Renewal(_) | Syncing::Return(_))) => {
                let request = own_sync(self.barrier_session(local));
                self.sync(who, request, local, out);
            }
            None => {}
        }
    }

    /// Completes the oldest sync: its SYNC has arrived, or its barrier is applied.
    pub(super) fn complete_sync(&mut self, local: &mut Local, now: Now, out: &mut Outputs) {
        match self.syncs.pop_front() {
            Some(Syncing::Client(conn)) => local.clients.synced(&local.db, conn, out),
            Some(Syncing::ObserverLink(link)) => self.observer_synced(link, out),
            Some(Syncing::Renewal(renewer)) => renewer.complete(false, local, out),
            Some(Syncing::Return(conn)) => {
                let Some((who, is_alive)) = self.revalidations.synced(conn) else {
                    return;
                };
                if local.settle_session(conn, is_alive, out) {
                    // The client's timers start only now.
                    let (session, timeout_ms) = (who.session, who.timeout_ms);
                    local.local_sessions.touch(session, timeout_ms, now.mono);
                    self.touched.insert(session, timeout_ms);
                }
            }
            None => {}
        }
    }

    /// Asks the leader to touch sessions and to confirm its leadership.
    pub(crate) fn renew(
        &mut self,
        renewer: Renewer,
        touched: Vec<(SessionId, i32)>,
        local: &mut Local,
        out: &mut Outputs,
    ) {
        if self.leader_confirms {
            self.renewals.push_back(renewer);
            send_sessions(self.link, SessionPacket::Renew(touched), out);
            return;
        }
        // Every leader accepts touches at any time, and handles them before the next packet.
        let (link, zxid) = (self.link, Zxid::ZERO);
        let packet = Packet::PingReply { zxid, touched };
        out.push(Output::ToLink { link, packet });
        let request = own_sync(self.barrier_session(local));
        self.sync(Syncing::Renewal(renewer), request, local, out);
    }

    /// Handles a session packet, from the handshake on.
    pub(super) fn session_packet(
        &mut self,
        packet: SessionPacket,
        local: &mut Local,
        out: &mut Outputs,
    ) {
        match &packet {
            SessionPacket::ReportMoves => send_moves(self.link, local, out),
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
            SessionPacket::Renewed { all_alive } => {
                if let Some(renewer) = self.renewals.pop_front() {
                    renewer.complete(*all_alive, local, out);
                }
            }
            SessionPacket::Renew(_) => {}
        }
    }
}
