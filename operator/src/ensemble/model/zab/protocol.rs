//! Elections, synchronization and broadcast.

use std::collections::BTreeSet;

use quorate_admin::status::BlockerPage;

use super::{Entry, Kind, Queued, Zab, now_s};
use crate::ensemble::membership::Membership;
use crate::members::ConfigVersion;

impl Zab {
    /// Lets each running server act with the probability `percent`: learn a newer config, stand for election, or follow
    /// a leader.
    pub(crate) fn step(&mut self, percent: u64) {
        self.admit_copy();
        let ids: Vec<u8> = self
            .servers
            .keys()
            .copied()
            .filter(|id| self.runs(*id))
            .collect();
        let first = usize::try_from(self.dice.below(64)).unwrap();
        for id in ids.iter().copied().cycle().skip(first).take(ids.len()) {
            if !self.dice.percent(percent) || self.is_diverted(id) {
                continue;
            }
            if self.servers[&id].launch.compares_configs {
                self.learn_config(id);
            }
            if !self.admit(id) {
                continue;
            }
            // Try an election before looking for an existing leader. This order is the worst case: a real server may hear from
            // its leaderless peers before it hears from the leader.
            if self.leader_of(id).is_none() {
                self.elect(id);
            }
            let server = &self.servers[&id];
            if server.leader.is_none() || server.disk.proposed.is_some() {
                let found = || {
                    self.leaders()
                        .into_iter()
                        .find(|leader| self.may_follow(id, *leader))
                };
                match server.leader.or_else(found) {
                    Some(leader) if self.conflicts_with(id, leader) => {
                        self.block(id, Some(BlockerPage::CONFLICT));
                    }
                    Some(leader) => self.follow(id, leader),
                    None => {}
                }
            }
        }
        self.note_returns();
    }

    /// Lets a server without a leader adopt the newest config of its peers. If that config is from another branch of a forked
    /// history, the server restarts first, so even a serving server leaves its leader and adopts it.
    fn learn_config(&mut self, id: u8) {
        let own = &self.servers[&id].disk.config;
        let is_news = |config: &Membership| {
            !config.voters.is_empty() && (own.voters.is_empty() || config.version > own.version)
        };
        let peers = self.peers(id).filter(|peer| self.may_adopt(id, peer));
        let configs = peers
            .map(|peer| &peer.disk.config)
            .filter(|config| is_news(config));
        let Some(newest) = configs.max_by_key(|config| config.version).cloned() else {
            return;
        };
        if !own.voters.is_empty() && self.side_of(own) != self.side_of(&newest) {
            self.restart(id);
        }
        if self.leader_of(id).is_none() {
            self.server(id).adopt(&newest);
        }
    }

    fn may_follow(&self, id: u8, leader: u8) -> bool {
        let [own, of_leader] = [id, leader].map(|id| &self.servers[&id].disk.config);
        self.are_linked(id, leader)
            && !own.voters.is_empty()
            && self.side_of(own) <= self.side_of(of_leader)
    }

    fn follow(&mut self, id: u8, leader: u8) {
        let mut source = self.servers[&leader].clone();
        source.catch_up();
        let (of_leader, server) = (source.disk, self.server(id));
        server.queue.clear();
        if !server.is_static() && of_leader.config.version >= server.disk.config.version {
            server.disk.config = of_leader.config;
        }
        let disk = &mut server.disk;
        if server.kind == Kind::Quorate {
            disk.lineage = of_leader.lineage.or(disk.lineage);
        }
        (disk.log, disk.epoch, disk.registry) =
            (of_leader.log, of_leader.epoch, of_leader.registry);
        (disk.is_whole, disk.has_backup, disk.proposed) = (true, false, None);
        server.leader = Some(leader);
        self.block(id, None);
    }

    /// Makes `id` the leader if a quorum supports it, in both its committed config and any proposed config.
    fn elect(&mut self, id: u8) {
        let candidate = &self.servers[&id];
        let disk = &candidate.disk;
        let configs = || [&disk.config].into_iter().chain(&disk.proposed);
        if !disk.is_whole || !configs().any(|config| self.is_voter_in(config, id)) {
            return;
        }
        let newest = disk.proposed.as_ref().unwrap_or(&disk.config);
        let supports = |key: &u8| {
            let other = &self.servers[key];
            self.are_linked(id, *key)
                && other.takes_part()
                && other.leader.is_none()
                && other.disk.is_whole
                && other.disk.history() <= disk.history()
                && (other.disk.config.version <= newest.version || candidate.is_static())
        };
        let supporters: BTreeSet<u8> = self.servers.keys().copied().filter(supports).collect();
        if configs().all(|config| self.has_quorum(config, &supporters)) {
            self.check_election(id);
            self.begin_epoch(id, &supporters);
        }
    }

