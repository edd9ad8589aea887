//! Decides whether the logs hold every transaction after a zxid, for `inspect log --after`. Does no I/O.

use std::collections::BTreeSet;

use zk_storage::inspect::follows;
use zk_wire::Zxid;

/// The evidence that no transaction after a zxid was purged or replaced by a snapshot. The caller finds gaps inside the log.
#[derive(Debug)]
pub(super) struct Coverage {
    after: Zxid,
    /// The newest snapshot or logged transaction up to `after`.
    previous: Option<Zxid>,
    /// The first logged transaction after `after`.
    first: Option<Zxid>,
    /// The later snapshots whose last transaction has not been seen in the log.
    unlogged: BTreeSet<Zxid>,
}

impl Coverage {
    pub(super) fn new(after: Zxid, snapshots: impl IntoIterator<Item = Zxid>) -> Self {
        let (unlogged, earlier): (BTreeSet<_>, _) = snapshots.into_iter().partition(|z| *z > after);
        Self {
            after,
            previous: earlier.last().copied(),
            first: None,
            unlogged,
        }
    }

    /// Records the next transaction of the log, and returns whether it is one of the later ones.
    pub(super) fn record(&mut self, zxid: Zxid) -> bool {
        if zxid <= self.after {
            self.previous = self.previous.max(Some(zxid));
            return false;
        }
        self.first.get_or_insert(zxid);
        self.unlogged.remove(&zxid);
        true
    }

    /// Returns a message for the user, unless the recorded transactions are proven to be all later ones.
    pub(super) fn problem(&self) -> Option<String> {
        let after = self.after;
        // A log that resumes in a later epoch does not show where the epoch of `after` ended.
        let is_anchored = self
            .previous
            .is_some_and(|previous| previous == after || after.counter() == 0);
        let until = match self.first {
            Some(first) if after.next() == Some(first) => None,
            Some(first) if is_anchored && follows(after, first) => None,
            first => first,
        };
        match until.or(self.unlogged.first().copied()) {
            Some(until) => Some(format!(
                "the logs do not reach back to {after}: transactions between it and {until} may be missing from the \
                 output. Try another server or a backup"
            )),
            None if self.previous.or(self.first).is_none() => Some(format!(
                "the logs do not reach back to {after}: they have no transaction"
            )),
            None if self.first.is_none() && !is_anchored => Some(format!(
                "the logs end before {after}; check the zxid, which is hexadecimal, and the directory"
            )),
            None => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_complete(after: u64, snapshots: &[u64], log: &[u64]) -> bool {
        let snapshots = snapshots.iter().copied().map(Zxid::from_u64);
        let mut coverage = Coverage::new(Zxid::from_u64(after), snapshots);
        for zxid in log {
            assert_eq!(coverage.record(Zxid::from_u64(*zxid)), *zxid > after);
        }
        coverage.problem().is_none()
    }

    #[test]
    fn log_spanning_epoch_change_is_complete_only_if_last_zxid_of_old_epoch_is_in_log_or_snapshot()
    {
        let (end, next) = (0x1_0000_0007, 0x3_0000_0001);
        assert!(is_complete(end, &[], &[end, next]));
        assert!(is_complete(end, &[end], &[next]));
        assert!(is_complete(0x2_0000_0000, &[], &[end, next]));
        assert!(!is_complete(end, &[], &[next]));
        assert!(!is_complete(end, &[0], &[next]));
        assert!(!is_complete(end, &[end], &[next + 1]));
    }

    #[test]
    fn coverage_is_incomplete_if_leader_snapshot_skips_logged_transactions() {
        assert!(is_complete(5, &[7], &[6, 7, 8]));
        assert!(!is_complete(5, &[0, 9], &[5, 6, 0x2_0000_0001]));
        assert!(!is_complete(5, &[0, 9], &[4, 5]));
        assert!(is_complete(5, &[0], &[4, 5]));
        assert!(!is_complete(5, &[], &[]));
        assert!(!is_complete(6, &[0], &[4, 5]));
    }
}
