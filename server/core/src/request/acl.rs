//! ACL checks, and the validation and normalization of the ACLs that clients send.
//!
//! Mirrors Apache's `ZooKeeperServer.checkACL`, `PrepRequestProcessor.fixupACL` and the providers in
//! `org.apache.zookeeper.server.auth`.

mod names;

use std::collections::BTreeSet;

use zk_wire::client::ErrorCode;
use zk_wire::tenant::ANY_HASH;
use zk_wire::{Acl, Id};

use crate::config::AuthSettings;

/// Schemes that authenticate a client, unlike `ip`. An `auth` ACL entry expands to the identities of these schemes.
const AUTHENTICATED_SCHEMES: [&str; 3] = ["digest", "x509", "sasl"];

/// Whether `acl` grants any of the permission bits `wanted` to one of `identities`.
pub(crate) fn permits(
    acl: Option<&[Acl]>,
    wanted: i32,
    identities: &[Id],
    settings: &AuthSettings,
) -> bool {
    let Some(acl) = acl.filter(|list| !list.is_empty() && !settings.skip_acl) else {
        return true;
    };
    if is_super(identities) {
        return true;
    }
    acl.iter()
        .filter(|entry| entry.perms & wanted != 0)
        .any(|entry| is_anyone(&entry.id) || matches(&entry.id, identities, settings))
}

fn is_anyone(id: &Id) -> bool {
    id.scheme.as_deref() == Some("world") && id.id.as_deref() == Some("anyone")
}

/// Whether the id of an ACL entry matches one of `identities`, by the rules of its scheme. A disabled scheme never
/// matches.
fn matches(entry: &Id, identities: &[Id], settings: &AuthSettings) -> bool {
    let (Some(scheme), Some(wanted)) = (entry.scheme.as_deref(), entry.id.as_deref()) else {
        return false;
    };
    settings.schemes.contains(scheme)
        && identities
            .iter()
            .filter(|who| who.scheme.as_deref() == Some(scheme))
            .filter_map(|who| who.id.as_deref())
            .any(|name| match scheme {
                "ip" => names::address_matches(name, wanted),
                "x509" => name == wanted || settings.x509_super_user.as_deref() == Some(name),
                "sasl" => {
                    name == wanted
                        || name == "super"
                        || settings.any_sasl_user.as_deref() == Some(wanted)
                }
                "digest" => name == wanted || matches_any_password(name, wanted),
                _ => name == wanted,
            })
}

/// Whether `identity` is a tenant's `digest` identity for all its passwords, and the ACL entry `wanted` has its user.
fn matches_any_password(identity: &str, wanted: &str) -> bool {
    let user_and_colon = identity.strip_suffix(ANY_HASH);
    user_and_colon.is_some_and(|start| start.ends_with(':') && wanted.starts_with(start))
}

/// Converts a client's ACL to its stored form: removes duplicates and expands `auth` to the caller's identities. Fails
/// if an entry has a disabled scheme or an invalid name, or if the ACL is empty.
pub(crate) fn fix_up(
    acl: Option<&[Acl]>,
    identities: &[Id],
    settings: &AuthSettings,
) -> Result<Vec<Acl>, ErrorCode> {
    let unique = without_duplicates(acl.unwrap_or_default())?;
    let mut out = Vec::with_capacity(unique.len());
    for entry in unique {
        let scheme = entry.id.scheme.as_deref().ok_or(ErrorCode::InvalidAcl)?;
        match scheme {
            "auth" => {
                let before = out.len();
                out.extend(authenticated(identities, settings).map(|id| Acl {
                    perms: entry.perms,
                    id: id.clone(),
                }));
                if out.len() == before {
                    return Err(ErrorCode::InvalidAcl);
                }
            }
            // Like Apache, report a null name as `MarshallingError`, not as `InvalidAcl`.
            "world" => {
                if entry.id.id.as_deref().ok_or(ErrorCode::MarshallingError)? != "anyone" {
                    return Err(ErrorCode::InvalidAcl);
                }
                out.push(entry.clone());
            }
            _ if !settings.schemes.contains(scheme) => return Err(ErrorCode::InvalidAcl),
            _ => {
                let name = entry.id.id.as_deref().ok_or(ErrorCode::MarshallingError)?;
                if !names::is_valid(scheme, name) {
                    return Err(ErrorCode::InvalidAcl);
                }
                out.push(entry.clone());
            }
        }
    }
    if out.is_empty() {
        Err(ErrorCode::InvalidAcl)
    } else {
        Ok(out)
    }
}

/// Returns the identities whose scheme is enabled and authenticates the client (so not `ip`).
pub(super) fn authenticated<'a>(
    identities: &'a [Id],
    settings: &'a AuthSettings,
) -> impl Iterator<Item = &'a Id> {
    identities.iter().filter(|id| {
        id.scheme
            .as_deref()
            .is_some_and(|s| AUTHENTICATED_SCHEMES.contains(&s) && settings.schemes.contains(s))
    })
}

/// Removes duplicate ACL entries, keeping the first.
///
/// Fails with `MarshallingError` where Apache's comparison of two entries throws on a null. That happens if an entry
/// has a null scheme and the same permissions as an earlier entry, or a null name and the same permissions and scheme.
fn without_duplicates(acl: &[Acl]) -> Result<Vec<&Acl>, ErrorCode> {
    if let [only] = acl {
        return Ok(vec![only]);
    }
    let (mut unique, mut seen) = (Vec::new(), BTreeSet::new());
    for entry in acl {
        let (perms, scheme, name) = (
            entry.perms,
            entry.id.scheme.as_deref(),
            entry.id.id.as_deref(),
        );
        let next = seen.range((perms, scheme, None)..).next();
        let compares_null = next.is_some_and(|(kept_perms, kept_scheme, _)| {
            *kept_perms == perms && (scheme.is_none() || name.is_none() && *kept_scheme == scheme)
        });
        if compares_null {
            return Err(ErrorCode::MarshallingError);
        }
        if seen.insert((perms, scheme, name)) {
            unique.push(entry);
        }
    }
    Ok(unique)
}

/// Masks the password hashes of `digest` entries, for a getACL caller without the ADMIN permission.
pub(crate) fn redact(acl: &[Acl]) -> Vec<Acl> {
    let hide = |entry: &Acl| {
        let mut entry = entry.clone();
        if entry.id.scheme.as_deref() == Some("digest")
            && let Some((user, _)) = entry.id.id.as_deref().and_then(|id| id.split_once(':'))
        {
            entry.id.id = Some(format!("{user}:x"));
        }
        entry
    };
    acl.iter().map(hide).collect()
}

/// Whether `identities` include the superuser, who bypasses all ACLs.
pub(crate) fn is_super(identities: &[Id]) -> bool {
    identities
        .iter()
        .any(|id| id.scheme.as_deref() == Some("super"))
}

#[cfg(test)]
mod tests;
