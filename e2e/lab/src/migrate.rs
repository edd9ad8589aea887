//! Live migration test. Under a write load and with third-party clients, it replaces the servers one at a time with the
//! other implementation, and then migrates back. The new servers either reuse the data directories, or join empty
//! through reconfiguration.

mod disconnects;
mod in_place;
mod members;

use std::time::Duration;

use anyhow::{Context, Result};
use clap::Args;
use quorate_testkit::client_program::Program;
use quorate_testkit::peers::ensemble::START_LIMIT;
use quorate_testkit::peers::{Kind, Settings, programs};
use quorate_testkit::progress::Progress;

use crate::lab::downtime::Downtimes;
use crate::lab::members::RECONFIG_SETTINGS;
use crate::lab::{Lab, alarms};

/// Number of clients per client program.
const CLIENTS: usize = 6;

/// Maximum delay, in milliseconds, before a client reports a disconnect. Clients compete for CPU with starting servers.
const LATE_MS: u64 = 5_000;

/// Pause after each write, which leaves capacity for the third-party clients.
const PAUSE: Duration = Duration::from_millis(2);

/// Number of writes between two server replacements, enough for several snapshots.
const BETWEEN: u64 = 600;

/// Command-line options of the live migration test.
#[derive(Debug, Clone, Args)]
pub struct Arguments {
    /// The servers' implementation at the start.
    #[arg(long, value_enum, default_value = "apache")]
    pub from: Kind,
    /// Number of servers.
    #[arg(long, default_value_t = 3)]
    pub servers: u8,
    /// Number of migrations in both directions.
    #[arg(long, default_value_t = 1)]
    pub rounds: u32,
    /// Compression of Apache's snapshots: gz or snappy. Defaults to none.
    #[arg(long)]
    pub compression: Option<String>,
    /// Let new servers join with empty directories, and the old ones leave. By default the new servers use the
    /// directories of the old ones.
    #[arg(long)]
    pub empty: bool,
    /// Migrate in one direction only.
    #[arg(long)]
    pub one_way: bool,
}

/// The state of a migration in progress.
struct Migration<'a> {
    progress: &'a Progress,
    settings: Settings,
    lab: &'a mut Lab,
    downtimes: Downtimes,
    /// Longest time without an acknowledged write.
    longest: Duration,
    replaced: u32,
}

/// Runs the migration, and prints a summary.
///
/// # Errors
/// Fails if a write is lost, a server does not start, or a client reports an error, a lost session or an unexpected disconnect.
pub fn run(progress: &Progress, arguments: &Arguments) -> Result<()> {
    let mut properties = Vec::new();
    if let Some(method) = &arguments.compression {
        properties.push(format!("zookeeper.snapshot.compression.method={method}"));
    }
    let mut extra: Vec<String> = ["snapCount=500", "initLimit=40", "syncLimit=10"]
        .map(str::to_owned)
        .to_vec();
    if arguments.empty {
        extra.extend(RECONFIG_SETTINGS.map(str::to_owned));
    }
    let settings = Settings {
        extra,
        properties,
        ..Settings::default()
    };
    // With `--empty`, allocate twice as many servers: each member is replaced by a spare that joins with an empty data directory.
    let servers = usize::from(arguments.servers) * if arguments.empty { 2 } else { 1 };
    Lab::on_loopback(&vec![arguments.from; servers], &settings, 1)?.run(|lab| {
        if arguments.empty {
            members::configure_first(&lab.ensemble, arguments.servers, &settings)?;
        }
        for id in 1..=arguments.servers {
            lab.server(id)?.start()?;
        }
        for id in 1..=arguments.servers {
            lab.server(id)?.wait_serving(START_LIMIT)?;
        }
        lab.ensemble.unprotect_sessions()?;
        let connect = lab.ensemble.connect_string();
        let programs = Program::start(programs::migrating()?, &connect, CLIENTS)?;
        lab.start_load(PAUSE)?;
        let mut migration = Migration {
            progress,
            settings,
            lab,
            downtimes: Downtimes::new(LATE_MS),
            longest: Duration::ZERO,
            replaced: 0,
        };
        migration.go(arguments)?;
        migration.end(programs)
    })
}

impl Migration<'_> {
    fn go(&mut self, arguments: &Arguments) -> Result<()> {
        let other = match arguments.from {
            Kind::Apache => Kind::Quorate,
            Kind::Quorate => Kind::Apache,
        };
        let back = (!arguments.one_way).then_some(arguments.from);
        for _ in 0..arguments.rounds {
            for kind in [Some(other), back].into_iter().flatten() {
                for number in 1..=arguments.servers {
                    self.lab
                        .wait_writes(BETWEEN)
                        .with_context(|| format!("before server {number} is replaced"))?;
                    if arguments.empty {
                        self.replace_by_members(number, arguments.servers, kind)?;
                    } else {
                        self.replace_in_place(number, kind)?;
                    }
                    self.replaced += 1;
                }
            }
        }
        self.lab.wait_writes(BETWEEN)
    }

    fn end(self, programs: Vec<Program>) -> Result<()> {
        let explain = |program| disconnects::explain(program, &self.downtimes);
        let reports = programs
            .into_iter()
            .map(explain)
            .collect::<Result<Vec<_>>>()?;
        let acknowledged = self.lab.check()?;
        alarms::check_none(&self.lab.ensemble)?;
        println!(
            "{} servers replaced under load, no acknowledged write lost: {} nodes; longest time \
             without a write {:.2} s",
            self.replaced,
            acknowledged.nodes(),
            self.longest.as_secs_f32()
        );
        reports.iter().for_each(|report| println!("{report}"));
        Ok(())
    }
}
