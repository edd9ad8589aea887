//! Estimates how much a write grows the data, and refuses the write if there is no room (`capacity.rs`).

use zk_wire::Acl;
use zk_wire::client::ErrorCode;
use zk_wire::txn::TxnBody;

use super::Prep;
use crate::capacity::{ReserveShare, signed};
use crate::db::{acl_bytes, container_owner, node_bytes, parent_of};
use crate::request::acl::is_super;
use crate::request::outstanding::{FutureNode, UsageChange};
use crate::status::Oversized;

fn size_of_node(path: &str, node: &FutureNode) -> i64 {
    signed(node_bytes(
        path.len(),
        node.data_len,
        node.stat.ephemeral_owner != 0,
    ))
}

impl Prep<'_> {
    /// Whether this write might be refused for its growth.
    pub(super) fn is_near_limit(&self) -> bool {
        !self
            .outstanding
            .ledger
            .is_ample(self.context.room, self.context.cfg.limits.txn_bytes)
    }

    /// The memory of `acl` if at most `nodes` nodes have it, and otherwise 0. Equal ACLs are stored once.
    fn size_of_acl(&self, acl: Option<&[Acl]>, nodes: i64) -> i64 {
        acl.filter(|acl| self.db.nodes_with_acl(acl) <= nodes)
            .map_or(0, |acl| signed(acl_bytes(acl)))
    }

    /// The memory of `acl`, unless it is stored already and no outstanding write was credited with its removal.
    fn size_if_new(&self, acl: Option<&[Acl]>) -> i64 {
        let may_be_freed = self.outstanding.ledger.acl_freed_by > self.db.last_applied();
        self.size_of_acl(acl, may_be_freed.into())
    }

    pub(super) fn count_logged(&mut self, bodies: &[TxnBody]) {
        if self.is_near_limit() {
            self.growth.logged = bodies.iter().map(|body| signed(body.encoded_len())).sum();
        }
    }

    /// Whether the superuser is changing the ensemble's own nodes. Enlarging a site needs a write to the sites' registry.
    fn is_exempt(&self, path: &str) -> bool {
        path.starts_with("/zookeeper/") && is_super(self.context.auth)
    }

    fn count_for_tenant(&mut self, path: &str, nodes: i64, old: usize, new: usize) {
        if let Some(root) = self.db.tenant_root(path) {
            self.outstanding.tenant_usage.record(
                self.context.zxid,
                root,
                UsageChange::new(nodes, old, new),
            );
        }
    }

    pub(super) fn count_created(&mut self, path: &str, node: &FutureNode) {
        self.count_for_tenant(path, 1, 0, node.data_len);
        if self.is_exempt(path) {
            return;
        }
        self.count(
            path,
            size_of_node(path, node) + self.size_if_new(node.acl.as_deref()),
            0,
        );
        self.may_borrow(if node.is_ephemeral {
            ReserveShare::Ephemeral
        } else if node.stat.ephemeral_owner == container_owner() {
            ReserveShare::Update
        } else {
            ReserveShare::Persistent
        });
    }

    fn count(&mut self, path: &str, added: i64, freed: i64) {
        self.growth.added += added;
        self.growth.freed += freed;
        if self.is_near_limit() {
            let parent = parent_of(path).map_or("", |(parent, _)| parent);
            *(self
                .growth
                .by_parent
                .entry(crc32fast::hash(parent.as_bytes())))
            .or_default() += added - freed;
        }
    }

    fn may_borrow(&mut self, share: ReserveShare) {
        self.growth.share = self.growth.share.max(share);
    }

    pub(super) fn count_deleted(&mut self, path: &str, node: &FutureNode) {
        self.count_for_tenant(path, -1, node.data_len, 0);
        self.count(path, 0, size_of_node(path, node));
    }

    pub(super) fn count_data(&mut self, path: &str, old: usize, new: usize) {
        self.count_for_tenant(path, 0, old, new);
        if self.is_exempt(path) {
            return;
        }
        self.count(path, signed(new), signed(old));
        self.may_borrow(ReserveShare::Update);
    }

    pub(super) fn count_acl(&mut self, path: &str, old: Option<&[Acl]>, new: Option<&[Acl]>) {
        if old == new {
            return;
        }
        self.count(path, self.size_if_new(new), 0);
        self.may_borrow(ReserveShare::Persistent);
        // An outstanding write may give the old ACL to another node.
        if self.outstanding.len() == 0 {
            self.count(path, 0, self.size_of_acl(old, 1));
            self.outstanding.ledger.acl_freed_by = self.context.zxid;
        }
    }

    /// Admits the growth that was counted so far. After a refusal, the caller must roll back.
    ///
    /// The error is `BADARGUMENTS`, because older libraries drop their connection on `QUOTAEXCEEDED`, which they do not know.
    pub(super) fn admit_growth(&mut self) -> Result<(), ErrorCode> {
        let (growth, context) = (std::mem::take(&mut self.growth), self.context);
        let admitted = self.outstanding.ledger.admit(
            context.zxid,
            &growth,
            context.room,
            self.db.memory_bytes(),
        );
        admitted.map_err(|resource| self.refuse(Oversized::Data(resource)))
    }
}
