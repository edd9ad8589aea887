//! Who may do what on the admin port: [`admit`] decides for every way in, by the list in `routes.rs`.
//!
//! Callers are nobody, who shows no login; somebody, whose login any client could make up; somebody whom the
//! ACL of the root names for everything; and super. A local caller could read the data directory, and
//! needs no login to operate the server. A caller is local if it has the admin token, or connects from a trusted loopback.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use axum::http::{HeaderMap, StatusCode, header};
use zk_wire::Id;

use super::failure::Refusal;
use super::token;
use crate::config::PageLogin;
use crate::context::ServerContext;

/// When a kind of caller may use a way in.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum May {
    /// From everywhere.
    Always,
    /// From the same machine only.
    Here,
    /// Unless `quorate.page.login=required`.
    Open,
    /// The same, and from the same machine in any case.
    OpenOrHere,
    /// Not at all.
    Never,
}

impl May {
    /// Whether it is so for who asks from this machine or from another, where a login is required or not.
    #[must_use]
    pub fn holds(self, here: bool, login: PageLogin) -> bool {
        let open = login == PageLogin::Optional;
        match self {
            Self::Always => true,
            Self::Here => here,
            Self::Open => open,
            Self::OpenOrHere => open || here,
            Self::Never => false,
        }
    }

    /// As docs/security.md says it.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Always => "yes",
            Self::Here => "here",
            Self::Open => "open",
            Self::OpenOrHere => "open, here",
            Self::Never => "no",
        }
    }
}

/// Who may use a way in; super may in any case.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Who {
    /// Without a login.
    pub nobody: May,
    /// With any login.
    pub somebody: May,
    /// With one that the ACL of the root names for everything.
    pub named: May,
}

impl Who {
    /// What says no more than metrics do.
    pub(super) const ANYONE: Self = Self::all(May::Always);

    /// What tells of clients, sessions, paths and settings: open as in Apache, until a login is required.
    pub(super) const LOOKERS: Self = Self {
        named: May::Always,
        ..Self::all(May::Open)
    };

    /// What forgets counts, at which scripts of one machine may go on.
    pub(super) const COUNTERS: Self = Self {
        named: May::Always,
        ..Self::all(May::OpenOrHere)
    };

    /// What shows as much as the ACLs of nodes let the login see.
    pub(super) const READERS: Self = Self {
        nobody: May::Never,
        ..Self::LOOKERS
    };

    /// What shows or replaces everything, whatever ACLs say.
    pub(super) const NAMED: Self = Self {
        named: May::Always,
        ..Self::all(May::Never)
    };

    /// What changes who leads, and nothing that stays.
    pub(super) const HERE_OR_NAMED: Self = Self {
        named: May::Always,
        ..Self::all(May::Here)
    };

    /// What changes the server or the ensemble.
    pub(super) const HERE_OR_SUPER: Self = Self::all(May::Here);

    const fn all(may: May) -> Self {
        Self {
            nobody: may,
            somebody: may,
            named: may,
        }
    }
}

/// Whom the login of a request names, for answers that depend on it.
#[derive(Debug, Clone)]
pub(super) struct Identities(pub(super) Vec<Id>);

/// Lets a request in or not: 401 where a login is missing or none, 403 where another one is needed.
pub(super) async fn admit(
    context: &ServerContext,
    who: Who,
    from: SocketAddr,
    headers: &HeaderMap,
) -> Result<Identities, Refusal> {
    const SUPER: &str = "Not authorized: log in as the superuser";
    const NAMED: &str = "Not authorized: log in as the superuser, or as a user whom the ACL of / grants all \
                         permissions";
    let admin = context.settings.admin.as_ref();
    let trusts_loopback = admin.is_some_and(|admin| admin.trusts_loopback);
    let here =
        trusts_loopback && is_here(from, headers) || token::is_shown(headers, &context.admin_token);
    // A server that expects proxies lets nobody change anything without a credential, not even statistics.
    let is_open = trusts_loopback || who != Who::COUNTERS;
    let login = admin
        .filter(|_| is_open)
        .map_or(PageLogin::Required, |admin| admin.page_login);
    if who.nobody.holds(here, login) {
        return Ok(Identities(Vec::new()));
    }
    let identities = identities(context, headers)?;
    let is_super = |id: &Id| id.scheme.as_deref() == Some("super");
    if who.somebody.holds(here, login) || identities.iter().any(is_super) {
        return Ok(Identities(identities));
    }
    if !who.named.holds(here, login) {
        return Err(Refusal::new(StatusCode::FORBIDDEN, SUPER));
    }
    let asked = identities.clone();
    let question = move |peer: &zk_core::Peer| peer.is_named_for_all_at_root(&asked);
    match context.queries.ask(question).await {
        Some(true) => Ok(Identities(identities)),
        Some(false) => Err(Refusal::new(StatusCode::FORBIDDEN, NAMED)),
        None => {
            let why = "the server is shutting down";
            Err(Refusal::new(StatusCode::SERVICE_UNAVAILABLE, why))
        }
    }
}

/// Whether who asks is on this machine; a proxy here that says that it asks for others is not.
fn is_here(from: SocketAddr, headers: &HeaderMap) -> bool {
    const OF_PROXIES: [&str; 4] = ["forwarded", "x-forwarded-for", "x-real-ip", "via"];
    // Istio's sidecar connects from 127.0.0.6, without such a header.
    const LOCAL: [IpAddr; 2] = [
        IpAddr::V4(Ipv4Addr::LOCALHOST),
        IpAddr::V6(Ipv6Addr::LOCALHOST),
    ];
    LOCAL.contains(&from.ip().to_canonical())
        && !OF_PROXIES.iter().any(|name| headers.contains_key(*name))
}

/// Whom the header names: at least one.
fn identities(context: &ServerContext, headers: &HeaderMap) -> Result<Vec<Id>, Refusal> {
    let refused = |why| Refusal::new(StatusCode::UNAUTHORIZED, why);
    let Some(value) = headers.get(header::AUTHORIZATION) else {
        return Err(refused("Auth info is missing for the command"));
    };
    let denied = || refused("Not authenticated");
    let text = value.to_str().map_err(|_| denied())?;
    let (scheme, credential) = text.split_once(' ').unwrap_or((text, ""));
    let auth = &context.settings.auth;
    // The scheme ip says nothing beside the address, which everybody has.
    if scheme != "digest" || !auth.schemes.contains(scheme) {
        return Err(denied());
    }
    let id = auth.digest_algorithm.identity(credential.trim().as_bytes());
    let mut out = Vec::new();
    if context.in_force().settings.credentials.is_super(&id) {
        out.push(Id::new("super", ""));
    }
    out.push(Id::new("digest", &id));
    Ok(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_asks_through_a_proxy_is_elsewhere() {
        let mut headers = HeaderMap::new();
        for (from, here) in [
            ("127.0.0.1:1", true),
            ("[::1]:1", true),
            ("[::ffff:127.0.0.1]:1", true),
            ("192.0.2.1:1", false),
            ("127.0.0.6:1", false),
        ] {
            assert_eq!(is_here(from.parse().unwrap(), &headers), here, "{from}");
        }
        headers.insert("x-forwarded-for", header::HeaderValue::from_static("::1"));
        assert!(!is_here("127.0.0.1:1".parse().unwrap(), &headers));
    }
}
