//! The configuration of a run, and the parameters that are drawn from its seed.

use std::collections::{BTreeMap, BTreeSet};

use zk_core::config::{ClientLimits, FlowLimits, MultiReadLimits};

use crate::dice::Dice;
use crate::keeper_rollout::Rollout;
use crate::limits::{AMPLE_BYTES, MULTI_READ_BYTES, TXN_BYTES};
use crate::link_faults::LinkFaults;
use crate::sim_bug::SimBug;
use crate::storage_options::StorageOptions;

/// An administrative operation that is performed on the ensemble while faults are injected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Operation {
    /// No administrative operation.
    None,
    /// Migrate votes to new machines and back.
    Migration,
    /// Destroy the ensemble and restore it from a backup.
    Restore,
    /// Make administrator mistakes: restore a single member, put back a stale copy of a disk, or clone a machine.
    Mistakes,
    /// Damage or replace any number of disks, force recoveries, and accept the losses.
    Disasters,
    /// Degrade links, disks and CPUs for the whole run, instead of injecting random faults.
    Degradation,
    /// Serve clients over slow links with finite buffers, beside stalled ones, instead of injecting random faults.
    SlowClients,
    /// Fill small disks and memories with data, rewrites and the files of other programs.
    Exhaustion,
    /// Lose, cut off, promote, restore, remove and recreate the sites of an ensemble, instead of injecting random faults.
    Sites,
    /// Wipe, copy, rename, join and resize servers, and then follow their advice, instead of injecting random faults.
    Runbooks,
    /// Interrupt each step of a join or a recovery once, instead of injecting random faults.
    Interruptions,
    /// Restart reconfigured servers with an outdated list of members, instead of injecting random faults.
    StaleLists,
    /// Swap addresses with a second ensemble beside a stranger, instead of injecting random faults.
    Neighbours,
}

impl Operation {
    /// Whether the simulated administrator of `runbooks.rs` drives the run, instead of random fault injection.
    pub(crate) fn has_administrator(self) -> bool {
        matches!(
            self,
            Self::Runbooks | Self::Interruptions | Self::StaleLists
        )
    }
}

/// The caller's configuration of a simulation run.
#[derive(Debug, Clone, Copy)]
pub struct RunConfig {
    /// The seed from which all random choices of the run derive.
    pub seed: u64,
    /// Number of voters, 3 or 5; `None` lets the seed decide.
    pub servers: Option<u8>,
    /// Whether to run reconfigurations; `None` lets the seed decide.
    pub reconfigs: Option<bool>,
    /// Whether to run drills (one fault at a time) instead of random faults; `None` lets the seed decide.
    pub drills: Option<bool>,
    /// Whether to run scripted multi-fault scenarios; `None` lets the seed decide.
    pub scenarios: Option<bool>,
    /// Whether servers have ClickHouse Keeper's extensions and clients use them; `None` lets the seed decide.
    pub keeper: Option<bool>,
    /// The administrative operation to perform; `None` lets the seed decide.
    pub operation: Option<Operation>,
    /// Number of events to simulate before fault injection stops.
    pub steps: u64,
    /// A deliberate bug in the simulator's own models, to test that the invariants detect it.
    pub bug: Option<SimBug>,
    /// Whether to print every event.
    pub trace: bool,
    /// Skips the checks of protocol-internal guarantees, such as quorum durability and established epochs. A violation
    /// must then be caught through its consequences.
    pub effects_only: bool,
}

/// Default number of events before fault injection stops, which is about 15 seconds of virtual time.
pub const STEPS_DEFAULT: u64 = 15_000;

/// Seed salt for the separate random stream that decides on session modes and reconfigurations.
const SESSIONS_SALT: u64 = 0x7365_7373_696f_6e73;

/// Seed salt for the random stream that decides whether clients restart their xids on each connection.
const XID_RESET_SALT: u64 = 0x6e75_6d62_6572_7321;

/// Seed salt for the random stream that decides on drills and the heartbeat timeout.
const DRILLS_SALT: u64 = 0x6472_696c_6c73_2121;

