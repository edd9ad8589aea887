//! The disasters of a multi-site run, and the commands with which Kubernetes operators and an administrator react to them.

use zk_core::site::{Removal, SiteInput, Standing};
use zk_core::{Blocker, HistoryState, Input, Status};
use zk_storage::mem_fs::MemFs;
use zk_wire::client::Request;
use zk_wire::client::request::ReconfigRequest;
use zk_wire::membership::Membership;
use zk_wire::{Sid, Zxid};

use super::{SITES, Sites, all_servers, servers_of, site_of, voters_of};
use crate::event::Event;
use crate::fault_injection::links_between;
use crate::invariants::{CheckResult, Violation};
use crate::server::disk::Crash;
use crate::server::settings::{server_spec, write_committed};

fn config_of(sid: u8, version: Zxid) -> Membership {
    Membership {
        version: version.to_wire(),
        servers: [(Sid(sid.into()), server_spec(sid, false))].into(),
        ..Membership::default()
    }
}

impl Sites<'_> {
    /// Performs one random disaster (such as a site outage) or administrator's command (such as a forced recovery).
    pub(super) fn act(&mut self) -> CheckResult {
        let dice = &mut self.world.operation_dice;
        let (site, kind) = (dice.below(SITES.len()), dice.below(100));
        let led: Vec<usize> = self
            .leaders()
            .iter()
            .map(|(sid, _)| site_of(*sid))
            .collect();
        let voting = led.first().copied();
        let down = (0..SITES.len()).find(|site| self.is_down(*site));
        let was_settled = self.oracles.begin_event(self.world.cx.q.now());
        match (kind, voting, down) {
            (0..45, None, _) => self.force_recovery(site),
            (0..30, ..) if led.len() > 1 => self.remove(site),
            (0..30, ..) if self.isolated.is_some() => self.force_recovery(site),
            (0..18, Some(voting), _) => self.stop(voting),
            (18..23, Some(voting), _) => self.isolate(Some(voting)),
            (23..26, Some(voting), _) => {
                self.stop(voting);
                self.isolate(Some(voting));
                self.start(voting);
            }
            (26..36, ..) => self.force_recovery(site),
            (36..62, _, Some(down)) => {
                self.protect_against_start(down, was_settled);
                self.start(down);
            }
            (36..48, ..) => self.stop(site),
            (48..70, ..) => {
                self.protect_remover(was_settled);
                self.isolate(None);
            }
            (70..78, ..) => self.remove(site),
            (78..83, ..) => self.recreate(site),
            (83..90, _, Some(down)) => self.restore(down, was_settled)?,
            (90..94, ..) => {
                self.note(site, "rotate the secret");
                let secret = self.secrets.get_mut(site);
                secret.into_iter().for_each(|secret| *secret ^= 1);
            }
            (94..97, ..) => self.accept_losses()?,
            _ => {
                let sid = self.world.operation_dice.between(1, 7);
                let sid = u8::try_from(sid).unwrap_or(1);
                self.world.stop_randomly(sid, 100_000)?;
            }
        }
        Ok(())
    }

    pub(super) fn is_down(&self, site: usize) -> bool {
        servers_of(site).all(|sid| self.world.servers.get(&sid).is_some_and(|s| s.is_stopped))
    }

    fn stop(&mut self, site: usize) {
        self.note(site, "stop");
        let crash = self
            .world
            .operation_dice
            .pick(&[Crash::Process, Crash::Power]);
        for server in self
            .world
            .servers
            .values_mut()
            .filter(|s| site_of(s.sid) == site)
        {
            server.crash(&mut self.world.cx, crash.unwrap_or(Crash::Power));
            server.is_stopped = true;
        }
    }

    fn start(&mut self, site: usize) {
        self.note(site, "start");
        for server in self
            .world
            .servers
            .values_mut()
            .filter(|s| site_of(s.sid) == site)
        {
            server.is_stopped = false;
            let pause = self.world.operation_dice.between(0, 300_000);
            self.world
                .cx
                .q
                .after(pause, Event::Start { sid: server.sid });
        }
    }

    fn isolate(&mut self, site: Option<usize>) {
        let links = |site| {
            let (inside, outside): (Vec<_>, Vec<_>) =
                all_servers().partition(|sid| site_of(*sid) == site);
            links_between(&inside, &outside)
        };
        if let Some(before) = std::mem::replace(&mut self.isolated, site) {
            self.note(before, "connect");
            self.oracles.uninformed.clear();
            self.world.unblock(&links(before));
        }
        if let Some(site) = site {
            self.note(site, "cut off");
            for (from, to) in links(site) {
                self.world.cx.net.block(from, to);
            }
        }
    }

    pub(super) fn end_faults(&mut self) {
        self.oracles.begin_event(self.world.cx.q.now());
        self.isolate(None);
        self.secrets = [0; 3];
        (0..SITES.len()).for_each(|site| self.start(site));
    }

    /// Makes the server of `site` with the most data the only voter of a new config, unless a reachable server of another site
    /// serves. This models both the promotion of a standby site and a forced recovery. If `site` still serves, it is treated as
    /// having just lost its quorum.
    fn force_recovery(&mut self, site: usize) {
        let has_data = |(_, s): &(u8, Status)| s.history == HistoryState::Whole && s.epoch.0 > 0;
        let own = servers_of(site).filter_map(|sid| Some((sid, self.status(sid)?)));
        let Some((sid, _)) = own
            .filter(has_data)
            .max_by_key(|(_, s)| (s.epoch, s.zxid_logged))
        else {
            return;
        };
        let reachable = all_servers().filter(|other| self.are_connected(sid, *other));
        let seen: Vec<_> = reachable.filter_map(|other| self.standing(other)).collect();
        let epochs = (seen.iter())
            .flat_map(|s| [s.identity.epoch, Zxid::from_wire(s.config.version).epoch()]);
        // Entropy spreads the epochs of forced recoveries. Often pass none, as earlier operator releases did, so that two
        // recoveries can choose the same epoch.
        let entropy = self
            .world
            .operation_dice
            .pick(&[0, 0, 0, 7, 900])
            .unwrap_or(0);
        let epoch = epochs.max().and_then(|epoch| epoch.fork(entropy));
        let is_own = |other: &Standing| servers_of(site).any(|sid| other.sid == Sid(sid.into()));
        let is_refused = seen.iter().any(|other| other.serves && !is_own(other));
        if let Some(epoch) = epoch.filter(|_| !is_refused) {
            self.note(site, "force a recovery");
            self.world.cx.checks.counts.forced_recoveries += 1;
            let serves = |other: &u8| self.status(*other).is_some_and(|status| status.serving);
            let restarted: Vec<u8> = servers_of(site)
                .filter(|other| *other == sid || serves(other))
                .collect();
            for other in restarted {
                self.restart_with(other, &config_of(sid, Zxid::new(epoch, 0)));
            }
        }
    }

    /// Records the removal of `site` in the site registry of each leader that can reach no running server of `site`.
    fn remove(&mut self, site: usize) {
        for (leader, _) in self.leaders() {
            let is_gone = servers_of(site)
                .all(|sid| self.status(sid).is_none() || !self.are_connected(leader, sid));
            if is_gone {
                self.note(site, "remove");
                self.serial += 1;
                self.registries
                    .entry(leader)
                    .or_default()
                    .removals
                    .push(Removal {
                        version: self.serial,
                        servers: servers_of(site).map(|sid| Sid(sid.into())).collect(),
                    });
            }
        }
    }

    /// Stops `site` and gives its servers empty disks, provided that a running server of another site has data. Returns whether
    /// the site was wiped.
    fn wipe(&mut self, site: usize) -> bool {
        let others = all_servers().filter(|sid| site_of(*sid) != site);
        let mut others = others.filter_map(|sid| self.status(sid));
        if !others.any(|s| s.history == HistoryState::Whole && s.epoch.0 > 0) {
            return false;
        }
        self.stop(site);
        servers_of(site).for_each(|sid| self.replace_disk(sid));
        true
    }

    fn replace_disk(&mut self, sid: u8) {
        self.world.crash(sid, Crash::Process, Some(20_000));
        if let Some(server) = self.world.servers.get_mut(&sid) {
            server.fs = MemFs::default();
            write_committed(&server.fs, &Membership::default());
        }
        let checks = &mut self.world.cx.checks;
        checks.on_disk_damaged(sid);
        checks.epochs.forget(sid);
        self.registries.remove(&sid);
        self.rejoined.remove(&sid);
        self.oracles.release(sid);
        self.world.forgive_destroyed_copies();
    }

    fn recreate(&mut self, site: usize) {
        if self.wipe(site) {
            self.note(site, "create again");
            self.start(site);
        }
    }

    /// Builds `site` again from a backup, as an ensemble of its own at the old addresses.
    fn restore(&mut self, site: usize, was_settled: bool) -> CheckResult {
        let Some(backup) = self.world.take_backup().filter(|_| self.wipe(site)) else {
            return Ok(());
        };
        self.note(site, "restore");
        let (disk, _) = self.world.restored_disk(&backup)?;
        let first = servers_of(site).next().unwrap_or_default();
        for server in self
            .world
            .servers
            .values_mut()
            .filter(|s| site_of(s.sid) == site)
        {
            if server.sid == first {
                server.fs = disk.copy();
            }
            write_committed(&server.fs, &config_of(first, Zxid::ZERO));
        }
        self.world.cx.checks.counts.restores += 1;
        self.protect_against_start(site, was_settled);
        self.start(site);
        Ok(())
    }

    fn accept_losses(&mut self) -> CheckResult {
        for sid in all_servers() {
            let blocker = self.status(sid).and_then(|status| status.blocker);
            if let (Some(Blocker::Conflict { .. }), Some(server)) =
                (blocker, self.world.servers.get_mut(&sid))
            {
                self.oracles.release(sid);
                self.world.cx.checks.counts.losses_accepted += 1;
                server.run(&mut self.world.cx, |peer, now, out| {
                    peer.handle(now, Input::AcceptLoss, out);
                })?;
            }
        }
        Ok(())
    }

    /// Lets the servers continue that wait for a site without data. Returns whether there were any.
    fn confirm_no_promotion(&mut self) -> Result<bool, Violation> {
        let waits = |sid: &u8| {
            let blocker = self.status(*sid).and_then(|status| status.blocker);
            matches!(blocker, Some(Blocker::SilentSite { .. }))
        };
        let waiting: Vec<u8> = all_servers().filter(waits).collect();
        for sid in &waiting {
            self.world
                .send_input(*sid, Input::Site(SiteInput::NoPromotion))?;
        }
        Ok(!waiting.is_empty())
    }

    /// Repairs the ensemble as an administrator would. Without a leader, ends the wait for silent sites, or else forces a
    /// recovery. Otherwise accepts the data losses
    /// that block servers, and wipes the servers that cannot join the leader.
    pub(super) fn apply_remedies(&mut self) -> CheckResult {
        self.oracles.begin_event(self.world.cx.q.now());
        let Some((leader, _)) = self.leaders().into_iter().next() else {
            if self.confirm_no_promotion()? {
                return Ok(());
            }
            let site = self.world.operation_dice.below(SITES.len());
            self.force_recovery(site);
            return Ok(());
        };
        self.accept_losses()?;
        let lineage = |s: &Standing| s.identity.lineage.map(|claim| claim.id);
        let kept = self.standing(leader).as_ref().and_then(lineage);
        // Replace the disk of a server that has stood down for a rival quorum, or whose data is not from the leader's ensemble.
        let is_stray = |s: Standing| s.has_yielded || lineage(&s) != kept;
        for sid in all_servers() {
            // Also replace it if the server has recorded the removal of the leader's site, because it then never joins that
            // leader.
            if self.standing(sid).is_some_and(is_stray) || self.has_removed(sid, leader) {
                self.note(site_of(sid), "replace a disk");
                self.replace_disk(sid);
            }
        }
        Ok(())
    }

    /// Acts as the Kubernetes operators: creates and replicates the site registry, and promotes each server of a leader's site to
    /// a voter.
    pub(super) fn operate(&mut self) {
        for (leader, status) in self.leaders() {
            if self.registry(leader).id.is_none() && self.world.operation_dice.percent(2) {
                self.serial += 1;
                self.registries.entry(leader).or_default().id = Some(self.serial.to_string());
            }
            let synced = status.learners.iter().filter(|learner| learner.synced);
            let synced: Vec<u8> = synced.filter_map(|l| u8::try_from(l.sid.0).ok()).collect();
            let registry = self.registry(leader);
            (self.registries).extend(synced.iter().map(|sid| (*sid, registry.clone())));
            let voters = voters_of(&status);
            let joining = servers_of(site_of(leader))
                .find(|sid| synced.contains(sid) && !voters.contains(sid));
            if let Some(sid) = joining.filter(|_| self.world.operation_dice.percent(3)) {
                let request = Request::Reconfig(ReconfigRequest {
                    joining: Some(format!("server.{sid}={};2181", server_spec(sid, false))),
                    leaving: None,
                    new_members: None,
                    from_config: status
                        .configs
                        .map_or(-1, |configs| configs.committed.version),
                });
                let side = [synced.as_slice(), &[leader]].concat();
                for writer in self.world.writers.values() {
                    writer.send_untracked(&mut self.world.cx, &side, &request);
                }
            }
        }
    }
}
