//! The admin API of the simulated servers. An `Err` is the message with which a server rejects the request.

use std::collections::{BTreeMap, BTreeSet};

use quorate_admin::site::{
    Answer, ExternalStatus, RegistryWrite, Survey, SurveyedServer, VersionedRegistry,
};
use quorate_admin::status::{
    BlockerPage, ConfigPage, LearnerPage, MigrationPage, SettingsPage, StatusPage,
};
use quorate_admin::{History, Role, Zxid};

use super::strangers::lineage_page;
use super::{BACKUP_EPOCH, Entry, Kind, OLD_BASE, Zab, now_s};
use crate::ensemble::membership::ServerLine;
use crate::ensemble::model::settings::membership;
use crate::members::{BootstrapRequest, MemberReport, MembershipChange, VoteAction, VoteRequest};

/// The zxid of the only transaction in the backup.
const BACKUP_ZXID: u64 = (BACKUP_EPOCH as u64) << 32 | 1;

fn settings_page(revision: String) -> SettingsPage {
    SettingsPage {
        revision,
        refused: None,
        pending: Vec::new(),
    }
}

impl Zab {
    /// Returns the status report of the server `id`; `None` while it does not run.
    pub(crate) fn report(&self, id: u8) -> Option<MemberReport> {
        Some(self.status(id)?.try_into().unwrap())
    }

    pub(crate) fn status(&self, id: u8) -> Option<StatusPage<u8>> {
        let server = self.servers.get(&id)?;
        let (process, disk) = (server.process?, &server.disk);
        let role = match server.leader {
            None => Role::Looking,
            Some(leader) if leader == id => Role::Leader,
            Some(_) if self.vote_of(id).is_none() => Role::Observer,
            Some(_) if server.kind != Kind::Quorate && !self.is_voter_in(&disk.config, id) => {
                Role::Observer
            }
            Some(_) => Role::Follower,
        };
        let learners = self.followers(id).into_iter().filter(|other| *other != id);
        let own = (server.leader == Some(id)).then(|| self.learner(id, id));
        let own = own.unwrap_or_default();
        Some(
            self.with_strangers(StatusPage {
                server_id: id,
                instance_id: process.instance.to_string(),
                instance_hash: self.instance_hash(id, process.instance),
                ensemble_id: disk.ensemble_id.clone(),
                lineage: disk.lineage.map(lineage_page),
                restored: disk.has_backup.then_some(Zxid::from_u64(BACKUP_ZXID)),
                migration: server.is_migrating().then(|| MigrationPage {
                    server_id: id,
                    votes: disk.has_moved_vote,
                    released: process.released,
                    problem: server
                        .leader
                        .is_none()
                        .then(|| "it is not in sync with a leader".to_owned()),
                }),
                role,
                blocker: server.blocker().map(|reason| BlockerPage {
                    reason: reason.to_owned(),
                    ..BlockerPage::default()
                }),
                serving: server.leader.is_some(),
                protects_sessions: Some(self.tenants.protects_sessions()),
                history: if disk.is_whole {
                    History::Whole
                } else {
                    History::Lost
                },
                leader: server.leader.map(|key| key % OLD_BASE),
                epoch: disk.epoch,
                zxid_logged: Zxid::from_u64(self.received_zxid(id)),
                zxid_committed: Zxid::from_u64(self.received_zxid(id)),
                disk_lag_txns: own.lag_txns,
                disk_lag_ms: own.lag_ms,
                config: ConfigPage {
                    version: disk.config.version.to_string(),
                    voters: disk.config.voters.iter().copied().collect(),
                    members: disk.config.lines.clone(),
                    proposed: disk.proposed.is_some(),
                    proposed_voters: disk
                        .proposed
                        .iter()
                        .flat_map(|config| config.voters.clone())
                        .collect(),
                    ..ConfigPage::default()
                },
                settings: server.revision.clone().map(settings_page),
                peer_failures: self.peer_failures(id),
                learners: learners.map(|key| self.learner(id, key)).collect(),
                uptime_ms: (now_s() - process.started_s).unsigned_abs() * 1000,
                ..StatusPage::default()
            }),
        )
    }

