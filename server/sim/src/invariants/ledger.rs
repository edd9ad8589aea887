//! The two oracles for disk faults. They identify a write by its content, so they also hold if the history forks.
//!
//! - `acknowledged writes`: every leader has every acknowledged write, as long as a majority of the voters' disks is
//!   intact. With fewer, it has the writes of the intact voters. Only an [`Exception`] suspends this oracle, and only
//!   until all servers agree again.
//! - `last copy`: a write of which one intact copy has survived the faults stays in some file. There is no exception,
//!   because even an accepted loss only sets files aside.

use std::collections::{BTreeMap, BTreeSet};

use zk_core::Database;
use zk_wire::Zxid;

use super::{CheckResult, ensure};

const PREFIX: &str = "/write-";
const DIGITS: usize = 6;

/// A documented reason for which an ensemble may continue without acknowledged writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Exception {
    /// A data directory was replaced by an old copy, including the `quorate.mark` that would reveal the loss.
    OldCopy,
    /// The damage affects only transactions after the last sync of `quorate.mark`, whose unsynced update was lost too.
    MarkWindow,
    /// Empty servers have bootstrapped a new ensemble, and knew of no voter with data.
    Founding,
    /// A server that has lost data may vote, because it mimics Apache or `quorate.voteAfterDataLoss` is set.
    ApacheRule,
    /// An administrator has run `quorate accept-loss`, or has bootstrapped empty voters.
    AcceptedLoss,
    /// An administrator has forced a config.
    ForcedRecovery,
}

/// Returns the path of the znode that write number `write` creates. The number occurs twice in the path, so that
/// corrupted bytes cannot turn it into the path of another write.
pub(crate) fn path_of(write: u32) -> String {
    format!("{PREFIX}{write:0DIGITS$}{write:0DIGITS$}")
}

/// Returns the writes in the content of a log or a snapshot.
pub(crate) fn writes_in(bytes: &[u8]) -> impl Iterator<Item = u32> {
    bytes.windows(PREFIX.len() + 2 * DIGITS).filter_map(|path| {
        let (first, second) = path.strip_prefix(PREFIX.as_bytes())?.split_at(DIGITS);
        str::from_utf8(first)
            .ok()
            .filter(|_| first == second)?
            .parse()
            .ok()
    })
}

/// Returns the writes in a tree.
pub(crate) fn writes_of(database: &Database) -> BTreeSet<u32> {
    writes_in(&database.snapshot().collect::<Vec<_>>().concat()).collect()
}

/// The consequences of the disk faults since all servers last had the same state.
#[derive(Debug, Default)]
struct Incident {
    has_lost_majority: bool,
    is_excepted: bool,
    may_need_person: bool,
}

/// The numbered writes of a disaster run, and the losses that its faults permit.
#[derive(Debug, Default)]
pub(crate) struct Ledger {
    issued: u32,
    /// The number and the zxid of each acknowledged write, in the order of the acknowledgements.
    acknowledged: Vec<(u32, Zxid)>,
    /// For each leader, the number of writes that were acknowledged before its election.
    owed: BTreeMap<u8, usize>,
    /// The acknowledged writes that a leader is allowed to lack, because the injected faults justify their loss.
    forfeited: BTreeSet<u32>,
    /// The writes of which a fault has left no intact copy.
    destroyed: BTreeSet<u32>,
    incident: Option<Incident>,
}

impl Ledger {
    /// Returns the number of a new write.
    pub(crate) fn issue(&mut self) -> u32 {
        self.issued += 1;
        self.issued
    }

    pub(crate) fn acknowledge(&mut self, write: u32, zxid: Zxid) {
        self.acknowledged.push((write, zxid));
    }

    pub(crate) fn is_acknowledged(&self, write: u32) -> bool {
        self.acknowledged.iter().any(|(other, _)| *other == write)
    }

    /// Whether all servers have reached the same state since the last disk fault.
    pub(crate) fn is_settled(&self) -> bool {
        self.incident.is_none()
    }

    /// Whether the injected faults justify that a server is blocked until an administrator acts.
    pub(crate) fn may_need_person(&self) -> bool {
        self.incident
            .as_ref()
            .is_some_and(|incident| incident.may_need_person)
    }

    /// Whether the loss of acknowledged writes is currently tolerated, for one of the reasons in [`Exception`].
    pub(crate) fn is_excepted(&self) -> bool {
        self.incident
            .as_ref()
            .is_some_and(|incident| incident.is_excepted)
    }

