//! Reads the files of a running server, and proves that its log continues a backup.
//!
//! Within an epoch, zxids are sufficient proof: Zab commits in order, so every transaction before a committed one is
//! committed too. At the end of an epoch they are not. An Apache server that receives a snapshot from its leader keeps
//! its old log, which may then lack transactions or end with proposals that were never committed.
//!
//! The zxid of such a snapshot lies between the old and the new part of the log. Servers purge their oldest snapshots
//! first, so that snapshot exists as long as any older one does. The end of an epoch is therefore accepted if a
//! snapshot precedes it, no snapshot lies between it and the next transaction, and that transaction's digest (if it has
//! one) matches the replayed state.
//!
//! A Quorate server also writes a snapshot with a new epoch's first zxid after a restart. That snapshot does not count
//! if the server's timeline shows that the epoch began right after the last transaction in the old part of the log.
//! A forced recovery never continues the log: other servers may have committed more, or may still be running.
//!
//! All functions here block.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use jiff::Timestamp;
use tokio::sync::{Mutex, OwnedMutexGuard};
use tracing::warn;
use zk_core::db::Database;
use zk_storage::inspect::{
    LogPosition, LoggedTxn, encode_record, file_header, follows, replay, snapshots,
    stored_timeline, transactions, version_dir,
};
use zk_storage::{RecoverySink, StdFs, StorageError};
use zk_wire::snapshot::{NodeRecords, SnapshotItem};
use zk_wire::txn::{CreateKind, Txn, TxnBody};
use zk_wire::{StatPersisted, Zxid};

use crate::catalog::BackupEnd;
use crate::continuation::NodeSample;
use crate::error::BackupError;
use crate::format::{DataObject, Log, NodeFingerprint, timestamp};
use crate::replay::Replay;

/// The size in bytes at which a log object is cut off. This limits memory use and the cost of a failed upload.
const BATCH_LEN: usize = 8 << 20;

/// A replay may copy this fraction of the tree in order to keep its first state.
const COPIED_SHARE_DIVISOR: u64 = 8;

/// The approximate size of a page of the tree, which a change copies if a clone shares it.
const PAGE_BYTES: u64 = 4096;

/// Held while a full data tree is being built or used, so that the agent does not need memory for two at once.
pub(crate) type TreeLock = Arc<Mutex<()>>;

/// Consecutive transactions encoded as a log file, ready to be uploaded as one object.
#[derive(Debug, Clone)]
pub(crate) struct Batch {
    pub(crate) bytes: Vec<u8>,
    pub(crate) first: Zxid,
    pub(crate) last: Zxid,
    earliest: Timestamp,
    latest: Timestamp,
    pub(crate) time: Timestamp,
    digest: Option<u64>,
    mark: Option<NodeFingerprint>,
}

impl Batch {
    /// Builds a batch from the given transactions. Returns `None` if there are none.
    pub(crate) fn from_records(records: impl IntoIterator<Item = (Txn, Bytes)>) -> Option<Self> {
        let mut records = records.into_iter();
        let (txn, raw) = records.next()?;
        let mut batch = Self::starting_with(&txn, &raw);
        records.for_each(|(txn, raw)| batch.push(&txn, &raw));
        Some(batch)
    }

    fn starting_with(txn: &Txn, raw: &[u8]) -> Self {
        let (zxid, time) = (txn.header.zxid, timestamp(txn.header.time_ms));
        let mut batch = Self {
            bytes: file_header().to_vec(),
            first: zxid,
            last: zxid,
            earliest: time,
            latest: time,
            time,
            digest: None,
            mark: None,
        };
        batch.push(txn, raw);
        batch
    }

    fn push(&mut self, txn: &Txn, raw: &[u8]) {
        let time = timestamp(txn.header.time_ms);
        encode_record(raw, &mut self.bytes);
        (self.last, self.time, self.digest) = (txn.header.zxid, time, txn.digest);
        (self.earliest, self.latest) = (self.earliest.min(time), self.latest.max(time));
        self.mark = self.mark.or_else(|| fingerprint_of(txn));
    }

