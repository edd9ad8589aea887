//! Rebuilds the database from a snapshot and the transactions after it, read from disk at startup or streamed by a
//! leader. This module does no IO: it is a fold over the items that the reader supplies.

use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};
use zk_wire::membership::Membership;
use zk_wire::recovery::RecoverySink;
use zk_wire::snapshot::{NodeRecords, SnapshotItem};
use zk_wire::timeline::Timeline;
use zk_wire::txn::Txn;
use zk_wire::{Epoch, Zxid};

use super::load::{PartLoader, SnapshotPart};
use super::{Database, config_after, config_from_tree};
use crate::config::HistoryLimits;

const NO_SNAPSHOT: &str = "there is no snapshot to which this belongs";

/// A recent transaction, kept to synchronize learners. Only its encoded form is stored, without spare capacity.
#[derive(Debug, Clone)]
pub struct RecentTxn {
    zxid: Zxid,
    pub(crate) raw: Bytes,
}

impl RecentTxn {
    pub(crate) fn new(zxid: Zxid, raw: &[u8]) -> Self {
        let raw = Bytes::copy_from_slice(raw);
        Self { zxid, raw }
    }

    /// Like [`RecentTxn::new`], but appends a small transaction to `block`, which consecutive transactions share. They
    /// are evicted in the same order, so a block is freed as a whole. Freeing each one alone, long after it has left the
    /// CPU cache, would slow down the allocations that reuse its memory.
    pub(crate) fn in_block(zxid: Zxid, raw: &[u8], block: &mut BytesMut) -> Self {
        const BLOCK_BYTES: usize = 32 << 10;
        if raw.len() > BLOCK_BYTES / 32 {
            return Self::new(zxid, raw);
        }
        if block.capacity() < raw.len() {
            *block = BytesMut::with_capacity(BLOCK_BYTES);
        }
        block.extend_from_slice(raw);
        let raw = block.split().freeze();
        Self { zxid, raw }
    }

    pub(crate) fn zxid(&self) -> Zxid {
        self.zxid
    }

    /// Memory that this transaction occupies, in bytes.
    pub(crate) fn memory(&self) -> usize {
        size_of::<Self>() + self.raw.len()
    }
}

/// Appends `entry` to `recent` and evicts the oldest transactions until `limits` hold, but always keeps the newest.
/// `bytes` tracks the memory of `recent`.
pub(crate) fn keep_recent(
    recent: &mut VecDeque<RecentTxn>,
    bytes: &mut usize,
    entry: RecentTxn,
    limits: HistoryLimits,
) {
    *bytes += entry.memory();
    recent.push_back(entry);
    while recent.len() > 1 && (recent.len() > limits.len || *bytes > limits.bytes) {
        if let Some(oldest) = recent.pop_front() {
            *bytes -= oldest.memory();
        }
    }
}

/// Whether the history that a server found on its disk is complete.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum HistoryState {
    /// The history contains every transaction that this server ever acknowledged.
    #[default]
    Whole,
    /// The history is missing, and no operator has declared the empty data directory to be new (bootstrapped it).
    /// Acknowledged transactions may therefore have been lost.
    Lost,
    /// The data on disk is incomplete or wrong, and must be replaced by a snapshot.
    Damaged,
}

/// The part that a server with a lost or damaged history takes in elections.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum VoteAfterLoss {
    /// The server waits for a leader that the others have elected.
    Never,
    /// The server supports a candidate that all voters support. It does not lead, because its state is wrong or its
    /// files have transactions that could not be loaded.
    Supporter,
    /// Like `Supporter`, but the server's state is a valid prefix of its history, and wins if no voter has more.
    Candidate,
    /// The server votes like one with a complete history, because a person or a setting has accepted the loss.
    Always,
}

/// The state that a server recovered from its disk.
#[derive(Debug)]
pub struct Recovery {
    /// Whether the recovered history is complete, which the server needs in order to vote.
    pub history_state: HistoryState,
    /// Applies unless the history is whole.
    pub vote_after_loss: VoteAfterLoss,
    /// The highest zxid in the files that is known to be committed. A damaged history may end before it.
    pub committed: Zxid,
    /// The identity of the history.
    pub timeline: Timeline,
    /// The snapshot with the entire log applied, including any uncommitted tail.
    pub database: Database,
    /// The most recent transactions, oldest first, for synchronizing learners with DIFF.
    pub recent: VecDeque<RecentTxn>,
    /// Whether the log has transactions after the snapshot.
    pub has_replayed: bool,
    /// Whether a backup agent has left a purge hold. See [`crate::Input::PurgeHoldFound`].
    pub has_purge_hold: bool,
    /// Content of `acceptedEpoch`.
    pub accepted_epoch: Epoch,
    /// Content of `currentEpoch`.
    pub current_epoch: Epoch,
}

