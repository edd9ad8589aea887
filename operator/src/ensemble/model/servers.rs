//! An abstract model of Zab that tracks each server's disk, the leader and the acknowledged transactions. It covers
//! partially replicated proposals, including reconfigurations, and lost disks.

use std::collections::{BTreeMap, BTreeSet};

use crate::ensemble::membership::Membership;
use crate::members::{
    ConfigVersion, Learner, MemberReport, ReportedConfig, ReportedHistory, ReportedRole,
};
use crate::seeded_rng::SeededRng;

/// A log entry: a write, or a reconfiguration if `voters` is set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::ensemble) struct Entry {
    pub(in crate::ensemble) epoch: u32,
    pub(in crate::ensemble) number: u32,
    pub(in crate::ensemble) voters: Option<BTreeSet<u8>>,
}

impl Entry {
    fn zxid(&self) -> u64 {
        u64::from(self.epoch) << 32 | u64::from(self.number)
    }

    fn config(&self) -> Option<Membership> {
        Some(Membership {
            version: ConfigVersion(self.zxid()),
            voters: self.voters.clone()?,
            lines: Vec::new(),
        })
    }
}

/// The persistent state of a simulated server.
#[derive(Clone, Debug, Default)]
pub(in crate::ensemble) struct Disk {
    pub(in crate::ensemble) log: Vec<Entry>,
    /// The last epoch whose start the server acknowledged.
    pub(in crate::ensemble) epoch: u32,
    /// Whether the disk still holds everything that the server has acknowledged.
    pub(in crate::ensemble) whole: bool,
    /// The latest committed membership that the server knows.
    pub(in crate::ensemble) known: Membership,
    /// A log that was restored from a backup. It becomes the server's log when the server accepts a bootstrap request.
    pub(in crate::ensemble) restored: Option<Vec<Entry>>,
}

impl Disk {
    pub(in crate::ensemble) fn last(&self) -> u64 {
        self.log.last().map_or(0, Entry::zxid)
    }

    /// Returns the newest membership in the log if, as far as this server knows, it is not committed yet.
    pub(in crate::ensemble) fn seen(&self) -> Option<Membership> {
        let newest = self.log.iter().rev().find_map(Entry::config)?;
        (newest.version > self.known.version).then_some(newest)
    }
}

/// The current leader and the servers that are in sync with it.
#[derive(Clone, Debug)]
pub(in crate::ensemble) struct CurrentLeader {
    pub(in crate::ensemble) id: u8,
    pub(in crate::ensemble) synced: BTreeSet<u8>,
}

/// The state of all simulated servers.
#[derive(Clone, Debug, Default)]
pub(in crate::ensemble) struct Servers {
    pub(in crate::ensemble) disks: BTreeMap<u8, Disk>,
    /// Ids of the running servers.
    pub(in crate::ensemble) up: BTreeSet<u8>,
    /// Number of process starts, by server id.
    pub(in crate::ensemble) processes: BTreeMap<u8, u32>,
    pub(in crate::ensemble) lead: Option<CurrentLeader>,
    pub(in crate::ensemble) acknowledged: Vec<Entry>,
    /// Describes the data loss if a server was elected that lacks an acknowledged transaction.
    pub(in crate::ensemble) lost: Option<String>,
}

fn has_quorum(config: &Membership, present: &BTreeSet<u8>) -> bool {
    config.voters.intersection(present).count() >= config.quorum()
}

impl Servers {
    /// Starts the server's process, with the member list from its pod's config file.
    pub(in crate::ensemble) fn start(&mut self, id: u8, list: &Membership) {
        let disk = self.disks.entry(id).or_default();
        if disk.known.voters.is_empty() || list.version > disk.known.version {
            disk.known = list.clone();
        }
        self.up.insert(id);
        *self.processes.entry(id).or_default() += 1;
    }

    /// Restores a backup onto an empty disk, before the server's process starts.
    pub(in crate::ensemble) fn restore(&mut self, id: u8) {
        let disk = self.disks.entry(id).or_default();
        if disk.log.is_empty() && disk.epoch == 0 {
            let entry = |number| Entry {
                epoch: 7,
                number,
                voters: None,
            };
            disk.restored = Some((1..=3).map(entry).collect());
        }
    }

    pub(in crate::ensemble) fn stop(&mut self, id: u8) {
        self.up.remove(&id);
        if let Some(lead) = &mut self.lead {
            lead.synced.remove(&id);
        }
        self.end_lost_lead();
    }

