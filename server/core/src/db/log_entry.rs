//! A transaction as it is logged and replicated.

use bytes::Bytes;
use zk_wire::Zxid;
use zk_wire::txn::Txn;

/// A transaction together with its encoded form, which is written to the log and sent to other servers.
#[derive(Debug, Clone)]
pub struct LogEntry {
    /// The decoded transaction.
    pub txn: Txn,
    /// The encoded transaction, byte for byte as the leader produced it.
    pub raw: Bytes,
}

impl LogEntry {
    /// The transaction's id.
    #[must_use]
    pub fn zxid(&self) -> Zxid {
        self.txn.header.zxid
    }
}
