//! `GET` and `POST /v1/tenants`: runs the planner of tenants on a clone of the tree, and sends its writes as a superuser.

use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use quorate_admin::tenant::{
    self, AuthSupport, Refusal, RootClaim, TenantReply, TenantRequest, Tree,
};
use quorate_settings::{ClientAuth, Mode, RuntimeSettings, Settings};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout};
use zk_core::Database;
use zk_wire::client::{ErrorCode, Request};
use zk_wire::{Acl, Stat};

use super::failure::failure;
use super::state::AdminContext;
use crate::net::client_port::{CallError, Superuser};

/// Maximum size of the request body, in bytes.
pub(super) const BODY_LEN_MAX: usize = 64 * 1024;

/// Time after which no further write of a plan is sent, and timeout of each step. The caller repeats the request.
const WRITE_TIME: Duration = Duration::from_secs(5);

pub(super) struct TreeClone(pub(super) Database);

impl Tree for TreeClone {
    fn znode(&self, path: &str) -> Option<(Bytes, &[Acl], Stat)> {
        self.0.znode(path)
    }

    fn subtree(&self, path: &str) -> impl Iterator<Item = (String, &[Acl], Stat)> {
        self.0.subtree_upwards(path)
    }
}

fn unavailable(why: &str) -> Response {
    failure(StatusCode::SERVICE_UNAVAILABLE, why)
}

pub(super) const NOT_SERVING: &str = "this server is not in sync with a leader";

pub(super) async fn get(
    State(admin): State<Arc<AdminContext>>,
    claim: Result<Query<RootClaim>, QueryRejection>,
) -> Response {
    // A request without both parameters asks for all roots.
    let claim = claim.ok().map(|Query(claim)| claim);
    match admin.core.queries.serving_database().await {
        Some(db) => Json(tenant::registry(&TreeClone(db), claim.as_ref())).into_response(),
        None => unavailable(NOT_SERVING),
    }
}

pub(super) async fn post(State(admin): State<Arc<AdminContext>>, body: Bytes) -> Response {
    let request = match serde_json::from_slice(&body) {
        Ok(request) => Arc::new(request),
        Err(error) => return failure(StatusCode::BAD_REQUEST, error.to_string()),
    };
    match apply(&admin, &request).await {
        Ok(reply) => Json(reply).into_response(),
        Err(why) => unavailable(&why),
    }
}

async fn apply(admin: &AdminContext, request: &Arc<TenantRequest>) -> Result<TenantReply, String> {
    let writes = match on_clone(admin, request, tenant::plan).await? {
        Ok(writes) => writes,
        Err(reply) => return Ok(reply),
    };
    if !writes.is_empty() {
        match send(admin, &writes).await {
            Ok(()) => {}
            Err(CallError::Code(code)) => return Ok(reply_to_error(code)),
            Err(error @ (CallError::Closed(_) | CallError::Timeout)) => {
                return Err(error.to_string());
            }
        }
    }
    on_clone(admin, request, tenant::conclude).await
}

/// Runs `work`, which may visit a large subtree, outside the core's lock and for one request at a time.
async fn on_clone<T: Send + 'static>(
    admin: &AdminContext,
    request: &Arc<TenantRequest>,
    work: fn(&TreeClone, &AuthSupport, &TenantRequest) -> T,
) -> Result<T, String> {
    let permit = admin.tenant_scans.clone().acquire_owned().await;
    let tree = TreeClone(
        admin
            .core
            .queries
            .serving_database()
            .await
            .ok_or(NOT_SERVING)?,
    );
    let auth = auth_support(
        &admin.context.settings,
        &admin.context.active_settings().settings,
        !admin.core.published().status.apache_members.is_empty(),
    );
    let request = Arc::clone(request);
    // The task owns the permit, because it outlives a cancelled request.
    let result = spawn_blocking(move || (work(&tree, &auth, &request), permit)).await;
    result
        .map(|(result, _)| result)
        .map_err(|error| error.to_string())
}

fn auth_support(
    settings: &Settings,
    runtime: &RuntimeSettings,
    has_apache_members: bool,
) -> AuthSupport {
    let needs_certificates = (settings.peer_tls.as_ref())
        .is_some_and(|peers| !peers.accepts_plaintext && peers.tls.client_auth == ClientAuth::Need);
    AuthSupport {
        schemes: settings.auth.schemes.clone(),
        has_kerberos: runtime.kerberos.is_some(),
        skips_acls: settings.auth.skip_acl,
        asks_for_certificates: (settings.tls.as_ref())
            .is_some_and(|tls| tls.client_auth != ClientAuth::None),
        authenticates_peers: needs_certificates
            || matches!(settings.mode, Mode::Standalone)
            || (runtime.peer_auth.as_ref()).is_some_and(|sasl| sasl.required),
        has_apache_members,
    }
}

/// Sends `writes` in order, as a superuser. Stops at the first failure, and omits the rest after `WRITE_TIME`.
pub(super) async fn send(admin: &AdminContext, writes: &[Request]) -> Result<(), CallError> {
    let connected = timeout(WRITE_TIME, Superuser::connect(&admin.port)).await;
    let mut session = connected.unwrap_or(Err(CallError::Timeout))?;
    let deadline = Instant::now() + WRITE_TIME;
    let mut result = Ok(());
    for write in writes.iter().take_while(|_| Instant::now() < deadline) {
        let written = timeout(WRITE_TIME, session.write(write)).await;
        result = written.unwrap_or(Err(CallError::Timeout));
        if result.is_err() {
            break;
        }
    }
    session.close().await;
    result
}

fn reply_to_error(code: i32) -> TenantReply {
    let (reason, why) = match ErrorCode::from_wire(code) {
        // The tree has changed since the plan.
        Some(
            ErrorCode::BadVersion | ErrorCode::NodeExists | ErrorCode::NoNode | ErrorCode::NotEmpty,
        ) => {
            return TenantReply::Repeat;
        }
        Some(ErrorCode::InvalidAcl) => (
            "InvalidSpec",
            "the certificate subject or the id of a reader is not valid for its scheme; correct it"
                .to_owned(),
        ),
        known => (
            "WriteRefused",
            format!(
                "the leader refused a write with {}; see its log",
                known.map_or_else(|| code.to_string(), |known| known.name().to_owned())
            ),
        ),
    };
    TenantReply::Refused(Refusal::new(reason, why))
}