/// Seed salt for the random stream of migrations, restores and administrator mistakes.
const OPERATIONS_SALT: u64 = 0x6d69_6772_6174_6521;

/// Seed salt for the random stream that decides whether observer masters are enabled.
const OBSERVER_MASTERS_SALT: u64 = 0x6d61_7374_6572_7321;

/// Seed salt for the random stream of per-server differences, scenarios and drills.
const SCENARIOS_SALT: u64 = 0x7374_6f72_6965_1ad0;

/// Seed salt for the random stream that decides on connection fault rates and client behavior.
const LINK_FAULTS_SALT: u64 = 0x6c69_6e6b_7320_6c6f;

/// Seed salt for the random stream that decides whether the servers are configured as if they were being backed up.
const BACKUPS_SALT: u64 = 0x6261_636b_7570;

/// Seed salt for the random stream of disk loss and corruption.
const DISK_FAULTS_SALT: u64 = 0x6469_736b_7320_6c6f;

/// Seed salt for the random stream of everything that concerns ClickHouse Keeper's extensions.
const KEEPER_SALT: u64 = 0x6b65_6570_6572_2121;

/// Seed salt for the random stream that decides how servers recognize each other.
const TRUST_SALT: u64 = 0x74_7275_7374;

/// The number of machines of each ensemble in a run with neighbours: three voters and an observer.
pub(crate) const ENSEMBLE_LEN: u8 = 4;

/// The machine that has a copy of the first ensemble's configuration in such a run, but none of its credentials.
pub(crate) const STRANGER: u8 = 2 * ENSEMBLE_LEN + 1;

/// The parameters of one run, drawn from its seed. Each seed enables its own subset of the faults (swarm testing), so
/// that frequent faults do not mask rare combinations.
#[derive(Debug, Clone)]
pub(crate) struct Parameters {
    pub servers: u8,
    pub clients: u8,
    pub tick_ms: u64,
    pub snap_count: u64,
    /// Maximum pause of a client between two requests, in microseconds.
    pub think_us: u64,
    /// Range of the one-way network delay, in microseconds.
    pub delay_us: (u64, u64),
    /// Range of the duration of a disk write and its sync, in microseconds.
    pub disk_us: (u64, u64),
    /// Range of the interval between two random faults, in microseconds.
    pub fault_gap_us: (u64, u64),
    /// Relative probability of each fault kind, in the order of `Fault::ALL`.
    pub fault_weights: Vec<u64>,
    pub link_faults: LinkFaults,
    /// Number of requests after a reconnect that only sync or read, as a client does to learn the outcome of its
    /// writes.
    pub reads_after_reconnect: u32,
    /// Percentage of requests that are forced to be a sync or read, on top of those in the normal mix.
    pub extra_read_percent: u64,
    /// Whether a client issues random reconfigurations.
    pub reconfigs: bool,
    /// Number of extra machines that are not members initially.
    pub spares: u8,
    /// Whether the first leader assigns a version to the initial config.
    pub first_version: bool,
    /// Whether new sessions start as local sessions.
    pub local_sessions: bool,
    /// Whether clients restart their xids at 1 on each new connection.
    pub resets_xids: bool,
    /// The zxid counter at which the leader starts a new epoch.
    pub roll_over_at: u32,
    /// Maximum time for which a server without a leader keeps its client connections open and queues their requests
    /// (suspends them). 0 disables suspension.
    pub suspend_max_ms: u64,
    /// Whether a server without a leader keeps its clients waiting even if it is cut off from the election. If false, it
    /// closes their connections early.
    pub waits_if_isolated: bool,
    /// Whether read-only mode is enabled on servers and accepted by clients.
    pub read_only: bool,
    pub storage: StorageOptions,
    /// Probability of a crash within a recovery, or within a disk operation other than an append, per mille.
    pub crash_per_mille: u64,
    /// Whether disks get wiped and damaged.
    pub disk_faults: bool,
    /// Number of observers in the initial config.
    pub observers: u8,
    /// Whether observers connect to followers (observer masters) instead of the leader.
    pub observer_masters: bool,
    /// For each server with clock drift, the milliseconds that its clock advances per simulated second.
    pub clock_rates: BTreeMap<u8, u64>,
    /// Servers that run without Quorate's protocol extensions, to mimic Apache servers.
    pub like_apache: BTreeSet<u8>,
    /// Whether the run includes the scripted multi-fault scenarios of `scenario.rs`.
    pub scenarios: bool,
    /// Whether clients also use ACLs, container nodes and persistent watches.
    pub wide_workload: bool,
    /// Whether clients write large values and create many ephemeral nodes in one multi.
    pub heavy_workload: bool,
    /// Maximum bytes of transactions that may be queued for a server's disk.
    pub disk_backlog_bytes: u64,
    /// The limits on clients, without `disk_backlog_bytes`.
    pub client_limits: ClientLimits,
    /// `initLimit` and `syncLimit`, in ticks.
    pub limits: (u64, u64),
    /// Timeout of the heartbeats between servers. 0 disables heartbeats.
    pub heartbeat_timeout_ms: u64,
    /// Whether the run has drills (one fault at a time) instead of random faults.
    pub drills: bool,
    /// How ClickHouse Keeper's extensions are enabled across the servers.
    pub keeper: Rollout,
    pub operation: Operation,
}

