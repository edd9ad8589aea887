//! An abstract model of Zab: each server's disk, process and leader, and the acknowledged transactions.
//!
//! It covers partially replicated proposals, reconfigurations, lost disks, slow servers, observers, partitions between sites
//! (Kubernetes clusters), histories forked by a forced recovery, Apache servers that ignore reconfigurations, the handover of
//! votes from Apache servers in a migration, and servers of other ensembles. An election and a synchronization are atomic.
//!
//! Servers are keyed by their ids. The old server of a migration shares its id with a new one, so its key is `OLD_BASE`
//! plus the id.

mod admin;
mod forks;
mod invariants;
mod lag;
mod protocol;
pub(crate) mod strangers;

use std::collections::{BTreeMap, BTreeSet};

use quorate_admin::site::VersionedRegistry;

use self::lag::Queued;
pub(crate) use self::lag::Slowness;
use self::strangers::Strangers;
use super::clients::Clients;
use super::journal::Journal;
use super::now_s;
use super::peer_tls::PeerTls;
use super::tenants::Tenants;
use crate::ensemble::membership::Membership;
use crate::members::ConfigVersion;
use crate::seeded_rng::SeededRng;

/// The offset that is added to the id of a migration's old server to form its key in `Zab::servers`. No test has an observer
/// in this range.
pub(crate) const OLD_BASE: u8 = 200;

/// The epoch of the transactions in the simulated backup, from which an ensemble can be bootstrapped.
pub(crate) const BACKUP_EPOCH: u32 = 7;

/// The implementation of a server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Kind {
    #[default]
    Quorate,
    /// An Apache server. `is_dynamic` is `reconfigEnabled`, and `shows_config` says whether it answers `conf`.
    Apache {
        is_dynamic: bool,
        shows_config: bool,
    },
}

/// A transaction in a server's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    pub(crate) zxid: u64,
    /// A unique number that distinguishes transactions with the same zxid in diverged histories.
    serial: u32,
}

/// The persistent state of a server.
#[derive(Clone, Debug, Default)]
pub(crate) struct Disk {
    pub(crate) log: Vec<Entry>,
    /// The last epoch whose start the server acknowledged.
    pub(crate) epoch: u32,
    /// Whether the disk still holds everything that the server has acknowledged.
    pub(crate) is_whole: bool,
    /// The latest committed config that the server knows.
    pub(crate) config: Membership,
    /// A config in the log that is not committed, as far as the server knows.
    pub(crate) proposed: Option<Membership>,
    /// The ensemble id stored on the disk. The server refuses to start with any other `quorate.ensembleId`.
    pub(crate) ensemble_id: Option<String>,
    /// The lineage of the history, from the last Quorate leader.
    lineage: Option<u32>,
    /// Whether the server has joined the neighbouring ensemble. The other fields then describe an empty disk.
    pub(crate) has_neighbours_data: bool,
    registry: Option<VersionedRegistry>,
    /// Whether the disk has a restored backup, which the server loads on the bootstrap request.
    has_backup: bool,
    /// Whether the server has taken over the vote of an Apache server during a migration.
    pub(crate) has_moved_vote: bool,
    /// The config version at which the server stopped serving in favor of another branch of a forked history. The server may serve
    /// again once it adopts a later config.
    yielded: Option<ConfigVersion>,
}

impl Disk {
    pub(crate) fn zxid(&self) -> u64 {
        self.log.last().map_or(0, |entry| entry.zxid)
    }

    /// Returns the epoch and the last zxid, by which an election compares the servers' histories.
    pub(crate) fn history(&self) -> (u32, u64) {
        (self.epoch, self.zxid())
    }
}

/// The startup settings that determine a server's role in the protocol.
#[derive(Clone, Debug, Default)]
pub(crate) struct Launch {
    /// The site, or the group of machines, in which the server runs.
    pub(crate) site: usize,
    /// The member list in `zoo.cfg`.
    pub(crate) list: Membership,
    pub(crate) is_observer: bool,
    /// Whether the server checks its peers' configs for a forked history, as the servers of a multi-cluster ensemble do.
    pub(crate) compares_configs: bool,
    /// The member lines that the config will have once the server's migration is complete; empty if it is not migrating.
    pub(crate) migrates_to: Vec<String>,
    pub(crate) tls: PeerTls,
}

#[derive(Clone, Copy, Debug)]
struct Process {
    instance: u32,
    started_s: i64,
    /// The highest spec generation of any migration request so far; requests with a lower one are rejected. `released` is the
    /// generation of the request that allowed the replaced Apache server to restart, for a rollback.
    generation: i64,
    released: Option<i64>,
    /// Whether the server may take part in Zab. In a multi-cluster ensemble it must first check its peers for a forked history.
    is_admitted: bool,
    /// The reported reason for not serving: `conflict` if the server has transactions that a leader on another branch of a forked
    /// history lacks, or `awaiting-site` if it waits at startup for a silent site or the servers of a newer branch.
    blocker: Option<&'static str>,
}

