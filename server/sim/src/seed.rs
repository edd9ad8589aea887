//! Everything random of a run, drawn from one `u64`, and the parameters that follow from it.
//!
//! ChaCha is used because its stream is the same on every platform and in every version: a seed
//! that was written down once replays the same run.

use std::collections::{BTreeMap, BTreeSet};

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng as _, SeedableRng};
use zk_core::Bugs;

use crate::link_faults::LinkFaults;

/// The only source of chance in a run.
#[derive(Debug)]
pub(crate) struct Dice(ChaCha8Rng);

impl Dice {
    pub(crate) fn new(seed: u64) -> Self {
        Self(ChaCha8Rng::seed_from_u64(seed))
    }

    /// A number in `low..=high`.
    pub(crate) fn between(&mut self, low: u64, high: u64) -> u64 {
        debug_assert!(low <= high, "{low}..={high}");
        low + self.0.next_u64() % (high - low + 1)
    }

    /// A number in `low..=high`, in which each doubling is equally likely.
    pub(crate) fn any_scale(&mut self, low: u64, high: u64) -> u64 {
        let from = low << self.between(0, u64::from((high / low).ilog2()));
        self.between(from, high.min(from * 2))
    }

    /// A number in `0..n`; 0 when `n` is 0.
    pub(crate) fn below(&mut self, n: usize) -> usize {
        let n = u64::try_from(n).unwrap_or(u64::MAX).max(1);
        usize::try_from(self.0.next_u64() % n).unwrap_or(0)
    }

    /// True `percent` times in a hundred.
    pub(crate) fn percent(&mut self, percent: u64) -> bool {
        self.0.next_u64() % 100 < percent
    }

    /// True `n` times in a thousand.
    pub(crate) fn per_mille(&mut self, n: u64) -> bool {
        self.0.next_u64() % 1000 < n
    }

    /// One of `items`; `None` when there are none.
    pub(crate) fn pick<T: Copy>(&mut self, items: &[T]) -> Option<T> {
        items.get(self.below(items.len())).copied()
    }
}

/// What is done to the ensemble besides the faults.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Operation {
    /// Nothing.
    None,
    /// Votes move to new machines, and back.
    Migration,
    /// The ensemble is lost, and restored from a backup.
    Restore,
    /// People make mistakes: they restore one member, put back an old copy of a disk, or clone a machine.
    Mistakes,
}

/// What the caller asks of a run.
#[derive(Debug, Clone, Copy)]
pub struct RunConfig {
    /// Decides everything else.
    pub seed: u64,
    /// 3 or 5; `None` lets the seed decide.
    pub servers: Option<u8>,
    /// Whether the members change; `None` lets the seed decide.
    pub reconfigs: Option<bool>,
    /// Whether there are drills in place of faults; `None` lets the seed decide.
    pub drills: Option<bool>,
    /// Whether there are scripted scenarios of several faults; `None` lets the seed decide.
    pub scenarios: Option<bool>,
    /// `None` lets the seed decide.
    pub operation: Option<Operation>,
    /// Events until the faults end.
    pub steps: u64,
    /// Mistakes to make.
    pub bugs: Bugs,
    /// Whether to print every event.
    pub trace: bool,
    /// Leaves out the checks of durability on a quorum and of established epochs: a broken promise
    /// must then be found by what follows from it.
    pub effects_only: bool,
}

/// Events until the faults end, when nobody says otherwise: some fifteen virtual seconds.
pub const STEPS_DEFAULT: u64 = 15_000;

/// Makes the dice that decide about kinds of sessions other ones than those of the rest.
const SESSION_KINDS: u64 = 0x7365_7373_696f_6e73;

/// Stream of whether clients number anew.
const NUMBERS: u64 = 0x6e75_6d62_6572_7321;

/// Stream of whether there are drills, and of heartbeats.
const DRILLS: u64 = 0x6472_696c_6c73_2121;

/// Stream of migrations and restores.
const OPERATIONS: u64 = 0x6d69_6772_6174_6521;

/// Stream of whether observers follow followers.
const OBSERVER_MASTERS: u64 = 0x6d61_7374_6572_7321;

/// The same for what servers differ in, and for scenarios of several faults.
const SCENARIOS: u64 = 0x7374_6f72_6965_1ad0;

/// The same for faults of single connections, and for how clients behave.
const LINK_FAULTS: u64 = 0x6c69_6e6b_7320_6c6f;

/// The same for faults of disks.
const DISK_FAULTS: u64 = 0x6469_736b_7320_6c6f;

