//! Error responses of the admin API.

use std::borrow::Cow;

use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde::Serialize;

use super::state::AdminContext;

/// The JSON body of an error response.
#[derive(Debug, Serialize)]
struct ErrorBody {
    error: String,
}

/// Builds an error response with the body `{"error": "..."}`.
pub(super) fn failure(status: StatusCode, error: impl Into<String>) -> Response {
    let error = error.into();
    (status, Json(ErrorBody { error })).into_response()
}

/// Returns a 409 response if the request names an instance id other than this process's, which means that the server
/// has restarted since the caller read its status.
pub(super) fn reject_stale_instance(
    admin: &AdminContext,
    instance_id: Option<&str>,
) -> Option<Response> {
    let why = "this server has restarted since its status was read; read the status again";
    let is_other = instance_id.is_some_and(|instance_id| instance_id != admin.instance_id);
    is_other.then(|| failure(StatusCode::CONFLICT, why))
}

/// The HTTP status and message with which the admin port rejects a request before its handler runs.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct RequestRejection {
    pub(super) status: StatusCode,
    pub(super) reason: Cow<'static, str>,
}

impl RequestRejection {
    pub(super) fn new(status: StatusCode, reason: impl Into<Cow<'static, str>>) -> Self {
        Self {
            status,
            reason: reason.into(),
        }
    }
}
