//! The recent transactions kept in memory, and the choice between DIFF, TRUNC and SNAP for a learner.

use std::collections::VecDeque;

use bytes::BytesMut;
use zk_wire::Zxid;

use crate::config::HistoryLimits;
use crate::db::{LogEntry, RecentTxn, keep_recent};

/// The most recent transactions, including any uncommitted tail. Oldest first, without gaps within an epoch.
#[derive(Debug)]
pub(crate) struct History {
    recent: VecDeque<RecentTxn>,
    bytes: usize,
    max: HistoryLimits,
    /// The unused rest of the memory block that holds the newest small transactions.
    block: BytesMut,
}

/// The method by which a learner is synchronized with the leader's history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SyncPlan {
    /// The learner has a prefix of the history and receives the transactions after it.
    Diff,
    /// The learner has transactions that were never committed. It truncates its log after `keep` and receives the rest.
    Trunc {
        /// Last zxid to keep.
        keep: Zxid,
    },
    /// The learner is too far behind or has a different history, and receives a snapshot.
    Snap,
}

impl History {
    pub(super) fn new(recent: VecDeque<RecentTxn>, max: HistoryLimits) -> Self {
        let mut history = Self {
            recent: VecDeque::new(),
            bytes: 0,
            max,
            block: BytesMut::new(),
        };
        for entry in recent {
            history.push(entry);
        }
        history
    }

    /// Checks the ends of the history, which a log that ends at `last` must include. `push` checks each entry.
    pub(super) fn check_invariants(&self, last: Zxid) {
        let newest = self.recent.back().map(RecentTxn::zxid);
        assert!(
            newest <= Some(last),
            "{newest:?} is in memory, beyond the log's end {last}"
        );
        assert_eq!(
            self.recent.is_empty(),
            self.bytes == 0,
            "the size of the recent transactions is miscounted"
        );
        assert!(
            self.recent.len() <= 1
                || self.recent.len() <= self.max.len && self.bytes <= self.max.bytes,
            "the recent transactions exceed their limits"
        );
    }

    /// Appends a copy of a transaction, and evicts the oldest ones that exceed the limits.
    pub(super) fn record(&mut self, entry: &LogEntry) {
        let entry = RecentTxn::in_block(entry.zxid(), &entry.raw, &mut self.block);
        self.push(entry);
    }

    fn push(&mut self, entry: RecentTxn) {
        let (zxid, previous) = (entry.zxid(), self.recent.back().map(RecentTxn::zxid));
        debug_assert!(previous < Some(zxid), "{zxid} follows {previous:?}");
        keep_recent(&mut self.recent, &mut self.bytes, entry, self.max);
    }

    /// Removes the transactions after `to`.
    pub(super) fn truncate(&mut self, to: Zxid) {
        while let Some(last) = self.recent.pop_back_if(|e| e.zxid() > to) {
            self.bytes -= last.memory();
        }
    }

    /// Number of transactions kept in memory.
    pub(crate) fn len(&self) -> u64 {
        self.recent.len() as u64
    }

    /// Removes and returns all transactions.
    pub(super) fn take(&mut self) -> VecDeque<RecentTxn> {
        self.bytes = 0;
        std::mem::take(&mut self.recent)
    }

    /// The zxid of the oldest transaction kept in memory.
    pub(crate) fn first(&self) -> Option<Zxid> {
        self.recent.front().map(RecentTxn::zxid)
    }

    /// Whether the oldest transaction in memory is newer than `zxid`; false if there is none.
    pub(crate) fn begins_after(&self, zxid: Zxid) -> bool {
        // #[gamma::skip(relational.gt_to_ge, reason = "a learner at the first entry gets a DIFF before this check")]
        self.first().is_some_and(|first| first > zxid)
    }

    /// Transactions after `zxid`.
    pub(crate) fn after(&self, zxid: Zxid) -> impl Iterator<Item = &RecentTxn> {
        let from = self.recent.partition_point(|e| e.zxid() <= zxid);
        self.recent.range(from..)
    }

    fn contains(&self, zxid: Zxid) -> bool {
        self.recent
            .binary_search_by_key(&zxid, RecentTxn::zxid)
            .is_ok()
    }

