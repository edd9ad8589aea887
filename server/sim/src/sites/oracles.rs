//! The invariants of a multi-site run. A side is a group of servers with its own quorum, as a forced recovery creates.
//!
//! - `one side`: two connected leaders whose data comes from the same original ensemble do not both keep serving.
//! - `silent sites`: a site that starts while it is cut off does not serve without a person's command.
//! - `kept writes`: a server discards an acknowledged write only after an administrator's command for that server.
//! - `live side`: a site that was abandoned, restored or removed does not stop a side that serves.

use std::collections::{BTreeMap, BTreeSet};

use zk_core::Status;
use zk_wire::Epoch;

use super::{SETTLE_US, Sites, site_of, voters_of};
use crate::invariants::ledger::writes_of;
use crate::invariants::{CheckResult, ensure};
use crate::queue::Us;

/// The writes that a server's tree contained when it was last inspected.
#[derive(Debug)]
struct Holding {
    /// The server's incarnation (process start count) and serving epoch at the last inspection. The tree is read again only when
    /// either changes.
    seen: (u64, Option<Epoch>),
    /// The numbers of the writes in the tree. `None` after an administrator's command that lets the server discard its data.
    writes: Option<BTreeSet<u32>>,
}

#[derive(Debug, Default)]
pub(super) struct Oracles {
    /// For each pair of connected leaders of the same ensemble, the time since which both have been serving.
    rivals: BTreeMap<(u8, u8), Us>,
    holdings: BTreeMap<u8, Holding>,
    /// A leader that must keep serving until the next disaster or command.
    protected: Option<u8>,
    last_event: Us,
    /// The servers that have started with a registry while their site was cut off, and have had no command since.
    pub(super) uninformed: BTreeSet<u8>,
}

impl Oracles {
    /// Records the start of a disaster or an administrator's command, after which no leader is required to keep serving. Returns
    /// whether `SETTLE_US` has passed since the previous event.
    pub(super) fn begin_event(&mut self, now: Us) -> bool {
        self.protected = None;
        now >= std::mem::replace(&mut self.last_event, now) + SETTLE_US
    }

    /// Exempts server `sid` from the next check that it still has its acknowledged writes.
    pub(super) fn release(&mut self, sid: u8) {
        self.holdings
            .entry(sid)
            .and_modify(|held| held.writes = None);
    }
}

