//! Suspended connections: client connections that stay open through a leader change.
//!
//! Apache ZooKeeper closes every client connection when a server loses its leader. All clients reconnect at once, and
//! each write in flight fails with `ConnectionLoss`, which does not tell whether it was executed. Quorate suspends the
//! connections instead and resumes them under the next leader, so that a client usually sees only a delay. Closing is
//! always safe, so it is the fallback whenever resuming cannot be proven safe.
//!
//! # Suspending
//!
//! When a server's role ends, [`Clients::suspend`] gives each connection a deadline: `quorate.hold.timeMaxMs`, or half
//! of the session timeout if that is less. It closes earlier if its lease lapses, or if this server is isolated
//! (`peer/suspension.rs`). Until then:
//!
//! - Writes in flight stay in the connection's queue, with their original bodies and identities.
//! - New requests, including reads, wait in the backlog (`backlog.rs`). A connection closes if its request takes the
//!   backlogs over their shared limit.
//! - Pings are answered while the session lease lasts (`lease.rs`). Without a leader it cannot be renewed.
//! - Watches stay registered.
//!
//! # Resuming
//!
//! Once the next leader is established, the server applies the history that it has missed. That fires the watches and
//! answers the writes in flight that were committed ([`Clients::applied`]). [`Clients::resume`] then needs two
//! guarantees, which `local/resuming.rs` derives:
//!
//! 1. **The outcome of each write in flight is known.** Once a later epoch is established, a write of an earlier epoch
//!    is either in the history or can never commit. So the writes that are still queued can be resubmitted. This does
//!    not hold if the server rejoins the same epoch, whose leader may still commit them. In that case, only connections
//!    without a write in flight or a queued closeSession resume.
//! 2. **The client has not moved to another server.** Otherwise a delayed write could execute after the client has
//!    reconnected elsewhere and seen that it did not. The evidence is a move table that covers the epoch in which this
//!    server last served (`session/moves.rs`), or a seal of that epoch. A leader seals its epoch when it stops on
//!    purpose, and the seal counts only in the epoch that directly follows. Within one epoch none is needed, because
//!    the leader still knows the owner of each session.
//!
//! If the session still exists, the connection resubmits its unanswered writes and syncs, and then handles its backlog.
//! A connection that was suspended during its session handshake repeats the createSession or the revalidation.
//!
//! An established session is not revalidated: REVALIDATE would take it from the server that its client may have just
//! moved to. Instead, the first write makes this server the session's owner, or fails with `SessionMoved` and closes
//! the connection.
//!
//! # Invariants
//!
//! - A write is executed at most once: it is resubmitted only if its earlier submission can never commit.
//! - Replies stay in request order. A suspended connection closes if the history has a write of its session that is not
//!   at the head of its queue.
//! - A connection does not resume if a later reconnect of its session is known.
//! - No watch event is skipped. If the state is replaced, for example by a snapshot, the individual transactions are
//!   unknown, and all connections close ([`Clients::state_replaced`]).
//!
//! # Not covered
//!
//! A local session whose connection does not resume ends, as in Apache. New connections are refused while there
//! is no leader, except in read-only mode. With `quorate.hold.timeMaxMs=0`, nothing is suspended.
//!
//! See "Suspended connections" in `docs/internals/safety.md` for the safety argument.

use std::collections::VecDeque;

use zk_wire::SessionId;
use zk_wire::client::keeper::Batch;
use zk_wire::client::{Request, Response};
use zk_wire::quorum::MoveId;

use super::backlog::BacklogTotals;
use super::conn::{Conn, PendingRequest};
use super::submission::{ReleasedRequests, Submission, SubmissionKind};
use super::{Clients, FrameKind, ReconnectingClient};
use crate::db::Database;
use crate::io::{ClientFrame, ConnId, Output, Outputs};
use crate::reply_frame::PING_XID;
use crate::status::{HoldEndReason, PeerEvent};
use crate::time::Mono;

/// The handshake step to repeat with the next leader, for a connection that was suspended before its session was
/// established.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum HandshakeRetry {
    /// Submit the createSession again.
    Create,
    /// Ask the leader again to revalidate the existing session.
    Revalidate,
}

impl Conn {
    /// Whether a write, createSession or closeSession of this connection is in flight.
    fn has_writes_in_flight(&self) -> bool {
        self.queue.iter().any(|waiting| {
            matches!(
                waiting,
                PendingRequest::Connect
                    | PendingRequest::Write { .. }
                    | PendingRequest::Close { .. }
            )
        })
    }

