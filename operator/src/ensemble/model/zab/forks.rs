//! Simulates servers after a forced recovery or promotion has forked the history. Each branch is called a side, and is
//! identified by the epoch of its forced config. The original history is side 0.

use std::collections::BTreeSet;

use quorate_admin::site::Tombstone;
use quorate_admin::status::BlockerPage;

use super::{Kind, Server, Zab};
use crate::ensemble::membership::Membership;
use crate::members::ConfigVersion;

impl Server {
    pub(super) fn has_yielded(&self) -> bool {
        self.disk.yielded == Some(self.disk.config.version)
    }

    pub(super) fn takes_part(&self) -> bool {
        !self.has_yielded() && self.process.is_some_and(|process| process.is_admitted)
    }

    pub(super) fn blocker(&self) -> Option<&'static str> {
        let blocker = self.process?.blocker;
        (self.has_yielded().then_some(BlockerPage::YIELDED)).or(blocker)
    }

    fn tombstones(&self) -> impl Iterator<Item = &Tombstone> {
        let registry = self.disk.registry.iter();
        registry.flat_map(|found| &found.registry.removed)
    }

    /// Whether every voter in the config of `other` belongs to a removed site, according to removal records that `other` lacks.
    fn has_removed(&self, other: &Self) -> bool {
        let is_news = |removal: &&Tombstone| other.tombstones().all(|known| known != *removal);
        let is_removed =
            |id: &u8| (self.tombstones().filter(is_news)).any(|t| t.servers.contains(id));
        other.disk.config.voters.iter().all(is_removed)
    }
}

impl Zab {
    /// Records the start of a fork if `version` belongs to a config that a recovery or a promotion has forced.
    pub(super) fn note_fork(&mut self, version: ConfigVersion) {
        if version.is_forked_since(ConfigVersion::default()) && !version.is_of_reconfiguration() {
            self.forks.insert(version.epoch());
        }
    }

    fn side_at(&self, epoch: u64) -> u64 {
        self.forks.range(..=epoch).next_back().copied().unwrap_or(0)
    }

    pub(super) fn side_of(&self, config: &Membership) -> u64 {
        self.side_at(config.version.epoch())
    }

    /// Returns the branch of a forked history that the server `id` is on: the epoch of its forced config, or 0 for the
    /// original.
    pub(crate) fn side(&self, id: u8) -> u64 {
        let server = self.servers.get(&id);
        server.map_or(0, |server| self.side_of(&server.disk.config))
    }

    /// Iterates over the servers that `id` can reach, except those that have stopped serving in favor of another branch
    /// of a forked history.
    pub(super) fn peers(&self, id: u8) -> impl Iterator<Item = &Server> {
        let servers = self.servers.iter();
        servers
            .filter(move |(key, peer)| self.are_connected(id, **key) && !peer.has_yielded())
            .map(|(_, peer)| peer)
    }

    /// Whether the server `id` accepts a newer config from `peer`. A peer on another branch of a forked history is trusted
    /// only while it is serving.
    pub(super) fn may_adopt(&self, id: u8, peer: &Server) -> bool {
        let own = &self.servers[&id];
        let fences = own.kind == Kind::Quorate && peer.leader.is_some() && !own.has_removed(peer);
        !own.has_yielded() && (fences || self.side(id) == self.side_of(&peer.disk.config))
    }

    /// Compares the server `id` with reachable servers on other branches of a forked history. It may then have to stop
    /// serving in their favor (yield), or wait for them. Returns whether it may take part in Zab.
    pub(super) fn admit(&mut self, id: u8) -> bool {
        let (own, side) = (&self.servers[&id], self.side(id));
        let side_of = |peer: &Server| self.side_of(&peer.disk.config);
        let serving = || self.peers(id).filter(|peer| peer.leader.is_some());
        let is_starting = own.process.is_some_and(|process| !process.is_admitted);
        let is_alone = is_starting && serving().all(|peer| side_of(peer) != side);
        let gives_way = |peer: &Server| side_of(peer) < side && (is_alone || peer.has_removed(own));
        let yields = own.disk.config.voters.contains(&id) && serving().any(gives_way);
        let is_behind = self.peers(id).any(|peer| side_of(peer) > side);
        let awaits = is_alone && (is_behind || self.has_silent_site(id));
        if yields && !own.has_yielded() {
            self.journal.record(format!("server {id} yields"));
            let disk = &mut self.server(id).disk;
            disk.yielded = Some(disk.config.version);
            self.restart(id);
        } else if is_starting {
            self.block(id, awaits.then_some(BlockerPage::AWAITING_SITE));
            self.server(id).process.as_mut().unwrap().is_admitted = !awaits;
        }
        self.servers[&id].takes_part()
    }

    /// Whether the site of `id` has a quorum by itself, and cannot reach a site that may have replaced it. A promoted site
    /// expects no answer of a site that has not joined its branch.
    pub(super) fn has_silent_site(&self, id: u8) -> bool {
        let (own, side) = (&self.servers[&id], self.side(id));
        let records = (own.disk.registry.iter()).flat_map(|found| found.registry.sites.values());
        let sites = records.map(|record| record.servers.keys().copied().collect::<BTreeSet<u8>>());
        let (own_site, others): (Vec<_>, Vec<_>) = sites.partition(|site| site.contains(&id));
        let config = &own.disk.config;
        let is_quorum = |site| config.voters.intersection(site).count() >= config.quorum();
        let has_joined = |other: &u8| self.side(*other) == side;
        let answers = |other: &u8| self.are_connected(id, *other);
        let is_silent =
            |site: &BTreeSet<u8>| site.iter().any(has_joined) && !site.iter().any(answers);
        own_site.iter().any(is_quorum) && others.iter().any(is_silent)
    }

    /// Lets every server that waits for a silent site continue, as `confirm-no-promotion` does.
    pub(crate) fn confirm_no_promotion(&mut self) {
        let ids: Vec<u8> = self.servers.keys().copied().collect();
        for id in ids {
            if self.servers[&id].blocker() == Some(BlockerPage::AWAITING_SITE)
                && self.has_silent_site(id)
            {
                self.block(id, None);
                self.server(id).process.as_mut().unwrap().is_admitted = true;
            }
        }
    }

    pub(super) fn block(&mut self, id: u8, blocker: Option<&'static str>) {
        if let Some(process) = &mut self.server(id).process {
            process.blocker = blocker;
        }
    }

    /// Whether the server `id` is on another branch of a forked history than `leader`, and has transactions that
    /// `leader` lacks.
    pub(super) fn conflicts_with(&self, id: u8, leader: u8) -> bool {
        let [own, of_leader] = [id, leader].map(|id| &self.servers[&id].disk);
        self.servers[&id].kind == Kind::Quorate
            && self.side_at(own.epoch.into()) != self.side_at(of_leader.epoch.into())
            && own.log.iter().any(|entry| !of_leader.log.contains(entry))
    }

    /// Discards the log of every server that is blocked by a history conflict with its leader, as `accept-loss` does.
    pub(crate) fn accept_losses(&mut self) {
        for (id, server) in &mut self.servers {
            if server.blocker() == Some(BlockerPage::CONFLICT) {
                self.journal
                    .record(format!("the user accepts the loss of {id}"));
                server.disk.log.clear();
            }
        }
    }
}
