//! The `quorate-sim` command: runs many seeds, replays one seed, runs a coverage-guided search, or checks that all
//! known bugs are detected.
//!
//! Each violation is printed with the command that replays it.

mod bugs;

use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use clap::{Args, Parser, Subcommand, ValueEnum};
use zk_sim::{
    Branch, Counts, Operation, Report, RunConfig, RunPath, STEPS_DEFAULT, SimBug, run_many, search,
};

#[derive(Debug, Parser)]
#[command(
    name = "quorate-sim",
    about = "Simulates whole ensembles from seeds",
    version
)]
struct Cli {
    #[command(subcommand)]
    job: Option<Job>,
    /// Run only this seed.
    #[arg(long)]
    seed: Option<u64>,
    /// With --seed: switch to a new random seed at the given step. Use the values that a search prints.
    #[arg(long, value_name = "STEP:SEED")]
    branch: Vec<Branch>,
    /// Print every event.
    #[arg(long)]
    trace: bool,
    #[command(flatten)]
    world: WorldArgs,
}

#[derive(Debug, Args, Clone)]
struct WorldArgs {
    /// Number of servers.
    #[arg(long, value_enum, default_value = "mixed", global = true)]
    servers: Servers,
    /// Whether to run reconfigurations. By default, the seed decides.
    #[arg(long, global = true)]
    reconfigs: Option<bool>,
    /// Whether to run drills (one fault or planned restart at a time) instead of random faults. By default, the seed
    /// decides.
    #[arg(long, global = true)]
    drills: Option<bool>,
    /// Whether to run scripted multi-fault scenarios. By default, the seed decides.
    #[arg(long, global = true)]
    scenarios: Option<bool>,
    /// Whether servers have ClickHouse Keeper's extensions and clients use them. By default, the seed decides.
    #[arg(long, global = true, overrides_with = "keeper")]
    keeper: Option<bool>,
    /// Administrative operation to perform while faults are injected. By default, the seed decides.
    #[arg(long, value_enum, global = true)]
    operation: Option<Operation>,
    /// Number of events to simulate before fault injection stops.
    #[arg(long, default_value_t = STEPS_DEFAULT, global = true)]
    steps: u64,
    /// Name of a known bug to turn on. For a rule of server/sim/bugs, this builds and runs a patched simulator.
    #[arg(long, global = true)]
    bug: Option<String>,
    /// Skip the checks of protocol-internal guarantees (quorum durability, established epochs, leadership transfers,
    /// empty disks), to test that the other invariants catch the consequences of a violation.
    #[arg(long, global = true)]
    effects_only: bool,
    /// Number of threads.
    #[arg(long, default_value_t = 2, global = true)]
    threads: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Servers {
    #[value(name = "3")]
    Three,
    #[value(name = "5")]
    Five,
    Mixed,
}

#[derive(Debug, Subcommand)]
enum Job {
    /// Run many seeds, and fail if any violates an invariant.
    Run {
        /// Number of seeds.
        #[arg(long, default_value_t = 1000)]
        seeds: u64,
        /// First seed.
        #[arg(long, default_value_t = 1)]
        from: u64,
        /// Continue after a violation.
        #[arg(long)]
        keep_going: bool,
    },
    /// Run a coverage-guided search, and fail if any run violates an invariant.
    Search {
        /// Number of runs.
        #[arg(long, default_value_t = 1000)]
        runs: u64,
        /// Seed of the search.
        #[arg(long, default_value_t = 1)]
        from: u64,
    },
    /// Turn on each known bug in turn, and fail if any goes undetected.
    Bugs {
        /// The bugs to check. By default, all.
        names: Vec<String>,
    },
}

impl WorldArgs {
    /// Returns the bug to turn on, if it is a switch in the simulator's own models.
    fn sim_bug(&self) -> Option<SimBug> {
        SimBug::from_str(self.bug.as_ref()?, false).ok()
    }

    fn config(&self, trace: bool) -> RunConfig {
        RunConfig {
            seed: 0,
            servers: match self.servers {
                Servers::Three => Some(3),
                Servers::Five => Some(5),
                Servers::Mixed => None,
            },
            reconfigs: self.reconfigs,
            drills: self.drills,
            scenarios: self.scenarios,
            keeper: self.keeper,
            operation: self.operation,
            steps: self.steps,
            bug: self.sim_bug(),
            trace,
            effects_only: self.effects_only,
        }
    }

