//! Decides when a frame that the shell has asked about may be read or passed on. Until then, its socket is not read.

use std::collections::BTreeSet;

use super::{Flow, IN_PROGRESS_MAX, report, stalled_share};
use crate::db::Database;
use crate::io::{ConnId, Output, Outputs};
use crate::request::clients::Clients;
use crate::request::clients::account::{Account, Ask, Reservation};
use crate::request::clients::conn::KeeperUse;
use crate::socket::{CREDIT_BYTES, ENTRY_BYTES, SocketCommand};
use crate::status::{FlowEvent, Wait};

/// The most requests that one admission lets the shell pass on.
const CREDIT_REQUESTS: u64 = CREDIT_BYTES / ENTRY_BYTES;

/// The memory of parked requests at which a client that reads gets backpressure.
const PARKED_MAX_BYTES: u64 = 16 << 20;

impl Flow {
    /// Returns the memory that a connection with parked requests may take.
    fn parked_max(&self, account: &Account) -> u64 {
        match self.is_stalled(account) && !self.may_exceed_window(account) {
            true => stalled_share(self.requests_max),
            false => PARKED_MAX_BYTES.min(self.requests_max / 4),
        }
    }

    /// Returns the limit that keeps `ask` from being admitted.
    fn wait_of(&self, account: &Account, ask: Ask) -> Option<Wait> {
        let (total, own) = (&self.total, &account.usage);
        // A frame does not wait for its own reservation. So the last frame that got one can always be decoded.
        let others_bytes = total.request_bytes - account.reserved.bytes;
        let is_long = ask.bytes > account.reserved.bytes + CREDIT_BYTES;
        let is_pipelined = ask.is_complete && account.unanswered() > 0;
        let is_throttled = |max| ask.is_complete && total.in_progress >= max;
        if own.parked > 0 && own.request_bytes >= self.parked_max(account) {
            Some(Wait::Parked)
        } else if (is_long || own.parked > 0) && others_bytes >= self.requests_max {
            Some(Wait::Memory)
        } else if is_pipelined && own.in_progress + CREDIT_REQUESTS >= IN_PROGRESS_MAX {
            Some(Wait::Connection)
        } else if self.limits.throttle.is_some_and(is_throttled) {
            Some(Wait::Throttle)
        } else if is_pipelined && total.in_progress >= self.limits.outstanding {
            Some(Wait::Outstanding)
        } else {
            None
        }
    }

    /// Returns the queue for a limit that all connections share. The other limits change only with the connection's own
    /// usage, or are left to the periodic check.
    pub(super) fn queue(&mut self, wait: Option<Wait>) -> Option<&mut BTreeSet<(u64, ConnId)>> {
        let [memory, requests] = &mut self.queues;
        match wait? {
            Wait::Memory => Some(memory),
            Wait::Outstanding | Wait::Throttle => Some(requests),
            Wait::Connection | Wait::Parked => None,
        }
    }
}

impl Clients {
    /// Records that the shell asks about a frame. [`Clients::admit_waiting`] answers.
    pub(super) fn ask(&mut self, id: ConnId, bytes: u64, is_complete: bool, out: &mut Outputs) {
        let Some(conn) = self.conns.get_mut(&id) else {
            return;
        };
        let (flow, account) = (&mut self.flow, &mut conn.account);
        assert!(account.ask.is_none(), "{id:?} asks before its admission");
        // ClickHouse would lose its session with the connection.
        let is_limited = !is_complete && conn.keeper < KeeperUse::Reads;
        if let Some((threshold, max)) = flow.limits.large
            && is_limited
            && bytes > threshold
        {
            if flow.total.large_bytes - account.reserved.large_bytes + bytes > max {
                report(FlowEvent::LargeRequestRejected, out);
                let why = "its request would exceed largeRequestMaxBytes, together with those in progress";
                return self.close(id, why, out);
            }
            account.reserved.large_bytes = bytes;
        }
        flow.next_ticket += 1;
        account.ask = Some(Ask {
            bytes,
            is_complete,
            ticket: flow.next_ticket,
            wait: None,
            was_throttled: false,
        });
        account.begin_wait(flow.clock_ms);
        flow.update(id, conn, self.now);
    }

    /// Admits the connection's ask, or records why it waits. Returns false if that has not changed.
    fn examine(&mut self, db: &Database, id: ConnId, out: &mut Outputs) -> bool {
        let Some(conn) = self.conns.get_mut(&id) else {
            return false;
        };
        let (flow, account) = (&mut self.flow, &mut conn.account);
        let Some(mut ask) = account.ask else {
            return false;
        };
        let wait = flow.wait_of(account, ask);
        if wait.is_some() && wait == ask.wait {
            return false;
        }
        if let Some(queue) = flow.queue(ask.wait) {
            queue.remove(&(ask.ticket, id));
        }
        if let Some(wait) = wait {
            if wait != Wait::Throttle {
                report(FlowEvent::Waits(wait), out);
            } else if !std::mem::replace(&mut ask.was_throttled, true) {
                report(FlowEvent::Waits(wait), out);
                let command = SocketCommand::Throttled;
                out.push(Output::ClientSocket { conn: id, command });
            }
            ask.wait = Some(wait);
            account.ask = Some(ask);
            if let Some(queue) = flow.queue(ask.wait) {
                queue.insert((ask.ticket, id));
            }
        } else {
            account.ask = None;
            account.reserved = Reservation {
                bytes: ask.bytes,
                is_complete: ask.is_complete,
                ..account.reserved
            };
            account.begin_wait(flow.clock_ms);
            let command = SocketCommand::Admit;
            out.push(Output::ClientSocket { conn: id, command });
        }
        flow.update(id, conn, self.now);
        self.schedule(db, id);
        true
    }

    /// Admits the frames for which the current input has made room, oldest first.
    pub(crate) fn admit_waiting(&mut self, db: &Database, out: &mut Outputs) {
        let flow = &mut self.flow;
        if flow.attended.is_empty() {
            (flow.requests_full_since, flow.replies_full_since) = (None, None);
            return;
        }
        let since =
            |is_full: bool, since: Option<u64>| is_full.then(|| since.unwrap_or(flow.clock_ms));
        if flow.are_replies_full() && flow.replies_full_since.is_none() {
            report(FlowEvent::RepliesFull, out);
        }
        (flow.requests_full_since, flow.replies_full_since) = (
            since(
                flow.total.request_bytes >= flow.requests_max,
                flow.requests_full_since,
            ),
            since(flow.are_replies_full(), flow.replies_full_since),
        );
        for index in 0..self.flow.queues.len() {
            while let Some(&(_, id)) = self.flow.queues.get(index).and_then(BTreeSet::first)
                && self.examine(db, id, out)
            {}
        }
        while let Some(id) = self.flow.changed.pop() {
            self.examine(db, id, out);
        }
    }
}
