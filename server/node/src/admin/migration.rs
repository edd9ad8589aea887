//! `POST /v1/migration`: moves the right to vote from a stopped old server to this server, its replacement in a
//! migration, or back for a rollback.

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use quorate_admin::commands::{self, VoteRequest};
use serde::Serialize;
use zk_core::vote_move::VoteAction;

use super::failure::failure;
use super::instance::reject_if_stale;
use super::parameters::QueryParameters;
use super::state::AdminContext;
use crate::migration::{self, MigrationActionError};

/// The success response of `POST /v1/migration`, which reports whether the server is about to restart.
#[derive(Debug, Serialize)]
struct MigrationResponse {
    restarts: bool,
}

/// Handles `POST /v1/migration`, and schedules a restart if the action made this server gain or lose its right to vote.
pub(super) async fn post(
    State(admin): State<Arc<AdminContext>>,
    QueryParameters(asked): QueryParameters<VoteRequest>,
) -> Response {
    if let Some(refusal) = reject_if_stale(asked.instance_id.as_deref(), &admin.instance_id) {
        return refusal;
    }
    let action = match asked.action {
        commands::VoteAction::Vote => VoteAction::Vote,
        commands::VoteAction::Withdraw => VoteAction::Withdraw,
        commands::VoteAction::Release => VoteAction::Release,
    };
    // Spawn a task, so that a client disconnect cannot cancel the action between the disk write and the restart.
    let done = tokio::spawn(async move {
        let generation = i64::from(asked.generation);
        let restarts =
            migration::execute_action(&admin.port, &admin.migration, action, generation).await?;
        if restarts {
            admin.restart.request_soon();
        }
        Ok(MigrationResponse { restarts })
    });
    match done.await {
        Ok(Ok(done)) => Json(done).into_response(),
        Ok(Err(e @ MigrationActionError::Barrier(_))) => {
            failure(StatusCode::SERVICE_UNAVAILABLE, e.to_string())
        }
        Ok(Err(e @ MigrationActionError::Disk(_))) => {
            failure(StatusCode::INTERNAL_SERVER_ERROR, e.to_string())
        }
        Ok(Err(e)) => failure(StatusCode::CONFLICT, e.to_string()),
        Err(_) => failure(
            StatusCode::SERVICE_UNAVAILABLE,
            "the server is shutting down",
        ),
    }
}
