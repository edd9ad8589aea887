//! Flow control: decides when a client's socket is read and written, and when its connection is reset for its memory.
//! `socket.rs` is the contract with the shell.
//!
//! Memory waits either for the server or for a client (`account.rs`), and each kind has one remedy:
//!
//! - **For the server:** backpressure. Sockets are not read while too much is in progress (`flow/admission.rs`), and
//!   their sessions are renewed meanwhile.
//! - **For a client:** that is the connection's *charge*, and it delays nobody else. Its own reads are *parked* while its
//!   unsent replies fill its window (`fairness.rs`). At the limit for all charges, connections are reset
//!   (`flow/eviction.rs`).
//!
//! Writes to a socket also pause while the session's lease does not permit sending (`lease.rs`).

mod admission;
mod eviction;

use std::collections::BTreeSet;

use super::account::{Account, Ask, Usage};
use super::conn::Conn;
use super::deferred::memory_of;
use super::{Clients, WINDOW_EXPENSIVE};
use crate::config::{ClientLimits, FlowLimits};
use crate::db::Database;
use crate::io::{ClientFrame, ConnId, Output, Outputs};
use crate::reply_frame::ReplyFrame;
use crate::socket::{SocketEvent, Unsent};
use crate::status::{FlowEvent, PeerEvent, Wait};
use crate::time::Mono;

/// Interval of the check of all connections that wait, for the server or for their clients.
const CHECK_MS: u64 = 50;

/// The time for which an upload keeps its reservation without progress.
const RESERVATION_MS: u64 = 100;

/// The limit for all charges, as a multiple of the largest reply.
const CHARGES_FACTOR: u64 = 3;

/// The flow control state that all connections share.
#[derive(Debug, Default)]
pub(super) struct Flow {
    pub(super) limits: FlowLimits,
    /// The limits for `total.request_bytes` and `total.charge`, which memory pressure lowers.
    requests_max: u64,
    charges_max: u64,
    pub(super) total: Usage,
    /// The connections that wait for memory, and those that wait for a request to finish, each in order of arrival.
    queues: [BTreeSet<(u64, ConnId)>; 2],
    next_ticket: u64,
    /// The connections with an ask whose usage has changed during the current input.
    changed: Vec<ConnId>,
    /// The connections that have a charge or an incoming frame.
    attended: BTreeSet<ConnId>,
    pub(super) check_at: Option<Mono>,
}

impl Flow {
    pub(super) fn new(limits: &ClientLimits) -> Self {
        let mut flow = Self::default();
        flow.set_limits(limits, u64::MAX);
        flow
    }

    pub(super) fn set_limits(&mut self, limits: &ClientLimits, free_bytes: u64) {
        self.limits = limits.flow;
        // Requests beyond the write window only wait, and must leave memory for the disk backlog: a learner without it drops out.
        let affordable = (free_bytes / 4).max(WINDOW_EXPENSIVE).min(free_bytes);
        self.requests_max = limits.flow.requests_bytes.min(affordable);
        self.charges_max = (limits.replies_bytes.min(free_bytes)).saturating_mul(CHARGES_FACTOR);
    }

    /// Brings the sums up to date after a change of the connection.
    pub(super) fn update(&mut self, id: ConnId, conn: &mut Conn, now: Mono) {
        let account = &mut conn.account;
        let usage = account.measure(&conn.deferred, self.limits.window_bytes);
        let old = std::mem::replace(&mut account.usage, usage);
        self.total.replace(old, usage);
        let is_attended = usage.charge > 0 || account.incoming.is_some();
        if is_attended {
            if old.charge == 0 {
                account.caught_up_at = now;
            }
            if account.ask().is_some() && self.changed.last() != Some(&id) {
                self.changed.push(id);
            }
            if !account.is_attended {
                self.attended.insert(id);
                self.check_at.get_or_insert(now.plus(CHECK_MS));
            }
        } else if account.is_attended {
            self.attended.remove(&id);
        }
        account.is_attended = is_attended;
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
        conn.account.unsent.add(&frame);
        if !frame.is_event() {
            conn.account.remove_request();
        }
        self.update(id, conn, now);
        out.push(Output::ToClient { conn: id, frame });
    }

    /// Releases all that is charged to a closed connection.
    pub(super) fn forget(&mut self, id: ConnId, account: &Account) {
        self.total.replace(account.usage, Usage::default());
        self.attended.remove(&id);
        if let Some(frame) = account.incoming {
            for queue in &mut self.queues {
                queue.remove(&(frame.ticket, id));
            }
        }
    }

