//! The client connections of this server. Each has a FIFO queue, so that replies are sent in request order, and a read
//! waits only for the writes of its own connection.
//!
//! Writes are pipelined: each is submitted to the leader without waiting for earlier ones, and is answered when this
//! server applies its transaction. The reads queued behind a write run right after it, before any newer transaction is
//! applied. Mirrors Apache's `CommitProcessor` and `FinalRequestProcessor`.

mod account;
mod answer;
mod audit;
mod backlog;
mod conn;
mod credentials;
mod deferred;
mod fairness;
mod flow;
mod intake;
mod keeper;
mod keeper_write;
mod large_read;
mod lease;
mod limits;
mod refusal;
mod reply;
mod shared;
mod shedding;
mod submission;
mod suspension;
mod traffic;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use zk_wire::client::ConnectResponse;
use zk_wire::{Id, SessionId};

use account::Account;
pub(crate) use account::WINDOW_EXPENSIVE;
use audit::Auditor;
use backlog::{Backlog, BacklogTotals};
use conn::{Conn, KeeperUse, PendingRequest};
use deferred::{Deferred, memory_of};
use fairness::Scheduler;
use flow::Flow;
use lease::{FrameKind, Lease, Renewals};
pub(crate) use submission::{ReleasedRequests, Submission, SubmissionKind};
pub(crate) use suspension::{HandshakeRetry, ResumeGuarantees};

use crate::config::{AuthSettings, ClientLimits, HoldSettings, PeerConfig};
use crate::db::Database;
use crate::io::{CloseCause, ConnId, Output, Outputs};
use crate::namespaces::NamespaceCache;
use crate::request::auth;
use crate::sasl::{DigestMd5, NONCE_LEN, Service};
use crate::socket::request_bytes;
use crate::time::Mono;
use crate::virtual_nodes::VirtualNodes;
use crate::watch::SharedWatchTable;

/// Maximum number of connections and unanswered requests at which their invariants are checked after each input.
const CHECKED_MAX: u64 = 500;

/// The transport-level details of a client that is connecting.
#[derive(Debug)]
pub(crate) struct NewClient {
    /// The client's IP address.
    pub(crate) ip: String,
    /// Identities that the transport has authenticated, such as the subject of a TLS certificate.
    pub(crate) identities: Vec<Id>,
    /// Fresh random bytes for this connection's DIGEST-MD5 challenge.
    pub(crate) nonce: [u8; NONCE_LEN],
    /// Whether the ensemble has tenants, which may log in with SASL although no users are configured.
    pub(crate) may_be_tenant: bool,
    /// Whether the client asks to continue an existing session.
    pub(crate) resumes: bool,
}

impl NewClient {
    /// Whether the client connects as the superuser, as only the server's internal client for administrative tasks
    /// does.
    pub(crate) fn is_super(&self) -> bool {
        let mut schemes = self.identities.iter().map(|id| id.scheme.as_deref());
        schemes.any(|scheme| scheme == Some("super"))
    }
}

/// A connection on which a client asks to continue an existing session.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReconnectingClient {
    pub(crate) conn: ConnId,
    pub(crate) session: SessionId,
    /// The negotiated session timeout.
    pub(crate) timeout_ms: i32,
}

/// All client connections of this server, and their watches.
#[derive(Debug)]
pub(crate) struct Clients {
    settings: Arc<AuthSettings>,
    /// Whether this server checks the ACLs of writes before submitting them to the leader.
    eager_check: bool,
    conns: BTreeMap<ConnId, Conn>,
    by_session: BTreeMap<SessionId, ConnId>,
    watches: SharedWatchTable,
    limits: ClientLimits,
    /// Bytes allocated for the read replies produced during the current call to `Peer::handle`.
    turn_bytes: u64,
    /// The accumulated cost of the watch notifications for the transaction that is being applied.
    notified_cost: u64,
    scheduler: Scheduler,
    /// The connections whose writes wait after a refusal, by the end of the pause.
    pauses: VecDeque<(Mono, ConnId)>,
    /// Number of expensive reads (such as a long getChildren) that are running outside the core's lock, including those
    /// of closed connections.
    large_reads: usize,
    flow: Flow,
    auditor: Auditor,
    /// Whether this server is in read-only mode, serving reads without a quorum.
    read_only: bool,
    suspension_limits: HoldSettings,
    /// Number and size of the request frames, over all connections, that wait for a session handshake, a leader or a
    /// lease renewal.
    backlog_totals: BacklogTotals,
    /// Number of connections that have completed the session handshake.
    established: u64,
    /// Number of requests, over all connections, that wait for their reply or for the fair scheduler.
    pending_requests: u64,
    /// The earliest time at which a suspended connection (one that is waiting for a leader) times out.
    next_suspension_deadline: Option<Mono>,
    renewals: Renewals,
    /// The time of the input that the core is handling.
    now: Mono,
    namespaces: NamespaceCache,
    /// `None` if Keeper's extensions are disabled.
    virtual_nodes: Option<VirtualNodes>,
}

