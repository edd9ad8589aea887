//! The backup agent's HTTP port: status, metrics, liveness, and on-demand uploads.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use axum::extract::{ConnectInfo, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Json, Router};
use jiff::Timestamp;
use quorate_admin::token;
use quorate_admin::{BACKUP_PATH, BackupGap, BackupPage};
use quorate_backup::{Archive, Gap};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use tracing::error;

/// The agent's status and counters, shared with the HTTP handlers.
#[derive(Debug)]
pub(super) struct AgentState(Mutex<AgentStatus>);

#[derive(Debug)]
struct AgentStatus {
    page: BackupPage,
    /// The age that the recovery point (the last time at which the backup had every committed transaction) had at the
    /// instant in the `since` field. Without a recovery point, the age counts from the agent's start.
    age: Duration,
    since: Instant,
    /// The number of missing or damaged objects; `None` until the backup's metadata has been read.
    lost_objects: Option<u64>,
    passes: u64,
    failed_passes: u64,
}

/// A request to upload everything that is committed now. The agent signals the channel when that upload has ended, even
/// if it failed.
pub(super) type UploadRequest = oneshot::Sender<()>;

/// The queues of the requests that wait for an upload.
#[derive(Clone)]
pub(super) struct UploadQueues {
    /// A request in this queue starts an upload.
    pub(super) immediate: mpsc::Sender<UploadRequest>,
    /// A request in this queue waits for the next upload, and so causes no work.
    pub(super) scheduled: mpsc::Sender<UploadRequest>,
}

impl AgentState {
    pub(super) fn new(url: &str) -> Self {
        Self(Mutex::new(AgentStatus {
            page: BackupPage {
                url: url.to_owned(),
                ..BackupPage::default()
            },
            age: Duration::ZERO,
            since: Instant::now(),
            lost_objects: None,
            passes: 0,
            failed_passes: 0,
        }))
    }

    /// Updates the published status from the backup's catalog.
    pub(super) fn update(&self, archive: &Archive) {
        let (catalog, state) = (archive.catalog(), &mut *lock(&self.0));
        let (point, snapshot) = (catalog.recovery_point(), catalog.newest_snapshot());
        let page = &mut state.page;
        if let Some((at, _)) = point.filter(|(at, _)| page.archived_at != Some(*at)) {
            // Read the wall clock once per recovery point; after that, its age grows by the monotonic clock.
            state.age = Timestamp::now().duration_since(at).unsigned_abs();
            state.since = Instant::now();
        }
        page.archived_at = point.map(|(at, _)| at);
        page.archived_zxid = point.map(|(_, zxid)| zxid);
        page.snapshot_zxid = snapshot.map(|s| s.piece.first_zxid);
        page.snapshot_at = snapshot.map(|s| s.uploaded);
        page.proven_zxid = catalog.last_read_back().map(|proof| proof.zxid);
        page.proven_at = catalog.last_read_back().map(|proof| proof.at);
        page.gaps = Some(catalog.gaps().count() as u64);
        page.last_gap = catalog.gaps().last().map(reported_gap);
        state.lost_objects = Some(archive.lost_objects() as u64);
    }

    /// Counts one upload pass of the agent and publishes its error, if any. Returns true if the published error
    /// changed.
    pub(super) fn count_pass(&self, error: Option<String>) -> bool {
        let mut state = lock(&self.0);
        state.passes += 1;
        state.failed_passes += u64::from(error.is_some());
        std::mem::replace(&mut state.page.error, error) != state.page.error
    }

    pub(super) fn set_error(&self, error: Option<String>) {
        lock(&self.0).page.error = error;
    }

    pub(super) fn page(&self) -> BackupPage {
        let state = lock(&self.0);
        BackupPage {
            behind_seconds: (state.age + state.since.elapsed()).as_secs(),
            // Hide the recovery point until an upload pass has succeeded. The operator treats a recovery point as a
            // sign of health, but before the first success it may even come from another ensemble's backup.
            archived_at: (state.page.archived_at).filter(|_| state.passes > state.failed_passes),
            ..state.page.clone()
        }
    }

    /// Renders the metrics in the Prometheus text format. A metric whose value is not known yet has no sample.
    fn metrics(&self) -> String {
        let (page, state) = (self.page(), lock(&self.0));
        let if_read = |value: u64| state.lost_objects.map(|_| value);
        let second = |at: Option<Timestamp>| {
            if_read(at.map_or(0, |at| at.as_second().max(0).unsigned_abs()))
        };
        let all = [
            (
                "zk_backup_behind_seconds",
                "gauge",
                "Age of the newest state in the backup",
                if_read(page.behind_seconds),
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
                "1 unless the last attempt to bring the backup up to date succeeded",
                Some(u64::from(page.error.is_some() || state.passes == 0)),
            ),
            (
                "zk_backup_lost_objects",
                "gauge",
                "Objects of the backup that are missing or damaged",
                state.lost_objects,
            ),
            (
                "zk_backup_gaps",
                "gauge",
                "Ranges of transactions that are missing from the backup",
                page.gaps,
            ),
            (
                "zk_backup_gap_timestamp_seconds",
                "gauge",
                "Time when the backup resumed after its newest gap",
                second(page.last_gap.map(|gap| gap.found_at)),
            ),
            (
                "zk_backup_uploads_total",
                "counter",
                "Attempts to bring the backup up to date",
                Some(state.passes),
            ),
            (
                "zk_backup_uploads_failed_total",
                "counter",
                "Attempts that failed",
                Some(state.failed_passes),
            ),
        ];
        let text = |(name, kind, help, value): (_, _, _, Option<u64>)| {
            let sample = value.map_or(String::new(), |value| format!("{name} {value}\n"));
            format!("# HELP {name} {help}\n# TYPE {name} {kind}\n{sample}")
        };
        all.map(text).concat()
    }
}

