//! Fair scheduling between connections, so that an expensive client slows down mostly itself.
//!
//! A cheap request is executed when it arrives. An expensive one (`request/cost.rs`) is deferred, along with all later
//! requests of its connection. Each tick executes deferred requests within a budget, so a cheap request waits for about
//! one expensive one. Connections take turns by self-clocked fair queueing: the next request is the one that would
//! finish first if all connections had equal shares.
//!
//! Writes also need room in the write window, which limits the cost of the writes that this server has submitted but
//! not yet applied. The window provides backpressure when the leader is slow, and limits the expensive work that can be
//! queued ahead of a cheap write on any server. Each class has a share that the other cannot use up, so neither starves.
//!
//! Reads wait while the connection's unsent replies fill its send window (`flow.rs`), except those that would need more
//! memory waiting than answered.

use std::collections::{BTreeSet, VecDeque};

use zk_wire::client::Request;
use zk_wire::client::keeper::{Batch, KeeperRead, ReadKind};
use zk_wire::txn::TxnHeader;
use zk_wire::{SessionId, Xid};

use super::Clients;
use super::account::{self, WINDOW_EXPENSIVE};
use super::conn::Conn;
use super::deferred::{Deferred, Lane, memory_of, needs_transaction};
use super::flow::Flow;
use super::large_read::IN_PROGRESS_MAX;
use super::lease::Lease;
use super::submission::{Submission, SubmissionKind};
use crate::config::AuthSettings;
use crate::db::Database;
use crate::io::{ClientFrame, ConnId, Outputs};
use crate::request::auth;
use crate::request::cost::{CHEAP_MAX, Estimator, identities_bytes, locked_cost_max};

/// A cheap write is submitted only while the total cost of the writes in flight is below this limit. Expensive writes
/// alone cannot reach it.
const WINDOW_CHEAP: u64 = 4 * WINDOW_EXPENSIVE;

/// The write window: the writes that this server has submitted but not yet applied, including those of closed
/// connections.
#[derive(Debug, Default)]
struct Window {
    /// Session, xid and cost of each write in flight, in the order in which the leader proposes them.
    writes: VecDeque<(SessionId, Xid, u64)>,
    /// Invariant: the sum of the costs in `writes`.
    cost: u64,
    /// Invariant: the part of `cost` that is due to expensive writes.
    expensive_cost: u64,
}

impl Window {
    fn release(&mut self, cost: u64) {
        self.cost -= cost;
        self.expensive_cost -= expensive_part(cost);
    }

    fn has_room(&self, cost: u64) -> bool {
        match cost <= CHEAP_MAX {
            true => self.cost < WINDOW_CHEAP,
            false => self.expensive_cost < WINDOW_EXPENSIVE,
        }
    }
}

fn expensive_part(cost: u64) -> u64 {
    if cost <= CHEAP_MAX { 0 } else { cost }
}

/// Whether a frame reads the data of one znode.
fn is_get_data(frame: &ClientFrame) -> bool {
    let ClientFrame::Request { request, .. } = frame else {
        return false;
    };
    matches!(
        request,
        Request::GetData { .. }
            | Request::KeeperRead(Batch::One(KeeperRead {
                kind: ReadKind::GetData,
                ..
            }))
    )
}

const LANES: [Lane; 5] = [
    Lane::CheapWrite,
    Lane::ExpensiveWrite,
    Lane::ExpensiveRead,
    Lane::ValueRead,
    Lane::CheapRead,
];

/// A fair-queueing scheduler for the deferred requests of all connections.
#[derive(Debug, Default)]
pub(super) struct Scheduler {
    /// One queue of connections per request class (`Lane`), ordered by the virtual finish time of their next request.
    lanes: [BTreeSet<(u64, ConnId)>; LANES.len()],
    /// The highest virtual finish time of any request dequeued so far.
    virtual_time: u64,
    window: Window,
}