impl Parameters {
    /// Creates the separate random number generator for disk loss and corruption.
    pub(crate) fn disk_dice(seed: u64) -> Dice {
        Dice::new(seed ^ DISK_FAULTS_SALT)
    }

    /// Creates the separate random number generator for scenarios and drills.
    pub(crate) fn scenario_dice(seed: u64) -> Dice {
        Dice::new(seed ^ SCENARIOS_SALT)
    }

    /// Creates the separate random number generator for migrations, restores and administrator mistakes.
    pub(crate) fn operation_dice(seed: u64) -> Dice {
        Dice::new(seed ^ OPERATIONS_SALT)
    }

    /// Creates the separate random number generator for the servers' Keeper settings and the Keeper clients' requests.
    pub(crate) fn keeper_dice(seed: u64) -> Dice {
        Dice::new(seed ^ KEEPER_SALT)
    }

    /// Creates the separate random number generator for the servers' credentials and ensemble ids.
    pub(crate) fn trust_dice(seed: u64) -> Dice {
        Dice::new(seed ^ TRUST_SALT)
    }

    fn draw_keeper(config: &RunConfig) -> Rollout {
        let mut dice = Self::keeper_dice(!config.seed);
        let is_enabled = config.keeper.unwrap_or(dice.percent(25));
        match dice.between(0, 9) {
            _ if !is_enabled => Rollout::Off,
            0..=3 => Rollout::Complete,
            4 => Rollout::Partial,
            _ => Rollout::Changing,
        }
    }

