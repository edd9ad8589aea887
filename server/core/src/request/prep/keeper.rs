//! Prepares Keeper's writes as ordinary multi transactions, so that Apache's servers can follow and read the log.
//!
//! | part | operations in the transaction |
//! |---|---|
//! | checkNotExists, checkStat | a check |
//! | createIfNotExists | a create, or a check if the node exists |
//! | tryRemove | a delete, or a check if nothing is deleted |
//! | removeRecursive | any number of deletes, children first, and then a check |
//!
//! Applying a check does nothing, whether or not its node exists. The checks let the client's server match the
//! operations to the request's parts (`clients/keeper_write.rs`).
//!
//! A part needs no permission beyond those of the standard requests that it replaces, although Keeper asks for more.
//! Otherwise, enabling the extensions would lock ClickHouse out of a shared ensemble. Whether a node exists is a secret only
//! below a tenant's root: elsewhere, `exists` answers `NoAuth` or `NoNode` to anyone.

use zk_wire::Stat;
use zk_wire::client::keeper::KeeperWrite;
use zk_wire::client::{CreateOp, CreateRequest, ErrorCode, Request};
use zk_wire::data::perms;
use zk_wire::txn::TxnBody;

use super::{MULTI_WORK_MAX, Prep, check_version, split};
use crate::db::{BUILT_IN, is_valid};
use crate::request::cost::{CHANGE, ENTRY};

/// Size of a delete in a multi transaction, without its path: the type and two lengths.
const DELETE_BYTES: u64 = 12;

