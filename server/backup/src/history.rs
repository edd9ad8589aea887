//! Searches a backup's logs, newest first, for changes to a subtree. Used by `backup history` and `--before-delete`.

use futures::StreamExt;
use jiff::{SignedDuration, Timestamp};
use zk_wire::txn::{Txn, TxnBody};
use zk_wire::{SessionId, Zxid};

use crate::catalog::Catalog;
use crate::download::Reader;
use crate::error::BackupError;
use crate::format::{Log, timestamp};

/// The maximum time between two deletions that still count as part of the same recursive delete.
const DELETE_PAUSE_MAX: SignedDuration = SignedDuration::from_secs(60);

/// The kind of change that a transaction made to a znode.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    /// The znode was created.
    Create,
    /// The znode's data was set.
    SetData,
    /// The znode's ACL was set.
    SetAcl,
    /// The znode was deleted.
    Delete,
    /// The ephemeral znode was deleted because its session ended.
    SessionEnd,
}

/// A change to one znode, found in a backup's logs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Change {
    /// The zxid of the transaction that made the change.
    pub zxid: Zxid,
    /// The zxid of the preceding transaction. Restoring to it undoes the change.
    pub before: Zxid,
    /// The transaction's timestamp, by the leader's clock.
    pub time: Timestamp,
    /// The session that made the change; 0 if the server itself made it.
    pub session: SessionId,
    /// The kind of change.
    pub operation: Operation,
    /// The path of the changed znode.
    pub path: String,
}

fn is_within(path: &str, root: &str) -> bool {
    let rest = path.strip_prefix(root.trim_end_matches('/'));
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

fn operations(body: &TxnBody) -> Vec<(Operation, &str)> {
    match body {
        TxnBody::Create(create) => vec![(Operation::Create, &create.path)],
        TxnBody::SetData { path, .. } => vec![(Operation::SetData, path)],
        TxnBody::SetAcl { path, .. } => vec![(Operation::SetAcl, path)],
        TxnBody::Delete { path, .. } => vec![(Operation::Delete, path)],
        TxnBody::CloseSession { paths } => (paths.iter().flatten())
            .map(|path| (Operation::SessionEnd, path.as_str()))
            .collect(),
        TxnBody::Multi(ops) if !ops.iter().any(|op| matches!(op, TxnBody::Error { .. })) => {
            ops.iter().flat_map(operations).collect()
        }
        TxnBody::Multi(_)
        | TxnBody::CreateSession { .. }
        | TxnBody::Error { .. }
        | TxnBody::Check { .. } => Vec::new(),
    }
}

/// Returns the changes that one log makes to `root` and its descendants, newest first.
fn changes_in<'a>(log: &Log, txns: impl Iterator<Item = &'a Txn>, root: &str) -> Vec<Change> {
    let (mut found, mut before) = (Vec::new(), log.after);
    for Txn { header, body, .. } in txns {
        let within = operations(body).into_iter();
        let within = within.filter(|(_, path)| is_within(path, root));
        found.extend(within.map(|(operation, path)| Change {
            zxid: header.zxid,
            before,
            time: timestamp(header.time_ms),
            session: header.session,
            operation,
            path: path.to_owned(),
        }));
        before = header.zxid;
    }
    found.reverse();
    found
}

/// Downloads the logs, newest first, and passes each log's changes to the subtree to `visit` until that returns false.
async fn search(
    reader: &Reader,
    logs: &[&Log],
    root: &str,
    mut visit: impl FnMut(&Log, Vec<Change>) -> bool,
) -> Result<(), BackupError> {
    let newest_first = || logs.iter().rev();
    (reader.progress).start(logs.iter().map(|log| log.piece.size).sum());
    let mut fetched = reader.fetch_logs(newest_first().map(|log| log.piece.clone()).collect());
    for log in newest_first() {
        let stored = fetched.next().await.transpose()?.unwrap_or_default();
        let records = reader.decode(&log.piece, stored)?;
        let txns = records.iter().map(|(txn, _)| txn);
        if !visit(log, changes_in(log, txns, root)) {
            break;
        }
    }
    Ok(())
}

