//! Handles this server's clients in any role: connect requests, later frames, and the creation and end of their
//! sessions. Mirrors Apache's `ZooKeeperServer.processConnectRequest` and `submitRequestNow`.
//!
//! A global session is replicated and tracked by the leader. A local session is known only to its server, and may be
//! upgraded to a global one when it creates its first ephemeral node.

use zk_wire::client::keeper::KeeperWrite;
use zk_wire::client::request::{CreateOp, CreateRequest};
use zk_wire::client::{ConnectRequest, ConnectResponse, ErrorCode, MultiOp, OpCode, Request};
use zk_wire::{SessionId, Xid, Zxid};

use super::{Peer, Role};
use crate::io::{ClientFrame, ConnId, Output, Outputs};
use crate::request::clients::{NewClient, ReconnectingClient, Submission};
use crate::request::cost::{CHANGE, INPUT_BUDGET};
use crate::request::older_releases::needs_3_5;
use crate::status::{ClientLimit, PeerEvent};
use crate::time::Now;
use crate::zab::leader::RoleOver;

impl Peer {
    /// Handles a client's connect request. The checks run in the same order as in Apache ZooKeeper.
    pub(super) fn client_connect(
        &mut self,
        conn: ConnId,
        client: NewClient,
        request: &ConnectRequest,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        let local = &mut self.local;
        let read_only = local.clients.is_read_only();
        let refused = if !local.serving && !read_only {
            Some("this server has no leader")
        } else if self
            .role
            .leading()
            .is_some_and(|leading| leading.is_cut_off(local))
        {
            Some("this leader has lost its quorum")
        } else if self.role.suspects_leader() {
            Some("this server has lost contact with its leader")
        } else if read_only && request.read_only != Some(true) {
            Some("this server is in read-only mode, which the client does not accept")
        } else if request.last_zxid_seen > local.db.last_applied() {
            Some("the client has seen newer data than this server has")
        } else {
            None
        };
        if let Some(why) = refused {
            local.clients.close(conn, why, out);
            return Ok(());
        }
        let wanted = request.timeout_ms.max(local.cfg.session_timeout_min_ms);
        let timeout_ms = wanted.min(local.cfg.session_timeout_max_ms);
        match request.session {
            None => self.new_session(conn, client, request.read_only, timeout_ms, now, out),
            Some(session) => {
                self.reconnect_session(conn, client, request, session, timeout_ms, now, out);
                Ok(())
            }
        }
    }

    fn new_session(
        &mut self,
        conn: ConnId,
        client: NewClient,
        read_only: Option<bool>,
        timeout_ms: i32,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        let local = &mut self.local;
        // Without a quorum no global session can be created. A read-only client does not need one.
        let begins_locally = local.clients.is_read_only()
            || local.cfg.session_modes.local && local.cfg.membership.is_some();
        let known = local.db.session_count() + local.local_sessions.len();
        if known >= local.cfg.limits.sessions && !client.is_super() {
            let limit = ClientLimit::Sessions;
            out.push(Output::Event(PeerEvent::LimitReached { limit }));
            let why = "the maximum number of sessions is reached (quorate.sessions.max)";
            local.clients.close(conn, why, out);
            return Ok(());
        }
        let session = local.next_session_id(begins_locally);
        local
            .clients
            .connect(conn, client, session, timeout_ms, read_only, out);
        if begins_locally {
            local.local_sessions.add(session, timeout_ms, now.mono);
            local.settle_session(conn, true, out);
            return Ok(());
        }
        local.clients.begin_lease(conn);
        local.clients.await_session(conn);
        self.create_session(session, timeout_ms, now, out)
    }

    /// Creates a global session, through a createSession transaction.
    pub(super) fn create_session(
        &mut self,
        session: SessionId,
        timeout_ms: i32,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        match &mut self.role {
            Role::Leading(leading) => {
                leading.create_session(session, timeout_ms, &mut self.local, now, out)
            }
            Role::Learner(learner) => {
                learner.create_session(session, timeout_ms, out);
                Ok(())
            }
            Role::Draining | Role::Looking(_) => Ok(()),
        }
    }