    /// Adjusts the parameters for drills or an administrative operation, if the caller or the seed selects one. Such
    /// runs have no reconfigurations.
    fn with_operation(self, config: &RunConfig) -> Self {
        if self.drills {
            // Sometimes limit the disk backlog, because a leader whose disk hangs steps down only when that backlog is full.
            let is_limited = Dice::new(!config.seed ^ DRILLS_SALT).percent(20);
            let disk_backlog_bytes = if is_limited { 10_000 } else { u64::MAX };
            return Self {
                disk_backlog_bytes,
                ..self.for_drills()
            };
        }
        let mut dice = Self::operation_dice(!config.seed);
        let is_free = config.reconfigs != Some(true);
        let needs_migration = matches!(
            config.bug,
            Some(SimBug::VoteMovesWithoutBarrier | SimBug::VoteReturnsWithoutBarrier)
        );
        let drawn = match dice.below(100) {
            // Force a migration for these bugs: only a migration can expose them, and few migrations do.
            _ if needs_migration => Operation::Migration,
            0..10 if is_free => Operation::Migration,
            10..16 if is_free => Operation::Restore,
            16..24 if is_free => Operation::Mistakes,
            24..42 if is_free && config.keeper != Some(true) => Operation::Disasters,
            // Degraded runs have time limits, as drills do, so they are left out if the caller turns drills off.
            42..54 if is_free && config.keeper != Some(true) && config.drills.is_none() => {
                Operation::Degradation
            }
            54..60 if is_free && config.keeper != Some(true) => Operation::Exhaustion,
            60..66 if is_free && config.keeper != Some(true) && config.servers.is_none() => {
                Operation::Sites
            }
            66..70 if is_free && config.keeper != Some(true) && config.servers.is_none() => {
                Operation::Runbooks
            }
            70..76 if is_free && config.keeper != Some(true) && config.drills.is_none() => {
                Operation::SlowClients
            }
            76 if is_free && config.keeper != Some(true) && config.servers.is_none() => {
                Operation::Interruptions
            }
            77..79 if is_free && config.keeper != Some(true) && config.servers.is_none() => {
                Operation::StaleLists
            }
            79..83 if is_free && config.keeper != Some(true) && config.servers.is_none() => {
                Operation::Neighbours
            }
            _ => Operation::None,
        };
        let operation = config.operation.unwrap_or(drawn);
        match operation {
            Operation::None => self.with_request_limits(&mut dice),
            Operation::SlowClients => self.for_slow_clients(&mut dice),
            Operation::Mistakes => self.for_mistakes(),
            Operation::Disasters => self.for_disasters(&mut dice),
            Operation::Exhaustion => self.for_exhaustion(&mut dice),
            Operation::Sites => self.for_sites(),
            Operation::Runbooks | Operation::Interruptions => self.for_runbooks(operation),
            Operation::StaleLists => Self {
                first_version: dice.percent(50),
                ..self.for_runbooks(operation)
            },
            Operation::Neighbours => Self {
                observers: 1,
                spares: STRANGER - ENSEMBLE_LEN,
                first_version: dice.percent(70),
                ..self.for_runbooks(operation)
            },
            Operation::Degradation => self.for_degradation(&mut dice),
            Operation::Migration | Operation::Restore => self.for_move(operation, &mut dice),
        }
    }

    /// Adjusts the parameters for a migration or a restore.
    fn for_move(self, operation: Operation, dice: &mut Dice) -> Self {
        let migrates = operation == Operation::Migration;
        let without_transfer = match migrates && dice.percent(50) {
            true => (1..=self.servers).collect(),
            false => self.like_apache,
        };
        // A migration waits for a learner to catch up under load. With backups, the learner first gets the log in
        // segments, and gets a snapshot only after it has fallen behind for `initLimit` within one epoch. So epochs must
        // last longer than that.
        let epoch_len_min = match migrates && self.storage.has_backups {
            true => 200,
            false => 0,
        };
        Self {
            operation,
            roll_over_at: self.roll_over_at.max(epoch_len_min),
            spares: if migrates { self.servers } else { 0 },
            like_apache: without_transfer,
            reconfigs: false,
            first_version: false,
            observers: 0,
            disk_faults: false,
            ..self
        }
    }

    /// Adjusts the parameters for administrator mistakes: static membership, no Apache-like servers, and a spare machine
    /// for a clone. Epoch rollover and the disk backlog limit are off because they can cause an election, and a clone or
    /// stale disk is harmless only without one.
    fn for_mistakes(self) -> Self {
        Self {
            operation: Operation::Mistakes,
            spares: 1,
            like_apache: BTreeSet::new(),
            reconfigs: false,
            first_version: false,
            observers: 0,
            disk_faults: false,
            roll_over_at: u32::MAX,
            disk_backlog_bytes: u64::MAX,
            ..self
        }
    }

    /// Adjusts the parameters for disasters: static membership, often with an observer, and only
    /// clients that create numbered znodes.
    fn for_disasters(self, dice: &mut Dice) -> Self {
        Self {
            operation: Operation::Disasters,
            disk_faults: true,
            observers: u8::from(dice.percent(50)),
            clients: 0,
            think_us: self.think_us.max(60_000),
            spares: 0,
            reconfigs: false,
            first_version: false,
            scenarios: false,
            local_sessions: false,
            keeper: Rollout::Off,
            ..self
        }
    }