impl Clients {
    pub(crate) fn new(config: &PeerConfig, now: Mono) -> Self {
        let settings = Arc::new(config.auth.clone());
        Self {
            // The eager ACL check only saves the leader work, so a standalone server skips it.
            eager_check: config.auth.eager_acl_check && config.membership.is_some(),
            conns: BTreeMap::new(),
            by_session: BTreeMap::new(),
            watches: SharedWatchTable::default(),
            limits: config.limits,
            turn_bytes: 0,
            notified_cost: 0,
            scheduler: Scheduler::default(),
            pauses: VecDeque::new(),
            large_reads: 0,
            flow: Flow::new(&config.limits),
            auditor: Auditor {
                enabled: config.audit,
                settings: Arc::clone(&settings),
            },
            read_only: false,
            suspension_limits: config.hold,
            backlog_totals: BacklogTotals::default(),
            established: 0,
            pending_requests: 0,
            next_suspension_deadline: None,
            renewals: Renewals::default(),
            now,
            settings,
            namespaces: NamespaceCache::default(),
            virtual_nodes: VirtualNodes::new(config),
        }
    }

    /// Whether this server is in read-only mode: it has no quorum, and admits only clients that accept read-only
    /// servers.
    pub(crate) fn is_read_only(&self) -> bool {
        self.read_only
    }

    pub(crate) fn set_read_only(&mut self, read_only: bool) {
        self.read_only = read_only;
    }

    /// Resets the connection of a session that has expired, if this server has one.
    pub(crate) fn drop_session(&mut self, session: SessionId, out: &mut Outputs) {
        if let Some(conn) = self.by_session.get(&session).copied() {
            self.reset(conn, CloseCause::SessionEnded, out);
        }
    }

    /// Closes the connection of a session that has moved to another server.
    pub(crate) fn close_moved_session(&mut self, session: SessionId, out: &mut Outputs) {
        if let Some(conn) = self.by_session.get(&session).copied() {
            self.close(conn, "the session continued on another server", out);
        }
    }

    /// Number of connections that have completed the session handshake.
    pub(crate) fn established_count(&self) -> u64 {
        let open = || self.conns.values().filter(|c| c.established).count() as u64;
        debug_assert_eq!(self.established, open());
        self.established
    }

    pub(crate) fn watch_count(&self) -> u64 {
        self.watches.lock().len()
    }

    /// Returns the number of connections with data watches, of watched paths, and of data watches.
    pub(crate) fn data_watch_counts(&self) -> [u64; 3] {
        self.watches.lock().data_counts()
    }

    /// Calls `report` with the session and path of every data watch.
    pub(crate) fn with_data_watches<T>(
        &self,
        report: impl FnOnce(&mut dyn Iterator<Item = (SessionId, String)>) -> T,
    ) -> T {
        let session = |conn| self.session_of(conn).map(|(session, _)| session);
        let table = self.watches.lock();
        let watches = table.data_watches();
        report(&mut watches.filter_map(|(conn, path)| Some((session(conn)?, path.to_owned()))))
    }

    /// Number of unanswered requests, without those that wait for their clients to read.
    pub(crate) fn outstanding(&self) -> u64 {
        let waiting = || {
            self.conns
                .values()
                .map(|c| (c.queue.len() + c.deferred.frames().len()) as u64)
                .sum::<u64>()
        };
        debug_assert_eq!(self.pending_requests, waiting());
        (self.pending_requests).saturating_sub(self.flow.total.parked)
    }