impl Recovery {
    /// Returns the config that the last reconfig transaction wrote to the tree, whether or not it was committed.
    #[must_use]
    pub fn config(&self) -> Option<Membership> {
        config_from_tree(&self.database)
    }

    /// Returns the config in the tree, if it succeeds the members that are `listed` in the server's files.
    #[must_use]
    pub fn config_after(&self, listed: &Membership) -> Option<Membership> {
        config_after(listed, &self.database, &self.timeline)
    }
}

impl HistoryState {
    /// The name in status pages and logs: `whole`, `lost` or `damaged`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Whole => "whole",
            Self::Lost => "lost",
            Self::Damaged => "damaged",
        }
    }
}

/// Builds a [`Recovery`] from snapshot items and transactions.
#[derive(Debug)]
pub struct RecoveryBuilder {
    database: Database,
    recent: VecDeque<RecentTxn>,
    recent_bytes: usize,
    has_replayed: bool,
    recent_max: HistoryLimits,
    /// The snapshot that is being read.
    loading: Option<(Zxid, SnapshotPart)>,
    /// The zxid and tree digest from the trailer of a fuzzy snapshot, to be verified when replay reaches that zxid.
    expected: Option<(Zxid, u64)>,
    /// Whether a snapshot has been loaded completely.
    has_state: bool,
    /// The highest zxid that the log itself proves to be committed.
    committed: Zxid,
    /// The last transaction with a digest, and that digest, if the tree did not match it. Earlier mismatches are normal
    /// after a fuzzy snapshot.
    mismatch: Option<(Zxid, u64)>,
    /// The state at the end of an epoch, until a matching digest shows that the log has no hole after it.
    before_hole: Option<Database>,
}

impl Default for RecoveryBuilder {
    fn default() -> Self {
        Self::new()
    }
}

impl RecoveryBuilder {
    /// Starts with an empty database.
    #[must_use]
    pub fn new() -> Self {
        Self {
            database: Database::new(),
            recent: VecDeque::new(),
            recent_bytes: 0,
            has_replayed: false,
            recent_max: HistoryLimits::default(),
            loading: None,
            expected: None,
            has_state: false,
            committed: Zxid::ZERO,
            mismatch: None,
            before_hole: None,
        }
    }

    /// Sets the limits on the recent transactions that are kept in memory for learners.
    #[must_use]
    pub fn with_history_limits(self, recent_max: HistoryLimits) -> Self {
        Self { recent_max, ..self }
    }

    /// The digest of the tree built so far, for comparison with the digests in transactions.
    #[must_use]
    pub fn digest(&self) -> u64 {
        self.database.digest()
    }

    /// The state built so far. Its tree is empty until the snapshot has been loaded completely.
    #[must_use]
    pub fn database(&self) -> &Database {
        &self.database
    }

    /// Whether a snapshot has been loaded completely, so that the tree is usable even if the log after it is not.
    #[must_use]
    pub fn has_state(&self) -> bool {
        self.has_state
    }

    /// Drops the transactions after a hole in the log, so that the tree is the one that other servers have at its zxid.
    pub fn rewind_to_hole(&mut self) {
        if let Some(database) = self.before_hole.take() {
            self.database = database;
            self.recent.clear();
            self.recent_bytes = 0;
        }
    }

    /// Number of znodes loaded so far. Counts the root once, whereas [`Database::node_count`] counts it twice like
    /// Apache.
    #[must_use]
    pub fn node_count(&self) -> u64 {
        match &self.loading {
            Some((_, loading)) => loading.node_count(),
            None => self.database.node_count().saturating_sub(1),
        }
    }

    /// Returns a loader for the remaining znodes of the snapshot. The first znode must have been received.
    #[must_use]
    pub fn part_loader(&self) -> PartLoader {
        PartLoader(self.database.clone())
    }

    /// Receives the next znodes of the snapshot from a [`PartLoader`].
    ///
    /// # Errors
    /// Fails if no snapshot is being loaded.
    pub fn append_part(&mut self, part: SnapshotPart) -> Result<(), String> {
        let (_, loaded) = self.loading.as_mut().ok_or(NO_SNAPSHOT)?;
        self.database.append_part(loaded, part);
        Ok(())
    }

    /// Completes recovery. The epochs come from the epoch files, and the caller has checked them against the history.
    #[must_use]
    pub fn finish(self, accepted_epoch: Epoch, current_epoch: Epoch) -> Recovery {
        Recovery {
            history_state: HistoryState::Whole,
            vote_after_loss: VoteAfterLoss::Never,
            committed: self.committed,
            timeline: Timeline::default(),
            database: self.database,
            recent: self.recent,
            has_replayed: self.has_replayed,
            has_purge_hold: false,
            accepted_epoch,
            current_epoch,
        }
    }

