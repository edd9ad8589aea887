//! Rejects requests that were meant for this server's process before a restart.

use axum::http::StatusCode;
use axum::response::Response;

use super::failure::failure;

/// Returns a 409 response if the request names an instance id other than `own`, which means that the server has
/// restarted since the caller read its status.
pub(super) fn reject_if_stale(target: Option<&str>, own: &str) -> Option<Response> {
    let why = "this server has restarted since its status was read; read the status again";
    let is_stale = target.is_some_and(|id| id != own);
    is_stale.then(|| failure(StatusCode::CONFLICT, why))
}
