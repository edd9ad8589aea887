//! Applies a transaction to this server: the database, the digest check, metrics, the audit log, and the clients.

use zk_wire::SessionId;
use zk_wire::client::ErrorCode;
use zk_wire::txn::TxnBody;

use super::Local;
use crate::audit::AuditEntry;
use crate::db::{Change, LogEntry, TxnOutcome};
use crate::io::{Output, Outputs};
use crate::status::PeerEvent;

/// Capacity that the reusable buffer of znode changes keeps between transactions.
const CHANGES_CAPACITY: usize = 16;

/// How a transaction came to be applied: by a normal commit, or from the uncommitted end of the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ApplySource {
    /// Committed during the broadcast phase.
    Live,
    /// Logged earlier without a known commit, and applied now, normally because a new leader has made it part of the
    /// committed history.
    Tail,
}

impl Local {
    /// Applies a committed transaction to the database, then sends its watch notifications and replies.
    pub(crate) fn apply_committed(&mut self, entry: &LogEntry, out: &mut Outputs) {
        self.custody.commit(entry.zxid());
        self.log.record_committed(entry);
        self.apply(entry, ApplySource::Live, out);
        self.snapshot_if_due(out);
    }

    pub(super) fn apply(&mut self, entry: &LogEntry, way: ApplySource, out: &mut Outputs) {
        let header = entry.txn.header;
        let zxid = header.zxid;
        let mut changes = std::mem::take(&mut self.changes);
        while self.db.apply_close_batch(&entry.txn, &mut changes) {
            self.report_changes(entry, &changes, way, out);
            self.clients
                .notify_close_batch(&self.db, &header, &changes, out);
            changes.clear();
        }
        let mut outcome = self.db.apply(&entry.txn, &mut changes);
        if let Some(code) = self.error_overrides.remove(&(header.session, header.xid)) {
            replace_error(&mut outcome, code);
        }
        if matches!(outcome, TxnOutcome::SessionCreated) {
            self.local_sessions.remove(header.session);
        } else if matches!(outcome, TxnOutcome::SessionClosed) {
            self.moves.remove(header.session);
        }
        let digest = self.db.digest();
        let mismatch = self
            .integrity
            .check_digest(entry, digest, way == ApplySource::Live);
        out.extend(mismatch.map(Output::Event));
        out.push(Output::Event(PeerEvent::Applied {
            zxid,
            digest,
            proposed_ms: (way == ApplySource::Live).then_some(header.time_ms),
            from_local_client: self.clients.has_session(header.session),
        }));
        self.report_changes(entry, &changes, way, out);
        let released = self
            .clients
            .applied(&self.db, &header, outcome, &changes, out);
        self.resuming.released.extend(released);
        changes.clear();
        changes.shrink_to(CHANGES_CAPACITY);
        self.changes = changes;
    }

    /// Reports changes to the metrics and the audit log.
    fn report_changes(
        &mut self,
        entry: &LogEntry,
        changes: &[Change],
        way: ApplySource,
        out: &mut Outputs,
    ) {
        if way == ApplySource::Live {
            self.clients.report_writes(changes, out);
        }
        if self.cfg.audit && ends_session(entry) {
            out.extend(audit_deleted_ephemerals(entry.txn.header.session, changes));
        }
    }
}

/// Builds the audit events for the ephemeral nodes that were deleted with `session`.
fn audit_deleted_ephemerals(
    session: SessionId,
    changes: &[Change],
) -> impl Iterator<Item = Output> {
    changes.iter().filter_map(move |change| {
        let Change::Deleted { path, .. } = change else {
            return None;
        };
        let path = path.clone();
        let audited = AuditEntry::EphemeralDeleted { session, path };
        Some(Output::Event(PeerEvent::Audited(Box::new(audited))))
    })
}

/// Whether the transaction is a closeSession.
pub(crate) fn ends_session(entry: &LogEntry) -> bool {
    matches!(entry.txn.body, TxnBody::CloseSession { .. })
}

/// Replaces the error of a failed write by `code`. In a multi, replaces only `SessionExpired`.
fn replace_error(outcome: &mut TxnOutcome, code: ErrorCode) {
    let replacement = TxnOutcome::Failed(code.to_wire());
    let expired = TxnOutcome::Failed(ErrorCode::SessionExpired.to_wire());
    if let TxnOutcome::Failed(_) = outcome {
        *outcome = replacement;
    } else if let TxnOutcome::Multi(parts) = outcome
        && let Some(part) = parts.iter_mut().find(|part| **part == expired)
    {
        *part = replacement;
    }
}
