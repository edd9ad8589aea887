//! Rejects requests that were meant for this server's process before a restart.

use axum::http::StatusCode;
use axum::response::Response;
use serde::Deserialize;

use super::failure::failure;

/// The optional query parameter `instanceId`: the random id of the server process for which a request is meant.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct InstanceParams {
    instance_id: Option<String>,
    /// The former name of `instanceId`. It is not a serde alias, because a caller of both old and new servers may send
    /// both names.
    life: Option<String>,
}

impl InstanceParams {
    /// Returns a 409 response if the request names an instance id other than `own`, which means that the server has
    /// restarted since the caller read its status.
    pub(super) fn reject_if_stale(&self, own: &str) -> Option<Response> {
        let why = "this server has restarted since its status was read; read the status again";
        let is_stale = self
            .instance_id
            .iter()
            .chain(&self.life)
            .any(|id| id != own);
        is_stale.then(|| failure(StatusCode::CONFLICT, why))
    }
}