    fn peer_failures(&self, id: u8) -> Option<Vec<String>> {
        let fails = |other: &u8| self.are_connected(id, *other) && !self.are_linked(id, *other);
        (self.servers.keys().any(fails)).then(|| vec!["TLS: the handshake failed".to_owned()])
    }

    /// Returns the state of the server at `key`, as its `leader` reports it.
    fn learner(&self, leader: u8, key: u8) -> LearnerPage<u8> {
        let server = &self.servers[&key];
        let process = server.process.filter(|_| server.kind == Kind::Quorate);
        LearnerPage {
            server_id: self.vote_of(key).unwrap_or(key),
            instance_hash: process.and_then(|process| self.instance_hash(leader, process.instance)),
            voter: self.is_voter_in(&self.servers[&leader].disk.config, key),
            synced: true,
            lag_txns: u64::try_from(server.queue.len()).unwrap(),
            lag_ms: server.lag_s().unsigned_abs() * 1000,
            ..LearnerPage::default()
        }
    }

    fn answer(&self, from: u8, to: u8, host: &str) -> Answer {
        let Some(page) = self.status(to).filter(|_| self.are_connected(from, to)) else {
            return Answer::Silent(format!("{host}:8080 does not answer"));
        };
        let Kind::Apache { shows_config, .. } = self.servers[&to].kind else {
            return Answer::Site(Box::new(page));
        };
        if !page.serving {
            return Answer::External(ExternalStatus::default());
        }
        Answer::External(ExternalStatus {
            version: Some("3.9.4".to_owned()),
            mode: Some(page.role),
            zxid: Some(page.zxid_logged.as_u64().max(u64::from(page.epoch) << 32)),
            config_version: shows_config.then_some(page.config.version),
            members: if shows_config {
                page.config.members
            } else {
                Vec::new()
            },
        })
    }

    /// Asks the server `id` for the state of all servers that it can reach, as the operator's survey request does.
    pub(crate) fn survey(&self, id: u8, check_reachability: bool) -> Result<Survey, String> {
        let server = self.servers.get(&id).filter(|_| self.runs(id));
        let disk = &server.ok_or("the server does not run")?.disk;
        let seeds = self.servers.iter().filter(|(other, seed)| {
            seed.launch.site != self.servers[&id].launch.site && self.are_connected(id, **other)
        });
        let mut hosts: BTreeMap<u8, String> = seeds
            .map(|(other, _)| (*other, format!("seed-{other}")))
            .collect();
        let records = disk
            .registry
            .iter()
            .flat_map(|found| found.registry.sites.values());
        hosts.extend(records.flat_map(|record| record.servers.clone()));
        hosts.extend(
            disk.config
                .server_lines()
                .map(|line| (line.id, line.host().to_owned())),
        );
        hosts.remove(&id);
        let servers = hosts.into_iter().map(|(other, host)| {
            let is_closed = self.closed_ports.contains(&other) || !self.are_connected(id, other);
            let failure = is_closed.then(|| format!("{host}:3888 refuses connections"));
            let server = SurveyedServer {
                answer: self.answer(id, other, &host),
                unreachable: check_reachability.then(|| failure.into_iter().collect()),
                host,
            };
            (other, server)
        });
        Ok(Survey {
            registry: disk.registry.clone(),
            servers: servers.collect(),
            problems: Vec::new(),
        })
    }

    fn forward(&self, via: u8) -> Result<u8, String> {
        self.leader_of(via)
            .ok_or_else(|| "this server has no leader".to_owned())
    }

    pub(crate) fn write_registry(&mut self, via: u8, write: &RegistryWrite) -> Result<(), String> {
        let leader = self.forward(via)?;
        if self.registry(leader).map(|found| found.version) != write.from_version {
            return Err("BadVersion".to_owned());
        }
        let version = write.from_version.map_or(0, |version| version + 1);

        self.propose(leader, None, 100);
        for id in self.followers(leader) {
            self.server(id).disk.registry = Some(VersionedRegistry {
                version,
                registry: write.registry.clone(),
            });
        }
        Ok(())
    }

