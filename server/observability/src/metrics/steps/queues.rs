//! Tracks unanswered requests for the metrics, in one FIFO queue per connection that mirrors the core's queue.

use std::collections::VecDeque;
use std::time::Duration;

use foldhash::HashMap;
use zk_core::{ClientFrame, ConnId};
use zk_wire::client::OpCode;

/// A connection's queue frees its buffer on becoming empty if its capacity exceeds this many requests.
const RETAINED_CAPACITY_MAX: usize = 16;

/// Classifies a request by what it has to wait for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RequestClass {
    /// A request that waits only for earlier requests on its connection.
    Read,
    /// A ping, whose reply the core delays on purpose to batch the renewals of leases.
    Ping,
    /// A request that waits for the leader: a write, a `sync` or a connect request.
    Write,
    /// A `closeSession` request, which waits for the leader and is the last request on its connection.
    Close,
}

impl RequestClass {
    /// Classifies the request in `frame`.
    pub(super) fn from_frame(frame: &ClientFrame) -> Self {
        let op = match frame {
            ClientFrame::Request { request, .. } => request.op(),
            ClientFrame::Undecodable { op, .. } => *op,
            ClientFrame::WritesInMultiRead { .. }
            | ClientFrame::Unimplemented { .. }
            | ClientFrame::Sasl { .. }
            | ClientFrame::Oversized { .. }
            | ClientFrame::Throttled { .. } => return Self::Read,
        };
        if op == OpCode::CloseSession {
            Self::Close
        } else if op == OpCode::Ping {
            Self::Ping
        } else if op.is_write() || op == OpCode::Sync {
            Self::Write
        } else {
            Self::Read
        }
    }
}

#[derive(Debug)]
struct QueuedRequest {
    class: RequestClass,
    since: Duration,
}

/// Measurements of a request, taken when it is answered.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ReplyStats {
    pub(super) class: RequestClass,
    /// Time from when the core received the request until the reply.
    pub(super) took: Duration,
    /// Number of pending requests on the connection, including the one being answered.
    pub(super) queue_len: u64,
    /// Number of connections that had pending requests.
    pub(super) pending_connections: u64,
}

/// The unanswered requests of all client connections.
#[derive(Debug, Default)]
pub(super) struct RequestQueues {
    by_connection: HashMap<ConnId, VecDeque<QueuedRequest>>,
    non_empty: u64,
    /// Number of pending reads on all connections.
    pub(super) reads: u64,
    /// Number of pending requests other than reads on all connections.
    pub(super) writes: u64,
}

impl RequestQueues {
    fn count(&mut self, asks: RequestClass) -> &mut u64 {
        match asks {
            RequestClass::Read | RequestClass::Ping => &mut self.reads,
            RequestClass::Write | RequestClass::Close => &mut self.writes,
        }
    }

    /// Appends a request that the core has received to the queue of `conn`.
    pub(super) fn push(&mut self, conn: ConnId, asks: RequestClass, now: Duration) {
        let line = self.by_connection.entry(conn).or_default();
        self.non_empty += u64::from(line.is_empty());
        line.push_back(QueuedRequest {
            class: asks,
            since: now,
        });
        *self.count(asks) += 1;
    }

    /// Returns the number of pending requests on `conn`.
    pub(super) fn len(&self, conn: ConnId) -> u64 {
        self.by_connection
            .get(&conn)
            .map_or(0, |line| line.len() as u64)
    }

    /// Removes the oldest pending request of `conn` and returns its measurements, or `None` if none is pending.
    pub(super) fn pop(&mut self, conn: ConnId, now: Duration) -> Option<ReplyStats> {
        let line = self.by_connection.get_mut(&conn)?;
        let line_len = line.len() as u64;
        let QueuedRequest { class: asks, since } = line.pop_front()?;
        let lines = self.non_empty;
        if line.is_empty() {
            self.non_empty -= 1;
            if line.capacity() > RETAINED_CAPACITY_MAX {
                *line = VecDeque::new();
            }
        }
        *self.count(asks) -= 1;
        Some(ReplyStats {
            class: asks,
            took: now.saturating_sub(since),
            queue_len: line_len,
            pending_connections: lines,
        })
    }

    /// Removes the queue of a closed connection. Returns the number of its unanswered requests, excluding
    /// `closeSession`.
    pub(super) fn remove(&mut self, conn: ConnId) -> u64 {
        let line = self.by_connection.remove(&conn).unwrap_or_default();
        self.non_empty -= u64::from(!line.is_empty());
        for waits in &line {
            *self.count(waits.class) -= 1;
        }
        let unheard = line
            .iter()
            .filter(|waits| waits.class != RequestClass::Close);
        unheard.count() as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn queue_counts_return_to_zero_after_replies_or_connection_removal() {
        let ms = Duration::from_millis;
        let mut lines = RequestQueues::default();
        let (a, b) = (ConnId(1), ConnId(2));
        lines.push(a, RequestClass::Write, ms(1));
        lines.push(a, RequestClass::Read, ms(2));
        lines.push(b, RequestClass::Read, ms(3));
        lines.push(b, RequestClass::Close, ms(3));
        assert_eq!((lines.len(a), lines.reads, lines.writes), (2, 2, 2));
        let first = ReplyStats {
            class: RequestClass::Write,
            took: ms(9),
            queue_len: 2,
            pending_connections: 2,
        };
        assert_eq!(lines.pop(a, ms(10)), Some(first));
        assert_eq!(lines.remove(b), 1, "the end of a session outlives it");
        let second = lines.pop(a, ms(10)).unwrap();
        assert_eq!(
            (second.class, second.pending_connections),
            (RequestClass::Read, 1)
        );
        assert_eq!(lines.pop(a, ms(10)), None);
        assert_eq!((lines.non_empty, lines.reads, lines.writes), (0, 0, 0));
        assert_eq!(lines.remove(a), 0);
    }
}
