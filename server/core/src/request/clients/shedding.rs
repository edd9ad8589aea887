//! Closes client connections on request, so that their sessions continue on other servers.
//!
//! A connection closes between two requests: it gets the replies to all requests that this server has accepted, and
//! later requests are discarded. A request that ends in a connection loss was therefore not executed.
//!
//! A disconnect harms some clients. A lock holder must assume that it has lost the lock, a local session cannot move,
//! and ClickHouse never resumes a session. These connections are *sensitive*.

use zk_wire::client::OpCode;

use super::Clients;
use super::conn::{Conn, PendingRequest};
use crate::db::Database;
use crate::io::{ConnId, Outputs, SHED_REASON, ShedScope};

impl Conn {
    /// Whether the connection is sensitive, or a write in flight may make it so.
    fn is_sensitive(&self, db: &Database) -> bool {
        let may_create_ephemeral = |request: &PendingRequest| {
            matches!(request, PendingRequest::Write { write, .. }
                if matches!(write.op, OpCode::Create | OpCode::Create2 | OpCode::Multi))
        };
        let is_local = self.lease.is_none();
        is_local
            || self.is_keeper()
            || db.ephemeral_path_lens(self.session).next().is_some()
            || self.queue.iter().any(may_create_ephemeral)
    }

    /// Whether the connection belongs to a client of this server, and is not about to close.
    fn is_open_to_client(&self) -> bool {
        self.established && !self.closing && !self.is_internal
    }

    /// Whether every request that the connection has accepted is in its queue.
    fn has_only_queued_requests(&self) -> bool {
        self.suspended_until.is_none()
            && self.deferred.frames().is_empty()
            && self.backlog.iter().next().is_none()
            && self.behind_read.is_none()
    }
}

impl Clients {
    /// Lists the connections with a flag for sensitive ones, in the order in which to shed them: sensitive ones last,
    /// and otherwise by the time of the last write. A client that has not written for long is the least likely to have
    /// a write on the wire.
    pub(crate) fn shedding_order(&self, db: &Database) -> Vec<(ConnId, bool)> {
        let open = self.conns.iter().filter(|(_, c)| c.is_open_to_client());
        let mut ranked: Vec<_> = open
            .map(|(id, conn)| (conn.is_sensitive(db), conn.last_write_at, *id))
            .collect();
        ranked.sort_unstable();
        let entry = |(is_sensitive, _, id)| (id, is_sensitive);
        ranked.into_iter().map(entry).collect()
    }

    /// Whether a connection may be shed now; `None` if it has closed or is closing.
    pub(crate) fn may_shed(&self, db: &Database, id: ConnId, scope: ShedScope) -> Option<bool> {
        let conn = self.conns.get(&id).filter(|c| c.is_open_to_client())?;
        let is_in_scope = scope == ShedScope::All || !conn.is_sensitive(db);
        Some(is_in_scope && conn.has_only_queued_requests() && !conn.has_backlog_under_lease(db))
    }

    /// Closes a connection after the replies to its queued requests, if it may be shed now.
    pub(crate) fn shed(&mut self, db: &Database, id: ConnId, scope: ShedScope, out: &mut Outputs) {
        if self.may_shed(db, id, scope) == Some(true)
            && let Some(conn) = self.conns.get_mut(&id)
        {
            conn.closing = true;
            conn.queue.push_back(PendingRequest::Disconnect {
                frame: None,
                reason: SHED_REASON,
            });
            self.pending_requests += 1;
            self.drain(db, id, out);
        }
    }
}
