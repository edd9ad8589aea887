//! Client connections of this server: one queue each, so that replies leave in the order in which
//! requests came, and a read waits for the writes of its own connection only.
//!
//! A write is handed on at once, so that writes pipeline; its reply is due when its transaction is
//! applied here. Reads behind it wait in the queue and run right after, before anything newer is
//! applied (`CommitProcessor`, `FinalRequestProcessor`).

mod answer;
mod audit;
mod backlog;
mod conn;
mod credentials;
mod fairness;
mod hold;
mod intake;
mod large_read;
mod lease;
mod limits;
mod mistakes;
mod reply;
mod shared;
mod traffic;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use zk_wire::client::ConnectResponse;
use zk_wire::{Id, SessionId};

use audit::Auditor;
use backlog::{Backlog, Totals};
use conn::{Conn, Waiting};
pub(crate) use conn::{Submission, Submitted};
pub(crate) use fairness::WINDOW_EXPENSIVE;
use fairness::{Deferred, Scheduler};
pub(crate) use hold::{Released, Resume, ResumeGuarantees};
use lease::{FrameKind, Renewals};

use crate::bugs::Bugs;
use crate::config::{AuthSettings, ClientLimits, HoldSettings, PeerConfig};
use crate::db::Database;
use crate::io::{ConnId, Output, Outputs, SESSION_ENDED};
use crate::namespaces::Namespaces;
use crate::request::auth;
use crate::sasl::{DigestMd5, NONCE_LEN, Service};
use crate::time::Mono;
use crate::watch::WatchTable;

/// What is known of a client that connects.
#[derive(Debug)]
pub(crate) struct NewClient {
    /// Remote address.
    pub(crate) ip: String,
    /// What its transport proved beside the address.
    pub(crate) identities: Vec<Id>,
    /// Random bytes that were never used before.
    pub(crate) nonce: [u8; NONCE_LEN],
}

impl NewClient {
    /// Whether it comes from within the server, on behalf of an operator.
    pub(crate) fn is_super(&self) -> bool {
        let mut schemes = self.identities.iter().map(|id| id.scheme.as_deref());
        schemes.any(|scheme| scheme == Some("super"))
    }
}

/// A client that came back with its session, on a connection of this server.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Returning {
    pub(crate) conn: ConnId,
    pub(crate) session: SessionId,
    /// Time-out of the session, ms.
    pub(crate) timeout_ms: i32,
}

/// All connections of this server, and their watches.
#[derive(Debug)]
pub(crate) struct Clients {
    settings: Arc<AuthSettings>,
    /// Whether writes are checked here before the leader checks them.
    eager_check: bool,
    conns: BTreeMap<ConnId, Conn>,
    by_session: BTreeMap<SessionId, ConnId>,
    watches: WatchTable,
    limits: ClientLimits,
    /// Bytes of the answers to reads that the present input gave.
    turn_bytes: u64,
    /// The cost of the notifications of the transaction that is being applied.
    notified_cost: u64,
    scheduler: Scheduler,
    /// Large reads that the shell has not answered, also those of closed connections.
    large_reads: usize,
    auditor: Auditor,
    /// Whether this server serves without a quorum.
    read_only: bool,
    hold: HoldSettings,
    /// Frames that wait, of all connections.
    held: Totals,
    /// Connections with a settled session.
    open: u64,
    /// Queued and deferred requests of all connections.
    waiting: u64,
    /// When the first suspended connection closes.
    hold_until: Option<Mono>,
    renewals: Renewals,
    /// The time of the present input.
    now: Mono,
    namespaces: Namespaces,
    bugs: Bugs,
}

impl Clients {
    /// No connection yet.
    pub(crate) fn new(config: &PeerConfig, now: Mono) -> Self {
        let settings = Arc::new(config.auth.clone());
        Self {
            // A server alone has nobody to spare the work.
            eager_check: config.auth.eager_acl_check && config.membership.is_some(),
            conns: BTreeMap::new(),
            by_session: BTreeMap::new(),
            watches: WatchTable::default(),
            limits: config.limits,
            turn_bytes: 0,
            notified_cost: 0,
            scheduler: Scheduler::default(),
            large_reads: 0,
            auditor: Auditor {
                on: config.audit,
                settings: Arc::clone(&settings),
            },
            read_only: false,
            hold: config.hold,
            held: Totals::default(),
            open: 0,
            waiting: 0,
            hold_until: None,
            renewals: Renewals::default(),
            now,
            settings,
            namespaces: Namespaces::default(),
            bugs: config.bugs,
        }
    }

    /// Whether this server serves without a quorum, and so only those who ask for that.
    pub(crate) fn is_read_only(&self) -> bool {
        self.read_only
    }

    pub(crate) fn set_read_only(&mut self, read_only: bool) {
        self.read_only = read_only;
    }

    /// Closes the connection of a session that is over.
    pub(crate) fn drop_session(&mut self, session: SessionId, out: &mut Outputs) {
        if let Some(conn) = self.by_session.get(&session).copied() {
            self.close(conn, SESSION_ENDED, out);
        }
    }

    /// Closes the connection of a session that acts through another server now.
    pub(crate) fn leave_to_another(&mut self, session: SessionId, out: &mut Outputs) {
        if let Some(conn) = self.by_session.get(&session).copied() {
            self.close(conn, "the session continued on another server", out);
        }
    }

    /// Number of connections with a session.
    pub(crate) fn open_count(&self) -> u64 {
        let open = || self.conns.values().filter(|c| c.open).count() as u64;
        debug_assert_eq!(self.open, open());
        self.open
    }

