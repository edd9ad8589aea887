//! Rates, latencies, processor time and memory of both servers, on the same machine in the same run, taking
//! turns.
//!
//! The generator is one thread for any number of sessions and runs on the machine of the servers; what it
//! takes of it is small, alike for both, and printed.

// The generator uses epoll and timerfd.
#![cfg(target_os = "linux")]

pub mod connection;
pub mod figure;
pub mod fleet;
pub mod generator;
pub mod measure;
pub mod options;
pub mod poller;
pub mod record;
pub mod report;
pub mod request;
pub mod scenarios;
pub mod space;
pub mod stop;
pub mod traffic;
pub mod tree;
pub mod usage;

use anyhow::{Context, Result};
use rustix::process::{Resource, getrlimit, setrlimit};

pub use self::options::Options;

use self::figure::Outcome;
use self::fleet::Turn;
use self::options::Scenario;
use self::tree::Trees;
use quorate_e2e::peers::Kind;
use quorate_e2e::progress::Progress;

/// One measurement and where it belongs.
#[derive(Debug)]
pub struct Run {
    /// What was measured.
    pub scenario: Scenario,
    /// Size of the ensemble.
    pub servers: usize,
    /// Which server.
    pub kind: Kind,
    /// In which turn, from 1.
    pub round: usize,
    /// What came out.
    pub outcome: Outcome,
}

/// Measures everything that is asked for, and shows it; after a failure what there is until then.
///
/// # Errors
/// When a server does not come up, or fails a request.
pub fn run(progress: &Progress, options: &Options) -> Result<()> {
    options.check()?;
    stop::on_signals()?;
    let mut files = getrlimit(Resource::Nofile);
    files.current = files.maximum;
    setrlimit(Resource::Nofile, files).context("cannot raise the limit of open files")?;
    let mut runs = Vec::new();
    let measured = measure_all(progress, options, &mut runs);
    report::show(options, &runs)?;
    measured
}

fn measure_all(progress: &Progress, options: &Options, runs: &mut Vec<Run>) -> Result<()> {
    let mut trees = Trees::new(&options.directory()?)?;
    for &scenario in &options.scenarios {
        for &servers in &options.servers {
            for round in 1..=options.rounds {
                for &kind in &options.kinds {
                    stop::check()?;
                    let name = format!(
                        "{}, {servers} server(s) of {}",
                        scenario.name(),
                        kind.name()
                    );
                    progress.say(format!("round {round}: {name}"));
                    let mut turn = Turn {
                        options,
                        trees: &mut trees,
                        kind,
                        servers,
                    };
                    let outcomes = scenarios::run(&mut turn, scenario).context(name)?;
                    for outcome in outcomes {
                        progress.say(format!("  {}", report::table::brief(&outcome)));
                        runs.push(Run {
                            scenario,
                            servers,
                            kind,
                            round,
                            outcome,
                        });
                    }
                }
            }
        }
    }
    Ok(())
}