/// Ranges of one run. Each seed enables its own subset of the faults (swarm testing), so that rare combinations are not
/// drowned by the others.
#[derive(Debug, Clone)]
pub(crate) struct Parameters {
    pub servers: u8,
    pub clients: u8,
    pub tick_ms: u64,
    pub snap_count: u64,
    /// Client pause between operations, upper bound, us.
    pub think_us: u64,
    /// One-way network delay, us.
    pub delay_us: (u64, u64),
    /// Duration of a write plus sync, us.
    pub disk_us: (u64, u64),
    /// Pause between two faults, us.
    pub fault_gap_us: (u64, u64),
    /// Weights of the faults, in the order of [`crate::faults::Fault::ALL`].
    pub fault_weights: Vec<u64>,
    pub link_faults: LinkFaults,
    /// Requests after a reconnect with which a client only checks what became of its writes.
    pub looks_after_reconnect: u32,
    /// The share of requests that only sync or read, beyond those of the usual mix, percent.
    pub look_percent: u64,
    /// Whether the members change.
    pub reconfigs: bool,
    /// Servers that are no members at first.
    pub spares: u8,
    /// Whether the first leader gives the config a version.
    pub first_version: bool,
    /// Whether sessions begin as local ones.
    pub local_sessions: bool,
    /// Whether clients number their requests anew with each connection.
    pub numbers_anew: bool,
    /// Counter at which a new epoch begins in place.
    pub roll_over_at: u32,
    /// How long connections are held without a leader, ms; 0: not at all.
    pub hold_ms: u64,
    /// Whether servers serve reads without a quorum, and clients ask for that.
    pub read_only: bool,
    /// Applied transactions that are kept in memory.
    pub history_len: usize,
    /// Whether disks are emptied and damaged; then no empty disk is trusted without a word.
    pub disk_faults: bool,
    /// Servers that observe from the beginning.
    pub observers: u8,
    /// Whether observers follow followers.
    pub observer_masters: bool,
    /// ms that pass in a second by the clock of a server, where it is not 1,000.
    pub clock_rates: BTreeMap<u8, u64>,
    /// Servers without our extensions, like Apache's.
    pub without_transfer: BTreeSet<u8>,
    /// Whether servers lose their clients to others and come back as the leader goes.
    pub scenarios: bool,
    /// Whether clients set ACLs, use containers, and watch for good.
    pub wide_workload: bool,
    /// Whether clients write large values and many ephemerals at once.
    pub heavy_workload: bool,
    /// Bytes that may wait for a disk.
    pub disk_backlog_bytes: u64,
    /// `initLimit` and `syncLimit`, ticks.
    pub limits: (u64, u64),
    /// Silence between servers; 0: no heartbeats.
    pub heartbeat_timeout_ms: u64,
    /// Whether there are drills in place of faults.
    pub drills: bool,
    /// Whether learners get what the log has; else a snapshot where memory lacks something.
    pub log_diffs: bool,
    pub operation: Operation,
}

impl Parameters {
    /// Dice that decide about faults of disks, and about nothing else.
    pub(crate) fn disk_dice(seed: u64) -> Dice {
        Dice::new(seed ^ DISK_FAULTS)
    }

    /// Dice that decide about scenarios of several faults, and about nothing else.
    pub(crate) fn scenario_dice(seed: u64) -> Dice {
        Dice::new(seed ^ SCENARIOS)
    }

    /// Dice that decide about migrations and restores, and about nothing else.
    pub(crate) fn operation_dice(seed: u64) -> Dice {
        Dice::new(seed ^ OPERATIONS)
    }

    /// Adds drills, a migration or a restore, if the caller or the seed asks for one. The members are static then.
    fn with_operation(self, config: &RunConfig) -> Self {
        if self.drills {
            return self.calm();
        }
        let mut dice = Self::operation_dice(!config.seed);
        let is_free = config.reconfigs != Some(true);
        let bugs = config.bugs;
        let drawn = match dice.below(100) {
            // Only a migration can show these, and few do.
            _ if bugs.vote_moves_without_barrier() || bugs.vote_returns_without_barrier() => {
                Operation::Migration
            }
            0..10 if is_free => Operation::Migration,
            10..16 if is_free => Operation::Restore,
            16..24 if is_free => Operation::Mistakes,
            _ => Operation::None,
        };
        let operation = config.operation.unwrap_or(drawn);
        if operation == Operation::None {
            return self;
        }
        if operation == Operation::Mistakes {
            return self.for_mistakes();
        }
        let migrates = operation == Operation::Migration;
        let without_transfer = match migrates && dice.percent(50) {
            true => (1..=self.servers).collect(),
            false => self.without_transfer,
        };
        Self {
            operation,
            spares: if migrates { self.servers } else { 0 },
            without_transfer,
            reconfigs: false,
            first_version: false,
            observers: 0,
            disk_faults: false,
            ..self
        }
    }

