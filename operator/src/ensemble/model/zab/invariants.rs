//! The safety invariants of the simulated servers, and the predicates that say which faults the ensemble must survive.

use super::{Disk, OLD_BASE, Zab};

impl Zab {
    /// Checks that a new leader is the only one, and has every acknowledged transaction.
    pub(super) fn check_election(&mut self, id: u8) {
        self.survivor = None;
        let disk = &self.servers[&id].disk;
        if std::mem::replace(&mut self.is_founded, true) && disk.epoch == 0 {
            self.journal
                .fail(format!("server {id} leads a second ensemble"));
        }
        if self.is_forced {
            return;
        }
        if let Some(other) = self.leaders().first() {
            self.journal
                .fail(format!("server {id} is elected while {other} leads"));
        }
        if let Some(entry) = self
            .acknowledged
            .iter()
            .find(|entry| !disk.log.contains(entry))
        {
            self.journal.fail(format!(
                "server {id} is elected without the acknowledged write {:#x}",
                entry.zxid
            ));
        }
    }

    /// Checks that no other running server votes under the same id.
    pub(super) fn check_vote_is_unique(&mut self, key: u8) {
        let Some(id) = self.vote_of(key) else { return };
        let mut others = self
            .servers
            .keys()
            .filter(|other| **other != key && self.runs(**other));
        if others.any(|other| self.vote_of(*other) == Some(id)) {
            self.journal
                .fail(format!("an old and a new server both vote as {id}"));
        }
    }

    /// Records that an operator stops a server. For an in-sync voter, checks that no other voter is still down after an
    /// operator's stop, and that the remaining quorum does not lag.
    pub(crate) fn note_stop(&mut self, key: u8) {
        let (Some(leader), Some(id)) = (self.leader_of(key), self.vote_of(key)) else {
            return;
        };
        if self.servers[&leader].disk.config.voters.contains(&id) {
            let step = format!("voter {id} is stopped");
            self.check_none_away(id, &step);
            self.check_keeps_up(&self.config(), &[key].into(), &step);
            self.away
                .insert(id, self.servers[&key].process.unwrap().instance);
        }
    }

    /// Checks that no voter other than `id` is still down because an operator stopped it.
    pub(crate) fn check_none_away(&mut self, id: u8, step: &str) {
        self.note_returns();
        if let Some(other) = self.away.keys().find(|other| **other != id) {
            self.journal
                .fail(format!("{step} while voter {other} is away"));
        }
    }

    /// Removes a voter from the set of stopped voters once a new process serves under its id, or it has lost its vote.
    pub(super) fn note_returns(&mut self) {
        for (id, old) in self.away.clone() {
            let is_back = self.servers.iter().any(|(key, server)| {
                server.leader.is_some()
                    && self.vote_of(*key) == Some(id)
                    && server
                        .process
                        .is_some_and(|process| process.instance != old)
            });
            if is_back || !self.config().voters.contains(&id) {
                self.away.remove(&id);
            }
        }
    }

    /// Records a forced recovery from `id`, which gives up the transactions that this server lacks. Reports a violation if the
    /// recovery was needless, because a quorum of the voters still has data.
    pub(crate) fn note_recovery(&mut self, id: u8) {
        if self.voters_with_data().len() >= self.config().quorum() && !self.is_forced {
            self.journal.fail(format!(
                "server {id} continues alone, although a quorum has data"
            ));
        }
        self.survivor = Some(id);
        let log = self.server(id).disk.log.clone();
        self.acknowledged.retain(|entry| log.contains(entry));
    }

    /// Whether the server `id` is a voter whose data must be kept: the user has neither abandoned it nor accepted data loss.
    pub(crate) fn is_needed(&self, id: u8) -> bool {
        self.is_founded
            && !self.is_forced
            && self.survivor.is_none_or(|survivor| survivor == id)
            && self.config().voters.contains(&id)
    }

    /// Returns the voters, running or not, whose disks hold every transaction that they acknowledged.
    pub(crate) fn voters_with_data(&self) -> Vec<u8> {
        let is_whole = |id: &u8| {
            self.servers
                .get(id)
                .is_some_and(|server| server.disk.is_whole)
        };
        self.config().voters.into_iter().filter(is_whole).collect()
    }

    /// Whether some server has logged a config without knowing that it is committed.
    pub(crate) fn is_reconfiguring(&self) -> bool {
        let version = self.config().version;
        let mut proposals = self
            .servers
            .values()
            .flat_map(|server| &server.disk.proposed);
        proposals.any(|proposed| proposed.version >= version)
    }

    /// Returns the disks of the voters, other than `except`, that have their data and the committed config.
    fn current_disks(&self, except: Option<u8>) -> Vec<&Disk> {
        let config = self.config();
        // An Apache server that a migration has stopped never restarts, so its disk does not count.
        let stays = |key: u8| {
            key < OLD_BASE || (self.runs(key) && !self.away.contains_key(&(key - OLD_BASE)))
        };
        let counts = |key: u8| Some(key) != except && self.is_voter_in(&config, key) && stays(key);
        let disks = self
            .servers
            .iter()
            .filter(|(key, _)| counts(**key))
            .map(|(_, server)| &server.disk);
        disks
            .filter(|disk| disk.epoch > 0 && disk.config.version == config.version)
            .collect()
    }

    /// Whether all voters have their data and the committed config, and no reconfiguration is in progress.
    pub(crate) fn voters_agree(&self) -> bool {
        self.current_disks(None).len() == self.config().voters.len() && !self.is_reconfiguring()
    }

    /// Whether the ensemble must survive the loss of a server's disk: every quorum of the other voters has each
    /// acknowledged transaction, and no reconfiguration is in progress.
    pub(crate) fn may_lose(&self, id: u8) -> bool {
        let (disks, quorum) = (self.current_disks(Some(id)), self.config().quorum());
        let lacking = |entry| {
            disks
                .iter()
                .filter(|disk| !disk.log.contains(entry))
                .count()
        };
        disks.len() >= quorum
            && !self.is_reconfiguring()
            && self
                .acknowledged
                .iter()
                .all(|entry| lacking(entry) < quorum)
    }

    /// Whether the in-sync voters outside `site` are a quorum.
    pub(crate) fn has_quorum_without(&self, site: usize) -> bool {
        let others = self
            .servers
            .iter()
            .filter(|(_, s)| s.launch.site != site && s.leader.is_some());
        self.has_quorum(&self.config(), &others.map(|(id, _)| *id).collect())
    }
}
