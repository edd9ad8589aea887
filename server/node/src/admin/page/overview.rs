//! `GET /v1/overview`: all data of the web UI except the znode tree, in one JSON document.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use axum::Extension;
use axum::extract::State;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use quorate_admin::status::StatusPage;
use quorate_observability::history::{Election, FsyncMinute, SlowFsync};
use quorate_observability::metrics::Load;
use quorate_settings::BindAddress;
use serde::Serialize;
use zk_core::Status;
use zk_wire::election::ServerState;

use super::UiState;
use super::members::{EnsembleView, Health, Member};
use super::names;
use super::top_clients::{self, TopClients};
use crate::admin::AdminContext;
use crate::admin::access::Caller;
use crate::admin::status::status_page;
use crate::context::ServerContext;
use crate::net::client_port::Client;

/// Lifetime of the cached overview. Caching keeps the cost independent of the number of viewers.
const CACHE_TTL: Duration = Duration::from_millis(500);

/// The response body of `GET /v1/overview`.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Overview {
    /// Creation time of the overview by this server's clock, in Unix milliseconds.
    at_ms: i64,
    /// The display name of the ensemble.
    name: Option<String>,
    /// The ensemble's health; `None` for a standalone server.
    health: Option<Health>,
    /// The same document that `/v1/status` returns.
    status: StatusPage,
    /// This server's zone, if one is configured.
    zone: Option<String>,
    /// Time since this server entered its current role, in ms.
    role_ms: u64,
    /// The ensemble's members; empty for a standalone server.
    members: Vec<Member>,
    /// Recent elections, newest first.
    elections: Vec<Election>,
    fsync: Fsync,
    /// `None` for a caller that sees no details.
    top_clients: Option<TopClients>,
    limits: Vec<LimitUsage>,
    load: Load,
}

/// Statistics on the fsync latency of the transaction log.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Fsync {
    count: u64,
    p50_ms: u64,
    p99_ms: u64,
    p999_ms: u64,
    max_ms: u64,
    /// The threshold from which an fsync counts as slow (`fsync.warningthresholdms`).
    slow_ms: u64,
    /// Total number of slow fsyncs.
    slow_count: u64,
    /// The most recent slow fsyncs, newest first.
    slow: Vec<SlowFsync>,
    /// The slowest fsync of each recent minute, newest first.
    minutes: Vec<FsyncMinute>,
}

/// A configured limit with its current usage and the number of times it was hit.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct LimitUsage {
    /// The configuration key that sets the limit.
    key: &'static str,
    /// A human-readable description of the limited resource.
    what: &'static str,
    /// The current usage; `None` if it is not measured for this limit.
    used: Option<u64>,
    /// The value of the limit; `None` if unlimited.
    max: Option<u64>,
    /// Number of times that the limit rejected or delayed something; `None` if this is not counted.
    reached: Option<u64>,
}

/// A serialized overview, with the process uptime at which it was built.
type Cached = Mutex<Option<(Duration, Arc<str>)>>;

/// Caches the last overview for each kind of caller.
#[derive(Debug, Default)]
pub(super) struct OverviewCache {
    public: Cached,
    detailed: Cached,
}

impl OverviewCache {
    /// Returns the overview as JSON, rebuilding it if the cached copy has expired.
    pub(super) fn current(&self, admin: &AdminContext, caller: &Caller) -> Arc<str> {
        let now = admin.context.clock.elapsed();
        let cached = match caller.sees_details {
            true => &self.detailed,
            false => &self.public,
        };
        let mut last = cached.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((at, text)) = &*last
            && now.saturating_sub(*at) < CACHE_TTL
        {
            return text.clone();
        }
        // Serialization cannot fail: the overview contains no map with non-string keys.
        let text = serde_json::to_string(&overview(admin, caller)).unwrap_or_default();
        let text: Arc<str> = text.into();
        *last = Some((now, text.clone()));
        text
    }
}

/// Handles `GET /v1/overview` from the cache.
pub(in crate::admin) async fn get(
    State(shared): State<Arc<UiState>>,
    Extension(caller): Extension<Caller>,
) -> Response {
    let kind = [(header::CONTENT_TYPE, "application/json")];
    let text = shared.overviews.current(&shared.admin, &caller);
    (kind, text.to_string()).into_response()
}