    /// Starts a new epoch: copies the log of `leader` to `followers`, which commits all its transactions.
    pub(super) fn begin_epoch(&mut self, leader: u8, followers: &BTreeSet<u8>) {
        self.server(leader).catch_up();
        if self.servers[&leader].kind == Kind::Quorate {
            self.serial += 1;
            let new = self.serial;
            self.server(leader).disk.lineage.get_or_insert(new);
        }
        let disk = &mut self.server(leader).disk;
        if let Some(proposed) = disk.proposed.take() {
            disk.config = proposed;
        }
        disk.epoch = disk
            .epoch
            .max(u32::try_from(disk.config.version.epoch()).unwrap())
            + 1;
        let event = format!(
            "{leader} leads {followers:?}; the voters are {:?}",
            disk.config.voters
        );
        self.acknowledged = disk.log.clone();
        self.journal.record(event);
        for id in followers {
            self.follow(*id, leader);
        }
        self.drop_broken_links();
    }

    /// Disconnects stopped or partitioned servers from their leader, and deposes each leader that has lost its quorum.
    pub(super) fn drop_broken_links(&mut self) {
        for leader in self.leaders() {
            let (linked, cut): (BTreeSet<u8>, BTreeSet<u8>) = self
                .followers(leader)
                .into_iter()
                .partition(|id| self.are_linked(*id, leader));
            let config = &self.servers[&leader].disk.config;
            let leads = self.is_voter_in(config, leader) && self.has_quorum(config, &linked);
            for id in cut.iter().chain(linked.iter().filter(|_| !leads)) {
                self.server(*id).leader = None;
            }
        }
        self.settle_queues();
    }

    /// Proposes a client's write. Returns whether it was acknowledged.
    pub(crate) fn write(&mut self) -> bool {
        let leader = self.leaders().pop_first();
        leader.is_some_and(|leader| self.propose(leader, None, self.reach_percent))
    }

    /// Proposes a write, or a reconfiguration to `config`. A follower that misses the proposal is disconnected. Returns
    /// whether the proposal was committed; if not, the leader steps down.
    pub(super) fn propose(
        &mut self,
        leader: u8,
        config: Option<Membership>,
        reach_percent: u64,
    ) -> bool {
        self.serial += 1;
        let server = &self.servers[&leader];
        let (before, zxid) = (
            server.disk.config.clone(),
            server.last_zxid().max(u64::from(server.disk.epoch) << 32) + 1,
        );
        let entry = Entry {
            zxid,
            serial: self.serial,
        };
        let config = config.map(|config| Membership {
            version: ConfigVersion(zxid),
            ..config
        });
        let followers = self.followers(leader);
        let mut reached = followers.clone();
        reached.retain(|id| {
            *id == leader || self.servers[id].launch.is_observer || self.dice.percent(reach_percent)
        });
        let is_committed = config
            .iter()
            .chain([&before])
            .all(|config| self.has_quorum(config, &reached));
        if reached != followers {
            self.journal
                .record(format!("{zxid:#x} reaches only {reached:?}"));
        }
        let may_queue = config.is_none() && self.commits_without_slow(leader, reached.clone());
        for id in followers {
            let queues = may_queue && self.is_slow(id);
            let learns_commit = is_committed && (id == leader || self.dice.percent(reach_percent));
            let server = self.server(id);
            server.leader = (is_committed && reached.contains(&id)).then_some(leader);
            if !reached.contains(&id) || (server.launch.is_observer && !is_committed) {
                continue;
            }
            server.adopt(&before);
            let at_s = now_s();
            server.queue.push(Queued { entry, at_s });
            if !queues {
                server.catch_up();
            }
            match &config {
                Some(config) if learns_commit => server.adopt(config),
                Some(config) if !server.is_static() => server.disk.proposed = Some(config.clone()),
                Some(_) | None => {}
            }
        }
        self.acknowledged.extend(is_committed.then_some(entry));
        self.drop_broken_links();
        is_committed
    }
}
