//! The `snapshot` command: takes a consistent snapshot and streams it over HTTP or saves it to disk.
//!
//! Mirrors `Commands.SnapshotCommand` of Apache ZooKeeper 3.9.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, IntoResponseParts, Response};
use quorate_observability::metrics::Limit;
use tokio::sync::Semaphore;
use zk_wire::Zxid;

use super::download::{self, SpooledSnapshot};
use super::{error_response, json_response};
use crate::context::ServerContext;
use crate::core_handle::QuerySender;
use crate::disk::SaveOutcome;

/// Maximum number of `snapshot` commands in progress at once, including their downloads.
const DOWNLOADS_MAX: usize = 2;

/// The rate limit and the concurrency limit of the `snapshot` command.
#[derive(Debug)]
pub(super) struct SnapshotLimits {
    limiter: IntervalLimiter,
    permits: Arc<Semaphore>,
}

impl Default for SnapshotLimits {
    fn default() -> Self {
        Self {
            limiter: IntervalLimiter::default(),
            permits: Arc::new(Semaphore::new(DOWNLOADS_MAX)),
        }
    }
}

/// Enforces a minimum interval between snapshot commands, or between restore commands. Holds the process uptime at the
/// last admitted request.
#[derive(Debug, Default)]
pub(super) struct IntervalLimiter(Mutex<Option<Duration>>);

impl IntervalLimiter {
    /// Returns true and records `now` if at least `interval` has passed since the last admitted request.
    pub(super) fn admit(&self, now: Duration, interval: Duration) -> bool {
        let mut last = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if last.is_some_and(|last| now < last + interval) {
            return false;
        }
        *last = Some(now);
        true
    }
}

/// Handles the `snapshot` command. Streams the snapshot in the response, or with `streaming=false` saves it in the data
/// directory.
pub(super) async fn take(
    context: &Arc<ServerContext>,
    core: &QuerySender,
    snapshots: &SnapshotLimits,
    arguments: &HashMap<String, String>,
) -> Response {
    let refuse = |status, why: &str| error_response(status, "snapshot", why);
    let admin = context.settings.admin.as_ref();
    let Some(admin) = admin.filter(|admin| admin.snapshot_enabled) else {
        let why = "Snapshot command is disabled";
        return refuse(StatusCode::SERVICE_UNAVAILABLE, why);
    };
    let Ok(permit) = snapshots.permits.clone().try_acquire_owned() else {
        context.metrics.limits.count(Limit::SnapshotDownloads);
        let why = format!(
            "{DOWNLOADS_MAX} snapshots are being downloaded, which is the maximum; try again when one \
                     has finished"
        );
        return refuse(StatusCode::SERVICE_UNAVAILABLE, &why);
    };
    let now = context.clock.elapsed();
    if !snapshots.limiter.admit(now, admin.snapshot_interval) {
        context.metrics.snapshot_rate_limited.inc();
        return refuse(StatusCode::TOO_MANY_REQUESTS, "Rate limit exceeded");
    }
    let failed = || {
        context.metrics.snapshot_errors.inc();
        refuse(
            StatusCode::INTERNAL_SERVER_ERROR,
            "Error occurred during snapshot",
        )
    };
    if arguments
        .get("streaming")
        .is_some_and(|text| text == "false")
    {
        return match core.save().await {
            Some(SaveOutcome::Written { zxid, len }) => {
                let body = json_response(StatusCode::OK, Vec::new(), "snapshot", None);
                (headers(zxid, len), body).into_response()
            }
            Some(SaveOutcome::Skipped) => {
                let why = "the server is writing another snapshot, or has no room; try again";
                refuse(StatusCode::SERVICE_UNAVAILABLE, why)
            }
            None => failed(),
        };
    }
    let state = core.inspect(|peer| (!peer.is_unloaded()).then(|| peer.database().clone()));
    let Some(Some(state)) = state.await else {
        return failed();
    };
    let (zxid, making) = (state.last_applied(), context.clone());
    let made = tokio::task::spawn_blocking(move || SpooledSnapshot::create(&state, &making));
    let Ok(Ok((len, copy))) = made.await else {
        return failed();
    };
    let kind = [
        (header::CONTENT_TYPE, "application/octet-stream".to_owned()),
        (header::CONTENT_LENGTH, len.to_string()),
    ];
    let body = download::send(copy, len, admin.idle_timeout, permit);
    (headers(zxid, Some(len as u64)), kind, body).into_response()
}

/// Returns the response headers that describe a snapshot. An unknown size is omitted.
fn headers(zxid: Zxid, len: Option<u64>) -> impl IntoResponseParts {
    (
        [("last_zxid", format!("{:#x}", zxid.as_u64()))],
        len.map(|len| [("snapshot_size", len.to_string())]),
    )
}

#[cfg(test)]
mod tests {
    use quorate_tracing_setup::Log;
    use tokio::runtime::Handle;

    use super::*;
    use quorate_observability::telemetry::Telemetry;
    use quorate_process::clock::Clock;
    use quorate_settings::{JvmFlags, Settings};

    #[tokio::test]
    async fn failed_snapshot_returns_500_and_increments_error_count() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("zoo.cfg");
        let text = format!("dataDir={}\nclientPort=1\n", dir.path().display());
        std::fs::write(&file, text).unwrap();
        let settings = Settings::load(&file, None, &JvmFlags::default()).unwrap();
        let clock = Clock::start();
        let telemetry =
            Telemetry::start(&settings, None, Log::detached(), clock, &Handle::current()).unwrap();
        let (queries, asked) = QuerySender::channel();
        let context = Arc::new(ServerContext::new(clock, settings, telemetry));
        // Simulate a stopped core by dropping the receiver of its query channel.
        drop(asked);
        let answer = take(
            &context,
            &queries,
            &SnapshotLimits::default(),
            &HashMap::new(),
        )
        .await;
        assert_eq!(answer.status(), StatusCode::INTERNAL_SERVER_ERROR);
        let count = context.metrics.snapshot_errors.value();
        assert_eq!(count, 1, "{}", "snapshot_error_count");
    }

    #[test]
    fn rate_limiter_admits_one_snapshot_per_interval() {
        let limiter = IntervalLimiter::default();
        let ms = Duration::from_millis;
        assert!(limiter.admit(ms(0), ms(300)));
        assert!(!limiter.admit(ms(299), ms(300)));
        assert!(limiter.admit(ms(300), ms(300)));
    }
}
