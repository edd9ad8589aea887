//! What the agent says of itself over HTTP.

use std::sync::{Arc, Mutex, PoisonError};

use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Json, Router};
use jiff::Timestamp;
use quorate_admin::BackupPage;
use quorate_backup::{Catalog, Proof};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use tracing::error;

/// The state of the agent, for whoever asks.
#[derive(Debug)]
pub(super) struct AgentState {
    page: Mutex<BackupPage>,
    /// When nothing was missing last; since the start, when it was never so.
    complete: Mutex<Instant>,
    errors: Mutex<[u64; 2]>,
}

/// Somebody wants all that is committed now to be uploaded.
pub(super) type Request = oneshot::Sender<()>;

impl AgentState {
    pub(super) fn new(url: &str) -> Self {
        Self {
            page: Mutex::new(BackupPage {
                url: url.to_owned(),
                archived_zxid: None,
                archived_at: None,
                behind_seconds: 0,
                snapshot_zxid: None,
                snapshot_at: None,
                proven_zxid: None,
                proven_at: None,
                error: None,
            }),
            complete: Mutex::new(Instant::now()),
            errors: Mutex::default(),
        }
    }

    /// Notes what the backup has, and whether nothing is missing.
    pub(super) fn has(&self, catalog: &Catalog, is_complete: bool) {
        if is_complete {
            *lock(&self.complete) = Instant::now();
        }
        let Some(newest) = catalog.newest() else {
            return;
        };
        let proofs = catalog.chains.iter().rev();
        let proven: Option<&Proof> = proofs.filter_map(|chain| chain.proven.as_ref()).next();
        let mut page = lock(&self.page);
        page.archived_zxid = Some(newest.end().0.to_string());
        page.archived_at = catalog.complete_until;
        page.snapshot_zxid = Some(newest.snapshot.first_zxid.to_string());
        page.snapshot_at = Some(newest.snapshot.time);
        page.proven_zxid = proven.map(|proof| proof.zxid.to_string());
        page.proven_at = proven.map(|proof| proof.at);
    }

    /// Notes what does not work, or that everything does; true when that is news.
    pub(super) fn fails(&self, error: Option<String>) -> bool {
        let [passes, failed] = &mut *lock(&self.errors);
        *passes += 1;
        *failed += u64::from(error.is_some());
        let mut page = lock(&self.page);
        let is_news = page.error != error;
        page.error = error;
        is_news
    }

    pub(super) fn page(&self) -> BackupPage {
        let mut page = lock(&self.page).clone();
        page.behind_seconds = lock(&self.complete).elapsed().as_secs();
        page
    }

    /// For Prometheus.
    fn metrics(&self) -> String {
        let page = self.page();
        let [passes, failed] = *lock(&self.errors);
        let second =
            |at: Option<Timestamp>| at.map_or(0, |at| at.as_second().max(0).unsigned_abs());
        let all = [
            (
                "zk_backup_behind_seconds",
                "gauge",
                "Age of the newest state in the backup",
                page.behind_seconds,
            ),
            (
                "zk_backup_snapshot_timestamp_seconds",
                "gauge",
                "Time of the newest snapshot in the backup",
                second(page.snapshot_at),
            ),
            (
                "zk_backup_proven_timestamp_seconds",
                "gauge",
                "Time when the backup was last read back and found right",
                second(page.proven_at),
            ),
            (
                "zk_backup_failing",
                "gauge",
                "1 while the backup does not work",
                u64::from(page.error.is_some()),
            ),
            (
                "zk_backup_uploads_total",
                "counter",
                "Attempts to bring the backup up to date",
                passes,
            ),
            (
                "zk_backup_uploads_failed_total",
                "counter",
                "Attempts that failed",
                failed,
            ),
        ];
        let text = |(name, kind, help, value)| {
            format!("# HELP {name} {help}\n# TYPE {name} {kind}\n{name} {value}\n")
        };
        all.map(text).concat()
    }
}

fn lock<T>(of: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    of.lock().unwrap_or_else(PoisonError::into_inner)
}

#[derive(Clone)]
struct Shared {
    reported: Arc<AgentState>,
    requests: mpsc::Sender<Request>,
}

/// Answers until the process ends.
pub(super) async fn serve(
    listener: TcpListener,
    reported: Arc<AgentState>,
    requests: mpsc::Sender<Request>,
) {
    let app = Router::new()
        .route("/livez", get(|| async { "ok" }))
        .route("/metrics", get(metrics))
        .route("/v1/backup", get(show).post(upload))
        .with_state(Shared { reported, requests });
    if let Err(e) = axum::serve(listener, app).await {
        error!("the HTTP port of the agent: {e}");
    }
}

async fn metrics(State(shared): State<Shared>) -> Response {
    let kind = "text/plain; version=0.0.4; charset=utf-8";
    ([(header::CONTENT_TYPE, kind)], shared.reported.metrics()).into_response()
}

async fn show(State(shared): State<Shared>) -> Json<BackupPage> {
    Json(shared.reported.page())
}

async fn upload(State(shared): State<Shared>) -> Response {
    let (done, wait) = oneshot::channel();
    if shared.requests.send(done).await.is_err() || wait.await.is_err() {
        return (StatusCode::SERVICE_UNAVAILABLE, "the agent is stopping").into_response();
    }
    Json(shared.reported.page()).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_is_news_once() {
        let reported = AgentState::new("file:///b");
        assert!(reported.fails(Some("away".into())));
        assert!(!reported.fails(Some("away".into())));
        let text = reported.metrics();
        for line in [
            "zk_backup_behind_seconds 0\n",
            "zk_backup_failing 1\n",
            "zk_backup_uploads_failed_total 2\n",
        ] {
            assert!(text.contains(line), "{text}");
        }
        reported.has(&Catalog::default(), true);
        assert!(reported.fails(None));
        assert_eq!(
            (reported.page().behind_seconds, reported.page().error),
            (0, None)
        );
    }
}
