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
use crate::disk::LoadProgress;
use crate::driver::query::QuerySender;
use crate::lifecycle::memory::MemoryBudgets;
use crate::lifecycle::peer_config::peer_config;
use crate::lifecycle::reload::ActiveSettings;
use crate::migration;
use crate::net::client_port::{Client, RequestMemoryBudget, log_closed};
use crate::net::nonce;
use crate::net::outbox::QueuedBytes;
use crate::net::peer_failures::PeerFailures;
use crate::net::tls::ReloadableTls;
use crate::observability::history::History;
use crate::observability::metrics::{Limit, Metrics};
use crate::observability::telemetry::Telemetry;

/// Apache's default trace mask (`ZooTrace`).
const TRACE_MASK: i64 = 306;

/// Maximum time that a status request waits for the core to publish a fresh status.
const REFRESH_LIMIT: Duration = Duration::from_millis(200);

/// Delay before a requested restart, so that the HTTP response can reach the caller first.
const RESTART_DELAY: Duration = Duration::from_millis(100);

/// A copy of the core's status, which the driver publishes so that readers need not lock the core.
#[derive(Debug)]
pub struct PublishedStatus {
    /// The core's status at the time `at_ms`.
    pub status: Status,
    /// Time of publication, in ms since the process started.
    pub at_ms: u64,
    /// Time that the server had spent in its current role at publication, in ms.
    pub role_ms: u64,
    /// The last time that this server was serving clients, in ms since the process started; `None` if it never was.
    pub served_at_ms: Option<u64>,
}

impl PublishedStatus {
    /// Wraps the status at startup, before the server has served any client.
    fn first(status: Status, clock: Clock) -> Self {
        Self {
            status,
            at_ms: clock.elapsed_ms(),
            role_ms: 0,
            served_at_ms: None,
        }
    }
}

/// The result of a leadership transfer: the new leader's id, or the reason for the failure.
pub type TransferResult = Result<Sid, String>;

/// The result of a bootstrap request: `Ok` once the server durably has its vote or if it already had one, otherwise the
/// reason for the refusal.
pub type BootstrapResult = Result<(), String>;

/// Process-wide state shared by the driver, the network ports and the admin handlers.
#[derive(Debug)]
pub struct ServerContext {
    /// The monotonic clock that counts from the start of the process.
    pub clock: Clock,
    /// The server's counters, gauges and latency summaries.
    pub metrics: Metrics,
    /// Recent elections and fsync latencies, for the web UI.
    pub history: History,
    /// The settings as loaded at startup. For the current values of reloadable settings, use `active_settings()`.
    pub settings: Settings,
    /// Progress of loading the data directory. Until loading ends, the published status is that of an empty server and
    /// must not be exposed.
    pub load_progress: LoadProgress,
    /// A random id of this process. Callers detect a restart by a change of this id.
    pub instance_id: String,
    /// Handles for logging, audit logging and tracing.
    pub telemetry: Telemetry,
    /// The channel to the core, for admin inputs and for data that the published status lacks.
    pub queries: QuerySender,
    /// Broadcasts the result of the most recent leadership transfer.
    pub transfers: watch::Sender<Option<TransferResult>>,
    /// Broadcasts the result of the most recent request to bootstrap with an empty data directory.
    pub bootstrap_result: watch::Sender<Option<BootstrapResult>>,
    /// The zxid of a state restored from a backup that is staged in the data directory but not yet adopted.
    restored: Mutex<Option<Zxid>>,
    /// Signals the process to shut down cleanly and restart from its on-disk state.
    pub restart: Notify,
    /// The state of the migration requests that this process has received.
    pub migration: migration::MigrationRequests,
    /// Tracks the total size of the replies that are queued for all clients but not yet read.
    pub unread: Arc<QueuedBytes>,
    /// The memory budget for large client requests that are being received or processed.
    pub long_requests: RequestMemoryBudget,
    /// Becomes true once a quorum is known to follow the leader without this server, so that this server can stop.
    pub may_leave: watch::Sender<bool>,
    /// The TLS keys and certificates of the admin port; unset unless HTTPS is enabled.
    pub admin_tls: OnceLock<Arc<ReloadableTls>>,
    /// Recent failures of TLS and SASL between servers.
    pub peer_failures: Arc<PeerFailures>,
    /// The bearer token with which a caller of the admin port proves that it can read the data directory.
    pub admin_token: String,
    active_settings: ArcSwap<ActiveSettings>,
    four_letter_connections: AtomicU64,
    trace_mask: AtomicI64,
    last_snapshot: Mutex<(Zxid, i64)>,
    published: RwLock<Arc<PublishedStatus>>,
    clients: Mutex<BTreeMap<ConnId, Arc<Client>>>,
}

/// A guard that counts a four-letter-word connection as open until the guard is dropped.
#[derive(Debug)]
pub struct FourLetterGuard<'a>(&'a ServerContext);

