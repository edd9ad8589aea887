//! The per-connection state of the fair scheduler (`fairness.rs`).

use std::collections::VecDeque;

use zk_wire::client::OpCode;

use crate::io::ClientFrame;

/// A scheduler queue. Each class of request has its own, so that waiting for one resource does not block requests that
/// need another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Lane {
    CheapWrite,
    ExpensiveWrite,
    /// Any other expensive request that is not a write. It may have to run outside the core's lock, which only one read may
    /// do at a time.
    ExpensiveRead,
    /// An expensive read whose reply shares its value with the tree, and so needs no memory until that is replaced.
    ValueRead,
    CheapRead,
}

/// The requests of one connection that wait for the fair scheduler, and the connection's scheduling state.
#[derive(Debug, Default)]
pub(super) struct Deferred {
    /// The requests that wait for the fair scheduler, oldest first. All are older than the frames in `Conn::backlog`.
    pub(super) frames: VecDeque<ClientFrame>,
    /// The virtual finish time (fair queueing) of the connection's most recently scheduled request.
    pub(super) finish: u64,
    /// The scheduler queue that the connection is in. Invariant: if this is `None` and `frames` is not empty, the
    /// connection is not ready to execute its first frame.
    pub(super) lane: Option<Lane>,
    /// Whether writes wait because the last one was refused (`refusal.rs`).
    pub(super) is_paused: bool,
}

impl Deferred {
    /// Whether a request waits, and the first one is not a write.
    pub(super) fn is_read_next(&self) -> bool {
        self.frames.front().is_some_and(|frame| {
            !matches!(frame, ClientFrame::Request { request, .. } if needs_transaction(request.op()))
        })
    }
}

/// Whether a request with this opcode is in one of the lanes for writes.
pub(super) fn needs_transaction(op: OpCode) -> bool {
    op.is_write() || op == OpCode::CloseSession
}