    /// Static members with our extensions, and a spare machine for a clone. No epoch ends by itself, because a clone or
    /// an old copy is harmless only while the leader stays.
    fn for_mistakes(self) -> Self {
        Self {
            operation: Operation::Mistakes,
            spares: 1,
            without_transfer: BTreeSet::new(),
            reconfigs: false,
            first_version: false,
            observers: 0,
            disk_faults: false,
            roll_over_at: u32::MAX,
            disk_backlog_bytes: u64::MAX,
            ..self
        }
    }

    /// All machines, members or not.
    pub(crate) fn all_servers(&self) -> u8 {
        self.servers + self.observers + self.spares
    }

    /// Some servers of the first `all` that differ from the others.
    fn some_servers(dice: &mut Dice, all: u8, percent: u64) -> BTreeSet<u8> {
        (1..=all).filter(|_| dice.percent(percent)).collect()
    }

    /// Of an ensemble that is well, with the limits and heartbeats that people have.
    fn calm(self) -> Self {
        Self {
            delay_us: (100, 3_000),
            disk_us: (200, 6_000),
            limits: (30, 100),
            heavy_workload: false,
            looks_after_reconnect: 0,
            disk_backlog_bytes: u64::MAX,
            heartbeat_timeout_ms: zk_core::config::HEARTBEAT_TIMEOUT_MS,
            roll_over_at: u32::MAX,
            clock_rates: BTreeMap::new(),
            without_transfer: BTreeSet::new(),
            // A session that only its server knows ends when its time is over, also while the leader is silent.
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

    /// Whether nothing but drills happens, and after what silence servers miss each other, ms.
    fn draw_drills(config: &RunConfig) -> (bool, u64) {
        let mut calm = Dice::new(config.seed ^ DRILLS);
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
        // Chance of its own: what came later does not change what a seed did before.
        let mut kinds = Dice::new(config.seed ^ SESSION_KINDS);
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
        let tells = config.scenarios.unwrap_or(scenarios.percent(40));
        let wide_workload = scenarios.percent(60);
        let log_diffs = !tells || scenarios.percent(50);
        // Without the log, what memory lacks takes a snapshot.
        let history_len = if log_diffs { history_len } else { 5 };
        let (drills, heartbeat_timeout_ms) = Self::draw_drills(config);
        let gap = dice
            .pick(&[150_000, 400_000, 1_000_000, 2_500_000])
            .unwrap_or(400_000);
        let mut links = Dice::new(config.seed ^ LINK_FAULTS);
        // A healthy disk must be able to stay below the limit.
        let small_backlog = if slow_disk { 40_000 } else { 2_000 };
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
            looks_after_reconnect: links.pick(&[0, 0, 10, 40]).unwrap_or(0),
            look_percent: links.pick(&[0, 0, 0, 0, 0, 90, 97]).unwrap_or(0),
            local_sessions,
            numbers_anew: Dice::new(config.seed ^ NUMBERS).percent(25),
            read_only,
            history_len,
            // A disk that is lost costs a vote, which a small ensemble of them may not have to spare.
            disk_faults: !reconfigs && Self::disk_dice(config.seed).percent(30),
            reconfigs,
            spares: if reconfigs { spares } else { 0 },
            first_version: reconfigs && kinds.percent(50),
            roll_over_at: kinds.pick(&[u32::MAX, 30, 200]).unwrap_or(u32::MAX),
            observers,
            observer_masters: Dice::new(config.seed ^ OBSERVER_MASTERS).percent(50),
            clock_rates,
            without_transfer,
            scenarios: tells,
            wide_workload,
            heavy_workload: links.percent(5),
            disk_backlog_bytes: links
                .pick(&[u64::MAX, u64::MAX, small_backlog, 600_000])
                .unwrap_or(u64::MAX),
            log_diffs,
            hold_ms: kinds.pick(&[0, 300, 5_000, 5_000, 5_000]).unwrap_or(5_000),
            limits: (10, 5),
            heartbeat_timeout_ms,
            drills,
            operation: Operation::None,
        }
        .with_operation(config)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_and_long_durations_are_both_common() {
        let mut dice = Dice::new(1);
        let all: Vec<u64> = (0..1000).map(|_| dice.any_scale(10, 10_000)).collect();
        assert!(all.iter().all(|n| (10..=10_000).contains(n)));
        assert!(all.iter().filter(|n| **n < 100).count() > 250);
        assert!(all.iter().filter(|n| **n > 1_000).count() > 250);
    }

    #[test]
    fn one_seed_gives_one_stream() {
        let draw = |seed| {
            let mut dice = Dice::new(seed);
            (0..32).map(|_| dice.between(3, 900)).collect::<Vec<_>>()
        };
        assert_eq!(draw(7), draw(7));
        assert_ne!(draw(7), draw(8));
        assert!(draw(7).iter().all(|n| (3..=900).contains(n)));
    }
}