    /// Adjusts the parameters for a run that fills the disks: clients create numbered znodes, and no disk is damaged. No
    /// server mimics Apache, so every leader refuses writes that exceed its capacity.
    fn for_exhaustion(self, dice: &mut Dice) -> Self {
        Self {
            operation: Operation::Exhaustion,
            disk_faults: false,
            like_apache: BTreeSet::new(),
            snap_count: if dice.percent(70) {
                100_000
            } else {
                self.snap_count
            },
            disk_backlog_bytes: self.disk_backlog_bytes.max(600_000),
            ..self.for_disasters(dice)
        }
    }

    /// Adjusts the parameters for a multi-site run (`sites.rs`): three voters, four servers that join later, and the
    /// storage settings that the Kubernetes operator uses.
    fn for_sites(mut self) -> Self {
        let policy = &mut self.storage.policy;
        (policy.db_autocreate, policy.vote_after_data_loss) = (false, false);
        Self {
            operation: Operation::Sites,
            servers: 3,
            spares: 4,
            observers: 0,
            clients: 0,
            think_us: 200_000,
            first_version: true,
            observer_masters: false,
            limits: (10, 5),
            keeper: Rollout::Off,
            ..self.for_drills()
        }
    }

    /// Adjusts the parameters for runbooks: five machines with the default storage settings and static member lists.
    fn for_runbooks(self, operation: Operation) -> Self {
        let mut params = self.for_sites();
        params.storage.policy.db_autocreate = true;
        Self {
            operation,
            spares: 2,
            first_version: false,
            ..params
        }
    }

    /// Adjusts the parameters for a degraded run: a healthy ensemble with production timeouts, and a separate set of clients.
    fn for_degradation(self, dice: &mut Dice) -> Self {
        let heartbeat_timeout_ms = if dice.percent(75) {
            zk_core::config::HEARTBEAT_TIMEOUT_MS
        } else {
            0
        };
        Self {
            operation: Operation::Degradation,
            tick_ms: 2_000,
            // `initLimit` and `syncLimit` of the official ZooKeeper image, of Apache's sample config, and a generous pair.
            limits: dice.pick(&[(5, 2), (10, 5), (30, 10)]).unwrap_or((10, 5)),
            heartbeat_timeout_ms,
            like_apache: self.like_apache.clone(),
            snap_count: 100_000,
            clients: 0,
            think_us: 500_000,
            read_only: false,
            keeper: Rollout::Off,
            ..self.for_drills()
        }
    }

    /// Lowers the limits on requests in some runs, so that servers stop reading their clients in the midst of faults.
    fn with_request_limits(mut self, dice: &mut Dice) -> Self {
        let flow = &mut self.client_limits.flow;
        match dice.below(10) {
            0 => flow.outstanding = dice.between(1, 4),
            1 => flow.throttle = Some(dice.between(2, 6)),
            2 | 3 => flow.requests_bytes = 50_000,
            _ => {}
        }
        self
    }

    /// Adjusts the parameters for slow clients: a healthy ensemble with production timeouts, and small memory budgets.
    fn for_slow_clients(self, dice: &mut Dice) -> Self {
        let budget = if dice.percent(60) {
            AMPLE_BYTES
        } else {
            AMPLE_BYTES / 4
        };
        let client_limits = ClientLimits {
            replies_bytes: budget,
            flow: FlowLimits {
                requests_bytes: budget,
                window_bytes: 64 << 10,
                outstanding: dice.pick(&[20, 500]).unwrap_or(500),
                ..FlowLimits::default()
            },
            multi_read: MultiReadLimits::default(),
            ..self.client_limits
        };
        Self {
            operation: Operation::SlowClients,
            client_limits,
            clients: 1,
            resets_xids: false,
            wide_workload: false,
            like_apache: BTreeSet::new(),
            ..self.for_degradation(dice)
        }
    }

