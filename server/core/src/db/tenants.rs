//! Reads the registry of tenants (`zk_wire::tenant`), and gives the code that provisions tenants a view of the tree.

use bytes::Bytes;
use zk_wire::tenant::{PasswordEntry, REGISTRY_PATH, USER_PREFIX, login_path, root_record_path};
use zk_wire::{Acl, Stat};

use super::Database;

/// Whether `path` is the registry of tenants or one of its descendants.
pub(super) fn is_tenant_registry(path: &str) -> bool {
    let rest = path.strip_prefix(REGISTRY_PATH);
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

impl Database {
    /// Whether the registry of tenants exists.
    pub(crate) fn has_tenants(&self) -> bool {
        self.node(REGISTRY_PATH).is_some()
    }

    /// Whether `path` is the root of a tenant.
    pub(super) fn is_tenant_root(&self, path: &str) -> bool {
        !path.contains(':') && self.node(&root_record_path(path)).is_some()
    }

    /// Returns the password verifiers with which `user` may log in by `scheme`; `None` if it is no tenant's user name.
    pub(crate) fn tenant_verifiers(&self, scheme: &str, user: &str) -> Option<Vec<String>> {
        if !user.starts_with(USER_PREFIX) || !self.has_tenants() {
            return None;
        }
        let node = self.node(&login_path(user));
        let data = node.as_ref().and_then(|node| node.data());
        let entries = PasswordEntry::parse_all(data.unwrap_or_default());
        let entries = entries.filter(|entry| entry.scheme == scheme);
        Some(entries.map(|entry| entry.verifier.to_owned()).collect())
    }

    /// Returns the data, ACL and `Stat` of a znode, regardless of its ACL. An empty ACL is open to everyone.
    #[must_use]
    pub fn znode(&self, path: &str) -> Option<(Bytes, &[Acl], Stat)> {
        let node = self.node(path)?;
        let acl = self.acl_ref(&node).unwrap_or_default();
        Some((node.to_bytes().unwrap_or_default(), acl, node.stat()))
    }

    /// Iterates over the path, ACL and `Stat` of each znode of the subtree at `path`, children before parents.
    pub fn subtree_upwards(&self, path: &str) -> impl Iterator<Item = (String, &[Acl], Stat)> {
        let nodes = self.tree.subtree_upwards(path);
        nodes.map(|(path, node)| (path, self.acl_ref(&node).unwrap_or_default(), node.stat()))
    }
}
