//! What every request passes before it is answered, and what every answer carries.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::extract::{ConnectInfo, Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderName, HeaderValue, StatusCode, header};
use axum::middleware::Next;
use axum::response::Response;

use super::access::{self, Identities};
use super::audit;
use super::failure::Refusal;
use super::sites::{self, Names};
use super::way::Way;
use crate::context::ServerContext;

/// What browsers may do with an answer: nothing but what the page needs, which is all served here.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
                      connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

/// Stands before one way in.
#[derive(Debug, Clone)]
pub(super) struct Guard {
    context: Arc<ServerContext>,
    names: Arc<Names>,
    way: Way,
}

impl Guard {
    /// Before `way`.
    pub(super) fn new(context: Arc<ServerContext>, names: Arc<Names>, way: Way) -> Self {
        Self {
            context,
            names,
            way,
        }
    }

    async fn admit(&self, from: SocketAddr, request: &Parts) -> Result<Identities, Refusal> {
        let Self {
            context,
            names,
            way,
        } = self;
        sites::check(context, names, way.called, request)?;
        if let Some(why) = context.reading.why_not().filter(|_| !way.early) {
            return Err(Refusal::new(StatusCode::SERVICE_UNAVAILABLE, why));
        }
        access::admit(context, way.who, from, &request.headers).await
    }
}

/// Has a request answered if it is let in, and tells the audit log what there is to tell.
pub(super) async fn pass(
    State(guard): State<Guard>,
    ConnectInfo(from): ConnectInfo<SocketAddr>,
    request: Request,
    next: Next,
) -> Response {
    let (mut parts, body) = request.into_parts();
    let login = audit::login(&parts.headers);
    let response = match guard.admit(from, &parts).await {
        Ok(identities) => {
            parts.extensions.insert(identities);
            next.run(Request::from_parts(parts, body)).await
        }
        Err(refusal) => guard.way.refused(refusal),
    };
    let audit = &guard.context.telemetry.audit;
    audit::tell(audit, from, login, guard.way.reported, response.status());
    response
}

/// Puts the headers on that keep browsers from doing more with an answer than the page needs.
pub(super) async fn protected(mut response: Response) -> Response {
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
