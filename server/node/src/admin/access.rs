//! Authorization on the admin port. [`authorize`] checks each request against the [`Access`] of its route in `routes.rs`.
//!
//! The status of the ensemble is open. Znodes, paths, sessions, lists of clients and all changes need an administrator: a
//! superuser, the holder of the admin token, or a local process of root or of the server's user.

use axum::http::{HeaderMap, StatusCode, header};
use quorate_admin::token;
use quorate_settings::{BindAddress, PageLogin, Settings};
use zk_wire::Id;
use zk_wire::tenant::ANY_HASH;

use super::failure::RequestRejection;
use super::socket_owner::Connection;
use super::state::AdminContext;

/// The ways to become an administrator, for the end of a refusal.
const REMEDY: &str = "this needs an administrator. On the server's machine, use sudo or the admin token (--data-dir, or \
                      quorate page-link). Elsewhere, log in as a super user";

/// Who may use an admin route, besides administrators.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// Anybody.
    Anybody,
    /// Anybody, unless `quorate.page.login=required`. The answer omits what [`Access::Details`] protects.
    Status,
    /// Nobody, unless `quorate.page.login=optional`.
    Details,
    /// A tenant that the client port would admit, or any login if `quorate.page.login=optional`. ACLs apply to both.
    Znodes,
    /// Nobody.
    Administrator,
}

/// An admitted caller, which the handlers get as an extension of the request.
#[derive(Debug, Clone)]
pub(super) struct Caller {
    /// Whether the answer may show paths, sessions and lists of clients.
    pub(super) sees_details: bool,
    /// The identities with which the caller reads znodes; `None` for an administrator.
    pub(super) identities: Option<Vec<Id>>,
}

/// Checks a request. Rejects it with 401 if its login is missing or wrong, and with 403 if the login lacks the privilege.
pub(super) async fn authorize(
    admin: &AdminContext,
    access: Access,
    connection: &Connection,
    headers: &HeaderMap,
) -> Result<Caller, RequestRejection> {
    let other = |sees_details, identities| Caller {
        sees_details,
        identities: Some(identities),
    };
    if access == Access::Anybody {
        return Ok(other(false, Vec::new()));
    }
    let settings = &admin.context.settings;
    let port = settings.admin.as_ref();
    let is_direct = port.is_some_and(|port| port.trusts_loopback) && !token::is_forwarded(headers);
    let login = identities(admin, headers).await;
    let is_super = |id: &Id| id.scheme.as_deref() == Some("super");
    if login.as_ref().is_ok_and(|ids| ids.iter().any(is_super))
        || token::is_presented(headers, &admin.token)
        || is_direct && connection.is_privileged().await
    {
        return Ok(Caller {
            sees_details: true,
            identities: None,
        });
    }
    match (access, port.and_then(|port| port.page_login), login) {
        (Access::Status, None, _) => Ok(other(false, Vec::new())),
        (Access::Status | Access::Details, Some(PageLogin::Optional), _) => {
            Ok(other(true, Vec::new()))
        }
        (Access::Znodes, Some(PageLogin::Optional), Ok(ids)) => Ok(other(true, ids)),
        (Access::Znodes, None, Ok(ids))
            if ids.iter().any(is_tenant)
                && reaches_client_port(settings, connection, is_direct).await =>
        {
            Ok(other(false, ids))
        }
        (_, _, Ok(_)) => Err(RequestRejection::new(
            StatusCode::FORBIDDEN,
            format!("Not authorized: {REMEDY}"),
        )),
        (_, _, Err(rejection)) => Err(rejection),
    }
}

/// Whether `id` is the identity that only a tenant's registered password gives.
fn is_tenant(id: &Id) -> bool {
    let hash = id.id.as_deref().and_then(|name| name.split(':').nth(1));
    hash == Some(ANY_HASH)
}

/// Whether the caller could also connect to the client port, without TLS. The address of a request that is not direct is unknown.
async fn reaches_client_port(
    settings: &Settings,
    connection: &Connection,
    is_direct: bool,
) -> bool {
    let host = match settings
        .client
        .as_ref()
        .filter(|_| settings.plain_client_port)
    {
        None => return false,
        Some(BindAddress::All(_)) => return true,
        Some(BindAddress::Host(host)) => (host.host.as_str(), host.port),
    };
    let called = connection.local.ip().to_canonical();
    tokio::net::lookup_host(host)
        .await
        .is_ok_and(|mut addresses| {
            addresses
                .any(|address| address.ip().is_unspecified() || is_direct && address.ip() == called)
        })
}

/// Logs in with the `Authorization` header as the client port would, or rejects the request with 401.
async fn identities(
    admin: &AdminContext,
    headers: &HeaderMap,
) -> Result<Vec<Id>, RequestRejection> {
    let refused = |why| RequestRejection::new(StatusCode::UNAUTHORIZED, format!("{why}: {REMEDY}"));
    let Some(value) = headers.get(header::AUTHORIZATION) else {
        return Err(refused("Auth info is missing for the command"));
    };
    let denied = || refused("Not authenticated");
    let text = value.to_str().map_err(|_| denied())?;
    let (scheme, credential) = text.split_once(' ').unwrap_or((text, ""));
    // Accept only `digest`. The `ip` scheme would prove nothing, because every caller has an address.
    if scheme != "digest" {
        return Err(denied());
    }
    let credential = credential.trim().to_owned();
    let log_in = move |peer: &zk_core::Peer| peer.log_in(credential.as_bytes());
    let identities = admin.core.queries.inspect(log_in).await;
    let stopping = || {
        RequestRejection::new(
            StatusCode::SERVICE_UNAVAILABLE,
            "the server is shutting down",
        )
    };
    identities.ok_or_else(stopping)?.ok_or_else(denied)
}