    /// Formats the options that determine a run, for a command line.
    fn options(&self) -> String {
        let mut command = format!("--steps {}", self.steps);
        if self.servers != Servers::Mixed {
            let n = if self.servers == Servers::Three { 3 } else { 5 };
            command.push_str(&format!(" --servers {n}"));
        }
        if let Some(reconfigs) = self.reconfigs {
            command.push_str(&format!(" --reconfigs {reconfigs}"));
        }
        if let Some(drills) = self.drills {
            command.push_str(&format!(" --drills {drills}"));
        }
        if let Some(scenarios) = self.scenarios {
            command.push_str(&format!(" --scenarios {scenarios}"));
        }
        if let Some(keeper) = self.keeper {
            command.push_str(&format!(" --keeper {keeper}"));
        }
        if let Some(operation) = self.operation.and_then(|o| o.to_possible_value()) {
            command.push_str(&format!(" --operation {}", operation.get_name()));
        }
        if let Some(bug) = &self.bug {
            command.push_str(&format!(" --bug {bug}"));
        }
        if self.effects_only {
            command.push_str(" --effects-only");
        }
        command
    }
}

fn main() -> Result<ExitCode> {
    let cli = Cli::parse();
    let ok = match (&cli.job, cli.seed) {
        (Some(Job::Bugs { names }), _) => {
            let (options, threads) = (cli.world.options(), cli.world.threads);
            bugs::find_all(names, &format!("{options} --threads {threads}"))?
        }
        _ if let Some(name) = &cli.world.bug
            && cli.world.sim_bug().is_none()
            && !bugs::IS_PATCHED =>
        {
            bugs::run_patched(name)?
        }
        (Some(Job::Search { runs, from }), _) => run_search(&cli.world, *from, *runs),
        (
            Some(Job::Run {
                seeds,
                from,
                keep_going,
            }),
            _,
        ) => run_seeds(&cli.world, *from, *seeds, *keep_going),
        (None, Some(seed)) => run_one(&cli, seed),
        (None, None) => bail!("nothing to do: give --seed N, or the command run, search or bugs"),
    };
    Ok(if ok {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

fn run_one(cli: &Cli, seed: u64) -> bool {
    let config = RunConfig {
        seed,
        ..cli.world.config(cli.trace)
    };
    let branches = cli.branch.clone();
    let report = RunPath { config, branches }.run();
    println!("trace {:016x}", report.trace_hash);
    print_counts(&report.counts, report.virtual_us);
    print_violation(&report, &cli.world, &cli.branch)
}

/// Prints the report's violation, if any, with the command that replays it. Returns true if the run passed.
fn print_violation(report: &Report, world: &WorldArgs, branches: &[Branch]) -> bool {
    let Some(violation) = &report.violation else {
        return true;
    };
    println!("\nVIOLATION in seed {}: {violation}", report.seed);
    let branches: String = branches.iter().map(|b| format!(" --branch {b}")).collect();
    let (seed, options) = (report.seed, world.options());
    println!("replay: ./run replay {seed} {options}{branches}");
    false
}

fn run_seeds(world: &WorldArgs, from: u64, seeds: u64, keep_going: bool) -> bool {
    let config = world.config(false);
    let (mut done, mut bad) = (0_u64, 0_u64);
    let (mut counts, mut virtual_us) = (Counts::default(), 0);
    let mut slowest = (Duration::ZERO, 0);
    println!("{seeds} seeds from {from}, {} steps each", world.steps);
    let start = Instant::now();
    run_many(&config, from, seeds, world.threads.max(1), |report| {
        done += 1;
        counts.add(&report.counts);
        virtual_us += report.virtual_us;
        slowest = slowest.max((report.took, report.seed));
        if !print_violation(report, world, &[]) {
            bad += 1;
            return keep_going;
        }
        if done.is_multiple_of(100) {
            println!("{done} seeds, {:.1} s", start.elapsed().as_secs_f64());
        }
        true
    });
    let took = start.elapsed().as_secs_f64();
    print_counts(&counts, virtual_us);
    println!(
        "{done} seeds in {took:.1} s: {:.1} seeds/s, {bad} with a violation; the slowest was {} with \
         {:.1} s",
        to_f64(done) / took,
        slowest.1,
        slowest.0.as_secs_f64()
    );
    bad == 0
}

fn run_search(world: &WorldArgs, seed: u64, runs: u64) -> bool {
    let config = RunConfig {
        seed,
        ..world.config(false)
    };
    let start = Instant::now();
    let searched = search(&config, runs, world.threads.max(1));
    println!(
        "the search reached {} situations in {} runs, {:.1} s",
        searched.situations,
        searched.runs,
        start.elapsed().as_secs_f64()
    );
    searched.found.is_none_or(|(path, report)| {
        let world = WorldArgs {
            steps: path.config.steps,
            drills: path.config.drills,
            ..world.clone()
        };
        print_violation(&report, &world, &path.branches)
    })
}

#[expect(clippy::cast_precision_loss, reason = "figures for people")]
fn to_f64(n: u64) -> f64 {
    n as f64
}

fn print_counts(counts: &Counts, virtual_us: u64) {
    let [diff, trunc, snap, log, segments] = counts.syncs;
    println!(
        "virtual time {:.1} s, {} events; faults {}, crashes {}, elections {}; synchronized by DIFF \
         {diff}, DIFF from the log {log}, TRUNC {trunc}, SNAP {snap}; segments of the log {segments}",
        to_f64(virtual_us) / 1e6,
        counts.steps,
        counts.faults,
        counts.crashes,
        counts.elections,
    );
    println!(
        "reconfigurations {}; committed {}, writes acknowledged {}, reads checked {}, watch events {}; sessions {}, moved \
         {}, expired {}; local ones upgraded {}, expired {}; answers without a quorum {}",
        counts.reconfigs,
        counts.committed,
        counts.writes,
        counts.reads,
        counts.events,
        counts.sessions,
        counts.sessions_resumed,
        counts.expired,
        counts.upgraded,
        counts.expired_locally,
        counts.read_only,
    );
    println!(
        "planned operations {}; leadership transfers {}; connections that resumed {}, requests sent again {}, \
         suspended {}; suspended connections closed {}",
        counts.drills,
        counts.transfers,
        counts.connections_resumed,
        counts.requests_resubmitted,
        counts.requests_suspended,
        counts.suspended_closed,
    );
    println!(
        "votes moved in migrations {}; restores {}; mistakes of operators {}",
        counts.votes_moved, counts.restores, counts.mistakes
    );
    println!(
        "damaged disks {}; losses accepted {}; forced recoveries {}",
        counts.damaged_disks, counts.losses_accepted, counts.forced_recoveries
    );
    println!(
        "waits for a checkpoint {}; writes refused {}",
        counts.checkpoints, counts.refusals
    );
    println!(
        "clients on a healthy path in degraded runs {}",
        counts.healthy_paths
    );
    println!(
        "frames over slow links {}; pauses in reading {}; evictions {}",
        counts.slow_frames, counts.flow_waits, counts.evictions
    );
    println!("{}", counts.keeper);
}
