//! Flow control: decides for each client connection when its socket is read, when its reads run, and when it is closed
//! for its use of memory. `socket.rs` is the contract with the shell.
//!
//! Each connection is charged for the bytes that it keeps alive (`account.rs`). Requests and replies have separate
//! budgets, because answering a request frees the one and needs the other.
//!
//! - **Reads run** while the connection's unsent bytes are within its window, and expensive ones while the reply budget has
//!   room. Otherwise its requests are *parked*: they wait for a client to read, and do not count as in progress.
//! - **The socket is read** unless too many requests are in progress or parked, or their memory is short
//!   (`flow/admission.rs`).
//! - **A stalled client gets more room,** because some clients read nothing while they send. If its socket is not read for
//!   memory, its window opens, and then it may park more requests, each up to three quarters of the budget.
//! - **Connections are reset** if a budget stays full and a request needs it: first stalled clients, then those that use the
//!   most memory (`flow/eviction.rs`).
//! - **The session stays alive** while the socket waits for the server, and while the client reads its replies.
//! - **Writes to the socket pause** while the session's lease does not permit sending (`lease.rs`).
//!
//! Not covered: the order among requests that may run (`fairness.rs`), and the time without a leader (`backlog.rs`).

mod admission;
mod eviction;

use std::collections::BTreeSet;

use super::account::{Account, Usage};
use super::conn::Conn;
use super::deferred::Lane;
use super::{Clients, FrameKind};
use crate::config::{ClientLimits, FlowLimits};
use crate::db::Database;
use crate::io::{ClientFrame, ConnId, Output, Outputs};
use crate::reply_frame::ReplyFrame;
use crate::socket::{SocketCommand, SocketEvent, Unsent};
use crate::status::{FlowEvent, PeerEvent, Wait};
use crate::time::Mono;

/// Maximum number of requests in progress on one connection: enough to keep a client busy across a group commit.
pub(super) const IN_PROGRESS_MAX: u64 = 256;

/// Interval of the check of all connections that wait, for the server or for their clients.
const CHECK_MS: u64 = 50;

/// A client that has made no progress for this long is *stalled*.
const STALL_MS: u64 = 1000;

/// Maximum number of shared values in the queue of a stalled client. Each report and each check visits all of them.
const VALUES_MAX: usize = 4096;

/// The part of a budget that stalled clients may take, so that the rest still turns over.
fn stalled_share(budget: u64) -> u64 {
    budget / 4 * 3
}

/// The flow control state that all connections share.
#[derive(Debug)]
pub(super) struct Flow {
    limits: FlowLimits,
    /// The budgets for requests and for replies, which memory pressure lowers.
    requests_max: u64,
    replies_max: u64,
    total: Usage,
    /// The connections that wait for memory, and those that wait for a request to finish, each in order of arrival.
    queues: [BTreeSet<(u64, ConnId)>; 2],
    next_ticket: u64,
    /// The connections with an ask whose usage has changed during the current input.
    changed: Vec<ConnId>,
    /// The connections that are behind, are uploading, or have an ask or parked requests.
    attended: BTreeSet<ConnId>,
    check_at: Option<Mono>,
    /// Advances by `CHECK_MS` at each check, so that a pause of this process counts against no client.
    clock_ms: u64,
    /// Since when each budget has been full, by `clock_ms`.
    requests_full_since: Option<u64>,
    replies_full_since: Option<u64>,
}

impl Flow {
    pub(super) fn new(limits: &ClientLimits) -> Self {
        Self {
            limits: limits.flow,
            requests_max: limits.flow.requests_bytes,
            replies_max: limits.replies_bytes,
            total: Usage::default(),
            queues: Default::default(),
            next_ticket: 0,
            changed: Vec::new(),
            attended: BTreeSet::new(),
            check_at: None,
            clock_ms: 0,
            requests_full_since: None,
            replies_full_since: None,
        }
    }

    fn are_replies_full(&self) -> bool {
        self.total.reply_bytes >= self.replies_max
    }

    /// Whether the reply budget has room for a request of the class `lane`. A shared value does not wait for copies.
    pub(super) fn has_room(&self, lane: Lane) -> bool {
        match lane {
            Lane::ExpensiveRead => !self.are_replies_full(),
            Lane::ValueRead => self.total.replaced_bytes < self.replies_max,
            Lane::CheapRead | Lane::CheapWrite | Lane::ExpensiveWrite => true,
        }
    }

