//! The HTTP admin port: probes, metrics, the `/v1` API that the operator uses, the web UI, and Apache's `/commands`.

mod access;
mod audit;
mod bootstrap;
mod commands;
mod cross_site;
mod election;
mod failure;
mod guard;
mod json;
mod listener;
mod log_level;
#[cfg(test)]
mod matrix;
mod migration;
mod page;
mod reconfig;
mod restore;
mod router;
mod routes;
mod status;
pub mod token;
mod transfer;

use std::sync::Arc;

use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use tokio::net::TcpListener;

use crate::context::ServerContext;
use crate::net::client_port::ClientPort;
use crate::observability::metrics;

pub use access::{AccessPolicy, Grant};
pub(crate) use election::election_page;
pub use router::AdminRoute;
pub use routes::{FOUR_LETTER_WORDS, FourLetterWordInfo, ROUTES};

/// The driver counts as stuck, and both probes fail, if it has published no status for this long.
const STUCK_MS: u64 = 5000;

/// A server stays ready for this long after it loses its leader. Removing the pod from the Service during a short
/// election would cut connections that could have resumed.
const LEADERLESS_GRACE_MS: u64 = 10_000;

/// Serves the admin port until the task is cancelled.
///
/// # Errors
/// Never fails at present: accept errors are logged and retried.
pub async fn run(clients: Arc<ClientPort>, listener: TcpListener) -> std::io::Result<()> {
    let context = clients.context.clone();
    let app = router::admin_router(clients);
    listener::serve(&context, listener, app).await
}

/// Serves only `/metrics`, on the separate port that Apache's Prometheus provider uses.
///
/// # Errors
/// Never fails at present: accept errors are logged and retried.
pub async fn run_metrics(
    context: Arc<ServerContext>,
    listener: TcpListener,
) -> std::io::Result<()> {
    let app = router::metrics_router(context.clone());
    listener::serve_metrics(&context, listener, app).await
}

async fn livez(State(context): State<Arc<ServerContext>>) -> Response {
    if !context.load_progress.is_finished() {
        return "ok".into_response();
    }
    let age_ms = context
        .clock
        .elapsed_ms()
        .saturating_sub(context.published().at_ms);
    if age_ms < STUCK_MS {
        return "ok".into_response();
    }
    let why = format!("the server's main loop has not responded for {age_ms} ms");
    (StatusCode::SERVICE_UNAVAILABLE, why).into_response()
}

async fn readyz(State(context): State<Arc<ServerContext>>) -> Response {
    context.refresh().await;
    match not_ready_reason(&context) {
        None => "ok".into_response(),
        Some(why) => (StatusCode::SERVICE_UNAVAILABLE, why).into_response(),
    }
}

/// Returns the reason why the readiness probe fails, or `None` if this server is ready for clients.
fn not_ready_reason(context: &ServerContext) -> Option<String> {
    if let Some(why) = context.load_progress.unavailable_reason() {
        return Some(why);
    }
    let published = context.published();
    let now_ms = context.clock.elapsed_ms();
    if now_ms.saturating_sub(published.at_ms) >= STUCK_MS {
        return Some("the server's main loop does not respond".into());
    }
    let s = &published.status;
    if let Some(stall) = context.disk_stall(s) {
        return Some(format!(
            "the disk has completed no write for {} ms",
            stall.as_millis()
        ));
    }
    if s.serving {
        return None;
    }
    let leaderless_ms = published.served_at_ms.map(|at| now_ms.saturating_sub(at));
    match leaderless_ms {
        Some(ms) if ms < LEADERLESS_GRACE_MS => None,
        _ => Some(format!(
            "not serving clients: role {}, phase {}",
            status::role_name(context),
            s.phase.name()
        )),
    }
}

async fn metrics_page(State(context): State<Arc<ServerContext>>) -> Response {
    context.refresh().await;
    let kind = [(
        header::CONTENT_TYPE,
        "text/plain; version=0.0.4; charset=utf-8",
    )];
    (kind, metrics::prometheus_text(&context)).into_response()
}
