//! Applies the rules of `request/guard.rs` to writes, with the ACL that a tenant's root has after the outstanding changes.

use zk_wire::client::ErrorCode;
use zk_wire::data::perms;

use super::Prep;
use crate::db::is_open_root;
use crate::request::outstanding::FutureNode;
use crate::request::{acl, guard};

/// The permissions on a tenant's root, of which a change below it needs one.
const CHANGE_PERMS: i32 = perms::ALL & !perms::READ;

impl Prep<'_> {
    /// Checks that the tenant's root above `path`, if there is one, grants one of the permissions `wanted`.
    fn require_of_root(&mut self, path: &str, wanted: i32) -> Result<(), ErrorCode> {
        let root = self.db.tenant_root_above(path);
        let root = root.and_then(|root| self.outstanding.node(self.db, root));
        root.map_or(Ok(()), |root| self.require(&root, wanted))
    }

    /// Checks that the place of `path` in the tree lets the client read it.
    pub(super) fn guard_read(&mut self, path: &str) -> Result<(), ErrorCode> {
        if guard::is_secret(path, self.context.auth) {
            return Err(ErrorCode::NoAuth);
        }
        self.require_of_root(path, perms::READ)
    }

    /// Checks that the place of `path` in the tree lets the client change it.
    pub(super) fn guard_change(&mut self, path: &str) -> Result<(), ErrorCode> {
        if guard::is_reserved(path) && !acl::is_super(self.context.auth) {
            return Err(ErrorCode::NoAuth);
        }
        self.require_of_root(path, CHANGE_PERMS)
    }

    /// Like [`Self::guard_change`], but only a superuser deletes a closed root. Any client could create it again, with an open ACL.
    pub(super) fn guard_deletion(&mut self, path: &str) -> Result<(), ErrorCode> {
        let is_closed = |root: FutureNode| !root.acl.as_deref().is_none_or(is_open_root);
        if self.db.is_tenant_root(path)
            && !acl::is_super(self.context.auth)
            && self.node(path).is_ok_and(is_closed)
        {
            return Err(ErrorCode::NoAuth);
        }
        self.guard_change(path)
    }
}