    pub(super) fn parked_requests(&self) -> u64 {
        self.total.parked
    }

    fn is_window_full(&self, account: &Account) -> bool {
        account.is_behind()
            && (account.unsent.bytes >= self.limits.window_bytes || self.are_replies_full())
    }

    /// Whether the connection's next read may run.
    pub(super) fn may_read(&self, account: &Account) -> bool {
        let wait = account.ask.and_then(|ask| ask.wait);
        !self.is_window_full(account)
            || matches!(wait, Some(Wait::Parked | Wait::Memory))
                && self.is_stalled(account)
                && self.may_exceed_window(account)
    }

    fn is_stalled(&self, account: &Account) -> bool {
        self.clock_ms - account.progress_at_ms > STALL_MS
    }

    fn may_exceed_window(&self, account: &Account) -> bool {
        self.total.reply_bytes < stalled_share(self.replies_max)
            && account.unsent.values.len() < VALUES_MAX
    }

    /// Brings the sums up to date after a change of the connection.
    pub(super) fn update(&mut self, id: ConnId, conn: &mut Conn, now: Mono) {
        let account = &mut conn.account;
        let is_parked = conn.deferred.is_read_next()
            && (self.is_window_full(account)
                || conn.deferred.lane.is_some_and(|lane| !self.has_room(lane)));
        let parked = if is_parked {
            conn.deferred.frames.len()
        } else {
            0
        };
        let usage = account.measure(parked as u64, IN_PROGRESS_MAX);
        self.total
            .replace(std::mem::replace(&mut account.usage, usage), usage);
        if account.ask.is_some() && self.changed.last() != Some(&id) {
            self.changed.push(id);
        }
        let is_attended =
            account.is_behind() || account.ask.is_some() || account.is_uploading() || is_parked;
        match (
            is_attended,
            std::mem::replace(&mut account.is_attended, is_attended),
        ) {
            (true, false) => {
                self.attended.insert(id);
                self.check_at.get_or_insert(now.plus(CHECK_MS));
            }
            (false, true) => drop(self.attended.remove(&id)),
            (true, true) | (false, false) => {}
        }
    }

    /// Charges a request that has arrived. `None` stands for the connect request.
    pub(super) fn received(
        &mut self,
        id: ConnId,
        conn: &mut Conn,
        frame: Option<&ClientFrame>,
        now: Mono,
    ) {
        conn.account.add_request(frame);
        self.update(id, conn, now);
    }

    /// Outputs a frame, and charges it to its connection.
    pub(super) fn emit(
        &mut self,
        id: ConnId,
        conn: &mut Conn,
        frame: ReplyFrame,
        now: Mono,
        out: &mut Outputs,
    ) {
        let account = &mut conn.account;
        account.begin_wait(self.clock_ms);
        account.unsent.add(&frame);
        if frame.is_event() {
            account.trailing_event_bytes += frame.wire_bytes();
        } else {
            account.trailing_event_bytes = 0;
            account.remove_request();
        }
        self.update(id, conn, now);
        out.push(Output::ToClient { conn: id, frame });
    }

    /// Releases all that is charged to a closed connection.
    pub(super) fn forget(&mut self, id: ConnId, account: &Account) {
        self.total.replace(account.usage, Usage::default());
        self.attended.remove(&id);
        if let Some(ask) = account.ask
            && let Some(queue) = self.queue(ask.wait)
        {
            queue.remove(&(ask.ticket, id));
        }
    }
}

fn report(event: FlowEvent, out: &mut Outputs) {
    out.push(Output::Event(PeerEvent::Flow(event)));
}

impl Clients {
    /// Whether `globalOutstandingLimit` is reached.
    pub(crate) fn is_saturated(&self) -> bool {
        self.flow.total.in_progress >= self.flow.limits.outstanding
    }

    /// Lowers both budgets to `bytes`, or restores them.
    pub(crate) fn set_free_memory(&mut self, bytes: u64) {
        self.flow.requests_max = self.limits.flow.requests_bytes.min(bytes);
        self.flow.replies_max = self.limits.replies_bytes.min(bytes);
    }

    /// Charges a frame that has just arrived.
    pub(crate) fn charge(&mut self, id: ConnId, frame: &ClientFrame) {
        if let Some(conn) = self.conns.get_mut(&id) {
            self.flow.received(id, conn, Some(frame), self.now);
        }
    }

