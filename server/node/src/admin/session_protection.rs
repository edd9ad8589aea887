//! `POST /v1/sessions/protection`: turns the protection of new sessions on or off, for the whole ensemble.

use std::sync::Arc;

use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Json, Response};
use quorate_admin::session_protection::{ProtectionReply, ProtectionRequest};
use quorate_admin::tenant::plan_session_protection;
use quorate_process::nonce;
use zk_wire::tenant::SessionKey;

use super::failure::failure;
use super::parameters::QueryParameters;
use super::state::AdminContext;
use super::tenants::{NOT_SERVING, TreeClone, send};

pub(super) async fn post(
    State(admin): State<Arc<AdminContext>>,
    QueryParameters(ProtectionRequest { enabled }): QueryParameters<ProtectionRequest>,
) -> Response {
    let Some(db) = admin.core.queries.serving_database().await else {
        return failure(StatusCode::SERVICE_UNAVAILABLE, NOT_SERVING);
    };
    if let Some(sid) = admin
        .core
        .published()
        .status
        .apache_members
        .first()
        .filter(|_| enabled)
    {
        let why = format!(
            "server {sid} runs Apache ZooKeeper, which expires protected sessions; replace or remove it first. If you have, \
             send this to the leader"
        );
        return failure(StatusCode::CONFLICT, why);
    }
    let earlier = db
        .sessions()
        .filter(|(session, _)| SessionKey::covers(*session) != enabled);
    let earlier_sessions = earlier.count() as u64;
    let writes = plan_session_protection(&TreeClone(db), enabled, &nonce::fresh());
    match send(&admin, &writes).await {
        Ok(()) => Json(ProtectionReply {
            earlier_sessions,
            omits_local_sessions: admin.context.settings.sessions.kinds.local,
        })
        .into_response(),
        Err(error) => failure(
            StatusCode::SERVICE_UNAVAILABLE,
            format!("{error}; try again"),
        ),
    }
}