    pub(crate) fn describe(&self, piece: DataObject, after: Zxid, observed: Timestamp) -> Log {
        Log {
            piece,
            after,
            earliest: self.earliest,
            latest: self.latest,
            time: self.time,
            observed: Some(observed),
            digest: self.digest,
            mark: self.mark,
            record: 0,
        }
    }
}

fn fingerprint_of(txn: &Txn) -> Option<NodeFingerprint> {
    let creates =
        |body: &TxnBody| matches!(body, TxnBody::Create(c) if c.kind == CreateKind::Persistent);
    let is_in_multi = matches!(&txn.body, TxnBody::Multi(ops) if ops.iter().any(creates));
    (creates(&txn.body) || is_in_multi).then(|| NodeFingerprint {
        czxid: txn.header.zxid.to_wire(),
        ctime: txn.header.time_ms,
    })
}

/// The result of reading the server's log after the backup's last transaction.
#[derive(Debug)]
pub(crate) enum LogTail {
    /// The server has committed no transaction that the backup lacks.
    UpToDate,
    /// The next committed transactions, proven to continue the backup.
    Batch(Box<Batch>),
    /// The server's log cannot be proven to continue the backup. `is_anchored` is true if the server has the backup's
    /// last state.
    Gap { is_anchored: bool },
    /// The server has a different transaction or tree digest at the backup's last zxid.
    Diverged,
}

/// Whether the server's log is known to be complete and committed up to the end of an epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum EpochBoundary {
    /// The next transaction in the log is also the next in the ensemble's history: nothing is missing or uncommitted.
    Proven,
    Unproven,
    /// Undecided, because the server has not logged the next transaction yet.
    Pending,
}

/// A database that was replayed from the server's files. Holds the `TreeLock` until it is dropped.
pub(crate) struct ReplayedState {
    pub(crate) database: Database,
    pub(crate) sample: NodeSample,
    /// The zxid of the first non-fuzzy state that the replay passed through.
    pub(crate) first_exact: Zxid,
    /// A clone of the state at `first_exact`, if it was requested and shares most of its pages with `database`.
    pub(crate) first_state: Option<Database>,
    _lock: OwnedMutexGuard<()>,
}

impl ReplayedState {
    /// Drops the database and releases the `TreeLock`, keeping only the sample of znodes.
    pub(crate) fn into_sample(self) -> NodeSample {
        self.sample
    }
}

/// Read-only access to a server's snapshot and log directories.
#[derive(Debug, Clone)]
pub(crate) struct ServerDir {
    data: PathBuf,
    /// The server's `dataLogDir`, if one was given.
    log: Option<PathBuf>,
    pub(crate) tree_lock: TreeLock,
    /// The last zxid at which the server's files were confirmed to match the end of the backup.
    anchor: Option<Zxid>,
    /// The last zxid of the most recently checked epoch, if that zxid was proven committed. Cached to avoid scanning
    /// the log again.
    proven_epoch_end: Option<Zxid>,
    /// The positions of the record before the latest batch, and of its last record. The next read starts at one of them,
    /// depending on whether the batch was uploaded.
    positions: Vec<LogPosition>,
}

impl ServerDir {
    pub(crate) fn new(data: &Path, log: Option<&Path>) -> Self {
        Self {
            data: data.to_owned(),
            log: log.map(Path::to_owned),
            tree_lock: TreeLock::default(),
            anchor: None,
            proven_epoch_end: None,
            positions: Vec::new(),
        }
    }

    /// Forgets what earlier reads have proven, because another history may have replaced the files.
    pub(crate) fn forget_proofs(&mut self) {
        (self.anchor, self.proven_epoch_end) = (None, None);
        self.positions.clear();
    }

