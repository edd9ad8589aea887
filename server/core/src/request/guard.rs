//! The checks that depend on a znode's place in the tree, and apply in addition to its own ACL.
//!
//! - A tenant's root guards its subtree, as a directory does. A read below the root needs READ on the root, and a change
//!   needs one of its other permissions. The check comes first, so a refusal does not reveal whether the znode exists.
//! - Only a superuser changes `/zookeeper` itself and the registries in it. The registry of tenants holds secrets, so other
//!   clients neither read nor list it. `skipACL` affects neither rule.

use zk_wire::data::perms;
use zk_wire::tenant::REGISTRY_PATH;
use zk_wire::{Acl, Id};

use super::acl::{is_super, permits};
use crate::config::AuthSettings;
use crate::db::{Change, Database, Node, is_site_registry, is_tenant_registry};

/// The parent of the znodes that the servers keep.
pub(crate) const RESERVED: &str = "/zookeeper";

/// Whether only a superuser may create, change or delete the znode at `path`.
pub(crate) fn is_reserved(path: &str) -> bool {
    path == RESERVED || is_site_registry(path) || is_tenant_registry(path)
}

/// Returns the ACL of the tenant's root above `path`.
pub(crate) fn root_acl<'a>(db: &'a Database, path: &str) -> Option<&'a [Acl]> {
    db.acl_ref(&db.node(db.tenant_root_above(path)?)?)
}

/// Whether `identities` may read at `path`, below a tenant's root with the ACL `root_acl`.
pub(crate) fn may_read(
    path: &str,
    root_acl: Option<&[Acl]>,
    identities: &[Id],
    settings: &AuthSettings,
) -> bool {
    permits(root_acl, perms::READ, identities, settings) && !is_secret(path, identities)
}

/// The negation of [`may_read`], for a caller that caches its ACL checks. `is_readable` checks READ on a tenant's root.
pub(crate) fn is_hidden(
    db: &Database,
    path: &str,
    identities: &[Id],
    is_readable: impl FnOnce(&Node<'_>) -> bool,
) -> bool {
    let root = db.tenant_root_above(path).and_then(|root| db.node(root));
    root.is_some_and(|root| !is_readable(&root)) || is_secret(path, identities)
}

/// Whether `path` is in the registry of tenants, and `identities` lack the right to read it.
pub(crate) fn is_secret(path: &str, identities: &[Id]) -> bool {
    is_tenant_registry(path) && !is_super(identities)
}

/// Returns the name of the child of `parent` that listings omit for `identities`.
pub(crate) fn hidden_child(parent: &str, identities: &[Id]) -> Option<&'static str> {
    let name = REGISTRY_PATH.strip_prefix(RESERVED)?.strip_prefix('/');
    name.filter(|_| parent == RESERVED && !is_super(identities))
}

/// Counts the descendants of the znode at `path`, without those that are hidden from `identities`.
pub(crate) fn descendant_count(
    db: &Database,
    path: &str,
    identities: &[Id],
    settings: &AuthSettings,
) -> u64 {
    let is_closed = |root: &&str| {
        let acl = db.node(root).and_then(|node| db.acl_ref(&node));
        !permits(acl, perms::READ, identities, settings)
    };
    let closed = db.tenant_roots_below(path).filter(is_closed);
    let mut hidden: u64 = closed.map(|root| db.descendant_count(root)).sum();
    if ["", "/", RESERVED].contains(&path) && !is_super(identities) {
        hidden += db.tenant_registry_len();
    }
    db.descendant_count(path).saturating_sub(hidden)
}

/// The ACLs of the tenants' roots for the notifications of one transaction, which may have deleted a root too.
#[derive(Debug)]
pub(crate) struct RootAcls<'a> {
    db: &'a Database,
    deleted: Vec<(&'a str, Option<&'a [Acl]>)>,
}

impl<'a> RootAcls<'a> {
    /// `db` is the state after `changes`.
    pub(crate) fn new(db: &'a Database, changes: &'a [Change]) -> Self {
        let deleted = changes.iter().filter_map(|change| match change {
            Change::Deleted { path, acl, .. } if db.is_tenant_root(path) => {
                Some((path.as_str(), acl.as_deref()))
            }
            Change::Deleted { .. } | Change::Created { .. } | Change::DataSet { .. } => None,
        });
        let deleted = deleted.collect();
        Self { db, deleted }
    }

    /// Returns the ACL of the root above `path`.
    pub(crate) fn above(&self, path: &str) -> Option<&'a [Acl]> {
        let root = self.db.tenant_root_above(path)?;
        let deleted = self.deleted.iter().find(|(path, _)| *path == root);
        deleted.map_or_else(|| root_acl(self.db, path), |(_, acl)| *acl)
    }
}