    /// Completes a snapshot streamed by a leader and returns the database.
    ///
    /// # Errors
    /// Fails if the snapshot lacks the root or `/zookeeper`, or has a duplicate or orphaned node.
    pub fn into_database(mut self) -> Result<Box<Database>, String> {
        if self.loading.is_some() {
            self.end_snapshot(None)?;
        }
        Ok(Box::new(self.database))
    }
}

impl RecoverySink for RecoveryBuilder {
    /// Starts loading the snapshot of `zxid`, and discards everything loaded before.
    fn begin(&mut self, zxid: Zxid) {
        self.database = Database::without_nodes();
        self.recent.clear();
        self.recent_bytes = 0;
        self.expected = None;
        self.has_state = false;
        self.loading = Some((zxid, SnapshotPart::default()));
    }

    fn item(&mut self, item: SnapshotItem) -> Result<(), String> {
        let (_, loaded) = self.loading.as_mut().ok_or(NO_SNAPSHOT)?;
        self.database.load(loaded, item)
    }

    fn nodes(&mut self, records: NodeRecords) -> Result<(), String> {
        let (_, loaded) = self.loading.as_mut().ok_or(NO_SNAPSHOT)?;
        self.database.load_nodes(loaded, records.iter())
    }

    /// # Errors
    /// Fails if the snapshot's nodes do not form a valid tree, or if the tree does not match the snapshot's digest.
    fn end_snapshot(&mut self, digest: Option<(Zxid, u64)>) -> Result<(), String> {
        let (zxid, loading) = self.loading.take().unwrap_or_default();
        self.database.finish_load(loading, zxid)?;
        match digest {
            Some((at, expected)) if at == zxid && at != Zxid::ZERO => {
                let found = self.database.digest();
                if found != expected {
                    return Err(format!(
                        "the tree digest is {found:#x}, the snapshot says {expected:#x}"
                    ));
                }
            }
            // The snapshot is fuzzy: its digest can be checked only once replay has reached the zxid at which the dump
            // ended.
            Some((at, expected)) if at > zxid => self.expected = Some((at, expected)),
            _ => {}
        }
        self.has_state = true;
        Ok(())
    }

    /// # Errors
    /// Fails if the transaction is not newer than the last applied one, or if the resulting tree does not match the
    /// digest that the snapshot recorded for this zxid.
    fn txn(&mut self, txn: Txn, raw: Bytes) -> Result<(), String> {
        let zxid = txn.header.zxid;
        if zxid <= self.database.last_applied() {
            return Err(format!(
                "{zxid} comes after {}",
                self.database.last_applied()
            ));
        }
        if zxid.epoch() == Epoch(0) {
            // Only a standalone server writes in epoch 0, and it commits all that it logs.
            self.committed = zxid;
        } else if zxid.epoch() > self.database.last_applied().epoch() {
            // A leader proposes only after its initial history is committed.
            self.committed = self.database.last_applied();
        }
        if zxid.counter() == 1 && txn.digest.is_some() && self.mismatch.is_none() {
            self.before_hole = Some(self.database.clone());
        }
        self.database.apply(&txn, &mut Vec::new());
        if let Some(logged) = txn.digest {
            self.mismatch = (logged != self.database.digest()).then_some((zxid, logged));
            self.before_hole.take_if(|_| self.mismatch.is_none());
        }
        if let Some((_, expected)) = self.expected.take_if(|(at, _)| zxid == *at) {
            let found = self.database.digest();
            if found != expected {
                return Err(format!(
                    "the tree digest at {zxid} is {found:#x}, the snapshot below says {expected:#x}"
                ));
            }
        }
        self.has_replayed = true;
        let entry = RecentTxn::new(zxid, &raw);
        let (recent, bytes) = (&mut self.recent, &mut self.recent_bytes);
        keep_recent(recent, bytes, entry, self.recent_max);
        Ok(())
    }