    pub(crate) fn snapshot_dir(&self) -> Result<PathBuf, BackupError> {
        Ok(version_dir(&self.data)?)
    }

    pub(crate) fn log_dir(&self) -> Result<PathBuf, BackupError> {
        Ok(version_dir(self.log.as_ref().unwrap_or(&self.data))?)
    }

    pub(crate) fn records(
        &self,
        first: Zxid,
        last: Zxid,
    ) -> Result<impl Iterator<Item = Result<LoggedTxn, StorageError>> + use<>, BackupError> {
        Ok(transactions(
            &StdFs,
            &self.log_dir()?,
            first,
            last,
            &self.positions,
        )?)
    }

    /// Whether the log directory can be trusted to be the right one: it was given explicitly, or it contains
    /// transactions.
    pub(crate) fn has_log(&self) -> Result<bool, BackupError> {
        let all = || self.records(Zxid::ZERO, Zxid::from_u64(u64::MAX));
        Ok(self.log.is_some() || all()?.next().is_some())
    }

    /// Reads the next committed transactions after the backup's last state, or reports why the log does not continue
    /// it.
    ///
    /// # Errors
    /// Fails with [`BackupError::LogBehind`] if the log lacks committed transactions, or if the files cannot be read.
    pub(crate) fn read_after(
        &mut self,
        end: BackupEnd,
        seen: &Observation,
    ) -> Result<LogTail, BackupError> {
        let committed = seen.committed;
        if committed == end.zxid && self.anchor == Some(committed) {
            return Ok(LogTail::UpToDate);
        }
        let mut records = self.records(end.zxid, committed)?.peekable();
        let is_end = |record: &LoggedTxn| record.txn.header.zxid == end.zxid;
        let logged = records
            .next_if(|record| record.as_ref().is_ok_and(is_end))
            .transpose()?;
        self.positions = logged.iter().map(|record| record.position).collect();
        let by_log = logged.and_then(|record| matches_end(&record.txn, end));
        if by_log.is_none() {
            records = self.records(successor(end.zxid), committed)?.peekable();
        }
        let is_idle = self.anchor == Some(end.zxid) && records.peek().is_none();
        match by_log.or(is_idle.then_some(true)) {
            Some(true) => {}
            Some(false) => return Ok(LogTail::Diverged),
            None => match self.digest_at(end.zxid)?.zip(end.digest) {
                Some((found, known)) if found == known => {}
                Some(_) => return Ok(LogTail::Diverged),
                None => return Ok(LogTail::Gap { is_anchored: false }),
            },
        }
        self.anchor = Some(end.zxid);
        let gap = LogTail::Gap { is_anchored: true };
        let first = match records.next() {
            Some(Ok(first)) => first,
            Some(Err(e)) if e.is_damage() && self.has_snapshot_after(end.zxid, committed)? => {
                return Ok(gap);
            }
            Some(Err(e)) => return Err(e.into()),
            None if committed == end.zxid => return Ok(LogTail::UpToDate),
            None if self.boundary(end.zxid, None, committed)? == EpochBoundary::Unproven => {
                return Ok(gap);
            }
            None => {
                return self
                    .check_end(end.zxid, end.digest, seen)
                    .map(|()| LogTail::UpToDate);
            }
        };
        if !self.continues(end.zxid, &first.txn, committed)? {
            return Ok(gap);
        }
        let (batch, last) = collect_batch(&first, records);
        self.positions.push(last);
        match self.is_committed(batch.last, committed)? {
            EpochBoundary::Proven => {
                self.anchor = Some(batch.last);
                Ok(LogTail::Batch(Box::new(batch)))
            }
            EpochBoundary::Unproven => Ok(gap),
            EpochBoundary::Pending => Err(self.log_behind(batch.last, committed)?),
        }
    }