    /// Handles a bootstrap request, which lets a server without history vote. It takes effect only if the server's
    /// process has this `instance_id`, and `restored` matches whether its disk holds a restored backup.
    pub(in crate::ensemble) fn form(&mut self, id: u8, instance_id: &str, restored: bool) {
        let processes = self.processes.get(&id).map(u32::to_string);
        if !self.up.contains(&id) || processes.as_deref() != Some(instance_id) {
            return;
        }
        if let Some(disk) = self.disks.get_mut(&id)
            && disk.log.is_empty()
            && disk.epoch == 0
            && disk.restored.is_some() == restored
        {
            if let Some(log) = disk.restored.take() {
                disk.epoch = log.last().map_or(0, |entry| entry.epoch);
                disk.log = log;
                *self.processes.entry(id).or_default() += 1;
            }
            disk.whole = true;
        }
    }

    /// Whether the server can vote: it is running and has lost no acknowledged data. Its vote counts in any membership
    /// that lists it, even one that the server has not seen.
    fn votes(&self, id: u8) -> bool {
        self.up.contains(&id) && self.disks.get(&id).is_some_and(|disk| disk.whole)
    }

    /// Whether the server is a candidate: it votes, and is a member according to its own disk.
    fn stands(&self, id: u8) -> bool {
        let is_in = |config: &Membership| config.voters.contains(&id);
        self.votes(id)
            && self
                .disks
                .get(&id)
                .is_some_and(|disk| is_in(&disk.known) || disk.seen().as_ref().is_some_and(is_in))
    }

    pub(in crate::ensemble) fn serves(&self, id: u8) -> bool {
        self.up.contains(&id)
            && self
                .lead
                .as_ref()
                .is_some_and(|lead| lead.synced.contains(&id))
    }

    /// Returns the server's status report; `None` while it does not run.
    pub(in crate::ensemble) fn report(&self, id: u8) -> Option<MemberReport> {
        let disk = self.disks.get(&id)?;
        if !self.up.contains(&id) {
            return None;
        }
        let serves = self.serves(id);
        let lead = self.lead.as_ref().filter(|_| serves);
        let leads = lead.is_some_and(|lead| lead.id == id);
        let learners = lead.filter(|_| leads).map(|lead| {
            let others = lead.synced.iter().filter(|other| **other != id);
            let learner = |other: &u8| Learner {
                server_id: *other,
                voter: disk.known.voters.contains(other),
                synced: true,
                lag: 0,
                ..Learner::default()
            };
            others.map(learner).collect()
        });
        Some(MemberReport {
            server_id: id,
            peer_failure: None,
            duplicate_id: None,
            capacity: None,
            blocker: None,
            instance_id: self
                .processes
                .get(&id)
                .map(u32::to_string)
                .unwrap_or_default(),
            role: match (leads, serves) {
                (true, _) => ReportedRole::Leader,
                (false, true) => ReportedRole::Follower,
                (false, false) => ReportedRole::Looking,
            },
            serving: serves,
            leader: lead.map(|lead| lead.id),
            epoch: disk.epoch,
            history: if disk.whole {
                ReportedHistory::Whole
            } else {
                ReportedHistory::Lost
            },
            zxid_logged: format!("{:#x}", disk.last()),
            restored: disk
                .restored
                .as_ref()
                .and_then(|log| Some(format!("{:#x}", log.last()?.zxid()))),
            migration: None,
            config: ReportedConfig {
                version: disk.known.version,
                voters: disk.known.voters.clone(),
                proposed: disk.seen().is_some(),
                proposed_voters: disk.seen().map(|seen| seen.voters).unwrap_or_default(),
                members: Vec::new(),
            },
            settings: None,
            learners: learners.unwrap_or_default(),
        })
    }

    /// Returns the committed membership: the leader's, or else the newest on any disk.
    pub(in crate::ensemble) fn members(&self) -> Membership {
        let led = self.lead.as_ref().and_then(|lead| self.disks.get(&lead.id));
        let newest = || self.disks.values().max_by_key(|disk| disk.known.version);
        led.or_else(newest)
            .map(|disk| disk.known.clone())
            .unwrap_or_default()
    }

    fn end_lost_lead(&mut self) {
        let Some(lead) = &self.lead else { return };
        let members = self.members();
        if !self.up.contains(&lead.id) || !has_quorum(&members, &lead.synced) {
            self.lead = None;
        }
    }

