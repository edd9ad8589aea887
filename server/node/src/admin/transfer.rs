//! `POST /v1/leader/transfer`: transfers the leadership to another voter.
//!
//! The query parameter `target` is the new leader's server id. After `deadlineMs`, the transfer is abandoned and this
//! server stays the leader.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Json, Response};
use quorate_admin::commands::{TransferReply, TransferRequest};
use zk_wire::Sid;

use super::parameters::QueryParameters;
use crate::core_handle::CoreHandle;

/// Default deadline of a leadership transfer.
const DEADLINE_MS: u64 = 2_000;

/// Maximum deadline of a leadership transfer. Client requests wait during a transfer, so it must be short.
const DEADLINE_MAX_MS: u64 = 10_000;

/// Handles `POST /v1/leader/transfer`, and responds with 409 if the transfer fails.
pub(super) async fn post(
    State(core): State<Arc<CoreHandle>>,
    QueryParameters(asked): QueryParameters<TransferRequest>,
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
    let outcome = TransferReply {
        leader: outcome.as_ref().ok().map(|sid| sid.0),
        error: outcome.err().map(|error| error.to_string()),
    };
    (status, Json(outcome)).into_response()
}