    /// Whether the client has sent a closeSession that is not yet submitted to the leader. This needs its own check
    /// because the leader executes a closeSession even if the session has moved to another server.
    fn has_queued_close(&self) -> bool {
        self.deferred
            .frames()
            .iter()
            .chain(self.backlog.iter())
            .any(|frame| {
                matches!(
                    frame,
                    ClientFrame::Request {
                        request: Request::CloseSession,
                        ..
                    }
                )
            })
    }

    /// Collects the unanswered writes and syncs for resubmission, and the requests that arrived during the suspension.
    fn resume(
        &mut self,
        id: ConnId,
        totals: &mut BacklogTotals,
        out: &mut Outputs,
    ) -> ReleasedRequests {
        let submissions: VecDeque<Submission> = self
            .queue
            .iter()
            .filter_map(|waiting| resubmission(id, self, waiting))
            .collect();
        let frames = totals.take(&mut self.backlog);
        out.push(Output::Event(PeerEvent::ConnectionResumed {
            session: self.session,
            timeout_ms: self.timeout_ms,
            resubmitted: submissions.len() as u64,
            queued: frames.len() as u64,
        }));
        ReleasedRequests {
            conn: id,
            submissions,
            frames,
        }
    }
}

/// The guarantees that hold for all suspended connections when the next leader is established.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ResumeGuarantees {
    /// Every write in flight is either in the applied history, or can never commit.
    pub(crate) writes_resolved: bool,
    /// Every connection whose session has moved to another server is marked as `moved`, or the leader will refuse its
    /// writes.
    pub(crate) moves_known: bool,
}

fn is_ping(frame: &ClientFrame) -> bool {
    matches!(
        frame,
        ClientFrame::Request {
            request: Request::Ping,
            ..
        }
    )
}

impl Clients {
    /// Suspends all connections when this server's role ends. Closes those whose session has moved, and all
    /// of them if suspension is disabled.
    pub(crate) fn suspend(&mut self, now: Mono, out: &mut Outputs) {
        if !self.can_suspend() {
            self.close_all("this server lost its leader", out);
            return;
        }
        let why = "this server lost its leader";
        self.close_where(|conn| conn.established && conn.moved, why, out);
        for conn in self.conns.values_mut() {
            let half = u64::try_from(conn.timeout_ms).unwrap_or(0) / 2;
            let until = now.plus(self.suspension_limits.time_max_ms.min(half));
            conn.suspended_until.get_or_insert(until);
            // Syncs that the previous leader has answered must be repeated with the next leader.
            for waiting in &mut conn.queue {
                if let PendingRequest::Sync { done, .. } = waiting {
                    *done = false;
                }
            }
        }
        self.update_suspension_deadline();
    }

    /// Marks a session's connection as `moved` (superseded), if the reconnect `id` is later than the one that opened
    /// the connection.
    pub(crate) fn session_moved(&mut self, session: SessionId, id: MoveId) {
        let conn = self.by_session.get(&session);
        if let Some(conn) = conn.and_then(|conn| self.conns.get_mut(conn)) {
            conn.moved |= conn.move_id < Some(id);
        }
    }

    /// Records that the leader has revalidated a connection's session. `move_id` orders this reconnect among the
    /// session's reconnects to all servers, and is `None` if the leader does not number them.
    pub(crate) fn revalidated(&mut self, id: ConnId, move_id: Option<MoveId>) {
        if let Some(conn) = self.conns.get_mut(&id) {
            (conn.move_id, conn.moved) = (move_id, false);
        }
    }

    /// Closes the suspended connections whose clients accept read-only mode, so that they reconnect and can read.
    /// Sessions with ephemeral nodes stay suspended, because read-only mode would not admit them.
    pub(crate) fn close_read_only_capable(&mut self, db: &Database, out: &mut Outputs) {
        let why = "this server is in read-only mode, and the client can reconnect to read";
        let may_read = |conn: &Conn| db.ephemerals_of(conn.session).next().is_none();
        self.close_where(
            |conn| conn.suspended_until.is_some() && conn.read_only == Some(true) && may_read(conn),
            why,
            out,
        );
    }

    /// Closes the connections that were opened in read-only mode, when that mode ends. Suspended connections stay.
    pub(crate) fn close_read_only_connections(&mut self, out: &mut Outputs) {
        let why = "this server has found a leader, so read-only mode ended";
        self.close_where(|conn| conn.suspended_until.is_none(), why, out);
    }

