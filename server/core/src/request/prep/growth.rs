//! Estimates how much a write grows the data, and refuses the write if there is no room (`capacity.rs`).

use bytes::Bytes;
use zk_wire::Acl;
use zk_wire::client::ErrorCode;

use super::Prep;
use crate::capacity::{FEW_EPHEMERALS, ReserveShare, signed};
use crate::db::{acl_bytes, container_owner, node_bytes};
use crate::request::acl::is_super;
use crate::request::outstanding::FutureNode;
use crate::status::Oversized;

fn size_of_node(path: &str, node: &FutureNode) -> i64 {
    signed(node_bytes(
        path.len(),
        node.data.as_ref().map_or(0, Bytes::len),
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

    /// The memory of `acl` if exactly `nodes` nodes have it, and otherwise 0. Equal ACLs are stored once.
    fn size_of_acl(&self, acl: Option<&[Acl]>, nodes: i64) -> i64 {
        acl.filter(|acl| self.db.nodes_with_acl(acl) == nodes)
            .map_or(0, |acl| signed(acl_bytes(acl)))
    }

    /// Whether the superuser is changing the ensemble's own nodes. Enlarging a site needs a write to the sites' registry.
    fn is_exempt(&self, path: &str) -> bool {
        path.starts_with("/zookeeper/") && is_super(self.context.auth)
    }

    pub(super) fn count_created(&mut self, path: &str, node: &FutureNode) {
        if self.is_exempt(path) {
            return;
        }
        self.growth.added += size_of_node(path, node) + self.size_of_acl(node.acl.as_deref(), 0);
        let share = if node.is_ephemeral && self.is_near_limit() {
            match self
                .outstanding
                .owns_at_least(self.db, self.context.session, FEW_EPHEMERALS)
            {
                true => ReserveShare::ManyEphemerals,
                false => ReserveShare::FewEphemerals,
            }
        } else if node.stat.ephemeral_owner == container_owner() {
            ReserveShare::Container
        } else {
            ReserveShare::Nothing
        };
        self.growth.share = self.growth.share.max(share);
    }

    pub(super) fn count_deleted(&mut self, path: &str, node: &FutureNode) {
        self.growth.freed += size_of_node(path, node);
    }

    pub(super) fn count_data(&mut self, path: &str, old: Option<&Bytes>, new: Option<&Bytes>) {
        if self.is_exempt(path) {
            return;
        }
        self.growth.freed += signed(old.map_or(0, Bytes::len));
        self.growth.added += signed(new.map_or(0, Bytes::len));
    }

    pub(super) fn count_acl(&mut self, old: Option<&[Acl]>, new: Option<&[Acl]>) {
        if old != new {
            self.growth.freed += self.size_of_acl(old, 1);
            self.growth.added += self.size_of_acl(new, 0);
        }
    }

    /// Admits the growth that was counted so far. After a refusal, the caller must roll back.
    ///
    /// The error is `BADARGUMENTS`, because older libraries drop their connection on `QUOTAEXCEEDED`, which they do not know.
    pub(super) fn admit_growth(&mut self) -> Result<(), ErrorCode> {
        let (growth, context) = (std::mem::take(&mut self.growth), self.context);
        let admitted = self.outstanding.ledger.admit(
            context.zxid,
            growth,
            context.room,
            self.db.memory_bytes(),
        );
        admitted.map_err(|resource| self.refuse(Oversized::Data(resource)))
    }
}