/// Converts a gap to the form in which the status and the commands show it.
pub(super) fn reported_gap(gap: Gap<'_>) -> BackupGap {
    BackupGap::new(gap.period, gap.snapshot.uploaded)
}

fn lock<T>(mutex: &Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[derive(Clone)]
struct HandlerState {
    agent: Arc<AgentState>,
    requests: UploadQueues,
    data_dir: PathBuf,
}

/// Serves `/livez`, `/metrics` and `/v1/backup` until the process exits.
pub(super) async fn serve(
    listener: TcpListener,
    reported: Arc<AgentState>,
    requests: UploadQueues,
    data_dir: PathBuf,
) {
    let app = Router::new()
        .route("/livez", get(|| async { "ok" }))
        .route("/metrics", get(metrics))
        .route(BACKUP_PATH, get(show).post(upload))
        .with_state(HandlerState {
            agent: reported,
            requests,
            data_dir,
        })
        .into_make_service_with_connect_info::<SocketAddr>();
    if let Err(e) = axum::serve(listener, app).await {
        error!("the HTTP port of the agent: {e}");
    }
}

async fn metrics(State(shared): State<HandlerState>) -> Response {
    let kind = "text/plain; version=0.0.4; charset=utf-8";
    ([(header::CONTENT_TYPE, kind)], shared.agent.metrics()).into_response()
}

async fn show(State(shared): State<HandlerState>) -> Json<BackupPage> {
    Json(shared.agent.page())
}

/// Chooses the queue for a caller; `None` if the caller is refused.
async fn authorize<'a>(
    shared: &'a HandlerState,
    from: SocketAddr,
    headers: &HeaderMap,
) -> std::io::Result<Option<&'a mpsc::Sender<UploadRequest>>> {
    // The plugin's port-forward arrives on loopback. So can a web page's request, but that has an `Origin`.
    if token::is_loopback(from)
        && !token::is_forwarded(headers)
        && !headers.contains_key(header::ORIGIN)
    {
        return Ok(Some(&shared.requests.immediate));
    }
    if !headers.contains_key(header::AUTHORIZATION) {
        return Ok(Some(&shared.requests.scheduled));
    }
    let data_dir = shared.data_dir.clone();
    let read = tokio::task::spawn_blocking(move || token::read_if_present(&data_dir));
    let is_valid = read
        .await??
        .is_some_and(|token| token::is_presented(headers, &token));
    Ok(is_valid.then_some(&shared.requests.immediate))
}

async fn upload(
    State(shared): State<HandlerState>,
    ConnectInfo(from): ConnectInfo<SocketAddr>,
    headers: HeaderMap,
) -> Response {
    let queue = match authorize(&shared, from, &headers).await {
        Ok(Some(queue)) => queue,
        Ok(None) => {
            let why = "connect from loopback, or send `Authorization: Bearer TOKEN` with the token that \
                       `quorate admin-token DATA_DIR` prints";
            let challenge = [(header::WWW_AUTHENTICATE, "Bearer")];
            return (StatusCode::UNAUTHORIZED, challenge, why).into_response();
        }
        Err(e) => {
            let why = format!("the agent cannot read the admin token: {}", e.kind());
            return (StatusCode::INTERNAL_SERVER_ERROR, why).into_response();
        }
    };
    let (done, wait) = oneshot::channel();
    if queue.send(done).await.is_err() || wait.await.is_err() {
        return (StatusCode::SERVICE_UNAVAILABLE, "the agent is stopping").into_response();
    }
    Json(shared.agent.page()).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn immediate_upload_is_allowed_only_for_loopback_callers_or_with_admin_token() {
        let dir = tempfile::tempdir().unwrap();
        let [immediate, scheduled] = [(); 2].map(|()| mpsc::channel(1).0);
        let shared = HandlerState {
            agent: Arc::new(AgentState::new("file:///b")),
            requests: UploadQueues {
                immediate,
                scheduled,
            },
            data_dir: dir.path().to_owned(),
        };
        let starts = async |from: &str, (name, value): (&'static str, &str)| {
            let mut headers = HeaderMap::new();
            headers.insert(name, value.parse().unwrap());
            let queue = authorize(&shared, from.parse().unwrap(), &headers).await;
            queue
                .unwrap()
                .map(|queue| queue.same_channel(&shared.requests.immediate))
        };
        let (local, remote, plain) = ("127.0.0.1:1", "192.0.2.1:1", ("accept", "*/*"));
        assert_eq!(starts(remote, plain).await, Some(false));
        token::write(dir.path(), "right").unwrap();
        for (from, header, expected) in [
            (local, plain, Some(true)),
            (local, ("origin", "http://site.example"), Some(false)),
            (local, ("via", "proxy"), Some(false)),
            (remote, plain, Some(false)),
            (remote, ("authorization", "Bearer wrong"), None),
            (remote, ("authorization", "Bearer right"), Some(true)),
        ] {
            assert_eq!(starts(from, header).await, expected, "{from} {header:?}");
        }
    }

    #[test]
    fn backup_failing_metric_is_1_until_first_successful_upload() {
        let reported = AgentState::new("file:///b");
        let text = reported.metrics();
        assert!(text.contains("\nzk_backup_failing 1\n"), "{text}");
        assert!(!text.contains("\nzk_backup_behind_seconds"), "{text}");
        assert!(reported.count_pass(Some("away".into())));
        assert!(!reported.count_pass(Some("away".into())));
        assert!(reported.count_pass(None));
        let text = reported.metrics();
        for line in [
            "zk_backup_failing 0\n",
            "zk_backup_uploads_failed_total 2\n",
        ] {
            assert!(text.contains(line), "{text}");
        }
    }
}
