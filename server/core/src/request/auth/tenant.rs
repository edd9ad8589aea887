//! The logins of tenants, whose password verifiers are in the tree.
//!
//! A `digest` identity contains the hash of its password, so a new password would lock an application out of the nodes
//! that it has created. A tenant therefore also gets an identity that matches all hashes of its user name. In return,
//! that user name needs a registered password, which is what revokes an old one.

use zk_wire::Id;
use zk_wire::tenant::ANY_HASH;

use super::AuthRejection;
use crate::db::Database;

/// Checks a `digest` login against the registry if its user is a tenant's, and adds the identity for all its passwords.
pub(crate) fn verify_digest(db: &Database, mut ids: Vec<Id>) -> Result<Vec<Id>, AuthRejection> {
    let digest = ids.iter().find(|id| id.scheme.as_deref() == Some("digest"));
    let identity = digest.and_then(|id| id.id.as_deref()).unwrap_or_default();
    let user = identity.split(':').next().unwrap_or_default();
    if let Some(verifiers) = db.tenant_verifiers("digest", user) {
        if !verifiers.iter().any(|verifier| verifier == identity) {
            return Err(AuthRejection::Failed);
        }
        ids.push(Id::new("digest", &format!("{user}:{ANY_HASH}")));
    }
    Ok(ids)
}

/// True for the identity that [`verify_digest`] adds to a login.
pub(super) fn is_any_password(id: &Id) -> bool {
    let hash = id.id.as_deref().and_then(|name| name.split(':').nth(1));
    id.scheme.as_deref() == Some("digest") && hash == Some(ANY_HASH)
}
