//! `POST /v1/migration`: moves the vote between an old server and this server, which replaces it in a migration.

use std::sync::Arc;

use axum::Json;
use axum::extract::{Query, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde::{Deserialize, Serialize};

use super::failure::{failure, restarted};
use crate::migration::{self, Action, Refused};
use crate::net::client_port::ClientPort;

/// Query parameters of `POST /v1/migration`.
#[derive(Debug, Deserialize)]
pub(super) struct Asked {
    action: Action,
    #[serde(rename = "life")]
    instance_id: Option<String>,
    #[serde(default)]
    generation: u32,
}

/// The success response of `POST /v1/migration`, which reports whether the server is about to restart.
#[derive(Debug, Serialize)]
struct Done {
    restarts: bool,
}

/// Handles `POST /v1/migration`, and schedules a restart if the action changed this server's vote.
pub(super) async fn post(
    State(port): State<Arc<ClientPort>>,
    Query(asked): Query<Asked>,
) -> Response {
    if let Some(refusal) = restarted(&port.context, asked.instance_id.as_deref()) {
        return refusal;
    }
    // Spawn a task, so that a client disconnect cannot cancel the action between the disk write and the restart.
    let done = tokio::spawn(async move {
        let generation = i64::from(asked.generation);
        let restarts = migration::carry_out(&port, asked.action, generation).await?;
        if restarts {
            port.context.restart_soon();
        }
        Ok(Done { restarts })
    });
    match done.await {
        Ok(Ok(done)) => Json(done).into_response(),
        Ok(Err(e @ Refused::Barrier(_))) => failure(StatusCode::SERVICE_UNAVAILABLE, e.to_string()),
        Ok(Err(e @ Refused::Disk(_))) => failure(StatusCode::INTERNAL_SERVER_ERROR, e.to_string()),
        Ok(Err(e)) => failure(StatusCode::CONFLICT, e.to_string()),
        Err(_) => failure(
            StatusCode::SERVICE_UNAVAILABLE,
            "the server is shutting down",
        ),
    }
}
