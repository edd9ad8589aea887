//! The contract between the core's flow control (`request/clients/flow.rs`) and the owner of a client's socket.
//!
//! The core makes every decision, but an input for each read and write of a socket would cost more than most requests.
//! So a shell keeps two counters per socket, which tell it when the core must hear of the socket: a [`ReadCredit`] and a
//! [`SendMeter`]. In between, the core's view differs from the truth by less than a constant.

use std::collections::VecDeque;
use std::ops::Range;

use zk_wire::client::OpCode;

use crate::config::FlowLimits;
use crate::reply_frame::{ReplyFrame, SHARED_MIN_BYTES, SharedValue};

/// The bytes of requests that a shell may pass to the core between two admissions. Also the length of the longest frame
/// that it may read without one.
pub const CREDIT_BYTES: u64 = 32 << 10;

/// The memory of a request besides its body, and of a reference to a shared value.
pub const ENTRY_LEN: usize = 512;
pub(crate) const ENTRY_BYTES: u64 = ENTRY_LEN as u64;

/// The progress of an upload after which a shell repeats [`SocketEvent::Uploading`].
pub const PROGRESS_BYTES: usize = 32 << 10;

/// A connection with at least this many unsent bytes is *behind*. Less than that goes unreported.
pub(crate) const BEHIND_BYTES: u64 = SHARED_MIN_BYTES as u64;

/// Returns the memory that a request with a body of `len` bytes needs once it is decoded. In a list, five bytes can become
/// a separately allocated path.
#[must_use]
pub fn request_bytes(len: usize, op: Option<OpCode>) -> u64 {
    let expansion = match op {
        Some(OpCode::MultiRead) => MULTI_READ_EXPANSION,
        Some(OpCode::Multi | OpCode::KeeperMulti | OpCode::SetWatches | OpCode::SetWatches2) => 8,
        _ => 1,
    };
    ENTRY_BYTES + len as u64 * expansion
}

/// The ratio of decoded size to wire size for a multiRead with the shortest paths.
pub const MULTI_READ_EXPANSION: u64 = 12;

impl FlowLimits {
    /// Whether a shell must report [`SocketEvent::Uploading`] before it reads a frame of `len` bytes.
    #[must_use]
    pub fn needs_announcement(&self, len: u64) -> bool {
        len > CREDIT_BYTES || self.large.is_some_and(|(threshold, _)| len > threshold)
    }
}

/// A shell's report on a client's socket.
#[derive(Debug)]
pub enum SocketEvent {
    /// A frame that [`FlowLimits::needs_announcement`] has begun, or has grown by [`PROGRESS_BYTES`]. The shell reads no
    /// further until [`SocketCommand::Admit`]. Except after the first, it may then read all that has arrived before it
    /// reports again.
    Uploading {
        /// The length of the frame.
        len: u64,
        /// The bytes that the shell holds of it.
        received: u64,
    },
    /// A complete frame of these [`request_bytes`] is not covered by the [`ReadCredit`]. The shell passes it on after
    /// [`SocketCommand::Admit`].
    Received(u64),
    /// The content of the send queue, after all earlier outputs. The [`SendMeter`] says when this is due.
    Unsent(Unsent),
}

/// The core's instruction for a client's socket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SocketCommand {
    /// Answers [`SocketEvent::Uploading`] or [`SocketEvent::Received`].
    Admit,
    /// The frame waits for `request_throttle_max_requests`. Sent at most once before its admission.
    Throttled,
    /// Pauses or resumes the writes to the socket. A write that has begun may finish.
    PauseWrites(bool),
}

/// The content of a connection's send queue.
#[derive(Debug, Default)]
pub struct Unsent {
    /// The bytes that the socket has not accepted yet.
    pub bytes: u64,
    /// The part of `bytes` that belongs to replies, except those to pings.
    pub reply_bytes: u64,
    /// The memory of the queue, without the shared values.
    pub own_bytes: u64,
    /// The values that the queued replies shared with the tree when they were built.
    pub values: Vec<SharedValue>,
}

impl Unsent {
    /// Adds a frame that is queued as a whole.
    pub fn add(&mut self, frame: &ReplyFrame) {
        let bytes = frame.wire_bytes();
        self.bytes += bytes;
        self.reply_bytes += if frame.is_awaited() { bytes } else { 0 };
        self.own_bytes += frame.allocated_bytes() as u64;
        if let Some(value) = frame.shared_value() {
            self.own_bytes += ENTRY_BYTES;
            self.values.push(value.clone());
        }
    }

    pub(crate) fn is_behind(&self) -> bool {
        self.bytes.max(self.own_bytes) >= BEHIND_BYTES || !self.values.is_empty()
    }
}

/// The bytes of requests that a shell may still pass to the core without asking.
#[derive(Debug)]
pub struct ReadCredit(u64);

impl Default for ReadCredit {
    fn default() -> Self {
        Self(CREDIT_BYTES)
    }
}