    pub(super) fn close_where(
        &mut self,
        which: impl Fn(&Conn) -> bool,
        why: &'static str,
        out: &mut Outputs,
    ) {
        for id in self.ids_where(|_, conn| which(conn)) {
            self.close(id, why, out);
        }
    }

    /// Collects the ids of the matching connections, so that the caller can modify `conns` while iterating.
    fn ids_where(&self, which: impl Fn(ConnId, &Conn) -> bool) -> Vec<ConnId> {
        let found = self.conns.iter().filter(|(id, conn)| which(**id, conn));
        found.map(|(id, _)| *id).collect()
    }

    fn update_suspension_deadline(&mut self) {
        self.next_suspension_deadline = self.conns.values().filter_map(|c| c.suspended_until).min();
    }

    /// Whether connection suspension is enabled (`quorate.hold.timeMaxMs` is not 0).
    pub(crate) fn can_suspend(&self) -> bool {
        self.suspension_limits.time_max_ms != 0
    }

    /// Whether any suspended connection has a write in flight.
    pub(crate) fn waits_for_writes(&self) -> bool {
        let mut held = self
            .conns
            .values()
            .filter(|conn| conn.suspended_until.is_some());
        held.any(Conn::has_writes_in_flight)
    }

    /// Returns the earliest time at which a suspended connection times out.
    pub(crate) fn suspension_deadline(&self) -> Option<Mono> {
        self.next_suspension_deadline
    }

    /// Closes the suspended connections whose deadline has passed.
    pub(crate) fn close_overdue(&mut self, now: Mono, out: &mut Outputs) {
        if self.next_suspension_deadline.is_none_or(|at| at > now) {
            return;
        }
        for id in self.ids_where(|_, conn| conn.suspended_until.is_some_and(|at| at <= now)) {
            self.end_suspension(id, HoldEndReason::Time, out);
        }
        self.update_suspension_deadline();
    }

    /// Closes all suspended connections before their deadlines, because no leader is in sight.
    pub(crate) fn close_suspended(&mut self, out: &mut Outputs) {
        for id in self.ids_where(|_, conn| conn.suspended_until.is_some()) {
            out.push(Output::Event(PeerEvent::HoldEnded {
                reason: HoldEndReason::Time,
            }));
            self.close(
                id,
                "this server lost its leader, and no quorum is electing one",
                out,
            );
        }
        self.next_suspension_deadline = None;
    }

    /// Closes a connection that cannot resume under a new leader or has exceeded a limit on buffered frames, and
    /// reports the reason as an event.
    pub(super) fn end_suspension(&mut self, id: ConnId, why: HoldEndReason, out: &mut Outputs) {
        out.push(Output::Event(PeerEvent::HoldEnded { reason: why }));
        match why == HoldEndReason::SessionGone {
            true => self.reset(id, why.reason(), out),
            false => self.close(id, why.reason(), out),
        }
    }

    /// Whether the connection is suspended, that is, waiting for a leader.
    pub(crate) fn is_suspended(&self, id: ConnId) -> bool {
        self.conns
            .get(&id)
            .is_some_and(|c| c.suspended_until.is_some())
    }

    /// Queues a frame of a suspended connection until a leader is established. A ping is answered instead, as long as
    /// the session lease (the guarantee that the session is alive) lasts.
    pub(crate) fn queue_while_suspended(
        &mut self,
        db: &Database,
        id: ConnId,
        frame: ClientFrame,
        out: &mut Outputs,
    ) {
        let Some(conn) = self.conns.get_mut(&id) else {
            return;
        };
        if conn.closing {
            return;
        }
        if conn.established && is_ping(&frame) {
            let frame = Response::Empty.encode(PING_XID, db.last_applied().to_wire());
            self.send(db, id, FrameKind::PingReply, frame, out);
            return;
        }
        self.backlog_totals.push(&mut conn.backlog, frame);
        if let Some(why) = self.backlog_totals.exceeded_limit(&self.suspension_limits) {
            self.end_suspension(id, why, out);
        }
    }

    /// Puts frames back at the front of a connection's backlog of waiting requests. Used if they were taken out to be
    /// handled, but this server's role ended first.
    pub(crate) fn put_back(&mut self, id: ConnId, frames: VecDeque<ClientFrame>) {
        if let Some(conn) = self.conns.get_mut(&id) {
            self.backlog_totals.put_back(&mut conn.backlog, frames);
        }
    }

