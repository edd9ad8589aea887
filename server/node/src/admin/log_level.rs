//! `/v1/log/level`: shows the log levels, and overrides them temporarily.
//!
//! An override expires by itself and does not survive a restart. Permanent levels belong in `quorate.log.level`.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Json, Response};
use quorate_tracing_setup::{Levels, ParseLevelsError};
use serde::{Deserialize, Serialize};

use super::failure::failure;
use super::parameters::QueryParameters;
use crate::context::ServerContext;

/// Default duration of a log level override, in seconds.
const DEFAULT_SECONDS: u64 = 600;

/// Maximum duration of a log level override, in seconds.
const SECONDS_MAX: u64 = 86_400;

/// Query parameters of `POST /v1/log/level`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct LogLevelParams {
    level: Option<String>,
    seconds: Option<u64>,
}

/// The response of `/v1/log/level`: the log levels currently in effect.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct LogLevelResponse {
    level: String,
    /// Origin of the current log levels: `start`, `settings` or `request`.
    source: &'static str,
    /// Time until the override expires; `None` if the levels are not temporary.
    seconds_left: Option<u64>,
}

/// Returns the log level in effect.
pub(super) async fn get(State(context): State<Arc<ServerContext>>) -> Response {
    page(&context)
}

fn page(context: &ServerContext) -> Response {
    let active = context.telemetry.log.active_levels();
    let page = LogLevelResponse {
        level: active.levels,
        source: active.source.name(),
        seconds_left: active.remaining.map(|left| left.as_secs()),
    };
    (StatusCode::OK, Json(page)).into_response()
}

/// Overrides the log levels for a limited time. A request without `level` cancels all overrides.
pub(super) async fn post(
    State(context): State<Arc<ServerContext>>,
    QueryParameters(asked): QueryParameters<LogLevelParams>,
) -> Response {
    let seconds = asked.seconds.unwrap_or(DEFAULT_SECONDS);
    if !(1..=SECONDS_MAX).contains(&seconds) {
        let why = format!("seconds: {seconds} is out of range; write 1 to {SECONDS_MAX}");
        return failure(StatusCode::BAD_REQUEST, why);
    }
    let Some(text) = asked.level else {
        context.telemetry.log.clear_override();
        return page(&context);
    };
    let levels: Levels = match text.parse() {
        Ok(levels) => levels,
        Err(e) => {
            let e: ParseLevelsError = e;
            return failure(StatusCode::BAD_REQUEST, format!("level: {e}"));
        }
    };
    let time = Duration::from_secs(seconds);
    let number = context.telemetry.log.start_override(levels, time);
    let log = context.telemetry.log.clone();
    tokio::spawn(async move {
        tokio::time::sleep(time).await;
        log.end_override(number);
    });
    page(&context)
}