impl ReadCredit {
    /// Whether a complete frame may go to the core without an admission. `bytes` are its [`request_bytes`] beyond the
    /// announced length. `is_first` is true if the connection has no unanswered request, and `is_saturated` is
    /// [`crate::Peer::is_saturated`].
    pub fn take(
        &mut self,
        limits: &FlowLimits,
        bytes: u64,
        is_first: bool,
        is_saturated: bool,
    ) -> bool {
        if limits.throttle.is_some() {
            return false;
        }
        if is_first && bytes <= CREDIT_BYTES {
            return true;
        }
        let left = self.0.checked_sub(bytes).filter(|_| !is_saturated);
        // The admission that follows a refusal renews the credit.
        self.0 = left.unwrap_or(CREDIT_BYTES);
        left.is_some()
    }
}

/// Counts a connection's unsent bytes in the shell, and decides when the core's estimate of them needs an update.
#[derive(Debug, Default)]
pub struct SendMeter {
    unsent: u64,
    /// The bytes that the socket has accepted.
    written: u64,
    /// The positions in the stream of the unsent notifications and ping replies.
    notifications: VecDeque<Range<u64>>,
    /// Invariant: the total length of `notifications`.
    notification_bytes: u64,
    /// The last report, plus the frames that the core has output since.
    assumed: u64,
    was_behind: bool,
}

impl SendMeter {
    /// Counts a frame of an [`crate::Output::ToClient`].
    pub fn queued(&mut self, frame: &ReplyFrame) {
        let (start, bytes) = (self.written + self.unsent, frame.wire_bytes());
        self.assumed += bytes;
        self.unsent += bytes;
        if !frame.is_awaited() {
            self.notification_bytes += bytes;
            match self
                .notifications
                .back_mut()
                .filter(|last| last.end == start)
            {
                Some(last) => last.end += bytes,
                None => self.notifications.push_back(start..start + bytes),
            }
        }
    }

    /// Counts the reply of a [`crate::SharedRead`], which the core does not count.
    pub fn queued_shared_read(&mut self, frame: &ReplyFrame) {
        self.unsent += frame.wire_bytes();
    }

    /// Counts bytes that the socket has accepted.
    pub fn written(&mut self, bytes: usize) {
        let bytes = self.unsent.min(bytes as u64);
        self.unsent -= bytes;
        self.written += bytes;
        while let Some(first) = self
            .notifications
            .front_mut()
            .filter(|first| first.start < self.written)
        {
            let end = first.end.min(self.written);
            self.notification_bytes -= end - std::mem::replace(&mut first.start, end);
            self.notifications.pop_front_if(|first| first.is_empty());
        }
    }

    /// Returns the unsent bytes of notifications and ping replies.
    #[must_use]
    pub fn notification_bytes(&self) -> u64 {
        self.notification_bytes
    }

    /// Whether a read may be tried with [`crate::Peer::read_shared`]. `own_bytes` is as in [`Unsent`].
    #[must_use]
    pub fn allows_shared_read(&self, limits: &FlowLimits, own_bytes: u64) -> bool {
        own_bytes <= CREDIT_BYTES && self.unsent < limits.window_bytes
    }

    /// Whether the core needs a [`SocketEvent::Unsent`]. Ask after the socket has accepted all that it can.
    #[must_use]
    pub fn is_report_due(&self) -> bool {
        self.assumed.abs_diff(self.unsent) >= BEHIND_BYTES || self.unsent == 0 && self.was_behind
    }

    /// Returns the report on a queue with these `own_bytes` and `values`.
    pub fn report(&mut self, own_bytes: u64, values: Vec<SharedValue>) -> SocketEvent {
        let mut unsent = Unsent {
            bytes: self.unsent,
            reply_bytes: self.unsent - self.notification_bytes,
            own_bytes,
            values,
        };
        (self.assumed, self.was_behind) = (self.unsent, unsent.is_behind());
        if !self.was_behind {
            // Otherwise a few more bytes would put the connection behind in the core's view, and no report would be due.
            unsent.own_bytes = unsent.bytes;
        }
        SocketEvent::Unsent(unsent)
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use zk_wire::client::Response;

    use super::*;
    use crate::reply_frame::PING_XID;

    #[test]
    fn meter_reports_the_unsent_part_of_replies_without_notifications_and_ping_replies() {
        let mut meter = SendMeter::default();
        let (event, reply) = (
            ReplyFrame::event(vec![1; 96].into()),
            Bytes::from(vec![1; 46]).into(),
        );
        let ping = Response::Empty.encode(PING_XID, 0).into();
        for frame in [&event, &ping, &reply, &event, &reply] {
            meter.queued(frame);
        }
        let left = [0, 110, 20, 90, 50, 50].map(|bytes| {
            meter.written(bytes);
            let SocketEvent::Unsent(unsent) = meter.report(0, Vec::new()) else {
                panic!("not a report");
            };
            (unsent.bytes, unsent.reply_bytes)
        });
        assert_eq!(
            left,
            [
                (320, 100),
                (210, 100),
                (190, 90),
                (100, 50),
                (50, 50),
                (0, 0)
            ]
        );
    }
}
