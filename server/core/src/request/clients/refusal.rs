//! Writes that the leader refuses for lack of capacity. They get no transaction, so that retries use no log.

use zk_wire::client::ErrorCode;
use zk_wire::{SessionId, Xid};

use super::Clients;
use super::conn::PendingRequest;
use super::keeper_write::failure_of;
use crate::db::Database;
use crate::io::Outputs;
use crate::time::Mono;

/// Time after a refusal for which the connection's next write waits. Some recipes retry without a pause.
const RETRY_PAUSE_MS: u64 = 50;

impl Clients {
    /// Answers the write `xid` with `BADARGUMENTS`, after the earlier requests of its connection.
    pub(crate) fn refuse_for_capacity(
        &mut self,
        db: &Database,
        (session, xid): (SessionId, Xid),
        out: &mut Outputs,
    ) {
        self.cancel_in_window(session, xid);
        let Some(&id) = self.by_session.get(&session) else {
            return;
        };
        let Some(conn) = self.conns.get_mut(&id) else {
            return;
        };
        let is_it = |request: &PendingRequest| matches!(request, PendingRequest::Write { xid: sent, .. } if *sent == xid);
        let found = conn
            .queue
            .iter()
            .enumerate()
            .find(|(_, request)| is_it(request));
        let Some((at, PendingRequest::Write { write, .. })) = found else {
            return;
        };
        let outcome = failure_of(write, ErrorCode::BadArguments.to_wire());
        if self.auditor.enabled {
            self.auditor
                .write(conn, write, Some(outcome.clone()), &[], out);
        }
        if let Some(request) = conn.queue.get_mut(at) {
            let outcome = Box::new(outcome);
            *request = PendingRequest::Refused { xid, outcome };
        }
        // Requests that were sent before this refusal are no retries, and pausing each would stall a pipeline.
        let is_last = at + 1 == conn.queue.len() && conn.deferred.frames().is_empty();
        if is_last && !std::mem::replace(&mut conn.deferred.is_paused, true) {
            self.pauses.push_back((self.now.plus(RETRY_PAUSE_MS), id));
        }
        self.drain(db, id, out);
    }

    /// Returns the time at which the next pause ends.
    pub(crate) fn pause_deadline(&self) -> Option<Mono> {
        self.pauses.front().map(|(until, _)| *until)
    }

    /// Resumes the writes of the connections whose pause has ended.
    pub(crate) fn end_pauses(&mut self, db: &Database) {
        while let Some((_, id)) = self.pauses.pop_front_if(|(until, _)| *until <= self.now) {
            if let Some(conn) = self.conns.get_mut(&id) {
                conn.deferred.is_paused = false;
                self.schedule(db, id);
            }
        }
    }
}
