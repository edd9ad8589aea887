//! Middleware of the admin port: access checks and auditing for every request, and security headers on every response.

use std::sync::Arc;

use axum::Extension;
use axum::extract::{Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderName, HeaderValue, StatusCode, header};
use axum::middleware::Next;
use axum::response::Response;

use super::access::{self, Caller};
use super::audit;
use super::cross_site::{self, KnownHosts};
use super::failure::RequestRejection;
use super::route::AdminRoute;
use super::socket_owner::Connection;
use super::state::AdminContext;

/// The `Content-Security-Policy` header. It allows only the same-origin resources that the web UI needs.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
                      connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/// Middleware state for the access checks of one admin route.
#[derive(Debug, Clone)]
pub(super) struct Guard {
    admin: Arc<AdminContext>,
    names: Arc<KnownHosts>,
    route: AdminRoute,
}

impl Guard {
    pub(super) fn new(admin: Arc<AdminContext>, names: Arc<KnownHosts>, route: AdminRoute) -> Self {
        Self {
            admin,
            names,
            route,
        }
    }

    async fn admit(
        &self,
        connection: &Connection,
        request: &Parts,
    ) -> Result<Caller, RequestRejection> {
        let Self {
            admin,
            names,
            route,
        } = self;
        cross_site::check(admin, names, route.host_policy, request)?;
        if let Some(why) = admin
            .core
            .load_progress
            .unavailable_reason()
            .filter(|_| !route.available_while_loading)
        {
            return Err(RequestRejection::new(StatusCode::SERVICE_UNAVAILABLE, why));
        }
        access::authorize(admin, route.access, connection, &request.headers).await
    }
}

/// Middleware that runs the handler only if the request passes the checks of its access and its parameters, and then
/// writes the audit record if one is due.
pub(super) async fn enforce(
    State(guard): State<Guard>,
    Extension(connection): Extension<Arc<Connection>>,
    request: Request,
    next: Next,
) -> Response {
    let (mut parts, body) = request.into_parts();
    let login = audit::login(&parts.headers);
    let admitted = async {
        let caller = guard.admit(&connection, &parts).await?;
        Ok((caller, guard.route.parameters.check(&parts, body).await?))
    };
    let response = match admitted.await {
        Ok((caller, body)) => {
            parts.extensions.insert(caller);
            next.run(Request::from_parts(parts, body)).await
        }
        Err(refusal) => guard.route.rejection_response(refusal),
    };
    let audit = &guard.admin.context.telemetry.audit;
    audit::record(
        audit,
        connection.remote,
        login,
        guard.route.audit_operation,
        response.status(),
    );
    response
}

/// Adds the browser security headers: content security policy, and no framing, sniffing, referrer or caching.
pub(super) async fn add_security_headers(mut response: Response) -> Response {
    let fixed = [
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::X_FRAME_OPTIONS, "DENY"),
        (header::REFERRER_POLICY, "no-referrer"),
        (
            HeaderName::from_static("cross-origin-resource-policy"),
            "same-origin",
        ),
        (header::CACHE_CONTROL, "no-store"),
    ];
    for (name, value) in fixed {
        response
            .headers_mut()
            .insert(name, HeaderValue::from_static(value));
    }
    response
}
