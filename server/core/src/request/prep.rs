//! Turns a write into a transaction on the leader. Mirrors Apache's `PrepRequestProcessor.pRequest2Txn`.
//!
//! The checks run in Apache's order, against the tree plus the outstanding changes. A write that fails still consumes a
//! zxid: its transaction carries the error.

use std::sync::Arc;

use bytes::Bytes;
use zk_wire::client::{ErrorCode, MultiOp, Request};
use zk_wire::data::perms;
use zk_wire::txn::TxnBody;
use zk_wire::{Acl, Id, SessionId, Sid, Zxid};

mod create;
mod growth;
mod guarded;
mod keeper;
mod reconfig;
mod restore;
mod session_key;

use super::acl;
use super::cost::{self, EPHEMERALS_LISTED_MAX, Estimator, INPUT_BUDGET, TXN_FRAME_BYTES};
use super::older_releases::needs_3_5;
use super::outstanding::{FutureNode, Outstanding, UsageChange};
use super::quota;
use crate::capacity::{Growth, Room};
use crate::config::{PeerConfig, SessionSecret};
use crate::db::{BUILT_IN, Database, is_valid, parent_of};
use crate::ensemble::Ensemble;
use crate::session::SessionCheck;
use crate::status::{Oversized, PeerEvent};

/// A multi is refused once its ACL checks and quota recounts have used this much estimated CPU time, roughly in
/// nanoseconds. The size of the request does not limit that work.
const MULTI_WORK_MAX: u64 = 64 * INPUT_BUDGET;

/// The context in which the leader prepares a write: the client, the transaction's zxid and time, and the
/// configuration.
#[derive(Debug, Clone, Copy)]
pub(crate) struct WriteContext<'a> {
    pub(crate) session: SessionId,
    /// The identities of the client's connection.
    pub(crate) auth: &'a [Id],
    /// Whether the session may write and create ephemeral nodes.
    pub(crate) session_check: SessionCheck,
    /// The zxid that the transaction will have.
    pub(crate) zxid: Zxid,
    /// The transaction's wall-clock timestamp.
    pub(crate) time_ms: i64,
    pub(crate) cfg: &'a PeerConfig,
    pub(crate) ensemble: &'a Ensemble,
    /// The members that are connected and in sync with the leader. Filled in only for a reconfig.
    pub(crate) synced: &'a [Sid],
    /// The growth that a quorum has room for.
    pub(crate) room: Room,
    /// Whether a member is known to run ZooKeeper 3.4.
    pub(crate) has_member_on_3_4: bool,
}

/// A write for the leader to prepare, requested by a client or by the server itself.
#[derive(Debug, Clone)]
pub(crate) enum Write {
    /// A write request from a client.
    Client(Request),
    CreateSession {
        /// The negotiated session timeout.
        timeout_ms: i32,
    },
    /// Closes a session, at the client's request or on expiry.
    CloseSession,
    /// Deletes an empty container node or an expired TTL node.
    DeleteContainer { path: String },
    /// Creates the registry of a new ensemble, with a session key that has this secret.
    CreateSessionKey(SessionSecret),
    /// A request that fails with this error regardless of the tree, such as one that cannot be decoded.
    Refused(ErrorCode),
}

impl Write {
    /// Adds the grace period to the timeout of a new session. A later leader knows only the logged timeout, so it then
    /// honours leases that rely on the grace period, even if it is an Apache server.
    pub(crate) fn with_grace(mut self, grace_ms: u32) -> Self {
        if let Self::CreateSession { timeout_ms } = &mut self {
            *timeout_ms = timeout_ms.saturating_add_unsigned(grace_ms);
        }
        self
    }
}

/// The result of preparing a write.
#[derive(Debug)]
pub(crate) enum Prepared {
    /// The transaction to propose. Its effects are recorded in the outstanding changes.
    Recorded(TxnBody),
    /// A closeSession with too many ephemeral nodes to list. Each server finds them when it applies the transaction, as
    /// Apache does with `closeSessionTxn.enabled=false`. Until then, the outstanding changes lack these deletions.
    UnlistedClose,
}

