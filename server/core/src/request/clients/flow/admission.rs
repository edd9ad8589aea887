//! Decides when a frame that the shell has asked about may be read or passed on. Until then, its socket is not read.
//!
//! An upload that has delivered its first piece reserves the rest, for as long as further pieces follow quickly.
//! Without that, all uploads that wait for a slow disk would start together, and reach the limit for charges.

use std::collections::BTreeSet;

use super::{Flow, report};
use crate::io::{ConnId, Output, Outputs};
use crate::request::clients::Clients;
use crate::request::clients::account::{Account, Ask, IN_PROGRESS_MAX, Incoming};
use crate::request::clients::conn::{Conn, KeeperUse};
use crate::socket::{CREDIT_BYTES, ENTRY_BYTES, PROGRESS_BYTES, SocketCommand};
use crate::status::{FlowEvent, Wait};

/// The most requests that one admission lets the shell pass on.
const CREDIT_REQUESTS: u64 = CREDIT_BYTES / ENTRY_BYTES;

type Queue = BTreeSet<(u64, ConnId)>;

/// Returns the queue for a limit that all connections share. The other limits change with the connection's own usage.
pub(super) fn queue([memory, requests]: &mut [Queue; 2], wait: Option<Wait>) -> Option<&mut Queue> {
    match wait? {
        Wait::Memory => Some(memory),
        Wait::Outstanding | Wait::Throttle => Some(requests),
        Wait::Connection | Wait::Backlog => None,
    }
}

impl Flow {
    /// Returns the limit that keeps `frame` from being admitted with `bytes` of memory.
    fn wait_of(&self, conn: &Conn, frame: &Incoming, bytes: u64) -> Option<Wait> {
        let (account, deferred) = (&conn.account, &conn.deferred);
        let (total, own) = (&self.total, &account.usage);
        let covered = if frame.is_complete {
            frame.len
        } else {
            frame.reserved
        };
        let is_pipelined = frame.is_complete && account.unanswered() > 0;
        let is_throttled = |max| frame.is_complete && total.in_progress >= max;
        let backlog =
            deferred.bytes() + u64::from(account.is_behind()) * account.unsent.reply_bytes;
        // Deep pipelines get backpressure instead of resets, but late, because kazoo reads nothing while it sends. This is the
        // dynamic threshold of a shared buffer: one pipeline gets 3/4 of the limit for charges, and many together 7/8.
        let unused = (self.charges_max / 8 * 7).saturating_sub(total.deferred_bytes);
        if backlog > unused.saturating_mul(6) {
            Some(Wait::Backlog)
        } else if bytes > covered + CREDIT_BYTES
            && total.request_bytes - frame.reserved >= self.requests_max
        {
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

    /// Records that the shell asks for `bytes`. [`Clients::settle_flow`] answers.
    fn ask<'a>(&mut self, account: &'a mut Account, bytes: u64, reserves: u64) -> &'a mut Incoming {
        self.next_ticket += 1;
        let frame = account.incoming.get_or_insert(Incoming {
            ticket: self.next_ticket,
            ..Incoming::default()
        });
        assert!(frame.ask.is_none(), "a socket asks before its admission");
        frame.ask = Some(Ask {
            bytes,
            reserves,
            ..Ask::default()
        });
        frame
    }
}

impl Clients {
    pub(super) fn ask_for_upload(
        &mut self,
        id: ConnId,
        len: u64,
        received: u64,
        out: &mut Outputs,
    ) {
        let Some(conn) = self.conns.get_mut(&id) else {
            return;
        };
        let others_large_bytes =
            self.flow.total.large_bytes - conn.account.incoming.map_or(0, |f| f.large_bytes);
        let missing = len.saturating_sub(received);
        let reserves = match conn.account.incoming {
            Some(_) => missing,
            None => missing.min(PROGRESS_BYTES as u64),
        };
        let frame = self.flow.ask(&mut conn.account, missing, reserves);
        (frame.len, frame.received) = (len, received);
        // ClickHouse would lose its session with the connection.
        if let Some((threshold, max)) = self.flow.limits.large
            && conn.keeper < KeeperUse::Reads
            && len > threshold
        {
            if others_large_bytes + len > max {
                report(FlowEvent::LargeRequestRejected, out);
                let why = "its request would exceed largeRequestMaxBytes, together with those in progress";
                return self.close(id, why, out);
            }
            frame.large_bytes = len;
        }
        self.flow.update(id, conn, self.now);
    }

    pub(super) fn ask_for_frame(&mut self, id: ConnId, bytes: u64) {
        if let Some(conn) = self.conns.get_mut(&id) {
            self.flow.ask(&mut conn.account, bytes, bytes).is_complete = true;
            self.flow.update(id, conn, self.now);
        }
    }

    /// Admits the connection's ask, or records why it waits. Returns false if that has not changed.
    fn examine(&mut self, id: ConnId, out: &mut Outputs) -> bool {
        let Some(conn) = self.conns.get_mut(&id) else {
            return false;
        };
        let Some((mut frame, mut ask)) = conn.account.incoming.zip(conn.account.ask()) else {
            return false;
        };
        let wait = self.flow.wait_of(conn, &frame, ask.bytes);
        if wait.is_some() && wait == ask.wait {
            return false;
        }
        if let Some(queue) = queue(&mut self.flow.queues, ask.wait) {
            queue.remove(&(frame.ticket, id));
        }
        if let Some(queue) = queue(&mut self.flow.queues, wait) {
            queue.insert((frame.ticket, id));
        }
        let tell = |command| Output::ClientSocket { conn: id, command };
        match wait {
            None => {
                (frame.reserved, frame.admitted_at) = (ask.reserves, self.now);
                out.push(tell(SocketCommand::Admit));
            }
            Some(Wait::Throttle) if std::mem::replace(&mut ask.was_throttled, true) => {}
            Some(wait) => {
                report(FlowEvent::Waits(wait), out);
                out.extend((wait == Wait::Throttle).then(|| tell(SocketCommand::Throttled)));
            }
        }
        frame.ask = wait.map(|_| Ask { wait, ..ask });
        conn.account.incoming = Some(frame);
        self.flow.update(id, conn, self.now);
        true
    }

    /// Ends an input: enforces the limit for charges, and admits the frames that have room now, oldest first.
    pub(crate) fn settle_flow(&mut self, out: &mut Outputs) {
        if self.flow.attended.is_empty() {
            return;
        }
        self.enforce_limit(out);
        for index in 0..self.flow.queues.len() {
            while let Some(&(_, id)) = self.flow.queues.get(index).and_then(BTreeSet::first)
                && self.examine(id, out)
            {}
        }
        while let Some(id) = self.flow.changed.pop() {
            self.examine(id, out);
        }
    }
}
