//! Client requests that need the leader. `Clients` returns them to its caller, which proposes them if this server leads
//! and forwards them otherwise.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use zk_wire::client::{OpCode, Request};
use zk_wire::{Id, SessionId, Xid};

use crate::io::{ClientFrame, ConnId};

/// A client request to be submitted to the leader.
#[derive(Debug)]
pub(crate) struct Submission {
    pub(crate) conn: ConnId,
    pub(crate) session: SessionId,
    pub(crate) xid: Xid,
    pub(crate) auth: Arc<[Id]>,
    pub(crate) kind: SubmissionKind,
}

/// The operation of a request that is submitted to the leader.
#[derive(Debug)]
pub(crate) enum SubmissionKind {
    /// A decoded write, and its raw body for forwarding.
    Write(Request, Bytes),
    /// The opcode and raw body of a malformed write, which is still ordered with the other writes and fails as a
    /// transaction.
    Undecodable(OpCode, Bytes),
    Close,
    /// A sync request with its raw body.
    Sync(Bytes),
}

/// The requests of a connection that has stopped waiting for its session handshake, a leader or a lease renewal. The
/// caller resubmits `submissions` to the leader first, then handles `frames`.
#[derive(Debug)]
pub(crate) struct ReleasedRequests {
    pub(crate) conn: ConnId,
    pub(crate) submissions: VecDeque<Submission>,
    pub(crate) frames: VecDeque<ClientFrame>,
}

impl ReleasedRequests {
    /// Creates a value with only the frames that arrived while the connection was blocked, and no writes to resubmit.
    pub(super) fn frames(conn: ConnId, frames: VecDeque<ClientFrame>) -> Self {
        Self {
            conn,
            submissions: VecDeque::new(),
            frames,
        }
    }
}
