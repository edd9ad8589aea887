//! Sends the committed history to a learner as DIFF, TRUNC or SNAP (Apache's `LearnerHandler.syncFollower`). Shared by
//! the leader and observer masters.

use zk_wire::quorum::Packet;
use zk_wire::{Sid, Zxid};

use crate::db::LogEntry;
use crate::io::{LinkId, Output, Outputs};
use crate::local::Local;
use crate::local::history::SyncPlan;
use crate::status::{PeerEvent, SyncKind, Synchronization};

/// The parameters for sending the committed history to one learner.
#[derive(Debug)]
pub(super) struct HistorySync<'a> {
    pub(super) link: LinkId,
    /// The last zxid in the learner's log.
    pub(super) last_zxid: Zxid,
    pub(super) plan: SyncPlan,
    /// Transactions read from the log on disk because they are no longer in memory, oldest first.
    pub(super) from_disk: &'a [LogEntry],
    /// The proposals that the learner may have committed early, which continue the committed history for it.
    pub(super) offered: &'a [LogEntry],
}

/// Returns the last zxid that a synchronization sends as committed, given its [`HistorySync::offered`] proposals.
pub(super) fn history_end(offered: &[LogEntry], local: &Local) -> Zxid {
    offered
        .last()
        .map_or_else(|| local.history_last(), LogEntry::zxid)
}

impl HistorySync<'_> {
    /// Queues the DIFF, TRUNC or SNAP and its transactions on the link. Returns the method used and the amount of data.
    pub(super) fn send(&self, local: &Local, out: &mut Outputs) -> Synchronization {
        let link = self.link;
        let mut send = |packet| out.push(Output::ToLink { link, packet });
        let end = history_end(self.offered, local);
        let (mut txns, mut bytes) = (0, 0);
        match self.plan {
            SyncPlan::Diff | SyncPlan::Trunc { .. } => {
                let (first, has) = if let SyncPlan::Trunc { keep } = self.plan {
                    (Packet::Trunc(keep), keep)
                } else {
                    (Packet::Diff(end), self.last_zxid)
                };
                send(first);
                let from_disk = self.from_disk.iter().map(|e| (e.zxid(), e.raw.clone()));
                let recent = local
                    .log
                    .recent()
                    .after(has)
                    .map(|e| (e.zxid(), e.raw.clone()));
                let offered = self.offered.iter().filter(|e| e.zxid() > has);
                let offered = offered.map(|e| (e.zxid(), e.raw.clone()));
                for (zxid, txn) in from_disk.chain(recent).chain(offered) {
                    txns += 1;
                    bytes += txn.len() as u64;
                    send(Packet::Proposal { zxid, txn });
                    send(Packet::Commit(zxid));
                }
            }
            SyncPlan::Snap => {
                let mut state = Box::new(local.database_with_tail());
                for entry in self.offered {
                    state.apply(&entry.txn, &mut Vec::new());
                }
                bytes = state.snapshot_len();
                out.push(Output::SnapshotToLink { link, state });
            }
        }
        let how = match self.plan {
            SyncPlan::Diff if !self.from_disk.is_empty() => "DIFF from the log",
            SyncPlan::Diff => "DIFF",
            SyncPlan::Trunc { .. } => "TRUNC",
            SyncPlan::Snap => "SNAP",
        };
        Synchronization {
            method: how,
            txns,
            bytes,
        }
    }
}

/// Classifies a plan for the metrics of synchronizations in progress. TRUNC counts as DIFF.
pub(super) fn kind(plan: SyncPlan) -> SyncKind {
    match plan {
        SyncPlan::Diff | SyncPlan::Trunc { .. } => SyncKind::Diff,
        SyncPlan::Snap => SyncKind::Snap,
    }
}

/// Emits the event that reports how the learner `sid` is synchronized.
pub(super) fn report(sid: Sid, sync: Synchronization, out: &mut Outputs) {
    out.push(Output::Event(PeerEvent::Synchronized { sid, sync }));
}
