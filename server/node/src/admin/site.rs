//! The routes of sites: the survey and the registry for the operator, and the signed route for other servers.

use std::sync::Arc;

use axum::Json;
use axum::body::Bytes;
use axum::extract::{DefaultBodyLimit, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::MethodRouter;
use quorate_admin::site::{RegistryWrite, SurveyRequest};

use super::failure::failure;
use super::state::AdminContext;
use super::status::status_page;
use crate::site::{Refusal, RegistryError};

/// Maximum size of a request body, in bytes.
const BODY_LEN_MAX: usize = 256 * 1024;

/// Completes the handler of a site route with its state and the limit on the request body.
pub(super) fn limited(
    handler: MethodRouter<Arc<AdminContext>>,
    admin: &Arc<AdminContext>,
) -> MethodRouter {
    handler
        .layer(DefaultBodyLimit::max(BODY_LEN_MAX))
        .with_state(admin.clone())
}

fn no_site() -> Response {
    let why = "this server belongs to no site; set quorate.site.secretFile, and restart it";
    failure(StatusCode::NOT_IMPLEMENTED, why)
}

/// Handles `POST /v1/site/survey`. An empty body asks for no reachability tests.
pub(super) async fn survey(State(admin): State<Arc<AdminContext>>, body: Bytes) -> Response {
    let Some(site) = &admin.site else {
        return no_site();
    };
    let request = match serde_json::from_slice(&body) {
        Ok(request) => request,
        Err(_) if body.is_empty() => SurveyRequest::default(),
        Err(e) => {
            let why = format!("{e}; write for example {{\"checkReachability\": true}}");
            return failure(StatusCode::BAD_REQUEST, why);
        }
    };
    match site.survey(request).await {
        Some(survey) => Json(survey).into_response(),
        None => {
            let why = "this server is starting or busy, and has not read its registry; try again";
            failure(StatusCode::SERVICE_UNAVAILABLE, why)
        }
    }
}

/// Handles `POST /v1/site/registry`. Status 504 means that the outcome is unknown.
pub(super) async fn registry(State(admin): State<Arc<AdminContext>>, body: Bytes) -> Response {
    let Some(site) = &admin.site else {
        return no_site();
    };
    let write: RegistryWrite = match serde_json::from_slice(&body) {
        Ok(write) => write,
        Err(e) => {
            let why = format!("{e}; send an object with fromVersion and registry");
            return failure(StatusCode::BAD_REQUEST, why);
        }
    };
    let error = match site.write_registry(write).await {
        Ok(written) => return Json(written).into_response(),
        Err(error) => error,
    };
    let status = match error {
        RegistryError::Invalid(_) => StatusCode::BAD_REQUEST,
        RegistryError::Conflict => StatusCode::CONFLICT,
        RegistryError::NotWritten(_) => StatusCode::SERVICE_UNAVAILABLE,
        RegistryError::Unknown(_) => StatusCode::GATEWAY_TIMEOUT,
    };
    failure(status, error.to_string())
}

/// Handles `POST /v1/site/no-promotion`.
pub(super) async fn no_promotion(State(admin): State<Arc<AdminContext>>) -> Response {
    let Some(site) = &admin.site else {
        return no_site();
    };
    if !site.confirm_no_promotion().await {
        let why =
            "nothing was changed: this server does not wait for a silent site; see its status";
        return failure(StatusCode::CONFLICT, why);
    }
    let effect = "this server no longer waits for the other sites, until it restarts";
    Json(serde_json::json!({ "effect": effect })).into_response()
}

/// Handles the signed request of another server.
pub(super) async fn peer(State(admin): State<Arc<AdminContext>>, body: Bytes) -> Response {
    let status = async {
        admin.core.refresh().await;
        let is_loaded = admin.core.load_progress.is_finished();
        is_loaded.then(|| status_page(&admin))
    };
    let answer = match &admin.site {
        Some(site) => site.answer(&body, status).await,
        None => Err(Refusal::NoSite.body()),
    };
    let refusal = match answer {
        Ok(signed) => return Json(signed).into_response(),
        Err(refusal) => refusal,
    };
    let status = match refusal.refusal {
        Refusal::NoSite => StatusCode::NOT_IMPLEMENTED,
        Refusal::NoSecret => StatusCode::SERVICE_UNAVAILABLE,
        Refusal::OtherSecret => StatusCode::FORBIDDEN,
        Refusal::Malformed => StatusCode::BAD_REQUEST,
    };
    (status, Json(refusal)).into_response()
}
