//! Prepares the creation of persistent, ephemeral, container and TTL nodes. Mirrors Apache's
//! `PrepRequestProcessor.pRequest2TxnCreate`.

use std::sync::Arc;

use bytes::Bytes;
use zk_wire::StatPersisted;
use zk_wire::client::{CreateOp, CreateRequest, ErrorCode};
use zk_wire::data::perms;
use zk_wire::txn::{CreateKind, CreateTxn, TxnBody};

use super::{Prep, split};
use crate::db::{BUILT_IN, container_owner, is_valid, recounted_by, ttl_owner};
use crate::request::outstanding::{FutureNode, UsageChange};
use crate::request::{acl, cost, guard};

/// The maximum TTL. A TTL is stored in the five low bytes of the node's `ephemeralOwner`.
pub(super) const TTL_MAX_MS: i64 = 0xff_ffff_ffff;

/// The decoded flags of a create request (Apache's `CreateMode`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Mode {
    ephemeral: bool,
    sequential: bool,
    ttl: bool,
}

impl Mode {
    fn from_flags(flags: i32) -> Result<Self, ErrorCode> {
        // Flag value 4 (container) is accepted but has no effect: the opcode decides whether a node is a container.
        if !(0..=6).contains(&flags) {
            return Err(ErrorCode::BadArguments);
        }
        Ok(Self {
            ephemeral: matches!(flags, 1 | 3),
            sequential: matches!(flags, 2 | 3 | 6),
            ttl: matches!(flags, 5 | 6),
        })
    }

    /// Checks that TTL flags appear exactly with the createTTL opcode, that the TTL is in range, and that TTL nodes are
    /// `enabled`. Apache turns some mismatches into a transaction that crashes every server.
    fn check_ttl(self, op: CreateOp, ttl_ms: i64, enabled: bool) -> Result<(), ErrorCode> {
        if self.ttl && !enabled {
            return Err(ErrorCode::Unimplemented);
        }
        let fits = match op {
            CreateOp::Ttl => self.ttl && (1..=TTL_MAX_MS).contains(&ttl_ms),
            CreateOp::Create | CreateOp::Create2 | CreateOp::Container => !self.ttl,
        };
        fits.then_some(()).ok_or(ErrorCode::BadArguments)
    }
}

impl Prep<'_> {
    pub(super) fn create(
        &mut self,
        request: &CreateRequest,
        op: CreateOp,
    ) -> Result<TxnBody, ErrorCode> {
        let mode = Mode::from_flags(request.flags)?;
        let kinds = self.context.cfg.node_settings;
        mode.check_ttl(op, request.ttl_ms, kinds.extended_types)?;
        self.context.session_check.create(op, mode.ephemeral)?;
        let kind = match op {
            CreateOp::Container => CreateKind::Container,
            CreateOp::Ttl => CreateKind::Ttl(request.ttl_ms),
            CreateOp::Create | CreateOp::Create2 if mode.ephemeral => CreateKind::Ephemeral,
            CreateOp::Create | CreateOp::Create2 => CreateKind::Persistent,
        };
        let (parent_path, _) = split(&request.path)?;
        let list = acl::fix_up(
            request.acl.as_deref(),
            self.context.auth,
            &self.context.cfg.auth,
        )?;
        // Clients create the ancestors of their paths, and expect `NodeExists` for `/zookeeper`.
        if !BUILT_IN.contains(&request.path.as_str()) {
            self.guard_change(&request.path)?;
        }
        let parent = self.node(parent_path)?;
        self.require(&parent, perms::CREATE)?;
        // Clients cannot change the ACL of `/zookeeper`, so that of the root stands in for it.
        if parent_path == guard::RESERVED {
            let root = self.node("/")?;
            self.require(&root, perms::CREATE)?;
        }
        let mut path = request.path.clone();
        if mode.sequential {
            path.push_str(&sequence_suffix(parent.next_sequence));
        }
        if !is_valid(&path) {
            return Err(ErrorCode::BadArguments);
        }
        if self.outstanding.node(self.db, &path).is_some() {
            return Err(ErrorCode::NodeExists);
        }
        if parent.is_ephemeral {
            return Err(ErrorCode::NoChildrenForEphemerals);
        }
        self.check_quota(
            &path,
            UsageChange::new(1, 0, request.data.as_ref().map_or(0, Bytes::len)),
        )?;
        let create = CreateTxn {
            path,
            data: request.data.clone(),
            acl: Some(list),
            kind,
            parent_cversion: parent.next_sequence.wrapping_add(1),
            create2: op.replies_with_stat(),
        };
        Ok(self.add(parent_path, parent, create))
    }

    /// Records a new node, updates its parent, and returns the transaction. The caller has done all checks.
    pub(super) fn add(
        &mut self,
        parent_path: &str,
        mut parent: FutureNode,
        create: CreateTxn,
    ) -> TxnBody {
        let (zxid, parent_cversion) = (self.context.zxid, create.parent_cversion);
        if let Some(subtree) = recounted_by(&create.path) {
            self.work += (self.db.descendant_count(subtree) + self.outstanding.len()) * cost::ENTRY;
        }
        // Most nodes have the ACL of their parent, which saves a copy.
        let acl = match parent.acl.as_deref() == create.acl.as_deref() {
            true => parent.acl.clone(),
            false => create.acl.as_deref().map(Arc::from),
        };
        let before = parent.stat;
        parent.children += 1;
        parent.next_sequence = parent_cversion;
        // Once the parent's cversion reaches `i32::MAX`, creating a child no longer updates the parent's cversion or
        // pzxid. Sequence numbers then wrap to negative values, until the parent's outstanding changes are applied.
        if parent.stat.cversion != i32::MAX {
            parent.stat.cversion = parent_cversion;
            parent.stat.pzxid = zxid.to_wire();
        }
        self.outstanding
            .set_stat(parent_path, zxid, parent, &before);
        let mut node = FutureNode::new(
            create.data.as_ref().map_or(0, Bytes::len),
            acl,
            self.new_stat(create.kind),
        );
        node.is_ephemeral = create.kind == CreateKind::Ephemeral;
        self.count_created(&create.path, &node);
        self.outstanding
            .set(&create.path, zxid, node, create.data.as_deref());
        TxnBody::Create(create)
    }

    fn new_stat(&self, kind: CreateKind) -> StatPersisted {
        let zxid = self.context.zxid.to_wire();
        StatPersisted {
            czxid: zxid,
            mzxid: zxid,
            pzxid: zxid,
            ctime: self.context.time_ms,
            mtime: self.context.time_ms,
            ephemeral_owner: match kind {
                CreateKind::Persistent => 0,
                CreateKind::Ephemeral => self.context.session.0,
                CreateKind::Container => container_owner(),
                CreateKind::Ttl(ms) => ttl_owner(ms),
            },
            ..StatPersisted::default()
        }
    }
}

/// Formats the suffix of a sequential node's name: the parent's signed counter, zero-padded to ten characters.
fn sequence_suffix(cversion: i32) -> String {
    format!("{cversion:010}")
}