    fn end_log(&mut self) -> Result<(), String> {
        // Until the replay has passed the end of a fuzzy snapshot, the tree is ahead of the log.
        match self.mismatch.filter(|_| self.expected.is_none()) {
            Some((zxid, logged)) => Err(format!(
                "the tree does not match the digest {logged:#x} that the log has at {zxid}"
            )),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use zk_wire::snapshot::{BodyParser, Progress};
    use zk_wire::txn::{CreateKind, CreateTxn, TxnBody, TxnHeader};
    use zk_wire::{Acl, SessionId, Xid};

    use super::*;

    #[test]
    fn snapshot_round_trip_preserves_the_database() {
        let mut db = Database::new();
        for (i, path) in (1..).zip(["/a", "/a/b", "/c"]) {
            let header = TxnHeader {
                session: SessionId(5),
                xid: Xid(0),
                zxid: Zxid::from_u64(i),
                time_ms: 9,
            };
            let body = TxnBody::Create(CreateTxn {
                path: path.into(),
                data: Some(Bytes::from_static(b"d")),
                acl: Some(vec![Acl::world(if path == "/a" { 1 } else { 31 })]),
                kind: if path == "/c" {
                    CreateKind::Ephemeral
                } else {
                    CreateKind::Persistent
                },
                parent_cversion: -1,
                create2: false,
            });
            db.apply(
                &Txn {
                    header,
                    body,
                    digest: None,
                },
                &mut Vec::new(),
            );
        }
        let mut buf: BytesMut = db.snapshot().flatten().collect();
        let mut parser = BodyParser::new(1 << 20);
        let mut builder = RecoveryBuilder::new();
        builder.begin(db.last_applied());
        while let Progress::Item(item) = parser.next(&mut buf).unwrap() {
            builder.item(item).unwrap();
        }
        builder
            .end_snapshot(Some((db.last_applied(), db.digest())))
            .unwrap();
        let loaded = builder.into_database().unwrap();
        assert_eq!(loaded.digest(), db.digest());
        assert_eq!(
            loaded.snapshot().collect::<Vec<_>>(),
            db.snapshot().collect::<Vec<_>>()
        );
        assert_eq!(loaded.ephemeral_count(), 1);
        assert_eq!(loaded.approximate_data_bytes(), db.approximate_data_bytes());
    }

    #[test]
    fn fuzzy_snapshot_digest_is_verified_when_replay_reaches_its_zxid() {
        let set = |zxid| Txn {
            header: TxnHeader {
                session: SessionId(5),
                xid: Xid(0),
                zxid: Zxid::from_u64(zxid),
                time_ms: 9,
            },
            body: TxnBody::Create(CreateTxn {
                path: format!("/n{zxid}"),
                data: None,
                acl: Some(vec![Acl::world(31)]),
                kind: CreateKind::Persistent,
                parent_cversion: i32::try_from(zxid).unwrap(),
                create2: false,
            }),
            digest: None,
        };
        let mut db = Database::new();
        db.apply(&set(1), &mut Vec::new());
        let dump = db.snapshot();
        db.apply(&set(2), &mut Vec::new());
        for (announced, holds) in [(db.digest(), true), (db.digest() ^ 1, false)] {
            let mut buf: BytesMut = dump.clone().flatten().collect();
            let mut parser = BodyParser::new(1 << 20);
            let mut builder = RecoveryBuilder::new();
            builder.begin(Zxid::from_u64(1));
            while let Progress::Item(item) = parser.next(&mut buf).unwrap() {
                builder.item(item).unwrap();
            }
            builder
                .end_snapshot(Some((Zxid::from_u64(2), announced)))
                .unwrap();
            assert_eq!(builder.txn(set(2), Bytes::new()).is_ok(), holds);
        }
    }

    #[test]
    fn snapshot_with_missing_orphaned_duplicate_or_invalid_nodes_is_rejected() {
        let node = |path: &str, acl_id| SnapshotItem::Node {
            path: path.into(),
            data: None,
            acl_id,
            stat: Default::default(),
        };
        for (paths, why) in [
            (&["", "/zookeeper", "/a"][..], None),
            (&["", "/a"], Some("\"/zookeeper\" is missing")),
            (&["", "/zookeeper", "/a/b"], Some("\"/a/\" have no parent")),
            (&["/zookeeper"], Some("\"/\" have no parent")),
            (
                &["", "/zookeeper", "/a", "/b", "/a"],
                Some("\"/a\" is there twice"),
            ),
        ] {
            let mut builder = RecoveryBuilder::new();
            builder.begin(Zxid::ZERO);
            for path in paths {
                builder.item(node(path, -1)).unwrap();
            }
            let refused = builder.end_snapshot(None).err();
            let as_expected = refused.as_deref().map(|found| found.contains(why.unwrap()));
            assert_eq!(as_expected, why.map(|_| true), "{paths:?}: {refused:?}");
        }
        let mut builder = RecoveryBuilder::new();
        builder.begin(Zxid::ZERO);
        for (path, acl_id) in [("/a", 5), ("a", -1), ("/a/", -1), ("/", -1)] {
            assert!(builder.item(node(path, acl_id)).is_err(), "{path:?}");
        }
    }
}
