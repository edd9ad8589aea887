//! Simulates disk faults that no ensemble can mask, in addition to the random faults.
//!
//! Any set of servers loses or damages its disks at once, and they restart in any order. If most voters are emptied,
//! they become an unrelated ensemble at the known addresses. Some runs include a forced recovery.
//!
//! The history may fork and zxids may repeat, so the invariants of a single history do not apply. The clients only
//! create numbered znodes, and `invariants/ledger.rs` looks for those in the trees and files.

use std::collections::BTreeSet;
use std::path::Path;

use zk_wire::{Epoch, Zxid};

use crate::context::ForcedConfig;
use crate::disk_damage::{Detection, is_in_use};
use crate::invariants::ledger::{Exception, writes_in, writes_of};
use crate::invariants::{CheckResult, Violation, ensure};
use crate::queue::Us;
use crate::routing::Trust;
use crate::world::World;

/// Maximum downtime of a server in a disaster. It exceeds the time after which empty servers found an ensemble.
const DOWN_MAX_US: Us = 6_000_000;

/// Time within which all servers must agree after the faults, including the administrator's commands.
const SETTLE_MAX_US: Us = 30_000_000;

impl World {
    /// Damages the disks of a random set of servers, and restarts some of the others.
    pub(crate) fn disaster(&mut self) -> CheckResult {
        let dice = &mut self.cx.disk_dice;
        // Let most disasters end before the next one, because the data loss that one permits would hide a bug in the other.
        if !self.cx.checks.ledger.is_settled() && dice.percent(75) {
            return Ok(());
        }
        if dice.percent(5) {
            return self.force_recovery();
        }
        let (empties, percent) = (dice.percent(40), dice.between(40, 90));
        for sid in self.sids() {
            if self.cx.disk_dice.percent(percent) {
                self.damage_disk(sid, DOWN_MAX_US, empties)?;
            } else if self.cx.disk_dice.percent(40) {
                let down_us = self.cx.disk_dice.between(10_000, DOWN_MAX_US);
                self.stop_randomly(sid, down_us)?;
            }
        }
        Ok(())
    }

    /// Restarts all servers with a config in which the intact voter with the shortest history is the only one.
    fn force_recovery(&mut self) -> CheckResult {
        if self.cx.forced.is_some() || self.cx.has_apache_member() {
            return Ok(());
        }
        for sid in self.sids() {
            let down_us = self.cx.disk_dice.log_uniform(10_000, DOWN_MAX_US);
            self.stop_randomly(sid, down_us)?;
        }
        let durability = &self.cx.checks.durability;
        let intact = self
            .cx
            .voters()
            .into_iter()
            .filter(|sid| durability.is_intact(*sid));
        let Some(survivor) = intact.min_by_key(|sid| durability.end(*sid)) else {
            return Ok(());
        };
        let epoch = Epoch(durability.end(survivor).epoch().0 + Epoch::RECOVERY_GAP);
        let (cx, version) = (&mut self.cx, Zxid::new(epoch, 0).to_wire());
        cx.forced = Some(ForcedConfig { survivor, version });
        // The forced config lists no other server.
        cx.routing.trust = Trust::Secret;
        cx.trace
            .record(cx.q.now(), "force", u64::from(survivor), &[], String::new);
        cx.checks.counts.forced_recoveries += 1;
        cx.checks.ledger.except(Exception::ForcedRecovery);
        Ok(())
    }

    /// Returns the writes that are durable in the files that `selects` accepts, on the disks of `sids`.
    fn durable_writes(&self, sids: &[u8], selects: impl Fn(&Path) -> bool) -> BTreeSet<u32> {
        let mut writes = BTreeSet::new();
        for server in sids.iter().filter_map(|sid| self.servers.get(sid)) {
            let disk = server.fs.copy();
            disk.lose_power_keeping(|_| false);
            for (_, bytes) in disk.all().iter().filter(|(path, _)| selects(path)) {
                writes.extend(writes_in(bytes));
            }
        }
        writes
    }

    /// Checks that each acknowledged write is still in some file, unless a fault has hit its last intact copy.
    pub(crate) fn check_copies(&self) -> CheckResult {
        if !self.cx.checks.may_fork {
            return Ok(());
        }
        self.cx
            .checks
            .ledger
            .check_files(&self.durable_writes(&self.sids(), |_| true))
    }

