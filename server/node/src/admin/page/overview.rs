//! `GET /v1/overview`: everything that the page shows at once, but the tree.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use axum::extract::State;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use quorate_admin::status::StatusPage;
use serde::Serialize;
use zk_wire::election::ServerState;

use super::Shared;
use super::members::{Health, Member, View};
use super::names;
use super::top_clients::{self, TopClients};
use crate::admin::status::status_page;
use crate::config::BindAddress;
use crate::context::ServerContext;
use crate::net::client_port::Client;
use crate::observability::history::{Election, FsyncMinute, SlowFsync};

/// An overview is made anew after this long; however many ask, it costs no more.
const FRESH: Duration = Duration::from_millis(500);

/// The answer.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Overview {
    /// When it was made, epoch ms of this server.
    at_ms: i64,
    /// Of the ensemble.
    name: Option<String>,
    /// `None`: of a server alone.
    health: Option<Health>,
    /// As `/v1/status`.
    status: StatusPage,
    /// Where this server is, if somebody wrote that down.
    zone: Option<String>,
    /// For how long it has had its role, ms.
    role_ms: u64,
    /// The members; none of a server alone.
    members: Vec<Member>,
    /// Newest first.
    elections: Vec<Election>,
    fsync: Fsync,
    #[serde(rename = "talkers")]
    top_clients: TopClients,
    limits: Vec<Limit>,
}

/// Flushes of the transaction log.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Fsync {
    count: u64,
    p50_ms: u64,
    p99_ms: u64,
    p999_ms: u64,
    max_ms: u64,
    /// Longer ones are slow (`fsync.warningthresholdms`).
    slow_ms: u64,
    /// How many were slow.
    slow_count: u64,
    /// The last slow ones, newest first.
    slow: Vec<SlowFsync>,
    /// The slowest of each minute, newest first.
    minutes: Vec<FsyncMinute>,
}

/// A limit, how near it is, and how often it was reached.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Limit {
    /// Key of the configuration.
    key: &'static str,
    /// What is limited.
    what: &'static str,
    /// How much there is now; `None`: it is no amount.
    used: Option<u64>,
    /// `None`: no limit.
    max: Option<u64>,
    /// How often something was refused or had to wait; `None`: not counted.
    reached: Option<u64>,
}

/// The last overview and when it was made, since the process began.
#[derive(Debug, Default)]
pub(super) struct Overviews(Mutex<Option<(Duration, Arc<str>)>>);

impl Overviews {
    /// An overview as JSON that is not older than half a second.
    pub(super) fn current(&self, context: &ServerContext) -> Arc<str> {
        let now = context.clock.elapsed();
        let mut last = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((at, text)) = &*last
            && now.saturating_sub(*at) < FRESH
        {
            return text.clone();
        }
        // Its parts have no maps with keys that are no texts, which alone JSON cannot have.
        let text = serde_json::to_string(&overview(context)).unwrap_or_default();
        let text: Arc<str> = text.into();
        *last = Some((now, text.clone()));
        text
    }
}

/// Handles the request.
pub(in crate::admin) async fn get(State(shared): State<Arc<Shared>>) -> Response {
    let kind = [(header::CONTENT_TYPE, "application/json")];
    let text = shared.overviews.current(shared.context());
    (kind, text.to_string()).into_response()
}

fn overview(context: &ServerContext) -> Overview {
    let published = context.published();
    let clients = context.clients();
    let own = published.status.sid;
    let members = members(context);
    let configs = published.status.configs.as_ref();
    let id = context.settings.ensemble_id.as_deref();
    Overview {
        at_ms: context.clock.wall_ms(),
        name: names::of_ensemble(configs.map(|configs| &configs.committed), id),
        health: configs.map(|_| Health::of(&members, published.status.leader)),
        status: status_page(context),
        zone: context
            .in_force()
            .settings
            .zones
            .of(own, own)
            .map(str::to_owned),
        role_ms: published.role_ms,
        members,
        elections: context.history.elections(),
        fsync: fsync(context),
        top_clients: TopClients::of(&clients),
        limits: limits(context, &clients),
    }
}

fn members(context: &ServerContext) -> Vec<Member> {
    let status = &context.published().status;
    let Some(configs) = status.configs.as_ref() else {
        return Vec::new();
    };
    let in_force = context.in_force();
    let leads = status.state == ServerState::Leading;
    let view = View {
        own: status.sid,
        serving: status.serving,
        leader: status.leader,
        learners: leads.then_some(status.learners.as_slice()),
        now: context.clock.now().mono,
        committed: &configs.committed,
        proposed: configs.proposed.as_ref(),
        zones: &in_force.settings.zones,
        secure_port: secure_port(context),
    };
    view.members()
}

/// The port of TLS, where clients have no other.
fn secure_port(context: &ServerContext) -> Option<u16> {
    let settings = &context.settings;
    let tls = settings
        .tls
        .as_ref()
        .filter(|_| !settings.plain_client_port)?;
    tls.secure_client.as_ref().map(|bind| match bind {
        BindAddress::All(port) => *port,
        BindAddress::Host(host) => host.port,
    })
}

fn fsync(context: &ServerContext) -> Fsync {
    let summary = &context.metrics.fsync;
    let threshold = context.in_force().settings.fsync_warning.as_millis();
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

fn limits(context: &ServerContext, clients: &[Arc<Client>]) -> Vec<Limit> {
    let (limits, metrics) = (&context.settings.limits, &context.metrics);
    let in_force = context.in_force();
    let outstanding = context.published().status.outstanding;
    let count = |n: usize| u64::try_from(n).unwrap_or(u64::MAX);
    let rejected = metrics.connection_rejected.value();
    vec![
        Limit {
            key: "maxCnxns",
            what: "client connections",
            used: Some(context.connections()),
            max: in_force.settings.connections_max.map(count),
            reached: Some(rejected),
        },
        Limit {
            key: "maxClientCnxns",
            what: "connections from one IP address",
            used: Some(top_clients::most_of_one_address(clients)),
            max: in_force.settings.connections_per_ip_max.map(count),
            reached: None,
        },
        Limit {
            key: "globalOutstandingLimit",
            what: "requests in progress",
            used: Some(outstanding),
            max: Some(count(limits.outstanding_max)),
            reached: None,
        },
        Limit {
            key: "request_throttle_max_requests",
            what: "requests in progress before others are throttled",
            used: Some(outstanding),
            max: limits.requests.max.map(count),
            reached: Some(metrics.request_throttle_wait_count.value()),
        },
        Limit {
            key: "largeRequestMaxBytes",
            what: "total bytes of large requests",
            used: None,
            max: limits
                .large_requests
                .threshold
                .map(|_| limits.large_requests.max_bytes),
            reached: Some(metrics.large_requests_rejected.value()),
        },
        Limit {
            key: "jute.maxbuffer",
            what: "bytes of one request",
            used: None,
            max: Some(count(limits.jute_maxbuffer)),
            reached: None,
        },
    ]
}
