//! Rebuilds a database from a snapshot and transactions, and checks it against the digests in the transactions.

use bytes::Bytes;
use zk_core::db::{Database, RecoveryBuilder};
use zk_storage::RecoverySink;
use zk_wire::snapshot::{NodeRecords, SnapshotItem};
use zk_wire::txn::Txn;
use zk_wire::{Epoch, StatPersisted, Zxid};

use crate::error::BackupError;

/// The maximum number of digest mismatches to keep. Further ones add no information.
const MISMATCHES_MAX: usize = 10;

/// Rebuilds a database from a snapshot and a log, comparing the tree's digest with the digest in each transaction.
#[derive(Debug, Default)]
pub struct Replay {
    builder: RecoveryBuilder,
    /// The zxid of the last applied transaction, or the snapshot's zxid if none has been applied.
    last: Zxid,
    /// The last zxid whose changes the snapshot may contain. Apache's snapshots are fuzzy: they can include changes
    /// made after the zxid in their file name.
    fuzzy_until: Zxid,
    /// The zxid of the first replayed state that was no longer fuzzy.
    first_exact: Option<Zxid>,
    /// The zxid, expected digest and actual digest, if the most recent digest comparison failed.
    divergence: Option<(Zxid, u64, u64)>,
    /// The number of transactions replayed.
    pub replayed: u64,
    /// The number of digests compared.
    pub compared: u64,
    /// The first few digest mismatches, as (zxid, digest in the log, digest of the tree).
    pub mismatches: Vec<(Zxid, u64, u64)>,
    /// The timestamp of the last transaction, in milliseconds since the Unix epoch.
    time_ms: Option<i64>,
}

impl Replay {
    /// Returns the number of znodes in the tree built so far.
    #[must_use]
    pub fn node_count(&self) -> u64 {
        self.builder.node_count()
    }

    pub(crate) fn last(&self) -> Zxid {
        self.last
    }

    /// Returns the database built so far.
    #[must_use]
    pub fn database(&self) -> &Database {
        self.builder.database()
    }

    pub(crate) fn first_exact(&self) -> Option<Zxid> {
        self.first_exact
    }

    /// Checks that the state is no longer fuzzy and matches the most recent digest. Earlier mismatches are ignored,
    /// because they have left no trace in a tree whose digest matches now.
    pub(crate) fn check(&self) -> Result<(), BackupError> {
        match self.divergence {
            Some((zxid, expected, found)) => Err(BackupError::DigestMismatch {
                zxid,
                expected,
                found,
            }),
            None if self.first_exact.is_none() => Err(BackupError::Fuzzy {
                last: self.last,
                until: self.fuzzy_until,
            }),
            None => Ok(()),
        }
    }

    /// Returns the database and the time of its last transaction in ms since the Unix epoch (0 if only a snapshot was
    /// read).
    pub(crate) fn finish(self) -> (Database, i64) {
        let built = self.builder.finish(Epoch(0), Epoch(0));
        (built.database, self.time_ms.unwrap_or(0))
    }

    /// A snapshot from before ZooKeeper 3.6 has no digest, so only the zxids of its znodes show how fuzzy it is. Ignores the
    /// znodes under /zookeeper, whose zxids the servers set on their own.
    fn note_node(&mut self, path: &str, stat: &StatPersisted) {
        let newest = Zxid::from_wire(stat.czxid.max(stat.mzxid).max(stat.pzxid).max(0));
        if newest.epoch() == self.last.epoch() && !path.starts_with("/zookeeper") {
            self.fuzzy_until = self.fuzzy_until.max(newest);
        }
    }

    fn note_exact(&mut self) {
        if self.last >= self.fuzzy_until {
            self.first_exact.get_or_insert(self.last);
        }
    }
}

impl RecoverySink for Replay {
    fn begin(&mut self, snapshot_zxid: Zxid) {
        (self.last, self.fuzzy_until) = (snapshot_zxid, snapshot_zxid);
        self.first_exact = None;
        self.builder.begin(snapshot_zxid);
    }

    fn item(&mut self, item: SnapshotItem) -> Result<(), String> {
        if let SnapshotItem::Node { path, stat, .. } = &item {
            self.note_node(path, stat);
        }
        self.builder.item(item)
    }

    fn nodes(&mut self, records: NodeRecords) -> Result<(), String> {
        records
            .iter()
            .for_each(|node| self.note_node(&node.path, &node.stat));
        self.builder.nodes(records)
    }

    fn end_snapshot(&mut self, digest: Option<(Zxid, u64)>) -> Result<(), String> {
        if let Some((zxid, _)) = digest.filter(|(zxid, _)| *zxid != Zxid::ZERO) {
            self.fuzzy_until = zxid;
        }
        self.note_exact();
        self.builder.end_snapshot(digest)
    }

    fn txn(&mut self, txn: Txn, raw: Bytes) -> Result<(), String> {
        let (zxid, expected) = (txn.header.zxid, txn.digest);
        self.time_ms = Some(txn.header.time_ms);
        self.builder.txn(txn, raw)?;
        self.replayed += 1;
        self.last = zxid;
        self.note_exact();
        if let Some(expected) = expected.filter(|_| zxid >= self.fuzzy_until) {
            self.compared += 1;
            let found = self.builder.digest();
            self.divergence = (found != expected).then_some((zxid, expected, found));
            if self.mismatches.len() < MISMATCHES_MAX {
                self.mismatches.extend(self.divergence);
            }
        }
        Ok(())
    }
}
