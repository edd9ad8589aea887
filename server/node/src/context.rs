//! The shared context of the process: settings, the status that the driver publishes, counters, and the table of client
//! connections.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, RwLock};
use std::time::Duration;

use arc_swap::{ArcSwap, Guard};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;
use zk_core::config::disk_stall_ms;
use zk_core::{ConnId, Peer, RecoveryBuilder, Status};
use zk_wire::election::ServerState;
use zk_wire::membership::Membership;
use zk_wire::{Epoch, Sid, Zxid};

use crate::clock::Clock;
use crate::config::{MetricsProvider, Settings};
use crate::disk::Reading;
use crate::driver::query::Queries;
use crate::lifecycle::memory::Shares;
use crate::lifecycle::peer_config::peer_config;
use crate::lifecycle::reload::InForce;
use crate::migration;
use crate::net::client_port::{Client, LongRequests, tell_closed};
use crate::net::nonce;
use crate::net::outbox::Unread;
use crate::net::peer_failures::PeerFailures;
use crate::net::tls::Contexts;
use crate::observability::history::History;
use crate::observability::metrics::{Limit, Metrics};
use crate::observability::telemetry::Telemetry;

/// What Apache traces by default (`ZooTrace`).
const TRACE_MASK: i64 = 306;

/// How long a status request waits for the core.
const REFRESH_LIMIT: Duration = Duration::from_millis(200);

/// Between the answer to a request and the restart that it asks for.
const ANSWER_PAUSE: Duration = Duration::from_millis(100);

/// The core's picture of itself and when it was taken.
#[derive(Debug)]
pub struct Published {
    /// The picture.
    pub status: Status,
    /// When, ms since the process began.
    pub at_ms: u64,
    /// For how long the present role has lasted, ms.
    pub role_ms: u64,
    /// When this member served last; `None`: never.
    pub served_at_ms: Option<u64>,
}

impl Published {
    /// What a server begins with.
    fn first(status: Status, clock: Clock) -> Self {
        Self {
            status,
            at_ms: clock.elapsed_ms(),
            role_ms: 0,
            served_at_ms: None,
        }
    }
}

/// The new leader, or why there is none.
pub type Transfer = Result<Sid, String>;

/// Why an empty directory cannot be vouched for; `Ok` when it is, durably, or need not be.
pub type Formed = Result<(), String>;

/// Shared by the driver, the ports and the admin pages.
#[derive(Debug)]
pub struct ServerContext {
    /// Time of the process.
    pub clock: Clock,
    /// Counters.
    pub metrics: Metrics,
    /// What happened lately.
    pub history: History,
    /// Settings, as they are from a start to the next.
    pub settings: Settings,
    /// How far the data directory is read. Until it is, the picture is that of an empty server, and nobody is
    /// to see it.
    pub reading: Reading,
    /// Random text of this process: whoever saw another one knows that it is gone.
    pub instance_id: String,
    /// The log, the audit log, traces.
    pub telemetry: Telemetry,
    /// For what the picture does not tell.
    pub queries: Queries,
    /// How the last attempt to transfer the leadership ended.
    pub transfers: watch::Sender<Option<Transfer>>,
    /// How the last attempt to bootstrap an empty directory ended.
    pub formed: watch::Sender<Option<Formed>>,
    /// The zxid of a restored state that waits beside the data.
    restored: Mutex<Option<Zxid>>,
    /// Asks the process to start again with what is on disk.
    pub restart: Notify,
    /// What was asked of this process in a migration.
    pub migration: migration::Requests,
    /// What clients have not read.
    pub unread: Arc<Unread>,
    /// Long requests that come in or are under way.
    pub long_requests: LongRequests,
    /// Whether a quorum is known to follow the leader without this server.
    pub may_leave: watch::Sender<bool>,
    /// Keys and certificates of the admin port, where it speaks HTTPS.
    pub admin_tls: OnceLock<Arc<Contexts>>,
    /// Recent failures of TLS and SASL between servers.
    pub peer_failures: Arc<PeerFailures>,
    /// The credential of callers of the admin port who can read the data directory.
    pub admin_token: String,
    in_force: ArcSwap<InForce>,
    visitors: AtomicU64,
    trace_mask: AtomicI64,
    last_snapshot: Mutex<(Zxid, i64)>,
    published: RwLock<Arc<Published>>,
    clients: Mutex<BTreeMap<ConnId, Arc<Client>>>,
}

/// Counts a connection that asks a four-letter word, until it is dropped.
#[derive(Debug)]
pub struct Visit<'a>(&'a ServerContext);

impl Drop for Visit<'_> {
    fn drop(&mut self) {
        self.0.visitors.fetch_sub(1, Ordering::Relaxed);
    }
}

