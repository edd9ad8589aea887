//! Applies transactions to the database. Mirrors Apache's `DataTree.processTxn`.
//!
//! Applying never fails. A transaction may not match the tree, for example when it is replayed over a fuzzy snapshot
//! that already has its effect. It then makes the changes that are still missing and reports an error in its outcome.
//! Those cases must behave exactly as in Apache ZooKeeper 3.9, because all members must compute the same digest.

mod close_session;

use bytes::Bytes;
use zk_wire::client::ErrorCode;
use zk_wire::txn::{CreateKind, CreateTxn, Txn, TxnBody, TxnHeader};
use zk_wire::{Acl, SessionId, Stat, StatPersisted, Zxid};

use super::acl::AclList;
use super::node::{NodeHeader, client_stat, container_owner, ttl_of, ttl_owner};
use super::path::parent_of;
use super::{Database, digest_with_new_stat, node_digest};

/// A change to one znode that may trigger watches. A transaction's changes are reported in order.
///
/// Each change carries the ACLs at that moment, which decide which clients may be notified.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// A znode was created.
    Created {
        /// Path of the node.
        path: String,
        /// Length of the node's data, in bytes.
        data_len: u64,
        /// ACL of the new node.
        acl: AclList,
        /// ACL of the parent node.
        parent_acl: AclList,
    },
    /// A znode was deleted.
    Deleted {
        /// Path of the node.
        path: String,
        /// ACL of the deleted node.
        acl: AclList,
        /// ACL of the parent node.
        parent_acl: AclList,
    },
    /// A znode's data was set, even if to the same bytes.
    DataSet {
        /// Path of the node.
        path: String,
        /// Length of the new data.
        data_len: u64,
        /// ACL of the node.
        acl: AclList,
    },
}

/// The result of applying a transaction, from which the reply to the client is built.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TxnOutcome {
    /// A session was created.
    SessionCreated,
    /// A session was closed or expired.
    SessionClosed,
    /// A node was created.
    Created {
        /// Path of the new node, including any sequence suffix.
        path: String,
        /// Stat of the new node.
        stat: Stat,
        /// Whether the reply to the client includes the Stat.
        create2: bool,
    },
    /// A node was deleted.
    Deleted,
    /// A node's data was set; carries its new Stat.
    DataSet(Stat),
    /// The membership was changed; carries the new config text and the Stat of the config node.
    Reconfigured(Option<Bytes>, Stat),
    /// A node's ACL was set; carries its new Stat.
    AclSet(Stat),
    /// A version check in a multi succeeded.
    Checked,
    /// The request failed with this ZooKeeper error code.
    Failed(i32),
    /// The outcomes of a multi, one per operation.
    Multi(Vec<TxnOutcome>),
}

impl TxnOutcome {
    fn failed(code: ErrorCode) -> Self {
        Self::Failed(code.to_wire())
    }
}

/// The fields of the transaction header that its operations need.
#[derive(Clone, Copy)]
struct Ctx {
    session: SessionId,
    zxid: i64,
    time_ms: i64,
}

impl Ctx {
    fn from_header(header: &TxnHeader) -> Self {
        Self {
            session: header.session,
            zxid: header.zxid.to_wire(),
            time_ms: header.time_ms,
        }
    }
}

impl Database {
    /// Applies one transaction and appends the resulting znode changes to `changes`.
    pub fn apply(&mut self, txn: &Txn, changes: &mut Vec<Change>) -> TxnOutcome {
        let header = &txn.header;
        let ctx = Ctx::from_header(header);
        let outcome = match &txn.body {
            TxnBody::CreateSession { timeout_ms } => {
                self.session_table.insert(ctx.session, *timeout_ms);
                TxnOutcome::SessionCreated
            }
            TxnBody::CloseSession { paths } => self.close_session(ctx, paths.as_deref(), changes),
            TxnBody::Multi(ops) => self.apply_multi(ctx, ops, changes),
            TxnBody::Error { .. }
            | TxnBody::Create(_)
            | TxnBody::Delete { .. }
            | TxnBody::SetData { .. }
            | TxnBody::SetAcl { .. }
            | TxnBody::Check { .. } => self.apply_op(ctx, &txn.body, changes),
        };
        self.last_applied = self.last_applied.max(header.zxid);
        outcome
    }

