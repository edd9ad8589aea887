//! The benchmark's command-line options and their validation.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, bail};
use clap::{Parser, ValueEnum};
use quorate_testkit::cache;
use serde::Serialize;

use crate::conditions::Conditions;
use crate::kind::Kind;

/// The duration of a measurement in most scenarios, in seconds.
pub const SECONDS: u64 = 5;

/// Default for `--data`.
pub const DATA_LEN: usize = 100;

/// The options that each row of `--suite` and `--instructions` sets for itself.
const SET_BY_ROWS: [&str; 12] = [
    "scenarios",
    "servers",
    "clients",
    "in_flight",
    "rate",
    "nodes",
    "tls",
    "delay",
    "flush",
    "volume",
    "separate_volumes",
    "observers",
];

/// Compares rates, latencies, CPU time and memory of Quorate and Apache ZooKeeper.
#[derive(Debug, Clone, Parser)]
pub struct Options {
    /// Scenarios to run.
    #[arg(value_enum, default_values = ["set", "create", "get"])]
    pub scenarios: Vec<Scenario>,
    /// Measure the fixed list of rows of docs/benchmarks.md, and print them as one table.
    #[arg(long, conflicts_with_all = SET_BY_ROWS)]
    pub suite: bool,
    /// Count Quorate's instructions per request with valgrind, and fail if a workload exceeds its budget.
    #[arg(long, conflicts_with = "suite", conflicts_with_all = SET_BY_ROWS)]
    pub instructions: bool,
    /// With --instructions, record the counts as the new budgets.
    #[arg(long, requires = "instructions")]
    pub update: bool,
    /// With --suite or --instructions, measure only the rows whose label contains this text. May be repeated.
    #[arg(long, value_name = "TEXT")]
    pub only: Vec<String>,
    /// The network and the disk.
    #[command(flatten)]
    pub conditions: Conditions,
    /// Ensemble sizes.
    #[arg(long, value_delimiter = ',', default_value = "1,3")]
    pub servers: Vec<usize>,
    /// Server implementations to measure. With --suite, the default includes the baseline.
    #[arg(
        long,
        value_enum,
        value_delimiter = ',',
        default_value = "apache,quorate",
        default_values_if("suite", "true", ["apache", "quorate", "baseline"])
    )]
    pub kinds: Vec<Kind>,
    /// Number of runs per server implementation; the report shows the median. With --suite, the default is 3.
    #[arg(long, default_value_t = 2, default_value_if("suite", "true", "3"))]
    pub rounds: usize,
    /// Duration of each measurement in seconds [default: 5, failover, clickhouse: 10, steady: 30, each soak period: 60].
    #[arg(long)]
    pub seconds: Option<u64>,
    /// Duration of the unmeasured load before each measurement in seconds [default: a fifth of the measurement, and for
    /// Apache until its CPU time per request has settled].
    #[arg(long, value_name = "SECONDS")]
    pub warm_up: Option<u64>,
    /// Once Apache has settled, continue its warm-up for as long again, and report the change of its CPU time per request.
    #[arg(long, conflicts_with = "warm_up")]
    pub double_warm_up: bool,
    /// Send a session's pending requests in one write. By default each request is one write, as in client libraries.
    #[arg(long)]
    pub coalesce: bool,
    /// Enable ClickHouse Keeper's protocol extensions in Quorate. Apache has none.
    #[arg(long)]
    pub keeper_extensions: bool,
    /// In latency, measure setData only.
    #[arg(long)]
    pub writes_only: bool,
    /// Client counts to measure [default: 1,10,100; flood, steady, failover: 10, idle: 5000, watch: 1000,
    /// clickhouse: 8].
    #[arg(long, value_delimiter = ',')]
    pub clients: Vec<usize>,
    /// Requests in flight per client [default: 1, flood: 50].
    #[arg(long)]
    pub in_flight: Option<usize>,
    /// Fixed request rate per second, regardless of replies [default: closed loop, steady, scale: 1000].
    #[arg(long)]
    pub rate: Option<u64>,
    /// Tree sizes in nodes, comma-separated; latency and soak use only the smallest [default: 10000, steady, flood,
    /// start, failover: 1000000, scale: 10000000, trickle: 50000].
    #[arg(long, value_delimiter = ',')]
    pub nodes: Vec<u64>,
    /// Bytes of data in each node.
    #[arg(long, default_value_t = DATA_LEN)]
    pub data: usize,
    /// Approximate number of transactions between snapshots [default: the server's own, steady: 10000].
    #[arg(long)]
    pub snap_count: Option<u32>,
    /// Transactions to write to the log before the restart in the start scenario.
    #[arg(long, default_value_t = 50_000)]
    pub logged: u64,
    /// Timeout in seconds for growing a tree, and for a server to start or to synchronize.
    #[arg(long, default_value_t = 900)]
    pub limit: u64,
    /// JVM heap of each Apache server in MiB [default: 1000, as in Apache's start script, plus 1 KiB per node].
    #[arg(long)]
    pub heap: Option<u64>,
    /// Parent of the data directories; should be on a real disk [default: the cache directory].
    #[arg(long)]
    pub directory: Option<PathBuf>,
    /// An existing directory for the transaction logs (`dataLogDir`). With /dev/shm, no write waits for the disk
    /// [default: the data directories].
    #[arg(long)]
    pub log_directory: Option<PathBuf>,
    /// In failover and scale, run the new follower at the lowest CPU priority, as if it had its own machine and did not compete
    /// with the leader.
    #[arg(long)]
    pub nice_follower: bool,
    /// Maximum total size of an ensemble's data directories, in GiB.
    #[arg(long, default_value_t = 20)]
    pub space: u64,
    /// Write the results of every round to this JSON file.
    #[arg(long)]
    pub json: Option<PathBuf>,
    /// Write SVG charts, such as latency over time, to this directory.
    #[arg(long)]
    pub plots: Option<PathBuf>,
}

