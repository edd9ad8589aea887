//! Tracks unanswered requests for the metrics, in one FIFO queue per connection that mirrors the core's queue.

use std::collections::VecDeque;
use std::time::Duration;

use foldhash::HashMap;
use zk_core::{ClientFrame, ConnId};
use zk_wire::client::OpCode;

/// A connection's queue frees its buffer on becoming empty if its capacity exceeds this many requests.
const KEPT_LEN: usize = 16;

/// Classifies a request by what it has to wait for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Asks {
    /// A request that waits only for earlier requests on its connection.
    Read,
    /// A request that waits for the leader: a write, a `sync` or a connect request.
    Write,
    /// A `closeSession` request, which waits for the leader and is the last request on its connection.
    Close,
}

impl Asks {
    /// Classifies the request in `frame`.
    pub(super) fn by(frame: &ClientFrame) -> Self {
        let op = match frame {
            ClientFrame::Request { request, .. } => request.op(),
            ClientFrame::Undecodable { op, .. } => *op,
            ClientFrame::WritesInMultiRead { .. }
            | ClientFrame::Unimplemented { .. }
            | ClientFrame::Sasl { .. }
            | ClientFrame::Throttled { .. } => return Self::Read,
        };
        if op == OpCode::CloseSession {
            Self::Close
        } else if op.is_write() || op == OpCode::Sync {
            Self::Write
        } else {
            Self::Read
        }
    }
}

#[derive(Debug)]
struct Waits {
    asks: Asks,
    since: Duration,
}

/// Measurements of a request, taken when it is answered.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Answered {
    pub(super) asks: Asks,
    /// Time from when the core received the request until the reply.
    pub(super) took: Duration,
    /// Number of pending requests on the connection, including the one being answered.
    pub(super) line_len: u64,
    /// Number of connections that had pending requests.
    pub(super) lines: u64,
}

/// The unanswered requests of all client connections.
#[derive(Debug, Default)]
pub(super) struct Lines {
    of: HashMap<ConnId, VecDeque<Waits>>,
    busy: u64,
    /// Number of pending reads on all connections.
    pub(super) reads: u64,
    /// Number of pending requests other than reads on all connections.
    pub(super) writes: u64,
}

impl Lines {
    fn count(&mut self, asks: Asks) -> &mut u64 {
        match asks {
            Asks::Read => &mut self.reads,
            Asks::Write | Asks::Close => &mut self.writes,
        }
    }

    /// Appends a request that the core has received to the queue of `conn`.
    pub(super) fn taken(&mut self, conn: ConnId, asks: Asks, now: Duration) {
        let line = self.of.entry(conn).or_default();
        self.busy += u64::from(line.is_empty());
        line.push_back(Waits { asks, since: now });
        *self.count(asks) += 1;
    }

    /// Returns the number of pending requests on `conn`.
    pub(super) fn len(&self, conn: ConnId) -> u64 {
        self.of.get(&conn).map_or(0, |line| line.len() as u64)
    }

    /// Removes the oldest pending request of `conn` and returns its measurements, or `None` if none is pending.
    pub(super) fn answered(&mut self, conn: ConnId, now: Duration) -> Option<Answered> {
        let line = self.of.get_mut(&conn)?;
        let line_len = line.len() as u64;
        let Waits { asks, since } = line.pop_front()?;
        let lines = self.busy;
        if line.is_empty() {
            self.busy -= 1;
            if line.capacity() > KEPT_LEN {
                *line = VecDeque::new();
            }
        }
        *self.count(asks) -= 1;
        Some(Answered {
            asks,
            took: now.saturating_sub(since),
            line_len,
            lines,
        })
    }

    /// Removes the queue of a closed connection. Returns the number of its unanswered requests, excluding
    /// `closeSession`.
    pub(super) fn closed(&mut self, conn: ConnId) -> u64 {
        let line = self.of.remove(&conn).unwrap_or_default();
        self.busy -= u64::from(!line.is_empty());
        for waits in &line {
            *self.count(waits.asks) -= 1;
        }
        let unheard = line.iter().filter(|waits| waits.asks != Asks::Close);
        unheard.count() as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_counted_whichever_way_they_end() {
        let ms = Duration::from_millis;
        let mut lines = Lines::default();
        let (a, b) = (ConnId(1), ConnId(2));
        lines.taken(a, Asks::Write, ms(1));
        lines.taken(a, Asks::Read, ms(2));
        lines.taken(b, Asks::Read, ms(3));
        lines.taken(b, Asks::Close, ms(3));
        assert_eq!((lines.len(a), lines.reads, lines.writes), (2, 2, 2));
        let first = Answered {
            asks: Asks::Write,
            took: ms(9),
            line_len: 2,
            lines: 2,
        };
        assert_eq!(lines.answered(a, ms(10)), Some(first));
        assert_eq!(lines.closed(b), 1, "the end of a session outlives it");
        let second = lines.answered(a, ms(10)).unwrap();
        assert_eq!((second.asks, second.lines), (Asks::Read, 1));
        assert_eq!(lines.answered(a, ms(10)), None);
        assert_eq!((lines.busy, lines.reads, lines.writes), (0, 0, 0));
        assert_eq!(lines.closed(a), 0);
    }
}
