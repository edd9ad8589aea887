//! Who a client is: the identities that its transport, auth packets and SASL prove
//! (the providers of `org.apache.zookeeper.server.auth`).
//!
//! Identities accumulate on a connection, go with it, and are never replicated.

mod digest;
pub(crate) mod eager;

use std::sync::Arc;

use zk_wire::Id;
use zk_wire::client::ClientInfo;

use crate::config::AuthSettings;
use crate::status::EnsembleName;

/// The scheme that passes every check.
const SUPER: &str = "super";

/// Why an auth packet ends the connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Refused {
    /// The client learns that it failed.
    Notification,
    /// The connection closes without a word, so that the client tries another server.
    Untold,
}

/// The identities that a connection starts with: its address, and what the transport proved.
pub(crate) fn at_connect(settings: &AuthSettings, ip: &str, proven: Vec<Id>) -> Vec<Id> {
    let mut ids = vec![Id::new("ip", ip)];
    for id in proven {
        let is_super = id.scheme.as_deref() == Some("x509")
            && id.id.is_some()
            && id.id == settings.x509_super_user;
        if is_super {
            ids.push(Id::new(SUPER, id.id.as_deref().unwrap_or_default()));
        }
        ids.push(id);
    }
    ids
}

/// What an auth packet proves, to someone who is `identities` so far.
pub(crate) fn add(
    settings: &AuthSettings,
    scheme: Option<&str>,
    data: Option<&[u8]>,
    identities: &[Id],
) -> Result<Vec<Id>, Refused> {
    let scheme = scheme
        .filter(|scheme| settings.schemes.contains(*scheme))
        .ok_or(Refused::Notification)?;
    match scheme {
        "digest" => {
            let identity = settings
                .digest_algorithm
                .identity(data.ok_or(Refused::Notification)?);
            let is_super = settings.credentials.is_super(&identity);
            let super_id = is_super.then(|| Id::new(SUPER, ""));
            Ok(super_id
                .into_iter()
                .chain([Id::new("digest", &identity)])
                .collect())
        }
        // Both are there since the connection began, if they are there at all.
        "ip" | "x509" => {
            let has = identities
                .iter()
                .any(|id| id.scheme.as_deref() == Some(scheme));
            if has {
                Ok(Vec::new())
            } else {
                Err(Refused::Notification)
            }
        }
        "ensemble" => match ensemble_named(settings, data) {
            EnsembleName::Known | EnsembleName::Unchecked => Ok(Vec::new()),
            EnsembleName::Other => Err(Refused::Untold),
        },
        // `sasl` has an operation of its own.
        _ => Err(Refused::Notification),
    }
}

/// Whether a client that names an ensemble means this one.
pub(crate) fn ensemble_named(settings: &AuthSettings, name: Option<&[u8]>) -> EnsembleName {
    let (Some(names), Some(name)) = (
        settings.ensemble_name.as_deref(),
        name.filter(|name| !name.is_empty()),
    ) else {
        return EnsembleName::Unchecked;
    };
    let mut names = names.split(',');
    if names.any(|known| known.trim().as_bytes() == name) {
        EnsembleName::Known
    } else {
        EnsembleName::Other
    }
}

/// The identities of a user that SASL proved.
pub(crate) fn of_sasl_user(settings: &AuthSettings, user: &str) -> Vec<Id> {
    let is_super = settings.super_users.contains(user);
    let super_id = is_super.then(|| Id::new(SUPER, ""));
    [Id::new("sasl", user)]
        .into_iter()
        .chain(super_id)
        .collect()
}

/// Whether someone was super by a digest alone that is super no more.
pub(crate) fn is_super_no_more(
    before: &AuthSettings,
    now: &AuthSettings,
    identities: &[Id],
) -> bool {
    let names = |scheme: &'static str| {
        let of = identities.iter();
        let of = of.filter(move |id| id.scheme.as_deref() == Some(scheme));
        of.filter_map(|id| id.id.as_deref())
    };
    let by_digest = |s: &AuthSettings| names("digest").any(|name| s.credentials.is_super(name));
    let by_sasl = || names("sasl").any(|name| now.super_users.contains(name));
    by_digest(before) && !by_digest(now) && !by_sasl()
}

/// The identities without the right that a digest gave; that of a certificate has its subject for a name.
pub(crate) fn without_super(identities: &[Id]) -> Arc<[Id]> {
    let given = Id::new(SUPER, "");
    let kept = identities.iter().filter(|id| **id != given);
    kept.cloned().collect()
}

/// Whether the client has an identity of a scheme that is required, if any is.
pub(crate) fn is_enough(settings: &AuthSettings, identities: &[Id]) -> bool {
    let required = &settings.enforced_schemes;
    let counts = |id: &Id| id.scheme.as_ref().is_some_and(|s| required.contains(s));
    required.is_empty() || identities.iter().any(counts)
}

/// Identities as whoAmI shows them: without what proves them, and of schemes without a provider
/// without the name.
pub(crate) fn shown(settings: &AuthSettings, identities: &[Id]) -> Vec<ClientInfo> {
    let show = |id: &Id| {
        let scheme = id.scheme.clone().unwrap_or_default();
        let name = id.id.as_deref().unwrap_or_default();
        let user = match scheme.as_str() {
            _ if !settings.schemes.contains(&scheme) => "",
            "digest" => name.split(':').next().unwrap_or_default(),
            _ => name,
        };
        let user = user.to_owned();
        ClientInfo { scheme, user }
    };
    identities.iter().map(show).collect()
}

#[cfg(test)]
mod tests;
