//! Reads that change nothing, so that many threads can answer them at once.
//!
//! Most reads set no watch, wait for no earlier request, and come from a session that is known to be alive. The
//! answer to such a read is the one that [`Peer::handle`] would give.

use bytes::Bytes;

use super::{Peer, Role};
use crate::io::{ClientFrame, ConnId};
use crate::time::Mono;

/// The answer to a shared read.
#[derive(Debug)]
pub struct SharedRead<'a> {
    /// The reply. It must be queued for its connection before the next [`Peer::handle`], and behind all outputs of
    /// the last one: a notification leaves before any reply that could reveal its change.
    pub reply: Bytes,
    /// The namespace and the bytes of [`crate::PeerEvent::Read`].
    pub traffic: Option<(&'a str, u64)>,
}

impl Peer {
    /// Answers a frame, if that changes nothing; `None`: it has to go through [`Peer::handle`]. All earlier frames of
    /// the connection must have been handled.
    #[must_use]
    pub fn read_shared<'a>(
        &self,
        now: Mono,
        conn: ConnId,
        frame: &'a ClientFrame,
    ) -> Option<SharedRead<'a>> {
        let local = &self.local;
        let ClientFrame::Request { xid, request, .. } = frame else {
            return None;
        };
        let (session, timeout_ms) = local.clients.session_of(conn)?;
        let is_touched = local.local_sessions.is_touched(session, timeout_ms, now)
            || match &self.role {
                Role::Leading(leading) => leading.is_touched_here(session, timeout_ms, now),
                Role::Learner(learner) => {
                    learner.is_touched(session, timeout_ms)
                        && !local.local_sessions.contains(session)
                }
                Role::Draining | Role::Looking(_) => false,
            };
        if !is_touched && !local.cfg.bugs.shared_read_is_no_sign_of_life() {
            return None;
        }
        local
            .clients
            .read_shared(&local.db, conn, *xid, request, now)
    }
}
