//! The memory and the requests that are charged to one connection, and their sums over all connections.

use std::collections::VecDeque;

use super::deferred::Deferred;
use crate::socket::{BEHIND_BYTES, Unsent};
use crate::status::Wait;
use crate::time::Mono;

/// Maximum number of requests in progress on one connection: enough to keep a client busy across a group commit.
pub(super) const IN_PROGRESS_MAX: u64 = 256;

/// An expensive write is submitted only while the total cost of the expensive writes in flight is below this limit.
/// Also caps the cost that a single write counts for.
pub(crate) const WINDOW_EXPENSIVE: u64 = 8 << 20;

/// A question of the shell that waits for `SocketCommand::Admit`.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct Ask {
    /// The missing bytes of an upload, or all the memory that a complete frame needs.
    pub(super) bytes: u64,
    /// The part of `bytes` that counts against the memory limit for requests once the socket may continue reading.
    pub(super) reserves: u64,
    /// `None` until the ask has been examined.
    pub(super) wait: Option<Wait>,
    pub(super) was_throttled: bool,
}

/// A frame that the shell has asked about, and that has not reached the core yet.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct Incoming {
    /// The position in the order in which all frames have begun.
    pub(super) ticket: u64,
    /// The length of an upload, and the part that has arrived. Both are 0 for a frame that was not announced.
    pub(super) len: u64,
    pub(super) received: u64,
    pub(super) is_complete: bool,
    pub(super) ask: Option<Ask>,
    /// The bytes that the last admission has reserved, and its time. An upload keeps them only briefly.
    pub(super) reserved: u64,
    pub(super) admitted_at: Mono,
    /// The part of `largeRequestMaxBytes`.
    pub(super) large_bytes: u64,
}

/// The flow control state of one connection.
#[derive(Debug, Default)]
pub(super) struct Account {
    /// The memory of each unanswered request, and its part in `largeRequestMaxBytes`, oldest first.
    requests: VecDeque<(u64, u64)>,
    /// Invariant: the sums over `requests`.
    sums: (u64, u64),
    pub(super) incoming: Option<Incoming>,
    /// The core's estimate of the send queue: what the shell last reported, plus the frames output since then.
    pub(super) unsent: Unsent,
    /// Invariant: the memory of the frames that the lease withholds.
    pub(super) withheld_bytes: u64,
    /// This connection's share of the values that the tree no longer has, as of the last check.
    pub(super) replaced_bytes: u64,
    /// The last time at which no memory waited for this client, or at which it finished reading its earlier backlog.
    pub(super) caught_up_at: Mono,
    /// The part of the send queue at `caught_up_at` that is still unsent.
    pub(super) owed_bytes: u64,
    /// The last time at which the shell has reported that the socket accepts bytes.
    pub(super) read_at: Mono,
    pub(super) are_writes_paused: bool,
    /// Invariant: this connection's part of `Flow::total`.
    pub(super) usage: Usage,
    /// Invariant: true if the connection is in `Flow::attended`.
    pub(super) is_attended: bool,
}

impl Account {
    /// Whether the client has a backlog of unread replies or notifications.
    pub(super) fn is_behind(&self) -> bool {
        self.unsent.is_behind()
    }

    pub(super) fn is_window_full(&self, window_bytes: u64) -> bool {
        self.unsent.reply_bytes >= window_bytes
    }

    pub(super) fn ask(&self) -> Option<Ask> {
        self.incoming.as_ref()?.ask
    }

    pub(super) fn unanswered(&self) -> u64 {
        self.requests.len() as u64
    }

    /// Charges a request of `bytes` in place of the incoming frame.
    pub(super) fn add_request(&mut self, bytes: u64) {
        let large_bytes = self.incoming.take().map_or(0, |frame| frame.large_bytes);
        self.requests.push_back((bytes, large_bytes));
        self.sums = (self.sums.0 + bytes, self.sums.1 + large_bytes);
    }

    /// Releases the charge of the oldest request.
    pub(super) fn remove_request(&mut self) {
        let (bytes, large_bytes) = self.requests.pop_front().unwrap_or_default();
        self.sums = (self.sums.0 - bytes, self.sums.1 - large_bytes);
    }

    /// Returns the usage of a connection whose fair scheduler has the requests `deferred`.
    #[inline]
    pub(super) fn measure(&self, deferred: &Deferred, window_bytes: u64) -> Usage {
        let mut usage = Usage {
            request_bytes: self.sums.0,
            large_bytes: self.sums.1,
            deferred_bytes: deferred.bytes(),
            ..Usage::default()
        };
        if self.is_behind() {
            if self.is_window_full(window_bytes) && deferred.is_read_blocked() {
                usage.parked = deferred.frames().len() as u64;
                usage.request_bytes = usage.request_bytes.saturating_sub(deferred.bytes());
                usage.charge = deferred.bytes();
            }
            usage.charge += self.unsent.own_bytes + self.replaced_bytes;
        }
        if self.withheld_bytes >= BEHIND_BYTES {
            usage.charge += self.withheld_bytes;
        }
        usage.in_progress = (self.unanswered().saturating_sub(usage.parked)).min(IN_PROGRESS_MAX);
        if let Some(frame) = &self.incoming {
            usage.request_bytes += frame.reserved;
            usage.large_bytes += frame.large_bytes;
            match frame.is_complete {
                true => usage.in_progress += u64::from(frame.ask.is_none()),
                false => usage.charge += frame.received,
            }
        }
        usage
    }

    pub(super) fn check_invariants(&self) {
        let add = |sums: (u64, u64), request: &(u64, u64)| (sums.0 + request.0, sums.1 + request.1);
        assert_eq!(self.sums, self.requests.iter().fold((0, 0), add));
        assert!(self.unsent.reply_bytes <= self.unsent.bytes);
    }
}

/// The shared resources that one connection uses, or all together.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(super) struct Usage {
    /// The requests that wait for the server.
    pub(super) in_progress: u64,
    /// The requests that wait for a client to read earlier replies.
    pub(super) parked: u64,
    /// The memory of the requests that wait for the server, and the reservations for incoming frames.
    pub(super) request_bytes: u64,
    /// The bytes that count against `largeRequestMaxBytes`.
    pub(super) large_bytes: u64,
    /// The memory of the requests that wait for the fair scheduler, whether they are parked or not.
    pub(super) deferred_bytes: u64,
    /// The memory that waits for a client: uploads, parked requests, unsent frames, and the replaced values in them.
    pub(super) charge: u64,
}

impl Usage {
    /// Replaces the part `old` of this sum by `new`.
    pub(super) fn replace(&mut self, old: Self, new: Self) {
        self.in_progress = self.in_progress + new.in_progress - old.in_progress;
        self.parked = self.parked + new.parked - old.parked;
        self.request_bytes = self.request_bytes + new.request_bytes - old.request_bytes;
        self.large_bytes = self.large_bytes + new.large_bytes - old.large_bytes;
        self.deferred_bytes = self.deferred_bytes + new.deferred_bytes - old.deferred_bytes;
        self.charge = self.charge + new.charge - old.charge;
    }
}
