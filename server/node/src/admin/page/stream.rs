//! `GET /v1/overview/stream`: sends the overview once per second as server-sent events.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::Extension;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::sse::{Event, Sse};
use axum::response::{IntoResponse, Response};
use futures::stream;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::{Instant, MissedTickBehavior, interval, timeout_at};

use super::UiState;
use crate::admin::access::Caller;
use crate::admin::failure::failure;

/// Maximum number of concurrent event streams. Further clients get 503 and must poll `/v1/overview`.
const STREAMS_MAX: usize = 16;

/// Interval between two overview events.
const EVENT_INTERVAL: Duration = Duration::from_secs(1);

/// Maximum lifetime of an event stream, after which the client reconnects. This frees the permits of clients that
/// vanished silently, and forces logins to be checked again.
const DURATION_MAX: Duration = Duration::from_secs(300);

/// The semaphore that limits concurrent event streams.
pub(super) type StreamPermits = Arc<Semaphore>;

/// Creates the semaphore with `STREAMS_MAX` permits.
pub(super) fn permits() -> StreamPermits {
    Arc::new(Semaphore::new(STREAMS_MAX))
}

/// Handles `GET /v1/overview/stream`, or responds with 503 if too many streams are open.
pub(in crate::admin) async fn get(
    State(shared): State<Arc<UiState>>,
    Extension(caller): Extension<Caller>,
) -> Response {
    let Ok(place) = shared.stream_permits.clone().try_acquire_owned() else {
        let why = format!(
            "{STREAMS_MAX} event streams are open, which is the maximum; poll /v1/overview \
                           instead"
        );
        return failure(StatusCode::SERVICE_UNAVAILABLE, why);
    };
    let (sender, receiver) = mpsc::channel(1);
    // A separate task owns the permit. If the response stream owned it, a stalled client would hold it forever.
    tokio::spawn(feed(shared, caller, sender, place));
    let events = stream::unfold(receiver, async |mut receiver| {
        let text: Arc<str> = receiver.recv().await?;
        let event = Event::default().event("overview").data(&*text);
        Some((Ok::<_, Infallible>(event), receiver))
    });
    Sse::new(events).into_response()
}

/// Sends overviews until the client disconnects or the stream reaches its maximum lifetime.
async fn feed(
    shared: Arc<UiState>,
    caller: Caller,
    sender: mpsc::Sender<Arc<str>>,
    permit: OwnedSemaphorePermit,
) {
    let end = Instant::now() + DURATION_MAX;
    let mut ticks = interval(EVENT_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    while Instant::now() < end {
        ticks.tick().await;
        let text = shared.overviews.current(&shared.admin, &caller);
        match timeout_at(end, sender.send(text)).await {
            Ok(Ok(())) => {}
            Ok(Err(_)) | Err(_) => break,
        }
    }
    drop(permit);
}
