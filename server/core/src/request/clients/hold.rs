//! Suspended connections: how a connection outlives its leader.
//!
//! When a role ends, requests wait in the backlog, and pings are answered while the lease lasts (`lease.rs`). Writes in
//! flight stay in the queue. The next leader's history answers those that were committed (`Clients::applied`). The rest
//! can never commit, and are resubmitted once ([`Clients::resume`]). A connection closes if the outcome of a write is
//! unknown, or if its session may have moved (`session/moves.rs`).
//!
//! Resumed sessions are not revalidated: REVALIDATE would take a session from the server that its client has moved to.
//! The first write makes this server the owner, or fails because another one is.

use std::collections::VecDeque;

use zk_wire::SessionId;
use zk_wire::client::{Request, Response};
use zk_wire::quorum::MoveId;

use super::backlog::Totals;
use super::conn::{Conn, Submission, Submitted, Waiting};
use super::intake::PING_XID;
use super::{Clients, FrameKind, Returning};
use crate::db::Database;
use crate::io::{ClientFrame, ConnId, Output, Outputs};
use crate::status::{HoldEnd, PeerEvent};
use crate::time::Mono;

/// The requests of a connection that continues: first the writes to resubmit, then its backlog.
#[derive(Debug)]
pub(crate) struct Released {
    pub(crate) conn: ConnId,
    pub(crate) submissions: VecDeque<Submission>,
    pub(crate) frames: VecDeque<ClientFrame>,
}

impl Released {
    /// Nothing was under way.
    pub(super) fn frames(conn: ConnId, frames: VecDeque<ClientFrame>) -> Self {
        Self {
            conn,
            submissions: VecDeque::new(),
            frames,
        }
    }
}

/// How a connection without a session goes on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Resume {
    /// Its session was on the way to be created.
    Create,
    /// The leader was asked whether it knows the session.
    Revalidate,
}

impl Conn {
    /// True if a write is in flight and its outcome is unknown.
    fn writes_under_way(&self) -> bool {
        self.queue.iter().any(|waiting| {
            matches!(
                waiting,
                Waiting::Connect | Waiting::Write { .. } | Waiting::Close { .. }
            )
        })
    }

    /// Whether the end of the session was asked for in the meantime: the leader does it for whoever
    /// asks.
    fn holds_close(&self) -> bool {
        self.deferred
            .frames
            .iter()
            .chain(self.held.iter())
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

    /// Resubmits the writes that were not committed, then the requests queued during the election.
    fn resume(&mut self, id: ConnId, held: &mut Totals, out: &mut Outputs) -> Released {
        let submissions: VecDeque<Submission> = self
            .queue
            .iter()
            .filter_map(|waiting| again(id, self, waiting))
            .collect();
        let frames = held.take(&mut self.held);
        out.push(Output::Event(PeerEvent::WentOn {
            session: self.session,
            timeout_ms: self.timeout_ms,
            again: submissions.len() as u64,
            held: frames.len() as u64,
        }));
        Released {
            conn: id,
            submissions,
            frames,
        }
    }
}

/// What is proven for all suspended connections when the next leader is established.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ResumeGuarantees {
    /// Each write in flight is in the history, or can never commit.
    pub(crate) writes_resolved: bool,
    /// Each connection whose session has moved is marked, or the leader refuses its writes.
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
    /// The role ended: connections stay, but for those of the sessions that end with it.
    pub(crate) fn suspend(
        &mut self,
        ends: impl Fn(SessionId) -> bool,
        drop_watches: bool,
        now: Mono,
        out: &mut Outputs,
    ) {
        if !self.can_hold() {
            self.close_all("this server lost its leader", out);
            return;
        }
        if drop_watches {
            self.watches = crate::watch::WatchTable::default();
        }
        let why = "this server lost its leader";
        self.close_where(
            |conn| conn.open && conn.moved || ends(conn.session),
            why,
            out,
        );
        for conn in self.conns.values_mut() {
            let half = u64::try_from(conn.timeout_ms).unwrap_or(0) / 2;
            let until = now.plus(self.hold.time_max_ms.min(half));
            conn.suspended.get_or_insert(until);
            // What was said to the last leader it does not answer any more.
            for waiting in &mut conn.queue {
                if let Waiting::Sync { done, .. } = waiting {
                    *done = false;
                }
            }
        }
        self.find_deadline();
    }

