//! Simulates two ensembles with the same server ids, whose servers swap addresses while their names are stale. A stranger
//! runs with a copy of the first ensemble's configuration. Two oracles apply:
//!
//! - `own ensemble`: no write of one ensemble reaches the other, and none reaches the stranger.
//! - `liveness`: a server's new address keeps no quorum from a leader, and all members serve once the names are current.

use std::collections::BTreeSet;

use zk_core::Status;
use zk_storage::mem_fs::MemFs;

use crate::invariants::ledger::{Exception, writes_of};
use crate::invariants::{CheckResult, ensure};
use crate::parameters::{ENSEMBLE_LEN, STRANGER};
use crate::queue::Us;
use crate::routing::StaleName;
use crate::server::disk::Crash;
use crate::world::World;

/// The longest time for which a name resolves to an old address.
const STALE_MAX_US: Us = 9_000_000;

/// Time within which a quorum has a leader. It is far shorter than a stale record may last.
const FAILOVER_MAX_US: Us = 2_500_000;

const CHECK_INTERVAL_US: Us = 100_000;

/// The machines with the server id `id`: one of each ensemble.
fn namesakes(id: u8) -> [u8; 2] {
    [id, id + ENSEMBLE_LEN]
}

impl World {
    pub(crate) fn run_neighbours(&mut self) -> CheckResult {
        // The ledger has the writes of both ensembles, so no leader has them all.
        self.cx.checks.ledger.except(Exception::ForcedRecovery);
        for id in 1..=ENSEMBLE_LEN {
            if self.operation_dice.percent(30) {
                self.swap_addresses(id);
            }
        }
        self.outlast_stale_names()?;
        for _ in 0..self.operation_dice.between(1, 3) {
            let ids = (1..=ENSEMBLE_LEN).filter(|_| self.operation_dice.percent(45));
            let ids: Vec<u8> = ids.collect();
            ids.iter().for_each(|id| self.swap_addresses(*id));
            self.restart_namesakes(&ids);
            if let [id] = ids.as_slice() {
                self.lose_leader_beside(*id)?;
            }
            self.outlast_stale_names()?;
        }
        Ok(())
    }

    /// Makes the name of the server `id` lead to the other ensemble's server with that id, for a while.
    fn swap_addresses(&mut self, id: u8) {
        let [ours, theirs] = namesakes(id);
        for machine in 1..=STRANGER {
            let stale = StaleName {
                until: self.cx.q.now() + self.operation_dice.between(0, STALE_MAX_US),
                machine: Some(if self.cx.is_neighbour(machine) {
                    ours
                } else {
                    theirs
                }),
            };
            self.cx.routing.stale_names.insert((machine, id), stale);
        }
    }

    /// Restarts the servers `ids` of both ensembles. Observers and one voter may return with an empty disk.
    fn restart_namesakes(&mut self, ids: &[u8]) {
        for (nth, id) in ids.iter().enumerate() {
            for machine in namesakes(*id) {
                let downtime_us = self.operation_dice.between(20_000, 300_000);
                self.crash(machine, Crash::Process, Some(downtime_us));
                if (nth == 0 || *id == ENSEMBLE_LEN) && self.operation_dice.percent(50) {
                    self.empty_disk(machine);
                }
            }
        }
    }

    fn empty_disk(&mut self, machine: u8) {
        if let Some(server) = self.servers.get_mut(&machine) {
            server.fs = MemFs::default();
        }
        self.cx.checks.on_disk_damaged(machine);
        self.cx.checks.epochs.forget(machine);
    }

    /// Waits until the voters of the first ensemble serve again, and then stops its leader. The others must elect one while
    /// the name of `moved` may still be stale.
    fn lose_leader_beside(&mut self, moved: u8) -> CheckResult {
        let voters = [1, 2, 3];
        self.await_serving(&voters, 2 * FAILOVER_MAX_US)?;
        let leader = self.status_of(1).and_then(|status| status.leader);
        let (lost, others): (Vec<u8>, Vec<u8>) =
            (voters.into_iter()).partition(|sid| leader.is_some_and(|l| l.0 == i64::from(*sid)));
        for sid in lost.into_iter().filter(|sid| *sid != moved) {
            self.crash(
                sid,
                Crash::Process,
                Some(FAILOVER_MAX_US + CHECK_INTERVAL_US),
            );
        }
        self.run_for(CHECK_INTERVAL_US)?;
        self.await_serving(&others, FAILOVER_MAX_US)
    }

    /// Runs until all names are current and all members serve.
    fn outlast_stale_names(&mut self) -> CheckResult {
        let stale = self.cx.routing.stale_names.values();
        let current_at = stale.map(|name| name.until).max().unwrap_or(0);
        while self.cx.q.now() < current_at {
            self.run_checked()?;
        }
        let members: Vec<u8> = (1..STRANGER).collect();
        self.await_serving(&members, 4 * FAILOVER_MAX_US)
    }

    fn status_of(&self, machine: u8) -> Option<Status> {
        Some(self.servers.get(&machine)?.process.as_ref()?.peer.status())
    }

    fn await_serving(&mut self, machines: &[u8], limit_us: Us) -> CheckResult {
        let end = self.cx.q.now() + limit_us;
        loop {
            self.run_checked()?;
            let serves = |machine: &u8| self.status_of(*machine).is_some_and(|s| s.serving);
            if machines.iter().all(serves) {
                return Ok(());
            }
            ensure(self.cx.q.now() < end, "liveness", || {
                format!("not all of {machines:?} serve: {}", self.describe())
            })?;
        }
    }

    /// Runs for one interval, and checks that each write and each lineage is in only one ensemble.
    fn run_checked(&mut self) -> CheckResult {
        self.run_for(CHECK_INTERVAL_US)?;
        let contents = |machines: std::ops::RangeInclusive<u8>| {
            let processes = machines.filter_map(|sid| self.servers.get(&sid)?.process.as_ref());
            let (mut writes, mut lineages) = (BTreeSet::new(), BTreeSet::new());
            for process in processes {
                writes.extend(writes_of(process.peer.database()));
                lineages.extend(process.peer.status().lineage.map(|claim| claim.id));
            }
            (writes, lineages)
        };
        let (ours, theirs) = (
            contents(1..=ENSEMBLE_LEN),
            contents(ENSEMBLE_LEN + 1..=STRANGER - 1),
        );
        let are_apart = ours.0.is_disjoint(&theirs.0) && ours.1.is_disjoint(&theirs.1);
        ensure(are_apart, "own ensemble", || {
            format!("the ensembles share a history: {}", self.describe())
        })?;
        ensure(
            contents(STRANGER..=STRANGER) == Default::default(),
            "own ensemble",
            || format!("the stranger has data: {}", self.describe()),
        )
    }
}