    /// Checks that a log which ends at `last` contains every committed transaction. A committed zxid with counter 0
    /// starts an epoch and has no transaction of its own; in that case only a wrong log directory could hide
    /// transactions.
    pub(crate) fn check_end(
        &self,
        last: Zxid,
        digest: Option<u64>,
        seen: &Observation,
    ) -> Result<(), BackupError> {
        let has_same_tree = digest.is_some() && digest == seen.digest;
        if last == seen.committed
            || seen.committed.counter() == 0 && (has_same_tree || self.has_log()?)
        {
            return Ok(());
        }
        Err(self.log_behind(last, seen.committed)?)
    }

    pub(crate) fn log_behind(
        &self,
        last: Zxid,
        committed: Zxid,
    ) -> Result<BackupError, BackupError> {
        Ok(BackupError::LogBehind {
            dir: self.log_dir()?,
            last,
            committed,
        })
    }

    /// Whether `next` directly follows `last` in the ensemble's history. At an epoch change, this replays the state to
    /// compare digests.
    fn continues(&self, last: Zxid, next: &Txn, committed: Zxid) -> Result<bool, BackupError> {
        if last.next() == Some(next.header.zxid) {
            return Ok(true);
        }
        if self.boundary(last, Some(next.header.zxid), committed)? != EpochBoundary::Proven {
            return Ok(false);
        }
        let Some(expected) = next.digest else {
            return Ok(true);
        };
        Ok(self.exact_state(last)?.is_some_and(|mut state| {
            state.database.apply(next, &mut Vec::new());
            state.database.digest() == expected
        }))
    }

    /// Determines whether the logged transaction `zxid` is committed, given a zxid `committed` that is known to be.
    pub(crate) fn is_committed(
        &mut self,
        zxid: Zxid,
        committed: Zxid,
    ) -> Result<EpochBoundary, BackupError> {
        let covers = |later: Zxid| later.epoch() == zxid.epoch() && later >= zxid;
        if covers(committed) || self.proven_epoch_end.is_some_and(covers) {
            return Ok(EpochBoundary::Proven);
        }
        let (mut last, mut next) = (zxid, None);
        for record in self.records(successor(zxid), committed)? {
            match record.map(|record| record.txn.header.zxid) {
                Ok(later) if later.epoch() == zxid.epoch() => last = later,
                Ok(later) => {
                    next = Some(later);
                    break;
                }
                Err(e) if e.is_damage() && self.has_snapshot_after(last, committed)? => {
                    return Ok(EpochBoundary::Unproven);
                }
                Err(e) => return Err(e.into()),
            }
        }
        let boundary = self.boundary(last, next, committed)?;
        self.proven_epoch_end = (boundary == EpochBoundary::Proven).then_some(last);
        Ok(boundary)
    }

    /// Uses the zxids of the server's snapshots to decide whether the log is continuous between `last` and `next`.
    /// `next` is `None` if the log has no further transaction up to `committed`.
    pub(crate) fn boundary(
        &self,
        last: Zxid,
        next: Option<Zxid>,
        committed: Zxid,
    ) -> Result<EpochBoundary, BackupError> {
        let dir = self.snapshot_dir()?;
        let (all, timeline) = (snapshots(&dir)?, stored_timeline(&dir)?);
        let is_forked = timeline.has_abandoned(successor(last));
        let is_between = |zxid: Zxid| {
            zxid > last
                && next.map_or(zxid <= committed, |n| zxid < n)
                && (is_forked || timeline.last_txn(zxid) != timeline.last_txn(last))
        };
        let mut between = all.iter().filter(|snapshot| is_between(snapshot.zxid));
        let has_older = all.iter().any(|snapshot| snapshot.zxid <= last);
        Ok(match next {
            // Ignore incomplete snapshots: a server can start writing a snapshot just before the transactions in it
            // reach the log, so such a snapshot is no evidence of a gap.
            None if committed.counter() > 0 => match between.any(|s| s.complete || s.compressed) {
                true => EpochBoundary::Unproven,
                false => EpochBoundary::Pending,
            },
            Some(next) if is_forked || !follows(last, next) => EpochBoundary::Unproven,
            _ if has_older && between.next().is_none() => EpochBoundary::Proven,
            _ => EpochBoundary::Unproven,
        })
    }

