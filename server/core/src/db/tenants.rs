//! Reads the registry of tenants (`zk_wire::tenant`), and gives the code that provisions tenants a view of the tree.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use zk_wire::tenant::{
    PasswordEntry, REGISTRY_PATH, ROOT_LEN_MAX, ROOTS_PATH, RecordedRoot, USER_PREFIX, login_path,
    root_of_record, root_record_path,
};
use zk_wire::txn::TxnBody;
use zk_wire::{Acl, Stat};

use super::Database;
use super::node::Node;

/// Whether `path` is the registry of tenants or one of its descendants.
pub(crate) fn is_tenant_registry(path: &str) -> bool {
    zk_wire::path::is_within(path, REGISTRY_PATH)
}

/// Whether a root with this ACL guards nothing, as that of a tenant without a login.
pub(crate) fn is_open_root(acl: &[Acl]) -> bool {
    acl.contains(&Acl::world(zk_wire::data::perms::ALL))
}

/// The roots that have a record in the registry, including those of released tenants. No root is below another.
#[derive(Debug, Clone, Default)]
pub(super) struct TenantRoots(Arc<BTreeSet<String>>);

impl TenantRoots {
    /// Updates the set after the znode at `path` was created or deleted.
    pub(super) fn update(&mut self, path: &str, exists: bool) {
        if let Some(root) = root_of_record(path) {
            let roots = Arc::make_mut(&mut self.0);
            match exists {
                true => roots.insert(root),
                false => roots.remove(&root),
            };
        }
    }
}

impl Database {
    /// Rebuilds the set of roots after a snapshot was loaded.
    pub(super) fn load_tenant_roots(&mut self) {
        let records = self.tree.subtree(ROOTS_PATH);
        let roots = records.filter_map(|(path, _)| root_of_record(&path));
        self.tenant_roots = TenantRoots(Arc::new(roots.collect()));
    }

    /// Whether any root is registered.
    pub(crate) fn has_tenants(&self) -> bool {
        !self.tenant_roots.0.is_empty()
    }

    /// Number of znodes in the registry of tenants, including its top.
    pub(crate) fn tenant_registry_len(&self) -> u64 {
        let top = self.node(REGISTRY_PATH);
        top.map_or(0, |_| 1 + self.descendant_count(REGISTRY_PATH))
    }

    /// Whether `path` is the root of a tenant.
    pub(crate) fn is_tenant_root(&self, path: &str) -> bool {
        self.tenant_roots.0.contains(path)
    }

    /// Returns the tenant's root that is a proper ancestor of `path`.
    pub(crate) fn tenant_root_above<'a>(&self, path: &'a str) -> Option<&'a str> {
        if !self.has_tenants() {
            return None;
        }
        let ends = memchr::memchr_iter(b'/', path.as_bytes()).skip(1);
        let ends = ends.take_while(|end| *end <= ROOT_LEN_MAX);
        ends.filter_map(|end| path.get(..end))
            .find(|ancestor| self.is_tenant_root(ancestor))
    }

    /// Iterates over the tenants' roots that are proper descendants of the znode at `path`.
    pub(crate) fn tenant_roots_below(&self, path: &str) -> impl Iterator<Item = &str> {
        let prefix = format!("{}/", path.trim_end_matches('/'));
        let from = (Bound::Included(prefix.as_str()), Bound::Unbounded);
        let roots = self.tenant_roots.0.range::<str, _>(from);
        roots
            .map(String::as_str)
            .take_while(move |root| root.starts_with(&prefix))
    }

    /// Iterates over the records of the tenants' roots and their parents, from the top. They have no password.
    pub(super) fn root_records(&self) -> impl Iterator<Item = (String, Node<'_>)> {
        let registry = self.node(REGISTRY_PATH);
        let registry = registry.map(|node| (REGISTRY_PATH.to_owned(), node));
        registry.into_iter().chain(self.tree.subtree(ROOTS_PATH))
    }

    /// Returns the write that gives `root` back to its tenant, if restoring it from `earlier` needs one. It must not
    /// precede the creation of the root.
    pub(super) fn root_record_renewal(&self, earlier: &Self, root: &str) -> Option<TxnBody> {
        if !earlier.has_tenants() || !self.is_tenant_root(root) {
            return None;
        }
        let path = root_record_path(root);
        let (now, then) = (self.node(&path)?, earlier.node(&path)?);
        let is_regained =
            (self.recorded_root(root, &now)).is_regained_from(earlier.recorded_root(root, &then));
        is_regained.then(|| TxnBody::SetData {
            path,
            data: now.to_bytes(),
            version: now.header.stat.version.wrapping_add(1),
            reconfig: false,
        })
    }

    fn recorded_root<'a>(&self, root: &str, record: &Node<'a>) -> RecordedRoot<'a> {
        RecordedRoot {
            record: record.data().unwrap_or_default(),
            record_mzxid: record.stat().mzxid,
            root_czxid: self.node(root).map(|node| node.stat().czxid),
        }
    }

    /// Returns the password verifiers with which `user` may log in by `scheme`; `None` if it is no tenant's user name.
    pub(crate) fn tenant_verifiers(&self, scheme: &str, user: &str) -> Option<Vec<String>> {
        if !user.starts_with(USER_PREFIX) || self.node(REGISTRY_PATH).is_none() {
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