impl Scheduler {
    fn lane(&mut self, lane: Lane) -> &mut BTreeSet<(u64, ConnId)> {
        let [
            cheap_write,
            expensive_write,
            expensive_read,
            value_read,
            cheap_read,
        ] = &mut self.lanes;
        match lane {
            Lane::CheapWrite => cheap_write,
            Lane::ExpensiveWrite => expensive_write,
            Lane::ExpensiveRead => expensive_read,
            Lane::ValueRead => value_read,
            Lane::CheapRead => cheap_read,
        }
    }

    /// Removes a connection from its scheduler queue, if it is in one.
    pub(super) fn unschedule(&mut self, id: ConnId, deferred: &mut Deferred) {
        if let Some(lane) = deferred.lane.take() {
            self.lane(lane).remove(&(deferred.finish, id));
        }
    }
}

impl Conn {
    pub(super) fn estimator<'a>(
        &'a self,
        db: &'a Database,
        settings: &'a AuthSettings,
    ) -> Estimator<'a> {
        Estimator {
            db,
            session: self.session,
            identities: &self.identities,
            settings,
        }
    }

    fn classify(&self, db: &Database, settings: &AuthSettings, frame: &ClientFrame) -> (Lane, u64) {
        let (op, cost) = match frame {
            ClientFrame::Request { request, .. } => {
                (request.op(), self.estimator(db, settings).cost(request))
            }
            ClientFrame::Undecodable { op, body, .. } => {
                (*op, body.len() as u64 + identities_bytes(&*self.identities))
            }
            ClientFrame::WritesInMultiRead { .. }
            | ClientFrame::Unimplemented { .. }
            | ClientFrame::Sasl { .. }
            | ClientFrame::Oversized { .. }
            | ClientFrame::Throttled { .. } => return (Lane::CheapRead, 0),
        };
        let lane = match (needs_transaction(op), cost <= CHEAP_MAX) {
            (true, true) => Lane::CheapWrite,
            (true, false) => Lane::ExpensiveWrite,
            (false, false) if is_get_data(frame) => Lane::ValueRead,
            (false, false) => Lane::ExpensiveRead,
            (false, true) => Lane::CheapRead,
        };
        (lane, cost)
    }

    /// Whether the connection may execute a deferred request of the class `lane`. An expensive read must wait until all
    /// earlier requests are answered: if it were queued behind a write, it would bypass the scheduler and run as soon
    /// as that write is applied.
    fn is_ready_for(&self, lane: Lane, is_parked: bool) -> bool {
        self.suspended_until.is_none()
            && self.behind_read.is_none()
            && self.has_room_for_request(lane, is_parked)
            && !self.lease.as_ref().is_some_and(Lease::is_withholding)
            && (!matches!(lane, Lane::ExpensiveRead | Lane::ValueRead) || self.queue.is_empty())
    }

    /// Whether the connection's own limits allow another request of the class `lane`.
    fn has_room_for_request(&self, lane: Lane, is_parked: bool) -> bool {
        (self.queue.len() as u64) < account::IN_PROGRESS_MAX
            && match lane {
                Lane::CheapWrite | Lane::ExpensiveWrite => !self.deferred.is_paused,
                Lane::CheapRead | Lane::ExpensiveRead | Lane::ValueRead => !is_parked,
            }
    }

    /// Whether `frame` must wait for the send window, if it is a read.
    fn parks(
        &self,
        frame: &ClientFrame,
        db: &Database,
        settings: &AuthSettings,
        flow: &Flow,
    ) -> bool {
        self.account.is_window_full(flow.limits.window_bytes)
            && matches!(frame, ClientFrame::Request { request, .. }
                if self.estimator(db, settings).reply_bytes(request) >= memory_of(frame))
    }
}