    /// Whether `globalOutstandingLimit` is reached.
    pub(crate) fn is_saturated(&self) -> bool {
        self.flow.total.in_progress >= self.flow.limits.outstanding
    }

    /// Lowers the memory limits of the flow control to what `bytes` of free memory allow, or restores them.
    pub(crate) fn set_free_memory(&mut self, bytes: u64) {
        self.flow.set_limits(&self.limits, bytes);
    }

    /// Returns the time of the next [`Clients::check_flow`].
    pub(crate) fn flow_deadline(&self) -> Option<Mono> {
        self.flow.check_at
    }

    /// Asserts that the running totals of flow control match the connections. Skips the check above `CHECKED_MAX`
    /// connections and requests, where it would make a debug build too slow.
    pub(crate) fn check_invariants(&self) {
        if self.conns.len() as u64 + self.pending_requests > CHECKED_MAX {
            return;
        }
        self.flow.check_invariants(self.conns.iter());
        for conn in self.conns.values() {
            conn.account.check_invariants();
            let withheld = conn.lease.as_ref().map_or(0, Lease::withheld_bytes);
            assert_eq!(conn.account.withheld_bytes, withheld);
            assert_eq!(
                conn.deferred.bytes(),
                conn.deferred.frames().iter().map(memory_of).sum()
            );
        }
    }

    /// Registers a new connection for a new or existing session, and closes the session's previous connection to this
    /// server.
    pub(crate) fn connect(
        &mut self,
        id: ConnId,
        client: NewClient,
        session: SessionId,
        timeout_ms: i32,
        read_only: Option<bool>,
        out: &mut Outputs,
    ) {
        if let Some(old) = self.by_session.insert(session, id) {
            self.close(old, "the client reconnected with the same session", out);
        }
        let is_internal = client.is_super();
        let NewClient {
            ip,
            identities,
            nonce,
            may_be_tenant,
            resumes,
        } = client;
        let sasl = may_be_tenant || self.settings.credentials.sasl_users.is_some();
        let mut conn = Conn {
            session,
            timeout_ms,
            identities: auth::initial_identities(&self.settings, &ip, identities).into(),
            sasl: sasl.then(|| Box::new(DigestMd5::new(Service::CLIENTS, nonce))),
            read_only,
            established: false,
            lease: None,
            suspended_until: None,
            move_id: None,
            moved: false,
            closing: false,
            is_internal,
            last_write_at: self.now,
            keeper: match resumes {
                true => KeeperUse::None,
                false => KeeperUse::Undecided,
            },
            token: None,
            backlog: Backlog::default(),
            deferred: Deferred::default(),
            account: Account::default(),
            // An idle connection has one request at a time. The first push would allocate room for four.
            queue: VecDeque::with_capacity(1),
            behind_read: None,
        };
        conn.account.add_request(request_bytes(0, None));
        self.flow.update(id, &mut conn, self.now);
        self.conns.insert(id, conn);
    }

    /// Makes a connection wait for its createSession transaction before the handshake completes.
    pub(crate) fn await_session(&mut self, id: ConnId) {
        if let Some(conn) = self.conns.get_mut(&id) {
            self.pending_requests += 1;
            conn.queue.push_back(PendingRequest::Connect);
        }
    }

    /// Returns a connection's session and its timeout in ms.
    pub(crate) fn session_of(&self, id: ConnId) -> Option<(SessionId, i32)> {
        self.conns.get(&id).map(|c| (c.session, c.timeout_ms))
    }

