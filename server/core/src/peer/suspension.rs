//! Suspends client connections when a role ends, and resumes them when the next leader is established. The state of
//! each suspended connection is kept in `request::clients`.

use std::collections::BTreeSet;

use super::{Peer, Role};
use crate::io::{ClientFrame, ConnId, Outputs};
use crate::local::failover::ISOLATION_MS;
use crate::request::clients::{HandshakeRetry, ReleasedRequests};
use crate::time::Now;
use crate::zab::leader::RoleOver;

impl Peer {
    /// Closes the suspended connections unless this server takes part in a leader change. The other servers may still
    /// have a leader, and waiting here would keep the clients from it.
    pub(super) fn close_if_isolated(&mut self, now: Now, out: &mut Outputs) {
        let local = &mut self.local;
        if local
            .resuming
            .isolation_check_at
            .take_if(|at| *at <= now.mono)
            .is_none()
        {
            return;
        }
        let me = local.cfg.sid;
        if local.cfg.hold.waits_if_isolated || !local.ensemble.is_quorum_of(|sid| sid != me) {
            return;
        }
        let recently = now.mono.minus(2 * ISOLATION_MS);
        let takes_part = match &self.role {
            Role::Leading(_) => true,
            Role::Learner(learner) => learner.last_contact_at.is_some(),
            Role::Draining | Role::Looking(_) => false,
        };
        if !takes_part && !local.is_quorum_looking_since(recently) {
            local.clients.close_suspended(out);
        } else if local.clients.suspension_deadline().is_some() {
            local.resuming.isolation_check_at = Some(now.mono.plus(ISOLATION_MS));
        }
    }

    /// Suspends the client connections at the end of a role: they stay open and wait for the next leader.
    pub(super) fn suspend_clients(&mut self, now: Now, out: &mut Outputs) {
        let local = &mut self.local;
        local.resuming.due = false;
        local
            .resuming
            .isolation_check_at
            .get_or_insert(now.mono.plus(ISOLATION_MS));
        for released in std::mem::take(&mut local.resuming.released) {
            local.clients.put_back(released.conn, released.frames);
        }
        local.clients.suspend(now.mono, out);
    }

    /// Queues a frame that arrived on a suspended connection (one that is waiting for a leader).
    pub(super) fn queue_suspended_frame(
        &mut self,
        conn: ConnId,
        frame: ClientFrame,
        out: &mut Outputs,
    ) {
        let local = &mut self.local;
        local
            .clients
            .queue_while_suspended(&local.db, conn, frame, out);
    }

    /// Resumes the client connections that were waiting for a leader, if one was established during the current call to
    /// `Peer::handle`.
    pub(super) fn resume_clients(&mut self, now: Now, out: &mut Outputs) {
        if !std::mem::take(&mut self.local.resuming.due) {
            return;
        }
        let local = &mut self.local;
        local.resuming.isolation_check_at = None;
        let guarantees = local.resume_guarantees();
        let is_local = |session| local.local_sessions.contains(session);
        let (unsettled, released) = local.clients.resume(&local.db, guarantees, is_local, out);
        let mut resumed = BTreeSet::new();
        for each in &released {
            if let Some((session, timeout_ms)) = self.local.clients.session_of(each.conn) {
                self.touch(session, timeout_ms, now);
                resumed.insert(session);
            }
        }
        // A local session has no owner on the leader, so nothing would stop a write of its closed connection from
        // executing after a reconnect.
        self.local
            .retain_local_sessions(|session| resumed.contains(&session));
        self.local.resuming.released.extend(released);
        for (returning, how) in unsettled {
            let (session, timeout_ms) = (returning.session, returning.timeout_ms);
            let outcome = match (how, &mut self.role) {
                (HandshakeRetry::Create, _) => self.create_session(session, timeout_ms, now, out),
                (HandshakeRetry::Revalidate, Role::Learner(learner)) => {
                    learner.reopen_session(returning, &mut self.local, out);
                    Ok(())
                }
                (HandshakeRetry::Revalidate, Role::Leading(leading)) => {
                    leading.reopen_session(returning, &mut self.local, now, out);
                    Ok(())
                }
                (HandshakeRetry::Revalidate, Role::Draining | Role::Looking(_)) => Ok(()),
            };
            if let Err(RoleOver(why)) = outcome {
                self.end_role(&why, true, now, out);
                return;
            }
        }
    }

    /// Handles the requests of connections that are no longer blocked by a session handshake, a lease renewal or a
    /// missing leader. For each connection, first resubmits the unanswered requests, then handles the frames that
    /// arrived meanwhile.
    pub(super) fn handle_released(&mut self, now: Now, out: &mut Outputs) {
        while let Some(mut released) = self.local.resuming.released.pop() {
            if let Err(RoleOver(why)) = self.handle_requests(&mut released, now, out) {
                self.local.resuming.released.push(released);
                self.end_role(&why, true, now, out);
                return;
            }
        }
    }

    fn handle_requests(
        &mut self,
        released: &mut ReleasedRequests,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        while let Some(submission) = released.submissions.pop_front() {
            self.submit(submission, now, out)?;
        }
        while let Some(frame) = released.frames.pop_front() {
            self.route_frame(released.conn, frame, now, out)?;
        }
        Ok(())
    }
}