    fn apply_multi(&mut self, ctx: Ctx, ops: &[TxnBody], changes: &mut Vec<Change>) -> TxnOutcome {
        if ops.iter().any(|op| matches!(op, TxnBody::Error { .. })) {
            let code = |op: &TxnBody| {
                if let TxnBody::Error { code } = op {
                    *code
                } else {
                    0
                }
            };
            return TxnOutcome::Multi(ops.iter().map(|op| TxnOutcome::Failed(code(op))).collect());
        }
        TxnOutcome::Multi(
            ops.iter()
                .map(|op| self.apply_op(ctx, op, changes))
                .collect(),
        )
    }

    fn apply_op(&mut self, ctx: Ctx, op: &TxnBody, changes: &mut Vec<Change>) -> TxnOutcome {
        match op {
            TxnBody::Create(create) => self.create(ctx, create, changes),
            TxnBody::Delete { path, .. } => self.delete(ctx, path, changes),
            TxnBody::SetData {
                path,
                data,
                version,
                reconfig,
            } => {
                let outcome = self.set_data(ctx, path, data.as_deref(), *version, changes);
                if let (TxnOutcome::DataSet(stat), true) = (&outcome, *reconfig) {
                    return TxnOutcome::Reconfigured(data.clone(), *stat);
                }
                outcome
            }
            TxnBody::SetAcl { path, acl, version } => self.set_acl(path, acl.as_deref(), *version),
            TxnBody::Check { .. } => TxnOutcome::Checked,
            TxnBody::Error { code } => TxnOutcome::Failed(*code),
            TxnBody::CreateSession { .. } | TxnBody::CloseSession { .. } | TxnBody::Multi(_) => {
                TxnOutcome::failed(ErrorCode::MarshallingError)
            }
        }
    }

    /// Edits a znode's metadata and updates the node and tree digests.
    fn edit(&mut self, path: &str, edit: impl FnOnce(&mut NodeHeader)) {
        let digest = &mut self.digest;
        self.tree.edit(path, |head| {
            let (before, stat) = (head.digest, head.stat);
            edit(head);
            head.digest = digest_with_new_stat(path, before, &stat, &head.stat);
            *digest = replace_in_digest(*digest, before, head.digest);
        });
    }

    /// Replaces a znode's data and updates the digests and the total data size. Returns the old data length and the new
    /// header, or `None` if the node does not exist.
    pub(super) fn write(
        &mut self,
        path: &str,
        data: Option<&[u8]>,
        edit: impl FnOnce(&mut StatPersisted),
    ) -> Option<(u64, NodeHeader)> {
        let (mut found, digest) = (None, &mut self.digest);
        self.tree.write(path, data, |head, before_len| {
            let before = head.digest;
            edit(&mut head.stat);
            head.digest = node_digest(path, data, &head.stat);
            *digest = replace_in_digest(*digest, before, head.digest);
            found = Some((before_len, *head));
        });
        let (before_len, _) = found?;
        self.approximate_data_bytes = self.approximate_data_bytes - before_len + len_of(data);
        found
    }

    /// Adds a znode and returns its header, or `None` if it already exists. The parent must exist, and the caller
    /// updates the parent's child count.
    pub(super) fn add(
        &mut self,
        path: &str,
        data: Option<&[u8]>,
        acl_id: i64,
        stat: StatPersisted,
    ) -> Option<NodeHeader> {
        let head = self.new_header(path, data, acl_id, stat);
        if !self.tree.add(path, &head, data) {
            return None;
        }
        self.index_node(path, data, &head);
        Some(head)
    }

    /// Builds the header of a new, childless znode. If its `ephemeralOwner` could be either a TTL value or a session
    /// id, the node is ephemeral only if that session exists.
    pub(super) fn new_header(
        &self,
        path: &str,
        data: Option<&[u8]>,
        acl_id: i64,
        stat: StatPersisted,
    ) -> NodeHeader {
        let mut head = NodeHeader::new(path, data, acl_id, stat);
        let owner = stat.ephemeral_owner;
        head.is_ephemeral |=
            ttl_of(owner).is_some() && self.session_timeout_ms(SessionId(owner)).is_some();
        head
    }