    #[expect(
        clippy::too_many_arguments,
        reason = "what a first frame says, and the outputs"
    )]
    fn reconnect_session(
        &mut self,
        conn: ConnId,
        client: NewClient,
        request: &ConnectRequest,
        session: SessionId,
        timeout_ms: i32,
        now: Now,
        out: &mut Outputs,
    ) {
        let local = &mut self.local;
        let read_only = local.clients.is_read_only();
        if read_only && !local.may_read_without_quorum(session) {
            let why = "a session with ephemeral znodes cannot continue on a read-only server";
            local.clients.close(conn, why, out);
            return;
        }
        // A client that has seen no transaction is not protected from a learner that lags behind the session key.
        if matches!(self.role, Role::Learner(_))
            && request.last_zxid_seen == Zxid::ZERO
            && local.db.lacks_key_for(session)
        {
            local.clients.close(
                conn,
                "this server has not received the session key yet",
                out,
            );
            return;
        }
        // Check the password before registering the connection, so that a wrong one cannot evict the session's owner.
        let refused = if !local.db.is_session_password(session, &request.password) {
            Some("wrong session password")
        } else if local
            .custody
            .timeline()
            .has_abandoned(request.last_zxid_seen)
        {
            // The client may believe that it holds a lock which this history lacks. Its session times out as usual.
            Some("the session has seen transactions that a forced recovery lost, and expires")
        } else {
            None
        };
        if let Some(why) = refused {
            let frame = ConnectResponse::refusal(request.read_only).encode().into();
            out.push(Output::ToClient { conn, frame });
            local.clients.close(conn, why, out);
            return;
        }
        local
            .clients
            .connect(conn, client, session, timeout_ms, request.read_only, out);
        if read_only && local.db.session_timeout_ms(session).is_some() {
            local.local_sessions.add(session, timeout_ms, now.mono);
        }
        let here = local.local_sessions.touch(session, timeout_ms, now.mono);
        if !here {
            local.clients.begin_lease(conn);
            local.clients.renew_during_handshake(&local.db, conn);
        }
        let returning = ReconnectingClient {
            conn,
            session,
            timeout_ms,
        };
        match &mut self.role {
            Role::Learner(learner) if !here && !read_only => {
                learner.reopen_session(returning, local, out);
            }
            Role::Leading(leading) if !here => {
                leading.reopen_session(returning, local, now, out);
            }
            // A local session needs no revalidation, but requests from its previous connection may still be in flight.
            Role::Learner(learner) if here && !read_only => {
                learner.reopen_local_session(returning, local, out);
            }
            Role::Leading(leading) => {
                leading.reopen_local_session(returning, local, now, out);
            }
            Role::Draining | Role::Looking(_) | Role::Learner(_) => {
                local.settle_session(conn, here, out);
            }
        }
    }

    /// Handles a frame that has just arrived from a connected client.
    pub(super) fn client_frame(
        &mut self,
        conn: ConnId,
        frame: ClientFrame,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        self.local.clients.charge(conn, &frame);
        self.local.clients.record_activity(conn);
        self.route_frame(conn, frame, now, out)
    }

    /// Extends the session and the lease of a connection, as a ping would.
    pub(super) fn keep_alive(&mut self, conn: ConnId, now: Now) {
        if let Some((session, timeout_ms)) = self.local.clients.session_of(conn) {
            self.local.clients.record_activity(conn);
            self.touch(session, timeout_ms, now);
        }
    }

    /// Queues, defers or executes a client frame, whether it has just arrived or had to wait earlier.
    pub(super) fn route_frame(
        &mut self,
        conn: ConnId,
        frame: ClientFrame,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        let Some((session, timeout_ms)) = self.local.clients.session_of(conn) else {
            return Ok(());
        };
        if self.local.clients.is_suspended(conn) {
            if self.local.role_change.is_some() || self.local.local_sessions.contains(session) {
                // Local sessions still expire. So do global ones while this server switches between follower and
                // observer, because the leader is still up.
                self.touch(session, timeout_ms, now);
            }
            self.queue_suspended_frame(conn, frame, out);
            return Ok(());
        }
        if !self.touch(session, timeout_ms, now) {
            // The session is closing, which will also close its connection, so send no reply.
            return Ok(());
        }
        let Some(frame) = self.local.clients.queue_if_blocked(conn, frame, out) else {
            return Ok(());
        };
        let local = &mut self.local;
        match local.clients.defer(&local.db, conn, frame) {
            Some(frame) => self.execute((conn, session), frame, 0, now, out),
            None => Ok(()),
        }
    }

    /// Executes the expensive requests that the fair scheduler postponed, until their total cost reaches
    /// `INPUT_BUDGET`.
    pub(super) fn run_deferred(&mut self, now: Now, out: &mut Outputs) -> Result<(), RoleOver> {
        let mut spent = 0;
        while spent < INPUT_BUDGET
            && let Some((conn, frame, cost)) = self.local.clients.next_deferred(&self.local.db)
        {
            spent += cost + CHANGE;
            if let Some((session, timeout_ms)) = self.local.clients.session_of(conn)
                && self.touch(session, timeout_ms, now)
            {
                self.execute((conn, session), frame, cost, now, out)?;
            }
            self.local.clients.executed(&self.local.db, conn);
        }
        Ok(())
    }

    /// Executes a client frame that no longer has to wait. `cost` is the frame's estimated CPU cost if the fair
    /// scheduler postponed it, and 0 otherwise.
    fn execute(
        &mut self,
        (conn, session): (ConnId, SessionId),
        frame: ClientFrame,
        cost: u64,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        if let Some((xid, code)) = self.refusal(session, &frame) {
            let local = &mut self.local;
            local.clients.refuse(&local.db, conn, xid, code, out);
            return Ok(());
        }
        let local = &mut self.local;
        let Some(frame) = local.clients.offload(&local.db, conn, frame, cost, out) else {
            return Ok(());
        };
        let mut instead = None;
        if self.local.local_sessions.contains(session) {
            if is_close(&frame) {
                return self.close_local(conn, session, frame, out);
            }
            instead = self.upgrade_if_due(conn, &frame, now, out)?;
        }
        let local = &mut self.local;
        let Some(submission) = local.clients.handle_frame(&local.db, conn, frame, out) else {
            return Ok(());
        };
        if let Some(code) = instead {
            local.override_error(session, submission.xid, code);
        }
        self.submit(submission, now, out)
    }

    /// Extends a session's expiry. Returns false if this server knows that the session is gone or closing, or has no
    /// leader.
    pub(super) fn touch(&mut self, session: SessionId, timeout_ms: i32, now: Now) -> bool {
        let local = &mut self.local.local_sessions;
        if local.touch(session, timeout_ms, now.mono) {
            return true;
        }
        match &mut self.role {
            Role::Leading(leading) => leading.touch_session(session, timeout_ms, now),
            Role::Learner(learner) => {
                learner.touch_session(session, timeout_ms);
                true
            }
            Role::Draining | Role::Looking(_) => false,
        }
    }

    /// Returns the error for a frame that must be refused: a write or sync in read-only mode, a write that a leader
    /// on ZooKeeper 3.4 does not know or, on the leader, a non-write of a session that has moved to another server.
    /// Writes of a moved session fail as transactions instead.
    fn refusal(&mut self, session: SessionId, frame: &ClientFrame) -> Option<(Xid, ErrorCode)> {
        let (xid, op) = match frame {
            ClientFrame::Request { xid, request, .. } => (*xid, request.op()),
            ClientFrame::Undecodable { xid, op, .. } => (*xid, *op),
            ClientFrame::WritesInMultiRead { xid } => (*xid, OpCode::MultiRead),
            ClientFrame::Sasl { xid, .. } => (*xid, OpCode::Sasl),
            ClientFrame::Unimplemented { .. }
            | ClientFrame::Oversized { .. }
            | ClientFrame::Throttled { .. } => return None,
        };
        if self.local.clients.is_read_only() {
            let db = &self.local.db;
            let ends_for_all =
                op == OpCode::CloseSession && db.session_timeout_ms(session).is_some();
            let refused = needs_quorum(op) || ends_for_all;
            return refused.then_some((xid, ErrorCode::NotReadOnly));
        }
        if let Role::Learner(learner) = &self.role
            && self
                .local
                .election
                .members_on_3_4()
                .contains(&learner.leader)
        {
            let is_unknown = if let ClientFrame::Request { request, .. } = frame {
                needs_3_5(request)
            } else {
                matches!(
                    op,
                    OpCode::Create2 | OpCode::CreateContainer | OpCode::CreateTtl
                )
            };
            return is_unknown.then_some((xid, ErrorCode::Unimplemented));
        }
        let Role::Leading(leading) = &mut self.role else {
            return None;
        };
        if op == OpCode::CloseSession || op.is_write() {
            return None;
        }
        let moved = leading.has_moved(session) && !self.local.local_sessions.contains(session);
        moved.then_some((xid, ErrorCode::SessionMoved))
    }

    /// Upgrades a local session to a global one before it creates its first ephemeral node. If upgrading is disabled,
    /// the leader will fail the create as if the session had expired; the return value is then the error code that the
    /// client should get instead.
    fn upgrade_if_due(
        &mut self,
        conn: ConnId,
        frame: &ClientFrame,
        now: Now,
        out: &mut Outputs,
    ) -> Result<Option<ErrorCode>, RoleOver> {
        let ClientFrame::Request { request, .. } = frame else {
            return Ok(None);
        };
        if !makes_ephemeral(request) {
            return Ok(None);
        }
        if self.local.cfg.session_modes.local_upgrading {
            if let Some((session, negotiated_ms)) = self.local.clients.session_of(conn)
                && let Some(first_ms) = self.local.local_sessions.remove(session)
            {
                // Create the global session with the longer of its original and its current timeout. The connection's
                // lease (the time for which it relies on the session not expiring) must not outlast the session's
                // timeout.
                let timeout_ms = first_ms.max(negotiated_ms);
                self.local.clients.begin_lease(conn);
                self.create_session(session, timeout_ms, now, out)?;
                // The leader tracks the session's expiry from now on. Report this request to it as the session's first
                // activity.
                self.touch(session, timeout_ms, now);
            }
            return Ok(None);
        }
        // A multi in Apache's dialect keeps the leader's error. ClickHouse would take it for the end of its session.
        let is_replaced =
            matches!(request, Request::Create { .. }) || self.local.clients.is_keeper(conn);
        Ok(is_replaced.then_some(ErrorCode::EphemeralOnLocalSession))
    }

    /// Closes a local session at its client's request, without a transaction.
    fn close_local(
        &mut self,
        conn: ConnId,
        session: SessionId,
        frame: ClientFrame,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        let ClientFrame::Request { xid, .. } = frame else {
            return Ok(());
        };
        let local = &mut self.local;
        local.local_sessions.remove(session);
        local.clients.close_local(&local.db, conn, xid, out);
        Ok(())
    }

    /// Removes the local sessions that have timed out, and closes their connections.
    pub(super) fn expire_local_sessions(&mut self, now: Now, out: &mut Outputs) {
        for session in self.local.local_sessions.take_expired(now.mono) {
            out.push(Output::Event(PeerEvent::LocalSessionExpired { session }));
            self.local.clients.drop_session(session, out);
        }
    }

    pub(super) fn submit(
        &mut self,
        submission: Submission,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        self.local.clients.enter_window(&self.local.db, &submission);
        match &mut self.role {
            Role::Leading(leading) => leading.submit(submission, &mut self.local, now, out),
            Role::Learner(learner) => {
                learner.submit(submission, &mut self.local, out);
                Ok(())
            }
            Role::Draining | Role::Looking(_) => Ok(()),
        }
    }
}