    /// Chooses DIFF, TRUNC or SNAP to synchronize a learner.
    ///
    /// `learner` is the last zxid that the learner has logged, committed or not, and `applied` is the zxid of this
    /// server's state. `truncates_across_epochs` says whether the learner can truncate its log and continue with a
    /// later epoch, which an Apache server cannot. Zab, synchronization phase; mirrors `LearnerHandler.syncFollower`.
    pub(crate) fn sync_plan(
        &self,
        applied: Zxid,
        learner: Zxid,
        truncates_across_epochs: bool,
    ) -> SyncPlan {
        if learner == applied {
            return SyncPlan::Diff;
        }
        let (Some(first), Some(last)) = (self.recent.front(), self.recent.back()) else {
            // With no transactions in memory, only a learner that is ahead within the same epoch can avoid a snapshot.
            // #[gamma::skip(relational.gt_to_ge, reason = "equal zxids return earlier")]
            return if learner > applied
                && learner.epoch() == applied.epoch()
                && applied != Zxid::ZERO
            {
                SyncPlan::Trunc { keep: applied }
            } else {
                SyncPlan::Snap
            };
        };
        let (min, max) = (first.zxid(), last.zxid());
        // A zxid with counter 0 marks the start of an epoch: the learner has no transaction of that epoch.
        let epoch_start = learner.counter() == 0;
        if learner > max && !epoch_start {
            return SyncPlan::Trunc { keep: max };
        }
        if learner < min || learner > max {
            return SyncPlan::Snap;
        }
        if epoch_start || self.contains(learner) {
            return SyncPlan::Diff;
        }
        // The learner's last zxid lies between the oldest and newest transaction in memory, but is none of them. So it
        // is an uncommitted proposal of an old leader. The learner also has all older committed transactions, or that
        // leader's epoch could not have begun.
        // #[gamma::skip(relational.lt_to_le, reason = "no entry has the learner's zxid here")]
        let older = self.recent.partition_point(|e| e.zxid() < learner);
        let older = older.checked_sub(1).and_then(|at| self.recent.get(at));
        match older.filter(|_| truncates_across_epochs) {
            Some(keep) => SyncPlan::Trunc { keep: keep.zxid() },
            None => SyncPlan::Snap,
        }
    }
}

#[cfg(test)]
mod tests {
    use zk_wire::Epoch;

    use super::*;

    fn history(zxids: &[(u32, u32)]) -> History {
        let entry =
            |&(epoch, counter): &(u32, u32)| RecentTxn::new(Zxid::new(Epoch(epoch), counter), &[]);
        let max = HistoryLimits {
            concurrent_snapshots: 1,
            len: 500,
            bytes: 32 << 20,
        };
        History::new(zxids.iter().map(entry).collect(), max)
    }

    #[test]
    fn large_txns_evict_the_oldest_from_the_in_memory_history() {
        let mut h = history(&[(1, 1), (1, 2)]);
        let large = |counter| RecentTxn::new(Zxid::new(Epoch(1), counter), &vec![0; 10 << 20]);
        (3..=9).for_each(|counter| h.push(large(counter)));
        assert_eq!((h.recent.len(), h.bytes >> 20), (3, 30));
        h.truncate(Zxid::new(Epoch(1), 8));
        assert_eq!((h.recent.len(), h.bytes >> 20), (2, 20));
        assert_eq!(h.take().len(), 2);
        assert_eq!((h.first(), h.bytes), (None, 0));
    }

    #[test]
    fn sync_plan_selects_diff_trunc_or_snap_from_the_learners_last_zxid() {
        let z = |epoch, counter| Zxid::new(Epoch(epoch), counter);
        let h = history(&[(1, 3), (1, 4), (1, 5), (2, 1), (2, 2)]);
        let plan = |learner| h.sync_plan(z(2, 2), learner, false);
        assert_eq!(plan(z(2, 2)), SyncPlan::Diff);
        assert_eq!(plan(z(1, 4)), SyncPlan::Diff);
        assert_eq!(plan(z(2, 0)), SyncPlan::Diff);
        assert_eq!(plan(z(2, 9)), SyncPlan::Trunc { keep: z(2, 2) });
        assert_eq!(plan(z(3, 7)), SyncPlan::Trunc { keep: z(2, 2) });
        let tail = |cuts_epochs| h.sync_plan(z(2, 2), z(1, 9), cuts_epochs);
        assert_eq!(tail(true), SyncPlan::Trunc { keep: z(1, 5) });
        assert_eq!(tail(false), SyncPlan::Snap);
        assert_eq!(plan(z(1, 2)), SyncPlan::Snap);
        assert_eq!(plan(z(3, 0)), SyncPlan::Snap);
        assert_eq!(plan(Zxid::ZERO), SyncPlan::Snap);
        // The leader has begun epoch 3, and the learner has every earlier transaction.
        assert_eq!(h.sync_plan(z(3, 0), z(2, 2), false), SyncPlan::Diff);
        assert_eq!(h.after(z(1, 5)).count(), 2);
        assert_eq!(
            history(&[]).sync_plan(Zxid::ZERO, Zxid::ZERO, true),
            SyncPlan::Diff
        );
        assert_eq!(
            history(&[]).sync_plan(z(1, 0), Zxid::ZERO, true),
            SyncPlan::Snap
        );
        assert_eq!(
            history(&[]).sync_plan(Zxid::ZERO, z(1, 4), true),
            SyncPlan::Snap
        );
    }

    /// After loading a snapshot, a server has a state but no transactions in memory.
    #[test]
    fn empty_history_plans_trunc_for_a_learner_ahead_and_snap_for_one_behind() {
        let z = |counter| Zxid::new(Epoch(1), counter);
        let plan = |learner| history(&[]).sync_plan(z(5), learner, true);
        assert_eq!(plan(z(7)), SyncPlan::Trunc { keep: z(5) });
        assert_eq!(plan(z(3)), SyncPlan::Snap);
    }
}