impl Drop for FourLetterGuard<'_> {
    fn drop(&mut self) {
        self.0
            .four_letter_connections
            .fetch_sub(1, Ordering::Relaxed);
    }
}

impl ServerContext {
    /// Creates the context before the data directory is loaded, with the status of an empty server.
    #[must_use]
    pub fn new(
        clock: Clock,
        settings: Settings,
        queries: QuerySender,
        telemetry: Telemetry,
    ) -> Self {
        telemetry
            .log
            .set_configured(settings.runtime.log_levels.clone());
        let shares = MemoryBudgets::for_process(&settings.limits.memory);
        let nothing = RecoveryBuilder::new().finish(Epoch::default(), Epoch::default());
        let empty = Peer::new(peer_config(clock, &settings), nothing, clock.now());
        let first = PublishedStatus::first(empty.status(), clock);
        Self {
            clock,
            metrics: Metrics {
                audit: telemetry.audit.counters(),
                traces: telemetry.traces.counts(),
                ..Metrics::default()
            },
            history: History::default(),
            active_settings: ArcSwap::from_pointee(ActiveSettings::at_start(
                settings.runtime.clone(),
            )),
            settings,
            load_progress: LoadProgress::default(),
            instance_id: nonce::text(),
            telemetry,
            queries,
            transfers: watch::Sender::new(None),
            bootstrap_result: watch::Sender::new(None),
            restored: Mutex::default(),
            restart: Notify::new(),
            migration: migration::MigrationRequests::default(),
            unread: QueuedBytes::new(shares.replies_bytes),
            long_requests: RequestMemoryBudget::new(shares.requests_bytes),
            may_leave: watch::Sender::new(false),
            admin_tls: OnceLock::new(),
            peer_failures: Arc::default(),
            admin_token: nonce::text(),
            four_letter_connections: AtomicU64::new(0),
            trace_mask: AtomicI64::new(TRACE_MASK),
            last_snapshot: Mutex::new((Zxid::ZERO, clock.wall_ms())),
            published: RwLock::new(Arc::new(first)),
            clients: Mutex::default(),
        }
    }

    /// Publishes the first real status and marks the data directory as loaded.
    pub fn finish_loading(&self, status: Status) {
        self.note_snapshot(status.zxid_applied);
        self.publish(PublishedStatus::first(status, self.clock));
        self.load_progress.finish();
    }

    /// Restarts the process after a short delay, which lets the HTTP response reach the caller. A caller that misses
    /// the response can learn the outcome from `/v1/status`.
    pub fn restart_soon(self: &Arc<Self>) {
        let context = self.clone();
        tokio::spawn(async move {
            tokio::time::sleep(RESTART_DELAY).await;
            context.restart.notify_one();
        });
    }

    /// Returns the current values of the reloadable settings. Hold the guard only briefly.
    pub fn active_settings(&self) -> Guard<Arc<ActiveSettings>> {
        self.active_settings.load()
    }

    /// Replaces the reloadable settings and applies their log levels.
    pub fn set_active_settings(&self, in_force: ActiveSettings) {
        self.telemetry
            .log
            .set_configured(in_force.settings.log_levels.clone());
        self.active_settings.store(Arc::new(in_force));
    }

    /// Returns the most recently published status of the core.
    #[must_use]
    pub fn published(&self) -> Arc<PublishedStatus> {
        self.published
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    /// Makes the core publish a fresh status, which reflects everything that clients saw before this call. If the core
    /// does not respond promptly, the previous status stays, so that a stuck server can still be diagnosed.
    pub async fn refresh(&self) {
        if !self.load_progress.is_finished() {
            return;
        }
        if tokio::time::timeout(REFRESH_LIMIT, self.queries.publish()).await != Ok(true) {
            tracing::debug!("the main loop does not answer; showing its last status");
        }
    }

    /// Returns how long the disk has had pending operations without completing any.
    #[must_use]
    pub fn disk_wait(&self, status: &Status) -> Duration {
        let now = self.clock.now().mono;
        status
            .disk_busy_since
            .map_or(Duration::ZERO, |at| now.since(at))
    }

    /// Returns how long the disk has made no progress, if that time has reached the stall threshold.
    #[must_use]
    pub fn disk_stall(&self, status: &Status) -> Option<Duration> {
        let stall_ms = disk_stall_ms(self.settings.tick_ms, self.settings.sync_limit);
        Some(self.disk_wait(status)).filter(|wait| *wait >= Duration::from_millis(stall_ms))
    }

    /// Replaces the published status of the core.
    pub fn publish(&self, published: PublishedStatus) {
        *self
            .published
            .write()
            .unwrap_or_else(PoisonError::into_inner) = Arc::new(published);
    }

    /// Adds a client connection to the connection table.
    pub fn client_opened(&self, conn: ConnId, client: Arc<Client>) {
        self.clients
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .insert(conn, client);
    }

    /// Removes a client connection from the connection table.
    pub fn client_closed(&self, conn: ConnId) {
        self.clients
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .remove(&conn);
    }

    /// Returns the number of open client connections, including those for four-letter words.
    #[must_use]
    pub fn connections(&self) -> u64 {
        let clients = self.clients.lock().unwrap_or_else(PoisonError::into_inner);
        clients.len() as u64 + self.four_letter_connections.load(Ordering::Relaxed)
    }

    /// Counts a four-letter-word request as one received packet, and as an open connection until the guard is dropped.
    pub fn track_four_letter_word(&self) -> FourLetterGuard<'_> {
        self.metrics.packets_received.inc();
        self.four_letter_connections.fetch_add(1, Ordering::Relaxed);
        FourLetterGuard(self)
    }

