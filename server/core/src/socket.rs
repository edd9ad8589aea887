//! The contract between the core's flow control (`request/clients/flow.rs`) and the owner of a client's socket.
//!
//! The core makes every decision, but an input for each read and write of a socket would cost more than most requests.
//! So a shell keeps two counters per socket, which tell it when the core must hear of the socket: a [`ReadCredit`] and a
//! [`SendMeter`]. In between, the core's view differs from the truth by less than a constant.

use zk_wire::client::OpCode;

use crate::config::FlowLimits;
use crate::reply_frame::{ReplyFrame, SHARED_MIN_BYTES, SharedValue};

/// The bytes of requests that a shell may pass to the core between two admissions. Also the length of the longest frame
/// that it may read without one.
pub const CREDIT_BYTES: u64 = 32 << 10;

/// The memory of a request besides its body, and of a reference to a shared value.
pub const ENTRY_LEN: usize = 512;
pub(crate) const ENTRY_BYTES: u64 = ENTRY_LEN as u64;

/// The progress of an upload after which a shell reports [`SocketEvent::Receiving`].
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
    /// Whether a shell must report [`SocketEvent::Announced`] before it reads a frame of `len` bytes.
    #[must_use]
    pub fn needs_announcement(&self, len: u64) -> bool {
        len > CREDIT_BYTES || self.large.is_some_and(|(threshold, _)| len > threshold)
    }
}

/// A shell's report on a client's socket.
#[derive(Debug)]
pub enum SocketEvent {
    /// A frame of this length begins, which [`FlowLimits::needs_announcement`]. The shell reads no further until
    /// [`SocketCommand::Admit`], and must then pass the frame to [`crate::Peer::handle`].
    Announced(u64),
    /// Another [`PROGRESS_BYTES`] of the announced frame have arrived.
    Receiving,
    /// A complete frame of these [`request_bytes`] is not covered by the [`ReadCredit`]. The shell passes it on after
    /// [`SocketCommand::Admit`].
    Received(u64),
    /// The content of the send queue, after all earlier outputs. The [`SendMeter`] says when this is due.
    Unsent(Unsent),
}

/// The core's instruction for a client's socket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SocketCommand {
    /// Answers [`SocketEvent::Announced`] or [`SocketEvent::Received`].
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
    /// The memory of the queue, without the shared values.
    pub own_bytes: u64,
    /// The values that the queued replies shared with the tree when they were built.
    pub values: Vec<SharedValue>,
}

impl Unsent {
    /// Adds a frame that is queued as a whole.
    pub fn add(&mut self, frame: &ReplyFrame) {
        self.bytes += frame.wire_bytes();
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
    /// The last report, plus the frames that the core has output since.
    assumed: u64,
    was_behind: bool,
}

impl SendMeter {
    /// Counts a frame of an [`crate::Output::ToClient`].
    pub fn queued(&mut self, frame: &ReplyFrame) {
        self.assumed += frame.wire_bytes();
        self.queued_shared_read(frame);
    }

    /// Counts the reply of a [`crate::SharedRead`], which the core does not count.
    pub fn queued_shared_read(&mut self, frame: &ReplyFrame) {
        self.unsent += frame.wire_bytes();
    }

    /// Counts bytes that the socket has accepted.
    pub fn written(&mut self, bytes: usize) {
        self.unsent = self.unsent.saturating_sub(bytes as u64);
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