    /// Accounts for a new znode in the total data size and the tree digest. Also indexes the node if it is an
    /// ephemeral, container or TTL node.
    pub(super) fn index_node(&mut self, path: &str, data: Option<&[u8]>, head: &NodeHeader) {
        self.approximate_data_bytes += len_of(data) + path.len() as u64;
        self.digest = self.digest.wrapping_add(u64::from(head.digest));
        self.index_owner(path, head);
    }

    /// Indexes a new znode if it is an ephemeral, container or TTL node.
    pub(super) fn index_owner(&mut self, path: &str, head: &NodeHeader) {
        if let Some(session) = head.owner() {
            self.session_table.add_ephemeral(session, path);
        } else if head.stat.ephemeral_owner != 0 {
            self.containers_and_ttls.insert(path.as_bytes(), &[], None);
        }
    }

    fn create(&mut self, ctx: Ctx, c: &CreateTxn, changes: &mut Vec<Change>) -> TxnOutcome {
        let Some((parent_path, _)) = parent_of(&c.path) else {
            return TxnOutcome::failed(ErrorCode::NoNode);
        };
        let Some(parent) = self.tree.node(parent_path).map(|node| node.header) else {
            return TxnOutcome::failed(ErrorCode::NoNode);
        };
        let acl_id = self.acls.acquire(c.acl.as_deref());
        let mut cversion = c.parent_cversion;
        if cversion == -1 {
            cversion = parent.stat.cversion.wrapping_add(1);
        }
        // The parent's stored cversion counts child creations and never decreases.
        let raise = |parent: &mut NodeHeader| {
            if cversion > parent.stat.cversion {
                parent.stat.cversion = cversion;
                parent.stat.pzxid = ctx.zxid;
            }
        };
        let ephemeral_owner = match c.kind {
            CreateKind::Persistent => 0,
            CreateKind::Ephemeral => ctx.session.0,
            CreateKind::Container => container_owner(),
            CreateKind::Ttl(ms) => ttl_owner(ms),
        };
        let stat = StatPersisted {
            czxid: ctx.zxid,
            mzxid: ctx.zxid,
            ctime: ctx.time_ms,
            mtime: ctx.time_ms,
            ephemeral_owner,
            pzxid: ctx.zxid,
            ..StatPersisted::default()
        };
        let Some(head) = self.add(&c.path, c.data.as_deref(), acl_id, stat) else {
            self.replay_create(ctx, c, acl_id);
            if is_persistent_or_ephemeral(c) && !c.create2 {
                self.edit(parent_path, raise);
            }
            return TxnOutcome::failed(ErrorCode::NodeExists);
        };
        self.edit(parent_path, |parent| {
            raise(parent);
            parent.children += 1;
        });
        let data_len = len_of(c.data.as_deref());
        self.count_created(&c.path, data_len);
        self.tenant_roots.update(&c.path, true);
        changes.push(Change::Created {
            path: c.path.clone(),
            data_len,
            acl: self.acls.list(acl_id),
            parent_acl: self.acls.list(parent.acl_id),
        });
        TxnOutcome::Created {
            path: c.path.clone(),
            stat: client_stat(&head, data_len),
            create2: c.create2 || !is_persistent_or_ephemeral(c),
        }
    }

    /// Replays a create whose znode already exists in a fuzzy snapshot. The snapshot's ACL and session tables may be
    /// older than the node, so its ACL and ownership are set again.
    fn replay_create(&mut self, ctx: Ctx, c: &CreateTxn, acl_id: i64) {
        let (mut before, mut is_adopted) = (acl_id, false);
        self.tree.edit(&c.path, |head| {
            before = std::mem::replace(&mut head.acl_id, acl_id);
            is_adopted = c.kind == CreateKind::Ephemeral
                && head.stat.ephemeral_owner == ctx.session.0
                && !head.is_ephemeral;
            head.is_ephemeral |= is_adopted;
        });
        self.acls.release(before);
        if is_adopted {
            self.containers_and_ttls.remove(c.path.as_bytes());
            self.session_table.add_ephemeral(ctx.session, &c.path);
        }
    }

