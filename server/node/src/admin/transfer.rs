//! `POST /v1/leader/transfer`: transfers the leadership to another voter.
//!
//! The query parameter `target` is the new leader's server id. After `deadlineMs`, the transfer is abandoned and this
//! server stays the leader.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Query, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Json, Response};
use serde::{Deserialize, Serialize};
use zk_wire::Sid;

use crate::core_handle::CoreHandle;

/// Default deadline of a leadership transfer.
const DEADLINE_MS: u64 = 2_000;

/// Maximum deadline of a leadership transfer. Client requests wait during a transfer, so it must be short.
const DEADLINE_MAX_MS: u64 = 10_000;

/// Query parameters of `POST /v1/leader/transfer`.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct TransferParams {
    target: Option<i64>,
    deadline_ms: Option<u64>,
}

/// The response body of `POST /v1/leader/transfer`.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
struct TransferResponse {
    /// The id of the new leader; `None` if the transfer failed.
    leader: Option<i64>,
    /// The reason why the transfer failed.
    error: Option<String>,
}

/// Handles `POST /v1/leader/transfer`, and responds with 409 if the transfer fails.
pub(super) async fn post(
    State(core): State<Arc<CoreHandle>>,
    Query(asked): Query<TransferParams>,
) -> Response {
    let deadline_ms = asked
        .deadline_ms
        .unwrap_or(DEADLINE_MS)
        .min(DEADLINE_MAX_MS);
    let timeout = Duration::from_millis(deadline_ms);
    let outcome = core
        .transfer_leadership(asked.target.map(Sid), timeout)
        .await;
    let status = if outcome.is_ok() {
        StatusCode::OK
    } else {
        StatusCode::CONFLICT
    };
    let outcome = TransferResponse {
        leader: outcome.as_ref().ok().map(|sid| sid.0),
        error: outcome.err(),
    };
    (status, Json(outcome)).into_response()
}