fn is_close(frame: &ClientFrame) -> bool {
    matches!(
        frame,
        ClientFrame::Request {
            request: Request::CloseSession,
            ..
        }
    )
}

/// Whether Apache's `ReadOnlyRequestProcessor` refuses this operation for every session.
fn needs_quorum(op: OpCode) -> bool {
    op.is_write() || op == OpCode::Sync
}

/// Whether a request creates an ephemeral node and so upgrades a local session. createContainer and createTTL never do,
/// whatever their flags.
fn makes_ephemeral(request: &Request) -> bool {
    let ephemeral = |create: &CreateRequest, op: CreateOp| {
        matches!(op, CreateOp::Create | CreateOp::Create2) && matches!(create.flags, 1 | 3)
    };
    if let Request::Create { create, op } = request {
        return ephemeral(create, *op);
    }
    let in_multi =
        |op: &MultiOp| matches!(op, MultiOp::Create { create, op } if ephemeral(create, *op));
    if let Request::KeeperWrite(batch) = request {
        return batch.parts().iter().any(|part| {
            matches!(part, KeeperWrite::Standard(op) if in_multi(op))
                || matches!(part, KeeperWrite::CreateIfNotExists(create) if ephemeral(create, CreateOp::Create))
        });
    }
    matches!(request, Request::Multi(ops) if ops.iter().any(in_multi))
}