impl Options {
    /// Validates the options.
    ///
    /// # Errors
    /// Fails if a count is zero, or if a scenario does not support the ensemble size or the conditions.
    pub fn check(&self) -> Result<()> {
        for scenario in [
            Scenario::Failover,
            Scenario::Reconnect,
            Scenario::Pause,
            Scenario::Scale,
        ] {
            if self.scenarios.contains(&scenario) && self.servers.iter().any(|n| *n < 3) {
                let name = scenario.name();
                bail!("{name} needs at least three servers; add --servers 3");
            }
        }
        if self.scenarios.contains(&Scenario::Clickhouse)
            && (self.servers != [3] || self.conditions.tls)
        {
            bail!("clickhouse needs --servers 3, and does not support --tls");
        }
        let takes_observers = |scenario: &Scenario| {
            use Scenario::{Churn, Create, Get, Latency, Mixed, Set};
            matches!(scenario, Set | Create | Get | Mixed | Churn | Latency)
        };
        if self.conditions.observers > 0
            && (self.servers.contains(&1) || !self.scenarios.iter().all(takes_observers))
        {
            bail!(
                "--observers needs several --servers, and one of set, create, get, mixed, churn and latency"
            );
        }
        if !self.only.is_empty() && !self.suite && !self.instructions {
            bail!("--only needs --suite or --instructions");
        }
        let zeros = [
            ("--servers", self.servers.contains(&0)),
            ("--rounds", self.rounds == 0),
            ("--seconds", self.seconds == Some(0)),
            ("--clients", self.clients.contains(&0)),
            ("--in-flight", self.in_flight == Some(0)),
            ("--rate", self.rate == Some(0)),
            ("--nodes", self.nodes.contains(&0)),
        ];
        match zeros.into_iter().find(|(_, zero)| *zero) {
            Some((name, _)) => bail!("{name} has to be at least 1"),
            None => Ok(()),
        }
    }

    /// Whether `--only` selects the row with this label.
    #[must_use]
    pub fn selects(&self, label: &str) -> bool {
        self.only.is_empty() || self.only.iter().any(|text| label.contains(text))
    }

    /// The directory in which data directories are created.
    ///
    /// # Errors
    /// Fails if neither `--directory` nor the cache directory can be resolved.
    pub fn directory(&self) -> Result<PathBuf> {
        match &self.directory {
            Some(directory) => Ok(std::path::absolute(directory)?),
            None => Ok(cache::directory()?.join("bench")),
        }
    }

    /// The duration of one measurement: `--seconds`, or `default` seconds.
    #[must_use]
    pub fn time(&self, default: u64) -> Duration {
        Duration::from_secs(self.seconds.unwrap_or(default))
    }

    /// The client counts to measure: `--clients`, or `default`.
    #[must_use]
    pub fn clients(&self, default: &[usize]) -> Vec<usize> {
        given_or(&self.clients, default)
    }

    /// The tree sizes to measure, in ascending order: `--nodes`, or `default`.
    #[must_use]
    pub fn nodes(&self, default: u64) -> Vec<u64> {
        let mut nodes = given_or(&self.nodes, &[default]);
        nodes.sort_unstable();
        nodes
    }

