//! The memory and the requests that are charged to one connection, and their sums over all connections.

use std::collections::VecDeque;

use crate::io::ClientFrame;
use crate::socket::{Unsent, request_bytes};
use crate::status::Wait;

/// A frame that waits for its admission.
#[derive(Debug, Clone, Copy)]
pub(super) struct Ask {
    pub(super) bytes: u64,
    /// False for an announcement, whose frame is still to be read.
    pub(super) is_complete: bool,
    /// The position in the order of all asks.
    pub(super) ticket: u64,
    /// `None` until the ask has been examined.
    pub(super) wait: Option<Wait>,
    pub(super) was_throttled: bool,
}

/// The reservation for a frame that is admitted, and has not reached the core yet.
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct Reservation {
    pub(super) bytes: u64,
    /// The part that counts against `largeRequestMaxBytes`.
    pub(super) large_bytes: u64,
    pub(super) is_complete: bool,
}

/// The flow control state of one connection.
#[derive(Debug, Default)]
pub(super) struct Account {
    /// The memory of each unanswered request, and its part in `largeRequestMaxBytes`, oldest first.
    requests: VecDeque<(u64, u64)>,
    /// Invariant: the sums over `requests`.
    sums: (u64, u64),
    pub(super) ask: Option<Ask>,
    pub(super) reserved: Reservation,
    /// The core's estimate of the send queue: what the shell last reported, plus the frames output since then.
    pub(super) unsent: Unsent,
    /// The bytes of the notifications that are queued after the last reply.
    pub(super) trailing_event_bytes: u64,
    /// This connection's share of the values that the tree no longer has, as of the last check.
    pub(super) replaced_bytes: u64,
    /// The start of the current wait for the client, on `Flow::clock_ms`. It restarts whenever the client reads a part of
    /// its backlog, or sends a part of a frame.
    pub(super) progress_at_ms: u64,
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

    /// Starts the wait for the client's progress at `clock_ms`, unless a backlog has started it already.
    pub(super) fn begin_wait(&mut self, clock_ms: u64) {
        if !self.is_behind() {
            self.progress_at_ms = clock_ms;
        }
    }

    pub(super) fn is_uploading(&self) -> bool {
        self.reserved.bytes > 0 && !self.reserved.is_complete && self.ask.is_none()
    }

    pub(super) fn unanswered(&self) -> u64 {
        self.requests.len() as u64
    }

    /// Charges a request in place of its reservation. `None` stands for the connect request.
    pub(super) fn add_request(&mut self, frame: Option<&ClientFrame>) {
        let bytes = match frame {
            Some(ClientFrame::Request { request, body, .. }) => {
                request_bytes(body.len(), Some(request.op()))
            }
            Some(
                ClientFrame::Undecodable { body, .. } | ClientFrame::Oversized { reply: body, .. },
            ) => request_bytes(body.len(), None),
            _ => request_bytes(0, None),
        };
        let large_bytes = std::mem::take(&mut self.reserved).large_bytes;
        self.requests.push_back((bytes, large_bytes));
        self.sums = (self.sums.0 + bytes, self.sums.1 + large_bytes);
    }

    /// Releases the charge of the oldest request.
    pub(super) fn remove_request(&mut self) {
        let (bytes, large_bytes) = self.requests.pop_front().unwrap_or_default();
        self.sums = (self.sums.0 - bytes, self.sums.1 - large_bytes);
    }

    /// Returns the usage of a connection of which `parked` requests wait for the client to read.
    pub(super) fn measure(&self, parked: u64, in_progress_max: u64) -> Usage {
        let request_bytes = self.sums.0 + self.reserved.bytes;
        let in_progress = self.unanswered().saturating_sub(parked);
        Usage {
            in_progress: in_progress.min(in_progress_max) + u64::from(self.reserved.is_complete),
            parked,
            request_bytes,
            large_bytes: self.sums.1 + self.reserved.large_bytes,
            reply_bytes: match self.is_behind() {
                true => self.unsent.own_bytes + self.replaced_bytes,
                false => 0,
            },
            replaced_bytes: self.replaced_bytes,
        }
    }
}

/// The shared resources that one connection uses, or all together.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(super) struct Usage {
    /// The requests that wait for the server.
    pub(super) in_progress: u64,
    /// The requests that wait for a client to read earlier replies.
    pub(super) parked: u64,
    pub(super) request_bytes: u64,
    /// The bytes that count against `largeRequestMaxBytes`.
    pub(super) large_bytes: u64,
    /// The memory of unread replies and notifications, and of the replaced values that they keep alive.
    pub(super) reply_bytes: u64,
    /// The part of `reply_bytes` that is due to replaced values.
    pub(super) replaced_bytes: u64,
}

impl Usage {
    /// Replaces the part `old` of this sum by `new`.
    pub(super) fn replace(&mut self, old: Self, new: Self) {
        self.in_progress = self.in_progress + new.in_progress - old.in_progress;
        self.parked = self.parked + new.parked - old.parked;
        self.request_bytes = self.request_bytes + new.request_bytes - old.request_bytes;
        self.large_bytes = self.large_bytes + new.large_bytes - old.large_bytes;
        self.reply_bytes = self.reply_bytes + new.reply_bytes - old.reply_bytes;
        self.replaced_bytes = self.replaced_bytes + new.replaced_bytes - old.replaced_bytes;
    }
}
