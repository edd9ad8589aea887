//! The fast path for reads of one node, which many threads can answer at once under a shared lock.
//!
//! Most reads wait for no earlier request, and come from a session that is known to be alive. Such a read gets the same
//! reply and sets the same watch as it would from [`Peer::handle`].

use super::{Peer, Role};
use crate::io::{ClientFrame, ConnId, SharedRead};
use crate::time::Mono;

impl Peer {
    /// Answers a frame if that changes nothing but the watches; returns `None` if it must go through [`Peer::handle`].
    /// All earlier frames of the connection must have been handled.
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
        if !is_touched {
            return None;
        }
        local
            .clients
            .read_shared(&local.db, conn, *xid, request, now)
    }
}