impl Clients {
    /// Returns the frame if it may be executed now. Otherwise queues it for [`Clients::next_deferred`].
    pub(crate) fn defer(
        &mut self,
        db: &Database,
        id: ConnId,
        frame: ClientFrame,
    ) -> Option<ClientFrame> {
        let conn = self.conns.get_mut(&id)?;
        if conn.deferred.frames().is_empty() && conn.behind_read.is_none() {
            let is_parked = conn.parks(&frame, db, &self.settings, &self.flow);
            match conn.classify(db, &self.settings, &frame) {
                (lane, _) if !conn.has_room_for_request(lane, is_parked) => {}
                (Lane::CheapRead, _) => return Some(frame),
                // Room that has just become free belongs to the writes that wait for it.
                (Lane::CheapWrite, cost)
                    if self.scheduler.window.has_room(cost)
                        && self.scheduler.lane(Lane::CheapWrite).is_empty() =>
                {
                    return Some(frame);
                }
                _ => {}
            }
        }
        conn.deferred.push(frame);
        self.pending_requests += 1;
        self.flow.update(id, conn, self.now);
        if conn.deferred.frames().len() == 1 {
            self.schedule(db, id);
        }
        None
    }

    /// Puts a connection into the scheduler queue for its first deferred request, if it is ready to execute that
    /// request.
    pub(super) fn schedule(&mut self, db: &Database, id: ConnId) {
        let Some(conn) = self.conns.get_mut(&id) else {
            return;
        };
        if conn.deferred.lane.is_none()
            && let Some(frame) = conn.deferred.frames().front()
            && let (lane, cost) = conn.classify(db, &self.settings, frame)
            && conn.is_ready_for(lane, conn.parks(frame, db, &self.settings, &self.flow))
        {
            let deferred = &mut conn.deferred;
            deferred.finish = self.scheduler.virtual_time.max(deferred.finish) + cost;
            deferred.lane = Some(lane);
            self.scheduler.lane(lane).insert((deferred.finish, id));
        }
        if conn.account.is_attended {
            self.flow.update(id, conn, self.now);
        }
    }

    /// Returns the connection with the earliest virtual finish time, and that time. Skips the request classes that are
    /// at their limit of writes in flight or of concurrent large reads.
    fn next_in_line(&self) -> Option<(u64, ConnId)> {
        let window = &self.scheduler.window;
        let open = LANES
            .into_iter()
            .zip(&self.scheduler.lanes)
            .filter(|(lane, _)| match lane {
                Lane::CheapWrite => window.has_room(0),
                Lane::ExpensiveWrite => window.has_room(u64::MAX),
                Lane::ExpensiveRead => self.large_reads < IN_PROGRESS_MAX,
                Lane::ValueRead | Lane::CheapRead => true,
            });
        open.filter_map(|(_, waiting)| waiting.first())
            .min()
            .copied()
    }

    /// Whether the scheduler has a deferred request that can run now.
    pub(crate) fn has_deferred(&self) -> bool {
        self.next_in_line().is_some()
    }

    /// Dequeues the next deferred request, with its cost. The caller must call [`Clients::executed`] afterwards.
    pub(crate) fn next_deferred(&mut self, db: &Database) -> Option<(ConnId, ClientFrame, u64)> {
        loop {
            let (finish, id) = self.next_in_line()?;
            let conn = self
                .conns
                .get_mut(&id)
                .expect("closed connections leave their lanes");
            let lane = conn.deferred.lane;
            self.scheduler.unschedule(id, &mut conn.deferred);
            self.scheduler.virtual_time = self.scheduler.virtual_time.max(finish);
            while conn.closing && conn.deferred.pop().is_some() {
                self.pending_requests -= 1;
            }
            let Some(frame) = conn.deferred.frames().front() else {
                self.flow.update(id, conn, self.now);
                continue;
            };
            // Estimate the cost again: the tree may have changed since the request was scheduled.
            let (now_in, cost) = conn.classify(db, &self.settings, frame);
            if lane != Some(now_in)
                || !conn.is_ready_for(now_in, conn.parks(frame, db, &self.settings, &self.flow))
            {
                self.schedule(db, id);
                continue;
            }
            self.pending_requests -= 1;
            let frame = conn.deferred.pop()?;
            self.flow.update(id, conn, self.now);
            return Some((id, frame, cost));
        }
    }

