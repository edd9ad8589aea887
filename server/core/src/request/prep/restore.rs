//! Prepares the writes that restore a subtree to a saved state. `db/subtree.rs` has planned them as transactions, with
//! explicit versions and counters.
//!
//! The tree may have changed since the plan was made. A write that no longer applies fails, and the caller plans again.

use zk_wire::client::ErrorCode;
use zk_wire::txn::{CreateKind, CreateTxn, TxnBody};

use super::create::TTL_MAX_MS;
use super::{Prep, split};
use crate::db::{CONFIG_PATH, is_tenant_registry, is_valid};
use crate::request::acl;
use crate::request::cost::TXN_FRAME_BYTES;
use crate::request::outstanding::FutureNode;
use crate::status::Oversized;

impl Prep<'_> {
    pub(super) fn restore(&mut self, body: &TxnBody) -> Result<TxnBody, ErrorCode> {
        self.context.session_check.write?;
        if !acl::is_super(self.context.auth) {
            return Err(ErrorCode::NoAuth);
        }
        if TXN_FRAME_BYTES + body.encoded_len() as u64 > self.context.cfg.limits.txn_bytes {
            return Err(self.refuse(Oversized::Transaction));
        }
        // A setACL is accepted only on its own, because Apache servers cannot apply it inside a multi.
        if let TxnBody::SetAcl { path, acl, version } = body {
            let node = self.restorable(path)?;
            return Ok(self.write_acl(path, node, acl.clone(), *version));
        }
        let TxnBody::Multi(ops) = body else {
            return self.restore_one(body);
        };
        self.outstanding.set_savepoint();
        let bodies: Result<Vec<_>, _> = ops.iter().map(|op| self.restore_one(op)).collect();

        bodies.map(TxnBody::Multi)
    }

    fn restore_one(&mut self, body: &TxnBody) -> Result<TxnBody, ErrorCode> {
        match body {
            TxnBody::Create(create) => self.restore_node(create),
            TxnBody::SetData {
                path,
                data,
                version,
                ..
            } => {
                let node = self.restorable(path)?;
                // A root's record is written with the data that the plan has read, which must not undo a later change.
                if is_tenant_registry(path) && *version != node.stat.version.wrapping_add(1) {
                    return Err(ErrorCode::BadVersion);
                }
                Ok(self.write_data(path, node, data.as_ref(), *version))
            }
            TxnBody::Delete { path, .. } => {
                self.restorable(path)?;
                self.delete(path, -1)
            }
            TxnBody::CreateSession { .. }
            | TxnBody::CloseSession { .. }
            | TxnBody::Error { .. }
            | TxnBody::SetAcl { .. }
            | TxnBody::Check { .. }
            | TxnBody::Multi(_) => Err(ErrorCode::BadArguments),
        }
    }

    pub(super) fn restore_node(&mut self, create: &CreateTxn) -> Result<TxnBody, ErrorCode> {
        match create.kind {
            CreateKind::Ttl(_) if !self.context.cfg.node_settings.extended_types => {
                return Err(ErrorCode::Unimplemented);
            }
            CreateKind::Persistent | CreateKind::Container | CreateKind::Ttl(1..=TTL_MAX_MS) => {}
            CreateKind::Ephemeral | CreateKind::Ttl(_) => return Err(ErrorCode::BadArguments),
        }
        if !is_valid(&create.path) {
            return Err(ErrorCode::BadArguments);
        }
        let (parent_path, _) = split(&create.path)?;
        let parent = self.node(parent_path)?;
        if self.node(&create.path).is_ok() {
            return Err(ErrorCode::NodeExists);
        }
        if parent.is_ephemeral {
            return Err(ErrorCode::NoChildrenForEphemerals);
        }
        let next = parent.stat.cversion.saturating_add(1);
        let create = CreateTxn {
            parent_cversion: create.parent_cversion.max(next),
            ..create.clone()
        };
        Ok(self.add(parent_path, parent, create))
    }

    /// Returns the node at `path` if a restore may change it. The config node is refused, and so are ephemeral nodes,
    /// which may be locks in use.
    fn restorable(&self, path: &str) -> Result<FutureNode, ErrorCode> {
        if !is_valid(path) || path == CONFIG_PATH {
            return Err(ErrorCode::BadArguments);
        }
        let node = self.node(path)?;
        if node.is_ephemeral {
            return Err(ErrorCode::BadVersion);
        }
        Ok(node)
    }
}
