//! The interface between the storage crate, which reads a data directory, and the core, which rebuilds its state from
//! it. Neither crate depends on the other.

use bytes::Bytes;

use crate::ids::Zxid;
use crate::snapshot::{NodeRecords, SnapshotItem};
use crate::txn::Txn;

/// Receives the snapshot and then the logged transactions during recovery. Returning an error marks the data as
/// corrupt.
pub trait RecoverySink {
    /// Starts loading a snapshot. If that snapshot is corrupt, this is called again for an older one, and the sink must
    /// reset its state. Not called for an empty data directory.
    fn begin(&mut self, snapshot_zxid: Zxid);

    /// Receives the next session, ACL or znode of the snapshot.
    ///
    /// # Errors
    /// Fails if the item is invalid. Recovery then tries an older snapshot.
    fn item(&mut self, item: SnapshotItem) -> Result<(), String>;

    /// Receives the next znodes of the snapshot, with the same effect as [`RecoverySink::item`] for each.
    ///
    /// # Errors
    /// Fails if a znode is invalid. A sink may also report that from a later call.
    fn nodes(&mut self, records: NodeRecords) -> Result<(), String> {
        records.items().try_for_each(|item| self.item(item))
    }

    /// Finishes loading the snapshot. `digest` is the zxid and tree digest from the snapshot's trailer, if present.
    ///
    /// # Errors
    /// Fails if the loaded tree is inconsistent. Recovery then tries an older snapshot.
    fn end_snapshot(&mut self, digest: Option<(Zxid, u64)>) -> Result<(), String>;

    /// Receives the next logged transaction after the snapshot, both decoded and as raw bytes.
    ///
    /// # Errors
    /// Fails if the transaction is invalid, which means that the log is corrupt.
    fn txn(&mut self, txn: Txn, raw: Bytes) -> Result<(), String>;

    /// Verifies the state after the last transaction.
    ///
    /// # Errors
    /// Fails if the state contradicts the digests in the log.
    fn end_log(&mut self) -> Result<(), String> {
        Ok(())
    }
}

/// The part of a server's history that is kept outside the data when a leader's snapshot replaces it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SetAside {
    /// The leader has every transaction.
    Nothing,
    /// The leader may lack the transactions that are not known to be committed.
    Tail {
        /// The last zxid that is known to be committed.
        after: Zxid,
    },
    /// The leader may lack committed transactions, so the files that rebuild the whole state are kept.
    State,
}