    /// Whether large requests take exaggerated CPU time. In a run with slow clients, that would hide a wait for memory.
    pub(crate) fn has_slow_cpu(&self) -> bool {
        self.operation != Operation::SlowClients
    }

    /// Whether servers may crash at random file system calls.
    pub(crate) fn has_crash_points(&self) -> bool {
        !self.drills
            && !matches!(
                self.operation,
                Operation::Degradation
                    | Operation::SlowClients
                    | Operation::Sites
                    | Operation::Neighbours
            )
            && !self.operation.has_administrator()
    }

    /// Returns the number of server machines: voters, observers and spares.
    pub(crate) fn all_servers(&self) -> u8 {
        self.servers + self.observers + self.spares
    }

    /// Picks each server in `1..=all` with a probability of `percent` in 100.
    fn some_servers(dice: &mut Dice, all: u8, percent: u64) -> BTreeSet<u8> {
        (1..=all).filter(|_| dice.percent(percent)).collect()
    }

    /// Adjusts the parameters for drills: a healthy ensemble with production-like timeouts and heartbeats.
    fn for_drills(self) -> Self {
        Self {
            delay_us: (100, 3_000),
            disk_us: (200, 6_000),
            limits: (30, 100),
            heavy_workload: false,
            reads_after_reconnect: 0,
            disk_backlog_bytes: u64::MAX,
            heartbeat_timeout_ms: zk_core::config::HEARTBEAT_TIMEOUT_MS,
            roll_over_at: u32::MAX,
            clock_rates: BTreeMap::new(),
            like_apache: BTreeSet::new(),
            // Disable local sessions, because they can expire even while the leader is unresponsive.
            local_sessions: false,
            reconfigs: false,
            spares: 0,
            first_version: false,
            disk_faults: false,
            scenarios: false,
            link_faults: LinkFaults::default(),
            ..self
        }
    }

    /// Draws whether the run consists of drills, and the heartbeat timeout in milliseconds.
    fn draw_drills(config: &RunConfig) -> (bool, u64) {
        let mut calm = Dice::new(config.seed ^ DRILLS_SALT);
        let is_free = config
            .operation
            .is_none_or(|asked| asked == Operation::None);
        let drills = config.drills.unwrap_or(calm.percent(12)) && is_free;
        let heartbeat_timeout_ms = calm.pick(&[0, 450, 2000]).unwrap_or(2000);
        (drills, heartbeat_timeout_ms)
    }

