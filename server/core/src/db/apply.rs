//! Applies transactions: one arm per type, total, cannot fail.
//!
//! A transaction that does not fit the tree (during replay over a state that has its effect already)
//! changes what is left to change and says so in its outcome; what it does then is what Apache
//! 3.9 does, because the digest of every member depends on it (`DataTree.processTxn`).

use bytes::Bytes;
use zk_wire::client::ErrorCode;
use zk_wire::txn::{CreateKind, CreateTxn, Txn, TxnBody, TxnHeader};
use zk_wire::{Acl, SessionId, Stat, StatPersisted, Zxid};

use super::acl::AclList;
use super::node::{Head, client_stat, container_owner, ttl_of, ttl_owner};
use super::path::parent_of;
use super::{Database, node_digest, restated_digest};

/// Ephemerals that are deleted at a time when a closeSession does not list them.
const SLICE_LEN: usize = 1024;

/// A change of one node that watches may be interested in, in the order of the transaction.
///
/// With the ACLs of that moment, which decide who may be notified.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    /// The node appeared.
    Created {
        /// Path of the node.
        path: String,
        /// Length of its data.
        data_len: u64,
        /// Its ACL.
        acl: AclList,
        /// That of its parent.
        parent_acl: AclList,
    },
    /// The node went.
    Deleted {
        /// Path of the node.
        path: String,
        /// Its ACL.
        acl: AclList,
        /// That of its parent.
        parent_acl: AclList,
    },
    /// Its data was set, be it to the same bytes.
    DataSet {
        /// Path of the node.
        path: String,
        /// Length of the new data.
        data_len: u64,
        /// Its ACL.
        acl: AclList,
    },
}

/// What came of a transaction, for the reply to the client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TxnOutcome {
    /// A session began.
    SessionCreated,
    /// A session ended.
    SessionClosed,
    /// A node was created.
    Created {
        /// Final path.
        path: String,
        /// Its Stat.
        stat: Stat,
        /// Whether the client wants the Stat.
        create2: bool,
    },
    /// A node was deleted.
    Deleted,
    /// Data was set.
    DataSet(Stat),
    /// The membership was changed to this.
    Reconfigured(Option<Bytes>, Stat),
    /// An ACL was set.
    AclSet(Stat),
    /// A check held.
    Checked,
    /// The request failed with this code.
    Failed(i32),
    /// One outcome per operation.
    Multi(Vec<TxnOutcome>),
}

impl TxnOutcome {
    fn failed(code: ErrorCode) -> Self {
        Self::Failed(code.to_wire())
    }
}

/// Header fields that operations need.
#[derive(Clone, Copy)]
struct Ctx {
    session: SessionId,
    zxid: i64,
    time_ms: i64,
}

impl Ctx {
    fn of(header: &TxnHeader) -> Self {
        Self {
            session: header.session,
            zxid: header.zxid.to_wire(),
            time_ms: header.time_ms,
        }
    }
}

impl Database {
    /// Applies one transaction and collects what changed.
    pub fn apply(&mut self, txn: &Txn, changes: &mut Vec<Change>) -> TxnOutcome {
        let header = &txn.header;
        let ctx = Ctx::of(header);
        let outcome = match &txn.body {
            TxnBody::CreateSession { timeout_ms } => {
                self.owners.begin(ctx.session, *timeout_ms);
                TxnOutcome::SessionCreated
            }
            TxnBody::CloseSession { paths } => self.close_session(ctx, paths.as_deref(), changes),
            TxnBody::Multi(ops) => self.multi(ctx, ops, changes),
            TxnBody::Error { .. }
            | TxnBody::Create(_)
            | TxnBody::Delete { .. }
            | TxnBody::SetData { .. }
            | TxnBody::SetAcl { .. }
            | TxnBody::Check { .. } => self.single(ctx, &txn.body, changes),
        };
        self.last_applied = self.last_applied.max(header.zxid);
        outcome
    }

    fn multi(&mut self, ctx: Ctx, ops: &[TxnBody], changes: &mut Vec<Change>) -> TxnOutcome {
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
        TxnOutcome::Multi(ops.iter().map(|op| self.single(ctx, op, changes)).collect())
    }