    /// Records that an administrator has deleted disks, and with them any write that no other disk has.
    pub(crate) fn forgive_destroyed_copies(&mut self) {
        let sids: Vec<u8> = self.servers.keys().copied().collect();
        let copies = self.durable_writes(&sids, |_| true);
        self.cx.checks.ledger.on_damage(&copies, None);
    }

    /// Works out which acknowledged writes may legitimately be lost now that the disk of server `sid` is damaged, and
    /// tells the checkers.
    pub(crate) fn assess_damage(&mut self, sid: u8, detection: Detection) {
        let (durability, voters) = (&self.cx.checks.durability, self.cx.voters());
        let end_of = |sids: &[u8]| sids.iter().map(|sid| durability.end(*sid)).max();
        let is_final = |path: &Path| path.extension().is_none_or(|ending| ending != "tmp");
        let mut intact = self.sids();
        intact.retain(|sid| durability.is_intact(*sid));
        // Copies on Apache members do not count as safe, because such a member lets any leader overwrite its data.
        let mut keepers = intact.clone();
        keepers.retain(|sid| !self.cx.params.like_apache.contains(sid));
        let copies = self.durable_writes(&keepers, is_final);
        intact.retain(|sid| voters.contains(sid));
        let has_majority = intact.len() * 2 > voters.len();
        let electable = (!has_majority)
            .then(|| self.durable_writes(&intact, |path| is_final(path) && is_in_use(path)));
        let has_apache = self.cx.has_apache_member();
        let is_behind = end_of(&intact) < end_of(&self.sids());

        let (params, checks) = (&self.cx.params, &mut self.cx.checks);
        checks.ledger.on_damage(&copies, electable.as_ref());
        if !has_majority && (is_behind || !params.storage.policy.db_autocreate) {
            checks.ledger.expect_person();
        }

        if params.storage.policy.vote_after_data_loss || has_apache && !has_majority {
            checks.ledger.except(Exception::ApacheRule);
        }
        match detection {
            Detection::Complete => {}
            Detection::UpToSyncedMark => checks.damage.lose_unsynced(sid),
            Detection::Impossible => checks.ledger.except(Exception::OldCopy),
        }
    }

    /// If all servers serve the same state, stops tolerating data loss from past faults. Returns whether they do.
    pub(crate) fn settle(&mut self) -> Result<bool, Violation> {
        let peers = self
            .servers
            .values()
            .filter_map(|server| Some(&server.process.as_ref()?.peer));
        let serving = peers
            .clone()
            .map(zk_core::Peer::status)
            .filter(|status| status.serving);
        let states: Vec<_> = serving
            .map(|s| (s.epoch, s.zxid_applied, s.digest))
            .collect();
        let agreeing = states.iter().filter(|state| Some(*state) == states.first());
        if agreeing.count() < self.servers.len() {
            return Ok(false);
        }
        let cx = &mut self.cx;
        cx.trace.record(cx.q.now(), "settled", 0, &[], String::new);
        let tree = peers.take(1).flat_map(|peer| writes_of(peer.database()));
        cx.checks.ledger.settle(&tree.collect())?;
        Ok(true)
    }

    /// Ends a disaster run, after its faults: writes must succeed again, and all servers must agree.
    pub(crate) fn outlast_disasters(&mut self) -> CheckResult {
        let (end, writes) = (
            self.cx.q.now() + SETTLE_MAX_US,
            self.cx.checks.counts.writes,
        );
        while !(self.writers.is_empty() && self.settle()?) {
            self.run_for(100_000)?;
            if self.cx.checks.counts.writes > writes + 10 {
                self.writers.clear();
            }
            // Do not require agreement after a tolerated data loss if a server mimics Apache, which cannot detect a
            // forked history.
            if self.cx.q.now() >= end
                && self.cx.has_apache_member()
                && self.cx.checks.ledger.is_excepted()
            {
                break;
            }
            ensure(self.cx.q.now() < end, "liveness", || {
                format!(
                    "the servers do not agree after a disaster: {}",
                    self.describe()
                )
            })?;
        }
        self.check_copies()
    }
}
