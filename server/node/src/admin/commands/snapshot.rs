//! `snapshot`: the state of one moment over HTTP.
//!
//! Source: `Commands.SnapshotCommand` of Apache ZooKeeper 3.9.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use tokio::sync::Semaphore;

use super::download::{self, Parked};
use super::{answer, refused};
use crate::context::ServerContext;
use crate::observability::metrics::Limit;

/// Snapshots that are made or sent at once.
const DOWNLOADS_MAX: usize = 2;

/// What is known of the snapshots that were asked for.
#[derive(Debug)]
pub(super) struct Snapshots {
    limiter: Limiter,
    places: Arc<Semaphore>,
}

impl Default for Snapshots {
    fn default() -> Self {
        Self {
            limiter: Limiter::default(),
            places: Arc::new(Semaphore::new(DOWNLOADS_MAX)),
        }
    }
}

/// When the last snapshot was made or restored, since the process began.
#[derive(Debug, Default)]
pub(super) struct Limiter(Mutex<Option<Duration>>);

impl Limiter {
    /// Whether one more may be made at `now`.
    pub(super) fn admit(&self, now: Duration, interval: Duration) -> bool {
        let mut last = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if last.is_some_and(|last| now < last + interval) {
            return false;
        }
        *last = Some(now);
        true
    }
}

/// `snapshot`: the file's bytes, or with `streaming=false` only what is known about them.
pub(super) async fn take(
    context: &Arc<ServerContext>,
    snapshots: &Snapshots,
    arguments: &HashMap<String, String>,
) -> Response {
    let refuse = |status, why: &str| refused(status, "snapshot", why);
    let admin = context.settings.admin.as_ref();
    let Some(admin) = admin.filter(|admin| admin.snapshot_enabled) else {
        let why = "Snapshot command is disabled";
        return refuse(StatusCode::SERVICE_UNAVAILABLE, why);
    };
    let Ok(place) = snapshots.places.clone().try_acquire_owned() else {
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
    let state = context.queries.ask(|peer| peer.database().clone());
    let failed = || {
        context.metrics.snapshot_errors.inc();
        refuse(
            StatusCode::INTERNAL_SERVER_ERROR,
            "Error occurred during snapshot",
        )
    };
    let Some(state) = state.await else {
        return failed();
    };
    let sends = arguments
        .get("streaming")
        .is_none_or(|text| text != "false");
    let zxid = state.last_applied();
    let making = context.clone();
    let made = tokio::task::spawn_blocking(move || match sends {
        true => Parked::keep(&state, &making).map(|(len, copy)| (len, Some(copy))),
        false => download::write(&state, &mut std::io::sink()).map(|len| (len, None)),
    });
    let Ok(Ok((len, copy))) = made.await else {
        return failed();
    };
    let facts = [
        ("last_zxid", format!("{:#x}", zxid.as_u64())),
        ("snapshot_size", len.to_string()),
    ];
    let Some(copy) = copy else {
        let body = answer(StatusCode::OK, Vec::new(), "snapshot", None);
        return (facts, body).into_response();
    };
    let kind = [
        (header::CONTENT_TYPE, "application/octet-stream".to_owned()),
        (header::CONTENT_LENGTH, len.to_string()),
    ];
    let body = download::send(copy, len, admin.idle_timeout, place);
    (facts, kind, body).into_response()
}

#[cfg(test)]
mod tests {
    use quorate_telemetry::Log;
    use tokio::runtime::Handle;

    use super::*;
    use crate::clock::Clock;
    use crate::config::{Flags, Settings};
    use crate::driver::query::Queries;
    use crate::observability::telemetry::Telemetry;

    #[tokio::test]
    async fn what_cannot_be_made_is_counted() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("zoo.cfg");
        let text = format!("dataDir={}\nclientPort=1\n", dir.path().display());
        std::fs::write(&file, text).unwrap();
        let settings = Settings::load(&file, None, &Flags::default()).unwrap();
        let clock = Clock::start();
        let telemetry =
            Telemetry::start(&settings, None, Log::unread(), clock, &Handle::current()).unwrap();
        let (queries, asked) = Queries::channel();
        let context = Arc::new(ServerContext::new(clock, settings, queries, telemetry));
        // The core has stopped.
        drop(asked);
        let answer = take(&context, &Snapshots::default(), &HashMap::new()).await;
        assert_eq!(answer.status(), StatusCode::INTERNAL_SERVER_ERROR);
        let count = context.metrics.snapshot_errors.value();
        assert_eq!(count, 1, "{}", "snapshot_error_count");
    }

    #[test]
    fn snapshots_are_limited() {
        let limiter = Limiter::default();
        let ms = Duration::from_millis;
        assert!(limiter.admit(ms(0), ms(300)));
        assert!(!limiter.admit(ms(299), ms(300)));
        assert!(limiter.admit(ms(300), ms(300)));
    }
}
