//! The recent committed transactions, and how to synchronize a learner with them.

use std::collections::VecDeque;

use zk_wire::Zxid;

use crate::config::HistoryLimits;
use crate::db::{Recent, keep_recent};

/// Applied transactions, oldest first, without gaps within an epoch.
#[derive(Debug)]
pub(crate) struct History {
    recent: VecDeque<Recent>,
    bytes: usize,
    max: HistoryLimits,
}

/// How a learner is synchronized.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SyncPlan {
    /// It has a prefix of the history: it gets what is after its last transaction.
    Diff,
    /// It has transactions that never were: it cuts its log behind `keep`, and gets what follows there.
    Trunc {
        /// Last zxid to keep.
        keep: Zxid,
    },
    /// Too far behind, or of another history: the whole state.
    Snap,
}

impl History {
    pub(crate) fn new(recent: VecDeque<Recent>, max: HistoryLimits) -> Self {
        let mut history = Self {
            recent: VecDeque::new(),
            bytes: 0,
            max,
        };
        for entry in recent {
            history.push(entry);
        }
        history
    }

    pub(crate) fn push(&mut self, entry: Recent) {
        keep_recent(&mut self.recent, &mut self.bytes, entry, self.max);
    }

    /// Forgets what is behind `to`.
    pub(crate) fn cut(&mut self, to: Zxid) {
        while let Some(last) = self.recent.pop_back_if(|e| e.zxid() > to) {
            self.bytes -= last.memory();
        }
    }

    /// How many are kept.
    pub(crate) fn len(&self) -> u64 {
        self.recent.len() as u64
    }

    /// Forgets all; gives what that was.
    pub(crate) fn take(&mut self) -> VecDeque<Recent> {
        self.bytes = 0;
        std::mem::take(&mut self.recent)
    }

    /// The oldest that is kept.
    pub(crate) fn first(&self) -> Option<Zxid> {
        self.recent.front().map(Recent::zxid)
    }

    /// Whether there is a history here, and it begins after `zxid`.
    pub(crate) fn begins_after(&self, zxid: Zxid) -> bool {
        // #[gamma::skip(relational.gt_to_ge, reason = "a learner at the first entry gets DIFF before this is asked")]
        self.first().is_some_and(|first| first > zxid)
    }

    /// Transactions after `zxid`.
    pub(crate) fn after(&self, zxid: Zxid) -> impl Iterator<Item = &Recent> {
        let from = self.recent.partition_point(|e| e.zxid() <= zxid);
        self.recent.range(from..)
    }

    fn knows(&self, zxid: Zxid) -> bool {
        self.recent
            .binary_search_by_key(&zxid, Recent::zxid)
            .is_ok()
    }

    /// Chooses how to synchronize a learner.
    ///
    /// `learner` is the last zxid that it has logged, committed or not; `applied` is the state of
    /// this server; `cuts_epochs`: whether it can cut its log where another epoch follows, which Apache's cannot.
    /// Zab, synchronization phase; mirrors `LearnerHandler.syncFollower`.
    pub(crate) fn sync_plan(&self, applied: Zxid, learner: Zxid, cuts_epochs: bool) -> SyncPlan {
        if learner == applied {
            return SyncPlan::Diff;
        }
        let (Some(first), Some(last)) = (self.recent.front(), self.recent.back()) else {
            // Nothing but a state: only who has more of the same epoch can be synchronized by less.
            // #[gamma::skip(relational.gt_to_ge, reason = "equality has returned before")]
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
        // A learner at the very start of an epoch has no transaction of it.
        let epoch_start = learner.counter() == 0;
        if learner > max && !epoch_start {
            return SyncPlan::Trunc { keep: max };
        }
        if learner < min || learner > max {
            return SyncPlan::Snap;
        }
        if epoch_start || self.knows(learner) {
            return SyncPlan::Diff;
        }
        // In the range but unknown: the last transactions of a leader that nobody followed. Whatever is committed
        // and older is in the log of this learner, too, or its epoch would not have begun.
        // #[gamma::skip(relational.lt_to_le, reason = "the learner is at no known entry")]
        let older = self.recent.partition_point(|e| e.zxid() < learner);
        let older = older.checked_sub(1).and_then(|at| self.recent.get(at));
        match older.filter(|_| cuts_epochs) {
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
            |&(epoch, counter): &(u32, u32)| Recent::new(Zxid::new(Epoch(epoch), counter), &[]);
        let max = HistoryLimits {
            len: 500,
            bytes: 32 << 20,
        };
        History::new(zxids.iter().map(entry).collect(), max)
    }

    #[test]
    fn large_transactions_push_out_others() {
        let mut h = history(&[(1, 1), (1, 2)]);
        let large = |counter| Recent::new(Zxid::new(Epoch(1), counter), &vec![0; 10 << 20]);
        (3..=9).for_each(|counter| h.push(large(counter)));
        assert_eq!((h.recent.len(), h.bytes >> 20), (3, 30));
        h.cut(Zxid::new(Epoch(1), 8));
        assert_eq!((h.recent.len(), h.bytes >> 20), (2, 20));
        assert_eq!(h.take().len(), 2);
        assert_eq!((h.first(), h.bytes), (None, 0));
    }

    #[test]
    fn plans() {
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
        // The leader has begun epoch 3, and a learner has all of what was before.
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

    /// After a snapshot there is a state, and no transaction yet.
    #[test]
    fn who_has_more_than_a_mere_state_cuts_it_and_who_has_less_gets_the_state() {
        let z = |counter| Zxid::new(Epoch(1), counter);
        let plan = |learner| history(&[]).sync_plan(z(5), learner, true);
        assert_eq!(plan(z(7)), SyncPlan::Trunc { keep: z(5) });
        assert_eq!(plan(z(3)), SyncPlan::Snap);
    }
}