impl ServerContext {
    /// Of a server that has read nothing yet.
    #[must_use]
    pub fn new(clock: Clock, settings: Settings, queries: Queries, telemetry: Telemetry) -> Self {
        telemetry.log.set(settings.runtime.log_levels.clone());
        let shares = Shares::here(&settings.limits.memory);
        let nothing = RecoveryBuilder::new().finish(Epoch::default(), Epoch::default());
        let empty = Peer::new(peer_config(clock, &settings), nothing, clock.now());
        let first = Published::first(empty.status(), clock);
        Self {
            clock,
            metrics: Metrics {
                audit: telemetry.audit.lines(),
                traces: telemetry.traces.counts(),
                ..Metrics::default()
            },
            history: History::default(),
            in_force: ArcSwap::from_pointee(InForce::at_start(settings.runtime.clone())),
            settings,
            reading: Reading::default(),
            instance_id: nonce::text(),
            telemetry,
            queries,
            transfers: watch::Sender::new(None),
            formed: watch::Sender::new(None),
            restored: Mutex::default(),
            restart: Notify::new(),
            migration: migration::Requests::default(),
            unread: Unread::new(shares.replies_bytes),
            long_requests: LongRequests::new(shares.requests_bytes),
            may_leave: watch::Sender::new(false),
            admin_tls: OnceLock::new(),
            peer_failures: Arc::default(),
            admin_token: nonce::text(),
            visitors: AtomicU64::new(0),
            trace_mask: AtomicI64::new(TRACE_MASK),
            last_snapshot: Mutex::new((Zxid::ZERO, clock.wall_ms())),
            published: RwLock::new(Arc::new(first)),
            clients: Mutex::default(),
        }
    }

    /// The data directory is read, and this is what the server begins with.
    pub fn begin(&self, status: Status) {
        self.note_snapshot(status.zxid_applied);
        self.publish(Published::first(status, self.clock));
        self.reading.end();
    }

    /// Restarts the process after whoever asked for it has heard the answer; if not, the status tells.
    pub fn restart_soon(self: &Arc<Self>) {
        let context = self.clone();
        tokio::spawn(async move {
            tokio::time::sleep(ANSWER_PAUSE).await;
            context.restart.notify_one();
        });
    }

    /// The settings that may change while the server runs, as they are now. Not to be kept.
    pub fn in_force(&self) -> Guard<Arc<InForce>> {
        self.in_force.load()
    }

    /// Replaces them.
    pub fn put_in_force(&self, in_force: InForce) {
        self.telemetry.log.set(in_force.settings.log_levels.clone());
        self.in_force.store(Arc::new(in_force));
    }

    /// The newest picture.
    #[must_use]
    pub fn published(&self) -> Arc<Published> {
        self.published
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    /// Renews the picture, so that it shows all that clients saw before this call. The last one stays if the
    /// core does not answer soon: that is when people need it most.
    pub async fn refresh(&self) {
        if !self.reading.is_over() {
            return;
        }
        if tokio::time::timeout(REFRESH_LIMIT, self.queries.publish()).await != Ok(true) {
            tracing::debug!("the main loop does not answer; showing its last status");
        }
    }

    /// For how long the disk has had work and completed none.
    #[must_use]
    pub fn disk_wait(&self, status: &Status) -> Duration {
        let now = self.clock.now().mono;
        status
            .disk_busy_since
            .map_or(Duration::ZERO, |at| now.since(at))
    }

    /// The same, if the disk counts as stalled.
    #[must_use]
    pub fn disk_stall(&self, status: &Status) -> Option<Duration> {
        let stall_ms = disk_stall_ms(self.settings.tick_ms, self.settings.sync_limit);
        Some(self.disk_wait(status)).filter(|wait| *wait >= Duration::from_millis(stall_ms))
    }

    /// Replaces the picture.
    pub fn publish(&self, published: Published) {
        *self
            .published
            .write()
            .unwrap_or_else(PoisonError::into_inner) = Arc::new(published);
    }

    /// Enters a connection into the table.
    pub fn client_opened(&self, conn: ConnId, client: Arc<Client>) {
        self.clients
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .insert(conn, client);
    }

    /// Removes it.
    pub fn client_closed(&self, conn: ConnId) {
        self.clients
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .remove(&conn);
    }

    /// Number of open client connections, those of four-letter words included.
    #[must_use]
    pub fn connections(&self) -> u64 {
        let clients = self.clients.lock().unwrap_or_else(PoisonError::into_inner);
        clients.len() as u64 + self.visitors.load(Ordering::Relaxed)
    }

    /// A connection that asks a four-letter word: it counts like others, as a packet too.
    pub fn visit(&self) -> Visit<'_> {
        self.metrics.packets_received.inc();
        self.visitors.fetch_add(1, Ordering::Relaxed);
        Visit(self)
    }