    /// Holds an election among the running servers that are not in sync with a leader.
    pub(in crate::ensemble) fn elect(&mut self, dice: &mut SeededRng) {
        self.end_lost_lead();
        let led = self
            .lead
            .as_ref()
            .map(|lead| lead.synced.clone())
            .unwrap_or_default();
        let free = self.up.difference(&led).copied();
        let voting: Vec<u8> = free.filter(|id| self.votes(*id)).collect();
        let candidates: Vec<u8> = voting
            .iter()
            .copied()
            .filter(|id| self.stands(*id))
            .collect();
        let Some(chosen) = dice.of(&candidates) else {
            return;
        };
        let Some(disk) = self.disks.get(&chosen) else {
            return;
        };
        let newest = disk.seen().map_or(disk.known.version, |seen| seen.version);
        let supports = |id: &u8| {
            self.disks.get(id).is_some_and(|other| {
                let history = |disk: &Disk| (disk.epoch, disk.last());
                history(other) <= history(disk) && other.known.version <= newest
            })
        };
        let quorum: BTreeSet<u8> = voting.iter().copied().filter(supports).collect();
        let seen = disk.seen();
        let wins = has_quorum(&disk.known, &quorum)
            && seen.as_ref().is_none_or(|seen| has_quorum(seen, &quorum));
        if wins {
            let config = seen.unwrap_or_else(|| disk.known.clone());
            self.begin(chosen, quorum, config);
        }
    }

    /// Makes `chosen` the leader: `quorum` adopts its history, and `config` is committed.
    fn begin(&mut self, chosen: u8, quorum: BTreeSet<u8>, config: Membership) {
        let Some(log) = self.disks.get(&chosen).map(|disk| disk.log.clone()) else {
            return;
        };
        if let Some(lead) = &self.lead {
            let other = lead.id;
            self.lost = Some(format!("server {chosen} is elected while {other} leads"));
        }
        let mut acknowledged = self.acknowledged.iter();
        if let Some(entry) = acknowledged.find(|entry| !log.contains(entry)) {
            self.lost = Some(format!(
                "server {chosen} is elected without {entry:?}, which was acknowledged"
            ));
        }
        let promised = quorum.iter().filter_map(|id| self.disks.get(id));
        let of_config = u32::try_from(config.version.0 >> 32).unwrap_or(u32::MAX);
        let promised = promised.map(|disk| disk.epoch).chain([of_config]);
        let epoch = promised.max().unwrap_or(0) + 1;
        for id in &quorum {
            if let Some(disk) = self.disks.get_mut(id) {
                disk.epoch = epoch;
                disk.log.clone_from(&log);
                disk.known = config.clone();
            }
        }
        for entry in log {
            if !self.acknowledged.contains(&entry) {
                self.acknowledged.push(entry);
            }
        }
        let leads_on = config.voters.contains(&chosen);
        self.lead = leads_on.then_some(CurrentLeader {
            id: chosen,
            synced: quorum,
        });
    }

    /// Synchronizes a server with the leader.
    pub(in crate::ensemble) fn sync(&mut self, id: u8) {
        let Some(lead) = &mut self.lead else { return };
        let Some(of_leader) = self.disks.get(&lead.id).cloned() else {
            return;
        };
        if !self.up.contains(&id) {
            return;
        }
        if let Some(disk) = self.disks.get_mut(&id) {
            *disk = Disk {
                whole: true,
                ..of_leader
            };
            lead.synced.insert(id);
        }
    }

    /// Proposes a write, or a reconfiguration if `voters` is set. The proposal may reach only some followers. Returns
    /// whether a quorum acknowledged it.
    pub(in crate::ensemble) fn propose(
        &mut self,
        voters: Option<BTreeSet<u8>>,
        dice: &mut SeededRng,
    ) -> bool {
        self.replicate(voters, 85, dice)
    }

    /// Proposes a write that reaches every follower. Returns whether it was acknowledged.
    pub(in crate::ensemble) fn write_to_all(&mut self, dice: &mut SeededRng) -> bool {
        self.replicate(None, 100, dice)
    }

