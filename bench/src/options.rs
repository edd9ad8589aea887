//! What a person can ask of the benchmark, and the bounds of it.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, bail};
use clap::{Parser, ValueEnum};
use serde::Serialize;

use quorate_e2e::cache;
use quorate_e2e::peers::Kind;

/// What can be measured.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Scenario {
    /// setData of nodes at random.
    Set,
    /// create of new nodes.
    Create,
    /// getData of nodes at random.
    Get,
    /// Nine getData for each setData.
    Mixed,
    /// Create and delete a node in turn, as locks do.
    Churn,
    /// setData at a fixed rate on a large tree, while servers make snapshots.
    Steady,
    /// Create nodes as fast as it goes, up to a size: rate and memory on the way.
    Flood,
    /// Create nodes one at a time: memory of each.
    Trickle,
    /// From the start of the processes until the last node of their data directories is served.
    Start,
    /// setData at the leader while a new follower gets a snapshot; then the leader is killed.
    Failover,
    /// One client with one request at a time: at the leader and through a follower.
    Latency,
    /// Memory of sessions that do nothing.
    Idle,
    /// One change that many clients watch.
    Watch,
    /// Sixty periods of setData at 70 % of the highest rate, each with a leadership transfer.
    Soak,
}

impl Scenario {
    /// Its name on the command line.
    #[must_use]
    pub fn name(self) -> String {
        let value = self.to_possible_value();
        value.map_or_else(String::new, |value| value.get_name().to_owned())
    }
}

/// Compares rates, latencies, CPU time and memory of Quorate and Apache ZooKeeper.
#[derive(Debug, Clone, Parser)]
pub struct Options {
    /// What to measure.
    #[arg(value_enum, default_values = ["set", "create", "get"])]
    pub scenarios: Vec<Scenario>,
    /// Sizes of ensembles.
    #[arg(long, value_delimiter = ',', default_value = "1,3")]
    pub servers: Vec<usize>,
    /// Which servers.
    #[arg(
        long,
        value_enum,
        value_delimiter = ',',
        default_value = "apache,quorate"
    )]
    pub kinds: Vec<Kind>,
    /// Turns of each kind of server; what is shown is the median.
    #[arg(long, default_value_t = 2)]
    pub rounds: usize,
    /// Seconds of each measurement [default: 5, failover: 10, steady: 30, a period of soak: 60].
    #[arg(long)]
    pub seconds: Option<u64>,
    /// Numbers of clients [default: 1,10,100; flood, steady, failover: 10, idle: 5000, watch: 1000].
    #[arg(long, value_delimiter = ',')]
    pub clients: Vec<usize>,
    /// Requests that each client has under way [default: 1, flood: 50].
    #[arg(long)]
    pub under_way: Option<usize>,
    /// Requests per second, whether they are answered or not [default: as many as are answered, steady: 1000].
    #[arg(long)]
    pub rate: Option<u64>,
    /// Nodes of the tree; more with commas for steady, flood, trickle, start and failover [default: 10000, steady,
    /// flood, start, failover: 1000000, trickle: 50000].
    #[arg(long, value_delimiter = ',')]
    pub nodes: Vec<u64>,
    /// Bytes of data in each node.
    #[arg(long, default_value_t = 100)]
    pub data: usize,
    /// Transactions between snapshots, about [default: the servers', steady: 10000].
    #[arg(long)]
    pub snap_count: Option<u32>,
    /// Transactions that a server finds in its log when it starts, behind the snapshot.
    #[arg(long, default_value_t = 50_000)]
    pub logged: u64,
    /// Longest time for the growth of one tree, seconds.
    #[arg(long, default_value_t = 900)]
    pub limit: u64,
    /// Heap of each of Apache's servers, MiB [default: 1000, as its start script has it, and 1 KiB for each node].
    #[arg(long)]
    pub heap: Option<u64>,
    /// Where the data directories are made [default: the cache directory; it should be on a disk].
    #[arg(long)]
    pub directory: Option<PathBuf>,
    /// An existing directory for the transaction logs (`dataLogDir`). With /dev/shm, no write waits for the disk
    /// [default: the data directories].
    #[arg(long)]
    pub log_directory: Option<PathBuf>,
    /// In failover, start the new follower with the lowest priority: on its own machine it would take no processor
    /// time from the leader.
    #[arg(long)]
    pub nice_follower: bool,
    /// Most that the data directories of an ensemble may take together, GiB.
    #[arg(long, default_value_t = 20)]
    pub space: u64,
    /// Write the figures of every round to this file.
    #[arg(long)]
    pub json: Option<PathBuf>,
    /// Draw latencies over the time, and other lines, into this directory.
    #[arg(long)]
    pub plots: Option<PathBuf>,
}

impl Options {
    /// Refuses what nobody can measure.
    ///
    /// # Errors
    /// When a number is too small.
    pub fn check(&self) -> Result<()> {
        if self.scenarios.contains(&Scenario::Failover) && self.servers.iter().any(|n| *n < 3) {
            bail!("failover needs at least three servers; add --servers 3");
        }
        let zeros = [
            ("--servers", self.servers.contains(&0)),
            ("--rounds", self.rounds == 0),
            ("--seconds", self.seconds == Some(0)),
            ("--clients", self.clients.contains(&0)),
            ("--under-way", self.under_way == Some(0)),
            ("--rate", self.rate == Some(0)),
            ("--nodes", self.nodes.contains(&0)),
        ];
        match zeros.into_iter().find(|(_, zero)| *zero) {
            Some((name, _)) => bail!("{name} has to be at least 1"),
            None => Ok(()),
        }
    }

    /// Where data directories are made.
    ///
    /// # Errors
    /// When there is no cache directory.
    pub fn directory(&self) -> Result<PathBuf> {
        match &self.directory {
            Some(directory) => Ok(std::path::absolute(directory)?),
            None => Ok(cache::directory()?.join("bench")),
        }
    }

    /// The duration of one measurement.
    #[must_use]
    pub fn time(&self, default: u64) -> Duration {
        Duration::from_secs(self.seconds.unwrap_or(default))
    }

    /// The numbers of clients.
    #[must_use]
    pub fn clients(&self, default: &[usize]) -> Vec<usize> {
        given_or(&self.clients, default)
    }

    /// The sizes of the tree.
    #[must_use]
    pub fn nodes(&self, default: u64) -> Vec<u64> {
        let mut nodes = given_or(&self.nodes, &[default]);
        nodes.sort_unstable();
        nodes
    }

    /// The line of the configuration for the interval of snapshots, if there is one.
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
    fn what_is_not_said_depends_on_the_scenario() {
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
    fn nothing_is_no_number_of_anything() {
        parse("bench").check().unwrap();
        for name in [
            "servers",
            "rounds",
            "seconds",
            "clients",
            "under-way",
            "rate",
            "nodes",
        ] {
            let refused = parse(&format!("bench --{name} 0")).check().unwrap_err();
            assert!(refused.to_string().contains(name), "{refused}");
        }
    }
}