    /// Proposes a reconfiguration. Returns false if the leader's term ended, so that the outcome is unknown.
    pub(crate) fn reconfigure(
        &mut self,
        via: u8,
        change: &MembershipChange,
    ) -> Result<bool, String> {
        let leader = self.forward(via)?;
        let before = self.servers[&leader].disk.config.clone();
        if self.servers[&leader].is_static() {
            return Err("ReconfigDisabled".to_owned());
        }
        if Some(before.version.to_string()) != change.from_version {
            return Err("BadVersion".to_owned());
        }
        if !change.joining.iter().all(|line| line.contains(';')) {
            return Err("the client port is missing".to_owned());
        }
        let kept = match change.members.is_empty() {
            true => &before.lines,
            false => &change.members,
        };
        let lines = kept.iter().chain(&change.joining);
        let mut lines: BTreeMap<u8, String> = lines
            .map(|line| (ServerLine::parse(line).unwrap().id, line.clone()))
            .collect();
        lines.retain(|id, _| !change.leaving.contains(id));
        let after = membership(lines.into_values().collect());
        let followers = self.followers(leader);
        if !self.has_quorum(&after, &followers) {
            return Err("NewConfigNoQuorum".to_owned());
        }
        let is_static = |id: &&u8| self.servers.get(id).is_some_and(super::Server::is_static);
        if let Some(id) = before
            .voters
            .iter()
            .find(is_static)
            .filter(|_| after.voters != before.voters)
        {
            self.journal
                .fail(format!("a vote moves although server {id} is static"));
        }
        if after.voters != before.voters {
            let step = format!("the voters change to {:?}", after.voters);
            self.check_keeps_up(&after, &BTreeSet::new(), &step);
        }
        Ok(self.propose(leader, Some(after), self.reach_percent))
    }

    fn check_instance(&self, id: u8, instance_id: &str) -> Result<(), String> {
        let process = self.servers[&id]
            .process
            .filter(|process| process.instance.to_string() == instance_id);
        process
            .map(drop)
            .ok_or_else(|| "the server has restarted".to_owned())
    }

    /// Handles a bootstrap request: lets an empty server vote, after loading the restored backup if it has one.
    pub(crate) fn bootstrap(&mut self, id: u8, request: BootstrapRequest) -> Result<(), String> {
        self.check_instance(id, request.instance_id.as_deref().unwrap_or_default())?;
        let disk = &mut self.server(id).disk;
        if disk.epoch > 0
            || disk.has_backup != request.restored
            || disk.ensemble_id != request.ensemble_id
        {
            return Err("the server has other data".to_owned());
        }
        disk.is_whole = true;
        if std::mem::take(&mut disk.has_backup) {
            (disk.epoch, disk.log) = (
                BACKUP_EPOCH,
                vec![Entry {
                    zxid: BACKUP_ZXID,
                    serial: 0,
                }],
            );
            self.restart(id);
        }
        Ok(())
    }

    /// Handles a migration request that moves a vote between an Apache server and the new server `id`.
    pub(crate) fn move_vote(&mut self, id: u8, request: VoteRequest) -> Result<(), String> {
        self.check_instance(id, request.instance_id.as_deref().unwrap_or_default())?;
        let generation = i64::from(request.generation);
        let leader = self.forward(id)?;
        let server = self.server(id);
        let (is_migrating, process) = (server.is_migrating(), server.process.as_mut().unwrap());
        if !is_migrating || generation < process.generation {
            return Err("the request is outdated".to_owned());
        }
        process.generation = generation;
        match (request.action, server.disk.has_moved_vote) {
            (VoteAction::Vote, true) | (VoteAction::Withdraw, false) => return Ok(()),
            (VoteAction::Release, true) => return Err("this server votes".to_owned()),
            (VoteAction::Release, false) => {
                process.released = Some(generation);
                self.propose(leader, None, 100);
                return Ok(());
            }
            (VoteAction::Vote, false) => {
                self.propose(leader, None, 100);
            }
            (VoteAction::Withdraw, true) => self.note_stop(id),
        }
        self.server(id).disk.has_moved_vote ^= true;
        self.restart(id);
        Ok(())
    }

    pub(crate) fn transfer(&mut self, via: u8, target: u8) -> Result<(), String> {
        let followers = self.followers(via);
        if !followers.contains(&target) || !self.servers[&via].disk.config.voters.contains(&target)
        {
            return Err(
                "this server is not the leader, or the target is not an in-sync voter".to_owned(),
            );
        }
        self.begin_epoch(target, &followers);
        Ok(())
    }
}
