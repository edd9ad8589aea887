//! The accept loop of the client port, and the state that all client connections share.

use std::net::SocketAddr;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock, Mutex, PoisonError};

use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tracing::debug;
use zk_core::ConnId;
use zk_wire::client::ConnectRequest;

use crate::context::ServerContext;
use crate::driver::SharedCore;
use crate::net::client_port::close_reason::CloseReason;
use crate::net::client_port::connection::{self, ClientMessage};
use crate::net::client_port::connection_counts::{ConnectionCounts, ConnectionPermit};
use crate::net::client_port::connection_rate::{ConnectKind, ConnectRateLimiter};
use crate::net::client_port::large::LargeRequestTracker;
use crate::net::client_port::negotiation::ListenerMode;
use crate::net::client_port::request_throttle::OutstandingLimits;
use crate::net::connection_limiter::ConnectionLimiter;
use crate::observability::metrics::Limit;
use crate::observability::repeated::RateLimitedLog;

static TOO_MANY: LazyLock<RateLimitedLog> =
    LazyLock::new(|| RateLimitedLog::new("too many connections"));

/// State shared by all client connections, across the plaintext and TLS listeners.
#[derive(Debug)]
pub struct ClientPort {
    /// The server's settings, metrics and status.
    pub context: Arc<ServerContext>,
    /// Channel to the driver that runs the core.
    pub to_core: mpsc::Sender<ClientMessage>,
    /// Direct access to the core, for reads that a connection's task answers under the shared lock.
    pub core: Arc<SharedCore>,
    /// The server-wide limits on outstanding requests.
    pub(super) request_limits: OutstandingLimits,
    /// Tracks the bytes of large requests in flight, for `largeRequestMaxBytes`.
    pub(super) large: Arc<LargeRequestTracker>,
    /// The rate limiter for connect requests, and the PRNG state for its random drops.
    rate: Mutex<(ConnectRateLimiter, u64)>,
    next: AtomicU64,
    limiter: Arc<ConnectionLimiter>,
}

impl ClientPort {
    /// Creates the shared state of a client port that forwards requests to `to_core`.
    #[must_use]
    pub fn new(context: Arc<ServerContext>, to_core: mpsc::Sender<ClientMessage>) -> Self {
        let limits = &context.settings.limits;
        let rate = ConnectRateLimiter::new(&limits.connections, context.clock.elapsed_ms());
        Self {
            request_limits: OutstandingLimits::new(limits.outstanding_max, limits.requests.max),
            large: LargeRequestTracker::new(&limits.large_requests),
            rate: Mutex::new((rate, context.clock.seed())),
            limiter: ConnectionLimiter::for_clients(context.metrics.limits.clone()),
            context,
            to_core,
            core: Arc::default(),
            next: AtomicU64::new(1),
        }
    }

    /// Allocates a unique connection id.
    pub(super) fn next_conn(&self) -> ConnId {
        ConnId(self.next.fetch_add(1, Ordering::Relaxed))
    }

    /// Admits a connect request, or returns the reason for rejecting it: the connection was evicted, or the rate limit
    /// is exceeded. In-process clients have no `permit` and are always admitted.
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
        let mut rate = self.rate.lock().unwrap_or_else(PoisonError::into_inner);
        let (rate, seed) = &mut *rate;
        let admitted = rate.try_admit(wants, now_ms, next_random(seed));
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

/// Returns the next pseudo-random number in `[0, 1)`, using SplitMix64.
#[expect(clippy::cast_precision_loss, reason = "53 bits fit exactly")]
fn next_random(seed: &mut u64) -> f64 {
    *seed = seed.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let mut z = *seed;
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    ((z ^ (z >> 31)) >> 11) as f64 / (1_u64 << 53) as f64
}

/// Accepts client connections until the task is cancelled.
pub async fn run(port: Arc<ClientPort>, listener: TcpListener, mode: ListenerMode) {
    let counts = Arc::new(ConnectionCounts::default());
    loop {
        let (stream, address) = port.limiter.accept(&listener).await;
        accept(&port, &counts, stream, address, mode.clone()).await;
    }
}

async fn accept(
    port: &Arc<ClientPort>,
    counts: &Arc<ConnectionCounts>,
    stream: TcpStream,
    address: SocketAddr,
    mode: ListenerMode,
) {
    let address = SocketAddr::new(address.ip().to_canonical(), address.port());
    let metrics = &port.context.metrics;
    let permit = match counts.try_acquire(address.ip(), &port.context.active_settings().settings) {
        Ok(place) => place,
        Err(full) => {
            metrics.connection_rejected.inc();
            metrics.limits.count(full.limit);
            let line = format_args!(
                "too many connections: connection from {address} refused ({})",
                full.key
            );
            TOO_MANY.warn(Some(address.ip()), line);
            return;
        }
    };
    let Some((stream, slot)) = port.limiter.acquire_slot(stream, address.ip()).await else {
        metrics.connection_rejected.inc();
        return;
    };
    let (port, slot) = (port.clone(), Arc::new(slot));
    let permit = permit.with_slot(slot.clone());
    tokio::spawn(async move {
        // Pin the future here and pass it by reference. Moving it into another future would reserve its size in both.
        let served = pin!(connection::serve(&port, stream, address, &mode, permit));
        match slot.until_evicted(served).await {
            Some(ending) => ending.log(address),
            None => debug!("client {address}: closed to make room for another connection"),
        }
    });
}
