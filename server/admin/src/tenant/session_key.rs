//! Plans the writes that turn the protection of sessions on or off.

use zk_wire::client::Request;
use zk_wire::tenant::{SESSION_KEY_PATH, SessionKey};

use super::changes::{Changes, private};
use super::{Tree, registry_version};

/// Returns the writes that set whether the passwords of new sessions depend on the key. A missing key gets the secret `random`.
/// An existing one never changes, because sessions depend on it.
///
/// The writes always include the compare-and-set of the registry, so they fail if `tree` is outdated.
pub fn plan_session_protection(tree: &impl Tree, is_on: bool, random: &[u8]) -> Vec<Request> {
    let found = tree.znode(SESSION_KEY_PATH).map(|(data, ..)| data);
    let found = found.as_deref().and_then(SessionKey::parse);
    let mut changes = Changes::default();
    if is_on || found.is_some() {
        let secret = found.map_or(random, |key| key.secret);
        let data = SessionKey { is_on, secret }.encode();
        changes.ensure(tree, SESSION_KEY_PATH, Some(&data), private());
    }
    changes.into_requests(registry_version(tree))
}