    /// Handles a report on a socket. Returns true if it shows that the client is alive.
    pub(crate) fn socket_event(
        &mut self,
        db: &Database,
        id: ConnId,
        event: SocketEvent,
        out: &mut Outputs,
    ) -> bool {
        match event {
            SocketEvent::Announced(len) => self.ask(id, len, false, out),
            SocketEvent::Received(bytes) => self.ask(id, bytes, true, out),
            SocketEvent::Receiving => {
                if let Some(conn) = self.conns.get_mut(&id) {
                    conn.account.progress_at_ms = self.flow.clock_ms;
                }
            }
            SocketEvent::Unsent(unsent) => return self.replace_unsent(db, id, unsent, out),
        }
        true
    }

    /// Replaces the estimate of a send queue by the shell's report. Returns true if that counts as a ping.
    /// Reading notifications counts only while no ping can arrive, because the kernel of a frozen client accepts megabytes.
    fn replace_unsent(
        &mut self,
        db: &Database,
        id: ConnId,
        unsent: Unsent,
        out: &mut Outputs,
    ) -> bool {
        let Some(conn) = self.conns.get_mut(&id) else {
            return false;
        };
        let account = &mut conn.account;
        let has_progressed = unsent.bytes < account.unsent.bytes;
        let is_alive = has_progressed
            && (account.ask.is_some() || account.unsent.bytes > account.trailing_event_bytes);
        if has_progressed || !account.is_behind() {
            account.progress_at_ms = self.flow.clock_ms;
        }
        if unsent.values.is_empty() {
            account.replaced_bytes = 0;
        }
        account.trailing_event_bytes = account.trailing_event_bytes.min(unsent.bytes);
        account.unsent = unsent;
        self.flow.update(id, conn, self.now);
        self.pause_writes_without_lease(db, id, out);
        self.drain(db, id, out);
        is_alive
    }

    /// Pauses the writes of a backlog to its socket while the lease does not permit sending, and resumes them otherwise.
    pub(super) fn pause_writes_without_lease(
        &mut self,
        db: &Database,
        id: ConnId,
        out: &mut Outputs,
    ) {
        let is_behind = self
            .conns
            .get(&id)
            .is_some_and(|conn| conn.account.is_behind());
        let is_paused = is_behind && !self.may_send(db, id, FrameKind::Notification);
        if let Some(conn) = self.conns.get_mut(&id)
            && std::mem::replace(&mut conn.account.are_writes_paused, is_paused) != is_paused
        {
            let command = SocketCommand::PauseWrites(is_paused);
            out.push(Output::ClientSocket { conn: id, command });
        }
    }

    /// Returns the time of the next [`Clients::check_flow`].
    pub(crate) fn flow_deadline(&self) -> Option<Mono> {
        self.flow.check_at
    }

    /// Runs the periodic check if it is due. Returns the connections whose sockets wait for the server: the caller
    /// keeps their sessions alive.
    pub(crate) fn check_flow(&mut self, db: &Database, out: &mut Outputs) -> Vec<ConnId> {
        if self.flow.check_at.take_if(|at| *at <= self.now).is_none() {
            return Vec::new();
        }
        self.flow.clock_ms += CHECK_MS;
        self.charge_replaced_values(db);
        for id in self.scheduler.waiting_for_memory(&self.flow) {
            if let Some(conn) = self.conns.get_mut(&id) {
                self.flow.update(id, conn, self.now);
            }
        }
        let mut unread = Vec::new();
        for id in self.flow.attended.clone() {
            let Some(conn) = self.conns.get_mut(&id) else {
                continue;
            };
            // A client that is behind must show progress to have more of its parked requests read.
            let waits_for_client = |wait| wait == Some(Wait::Parked) && conn.account.is_behind();
            let ask = conn.account.ask.filter(|ask| !waits_for_client(ask.wait));
            unread.extend(ask.map(|_| id));
            if conn.account.are_writes_paused {
                conn.account.progress_at_ms = self.flow.clock_ms;
                self.pause_writes_without_lease(db, id, out);
            }
            self.schedule(db, id);
        }
        self.evict(db, out);
        self.flow.check_at = (!self.flow.attended.is_empty()).then(|| self.now.plus(CHECK_MS));
        unread
    }
}