    fn has_snapshot_after(&self, last: Zxid, committed: Zxid) -> Result<bool, BackupError> {
        Ok(self.snapshot_before(committed)? > Some(last))
    }

    /// Returns the zxid of the newest snapshot at or before `zxid`.
    pub(crate) fn snapshot_before(&self, zxid: Zxid) -> Result<Option<Zxid>, BackupError> {
        let all = snapshots(&self.snapshot_dir()?)?;
        Ok(all
            .iter()
            .map(|snapshot| snapshot.zxid)
            .find(|first| *first <= zxid))
    }

    fn digest_at(&self, zxid: Zxid) -> Result<Option<u64>, BackupError> {
        Ok(self.exact_state(zxid)?.map(|state| state.database.digest()))
    }

    /// Replays the server's files up to exactly `zxid`. Returns `None` if they can no longer produce that state.
    pub(crate) fn exact_state(&self, zxid: Zxid) -> Result<Option<ReplayedState>, BackupError> {
        if self.snapshot_before(zxid)?.is_none() {
            return Ok(None);
        }
        match self.state_until(zxid, NodeSample::default(), false) {
            Ok(state) => Ok(Some(state).filter(|state| state.database.last_applied() == zxid)),
            Err(BackupError::Storage(e)) if !e.is_damage() => Err(e.into()),
            Err(e) => {
                warn!("the server's files do not give the state at {zxid}: {e}");
                Ok(None)
            }
        }
    }

    /// Replays the state that the server would start with if its log ended at `limit`. `keeps_first` requests
    /// [`ReplayedState::first_state`].
    pub(crate) fn state_until(
        &self,
        limit: Zxid,
        sample: NodeSample,
        keeps_first: bool,
    ) -> Result<ReplayedState, BackupError> {
        let lock = self.tree_lock.clone().blocking_lock_owned();
        let mut sink = SamplingReplay {
            replay: Replay::default(),
            sample,
            keeps_first,
            first: None,
        };
        let data = self.snapshot_dir()?;
        let found = replay(&StdFs, &data, &self.log_dir()?, Some(limit), &mut sink)?;
        if found.snapshot.is_none() {
            return Err(BackupError::NoSnapshot(data));
        }
        sink.replay.check()?;
        Ok(ReplayedState {
            first_exact: sink.replay.first_exact().unwrap_or(found.last),
            database: sink.replay.finish().0,
            first_state: sink.first.map(|(state, _)| state),
            sample: sink.sample,
            _lock: lock,
        })
    }

    /// Rebuilds the content of a log object from the server's log. Returns `None` if the server no longer has it.
    pub(crate) fn reread(&self, log: &Log) -> Result<Option<Batch>, BackupError> {
        let (first, last) = (log.piece.first_zxid, log.piece.last_zxid);
        let records = self.records(first, last)?.map_while(Result::ok);
        let batch = Batch::from_records(records.map(|record| (record.txn, record.raw)));
        Ok(batch.filter(|batch| {
            (batch.first, batch.last, batch.time) == (first, last, log.time)
                && batch.bytes.len() as u64 == log.piece.plain_size
        }))
    }
}

pub(crate) fn successor(zxid: Zxid) -> Zxid {
    Zxid::from_u64(zxid.as_u64().saturating_add(1))
}

/// Whether `txn` matches the backup's last transaction by timestamp and digest; `None` if neither can be compared.
fn matches_end(txn: &Txn, end: BackupEnd) -> Option<bool> {
    let by_time = end.time.map(|time| time == timestamp(txn.header.time_ms));
    let by_digest = end.digest.zip(txn.digest).map(|(a, b)| a == b);
    by_time.into_iter().chain(by_digest).reduce(|a, b| a && b)
}

