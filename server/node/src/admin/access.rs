//! Authorization on the admin port. [`authorize`] checks each request against the policy of its route in `routes.rs`.
//!
//! There are four classes of caller:
//! - anonymous: sends no login;
//! - authenticated: sends any digest login, which proves little because any client can make one up;
//! - root admin: the ACL of `/` grants all permissions to this login by name;
//! - the superuser.
//!
//! Independently of its class, a caller is local if it presents the admin token, or connects from loopback while
//! loopback is trusted. A local caller could read the data directory anyway, so it needs no login to operate the
//! server.

use std::net::SocketAddr;

use axum::http::{HeaderMap, StatusCode, header};
use quorate_admin::token::{self, is_direct_loopback};
use quorate_settings::PageLogin;
use zk_wire::Id;

use super::failure::RequestRejection;
use super::state::AdminContext;

/// The condition under which a class of caller may use an admin route.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Grant {
    /// Allowed from any address.
    Always,
    /// Allowed only for local callers (trusted loopback or admin token).
    LocalOnly,
    /// Allowed unless `quorate.page.login=required`.
    IfLoginOptional,
    /// Allowed for local callers, and for remote callers unless `quorate.page.login=required`.
    IfLoginOptionalOrLocal,
    /// Always denied.
    Never,
}

impl Grant {
    /// Whether access is allowed for a local or remote caller under the given `quorate.page.login` setting.
    #[must_use]
    pub fn allows(self, is_local: bool, login: PageLogin) -> bool {
        let open = login == PageLogin::Optional;
        match self {
            Self::Always => true,
            Self::LocalOnly => is_local,
            Self::IfLoginOptional => open,
            Self::IfLoginOptionalOrLocal => open || is_local,
            Self::Never => false,
        }
    }

    /// Returns the label of this grant in the access table of docs/reference/access.md.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Always => "yes",
            Self::LocalOnly => "local",
            Self::IfLoginOptional => "open",
            Self::IfLoginOptionalOrLocal => "open or local",
            Self::Never => "no",
        }
    }
}

/// The access policy of an admin route: one grant per class of caller. The superuser is always allowed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AccessPolicy {
    /// Grant for callers without a login.
    pub anonymous: Grant,
    /// Grant for callers with any digest login.
    pub authenticated: Grant,
    /// Grant for logins to which the ACL of `/` gives all permissions by name.
    pub root_admin: Grant,
}

impl AccessPolicy {
    /// Policy for routes that reveal no more than the metrics do.
    pub(super) const ANYONE: Self = Self::all(Grant::Always);

    /// Policy for routes that reveal clients, sessions, paths or settings. They are open, as in Apache ZooKeeper,
    /// unless `quorate.page.login=required`.
    pub(super) const INSPECT: Self = Self {
        root_admin: Grant::Always,
        ..Self::all(Grant::IfLoginOptional)
    };

    /// Policy for routes that reset statistics. Local scripts can still call them when a login is required.
    pub(super) const RESET_STATS: Self = Self {
        root_admin: Grant::Always,
        ..Self::all(Grant::IfLoginOptionalOrLocal)
    };

    /// Policy for routes that show znodes. A login is required, and the znodes' ACLs decide what it can see.
    pub(super) const READ_ZNODES: Self = Self {
        anonymous: Grant::Never,
        ..Self::INSPECT
    };

    /// Policy for routes that export or replace the whole tree, bypassing znode ACLs.
    pub(super) const ROOT_ADMIN: Self = Self {
        root_admin: Grant::Always,
        ..Self::all(Grant::Never)
    };

    /// Policy for administrative routes that change no data or configuration.
    pub(super) const LOCAL_OR_ROOT_ADMIN: Self = Self {
        root_admin: Grant::Always,
        ..Self::all(Grant::LocalOnly)
    };

    /// Policy for routes that modify the server or the ensemble.
    pub(super) const LOCAL_OR_SUPER: Self = Self::all(Grant::LocalOnly);

    const fn all(may: Grant) -> Self {
        Self {
            anonymous: may,
            authenticated: may,
            root_admin: may,
        }
    }
}

/// The authenticated identities of a request, passed as an extension to handlers that check ACLs.
#[derive(Debug, Clone)]
pub(super) struct Identities(pub(super) Vec<Id>);

/// Checks a request against an access policy. Rejects it with 401 if the login is missing or malformed, and with 403 if
/// the login lacks the privilege.
pub(super) async fn authorize(
    admin: &AdminContext,
    policy: AccessPolicy,
    from: SocketAddr,
    headers: &HeaderMap,
) -> Result<Identities, RequestRejection> {
    const SUPER: &str = "Not authorized: log in as the super user";
    const NAMED: &str = "Not authorized: log in as the super user, or as a user whom the ACL of / grants all \
                         permissions";
    let settings = admin.context.settings.admin.as_ref();
    let trusts_loopback = settings.is_some_and(|settings| settings.trusts_loopback);
    let is_local = trusts_loopback && is_direct_loopback(from, headers)
        || token::is_presented(headers, &admin.token);
    // If loopback is untrusted because the server expects proxied requests, even resetting statistics requires a
    // credential.
    let is_open = trusts_loopback || policy != AccessPolicy::RESET_STATS;
    let login = settings
        .filter(|_| is_open)
        .map_or(PageLogin::Required, |settings| settings.page_login);
    if policy.anonymous.allows(is_local, login) {
        return Ok(Identities(Vec::new()));
    }
    let identities = identities(admin, headers).await?;
    let is_super = |id: &Id| id.scheme.as_deref() == Some("super");
    if policy.authenticated.allows(is_local, login) || identities.iter().any(is_super) {
        return Ok(Identities(identities));
    }
    if !policy.root_admin.allows(is_local, login) {
        return Err(RequestRejection::new(StatusCode::FORBIDDEN, SUPER));
    }
    let asked = identities.clone();
    let question = move |peer: &zk_core::Peer| peer.is_root_admin(&asked);
    match admin
        .core
        .queries
        .inspect(question)
        .await
        .ok_or_else(stopping)?
    {
        true => Ok(Identities(identities)),
        false => Err(RequestRejection::new(StatusCode::FORBIDDEN, NAMED)),
    }
}

fn stopping() -> RequestRejection {
    RequestRejection::new(
        StatusCode::SERVICE_UNAVAILABLE,
        "the server is shutting down",
    )
}

/// Logs in with the `Authorization` header as the client port would, or rejects the request with 401.
async fn identities(
    admin: &AdminContext,
    headers: &HeaderMap,
) -> Result<Vec<Id>, RequestRejection> {
    let refused = |why| RequestRejection::new(StatusCode::UNAUTHORIZED, why);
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
    identities.ok_or_else(stopping)?.ok_or_else(denied)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proxied_or_remote_request_is_not_direct_loopback() {
        let mut headers = HeaderMap::new();
        for (from, here) in [
            ("127.0.0.1:1", true),
            ("[::1]:1", true),
            ("[::ffff:127.0.0.1]:1", true),
            ("192.0.2.1:1", false),
            ("127.0.0.6:1", false),
        ] {
            assert_eq!(
                is_direct_loopback(from.parse().unwrap(), &headers),
                here,
                "{from}"
            );
        }
        headers.insert("x-forwarded-for", header::HeaderValue::from_static("::1"));
        assert!(!is_direct_loopback(
            "127.0.0.1:1".parse().unwrap(),
            &headers
        ));
    }
}