    /// Appends an entry to the leader's log, and to each follower's with the probability `reach_percent`.
    fn replicate(
        &mut self,
        voters: Option<BTreeSet<u8>>,
        reach_percent: u64,
        dice: &mut SeededRng,
    ) -> bool {
        let Some(lead) = self.lead.clone() else {
            return false;
        };
        let Some(of_leader) = self.disks.get(&lead.id) else {
            return false;
        };
        let last = of_leader.last();
        let in_epoch = last >> 32 == u64::from(of_leader.epoch);
        let number = if in_epoch {
            u32::try_from(last & 0xffff_ffff).unwrap_or(0) + 1
        } else {
            1
        };
        let entry = Entry {
            epoch: of_leader.epoch,
            number,
            voters,
        };
        let before = of_leader.known.clone();
        let reached: BTreeSet<u8> = lead
            .synced
            .iter()
            .copied()
            .filter(|id| *id == lead.id || dice.percent(reach_percent))
            .collect();
        for id in &reached {
            if let Some(disk) = self.disks.get_mut(id) {
                disk.log.push(entry.clone());
            }
        }
        let config = entry.config();
        let done = has_quorum(&before, &reached)
            && config
                .as_ref()
                .is_none_or(|config| has_quorum(config, &reached));
        if !done {
            self.lead = None;
            return false;
        }
        self.acknowledged.push(entry);
        if let Some(config) = config {
            for id in &reached {
                if (*id == lead.id || dice.percent(80))
                    && let Some(disk) = self.disks.get_mut(id)
                {
                    disk.known = config.clone();
                }
            }
        }
        let leads_on = self.members().voters.contains(&lead.id);
        self.lead = leads_on.then_some(CurrentLeader {
            id: lead.id,
            synced: reached,
        });
        true
    }

    /// Handles a reconfiguration request at the server `at`, conditional on the config version `from`.
    pub(in crate::ensemble) fn reconfigure(
        &mut self,
        at: u8,
        from: ConfigVersion,
        change: impl FnOnce(&mut BTreeSet<u8>) -> bool,
        dice: &mut SeededRng,
    ) {
        let members = self.members();
        let Some(lead) = &self.lead else { return };
        if lead.id != at || members.version != from {
            return;
        }
        let mut voters = members.voters.clone();
        if !change(&mut voters) {
            return;
        }
        let after = members.with_voters(voters.clone());
        if !after.voters.is_empty() && has_quorum(&after, &lead.synced) {
            self.propose(Some(voters), dice);
        }
    }

    /// Returns the voters, running or not, whose disks still hold every transaction that they acknowledged.
    pub(in crate::ensemble) fn with_data(&self) -> Vec<u8> {
        let members = self.members().voters.into_iter();
        let whole = |id: &u8| self.disks.get(id).is_some_and(|disk| disk.whole);
        members.filter(whole).collect()
    }

    /// Whether all members have the committed config, and no reconfiguration is in progress.
    pub(in crate::ensemble) fn agree(&self) -> bool {
        let members = self.members();
        let mut of_members = members.voters.iter().map(|id| self.disks.get(id));
        of_members.all(|disk| disk.is_some_and(|disk| disk.whole && disk.known == members))
            && self.disks.values().all(|disk| disk.seen().is_none())
    }

    /// Applies a forced recovery from server `id`: entries that it lacks no longer count as acknowledged. Records a
    /// safety violation in `lost` if a quorum of voters still had their data.
    pub(in crate::ensemble) fn continues_from(&mut self, id: u8) {
        if self.with_data().len() >= self.members().quorum() {
            self.lost = Some(format!(
                "server {id} continues alone, and a quorum has data"
            ));
        }
        let log = self.disks.get(&id).map(|disk| disk.log.clone());
        let log = log.unwrap_or_default();
        self.acknowledged.retain(|entry| log.contains(entry));
    }

    /// Whether the server's volume can be lost without losing an acknowledged entry: every quorum of the other voters
    /// has each entry, and no reconfiguration is in progress.
    pub(in crate::ensemble) fn may_lose(&self, id: u8) -> bool {
        let members = self.members();
        let others = members.voters.iter().filter(|other| **other != id);
        let whole: Vec<&Disk> = others
            .filter_map(|other| self.disks.get(other))
            .filter(|disk| disk.whole && disk.known == members)
            .collect();
        let quorum = members.quorum();
        whole.len() >= quorum
            && self.disks.values().all(|disk| disk.seen().is_none())
            && self.acknowledged.iter().all(|entry| {
                let without = whole.iter().filter(|disk| !disk.log.contains(entry));
                without.count() < quorum
            })
    }
}