/// Validates a write, builds its transaction, and records its effects in `outstanding`.
pub(crate) fn prepare(
    db: &Database,
    outstanding: &mut Outstanding,
    context: WriteContext<'_>,
    write: &Write,
) -> Prepared {
    let work = 0;
    let mut prep = Prep {
        db,
        outstanding,
        context,
        work,
        growth: Growth::default(),
    };
    if prep.is_near_limit() {
        prep.outstanding.set_savepoint();
    }
    let outcome = match write {
        Write::Client(request) if !prep.fits(request) => Err(prep.refuse(Oversized::Transaction)),
        Write::Client(request) if context.has_member_on_3_4 && needs_3_5(request) => {
            Err(ErrorCode::Unimplemented)
        }
        Write::CreateSession { timeout_ms } => Ok(TxnBody::CreateSession {
            timeout_ms: *timeout_ms,
        }),
        Write::CloseSession => match prep.close_session() {
            Some(body) => Ok(body),
            None => {
                prep.outstanding.release_savepoint();
                return Prepared::UnlistedClose;
            }
        },
        Write::Refused(code) => Err(*code),
        Write::Client(request) => prep.client_write(request),
        Write::DeleteContainer { path } => prep.delete_container(path),
        Write::CreateSessionKey(secret) => prep.create_session_key(secret),
    };
    // A reconfiguration may be the way to add larger servers.
    if matches!(write, Write::Client(Request::Reconfig(_))) {
        prep.growth = Growth::default();
    }
    let outcome = outcome.and_then(|body| prep.admit_growth().map(|()| body));
    match outcome {
        Ok(_) => prep.outstanding.release_savepoint(),
        Err(_) => prep.outstanding.roll_back(),
    }
    Prepared::Recorded(outcome.unwrap_or_else(|code| TxnBody::Error {
        code: code.to_wire(),
    }))
}

struct Prep<'a> {
    db: &'a Database,
    outstanding: &'a mut Outstanding,
    context: WriteContext<'a>,
    /// The estimated CPU cost of this write's ACL checks and quota recounts so far.
    work: u64,
    /// The growth of this write so far.
    growth: Growth,
}