    /// Marks the connection of a session as stale if `id` is a later reconnect than its own.
    pub(crate) fn session_moved(&mut self, session: SessionId, id: MoveId) {
        let conn = self.by_session.get(&session);
        if let Some(conn) = conn.and_then(|conn| self.conns.get_mut(conn)) {
            conn.moved |= conn.move_id < Some(id);
        }
    }

    /// The leader has made a connection the owner of its session, by the move `move_id`.
    pub(crate) fn revalidated(&mut self, id: ConnId, move_id: Option<MoveId>) {
        if let Some(conn) = self.conns.get_mut(&id) {
            (conn.move_id, conn.moved) = (move_id, false);
        }
    }

    /// Discards the lease renewal in flight, whose leader is gone.
    pub(crate) fn abort_renewal(&mut self) {
        self.renewals.abort();
    }

    /// Reads are served without a leader: held clients that asked for that come back for it. Those with
    /// ephemeral nodes would not be let in, and wait on.
    pub(crate) fn close_those_content_to_read(&mut self, db: &Database, out: &mut Outputs) {
        let why = "this server is in read-only mode, and the client can reconnect to read";
        let may_read = |conn: &Conn| db.ephemerals_of(conn.session).next().is_none();
        self.close_where(
            |conn| conn.suspended.is_some() && conn.read_only == Some(true) && may_read(conn),
            why,
            out,
        );
    }

    /// A leader is found: connections that began without one end.
    pub(crate) fn close_visitors(&mut self, out: &mut Outputs) {
        let why = "this server has found a leader, so read-only mode ended";
        self.close_where(|conn| conn.suspended.is_none(), why, out);
    }

    fn close_where(&mut self, which: impl Fn(&Conn) -> bool, why: &'static str, out: &mut Outputs) {
        for id in self.ids_where(|_, conn| which(conn)) {
            self.close(id, why, out);
        }
    }

    /// The connections that are so: collected, because what is done with them changes the table.
    fn ids_where(&self, which: impl Fn(ConnId, &Conn) -> bool) -> Vec<ConnId> {
        let found = self.conns.iter().filter(|(id, conn)| which(**id, conn));
        found.map(|(id, _)| *id).collect()
    }

    fn find_deadline(&mut self) {
        self.hold_until = self.conns.values().filter_map(|c| c.suspended).min();
    }

    /// Whether connections are held at all.
    pub(crate) fn can_hold(&self) -> bool {
        self.hold.time_max_ms != 0
    }

    /// Whether a write is under way that a held connection waits for.
    pub(crate) fn waits_for_writes(&self) -> bool {
        let mut held = self.conns.values().filter(|conn| conn.suspended.is_some());
        held.any(Conn::writes_under_way)
    }

    /// When the first suspended connection closes.
    pub(crate) fn hold_deadline(&self) -> Option<Mono> {
        self.hold_until
    }

    /// Closes the connections that were suspended for too long.
    pub(crate) fn close_overdue(&mut self, now: Mono, out: &mut Outputs) {
        if self.hold_until.is_none_or(|at| at > now) {
            return;
        }
        for id in self.ids_where(|_, conn| conn.suspended.is_some_and(|at| at <= now)) {
            self.end_hold(id, HoldEnd::Time, out);
        }
        self.find_deadline();
    }

    /// Closes a suspended connection.
    pub(super) fn end_hold(&mut self, id: ConnId, why: HoldEnd, out: &mut Outputs) {
        out.push(Output::Event(PeerEvent::HoldEnded { why }));
        self.close(id, why.reason(), out);
    }

    /// Whether frames of this connection have to wait for a leader.
    pub(crate) fn is_suspended(&self, id: ConnId) -> bool {
        self.conns.get(&id).is_some_and(|c| c.suspended.is_some())
    }

    /// A frame of a suspended connection.
    pub(crate) fn keep(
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
        if conn.open && is_ping(&frame) {
            let frame = Response::Empty.encode(PING_XID, db.last_applied().to_wire());
            self.send(db, id, FrameKind::PingReply, frame, out);
            return;
        }
        self.held.push(&mut conn.held, frame);
        if let Some(why) = self.held.excess(&self.hold) {
            self.end_hold(id, why, out);
        }
    }

