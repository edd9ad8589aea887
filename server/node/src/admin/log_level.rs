//! `/v1/log/level`: what the log has, and other levels for a while.
//!
//! What is asked for here ends by itself, and with the process: `quorate.log.level` is for what is to stay.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Query, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Json, Response};
use quorate_telemetry::{BadLevels, Levels};
use serde::{Deserialize, Serialize};

use super::failure::failure;
use crate::context::ServerContext;

/// How long levels stay that are asked for without a time, s.
const SECONDS: u64 = 600;

/// The longest time, s.
const SECONDS_MAX: u64 = 86_400;

/// What is asked.
#[derive(Debug, Deserialize)]
pub(super) struct Asked {
    level: Option<String>,
    seconds: Option<u64>,
}

/// The levels in force.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct Page {
    level: String,
    /// start, settings or request.
    source: &'static str,
    /// How long they stay; `None`: until there are others.
    seconds_left: Option<u64>,
}

/// Returns the log level in effect.
pub(super) async fn get(State(context): State<Arc<ServerContext>>) -> Response {
    page(&context)
}

fn page(context: &ServerContext) -> Response {
    let in_force = context.telemetry.log.in_force();
    let page = Page {
        level: in_force.levels,
        source: in_force.source.name(),
        seconds_left: in_force.left.map(|left| left.as_secs()),
    };
    (StatusCode::OK, Json(page)).into_response()
}

/// Changes; without a level, what was asked for before ends.
pub(super) async fn post(
    State(context): State<Arc<ServerContext>>,
    Query(asked): Query<Asked>,
) -> Response {
    let seconds = asked.seconds.unwrap_or(SECONDS);
    if !(1..=SECONDS_MAX).contains(&seconds) {
        let why = format!("seconds: {seconds} is out of range; write 1 to {SECONDS_MAX}");
        return failure(StatusCode::BAD_REQUEST, why);
    }
    let Some(text) = asked.level else {
        context.telemetry.log.end_all();
        return page(&context);
    };
    let levels: Levels = match text.parse() {
        Ok(levels) => levels,
        Err(e) => {
            let e: BadLevels = e;
            return failure(StatusCode::BAD_REQUEST, format!("level: {e}"));
        }
    };
    let time = Duration::from_secs(seconds);
    let number = context.telemetry.log.ask(levels, time);
    let log = context.telemetry.log.clone();
    tokio::spawn(async move {
        tokio::time::sleep(time).await;
        log.end(number);
    });
    page(&context)
}
