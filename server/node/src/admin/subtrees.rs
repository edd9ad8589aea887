//! `GET /v1/subtrees?path=PATH`: the largest subtrees, regardless of their ACLs.

use std::sync::Arc;

use axum::extract::{Query, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Json, Response};
use quorate_admin::capacity::{SubtreePage, SubtreesPage};
use serde::Deserialize;
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::spawn_blocking;
use zk_core::db::{SubtreeScan, SubtreeUsage};

use super::failure::failure;
use super::state::AdminContext;
use crate::core_handle::CoreHandle;

/// Number of znodes that are visited in one clone of the database.
const STEP_NODES: usize = 20_000;

/// Query parameters of `GET /v1/subtrees`.
#[derive(Debug, Deserialize)]
pub(super) struct SubtreeParams {
    path: Option<String>,
}

pub(super) async fn get(
    State(admin): State<Arc<AdminContext>>,
    Query(params): Query<SubtreeParams>,
) -> Response {
    let Ok(permit) = admin.subtree_scans.clone().try_acquire_owned() else {
        return failure(
            StatusCode::TOO_MANY_REQUESTS,
            "another request is measuring subtrees; try again",
        );
    };
    let path = params.path.unwrap_or_else(|| "/".to_owned());
    let response = scan(&admin.core, path, permit).await;
    response.unwrap_or_else(|| {
        failure(
            StatusCode::SERVICE_UNAVAILABLE,
            "this server is not in sync with a leader; try again, or ask another server",
        )
    })
}

/// Runs the scan outside the core's lock. Returns `None` if the server does not serve clients, because its
/// database may then be incomplete.
async fn scan(
    core: &CoreHandle,
    path: String,
    mut permit: OwnedSemaphorePermit,
) -> Option<Response> {
    let Some(mut scan) = SubtreeScan::new(&core.queries.serving_database().await?, &path) else {
        return Some(failure(StatusCode::NOT_FOUND, "there is no such znode"));
    };
    loop {
        let db = core.queries.serving_database().await?;
        let result;
        // The step owns the permit, because it outlives a cancelled request.
        (result, scan, permit) = spawn_blocking(move || (scan.step(&db, STEP_NODES), scan, permit))
            .await
            .ok()?;
        if let Some(result) = result {
            let total = subtree_page((path, result.total));
            let largest = result.largest.into_iter().map(subtree_page).collect();
            return Some(Json(SubtreesPage { total, largest }).into_response());
        }
    }
}

fn subtree_page((path, usage): (String, SubtreeUsage)) -> SubtreePage {
    SubtreePage {
        path,
        bytes: usage.bytes,
        nodes: usage.nodes,
        ephemerals: usage.ephemerals,
        data_bytes: usage.data_bytes,
        path_bytes: usage.path_bytes,
        acl_bytes: usage.acl_bytes,
    }
}
