//! Answers that say why something was not done.

use std::borrow::Cow;

use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde::Serialize;

use crate::context::ServerContext;

/// Why something was not done.
#[derive(Debug, Serialize)]
struct Failure {
    error: String,
}

/// An answer that says why something was not done.
pub(super) fn failure(status: StatusCode, error: impl Into<String>) -> Response {
    let error = error.into();
    (status, Json(Failure { error })).into_response()
}

/// The answer to a request that is meant for another instance of this server; `None` if it is not.
pub(super) fn restarted(context: &ServerContext, instance_id: Option<&str>) -> Option<Response> {
    let why = "this server has restarted since its status was read; read the status again";
    let is_other = instance_id.is_some_and(|instance_id| instance_id != context.instance_id);
    is_other.then(|| failure(StatusCode::CONFLICT, why))
}

/// A request that is not let in.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Refusal {
    pub(super) status: StatusCode,
    pub(super) why: Cow<'static, str>,
}

impl Refusal {
    /// With the status and the reason.
    pub(super) fn new(status: StatusCode, why: impl Into<Cow<'static, str>>) -> Self {
        let why = why.into();
        Self { status, why }
    }
}