/// A simulated server, running or stopped.
#[derive(Clone, Debug, Default)]
pub(crate) struct Server {
    pub(crate) kind: Kind,
    pub(crate) disk: Disk,
    /// The revision of the settings that the server has applied, which other sites see.
    pub(crate) revision: Option<String>,
    pub(crate) launch: Launch,
    process: Option<Process>,
    /// The id of the leader that the server follows, or its own id if it leads; `None` while it is not serving.
    leader: Option<u8>,
    /// The leader's proposals that the server has not logged yet, oldest first. Empty unless the server is slow.
    queue: Vec<Queued>,
}

impl Server {
    fn is_static(&self) -> bool {
        matches!(
            self.kind,
            Kind::Apache {
                is_dynamic: false,
                ..
            }
        )
    }

    fn is_migrating(&self) -> bool {
        let mut lines = self.launch.migrates_to.iter();
        !self.launch.migrates_to.is_empty()
            && !lines.any(|line| self.disk.config.lines.contains(line))
    }

    /// Stores `config` as the committed config if the server has none, or if `config` is newer and the
    /// server's membership is not static.
    fn adopt(&mut self, config: &Membership) {
        let own = &self.disk.config;
        if own.voters.is_empty() || (!self.is_static() && config.version > own.version) {
            self.disk.config = config.clone();
            self.disk
                .proposed
                .take_if(|proposed| proposed.version <= config.version);
        }
    }
}

/// All servers and the network between them.
#[derive(Clone, Debug)]
pub(crate) struct Zab {
    pub(crate) servers: BTreeMap<u8, Server>,
    /// The sites that are cut off from all others.
    pub(crate) isolated: BTreeSet<usize>,
    pub(crate) slow: BTreeMap<u8, Slowness>,
    /// The servers whose election port fails the reachability test.
    pub(crate) closed_ports: BTreeSet<u8>,
    /// The probability, in percent, that a proposal or the commit of a config reaches a follower.
    pub(crate) reach_percent: u64,
    /// Whether the user has accepted the loss of writes, by forcing one site to continue without a quorum or by deleting too many
    /// volumes. There may then be two leaders until one is fenced.
    pub(crate) is_forced: bool,
    pub(crate) acknowledged: Vec<Entry>,
    /// The source of all random choices in the world.
    pub(crate) dice: SeededRng,
    pub(crate) journal: Journal,
    pub(crate) clients: Clients,
    pub(crate) tenants: Tenants,
    pub(crate) strangers: Strangers,
    /// The serving voters that an operator has stopped and that have not rejoined. Maps the server id to the
    /// instance number of the stopped process.
    away: BTreeMap<u8, u32>,
    /// The server whose data a forced recovery keeps after the loss of the quorum. Cleared at the next election.
    survivor: Option<u8>,
    /// A counter that provides unique numbers for processes and transactions.
    serial: u32,
    pub(crate) is_founded: bool,
    /// The epochs of all configs that were imposed without a quorum, by a recovery or a site's promotion.
    /// Each starts a new branch of the history.
    forks: BTreeSet<u64>,
}

impl Zab {
    pub(super) fn new() -> Self {
        Self {
            servers: BTreeMap::new(),
            isolated: BTreeSet::new(),
            slow: BTreeMap::new(),
            closed_ports: BTreeSet::new(),
            reach_percent: 100,
            is_forced: false,
            acknowledged: Vec::new(),
            dice: SeededRng::new(1),
            journal: Journal::default(),
            clients: Clients::default(),
            tenants: Tenants::default(),
            strangers: Strangers::default(),
            away: BTreeMap::new(),
            survivor: None,
            serial: 0,
            is_founded: false,
            forks: BTreeSet::new(),
        }
    }

    /// Returns the server `id`, and creates it with an empty disk if it does not exist.
    pub(crate) fn server(&mut self, id: u8) -> &mut Server {
        self.servers.entry(id).or_default()
    }

    /// Starts a new process for a server.
    pub(crate) fn start(&mut self, id: u8, launch: Launch) {
        self.stop(id);
        self.serial += 1;
        let process = Process {
            instance: self.serial,
            started_s: now_s(),
            generation: 0,
            released: None,
            is_admitted: !launch.compares_configs || self.server(id).kind != Kind::Quorate,
            blocker: None,
        };
        self.note_fork(launch.list.version);
        let server = self.server(id);
        // A server stores a config only once it has had a leader. Until then, it uses the member list in `zoo.cfg`.
        if server.disk.epoch == 0 && !launch.list.voters.is_empty() {
            server.disk.config = Membership::default();
        }
        server.adopt(&launch.list);
        server.disk.is_whole |= server.kind != Kind::Quorate;
        (server.process, server.launch) = (Some(process), launch);
        self.check_vote_is_unique(id);
    }

    /// Restarts a server with unchanged settings.
    pub(crate) fn restart(&mut self, id: u8) {
        self.start(id, self.servers[&id].launch.clone());
    }

    /// Lets a server that has no member list read `list` from its `zoo.cfg`.
    pub(super) fn reread(&mut self, id: u8, list: &Membership) {
        if self.server(id).disk.config.voters.is_empty() {
            self.server(id).adopt(list);
        }
    }