    /// Returns all open client connections, oldest first.
    #[must_use]
    pub fn clients(&self) -> Vec<Arc<Client>> {
        let clients = self.clients.lock().unwrap_or_else(PoisonError::into_inner);
        clients.values().cloned().collect()
    }

    /// Closes slow clients if the unread replies of all clients exceed their limit: the worst offenders first, and only
    /// as many as necessary. Call this after each reply; the common case is one atomic load.
    pub fn evict_slow_clients(&self) {
        if self.unread.is_over_limit() {
            self.close_slow_clients();
        }
    }

    #[cold]
    fn close_slow_clients(&self) {
        let now = Instant::now();
        let clients = self.clients().into_iter();
        let mut clients: Vec<_> = clients.map(|c| (c.outbox.slowness_score(now), c)).collect();
        clients.sort_by_key(|(burden, _)| std::cmp::Reverse(*burden));
        for (_, client) in clients {
            if self.unread.is_below_low_watermark() {
                return;
            }
            let why = "it does not read its replies, and the unread replies of all clients exceed \
                       quorate.replies.bytesMax";
            log_closed(client.address, why);
            self.metrics.slow_clients_closed.inc();
            self.metrics.limits.count(Limit::RepliesBytes);
            client
                .outbox
                .discard("the client does not read its replies");
        }
    }

    /// Resets the statistics of every client connection (the `crst` command).
    pub fn reset_connections(&self) {
        for client in self.clients() {
            client.received.reset();
            client.sent.reset();
            client.stats.reset();
        }
    }

    /// Resets the server's statistics (the `srst` command). The metrics provider's own metrics are reset only with the
    /// default provider, not with the Prometheus provider.
    pub fn reset_server(&self) {
        self.metrics.reset_server();
        if self.settings.metrics == MetricsProvider::Default {
            self.metrics.reset_provider();
        }
    }

    /// Returns the trace mask (the `gtmk` command). The mask is stored for compatibility and has no effect.
    #[must_use]
    pub fn trace_mask(&self) -> i64 {
        self.trace_mask.load(Ordering::Relaxed)
    }

    /// Stores the trace mask (the `stmk` command).
    pub fn set_trace_mask(&self, mask: i64) {
        self.trace_mask.store(mask, Ordering::Relaxed);
    }

    /// Records the zxid and the current time of a snapshot that is about to be written, for the `last_snapshot`
    /// command.
    pub fn note_snapshot(&self, zxid: Zxid) {
        let mut last = self
            .last_snapshot
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        *last = (zxid, self.clock.wall_ms());
    }

    /// Returns the zxid and Unix time in ms of the last snapshot, or those of the startup if no snapshot was taken
    /// since.
    #[must_use]
    pub fn last_snapshot(&self) -> (Zxid, i64) {
        *self
            .last_snapshot
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the zxid of the restored state that is staged in the data directory, if there is one.
    #[must_use]
    pub fn restored(&self) -> Option<Zxid> {
        *self.lock_restored()
    }

    /// Sets or clears the zxid of the staged restored state, and returns the previous value.
    pub fn set_restored(&self, restored: Option<Zxid>) -> Option<Zxid> {
        std::mem::replace(&mut *self.lock_restored(), restored)
    }

    fn lock_restored(&self) -> MutexGuard<'_, Option<Zxid>> {
        self.restored.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the number of voters in the committed config, or 1 for a standalone server.
    #[must_use]
    pub fn voters(&self) -> u64 {
        self.ensemble()
            .map_or(1, |(_, members)| members.voters().count() as u64)
    }

    /// Returns this server's id and the committed membership, or `None` for a standalone server.
    #[must_use]
    pub fn ensemble(&self) -> Option<(Sid, Membership)> {
        let status = &self.published().status;
        let configs = status.configs.as_ref()?;
        Some((status.sid, configs.committed.clone()))
    }

    /// Formats the role and Zab phase as in Apache's `zk_peer_state`; `None` for a standalone server.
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

    /// Returns the role as printed in Apache's `Mode:` line; `None` while the server is looking for a leader.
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
