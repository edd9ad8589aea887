//! Client authentication: the identities that a connection gains from its transport, auth packets and SASL. Mirrors the
//! providers in Apache's `org.apache.zookeeper.server.auth`.
//!
//! Identities accumulate on a connection, end with it, and are never replicated.

mod digest;
pub(crate) mod eager;
mod tenant;

use std::sync::Arc;

use zk_wire::Id;
use zk_wire::client::ClientInfo;

use crate::config::AuthSettings;
use crate::db::Database;
use crate::status::EnsembleNameCheck;

/// The scheme of the superuser identity, which passes every ACL check.
const SUPER: &str = "super";

/// The reason why an auth packet is rejected. The connection closes in each case.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum AuthRejection {
    /// Authentication failed, and the client receives `AuthFailed`.
    Failed,
    /// The client expects another ensemble. The connection closes without a reply, so that the client tries another
    /// server.
    WrongEnsemble,
}

/// Returns the identities of a new connection: its IP address, and those that the transport has authenticated.
pub(crate) fn initial_identities(
    settings: &AuthSettings,
    ip: &str,
    transport_ids: Vec<Id>,
) -> Vec<Id> {
    let mut ids = vec![Id::new("ip", ip)];
    for id in transport_ids {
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

/// Verifies an auth packet and returns the identities that it adds to the connection's current `identities`.
pub(crate) fn log_in(
    settings: &AuthSettings,
    db: &Database,
    scheme: Option<&str>,
    data: Option<&[u8]>,
    identities: &[Id],
) -> Result<Vec<Id>, AuthRejection> {
    tenant::verify_digest(db, authenticate(settings, scheme, data, identities)?)
}

/// The part of [`log_in`] that does not depend on the registry of tenants.
fn authenticate(
    settings: &AuthSettings,
    scheme: Option<&str>,
    data: Option<&[u8]>,
    identities: &[Id],
) -> Result<Vec<Id>, AuthRejection> {
    let scheme = scheme
        .filter(|scheme| settings.schemes.contains(*scheme))
        .ok_or(AuthRejection::Failed)?;
    match scheme {
        "digest" => {
            let identity = settings
                .digest_algorithm
                .identity(data.ok_or(AuthRejection::Failed)?);
            let is_super = settings.credentials.is_super(&identity);
            let super_id = is_super.then(|| Id::new(SUPER, ""));
            Ok(super_id
                .into_iter()
                .chain([Id::new("digest", &identity)])
                .collect())
        }
        // An auth packet of these schemes adds no identity: a connection gets its `ip` and `x509` identities only when
        // it is opened.
        "ip" | "x509" => {
            let has = identities
                .iter()
                .any(|id| id.scheme.as_deref() == Some(scheme));
            if has {
                Ok(Vec::new())
            } else {
                Err(AuthRejection::Failed)
            }
        }
        "ensemble" => match check_ensemble_name(settings, data) {
            EnsembleNameCheck::Matches | EnsembleNameCheck::Unchecked => Ok(Vec::new()),
            EnsembleNameCheck::Mismatch => Err(AuthRejection::WrongEnsemble),
        },
        // `sasl` authenticates through its own opcode, not through auth packets.
        _ => Err(AuthRejection::Failed),
    }
}

/// Compares the ensemble name that a client expects with the configured names (`ensembleAuthName`).
pub(crate) fn check_ensemble_name(
    settings: &AuthSettings,
    name: Option<&[u8]>,
) -> EnsembleNameCheck {
    let (Some(names), Some(name)) = (
        settings.ensemble_name.as_deref(),
        name.filter(|name| !name.is_empty()),
    ) else {
        return EnsembleNameCheck::Unchecked;
    };
    let mut names = names.split(',');
    if names.any(|known| known.trim().as_bytes() == name) {
        EnsembleNameCheck::Matches
    } else {
        EnsembleNameCheck::Mismatch
    }
}

/// Returns the identities of a user who has authenticated with SASL, including `super` for a configured superuser.
pub(crate) fn sasl_identities(settings: &AuthSettings, user: &str) -> Vec<Id> {
    let is_super = settings.super_users.contains(user);
    let super_id = is_super.then(|| Id::new(SUPER, ""));
    [Id::new("sasl", user)]
        .into_iter()
        .chain(super_id)
        .collect()
}

/// Whether changing the settings from `before` to `now` revokes a client's superuser rights: its digest no longer
/// grants them, and neither does a SASL identity.
pub(crate) fn loses_super(before: &AuthSettings, now: &AuthSettings, identities: &[Id]) -> bool {
    let names = |scheme: &'static str| {
        let of = identities.iter();
        let of = of.filter(move |id| id.scheme.as_deref() == Some(scheme));
        of.filter_map(|id| id.id.as_deref())
    };
    let by_digest = |s: &AuthSettings| names("digest").any(|name| s.credentials.is_super(name));
    let by_sasl = || names("sasl").any(|name| now.super_users.contains(name));
    by_digest(before) && !by_digest(now) && !by_sasl()
}

/// Removes the `super` identity that a digest granted. A `super` identity from a certificate stays, because its name is
/// the certificate's subject, not empty.
pub(crate) fn without_super(identities: &[Id]) -> Arc<[Id]> {
    let given = Id::new(SUPER, "");
    let kept = identities.iter().filter(|id| **id != given);
    kept.cloned().collect()
}

/// Whether the client has an identity of a required scheme (`enforce.auth.schemes`). True if no scheme is required.
pub(crate) fn satisfies_enforced_schemes(settings: &AuthSettings, identities: &[Id]) -> bool {
    let required = &settings.enforced_schemes;
    let counts = |id: &Id| id.scheme.as_ref().is_some_and(|s| required.contains(s));
    required.is_empty() || identities.iter().any(counts)
}

/// Formats identities for a whoAmI reply. Digest hashes are omitted, as are the names of schemes that are not enabled.
pub(crate) fn client_info(settings: &AuthSettings, identities: &[Id]) -> Vec<ClientInfo> {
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
    let logins = identities.iter().filter(|id| !tenant::is_any_password(id));
    logins.map(show).collect()
}

#[cfg(test)]
mod tests;