    pub(crate) fn stop(&mut self, id: u8) {
        if self.runs(id) {
            self.server(id).process = None;
            self.drop_broken_links();
        }
    }

    /// Restores a backup onto an empty disk.
    pub(super) fn restore_backup(&mut self, id: u8) {
        let disk = &mut self.server(id).disk;
        disk.has_backup = disk.epoch == 0;
    }

    /// Stops a server and erases its disk. Once no voter has data, the checks allow a new ensemble to be bootstrapped.
    pub(crate) fn erase(&mut self, id: u8) {
        self.stop(id);
        self.servers.remove(&id);
        if self
            .servers
            .values()
            .all(|s| s.disk.epoch == 0 || s.launch.is_observer)
        {
            self.acknowledged.clear();
            self.away.clear();
            (self.is_founded, self.is_forced) = (false, false);
        }
    }

    /// Stops all servers, and gives them the disks that they had in `snapshot`.
    pub(crate) fn roll_back(&mut self, snapshot: &Self) {
        self.servers.clone_from(&snapshot.servers);
        self.servers.retain(|_, server| !server.launch.is_observer);
        for server in self.servers.values_mut() {
            (server.process, server.leader) = (None, None);
            server.queue.clear();
        }
        self.acknowledged.clone_from(&snapshot.acknowledged);
        self.survivor = snapshot.survivor;
        self.away.clear();
        (self.is_founded, self.is_forced) = (snapshot.is_founded, snapshot.is_forced);
    }

    /// Replaces `from` with `to` in the member lines of every server, as a user who edits the files does.
    pub(crate) fn edit_lines(&mut self, from: &str, to: &str) {
        for server in self.servers.values_mut() {
            let lines = &mut server.disk.config.lines;
            *lines = lines.iter().map(|line| line.replace(from, to)).collect();
        }
    }

    /// Cuts `site` off from the others.
    pub(crate) fn isolate(&mut self, site: usize) {
        self.isolated.insert(site);
        self.drop_broken_links();
    }

    pub(crate) fn runs(&self, id: u8) -> bool {
        self.servers
            .get(&id)
            .is_some_and(|server| server.process.is_some())
    }

    pub(crate) fn leader_of(&self, id: u8) -> Option<u8> {
        self.servers.get(&id)?.leader
    }

    pub(crate) fn leaders(&self) -> BTreeSet<u8> {
        self.servers
            .values()
            .filter_map(|server| server.leader)
            .collect()
    }

    /// Returns the newest committed config on any server's disk. Ignores servers that have stopped serving in favor of another
    /// branch of a forked history.
    pub(crate) fn config(&self) -> Membership {
        let servers = self.servers.values().filter(|server| !server.has_yielded());
        let disks = servers.map(|server| &server.disk);
        let newest =
            disks.max_by_key(|disk| (disk.config.version, disk.epoch, disk.config.voters.len()));
        newest.map(|disk| disk.config.clone()).unwrap_or_default()
    }

    /// Returns the copy that server `id` holds of the registry, the state shared by the sites of a multi-cluster ensemble.
    pub(crate) fn registry(&self, id: u8) -> Option<VersionedRegistry> {
        self.servers.get(&id)?.disk.registry.clone()
    }

    /// Returns the server id under which the server at `key` in `servers` votes. Returns `None` for an observer, and for a
    /// migration's new server that has not yet taken over its Apache server's vote.
    fn vote_of(&self, key: u8) -> Option<u8> {
        let server = self.servers.get(&key)?;
        let abstains =
            server.launch.is_observer || (server.is_migrating() && !server.disk.has_moved_vote);
        (!abstains).then_some(key % OLD_BASE)
    }

    fn has_quorum(&self, config: &Membership, present: &BTreeSet<u8>) -> bool {
        let votes = present.iter().filter_map(|key| self.vote_of(*key));
        votes.filter(|id| config.voters.contains(id)).count() >= config.quorum()
    }

    fn is_voter_in(&self, config: &Membership, key: u8) -> bool {
        self.vote_of(key)
            .is_some_and(|id| config.voters.contains(&id))
    }

    fn are_connected(&self, a: u8, b: u8) -> bool {
        let site = |id: u8| self.servers[&id].launch.site;
        let is_open = |id: u8| !self.isolated.contains(&site(id));
        self.runs(a) && self.runs(b) && (site(a) == site(b) || (is_open(a) && is_open(b)))
    }

    /// Whether two servers can use each other's peer ports.
    fn are_linked(&self, a: u8, b: u8) -> bool {
        let tls = |id: u8| &self.servers[&id].launch.tls;
        self.are_connected(a, b) && tls(a).connects_to(tls(b))
    }

    /// Returns the servers that serve under `leader`, including the leader.
    fn followers(&self, leader: u8) -> BTreeSet<u8> {
        let servers = self.servers.iter();
        servers
            .filter(|(_, server)| server.leader == Some(leader))
            .map(|(id, _)| *id)
            .collect()
    }
}