fn overview(admin: &AdminContext, caller: &Caller) -> Overview {
    let context = &admin.context;
    let published = admin.core.published();
    let clients = admin.port.clients.all();
    let own = published.status.sid;
    let members = members(context, &published.status);
    let configs = published.status.configs.as_ref();
    let id = context.settings.ensemble_id.as_deref();
    Overview {
        at_ms: context.clock.wall_ms(),
        name: names::ensemble_name(configs.map(|configs| &configs.committed), id),
        health: configs.map(|_| Health::from_members(&members, published.status.leader)),
        status: status_page(admin),
        zone: context
            .active_settings()
            .settings
            .zones
            .zone_of(own, own)
            .map(str::to_owned),
        role_ms: published.role_ms,
        members,
        elections: context.history.elections(),
        fsync: fsync(context),
        top_clients: caller.sees_details.then(|| TopClients::rank(&clients)),
        limits: limits(admin, &clients),
        load: Load::clone(&admin.port.load.load()),
    }
}

fn members(context: &ServerContext, status: &Status) -> Vec<Member> {
    let Some(configs) = status.configs.as_ref() else {
        return Vec::new();
    };
    let active = context.active_settings();
    let admin = context.settings.admin.as_ref();
    let leads = status.state == ServerState::Leading;
    let view = EnsembleView {
        own: status.sid,
        serving: status.serving,
        leader: status.leader,
        learners: leads.then_some(status.learners.as_slice()),
        now: context.clock.now().mono,
        committed: &configs.committed,
        proposed: configs.proposed.as_ref(),
        zones: &active.settings.zones,
        secure_port: secure_port(context),
        admin_port: admin.map(|admin| port_of(&admin.bind)),
        page_urls: admin.map(|admin| &admin.page_urls),
        admin_ports: &context.settings.admin_ports,
    };
    view.members()
}

/// Returns the TLS client port if it is the only client port, that is, if the plaintext port is disabled.
fn secure_port(context: &ServerContext) -> Option<u16> {
    let settings = &context.settings;
    let tls = settings
        .tls
        .as_ref()
        .filter(|_| !settings.plain_client_port)?;
    tls.secure_client.as_ref().map(port_of)
}

fn port_of(bind: &BindAddress) -> u16 {
    match bind {
        BindAddress::All(port) => *port,
        BindAddress::Host(host) => host.port,
    }
}

fn fsync(context: &ServerContext) -> Fsync {
    let summary = &context.metrics.fsync;
    let threshold = context.active_settings().settings.fsync_warning.as_millis();
    Fsync {
        count: summary.count(),
        p50_ms: summary.quantile(500),
        p99_ms: summary.quantile(990),
        p999_ms: summary.quantile(999),
        max_ms: summary.max(),
        slow_ms: u64::try_from(threshold).unwrap_or(u64::MAX),
        slow_count: context.metrics.fsync_slow.value(),
        slow: context.history.slow_fsyncs(),
        minutes: context.history.fsync_minutes(),
    }
}

fn limits(admin: &AdminContext, clients: &[Arc<Client>]) -> Vec<LimitUsage> {
    let context = &admin.context;
    let (limits, metrics) = (&context.settings.limits, &context.metrics);
    let active = context.active_settings();
    let outstanding = admin.core.published().status.outstanding;
    let count = |n: usize| u64::try_from(n).unwrap_or(u64::MAX);
    let rejected = metrics.connection_rejected.value();
    vec![
        LimitUsage {
            key: "maxCnxns",
            what: "client connections",
            used: Some(admin.port.clients.count()),
            max: active.settings.connections_max.map(count),
            reached: Some(rejected),
        },
        LimitUsage {
            key: "maxClientCnxns",
            what: "connections from one IP address",
            used: Some(top_clients::max_connections_per_ip(clients)),
            max: active.settings.connections_per_ip_max.map(count),
            reached: None,
        },
        LimitUsage {
            key: "globalOutstandingLimit",
            what: "requests in progress",
            used: Some(outstanding),
            max: Some(count(limits.outstanding_max)),
            reached: None,
        },
        LimitUsage {
            key: "request_throttle_max_requests",
            what: "requests in progress before others are throttled",
            used: Some(outstanding),
            max: limits.requests.max.map(count),
            reached: Some(metrics.request_throttle_wait_count.value()),
        },
        LimitUsage {
            key: "largeRequestMaxBytes",
            what: "total bytes of large requests",
            used: None,
            max: limits
                .large_requests
                .threshold
                .map(|_| limits.large_requests.max_bytes),
            reached: Some(metrics.large_requests_rejected.value()),
        },
        LimitUsage {
            key: "jute.maxbuffer",
            what: "bytes of one request",
            used: None,
            max: Some(count(limits.jute_maxbuffer)),
            reached: None,
        },
    ]
}
