//! Builds a state from a snapshot and transactions, and compares their digests.

use bytes::Bytes;
use zk_core::db::{Database, RecoveryBuilder};
use zk_storage::RecoverySink;
use zk_wire::snapshot::SnapshotItem;
use zk_wire::txn::Txn;
use zk_wire::{Epoch, Zxid};

use crate::error::BackupError;

/// Mismatches that are kept; more of them say nothing new.
const MISMATCHES_MAX: usize = 10;

/// Builds a state and compares the digests that transactions carry.
#[derive(Debug, Default)]
pub struct Replay {
    builder: RecoveryBuilder,
    /// The last transaction, or the snapshot's name.
    last: Zxid,
    /// The last transaction that the snapshot may contain. Apache's snapshots are fuzzy: they have some after their name.
    fuzzy_until: Zxid,
    /// The first state that was not fuzzy.
    first_exact: Option<Zxid>,
    /// The mismatch at the last digest, if there was one.
    divergence: Option<(Zxid, u64, u64)>,
    /// Transactions that were read.
    pub replayed: u64,
    /// Digests that were compared.
    pub compared: u64,
    /// The first wrong ones: where, in the log, of the tree.
    pub mismatches: Vec<(Zxid, u64, u64)>,
    /// Time of the last transaction, ms since 1970.
    time_ms: Option<i64>,
}

impl Replay {
    /// How many nodes there are.
    #[must_use]
    pub fn node_count(&self) -> u64 {
        self.builder.node_count()
    }

    pub(crate) fn last(&self) -> Zxid {
        self.last
    }

    pub(crate) fn first_exact(&self) -> Option<Zxid> {
        self.first_exact
    }

    /// Checks that the state is that after its last transaction, and that it matches the last digest. An earlier
    /// mismatch has no effect on it then.
    pub(crate) fn check(&self) -> Result<(), BackupError> {
        match self.divergence {
            Some((zxid, expected, found)) => Err(BackupError::Digest {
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

    /// The state, and the time of its last transaction in ms since 1970; 0 if only a snapshot was read.
    pub(crate) fn finish(self) -> (Database, i64) {
        let built = self.builder.finish(Epoch(0), Epoch(0));
        (built.database, self.time_ms.unwrap_or(0))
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
        // Without a digest, as before ZooKeeper 3.6, only the nodes show how far a snapshot reaches. Servers set the zxids
        // below /zookeeper by themselves.
        if let SnapshotItem::Node { path, stat, .. } = &item {
            let newest = Zxid::from_wire(stat.czxid.max(stat.mzxid).max(stat.pzxid).max(0));
            if newest.epoch() == self.last.epoch() && !path.starts_with("/zookeeper") {
                self.fuzzy_until = self.fuzzy_until.max(newest);
            }
        }
        self.builder.item(item)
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
