//! Turns the state of a backup into the first state of a new ensemble.
//!
//! Nobody who was connected then is connected still: sessions are closed and their ephemeral nodes removed, so that who
//! held a lock learns that it is gone. The epoch is raised so far that no zxid can come twice.

use std::collections::BTreeSet;

use bytes::Bytes;
use zk_wire::txn::{Txn, TxnBody, TxnHeader};
use zk_wire::{Epoch, SessionId, Xid, Zxid};

use super::{CONFIG_PATH, Database};

/// The epochs between a restored state and everything that was given out before: elections that no backup knows of.
const EPOCH_GAP: u32 = 1 << 16;

/// Java's servers take a zxid for a number with a sign.
const EPOCH_MAX: u32 = i32::MAX.unsigned_abs();

/// The epoch of a state that is restored from a backup whose highest zxid is `highest`; `None` if the epochs are used
/// up.
#[must_use]
pub fn restored_epoch(highest: Zxid) -> Option<Epoch> {
    let epoch = highest.epoch().0.checked_add(EPOCH_GAP)?;
    (epoch <= EPOCH_MAX).then_some(Epoch(epoch))
}

impl Database {
    /// The first transactions of the restored `epoch`: they close all sessions and forget the members.
    #[must_use]
    pub fn restore_txns(&self, epoch: Epoch, time_ms: i64) -> Vec<Txn> {
        let owners = self.ephemerals().map(|(session, _)| session);
        let open = self.sessions().map(|(session, _)| session);
        let open: BTreeSet<SessionId> = open.chain(owners).collect();
        let forget = TxnBody::SetData {
            path: CONFIG_PATH.into(),
            data: Some(Bytes::new()),
            version: -1,
            reconfig: false,
        };
        let close = |session| (session, TxnBody::CloseSession { paths: None });
        let all = open.into_iter().map(close);
        let all = all.chain([(SessionId::NONE, forget)]);
        let txn = |(counter, (session, body))| Txn {
            header: TxnHeader {
                session,
                xid: Xid(0),
                zxid: Zxid::new(epoch, counter),
                time_ms,
            },
            body,
            digest: None,
        };
        (1..).zip(all).map(txn).collect()
    }
}