    /// Records a disk fault. `copies` are the writes that still have an intact copy. If no majority of the voters is
    /// intact, `electable` holds the writes on the intact voters, and all other writes may be lost.
    pub(crate) fn on_damage(&mut self, copies: &BTreeSet<u32>, electable: Option<&BTreeSet<u32>>) {
        self.incident.get_or_insert_default().has_lost_majority |= electable.is_some();
        self.destroyed
            .extend((1..=self.issued).filter(|write| !copies.contains(write)));
        if let Some(electable) = electable {
            self.forfeit_all_but(electable);
        }
    }

    fn forfeit_all_but(&mut self, kept: &BTreeSet<u32>) {
        self.forfeited
            .extend((1..=self.issued).filter(|write| !kept.contains(write)));
    }

    pub(crate) fn expect_person(&mut self) {
        self.incident.get_or_insert_default().may_need_person = true;
    }

    pub(crate) fn except(&mut self, exception: Exception) {
        let has_lost_majority = self
            .incident
            .as_ref()
            .is_some_and(|i| i.has_lost_majority || i.is_excepted);
        if exception == Exception::Founding && !has_lost_majority {
            return;
        }
        let incident = self.incident.get_or_insert_default();
        (incident.is_excepted, incident.may_need_person) = (true, true);
    }

    pub(crate) fn on_elected(&mut self, sid: u8) {
        self.owed.insert(sid, self.acknowledged.len());
    }

    /// Checks that the `tree` of the new leader `sid` has every write that was acknowledged before its election, except
    /// for tolerated losses.
    pub(crate) fn check_leader(&self, sid: u8, tree: &BTreeSet<u32>) -> CheckResult {
        let owed = self.owed.get(&sid).copied().unwrap_or(0);
        self.check_tree(&format!("leader {sid}"), owed, tree)
    }

    /// Checks that the `tree` on which all servers agree has every acknowledged write, except for tolerated losses.
    /// Afterwards, no earlier [`Exception`] applies.
    pub(crate) fn settle(&mut self, tree: &BTreeSet<u32>) -> CheckResult {
        self.check_tree("the ensemble", usize::MAX, tree)?;
        if self.is_excepted() {
            self.forfeit_all_but(tree);
        }
        self.incident = None;
        // Writes that were allowed to be lost, but have survived, must be kept from now on.
        self.forfeited.retain(|write| !tree.contains(write));
        self.destroyed.retain(|write| !tree.contains(write));
        Ok(())
    }

    fn check_tree(&self, holder: &str, owed: usize, tree: &BTreeSet<u32>) -> CheckResult {
        let mut owed = self.acknowledged.iter().take(owed);
        owed.try_for_each(|(write, zxid)| {
            let holds =
                tree.contains(write) || self.forfeited.contains(write) || self.is_excepted();
            ensure(holds, "acknowledged writes", || {
                format!("{holder} lacks write {write}, which was acknowledged as {zxid}")
            })
        })
    }

    /// Checks that server `sid` loses no acknowledged write by discarding its `tree`, which it does when a leader rejects
    /// its data as belonging to another ensemble.
    pub(crate) fn check_yield(&self, sid: u8, tree: &BTreeSet<u32>) -> CheckResult {
        let has_writes = self
            .acknowledged
            .iter()
            .any(|(write, _)| tree.contains(write));
        ensure(!has_writes, "last copy", || {
            format!("server {sid} gives up acknowledged writes without a person's command")
        })
    }

    /// Checks that every acknowledged write is in `copies`, the writes found in all files of all servers, unless a fault
    /// has destroyed its last copy.
    pub(crate) fn check_files(&self, copies: &BTreeSet<u32>) -> CheckResult {
        self.acknowledged.iter().try_for_each(|(write, zxid)| {
            ensure(copies.contains(write) || self.destroyed.contains(write), "last copy", || {
                format!("no file has write {write}, which was acknowledged as {zxid} and had an intact copy")
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn permitted_data_loss_suspends_the_leader_check_until_servers_agree_but_never_the_file_check()
    {
        let (mut ledger, nothing) = (Ledger::default(), BTreeSet::new());
        let write = ledger.issue();
        ledger.acknowledge(write, Zxid::ZERO);
        let copies = writes_in(path_of(write).as_bytes()).collect();
        ledger.on_damage(&copies, None);
        ledger.on_elected(1);
        ledger.except(Exception::Founding);
        assert!(
            ledger.check_leader(1, &nothing).is_err(),
            "a majority is intact"
        );
        ledger.except(Exception::OldCopy);
        assert!(ledger.check_leader(1, &nothing).is_ok());
        assert!(ledger.check_files(&nothing).is_err());
        ledger.settle(&copies).unwrap();
        assert!(ledger.check_leader(1, &nothing).is_err());
    }
}
