//! The per-connection state of the fair scheduler (`fairness.rs`).

use std::collections::VecDeque;

use zk_wire::client::OpCode;

use crate::io::ClientFrame;
use crate::socket::request_bytes;

/// Returns the memory of a decoded request.
pub(super) fn memory_of(frame: &ClientFrame) -> u64 {
    match frame {
        ClientFrame::Request { request, body, .. } => request_bytes(body.len(), Some(request.op())),
        ClientFrame::Undecodable { body, .. } | ClientFrame::Oversized { reply: body, .. } => {
            request_bytes(body.len(), None)
        }
        ClientFrame::WritesInMultiRead { .. }
        | ClientFrame::Sasl { .. }
        | ClientFrame::Unimplemented { .. }
        | ClientFrame::Throttled { .. } => request_bytes(0, None),
    }
}

/// A scheduler queue. Each class of request has its own, so that waiting for one resource does not block requests that
/// need another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Lane {
    CheapWrite,
    ExpensiveWrite,
    /// Any other expensive request that is not a write. It may have to run outside the core's lock, which only one read may
    /// do at a time.
    ExpensiveRead,
    /// An expensive read whose reply shares its value with the tree, and so never runs outside the core's lock.
    ValueRead,
    CheapRead,
}

/// The requests of one connection that wait for the fair scheduler, and the connection's scheduling state.
#[derive(Debug, Default)]
pub(super) struct Deferred {
    /// The requests that wait for the fair scheduler, oldest first. All are older than the frames in `Conn::backlog`.
    frames: VecDeque<ClientFrame>,
    /// Invariant: the memory of `frames`.
    bytes: u64,
    /// The virtual finish time (fair queueing) of the connection's most recently scheduled request.
    pub(super) finish: u64,
    /// The scheduler queue that the connection is in. Invariant: if this is `None` and `frames` is not empty, the
    /// connection is not ready to execute its first frame.
    pub(super) lane: Option<Lane>,
    /// Whether writes wait because the last one was refused (`refusal.rs`).
    pub(super) is_paused: bool,
}

impl Deferred {
    pub(super) fn frames(&self) -> &VecDeque<ClientFrame> {
        &self.frames
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn push(&mut self, frame: ClientFrame) {
        self.bytes += memory_of(&frame);
        self.frames.push_back(frame);
    }

    pub(super) fn pop(&mut self) -> Option<ClientFrame> {
        let frame = self.frames.pop_front()?;
        self.bytes -= memory_of(&frame);
        Some(frame)
    }

    /// Whether the first request is not a write, and the connection is not ready to execute it.
    pub(super) fn is_read_blocked(&self) -> bool {
        self.lane.is_none() && self.frames.front().is_some_and(|frame| {
            !matches!(frame, ClientFrame::Request { request, .. } if needs_transaction(request.op()))
        })
    }
}

/// Whether a request with this opcode is in one of the lanes for writes.
pub(super) fn needs_transaction(op: OpCode) -> bool {
    op.is_write() || op == OpCode::CloseSession
}