    /// Recomputes the sums and the sets from all connections.
    pub(super) fn check_invariants<'a>(&self, conns: impl Iterator<Item = (&'a ConnId, &'a Conn)>) {
        let (mut total, mut attended) = (Usage::default(), BTreeSet::new());
        let mut queues = <[BTreeSet<_>; 2]>::default();
        for (id, conn) in conns {
            let account = &conn.account;
            let usage = account.measure(&conn.deferred, self.limits.window_bytes);
            assert_eq!(account.usage, usage, "{id:?}");
            total.replace(Usage::default(), usage);
            attended.extend((usage.charge > 0 || account.incoming.is_some()).then_some(*id));
            if let Some(frame) = account.incoming
                && let Some(queue) =
                    admission::queue(&mut queues, frame.ask.and_then(|ask| ask.wait))
            {
                queue.insert((frame.ticket, *id));
            }
        }
        assert_eq!((self.total, &self.queues), (total, &queues));
        assert_eq!(self.attended, attended);
        assert!(total.charge <= self.charges_max, "{total:?}");
    }
}

fn report(event: FlowEvent, out: &mut Outputs) {
    out.push(Output::Event(PeerEvent::Flow(event)));
}

impl Clients {
    /// Charges a frame that has just arrived.
    pub(crate) fn charge(&mut self, id: ConnId, frame: &ClientFrame) {
        if let Some(conn) = self.conns.get_mut(&id) {
            conn.account.add_request(memory_of(frame));
            self.flow.update(id, conn, self.now);
        }
    }

    /// Handles a report on a socket. Returns true if it counts as a ping.
    pub(crate) fn socket_event(
        &mut self,
        db: &Database,
        id: ConnId,
        event: SocketEvent,
        out: &mut Outputs,
    ) -> bool {
        match event {
            SocketEvent::Uploading { len, received } => self.ask_for_upload(id, len, received, out),
            SocketEvent::Received(bytes) => self.ask_for_frame(id, bytes),
            SocketEvent::Unsent(unsent) => return self.replace_unsent(db, id, unsent, out),
        }
        true
    }

    /// Replaces the estimate of a send queue by the shell's report. Returns true if that counts as a ping: the client reads
    /// mostly replies, during which some libraries send nothing, or its pings cannot arrive.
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
        let old = &account.unsent;
        let read = old.bytes.saturating_sub(unsent.bytes);
        let replies_read = old.reply_bytes.saturating_sub(unsent.reply_bytes);
        let is_alive = read > 0 && (replies_read > read / 2 || account.ask().is_some());
        if unsent.values.is_empty() {
            account.replaced_bytes = 0;
        }
        account.unsent = unsent;
        if read > 0 {
            account.read_at = self.now;
            account.owed_bytes = account
                .owed_bytes
                .saturating_sub(read)
                .min(account.unsent.bytes);
            if account.owed_bytes == 0 {
                (account.caught_up_at, account.owed_bytes) = (self.now, account.unsent.bytes);
            }
        }
        self.flow.update(id, conn, self.now);
        self.pause_writes_without_lease(db, id, out);
        self.drain(db, id, out);
        is_alive
    }

    /// Runs the periodic check if it is due. Returns the connections whose sockets wait for the server: the caller
    /// keeps their sessions alive.
    pub(crate) fn check_flow(&mut self, db: &Database, out: &mut Outputs) -> Vec<ConnId> {
        if self.flow.check_at.take_if(|at| *at <= self.now).is_none() {
            return Vec::new();
        }
        self.charge_replaced_values(db);
        let mut unread = Vec::new();
        for id in self.flow.attended.clone() {
            let Some(conn) = self.conns.get_mut(&id) else {
                continue;
            };
            let account = &mut conn.account;
            if let Some(upload) = account.incoming.as_mut().filter(|frame| !frame.is_complete)
                && upload.admitted_at.plus(RESERVATION_MS) <= self.now
            {
                upload.reserved = 0;
            }
            let is_behind = account.is_behind();
            let waits_for_server = |ask: &Ask| ask.wait != Some(Wait::Backlog) || !is_behind;
            unread.extend(account.ask().filter(waits_for_server).map(|_| id));
            if account.are_writes_paused {
                self.pause_writes_without_lease(db, id, out);
            }
            self.schedule(db, id);
            self.reset_if_stopped(id, out);
        }
        self.flow.check_at = (!self.flow.attended.is_empty()).then(|| self.now.plus(CHECK_MS));
        unread
    }
}