    /// Completes the handshake of a connection that needs no createSession transaction: a reconnect, or a local
    /// session. Returns the frames that arrived in the meantime, for the caller to handle. If the session is not
    /// `valid`, reports it as expired and closes the connection.
    pub(crate) fn complete_handshake(
        &mut self,
        db: &Database,
        id: ConnId,
        valid: bool,
        out: &mut Outputs,
    ) -> Option<ReleasedRequests> {
        let conn = self.conns.get_mut(&id).filter(|c| !c.established)?;
        if !valid {
            let frame = ConnectResponse::refusal(conn.read_only).encode().into();
            out.push(Output::ToClient { conn: id, frame });
            self.close(id, "the session has expired", out);
            return None;
        }
        // Cap the timeout at the value in the session's createSession. A new leader knows only that value, so this
        // server cannot guarantee the client that its session survives for longer.
        let created_with = db.session_timeout_ms(conn.session);
        if let Some(timeout_ms) = created_with.filter(|ms| *ms < conn.timeout_ms)
            && let Some(lease) = &mut conn.lease
        {
            let by_ms = conn.timeout_ms.abs_diff(timeout_ms).into();
            self.renewals.shorten(id, lease, by_ms, timeout_ms);
            conn.timeout_ms = timeout_ms;
        }
        self.accept(db, id, out)
    }

    /// Sends the connect response and marks the connection as established. Returns the frames that arrived during the
    /// handshake.
    fn accept(&mut self, db: &Database, id: ConnId, out: &mut Outputs) -> Option<ReleasedRequests> {
        let conn = self.conns.get_mut(&id)?;
        conn.established = true;
        self.established += 1;
        let frame =
            reply::connect_response(db, conn, self.read_only && conn.suspended_until.is_none());
        let released = ReleasedRequests::frames(id, self.backlog_totals.take(&mut conn.backlog));
        self.send(db, id, FrameKind::Reply, frame, out);
        Some(released)
    }

    /// Closes a connection after the frames already sent, but without those that wait for a lease renewal. A backlog is
    /// dropped too, because no lease covers its delivery any more.
    pub(crate) fn close(&mut self, conn: ConnId, why: impl Into<CloseCause>, out: &mut Outputs) {
        let is_behind = self.conns.get(&conn).is_some_and(|c| c.account.is_behind());
        self.disconnect(conn, why.into(), is_behind, out);
    }

    /// Closes a connection, and delivers nothing more.
    fn reset(&mut self, conn: ConnId, why: impl Into<CloseCause>, out: &mut Outputs) {
        self.disconnect(conn, why.into(), true, out);
    }

    /// Sends the reply to a closeSession, and closes the connection after all its frames. They need no lease, because a
    /// client that has closed its session holds no lock.
    fn finish(&mut self, conn: ConnId, reply: Bytes, out: &mut Outputs) {
        self.flush(conn, out);
        let frame = reply.into();
        out.push(Output::ToClient { conn, frame });
        self.disconnect(conn, CloseCause::SessionEnded, false, out);
    }

    fn disconnect(&mut self, conn: ConnId, cause: CloseCause, is_reset: bool, out: &mut Outputs) {
        out.push(Output::CloseClient {
            conn,
            cause,
            is_reset,
        });
        self.drop_conn(conn, out);
    }

    /// Removes all state of a closed connection, including its watches.
    pub(crate) fn drop_conn(&mut self, id: ConnId, out: &mut Outputs) {
        if let Some(mut conn) = self.conns.remove(&id) {
            self.auditor.connection_closed(&conn, out);
            self.backlog_totals.take(&mut conn.backlog);
            if let Some(lease) = &conn.lease {
                self.renewals.forget(id, lease);
            }
            self.established -= u64::from(conn.established);
            self.pending_requests -= (conn.queue.len() + conn.deferred.frames().len()) as u64;
            self.scheduler.unschedule(id, &mut conn.deferred);
            self.flow.forget(id, &conn.account);
            if self.by_session.get(&conn.session) == Some(&id) {
                self.by_session.remove(&conn.session);
            }
        }
        self.watches.get_mut().remove_conn(id);
    }

    pub(crate) fn close_all(&mut self, why: &'static str, out: &mut Outputs) {
        for (id, conn) in std::mem::take(&mut self.conns) {
            self.auditor.connection_closed(&conn, out);
            self.flow.forget(id, &conn.account);
            out.push(Output::CloseClient {
                conn: id,
                cause: why.into(),
                is_reset: conn.account.is_behind(),
            });
        }
        self.by_session.clear();
        self.backlog_totals = BacklogTotals::default();
        self.renewals = Renewals::default();
        self.scheduler = Scheduler::default();
        (self.established, self.pending_requests) = (0, 0);
        self.watches = SharedWatchTable::default();
    }
}