impl Sites<'_> {
    /// Called before `site` starts. Requires the current leader to keep serving, if it is the only leader, no site is cut off,
    /// and `site` has none of its voters.
    pub(super) fn protect_against_start(&mut self, site: usize, was_settled: bool) {
        if let [(leader, status)] = self.leaders().as_slice()
            && was_settled
            && self.isolated.is_none()
            && !super::servers_of(site).any(|sid| self.has_removed(sid, *leader))
            && voters_of(status).into_iter().all(|sid| site_of(sid) != site)
            // Every other site must be down or follow this leader. Otherwise it could form a rival quorum with the starting site.
            && (0..super::SITES.len()).all(|other| other == site || self.is_down(other) || self.follows(other, *leader))
        {
            self.oracles.protected = Some(*leader);
        }
    }

    pub(super) fn record_start(&mut self, sid: u8) {
        match self.isolated == Some(site_of(sid)) && self.registry(sid).id.is_some() {
            true => self.oracles.uninformed.insert(sid),
            false => self.oracles.uninformed.remove(&sid),
        };
    }

    /// Checks the leaders that no forced recovery has exempted from waiting for the other sites.
    fn check_silent_sites(&self, leaders: &[(u8, Status)]) -> CheckResult {
        let is_uninformed = |sid| self.oracles.uninformed.contains(&sid);
        let mut leaders = leaders.iter().filter(|(_, status)| status.forks.is_empty());
        let found = leaders.find(|(sid, _)| super::servers_of(site_of(*sid)).all(is_uninformed));
        ensure(found.is_none(), "silent sites", || {
            format!(
                "a site serves that may have been replaced: {}",
                self.world.describe()
            )
        })
    }

    fn follows(&self, site: usize, leader: u8) -> bool {
        let mut statuses = super::servers_of(site).map(|sid| self.status(sid));
        statuses.all(|s| {
            s.is_some_and(|s| s.serving && s.leader.is_some_and(|sid| sid.0 == i64::from(leader)))
        })
    }

    /// Whether server `a` has recorded that the site of server `b` was removed from the ensemble, while `b` has not.
    pub(super) fn has_removed(&self, a: u8, b: u8) -> bool {
        let (known, removals) = (self.registry(b).removals, self.registry(a).removals);
        let mut new = removals.iter().filter(|removal| !known.contains(removal));
        new.any(|removal| removal.servers.iter().any(|sid| sid.0 == i64::from(b)))
    }

    /// Called before a partition between two leaders heals. If exactly one leader has removed the other's site from the ensemble,
    /// that leader must keep serving.
    pub(super) fn protect_remover(&mut self, was_settled: bool) {
        if let [(a, _), (b, _)] = self.leaders().as_slice()
            && was_settled
            && self.has_removed(*a, *b) != self.has_removed(*b, *a)
        {
            self.oracles.protected = Some(if self.has_removed(*a, *b) { *a } else { *b });
        }
    }

    pub(super) fn check_oracles(&mut self) -> CheckResult {
        let leaders = self.leaders();
        if let Some(protected) = self.oracles.protected {
            let serves = leaders
                .iter()
                .any(|(sid, _)| site_of(*sid) == site_of(protected));
            let stays = |s: Status| voters_of(&s).contains(&protected) && s.blocker.is_none();
            ensure(
                serves || self.status(protected).is_some_and(stays),
                "live side",
                || {
                    format!(
                        "the side of server {protected} has stopped: {}",
                        self.world.describe()
                    )
                },
            )?;
        }
        self.check_silent_sites(&leaders)?;
        self.check_one_side(&leaders)?;
        (self.world.cx.up.clone().into_iter()).try_for_each(|sid| self.check_kept_writes(sid))
    }

    fn check_one_side(&mut self, leaders: &[(u8, Status)]) -> CheckResult {
        let (now, mut rivals) = (self.now(), BTreeMap::new());
        let lineage = |status: &Status| status.lineage.map(|claim| claim.id);
        for ((a, first), (b, second)) in leaders
            .iter()
            .flat_map(|a| leaders.iter().map(move |b| (a, b)))
        {
            if a < b && self.are_connected(*a, *b) && lineage(first) == lineage(second) {
                let since = self.oracles.rivals.get(&(*a, *b)).copied().unwrap_or(now);
                ensure(now < since + SETTLE_US / 2, "one side", || {
                    format!(
                        "the connected servers {a} and {b} both keep leading: {}",
                        self.world.describe()
                    )
                })?;
                rivals.insert((*a, *b), since);
            }
        }
        self.oracles.rivals = rivals;
        Ok(())
    }

    /// Checks that a server that begins to serve still has every acknowledged write that its tree had before. A restart may lose
    /// unsynced writes, so trees are compared only within one process.
    fn check_kept_writes(&mut self, sid: u8) -> CheckResult {
        let checks = &self.world.cx.checks;
        let server = self.world.servers.get(&sid);
        let Some((incarnation, process)) =
            server.and_then(|s| Some((s.incarnation, s.process.as_ref()?)))
        else {
            return Ok(());
        };
        let seen = (incarnation, checks.serving.get(&sid).copied());
        let before = self.oracles.holdings.get(&sid);
        if before.is_some_and(|held| held.seen == seen) {
            return Ok(());
        }
        let tree = writes_of(process.peer.database());
        let held = before
            .filter(|held| held.seen.0 == incarnation)
            .and_then(|held| held.writes.as_ref());
        let lost = held.and_then(|held| {
            held.difference(&tree)
                .find(|write| checks.ledger.is_acknowledged(**write))
        });
        ensure(lost.is_none() || seen.1.is_none(), "kept writes", || {
            format!("server {sid} has given up the acknowledged write {lost:?} without a command")
        })?;
        let is_released = seen.1.is_none() && before.is_some_and(|held| held.writes.is_none());
        let writes = (!is_released).then_some(tree);
        self.oracles.holdings.insert(sid, Holding { seen, writes });
        Ok(())
    }
}