    /// Resumes the suspended connections under a newly established leader, and closes those for which that is unsafe.
    /// Returns the connections that must repeat their session handshake and, for the other connections, the requests to
    /// resubmit or handle now.
    pub(crate) fn resume(
        &mut self,
        db: &Database,
        guarantees: ResumeGuarantees,
        is_local: impl Fn(SessionId) -> bool,
        out: &mut Outputs,
    ) -> (
        Vec<(ReconnectingClient, HandshakeRetry)>,
        Vec<ReleasedRequests>,
    ) {
        self.next_suspension_deadline = None;
        let mut handshakes = Vec::new();
        let mut released = Vec::new();
        for id in self.conns.keys().copied().collect::<Vec<_>>() {
            let Some(conn) = self.conns.get_mut(&id) else {
                continue;
            };
            if conn.suspended_until.take().is_none() {
                continue;
            }
            // A local session cannot move, and is not in the database.
            let is_global = !is_local(conn.session);
            if !guarantees.writes_resolved
                && (conn.has_writes_in_flight() || conn.has_queued_close())
            {
                self.end_suspension(id, HoldEndReason::Unknowable, out);
            } else if is_global && conn.established && (conn.moved || !guarantees.moves_known) {
                self.end_suspension(id, HoldEndReason::Moved, out);
            } else if !conn.established {
                let creating = matches!(conn.queue.front(), Some(PendingRequest::Connect));
                let how = if creating {
                    HandshakeRetry::Create
                } else {
                    HandshakeRetry::Revalidate
                };
                let returning = ReconnectingClient {
                    conn: id,
                    session: conn.session,
                    timeout_ms: conn.timeout_ms,
                };
                handshakes.push((returning, how));
                self.begin_lease(id);
            } else if is_global && db.session_timeout_ms(conn.session).is_none() {
                self.end_suspension(id, HoldEndReason::SessionGone, out);
            } else {
                self.record_activity(id);
                self.schedule(db, id);
                if let Some(conn) = self.conns.get_mut(&id) {
                    released.push(conn.resume(id, &mut self.backlog_totals, out));
                }
            }
        }
        // The caller pops from the end, so reverse the list to keep the connections in order.
        released.reverse();
        (handshakes, released)
    }

    /// Closes all connections after the database was replaced, for example by a snapshot: the outcomes of their writes
    /// and the watch events that they missed are unknown. This happens only while the server is not serving, so every
    /// connection is a suspended one.
    pub(crate) fn state_replaced(&mut self, out: &mut Outputs) {
        for id in self.ids_where(|_, _| true) {
            self.end_suspension(id, HoldEndReason::Unknowable, out);
        }
    }

    /// Closes a suspended connection after an unexpected transaction of its session was applied. Either the client has
    /// written through another connection, or the replies would be out of order.
    pub(super) fn close_if_suspended(&mut self, id: ConnId, out: &mut Outputs) {
        if self.is_suspended(id) {
            self.end_suspension(id, HoldEndReason::Unknowable, out);
        }
    }
}

/// Rebuilds the submission for a queued request that must be sent to the next leader: a write, closeSession or
/// unanswered sync.
fn resubmission(id: ConnId, conn: &Conn, waiting: &PendingRequest) -> Option<Submission> {
    let identities = if let PendingRequest::Write { write: kept, .. } = waiting {
        &kept.identities
    } else {
        &conn.identities
    };
    let (xid, what) = match waiting {
        PendingRequest::Write { xid, write: kept } => {
            let (op, body) = (kept.op, kept.body.clone());
            let request = match &kept.keeper {
                Some(batch) => Ok(Some(Request::KeeperWrite(Batch::clone(batch)))),
                None => Request::decode(op, body.clone(), body.len()),
            };
            let what = match request {
                Ok(Some(request)) => SubmissionKind::Write(request, body),
                _ => SubmissionKind::Undecodable(op, body),
            };
            (*xid, what)
        }
        PendingRequest::Close { xid } => (*xid, SubmissionKind::Close),
        PendingRequest::Sync {
            xid,
            body,
            done: false,
            ..
        } => (*xid, SubmissionKind::Sync(body.clone())),
        PendingRequest::Connect
        | PendingRequest::CloseLocal { .. }
        | PendingRequest::Sync { .. }
        | PendingRequest::Read { .. }
        | PendingRequest::Error { .. }
        | PendingRequest::MultiReadError { .. }
        | PendingRequest::Refused { .. }
        | PendingRequest::Encoded(_)
        | PendingRequest::Disconnect { .. } => return None,
    };
    Some(Submission {
        conn: id,
        session: conn.session,
        xid,
        auth: identities.clone(),
        kind: what,
    })
}
