//! The per-connection state of the fair scheduler (`fairness.rs`).

use std::collections::VecDeque;

use crate::io::ClientFrame;

/// A scheduler queue. Each class of request has its own, so that waiting for one resource does not block requests that
/// need another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Lane {
    CheapWrite,
    ExpensiveWrite,
    /// Any expensive request that is not a write. It may need the slot for a large read.
    ExpensiveRead,
    CheapRead,
}

/// The requests of one connection that wait for the fair scheduler, and the connection's scheduling state.
#[derive(Debug, Default)]
pub(super) struct Deferred {
    /// The deferred requests, oldest first. All are older than the frames in the connection's backlog.
    pub(super) frames: VecDeque<ClientFrame>,
    /// The virtual finish time (fair queueing) of the connection's most recently scheduled request.
    pub(super) finish: u64,
    /// The lane in which the connection is scheduled. Invariant: if this is `None` and `frames` is not empty, the
    /// connection is not ready to execute its first frame.
    pub(super) lane: Option<Lane>,
}