    /// The `snapCount` configuration line from `--snap-count` or `default`. Empty if neither is set.
    #[must_use]
    pub fn snap_line(&self, default: Option<u32>) -> Vec<String> {
        let count = self.snap_count.or(default);
        count
            .map(|count| format!("snapCount={count}"))
            .into_iter()
            .collect()
    }
}

fn given_or<T: Clone>(given: &[T], default: &[T]) -> Vec<T> {
    if given.is_empty() { default } else { given }.to_vec()
}

/// A benchmark scenario.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Scenario {
    /// setData on random nodes.
    Set,
    /// Create new nodes.
    Create,
    /// getData on random nodes.
    Get,
    /// Nine getData for each setData.
    Mixed,
    /// Alternately create and delete a node, as a lock recipe does.
    Churn,
    /// setData at a fixed rate on a large tree, while the servers take snapshots.
    Steady,
    /// Create nodes as fast as possible up to a target size, sampling throughput and memory.
    Flood,
    /// Create nodes one at a time, measuring memory per node.
    Trickle,
    /// Time from starting the servers until they serve the whole tree.
    Start,
    /// setData on the leader while a new follower receives a snapshot; then the leader is killed.
    Failover,
    /// Latency of one client with one request in flight, on the leader and on a follower.
    Latency,
    /// Memory per idle session.
    Idle,
    /// Time to notify many clients that watch the same node.
    Watch,
    /// Sixty periods of setData at 70 % of peak throughput, each with a leadership transfer.
    Soak,
    /// An imitation of ClickHouse's inserts: a multi of five operations, then getChildren of the replication log.
    Inserts,
    /// Pinot's and Helix's nodes of 100 kB and 1 MB, which are rewritten and read again by their watchers.
    Large,
    /// A service registry: getData with a watch, and a list of 1,000 children with 1,000 watchers.
    Registry,
    /// Contended locks, as Curator's InterProcessMutex takes them.
    Locks,
    /// 10,000 sessions with 100 watches each lose their server and reconnect to the others.
    Reconnect,
    /// The longest gap between two writes through a follower when the leader is stopped, killed or frozen.
    Pause,
    /// Snapshot, synchronization, backup, restore and rolling restart with 10 million nodes and 1 million watches.
    Scale,
    /// Two real ClickHouse servers: replicated inserts, and the read-only time of 300 tables in a rolling restart.
    Clickhouse,
}

impl Scenario {
    /// Whether the baseline server can run this scenario.
    #[must_use]
    pub fn has_baseline(self, conditions: Conditions) -> bool {
        let is_plain = matches!(
            self,
            Self::Set | Self::Create | Self::Get | Self::Latency | Self::Start
        );
        is_plain && !conditions.tls && conditions.observers == 0
    }

    /// The scenario's name on the command line.
    #[must_use]
    pub fn name(self) -> String {
        let value = self.to_possible_value();
        value.map_or_else(String::new, |value| value.get_name().to_owned())
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Line {
        #[command(flatten)]
        options: Options,
    }

    fn parse(line: &str) -> Options {
        Line::parse_from(line.split(' ')).options
    }

    #[test]
    fn omitted_options_fall_back_to_the_scenario_defaults() {
        let options = parse("bench");
        let three = [Scenario::Set, Scenario::Create, Scenario::Get];
        assert_eq!(options.scenarios, three);
        assert_eq!(options.clients(&[10]), [10]);
        let options = parse("bench flood --nodes 4000000,1000000 --clients 3,4 --seconds 7");
        assert_eq!(options.nodes(5), [1_000_000, 4_000_000]);
        assert_eq!(options.clients(&[10]), [3, 4]);
        assert_eq!(options.time(30), Duration::from_secs(7));
    }

    #[test]
    fn clickhouse_needs_three_servers_without_tls() {
        parse("bench clickhouse --servers 3").check().unwrap();
        for invalid in ["--servers 1,3", "--servers 5", "--servers 3 --tls"] {
            let options = parse(&format!("bench clickhouse {invalid}"));
            assert!(options.check().is_err(), "{invalid}");
        }
    }

    #[test]
    fn zero_is_rejected_for_every_count_option() {
        parse("bench").check().unwrap();
        for name in [
            "servers",
            "rounds",
            "seconds",
            "clients",
            "in-flight",
            "rate",
            "nodes",
        ] {
            let refused = parse(&format!("bench --{name} 0")).check().unwrap_err();
            assert!(refused.to_string().contains(name), "{refused}");
        }
    }
}