    /// Starts an expensive read that returns a list (children, ephemerals or multiRead results) outside the core's
    /// lock. Returns any other frame for the caller to execute now.
    pub(crate) fn offload(
        &mut self,
        db: &Database,
        id: ConnId,
        frame: ClientFrame,
        cost: u64,
        out: &mut Outputs,
    ) -> Option<ClientFrame> {
        let is_allowed =
            |conn: &Conn| auth::satisfies_enforced_schemes(&self.settings, &conn.identities);
        if matches!(&frame, ClientFrame::Request { request, .. } if cost > locked_cost_max(request, &self.limits))
            && self.conns.get(&id).is_some_and(is_allowed)
            && let ClientFrame::Request { xid, request, body } = frame
        {
            let request = self.start_large_read(db, (id, xid), request, out)?;
            return Some(ClientFrame::Request { xid, request, body });
        }
        Some(frame)
    }

    /// Schedules a connection's next deferred request, after the previous one has been executed.
    pub(crate) fn executed(&mut self, db: &Database, id: ConnId) {
        self.schedule(db, id);
    }

    /// Adds a submitted write to the write window (this server's writes in flight, whose total cost is capped). A sync
    /// does not count.
    pub(crate) fn enter_window(&mut self, db: &Database, submission: &Submission) {
        let estimator = Estimator {
            db,
            session: submission.session,
            identities: &submission.auth,
            settings: &self.settings,
        };
        let cost = match &submission.kind {
            SubmissionKind::Write(request, _) => estimator.cost(request),
            SubmissionKind::Undecodable(_, body) => {
                body.len() as u64 + identities_bytes(&*submission.auth)
            }
            SubmissionKind::Close => estimator.cost(&Request::CloseSession),
            SubmissionKind::Sync(_) => return,
        };
        let (window, cost) = (&mut self.scheduler.window, cost.min(WINDOW_EXPENSIVE));
        window
            .writes
            .push_back((submission.session, submission.xid, cost));
        window.cost += cost;
        window.expensive_cost += expensive_part(cost);
    }

    /// Removes an applied write from the write window (this server's writes in flight), along with any earlier writes
    /// that the leader has dropped.
    pub(super) fn leave_window(&mut self, header: &TxnHeader) {
        let window = &mut self.scheduler.window;
        // Xid 0 marks a transaction that no client request caused, such as a session expiry.
        let is_from_local_client =
            header.xid != Xid(0) && self.by_session.contains_key(&header.session);
        let mut candidates =
            window
                .writes
                .iter()
                .take(if is_from_local_client { usize::MAX } else { 1 });
        let at = candidates
            .position(|(session, xid, _)| (*session, *xid) == (header.session, header.xid));
        if let Some(at) = at {
            for _ in 0..=at {
                let cost = window.writes.pop_front().map_or(0, |(.., cost)| cost);
                window.release(cost);
            }
        }
    }

    /// Removes a write that will have no transaction from the write window.
    pub(super) fn cancel_in_window(&mut self, session: SessionId, xid: Xid) {
        let window = &mut self.scheduler.window;
        let is_it = |write: &(SessionId, Xid, u64)| (write.0, write.1) == (session, xid);
        if let Some(at) = window.writes.iter().position(is_it)
            && let Some((.., cost)) = window.writes.remove(at)
        {
            window.release(cost);
        }
    }

    /// Empties the write window (the record of this server's writes in flight) after the leader is lost.
    pub(crate) fn reset_window(&mut self) {
        self.scheduler.window = Window::default();
    }
}
