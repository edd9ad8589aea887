//! The endpoints that infrastructure polls: `/livez`, `/readyz` and `/metrics`.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use quorate_observability::custody::blocker_message;
use quorate_observability::metrics;
use zk_core::status::Impairment;

use super::problems::no_client_port;
use super::state::AdminContext;

/// Liveness and readiness fail if the driver (the server's main loop) has published no status for this long.
const STUCK_MS: u64 = 5000;

/// A server stays ready for this long after it loses its leader. Removing the pod from the Service during a short
/// election would cut connections that could have resumed.
const LEADERLESS_GRACE_MS: u64 = 10_000;

pub(super) async fn livez(State(admin): State<Arc<AdminContext>>) -> Response {
    if !admin.core.load_progress.is_finished() {
        return "ok".into_response();
    }
    let age_ms = admin
        .context
        .clock
        .elapsed_ms()
        .saturating_sub(admin.core.published().at_ms);
    if age_ms < STUCK_MS {
        return "ok".into_response();
    }
    let why = format!("the server's main loop has not responded for {age_ms} ms");
    (StatusCode::SERVICE_UNAVAILABLE, why).into_response()
}

pub(super) async fn readyz(State(admin): State<Arc<AdminContext>>) -> Response {
    admin.core.refresh().await;
    match not_ready_reason(&admin) {
        None => "ok".into_response(),
        Some(why) => (StatusCode::SERVICE_UNAVAILABLE, why).into_response(),
    }
}

/// Returns the reason why the readiness probe fails, or `None` if this server is ready for clients.
fn not_ready_reason(admin: &AdminContext) -> Option<String> {
    if let Some(why) = admin.core.load_progress.unavailable_reason() {
        return Some(why);
    }
    let published = admin.core.published();
    let now_ms = admin.context.clock.elapsed_ms();
    if now_ms.saturating_sub(published.at_ms) >= STUCK_MS {
        return Some("the server's main loop does not respond".into());
    }
    let s = &published.status;
    if let Some(blocker) = &s.blocker {
        return Some(blocker_message(blocker, &admin.context.settings.data_dir));
    }
    if admin.core.is_stopping.load(Relaxed) {
        return Some("the server is stopping".into());
    }
    if let Some(why) = no_client_port(admin) {
        return Some(why);
    }
    let stall = published.disk_stall(&admin.context.settings, admin.context.clock.now().mono);
    let stall = stall.map(|stall| {
        format!(
            "the disk has completed no write for {} ms",
            stall.as_millis()
        )
    });
    match s.impairment {
        Some(Impairment::Behind { delay_ms }) => {
            return Some(format!("this server is {delay_ms} ms behind the leader"));
        }
        Some(Impairment::StalledDisk) => return stall,
        None if s.serving => return None,
        // The server cannot join a leader before its disk is idle.
        None if stall.is_some() => return stall,
        Some(Impairment::SilentLeader) | None => {}
    }
    let leaderless_ms = published.served_at_ms.map(|at| now_ms.saturating_sub(at));
    match leaderless_ms {
        Some(ms) if ms < LEADERLESS_GRACE_MS => None,
        _ if s.serving => Some("this server has lost contact with its leader".into()),
        _ => Some(format!(
            "not serving clients: role {}, phase {}",
            published.mode_name(),
            s.phase.name()
        )),
    }
}

pub(super) async fn metrics(State(admin): State<Arc<AdminContext>>) -> Response {
    admin.core.refresh().await;
    metrics_response(&admin.port.scrape())
}

/// Serves the metrics on the port of Apache's Prometheus provider, without the clients' addresses: more hosts may reach
/// that port than the admin port.
pub(super) async fn provider_metrics(State(admin): State<Arc<AdminContext>>) -> Response {
    admin.core.refresh().await;
    metrics_response(&metrics::Scrape {
        load: Arc::default(),
        ..admin.port.scrape()
    })
}

fn metrics_response(scrape: &metrics::Scrape<'_>) -> Response {
    let kind = [(
        header::CONTENT_TYPE,
        "text/plain; version=0.0.4; charset=utf-8",
    )];
    (kind, metrics::prometheus_text(scrape)).into_response()
}