    fn delete(&mut self, ctx: Ctx, path: &str, changes: &mut Vec<Change>) -> TxnOutcome {
        let Some((parent_path, name)) = parent_of(path) else {
            return TxnOutcome::failed(ErrorCode::NoNode);
        };
        let Some(parent_acl) = self.tree.node(parent_path).map(|node| node.header.acl_id) else {
            return TxnOutcome::failed(ErrorCode::NoNode);
        };
        let found = self.tree.node(path).filter(|_| !name.is_empty());
        let found = found.map(|node| (node.header, node.data_len()));
        let goes = found.filter(|(head, _)| head.children == 0);
        self.edit(parent_path, |parent| {
            parent.stat.pzxid = parent.stat.pzxid.max(ctx.zxid);
            parent.children -= u32::from(goes.is_some());
        });
        let Some((head, data_len)) = goes else {
            // A leader never proposes to delete a node that has children, which would orphan them.
            let code = found.map_or(ErrorCode::NoNode, |_| ErrorCode::NotEmpty);
            return TxnOutcome::failed(code);
        };
        self.tree.remove(path);
        self.digest = self.digest.wrapping_sub(u64::from(head.digest));
        self.approximate_data_bytes -= data_len + path.len() as u64;
        if let Some(session) = head.owner() {
            self.session_table.remove_ephemeral(session, path);
        } else if head.stat.ephemeral_owner != 0 {
            self.containers_and_ttls.remove(path.as_bytes());
        }
        self.count_deleted(path, data_len);
        self.tenant_roots.update(path, false);
        changes.push(Change::Deleted {
            path: path.to_owned(),
            acl: self.acls.list(head.acl_id),
            parent_acl: self.acls.list(parent_acl),
        });
        self.acls.release(head.acl_id);
        TxnOutcome::Deleted
    }

    fn set_data(
        &mut self,
        ctx: Ctx,
        path: &str,
        data: Option<&[u8]>,
        version: i32,
        changes: &mut Vec<Change>,
    ) -> TxnOutcome {
        let written = self.write(path, data, |stat| {
            stat.version = version;
            stat.mzxid = ctx.zxid;
            stat.mtime = ctx.time_ms;
        });
        let Some((before_len, head)) = written else {
            return TxnOutcome::failed(ErrorCode::NoNode);
        };
        let data_len = len_of(data);
        self.count_set(path, before_len, data_len);
        changes.push(Change::DataSet {
            path: path.to_owned(),
            data_len,
            acl: self.acls.list(head.acl_id),
        });
        TxnOutcome::DataSet(client_stat(&head, data_len))
    }

    fn set_acl(&mut self, path: &str, acl: Option<&[Acl]>, version: i32) -> TxnOutcome {
        let Some(before) = self.tree.node(path).map(|node| node.header.acl_id) else {
            return TxnOutcome::failed(ErrorCode::NoNode);
        };
        let acl_id = self.acls.acquire(acl);
        self.acls.release(before);
        self.edit(path, |head| {
            head.acl_id = acl_id;
            head.stat.aversion = version;
        });
        let stat = self.tree.node(path).map(|node| node.stat());
        TxnOutcome::AclSet(stat.unwrap_or_default())
    }

    /// Sets the zxid of a loaded snapshot, as given by its file name or by the SNAP packet.
    pub(super) fn set_last_applied(&mut self, zxid: Zxid) {
        self.last_applied = zxid;
    }
}

/// Returns the tree digest `all` with one node's digest changed from `before` to `after`.
fn replace_in_digest(all: u64, before: u32, after: u32) -> u64 {
    all.wrapping_sub(u64::from(before))
        .wrapping_add(u64::from(after))
}

fn len_of(data: Option<&[u8]>) -> u64 {
    data.map_or(0, |data| data.len() as u64)
}

fn is_persistent_or_ephemeral(c: &CreateTxn) -> bool {
    matches!(c.kind, CreateKind::Persistent | CreateKind::Ephemeral)
}

#[cfg(test)]
mod tests;