/// Collects consecutive transactions into a batch, and returns it with the position of its last record. A read error
/// only ends the batch; the next read reports it.
fn collect_batch<E>(
    first: &LoggedTxn,
    mut rest: impl Iterator<Item = Result<LoggedTxn, E>>,
) -> (Batch, LogPosition) {
    let (mut batch, mut last) = (Batch::starting_with(&first.txn, &first.raw), first.position);
    while batch.bytes.len() < BATCH_LEN
        && let Some(Ok(record)) = rest.next()
        && batch.last.next() == Some(record.txn.header.zxid)
    {
        batch.push(&record.txn, &record.raw);
        last = record.position;
    }
    (batch, last)
}

/// A `Replay` that also samples the fingerprints of persistent znodes, and can keep its first non-fuzzy state.
struct SamplingReplay {
    replay: Replay,
    sample: NodeSample,
    keeps_first: bool,
    /// A copy-on-write clone of the first state, and the bytes that the replay may still copy before it drops the clone.
    first: Option<(Database, u64)>,
}

/// Estimates the number of pages that a transaction changes: those of its znodes and of their parents.
fn changed_pages(body: &TxnBody) -> u64 {
    if let TxnBody::Multi(ops) = body {
        ops.iter().map(changed_pages).sum()
    } else if let TxnBody::CloseSession { paths: Some(paths) } = body {
        2 * paths.len() as u64
    } else if let TxnBody::SetData { .. } = body {
        1
    } else {
        2
    }
}

impl SamplingReplay {
    fn keep_if_first(&mut self) {
        let replay = &self.replay;
        if self.keeps_first && replay.first_exact() == Some(replay.last()) && replay.check().is_ok()
        {
            let state = replay.database();
            self.first = Some((state.clone(), state.memory_bytes() / COPIED_SHARE_DIVISOR));
        }
    }

    fn sample_node(&mut self, stat: &StatPersisted) {
        if stat.czxid > 0 && stat.ephemeral_owner == 0 {
            let (czxid, ctime) = (stat.czxid, stat.ctime);
            self.sample.add(NodeFingerprint { czxid, ctime });
        }
    }
}

impl RecoverySink for SamplingReplay {
    fn begin(&mut self, zxid: Zxid) {
        self.first = None;
        self.replay.begin(zxid);
    }

    fn item(&mut self, item: SnapshotItem) -> Result<(), String> {
        if let SnapshotItem::Node { stat, .. } = &item {
            self.sample_node(stat);
        }
        self.replay.item(item)
    }

    fn nodes(&mut self, records: NodeRecords) -> Result<(), String> {
        records.iter().for_each(|node| self.sample_node(&node.stat));
        self.replay.nodes(records)
    }

    fn end_snapshot(&mut self, digest: Option<(Zxid, u64)>) -> Result<(), String> {
        self.replay.end_snapshot(digest)?;
        self.keep_if_first();
        Ok(())
    }

    fn txn(&mut self, txn: Txn, raw: Bytes) -> Result<(), String> {
        if let Some(mark) = fingerprint_of(&txn) {
            self.sample.add(mark);
        }
        let copied = changed_pages(&txn.body) * PAGE_BYTES + raw.len() as u64;
        self.first = self
            .first
            .take()
            .and_then(|(state, left)| Some((state, left.checked_sub(copied)?)));
        self.replay.txn(txn, raw)?;
        self.keep_if_first();
        Ok(())
    }
}

/// The status that the server reported just before a backup pass.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Observation {
    /// The zxid of the server's last committed transaction.
    pub committed: Zxid,
    /// The time at which the server was queried. An [`Archive`] has no other source of wall-clock time.
    pub asked_at: Timestamp,
    /// The server's `quorate.ensembleId`, if known.
    pub ensemble_id: Option<String>,
    /// The lineage of the server's history, if that is known and final.
    pub lineage: Option<String>,
    /// The digest of the server's tree at its last committed zxid, if known.
    pub digest: Option<u64>,
}
