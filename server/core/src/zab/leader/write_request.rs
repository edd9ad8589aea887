//! A write on its way from a client or learner, through the leader's backlog, to a proposal.

use std::sync::Arc;

use zk_wire::{Id, SessionId, Xid};

use crate::request::prep::Write;
use crate::session::Owner;

/// A write that the leader has yet to prepare as a transaction.
#[derive(Debug)]
pub(super) struct WriteRequest {
    pub(super) owner: Owner,
    pub(super) session: SessionId,
    /// Whether the session was a local session of this server when the request arrived. Captured early because a later
    /// request may close the session while this one waits in the backlog.
    pub(super) was_local: bool,
    pub(super) xid: Xid,
    pub(super) auth: Arc<[Id]>,
    pub(super) write: Write,
}

impl WriteRequest {
    /// Creates a write that the leader itself originates for `session`, with xid 0 and no credentials.
    pub(super) fn internal(session: SessionId, write: Write) -> Self {
        Self {
            owner: Owner::Leader,
            session,
            was_local: false,
            xid: Xid(0),
            auth: Arc::default(),
            write,
        }
    }
}