    /// Number of watches.
    pub(crate) fn watch_count(&self) -> u64 {
        self.watches.len()
    }

    /// See [`WatchTable::data_counts`].
    pub(crate) fn data_watch_counts(&self) -> [u64; 3] {
        self.watches.data_counts()
    }

    /// Watches on data, by session.
    pub(crate) fn data_watches(&self) -> impl Iterator<Item = (SessionId, &str)> {
        let session = |conn| self.session_of(conn).map(|(session, _)| session);
        self.watches
            .data_watches()
            .filter_map(move |(conn, path)| Some((session(conn)?, path)))
    }

    /// Requests that wait for an answer.
    pub(crate) fn outstanding(&self) -> u64 {
        let waiting = || {
            self.conns
                .values()
                .map(|c| (c.queue.len() + c.deferred.frames.len()) as u64)
                .sum::<u64>()
        };
        debug_assert_eq!(self.waiting, waiting());
        self.waiting
    }

    /// A connection begins, for a new or an old session; an older connection of the same session on
    /// this server is closed.
    pub(crate) fn connect(
        &mut self,
        id: ConnId,
        who: NewClient,
        session: SessionId,
        timeout_ms: i32,
        read_only: Option<bool>,
        out: &mut Outputs,
    ) {
        if let Some(old) = self.by_session.insert(session, id) {
            self.close(old, "the client reconnected with the same session", out);
        }
        let NewClient {
            ip,
            identities,
            nonce,
        } = who;
        let sasl = self.settings.credentials.sasl_users.is_some();
        let conn = Conn {
            session,
            timeout_ms,
            identities: auth::at_connect(&self.settings, &ip, identities).into(),
            sasl: sasl.then(|| Box::new(DigestMd5::new(Service::CLIENTS, nonce))),
            read_only,
            open: false,
            lease: None,
            suspended: None,
            move_id: None,
            moved: false,
            closing: false,
            held: Backlog::default(),
            deferred: Deferred::default(),
            queue: VecDeque::new(),
            behind_read: None,
        };
        self.conns.insert(id, conn);
    }

    /// The connection waits for the transaction that creates its session.
    pub(crate) fn await_session(&mut self, id: ConnId) {
        if let Some(conn) = self.conns.get_mut(&id) {
            self.waiting += 1;
            conn.queue.push_back(Waiting::Connect);
        }
    }

    /// Session and time-out of a connection, ms.
    pub(crate) fn session_of(&self, id: ConnId) -> Option<(SessionId, i32)> {
        self.conns.get(&id).map(|c| (c.session, c.timeout_ms))
    }

    /// Answers a connection that came back with its session; gives the frames held so far, which
    /// are to be handled now.
    pub(crate) fn renewed(
        &mut self,
        db: &Database,
        id: ConnId,
        valid: bool,
        out: &mut Outputs,
    ) -> Option<Released> {
        let conn = self.conns.get_mut(&id).filter(|c| !c.open)?;
        if !valid {
            let frame = ConnectResponse::refusal(conn.read_only).encode();
            out.push(Output::ToClient { conn: id, frame });
            self.close(id, "the session has expired", out);
            return None;
        }
        // A new leader knows only the timeout that the session was created with, so no lease can cover a longer one.
        let created_with = db.session_timeout_ms(conn.session);
        if let Some(timeout_ms) = created_with.filter(|ms| *ms < conn.timeout_ms)
            && let Some(lease) = &mut conn.lease
        {
            lease.shorten(conn.timeout_ms.abs_diff(timeout_ms).into());
            conn.timeout_ms = timeout_ms;
        }
        self.accept(db, id, out)
    }

    /// Answers the first frame of a connection whose session is settled. Returns the frames that came behind it.
    fn accept(&mut self, db: &Database, id: ConnId, out: &mut Outputs) -> Option<Released> {
        let conn = self.conns.get_mut(&id)?;
        conn.open = true;
        self.open += 1;
        let frame = reply::accepted(conn, self.read_only && conn.suspended.is_none());
        let released = Released::frames(id, self.held.take(&mut conn.held));
        self.send(db, id, FrameKind::Reply, frame, out);
        Some(released)
    }

    /// Closes a connection after what was sent before. Withheld frames are dropped.
    pub(crate) fn close(&mut self, conn: ConnId, why: &'static str, out: &mut Outputs) {
        out.push(Output::CloseClient { conn, why });
        self.drop_conn(conn, out);
    }

    /// Forgets a connection.
    pub(crate) fn drop_conn(&mut self, id: ConnId, out: &mut Outputs) {
        if let Some(mut conn) = self.conns.remove(&id) {
            self.auditor.left(&conn, out);
            self.held.take(&mut conn.held);
            if let Some(lease) = &mut conn.lease {
                self.renewals.forget(id, lease);
            }
            self.open -= u64::from(conn.open);
            self.waiting -= (conn.queue.len() + conn.deferred.frames.len()) as u64;
            self.scheduler.unschedule(id, &mut conn.deferred);
            if self.by_session.get(&conn.session) == Some(&id) {
                self.by_session.remove(&conn.session);
            }
        }
        self.watches.remove_conn(id);
    }

    /// Closes all connections.
    pub(crate) fn close_all(&mut self, why: &'static str, out: &mut Outputs) {
        for (id, conn) in std::mem::take(&mut self.conns) {
            self.auditor.left(&conn, out);
            out.push(Output::CloseClient { conn: id, why });
        }
        self.by_session.clear();
        self.held = Totals::default();
        self.renewals = Renewals::default();
        self.scheduler = Scheduler::default();
        (self.open, self.waiting) = (0, 0);
        self.watches = WatchTable::default();
    }
}
