//! Benchmarks that compare the throughput, latency, CPU time and memory of Quorate and Apache ZooKeeper. The two
//! implementations alternate on the same machine within one run.
//!
//! The load generator uses one thread for all sessions and shares the machine with the servers. Its CPU usage is small,
//! similar for both implementations, and included in the report.

// Linux only, because the load generator uses epoll and timerfd.
#![cfg(target_os = "linux")]

pub mod baseline;
pub mod conditions;
pub mod connection;
pub mod figure;
pub mod fleet;
pub mod generator;
pub mod instructions;
pub mod kind;
pub mod measure;
pub mod options;
pub mod poller;
pub mod record;
pub mod report;
pub mod request;
pub mod scenarios;
pub mod space;
pub mod stop;
pub mod suite;
pub mod traffic;
pub mod tree;
pub mod usage;
pub mod warm_up;

use anyhow::{Context, Result, ensure};

use quorate_testkit::progress::Progress;
use rustix::process::{Resource, getrlimit, setrlimit};

pub use self::options::Options;

use self::conditions::{Conditions, floor};
use self::figure::Outcome;
use self::fleet::ScenarioContext;
use self::kind::Kind;
use self::options::Scenario;
use self::tree::TreeCache;

/// The result of one measurement, with the parameters that identify it.
#[derive(Debug)]
pub struct Run {
    /// The scenario that was run.
    pub scenario: Scenario,
    /// Number of servers in the ensemble.
    pub servers: usize,
    /// The network and the disk.
    pub conditions: Conditions,
    /// The server implementation.
    pub kind: Kind,
    /// Which repetition of the measurement this is (see `--rounds`), starting at 1.
    pub round: usize,
    /// The measured metrics and charts.
    pub outcome: Outcome,
}

/// Runs the selected scenarios and reports the results. After a failure, reports the results collected so far.
///
/// # Errors
/// Fails if the options are invalid, a server does not start or a request fails.
pub fn run(progress: &Progress, options: &Options) -> Result<()> {
    options.check()?;
    stop::on_signals()?;
    let mut files = getrlimit(Resource::Nofile);
    files.current = files.maximum;
    setrlimit(Resource::Nofile, files).context("cannot raise the limit of open files")?;
    if options.instructions {
        return instructions::run(progress, options);
    }
    if options.suite {
        return suite::run(progress, options);
    }
    let mut runs = Vec::new();
    let measured = measure_all(progress, options, &mut runs);
    report::show(options, &runs)?;
    measured
}

fn measure_all(progress: &Progress, options: &Options, runs: &mut Vec<Run>) -> Result<()> {
    let mut trees = TreeCache::new(&options.directory()?)?;
    for &scenario in &options.scenarios {
        for &servers in &options.servers {
            for round in 1..=options.rounds {
                for &kind in &options.kinds {
                    ensure!(
                        kind != Kind::Baseline || scenario.has_baseline(options.conditions),
                        "the baseline runs only set, create, get, latency and start, without --tls and --observers"
                    );
                    let mut turn = ScenarioContext {
                        options,
                        trees: &mut trees,
                        kind,
                        servers,
                        slot: None,
                    };
                    runs.extend(measure_one(progress, &mut turn, scenario, round)?);
                }
            }
        }
    }
    Ok(())
}

/// Runs one round of one scenario, and returns a run for each of its cases.
fn measure_one(
    progress: &Progress,
    turn: &mut ScenarioContext<'_>,
    scenario: Scenario,
    round: usize,
) -> Result<Vec<Run>> {
    stop::check()?;
    let (servers, kind, conditions) = (turn.servers, turn.kind, turn.options.conditions);
    let mut name = format!(
        "{}, {servers} server(s) of {}",
        scenario.name(),
        kind.name()
    );
    if conditions != Conditions::default() {
        name = format!("{name}, {}", conditions.describe());
    }
    progress.say(format!("round {round}: {name}"));
    let outcomes = scenarios::run(turn, scenario).context(name)?;
    let runs = outcomes.into_iter().map(|mut outcome| {
        floor::add(&mut outcome);
        progress.say(format!("  {}", report::table::brief(&outcome)));
        Run {
            scenario,
            servers,
            conditions,
            kind,
            round,
            outcome,
        }
    });
    Ok(runs.collect())
}