impl Prep<'_> {
    /// Prepares the `parts` of `request` atomically.
    pub(super) fn keeper_write(
        &mut self,
        request: &Request,
        parts: &[KeeperWrite],
    ) -> Result<TxnBody, ErrorCode> {
        // The estimate covers everything except the deletes of subtrees, which share the rest of the size limit.
        let mut room = self.context.cfg.limits.txn_bytes - self.txn_bytes(request);
        self.multi(parts, |prep, part, bodies| {
            let body = prep.keeper_part(part, &mut room, bodies)?;
            bodies.push(body.unwrap_or_else(|| TxnBody::Check {
                path: part.path().to_owned(),
                version: -1,
            }));
            Ok(())
        })
    }

    /// Prepares one part and returns its last operation; `None` stands for a check. Appends the deletes of a subtree to
    /// `bodies`, and subtracts their size from `room`.
    fn keeper_part(
        &mut self,
        part: &KeeperWrite,
        room: &mut u64,
        bodies: &mut Vec<TxnBody>,
    ) -> Result<Option<TxnBody>, ErrorCode> {
        match part {
            KeeperWrite::Standard(op) => self.multi_op(op).map(Some),
            KeeperWrite::CheckNotExists { path, version } => {
                match self.guard_read(path).map(|()| self.check(path, *version))? {
                    Ok(_) => Err(ErrorCode::NodeExists),
                    Err(ErrorCode::NoAuth) if *version == -1 => Err(ErrorCode::NodeExists),
                    // No node has a malformed path.
                    Err(ErrorCode::NoNode | ErrorCode::BadVersion | ErrorCode::BadArguments) => {
                        Ok(None)
                    }
                    Err(code) => Err(code),
                }
            }
            KeeperWrite::CreateIfNotExists(create) => self.create_if_not_exists(create),
            KeeperWrite::TryRemove { path, version } => match self.delete(path, *version) {
                Err(ErrorCode::NoNode | ErrorCode::BadVersion | ErrorCode::NotEmpty) => Ok(None),
                other => other.map(Some),
            },
            KeeperWrite::CheckStat {
                path,
                version,
                expected,
            } => {
                self.check(path, *version)?;
                check_stat(expected, &self.node(path)?.client_stat()).map(|()| None)
            }
            KeeperWrite::RemoveRecursive { path, limit } => {
                for path in self.removable_subtree(path, *limit, room)? {
                    let (parent, node) = (self.node(split(&path)?.0)?, self.node(&path)?);
                    self.require(&parent, perms::DELETE)?;
                    if self.work > MULTI_WORK_MAX {
                        return Err(ErrorCode::NotEmpty);
                    }
                    self.remove(&path, &node);
                    let container = false;
                    bodies.push(TxnBody::Delete { path, container });
                }
                Ok(None)
            }
        }
    }

    /// Runs the checks in Keeper's order: the parent, the flags, the node's existence, and then the new ACL. Only a
    /// missing node needs CREATE, because ClickHouse sends this request for every ancestor of its paths.
    fn create_if_not_exists(
        &mut self,
        create: &CreateRequest,
    ) -> Result<Option<TxnBody>, ErrorCode> {
        self.context.session_check.write?;
        self.guard_read(&create.path)?;
        let parent = self.node(split(&create.path)?.0)?;
        let exists = self.node(&create.path).is_ok();
        if !exists {
            self.require(&parent, perms::CREATE)?;
        }
        if parent.is_ephemeral {
            return Err(ErrorCode::NoChildrenForEphemerals);
        }
        let op = match create.flags {
            0 | 1 => CreateOp::Create,
            4 => CreateOp::Container,
            // A sequential name is always new, and this request has no field for a TTL.
            _ => return Err(ErrorCode::BadArguments),
        };
        match exists {
            true => Ok(None),
            false => self.create(create, op).map(Some),
        }
    }

    /// Returns the paths in the subtree at `path`, children first; none if the node is missing.
    ///
    /// Fails with `NotEmpty` if the subtree has more than `limit` nodes, or is too large for one transaction.
    /// ClickHouse then deletes the nodes in smaller batches. The server never does, because the request is atomic.
    fn removable_subtree(
        &mut self,
        path: &str,
        limit: u32,
        room: &mut u64,
    ) -> Result<Vec<String>, ErrorCode> {
        self.context.session_check.write?;
        if !is_valid(path) || BUILT_IN.contains(&path) {
            return Err(ErrorCode::BadArguments);
        }
        self.guard_deletion(path)?;
        let Ok(parent) = self.node(split(path)?.0) else {
            return Ok(Vec::new());
        };
        self.require(&parent, perms::DELETE)?;
        if self.node(path).is_err() {
            return Ok(Vec::new());
        }
        // The limit must not reveal the size of a tenant below `path`.
        for root in self.db.tenant_roots_below(path) {
            self.work += ENTRY;
            self.guard_deletion(root)?;
        }
        let mut paths = Vec::new();
        let below = self.outstanding.descendants(self.db, path);
        for entry in std::iter::once(Some(path.to_owned())).chain(below) {
            self.work += ENTRY;
            if let Some(path) = entry {
                let bytes = DELETE_BYTES + path.len() as u64;
                *room = room.checked_sub(bytes).ok_or(ErrorCode::NotEmpty)?;
                self.work += CHANGE;
                paths.push(path);
            }
            if paths.len() as u64 > u64::from(limit.max(1)) || self.work > MULTI_WORK_MAX {
                return Err(ErrorCode::NotEmpty);
            }
        }
        // A path sorts after the paths of its ancestors.
        paths.sort_unstable_by(|a, b| b.cmp(a));
        Ok(paths)
    }
}

/// Compares all fields of a `Stat`. An expected value of -1 matches any.
fn check_stat(expected: &Stat, actual: &Stat) -> Result<(), ErrorCode> {
    let narrow = |s: &Stat| {
        [
            s.version,
            s.cversion,
            s.aversion,
            s.data_length,
            s.num_children,
        ]
    };
    let wide = |s: &Stat| {
        [
            s.czxid,
            s.mzxid,
            s.pzxid,
            s.ctime,
            s.mtime,
            s.ephemeral_owner,
        ]
    };
    for (wanted, current) in narrow(expected).into_iter().zip(narrow(actual)) {
        check_version(wanted, current)?;
    }
    let mut fields = wide(expected).into_iter().zip(wide(actual));
    match fields.all(|(wanted, current)| wanted == -1 || wanted == current) {
        true => Ok(()),
        false => Err(ErrorCode::BadVersion),
    }
}