    fn single(&mut self, ctx: Ctx, op: &TxnBody, changes: &mut Vec<Change>) -> TxnOutcome {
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

    /// Changes what is kept of a node beside its data, and keeps the digest right.
    fn edit(&mut self, path: &str, edit: impl FnOnce(&mut Head)) {
        let digest = &mut self.digest;
        self.tree.edit(path, |head| {
            let (before, stat) = (head.digest, head.stat);
            edit(head);
            head.digest = restated_digest(path, before, &stat, &head.stat);
            *digest = exchanged(*digest, before, head.digest);
        });
    }

    /// Gives a node other data, and keeps digest and data size right; its length before and what it is then.
    pub(super) fn write(
        &mut self,
        path: &str,
        data: Option<&[u8]>,
        edit: impl FnOnce(&mut StatPersisted),
    ) -> Option<(u64, Head)> {
        let (mut found, digest) = (None, &mut self.digest);
        self.tree.write(path, data, |head, before_len| {
            let before = head.digest;
            edit(&mut head.stat);
            head.digest = node_digest(path, data, &head.stat);
            *digest = exchanged(*digest, before, head.digest);
            found = Some((before_len, *head));
        });
        let (before_len, _) = found?;
        self.approximate_data_bytes = self.approximate_data_bytes - before_len + len_of(data);
        found
    }

    /// Adds a node below a parent that is there and has to count it; `None`: it is there already.
    pub(super) fn add(
        &mut self,
        path: &str,
        data: Option<&[u8]>,
        acl_id: i64,
        stat: StatPersisted,
    ) -> Option<Head> {
        let head = self.new_head(path, data, acl_id, stat);
        if !self.tree.add(path, &head, data) {
            return None;
        }
        self.count_in(path, data, &head);
        Some(head)
    }

    /// The head of a node without children.
    pub(super) fn new_head(
        &self,
        path: &str,
        data: Option<&[u8]>,
        acl_id: i64,
        stat: StatPersisted,
    ) -> Head {
        let mut head = Head::new(path, data, acl_id, stat);
        let owner = stat.ephemeral_owner;
        head.is_ephemeral |=
            ttl_of(owner).is_some() && self.session_timeout_ms(SessionId(owner)).is_some();
        head
    }

    /// Notes what the state has of a new node beside the tree.
    pub(super) fn count_in(&mut self, path: &str, data: Option<&[u8]>, head: &Head) {
        let owner = head.stat.ephemeral_owner;
        self.approximate_data_bytes += len_of(data) + path.len() as u64;
        self.digest = self.digest.wrapping_add(u64::from(head.digest));
        if let Some(session) = head.owner() {
            self.owners.own(session, path);
        } else if owner != 0 {
            self.containers_and_ttls.insert(path.as_bytes(), &[], None);
        }
    }

    fn create(&mut self, ctx: Ctx, c: &CreateTxn, changes: &mut Vec<Change>) -> TxnOutcome {
        let Some((parent_path, _)) = parent_of(&c.path) else {
            return TxnOutcome::failed(ErrorCode::NoNode);
        };
        let Some(parent) = self.tree.node(parent_path).map(|node| node.head) else {
            return TxnOutcome::failed(ErrorCode::NoNode);
        };
        let acl_id = self.acls.take(c.acl.as_deref());
        let mut cversion = c.parent_cversion;
        if cversion == -1 {
            cversion = parent.stat.cversion.wrapping_add(1);
        }
        // The parent's count of creations is raised and never lowered.
        let raise = |parent: &mut Head| {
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
            self.create_again(ctx, c, acl_id);
            if is_plain(c) && !c.create2 {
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
        changes.push(Change::Created {
            path: c.path.clone(),
            data_len,
            acl: self.acls.list(acl_id),
            parent_acl: self.acls.list(parent.acl_id),
        });
        TxnOutcome::Created {
            path: c.path.clone(),
            stat: client_stat(&head, data_len),
            create2: c.create2 || !is_plain(c),
        }
    }

    /// Repeats a create over a fuzzy snapshot, whose ACL and session tables may be older than the node.
    fn create_again(&mut self, ctx: Ctx, c: &CreateTxn, acl_id: i64) {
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
            self.owners.own(ctx.session, &c.path);
        }
    }

    fn delete(&mut self, ctx: Ctx, path: &str, changes: &mut Vec<Change>) -> TxnOutcome {
        let Some((parent_path, name)) = parent_of(path) else {
            return TxnOutcome::failed(ErrorCode::NoNode);
        };
        let Some(parent_acl) = self.tree.node(parent_path).map(|node| node.head.acl_id) else {
            return TxnOutcome::failed(ErrorCode::NoNode);
        };
        let found = self.tree.node(path).filter(|_| !name.is_empty());
        let found = found.map(|node| (node.head, node.data_len()));
        let goes = found.filter(|(head, _)| head.children == 0);
        self.edit(parent_path, |parent| {
            parent.stat.pzxid = parent.stat.pzxid.max(ctx.zxid);
            parent.children -= u32::from(goes.is_some());
        });
        let Some((head, data_len)) = goes else {
            // No leader prepares the deletion of a node with children; it would orphan the subtree.
            let code = found.map_or(ErrorCode::NoNode, |_| ErrorCode::NotEmpty);
            return TxnOutcome::failed(code);
        };
        self.tree.remove(path);
        self.digest = self.digest.wrapping_sub(u64::from(head.digest));
        self.approximate_data_bytes -= data_len + path.len() as u64;
        if let Some(session) = head.owner() {
            self.owners.disown(session, path);
        } else if head.stat.ephemeral_owner != 0 {
            self.containers_and_ttls.remove(path.as_bytes());
        }
        self.count_deleted(path, data_len);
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
        let Some(before) = self.tree.node(path).map(|node| node.head.acl_id) else {
            return TxnOutcome::failed(ErrorCode::NoNode);
        };
        let acl_id = self.acls.take(acl);
        self.acls.release(before);
        self.edit(path, |head| {
            head.acl_id = acl_id;
            head.stat.aversion = version;
        });
        let stat = self.tree.node(path).map(|node| node.stat());
        TxnOutcome::AclSet(stat.unwrap_or_default())
    }

    fn close_session(
        &mut self,
        ctx: Ctx,
        listed: Option<&[String]>,
        changes: &mut Vec<Change>,
    ) -> TxnOutcome {
        self.owners.end(ctx.session);
        for path in listed.unwrap_or_default() {
            self.delete(ctx, path, changes);
        }
        while self.delete_slice(ctx, changes) {}
        TxnOutcome::SessionClosed
    }

    /// Applies a part of a closeSession that lists no ephemerals or very many, so that its changes need not be in memory at once. False
    /// when only [`Database::apply`] is left to do.
    pub(crate) fn apply_slice(&mut self, txn: &Txn, changes: &mut Vec<Change>) -> bool {
        matches!(&txn.body, TxnBody::CloseSession { paths } if !paths.as_ref().is_some_and(|paths| (1..=16 * SLICE_LEN).contains(&paths.len())))
            && self.delete_slice(Ctx::of(&txn.header), changes)
    }

    /// Deletes some ephemerals of the session; false if none was deleted.
    fn delete_slice(&mut self, ctx: Ctx, changes: &mut Vec<Change>) -> bool {
        let paths: Vec<String> = self.owners.owned_by(ctx.session).take(SLICE_LEN).collect();
        let before = changes.len();
        for path in paths {
            self.delete(ctx, &path, changes);
        }
        changes.len() > before
    }

    /// Declares the state to be that of `zxid`, as a snapshot's name or a SNAP packet says.
    pub(super) fn set_last_applied(&mut self, zxid: Zxid) {
        self.last_applied = zxid;
    }
}

/// The digest of a tree in which one node has another digest.
fn exchanged(all: u64, before: u32, after: u32) -> u64 {
    all.wrapping_sub(u64::from(before))
        .wrapping_add(u64::from(after))
}

fn len_of(data: Option<&[u8]>) -> u64 {
    data.map_or(0, |data| data.len() as u64)
}

fn is_plain(c: &CreateTxn) -> bool {
    matches!(c.kind, CreateKind::Persistent | CreateKind::Ephemeral)
}

#[cfg(test)]
mod tests;
