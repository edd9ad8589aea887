//! `GET /v1/connections` and `POST /v1/connections/shed`: the routes with which connections are balanced.

use std::sync::Arc;

use axum::Json;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use quorate_admin::balance::{ShedReply, ShedRequest};
use zk_core::ShedScope;

use super::failure::failure;
use crate::core_handle::CoreHandle;
use crate::shedding::{self, ShedError};

/// Maximum size of the request body, in bytes.
pub(super) const BODY_LEN_MAX: usize = 4096;

pub(super) fn status_of(error: &ShedError) -> StatusCode {
    match error {
        ShedError::NotServing => StatusCode::SERVICE_UNAVAILABLE,
        ShedError::InProgress => StatusCode::CONFLICT,
    }
}

pub(super) async fn get(State(core): State<Arc<CoreHandle>>) -> Response {
    match shedding::load(&core).await {
        Ok(page) => Json(page).into_response(),
        Err(error) => failure(status_of(&error), error.to_string()),
    }
}

pub(super) async fn shed(State(core): State<Arc<CoreHandle>>, body: Bytes) -> Response {
    let request: ShedRequest = match serde_json::from_slice(&body) {
        Ok(request) => request,
        Err(error) => {
            let why = format!("{error}; write for example {{\"count\": 10}}");
            return failure(StatusCode::BAD_REQUEST, why);
        }
    };
    let scope = match request.include_sensitive {
        true => ShedScope::All,
        false => ShedScope::Movable,
    };
    let count = |_| usize::try_from(request.count).unwrap_or(usize::MAX);
    match shedding::shed(&core, scope, count).await {
        Ok(closed) => Json(ShedReply {
            closed: closed as u64,
        })
        .into_response(),
        Err(error) => failure(status_of(&error), error.to_string()),
    }
}
