//! Epochs: a server's accepted and current epochs never decrease, and a leader broadcasts only after a quorum has
//! stored its epoch.
//!
//! Zab, phases 1 and 2 (DSN 2011): a follower that acknowledged NEWEPOCH(e) never follows an older epoch, even after a
//! crash. An epoch is established once a quorum has stored it as its current epoch. If an epoch is acknowledged but not
//! stored, a later election can prefer a shorter history.

use std::collections::{BTreeMap, BTreeSet};

use zk_wire::{Epoch, Zxid};

use super::configs::Configs;
use super::{CheckResult, ensure};

const NAME: &str = "epochs";

/// Tracks the durable `acceptedEpoch` and `currentEpoch` of every server.
#[derive(Debug, Default)]
pub(crate) struct Epochs {
    accepted: BTreeMap<u8, Epoch>,
    current: BTreeMap<u8, Epoch>,
}

impl Epochs {
    /// Records a durable `acceptedEpoch` and checks that it did not decrease.
    pub(crate) fn accepted(&mut self, sid: u8, epoch: Epoch) -> CheckResult {
        let before = self.accepted.insert(sid, epoch).unwrap_or_default();
        ensure(before <= epoch, NAME, || {
            format!("server {sid} goes back from accepted epoch {before} to {epoch}")
        })
    }

    /// Records a durable `currentEpoch` and checks that it did not decrease.
    pub(crate) fn current(&mut self, sid: u8, epoch: Epoch) -> CheckResult {
        let before = self.current.insert(sid, epoch).unwrap_or_default();
        ensure(before <= epoch, NAME, || {
            format!("server {sid} goes back from current epoch {before} to {epoch}")
        })
    }

    /// Checks that `currentEpoch` has not decreased in a recovery whose log ends at `end`. An epoch that recovery only
    /// derived from `end` is not recorded: the server never stored or acknowledged it, so it may decrease again with a
    /// truncation.
    pub(crate) fn recovered(&mut self, sid: u8, epoch: Epoch, end: Zxid) -> CheckResult {
        let may_be_derived = epoch == end.epoch() && self.current.get(&sid) < Some(&epoch);
        if may_be_derived {
            Ok(())
        } else {
            self.current(sid, epoch)
        }
    }

    /// Swaps the epochs of two servers whose disks were swapped.
    pub(crate) fn swap_disks(&mut self, a: u8, b: u8) {
        super::swap_servers(&mut self.accepted, a, b);
        super::swap_servers(&mut self.current, a, b);
    }

    /// Drops both epochs of server `sid`, whose disk was wiped or replaced.
    pub(crate) fn forget(&mut self, sid: u8) {
        self.accepted.remove(&sid);
        self.current.remove(&sid);
    }

    /// Checks that a quorum has stored `epoch` when its leader starts to broadcast. Servers in `lost` have lost their
    /// data and are assumed to have stored it.
    pub(crate) fn established(
        &self,
        epoch: Epoch,
        lost: &BTreeSet<u8>,
        configs: &Configs,
    ) -> CheckResult {
        let knowing = self.current.iter().filter(|(_, e)| **e >= epoch);
        let knowing = knowing.map(|(sid, _)| *sid).chain(lost.iter().copied());
        let knowing = knowing.collect();
        ensure(
            configs.is_quorum(Zxid::new(epoch, 0), &knowing),
            NAME,
            || {
                format!(
                    "epoch {epoch} is established, but the current epochs on the disks are {:?}",
                    self.current
                )
            },
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recovered_epoch_may_not_fall_below_the_stored_current_epoch() {
        let mut epochs = Epochs::default();
        epochs.current(1, Epoch(5)).unwrap();
        let results = [6, 5, 4].map(|n| {
            epochs
                .recovered(1, Epoch(n), Zxid::new(Epoch(n), 1))
                .is_ok()
        });
        assert_eq!(results, [true, true, false]);
    }

    #[test]
    fn detects_an_established_epoch_not_stored_by_a_quorum() {
        let (mut epochs, configs) = (Epochs::default(), Configs::new(3));
        epochs.current(1, Epoch(2)).unwrap();
        let lost = BTreeSet::new();
        assert!(epochs.established(Epoch(2), &lost, &configs).is_err());
        epochs.current(3, Epoch(2)).unwrap();
        assert!(epochs.established(Epoch(2), &lost, &configs).is_ok());
    }

    #[test]
    fn detects_a_decreasing_accepted_or_current_epoch() {
        let mut epochs = Epochs::default();
        epochs.accepted(1, Epoch(2)).unwrap();
        assert!(epochs.accepted(1, Epoch(1)).is_err());
        epochs.current(1, Epoch(2)).unwrap();
        assert!(epochs.current(1, Epoch(1)).is_err());
    }
}