/// Returns the newest `limit` changes to `root` and its descendants that are not older than `since`, oldest first.
///
/// # Errors
/// Fails if a request to the store fails, or if a log cannot be read.
pub async fn changes(
    reader: &Reader,
    catalog: &Catalog,
    root: &str,
    since: Option<Timestamp>,
    limit: usize,
) -> Result<Vec<Change>, BackupError> {
    let is_recent = |time: Timestamp| since.is_none_or(|since| time >= since);
    let logs: Vec<&Log> = catalog
        .logs
        .iter()
        .filter(|l| is_recent(l.latest))
        .collect();
    let mut found = Vec::new();
    search(reader, &logs, root, |_, changes| {
        found.extend(changes.into_iter().filter(|change| is_recent(change.time)));
        found.len() < limit
    })
    .await?;
    found.truncate(limit);
    found.reverse();
    Ok(found)
}

/// A run of deletions that ends with the root of a subtree. Clients delete a subtree in many transactions, leaves
/// first.
#[derive(Debug)]
pub(crate) struct RecursiveDelete {
    pub(crate) first: Change,
    pub(crate) nodes: u64,
    /// Whether the backward search has found the start of the recursive delete.
    is_start_found: bool,
}

impl RecursiveDelete {
    /// Extends the recursive delete backwards with the next older change, or marks its start as found. The run consists
    /// of one session's deletions. It stops at a long pause, at another change by that session, or at the creation of
    /// the root.
    fn extend(&mut self, change: Change, root: &str) {
        self.stop_at_pause(change.time);
        let creates_root = change.operation == Operation::Create && change.path == root;
        self.is_start_found |= creates_root && change.zxid != self.first.zxid;
        if self.is_start_found || change.session != self.first.session {
            return;
        }
        if change.operation == Operation::Delete {
            (self.first, self.nodes) = (change, self.nodes + 1);
        } else if change.zxid != self.first.zxid {
            self.is_start_found = true;
        }
    }

    fn stop_at_pause(&mut self, time: Timestamp) {
        self.is_start_found |= self.first.time.duration_since(time) > DELETE_PAUSE_MAX;
    }
}

/// Finds the most recent deletion of a subtree's root, and traces the recursive delete back to its first transaction.
pub(crate) async fn last_recursive_delete(
    reader: &Reader,
    catalog: &Catalog,
    root: &str,
) -> Result<RecursiveDelete, BackupError> {
    let root = root.trim_end_matches('/');
    let (mut sweep, mut reached) = (None::<RecursiveDelete>, None);
    let logs: Vec<&Log> = catalog.logs.iter().collect();
    search(reader, &logs, root, |log, changes| {
        if sweep.is_some() && reached != Some(log.piece.last_zxid) {
            return false;
        }
        for change in changes {
            match &mut sweep {
                Some(sweep) => sweep.extend(change, root),
                None if change.operation == Operation::Delete && change.path == root => {
                    sweep = Some(RecursiveDelete {
                        first: change,
                        nodes: 1,
                        is_start_found: false,
                    });
                }
                None => {}
            }
        }
        reached = Some(log.after);
        sweep.as_mut().is_none_or(|sweep| {
            sweep.stop_at_pause(log.earliest);
            !sweep.is_start_found
        })
    })
    .await?;
    let path = root.to_owned();
    let Some(sweep) = sweep else {
        return Err(BackupError::NotDeleted { path });
    };
    // If the search ran out of logs, the recursive delete may have started before the oldest log searched. That is
    // ruled out if a checkpoint shows that the zxid just before that log was already committed long before the first
    // deletion found.
    let is_quiet = |time| sweep.first.time.duration_since(time) > DELETE_PAUSE_MAX;
    let mut at_start = catalog
        .checkpoints
        .iter()
        .filter(|c| Some(c.zxid) == reached);
    if sweep.is_start_found || reached == Some(Zxid::ZERO) || at_start.any(|c| is_quiet(c.time)) {
        return Ok(sweep);
    }
    let before = sweep.first.before;
    Err(BackupError::DeleteStartInGap { path, before })
}
