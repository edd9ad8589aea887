//! Leadership transfer: a leader steps down only when its whole log is committed and durable on the successor, and
//! nothing more is proposed in its epoch afterwards.
//!
//! See docs/internals/safety.md and the OFFER packet of the quorum protocol. An election would repair a premature transfer
//! and cost only the downtime that a transfer is meant to avoid, so the condition is checked directly.

use std::collections::BTreeMap;

use zk_wire::{Epoch, Zxid};

use super::agreement::History;
use super::durability::Durability;
use super::{CheckResult, ensure};

const NAME: &str = "leadership transfer";

/// Tracks the last zxid of each epoch that ended with a leadership transfer.
#[derive(Debug, Default)]
pub(crate) struct Transfers {
    ended: BTreeMap<Epoch, Zxid>,
}

impl Transfers {
    /// Checks that the whole log of `sid`, the leader of `epoch`, is committed and is durable on its successor `to`.
    pub(crate) fn on_transfer(
        &mut self,
        sid: u8,
        to: u8,
        epoch: Epoch,
        history: &History,
        disks: &Durability,
    ) -> CheckResult {
        let end = history.log_end(sid);
        self.ended.insert(epoch, end);
        ensure(history.is_committed(end), NAME, || {
            format!(
                "server {sid} transfers the leadership of epoch {epoch}, but {end} is not committed"
            )
        })?;
        // The leader is not at fault if the successor has lost its disk in the meantime.
        let has_all =
            to == sid || disks.lost().contains(&to) || history.contains(disks.end(to), end);
        ensure(has_all, NAME, || {
            format!(
                "server {sid} transfers the leadership of epoch {epoch} to {to}, which has {} on its disk, not {end}",
                disks.end(to)
            )
        })
    }

    /// Checks that no server appends a transaction beyond the point at which its epoch's leadership was transferred.
    pub(crate) fn appended(&self, sid: u8, zxid: Zxid) -> CheckResult {
        let end = self.ended.get(&zxid.epoch());
        ensure(end.is_none_or(|end| zxid <= *end), NAME, || {
            format!(
                "server {sid} appends {zxid}, but the leadership of that epoch was transferred at {end:?}"
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::invariants::agreement::tests::history;
    use crate::oracle::Oracle;

    fn z(counter: u32) -> Zxid {
        Zxid::new(Epoch(1), counter)
    }

    #[test]
    fn detects_a_transfer_before_all_txns_are_committed_and_durable_on_the_successor() {
        let (mut history, mut disks) = (history(3), Durability::default());
        let pass = |to, history: &History, disks: &Durability| {
            Transfers::default().on_transfer(1, to, Epoch(1), history, disks)
        };
        disks.synced(2, z(3));
        assert!(pass(2, &history, &disks).is_err(), "not committed");
        history.commit(z(3), &mut Oracle::default()).unwrap();
        assert!(pass(2, &history, &disks).is_ok());
        disks.synced(3, z(2));
        assert!(pass(3, &history, &disks).is_err(), "not on its disk");
        disks.disk_lost(3);
        assert!(pass(3, &history, &disks).is_ok());
    }

    #[test]
    fn detects_a_proposal_in_the_old_epoch_after_a_transfer() {
        let (mut history, disks) = (history(2), Durability::default());
        history.commit(z(2), &mut Oracle::default()).unwrap();
        let mut leads = Transfers::default();
        leads.on_transfer(1, 1, Epoch(1), &history, &disks).unwrap();
        assert!(leads.appended(2, z(2)).is_ok());
        assert!(leads.appended(1, z(3)).is_err());
        assert!(leads.appended(1, Zxid::new(Epoch(2), 1)).is_ok());
    }
}