    /// Takes frames back that were released too early.
    pub(crate) fn put_back(&mut self, id: ConnId, frames: VecDeque<ClientFrame>) {
        if let Some(conn) = self.conns.get_mut(&id) {
            self.held.put_back(&mut conn.held, frames);
        }
    }

    /// A leader serves: gives the connections that have no session yet, in their order, and what the
    /// others go on with. Where it cannot be known what became of something, the connection closes.
    pub(crate) fn resume(
        &mut self,
        db: &Database,
        guarantees: ResumeGuarantees,
        out: &mut Outputs,
    ) -> (Vec<(Returning, Resume)>, Vec<Released>) {
        self.hold_until = None;
        let mut unsettled = Vec::new();
        let mut released = Vec::new();
        for id in self.conns.keys().copied().collect::<Vec<_>>() {
            let Some(conn) = self.conns.get_mut(&id) else {
                continue;
            };
            if conn.suspended.take().is_none() {
                continue;
            }
            if !guarantees.writes_resolved && (conn.writes_under_way() || conn.holds_close()) {
                self.end_hold(id, HoldEnd::Unknowable, out);
            } else if conn.open && (conn.moved || !guarantees.moves_known) {
                self.end_hold(id, HoldEnd::Moved, out);
            } else if !conn.open {
                let creating = matches!(conn.queue.front(), Some(Waiting::Connect));
                let how = if creating {
                    Resume::Create
                } else {
                    Resume::Revalidate
                };
                let returning = Returning {
                    conn: id,
                    session: conn.session,
                    timeout_ms: conn.timeout_ms,
                };
                unsettled.push((returning, how));
                self.begin_lease(id);
            } else if db.session_timeout_ms(conn.session).is_none() {
                self.end_hold(id, HoldEnd::SessionGone, out);
            } else {
                self.settle_wrongly(db, id, out);
                self.hears(id);
                self.schedule(db, id);
                if let Some(conn) = self.conns.get_mut(&id) {
                    released.push(conn.resume(id, &mut self.held, out));
                }
            }
        }
        // They are taken from the end.
        released.reverse();
        (unsettled, released)
    }

    /// The whole state was replaced: nobody can tell what came of the writes under way, which events
    /// the watches missed, nor which clients did something elsewhere. With `goes_back` it is older than
    /// what was served. Nobody is served meanwhile, so all connections are held ones.
    pub(crate) fn state_replaced(&mut self, goes_back: bool, out: &mut Outputs) {
        if goes_back || !self.bugs.guesses_after_snapshot() {
            for id in self.conns.keys().copied().collect::<Vec<_>>() {
                self.end_hold(id, HoldEnd::Unknowable, out);
            }
        }
    }

    /// Handles a transaction of the session that its connection does not wait for. If the connection is suspended, its
    /// client has written through another one, or its replies would be out of order.
    pub(super) fn close_if_suspended(&mut self, id: ConnId, out: &mut Outputs) {
        if self.is_suspended(id) {
            self.end_hold(id, HoldEnd::Unknowable, out);
        }
    }
}

/// What has to be asked again of something that waits.
fn again(id: ConnId, conn: &Conn, waiting: &Waiting) -> Option<Submission> {
    let identities = if let Waiting::Write { kept, .. } = waiting {
        &kept.identities
    } else {
        &conn.identities
    };
    let (xid, what) = match waiting {
        Waiting::Write { xid, kept } => {
            let (op, body) = (kept.op, kept.body.clone());
            let what = match Request::decode(op, body.clone(), body.len()) {
                Ok(Some(request)) => Submitted::Write(request, body),
                _ => Submitted::Undecodable(op, body),
            };
            (*xid, what)
        }
        Waiting::Close { xid } => (*xid, Submitted::Close),
        Waiting::Sync {
            xid,
            body,
            done: false,
            ..
        } => (*xid, Submitted::Sync(body.clone())),
        Waiting::Connect
        | Waiting::CloseLocal { .. }
        | Waiting::Sync { .. }
        | Waiting::Read { .. }
        | Waiting::Error { .. }
        | Waiting::MultiReadError { .. }
        | Waiting::Known(_)
        | Waiting::Last { .. } => return None,
    };
    Some(Submission {
        conn: id,
        session: conn.session,
        xid,
        auth: identities.clone(),
        what,
    })
}
