//! The state that all client connections share.

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use arc_swap::ArcSwap;
use quorate_observability::metrics::{LOAD_INTERVAL, Limit, Load, LoadWindow, Scrape};
use quorate_process::nonce;
use tokio::sync::mpsc;
use zk_core::config::FlowLimits;
use zk_core::{ConnId, Peer};
use zk_wire::client::ConnectRequest;

use super::client::ClientMessage;
use super::close_reason::CloseReason;
use super::connection_counts::ConnectionPermit;
use super::connection_rate::{ConnectKind, ConnectRateLimiter};
use super::limits::{flow_limits, keeper_request_len_max};
use super::table::ClientTable;
use crate::context::ServerContext;
use crate::core_handle::CoreHandle;
use crate::net::connection_limiter::ConnectionLimiter;

/// Apache's default trace mask (`ZooTrace`).
const TRACE_MASK: i64 = 306;

/// Read access to the core's state machine, in parallel with other readers. The driver implements it.
pub trait SharedPeer: std::fmt::Debug + Send + Sync {
    /// Runs `read` under the core's shared lock. Returns `None` instead of blocking if the core is locked for writing.
    fn try_read(&self, read: &mut dyn FnMut(&Peer) -> Option<()>) -> Option<()>;
}

/// State shared by all client connections, across the plaintext and TLS listeners.
#[derive(Debug)]
pub struct ClientPort {
    /// The server's clock, settings and metrics.
    pub context: Arc<ServerContext>,
    /// The core's published status and query channel.
    pub core: Arc<CoreHandle>,
    /// The open client connections.
    pub clients: Arc<ClientTable>,
    /// The recent load, which [`ClientPort::sample_load`] keeps current.
    pub load: ArcSwap<Load>,
    /// Channel to the driver that runs the core.
    pub(super) to_core: mpsc::Sender<ClientMessage>,
    /// Direct access to the core, for reads that a connection's task answers under the shared lock.
    pub(super) shared_peer: Arc<dyn SharedPeer>,
    pub(super) flow_limits: FlowLimits,
    /// The maximum length of a frame in Keeper's dialect.
    pub(super) keeper_request_len_max: usize,
    /// The rate limiter for connect requests.
    rate: Mutex<ConnectRateLimiter>,
    trace_mask: AtomicI64,
    next: AtomicU64,
    pub(super) limiter: Arc<ConnectionLimiter>,
}

impl ClientPort {
    /// Creates the shared state of a client port that forwards requests to `to_core`.
    #[must_use]
    pub fn new(
        context: Arc<ServerContext>,
        core: Arc<CoreHandle>,
        shared_peer: Arc<dyn SharedPeer>,
        to_core: mpsc::Sender<ClientMessage>,
    ) -> Self {
        let limits = &context.settings.limits;
        let rate = ConnectRateLimiter::new(&limits.connections, context.clock.elapsed_ms());
        Self {
            flow_limits: flow_limits(limits),
            keeper_request_len_max: keeper_request_len_max(limits),
            clients: Arc::default(),
            load: ArcSwap::default(),
            rate: Mutex::new(rate),
            trace_mask: AtomicI64::new(TRACE_MASK),
            limiter: ConnectionLimiter::for_clients(context.metrics.limits.clone()),
            context,
            to_core,
            core,
            shared_peer,
            next: AtomicU64::new(1),
        }
    }

    /// Collects the inputs for rendering the metrics.
    #[must_use]
    pub fn scrape(&self) -> Scrape<'_> {
        Scrape {
            clock: self.context.clock,
            settings: &self.context.settings,
            metrics: &self.context.metrics,
            is_loaded: self.core.load_progress.is_finished(),
            published: self.core.published(),
            connections: self.clients.count(),
            load: self.load.load_full(),
        }
    }

    /// Updates the recent load at a fixed interval, until the task is aborted.
    pub async fn sample_load(self: Arc<Self>) {
        let (context, mut window) = (&self.context, LoadWindow::default());
        loop {
            let clients = self.clients.sample_requests();
            let load = window.advance(context.clock.elapsed(), &context.metrics, clients);
            self.load.store(Arc::new(load));
            tokio::time::sleep(LOAD_INTERVAL).await;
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

    /// Sends a message to the driver. Fails only when the process is exiting.
    pub(super) async fn send(&self, message: ClientMessage) -> Result<(), CloseReason> {
        let sent = self.to_core.send(message).await;
        sent.map_err(|_| CloseReason::normal("shutting down"))
    }

    /// Allocates a unique connection id.
    pub(super) fn next_conn(&self) -> ConnId {
        ConnId(self.next.fetch_add(1, Ordering::Relaxed))
    }

    /// Admits a connect request, or returns the reason for rejecting it: the connection was evicted to make room for
    /// another, or the rate limit is exceeded. In-process clients have no `permit` and are always admitted.
    pub(super) fn reject_reason(
        &self,
        permit: Option<&ConnectionPermit>,
        request: &ConnectRequest,
    ) -> Option<CloseReason> {
        if !permit?.release_slot() {
            return Some(CloseReason::normal(
                "closed to make room for another connection",
            ));
        }
        let may_pass = self.is_within_rate(request);
        let why = "too many new connections (connection_throttle_tokens)";
        (!may_pass).then(|| CloseReason::by_server(why))
    }

    /// Applies the connection rate limit to `request` and updates the metrics. Returns true if the request is admitted.
    fn is_within_rate(&self, request: &ConnectRequest) -> bool {
        let wants = match request.session {
            Some(_) => ConnectKind::Renewal,
            None if self.context.settings.sessions.kinds.local => ConnectKind::Local,
            None => ConnectKind::Global,
        };
        let now_ms = self.context.clock.elapsed_ms();
        let metrics = &self.context.metrics;
        let draw = nonce::fraction();
        let mut rate = self.rate.lock().unwrap_or_else(PoisonError::into_inner);

        let admitted = rate.try_admit(wants, now_ms, draw);
        metrics
            .connection_token_deficit
            .observe(rate.token_deficit());
        metrics
            .connection_drop_millionths
            .set(rate.refused_per_million());
        if !admitted {
            metrics.connection_rejected.inc();
            metrics.limits.count(Limit::ConnectionRate);
        }
        admitted
    }
}