    #[expect(clippy::too_many_lines, reason = "one draw per parameter")]
    pub(crate) fn draw(config: &RunConfig, dice: &mut Dice) -> Self {
        let servers = config
            .servers
            .unwrap_or(if dice.percent(70) { 3 } else { 5 });
        let (slow_net, slow_disk) = (dice.percent(20), dice.percent(20));
        // Use a separate random stream, so that adding these parameters does not change the other draws of existing
        // seeds.
        let mut kinds = Dice::new(config.seed ^ SESSIONS_SALT);
        let (local_sessions, read_only) = (kinds.percent(40), kinds.percent(40));
        let history_len = kinds.pick(&[5, 40, 500]).unwrap_or(500);
        let reconfigs = config.reconfigs.unwrap_or(kinds.percent(40));
        let spares = u8::try_from(kinds.between(0, 2)).unwrap_or(0);
        let mut scenarios = Self::scenario_dice(config.seed);
        let observes = scenarios.percent(25);
        let observers = u8::from(observes && !reconfigs);
        let drifts = scenarios.percent(40);
        let clock_rates = (1..=9).filter(|_| drifts);
        let clock_rates = clock_rates.map(|sid| (sid, scenarios.between(920, 1_080)));
        let clock_rates = clock_rates.collect();
        let without_transfer = match scenarios.percent(20) {
            true => Self::some_servers(&mut scenarios, 9, 40),
            false => BTreeSet::new(),
        };
        let has_scenarios = config.scenarios.unwrap_or(scenarios.percent(40));
        let wide_workload = scenarios.percent(60);
        let log_diffs = !has_scenarios || scenarios.percent(50);
        // Without DIFFs from the log, keep the in-memory history short, so that lagging learners need a snapshot.
        let history_len = if log_diffs { history_len } else { 5 };
        let (drills, heartbeat_timeout_ms) = Self::draw_drills(config);
        let gap = dice
            .pick(&[150_000, 400_000, 1_000_000, 2_500_000])
            .unwrap_or(400_000);
        let mut disks = Self::disk_dice(!config.seed);
        let has_backups = log_diffs && Dice::new(config.seed ^ BACKUPS_SALT).percent(25);
        let storage = StorageOptions::draw(&mut disks, history_len, log_diffs, has_backups);
        let mut links = Dice::new(config.seed ^ LINK_FAULTS_SALT);
        // The disk backlog limit must be high enough for a healthy disk to stay below it, also in the bursts that a slow
        // network delivers.
        let small_backlog = if slow_disk || slow_net { 40_000 } else { 2_000 };
        Self {
            servers,
            clients: u8::try_from(dice.between(2, 4)).unwrap_or(2),
            tick_ms: 100,
            snap_count: dice.between(8, 120),
            think_us: dice.pick(&[20_000, 60_000, 200_000]).unwrap_or(60_000),
            delay_us: if slow_net {
                (500, 40_000)
            } else {
                (100, 3_000)
            },
            disk_us: if slow_disk {
                (1_000, 80_000)
            } else {
                (200, 6_000)
            },
            fault_gap_us: (gap / 4, gap * 2),
            fault_weights: crate::faults::Fault::ALL
                .iter()
                .map(|_| dice.pick(&[0, 0, 0, 1, 2, 5]).unwrap_or(1))
                .collect(),
            link_faults: LinkFaults::draw(&mut links),
            reads_after_reconnect: links.pick(&[0, 0, 10, 40]).unwrap_or(0),
            extra_read_percent: links.pick(&[0, 0, 0, 0, 0, 90, 97]).unwrap_or(0),
            local_sessions,
            resets_xids: Dice::new(config.seed ^ XID_RESET_SALT).percent(25),
            read_only,
            crash_per_mille: disks.pick(&[4, 4, 20, 80]).unwrap_or(4),
            // No disk loss in runs with reconfigurations: it costs a vote, which a shrunken ensemble may be unable to
            // spare.
            disk_faults: !reconfigs && !storage.policy.vote_after_data_loss && disks.percent(30),
            storage,
            reconfigs,
            spares: if reconfigs { spares } else { 0 },
            first_version: reconfigs && kinds.percent(50),
            roll_over_at: kinds.pick(&[u32::MAX, 30, 200]).unwrap_or(u32::MAX),
            observers,
            observer_masters: Dice::new(config.seed ^ OBSERVER_MASTERS_SALT).percent(50),
            clock_rates,
            like_apache: without_transfer,
            scenarios: has_scenarios,
            wide_workload,
            heavy_workload: links.percent(5),
            disk_backlog_bytes: links
                .pick(&[u64::MAX, u64::MAX, small_backlog, 600_000])
                .unwrap_or(u64::MAX),
            client_limits: ClientLimits {
                txn_bytes: TXN_BYTES,
                multi_read: MultiReadLimits {
                    ops: None,
                    bytes: Some(MULTI_READ_BYTES),
                },
                flow: FlowLimits {
                    requests_bytes: AMPLE_BYTES,
                    ..FlowLimits::default()
                },
                ..ClientLimits::default()
            },
            keeper: Self::draw_keeper(config),
            suspend_max_ms: kinds.pick(&[0, 300, 5_000, 5_000, 5_000]).unwrap_or(5_000),
            waits_if_isolated: kinds.percent(50),
            limits: (10, 5),
            heartbeat_timeout_ms,
            drills,
            operation: Operation::None,
        }
        .with_operation(config)
    }
}