impl Prep<'_> {
    /// Builds the transaction of a client's request. The match has no wildcard, so that a new request does not compile
    /// until it is listed here.
    fn client_write(&mut self, request: &Request) -> Result<TxnBody, ErrorCode> {
        match request {
            Request::Multi(ops) => self.multi(ops, |prep, op, bodies| {
                bodies.push(prep.multi_op(op)?);
                Ok(())
            }),
            Request::KeeperWrite(batch) => self.keeper_write(request, batch.parts()),
            Request::Create { create, op } => self.create(create, *op),
            Request::Delete { path, version } => self.delete(path, *version),
            Request::SetData {
                path,
                data,
                version,
            } => self.set_data(path, data.as_ref(), *version),
            Request::SetAcl { path, acl, version } => self.set_acl(path, acl.as_deref(), *version),
            Request::Reconfig(request) => self.reconfig(request),
            Request::Restore(body) => self.restore(body),
            // The remaining requests create no transaction here, so a learner that forwards one gets an error. The
            // request to close a session reaches the leader as `Write::CloseSession`.
            Request::Exists { .. }
            | Request::GetData { .. }
            | Request::GetAcl { .. }
            | Request::GetChildren { .. }
            | Request::GetChildren2 { .. }
            | Request::Sync { .. }
            | Request::MultiRead(_)
            | Request::KeeperRead(_)
            | Request::SetWatches(_)
            | Request::CheckWatches { .. }
            | Request::RemoveWatches { .. }
            | Request::AddWatch { .. }
            | Request::GetEphemerals { .. }
            | Request::GetAllChildrenNumber { .. }
            | Request::WhoAmI
            | Request::Auth { .. }
            | Request::Sasl { .. }
            | Request::Ping
            | Request::CloseSession => Err(ErrorCode::Unimplemented),
        }
    }

    /// Whether a request's transaction is within the size limit. The leader must check this too, because Apache
    /// learners forward requests without checking it.
    fn fits(&self, request: &Request) -> bool {
        self.txn_bytes(request) <= self.context.cfg.limits.txn_bytes
    }

    fn txn_bytes(&self, request: &Request) -> u64 {
        let estimator = Estimator {
            db: self.db,
            session: self.context.session,
            identities: self.context.auth,
            settings: &self.context.cfg.auth,
        };
        estimator.txn_bytes(request)
    }

    fn refuse(&mut self, limit: Oversized) -> ErrorCode {
        let session = self.context.session;
        self.outstanding
            .note_refused(PeerEvent::RequestRefused { session, limit });
        ErrorCode::BadArguments
    }

    fn node(&self, path: &str) -> Result<FutureNode, ErrorCode> {
        self.outstanding
            .node(self.db, path)
            .ok_or(ErrorCode::NoNode)
    }

    fn require(&mut self, node: &FutureNode, wanted: i32) -> Result<(), ErrorCode> {
        self.work += cost::acl_check(node.acl.as_deref(), self.context.auth);
        if acl::permits(
            node.acl.as_deref(),
            wanted,
            self.context.auth,
            &self.context.cfg.auth,
        ) {
            Ok(())
        } else {
            Err(ErrorCode::NoAuth)
        }
    }

    /// Checks a write against the hard limits of `path`, and records a violation for the metrics. The limits of tenants
    /// need no setting, so that adding one restarts no server. A tenant above its quota may still shrink a node.
    fn check_quota(&mut self, path: &str, mut change: UsageChange) -> Result<(), ErrorCode> {
        let pending = match self.db.tenant_root(path) {
            Some(root) => {
                change.bytes = change.bytes.max(0);
                self.outstanding.tenant_usage.of(root)
            }
            None if self.context.cfg.node_settings.enforce_quota => UsageChange::default(),
            None => return Ok(()),
        };
        let checked = quota::check(self.db, path, change, pending);
        if checked == Err(ErrorCode::QuotaExceeded) {
            self.outstanding.note_over_quota(path);
        }
        checked
    }

    fn delete(&mut self, path: &str, version: i32) -> Result<TxnBody, ErrorCode> {
        self.context.session_check.write?;
        let (parent_path, _) = split(path)?;
        if BUILT_IN.contains(&path) {
            return Err(ErrorCode::BadArguments);
        }
        self.guard_deletion(path)?;
        let parent = self.node(parent_path)?;
        self.require(&parent, perms::DELETE)?;
        let node = self.node(path)?;
        check_version(version, node.stat.version)?;
        if node.children > 0 {
            return Err(ErrorCode::NotEmpty);
        }
        self.remove(path, &node);
        Ok(TxnBody::Delete {
            path: path.to_owned(),
            container: false,
        })
    }

    /// Records the deletion of a node, and updates its parent's pzxid and child count.
    fn remove(&mut self, path: &str, node: &FutureNode) {
        let zxid = self.context.zxid;
        self.count_deleted(path, node);
        self.outstanding.remove(path, zxid, node);
        if let Some((parent_path, _)) = parent_of(path)
            && let Some(mut parent) = self.outstanding.node(self.db, parent_path)
        {
            let before = parent.stat;
            parent.children -= 1;
            parent.stat.pzxid = parent.stat.pzxid.max(zxid.to_wire());
            self.outstanding
                .set_stat(parent_path, zxid, parent, &before);
        }
    }

    fn set_data(
        &mut self,
        path: &str,
        data: Option<&Bytes>,
        version: i32,
    ) -> Result<TxnBody, ErrorCode> {
        self.context.session_check.write?;
        if !is_valid(path) {
            return Err(ErrorCode::BadArguments);
        }
        self.guard_change(path)?;
        let node = self.node(path)?;
        self.require(&node, perms::WRITE)?;
        self.check_quota(
            path,
            UsageChange::new(0, node.data_len, data.map_or(0, Bytes::len)),
        )?;
        check_version(version, node.stat.version)?;
        let version = node.stat.version.wrapping_add(1);
        Ok(self.write_data(path, node, data, version))
    }

    /// Records new data for a node and returns the transaction. The caller has done all checks.
    fn write_data(
        &mut self,
        path: &str,
        mut node: FutureNode,
        data: Option<&Bytes>,
        version: i32,
    ) -> TxnBody {
        self.count_data(path, node.data_len, data.map_or(0, Bytes::len));
        node.stat.version = version;
        node.stat.mzxid = self.context.zxid.to_wire();
        node.stat.mtime = self.context.time_ms;
        self.outstanding
            .set(path, self.context.zxid, node, data.map(Bytes::as_ref));
        TxnBody::SetData {
            path: path.to_owned(),
            data: data.cloned(),
            version,
            reconfig: false,
        }
    }

    fn set_acl(
        &mut self,
        path: &str,
        acl: Option<&[Acl]>,
        version: i32,
    ) -> Result<TxnBody, ErrorCode> {
        self.context.session_check.write?;
        if !is_valid(path) {
            return Err(ErrorCode::BadArguments);
        }
        let list = acl::fix_up(acl, self.context.auth, &self.context.cfg.auth)?;
        self.guard_change(path)?;
        let node = self.node(path)?;
        self.require(&node, perms::ADMIN)?;
        check_version(version, node.stat.aversion)?;
        let version = node.stat.aversion.wrapping_add(1);
        Ok(self.write_acl(path, node, Some(list), version))
    }

    /// Records a new ACL for a node and returns the transaction. The caller has done all checks.
    fn write_acl(
        &mut self,
        path: &str,
        mut node: FutureNode,
        acl: Option<Vec<Acl>>,
        version: i32,
    ) -> TxnBody {
        let before = node.stat;
        node.stat.aversion = version;
        self.count_acl(path, node.acl.as_deref(), acl.as_deref());
        node.acl = acl.as_deref().map(Arc::from);
        self.outstanding
            .set_stat(path, self.context.zxid, node, &before);
        let path = path.to_owned();
        TxnBody::SetAcl { path, acl, version }
    }

    /// Prepares a deleteContainer. The server issues it, so there is no session or ACL check.
    fn delete_container(&mut self, path: &str) -> Result<TxnBody, ErrorCode> {
        let (parent_path, _) = split(path)?;
        if BUILT_IN.contains(&path) {
            return Err(ErrorCode::BadArguments);
        }
        let node = self.node(path)?;
        if node.children > 0 {
            return Err(ErrorCode::NotEmpty);
        }
        if node.is_ephemeral {
            return Err(ErrorCode::BadVersion);
        }
        self.node(parent_path)?;
        self.remove(path, &node);
        Ok(TxnBody::Delete {
            path: path.to_owned(),
            container: !self.context.has_member_on_3_4,
        })
    }

    fn check(&mut self, path: &str, version: i32) -> Result<TxnBody, ErrorCode> {
        self.context.session_check.write?;
        if !is_valid(path) {
            return Err(ErrorCode::BadArguments);
        }
        self.guard_read(path)?;
        let node = self.node(path)?;
        self.require(&node, perms::READ)?;
        check_version(version, node.stat.version)?;
        let version = node.stat.version.wrapping_add(1);
        Ok(TxnBody::Check {
            path: path.to_owned(),
            version,
        })
    }

    /// Returns `None` if the session has too many ephemerals to list.
    fn close_session(&mut self) -> Option<TxnBody> {
        let (mut paths, mut bytes) = (Vec::new(), TXN_FRAME_BYTES);
        for path in self
            .outstanding
            .ephemerals_of(self.db, self.context.session)
        {
            bytes += 4 + path.len() as u64;
            if paths.len() == EPHEMERALS_LISTED_MAX || bytes > self.context.cfg.limits.txn_bytes {
                return None;
            }
            paths.push(path);
        }
        paths.sort_unstable();
        for path in &paths {
            if let Some(node) = self.outstanding.node(self.db, path) {
                self.remove(path, &node);
            }
        }
        Some(TxnBody::CloseSession { paths: Some(paths) })
    }

    fn multi_op(&mut self, op: &MultiOp) -> Result<TxnBody, ErrorCode> {
        match op {
            MultiOp::Create { create, op } => self.create(create, *op),
            MultiOp::Delete { path, version } => self.delete(path, *version),
            MultiOp::SetData {
                path,
                data,
                version,
            } => self.set_data(path, data.as_ref(), *version),
            MultiOp::Check { path, version } => self.check(path, *version),
        }
    }

    /// Prepares a multi atomically: each operation sees the effects of the earlier ones, and a failure rolls all of
    /// them back. `prepare` appends at least one transaction body for an operation that succeeds. A failed multi has
    /// exactly one body per operation.
    fn multi<T>(
        &mut self,
        ops: &[T],
        mut prepare: impl FnMut(&mut Self, &T, &mut Vec<TxnBody>) -> Result<(), ErrorCode>,
    ) -> Result<TxnBody, ErrorCode> {
        self.outstanding.set_savepoint();
        let mut bodies = Vec::with_capacity(ops.len());
        let mut failed = None;
        for (index, op) in ops.iter().enumerate() {
            let outcome = match self.work > MULTI_WORK_MAX {
                true => Err(self.refuse(Oversized::Work)),
                false => prepare(self, op, &mut bodies),
            };
            match outcome {
                Ok(()) => {}
                // `MarshallingError` fails the whole request instead of becoming the result of one operation.
                Err(ErrorCode::MarshallingError) => {
                    self.outstanding.roll_back();
                    return Err(ErrorCode::MarshallingError);
                }
                Err(code) => {
                    bodies.truncate(index);
                    failed = Some(code);
                    break;
                }
            }
        }
        self.count_logged(&bodies);
        if failed.is_none()
            && let Err(code) = self.admit_growth()
        {
            // The first operation fails, so that none of the refused data reaches the log.
            bodies.clear();
            failed = Some(code);
        }
        if let Some(code) = failed {
            self.growth = Growth::default();
            self.outstanding.roll_back();
            bodies.push(TxnBody::Error {
                code: code.to_wire(),
            });
            let rest = ErrorCode::RuntimeInconsistency.to_wire();
            bodies.resize(ops.len(), TxnBody::Error { code: rest });
            self.count_logged(&bodies);
        } else {
            self.outstanding.release_savepoint();
        }
        Ok(TxnBody::Multi(bodies))
    }
}

/// Splits a path into its parent and name. Fails if the path has no slash or contains a NUL.
fn split(path: &str) -> Result<(&str, &str), ErrorCode> {
    if path.contains('\0') {
        return Err(ErrorCode::BadArguments);
    }
    parent_of(path).ok_or(ErrorCode::BadArguments)
}

fn check_version(wanted: i32, current: i32) -> Result<(), ErrorCode> {
    if wanted == -1 || wanted == current {
        Ok(())
    } else {
        Err(ErrorCode::BadVersion)
    }
}

#[cfg(test)]
mod tests;