    /// All client connections, oldest first.
    #[must_use]
    pub fn clients(&self) -> Vec<Arc<Client>> {
        let clients = self.clients.lock().unwrap_or_else(PoisonError::into_inner);
        clients.values().cloned().collect()
    }

    /// Makes room when clients have more unread than they may: closes those that cost the others most,
    /// and no more of them than it takes. To be called after each reply; it costs a look at a number.
    pub fn relieve(&self) {
        if self.unread.is_too_much() {
            self.close_slow_clients();
        }
    }

    #[cold]
    fn close_slow_clients(&self) {
        let now = Instant::now();
        let clients = self.clients().into_iter();
        let mut clients: Vec<_> = clients.map(|c| (c.outbox.burden(now), c)).collect();
        clients.sort_by_key(|(burden, _)| std::cmp::Reverse(*burden));
        for (_, client) in clients {
            if self.unread.has_room() {
                return;
            }
            let why = "it does not read its replies, and the unread replies of all clients exceed \
                       quorate.replies.bytesMax";
            tell_closed(client.address, why);
            self.metrics.slow_clients_closed.inc();
            self.metrics.limits.count(Limit::RepliesBytes);
            client
                .outbox
                .discard("the client does not read its replies");
        }
    }

    /// Forgets what was measured of each connection (`crst`).
    pub fn reset_connections(&self) {
        for client in self.clients() {
            client.received.reset();
            client.sent.reset();
            client.stats.reset();
        }
    }

    /// Forgets what was measured of the server (`srst`): with Prometheus's provider only what is
    /// not its.
    pub fn reset_server(&self) {
        self.metrics.reset_server();
        if self.settings.metrics == MetricsProvider::Default {
            self.metrics.reset_provider();
        }
    }

    /// `gtmk`: nothing is traced by it, but what was set is reported.
    #[must_use]
    pub fn trace_mask(&self) -> i64 {
        self.trace_mask.load(Ordering::Relaxed)
    }

    /// `stmk`.
    pub fn set_trace_mask(&self, mask: i64) {
        self.trace_mask.store(mask, Ordering::Relaxed);
    }

    /// Notes that a snapshot is being written.
    pub fn note_snapshot(&self, zxid: Zxid) {
        let mut last = self
            .last_snapshot
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        *last = (zxid, self.clock.wall_ms());
    }

    /// zxid and epoch ms of the last snapshot, or of the start.
    #[must_use]
    pub fn last_snapshot(&self) -> (Zxid, i64) {
        *self
            .last_snapshot
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// The restored state that waits beside the data.
    #[must_use]
    pub fn restored(&self) -> Option<Zxid> {
        *self.lock_restored()
    }

    /// There is one, or none any more; gives the one before.
    pub fn set_restored(&self, restored: Option<Zxid>) -> Option<Zxid> {
        std::mem::replace(&mut *self.lock_restored(), restored)
    }

    fn lock_restored(&self) -> MutexGuard<'_, Option<Zxid>> {
        self.restored.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Number of voters; 1 when there is no ensemble.
    #[must_use]
    pub fn voters(&self) -> u64 {
        self.ensemble()
            .map_or(1, |(_, members)| members.voters().count() as u64)
    }

    /// The own id and the members in force; `None` without an ensemble.
    #[must_use]
    pub fn ensemble(&self) -> Option<(Sid, Membership)> {
        let status = &self.published().status;
        let configs = status.configs.as_ref()?;
        Some((status.sid, configs.committed.clone()))
    }

    /// Role and phase as `zk_peer_state` says them; `None` without an ensemble.
    #[must_use]
    pub fn peer_state(status: &Status) -> Option<String> {
        let state = match status.state {
            _ if status.standalone => return None,
            ServerState::Looking => "looking",
            ServerState::Following => "following",
            ServerState::Leading => "leading",
            ServerState::Observing => "observing",
        };
        Some(format!("{state} - {}", status.phase.name()))
    }

    /// The role as Apache's `Mode:` line says it; `None` while nobody leads.
    #[must_use]
    pub fn mode_name(status: &Status) -> Option<&'static str> {
        if status.standalone {
            return Some("standalone");
        }
        if status.read_only {
            return Some("read-only");
        }
        match status.state {
            ServerState::Looking => None,
            ServerState::Following => Some("follower"),
            ServerState::Leading => Some("leader"),
            ServerState::Observing => Some("observer"),
        }
    }
}
