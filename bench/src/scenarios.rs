//! The benchmark scenarios, one module per type of workload.

mod fanout;
mod recipe;

pub mod failover;
pub mod growth;
pub mod inserts;
pub mod large;
pub mod latency;
pub mod locks;
pub mod rates;
pub mod reconnect;
pub mod registry;
pub mod sessions;
pub mod soak;
pub mod start;
pub mod steady;
pub mod watch;

use anyhow::Result;
use clap::ValueEnum;
use serde::Serialize;

use super::figure::Outcome;
use super::fleet::ScenarioContext;
use super::traffic::Workload;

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
    /// ClickHouse's inserts: a multi of five operations, then getChildren of the replication log.
    Inserts,
    /// Pinot's and Helix's nodes of 100 kB and 1 MB, which are rewritten and read again by their watchers.
    Large,
    /// A service registry: getData with a watch, and a list of 1,000 children with 1,000 watchers.
    Registry,
    /// Contended locks, as Curator's InterProcessMutex takes them.
    Locks,
    /// 10,000 sessions with 100 watches each lose their server and reconnect to the others.
    Reconnect,
}

impl Scenario {
    /// The scenario's name on the command line.
    #[must_use]
    pub fn name(self) -> String {
        let value = self.to_possible_value();
        value.map_or_else(String::new, |value| value.get_name().to_owned())
    }
}

/// Runs one scenario against one server implementation.
///
/// # Errors
/// Fails if a server does not start or a request fails.
pub fn run(turn: &mut ScenarioContext<'_>, scenario: Scenario) -> Result<Vec<Outcome>> {
    match scenario {
        Scenario::Set => rates::run(turn, Workload::Set),
        Scenario::Create => rates::run(turn, Workload::Create),
        Scenario::Get => rates::run(turn, Workload::Get),
        Scenario::Mixed => rates::run(turn, Workload::Mixed),
        Scenario::Churn => rates::run(turn, Workload::Churn),
        Scenario::Steady => steady::run(turn),
        Scenario::Flood => growth::run(turn, &growth::FLOOD),
        Scenario::Trickle => growth::run(turn, &growth::TRICKLE),
        Scenario::Start => start::run(turn),
        Scenario::Failover => failover::run(turn),
        Scenario::Latency => latency::run(turn),
        Scenario::Idle => sessions::run(turn),
        Scenario::Soak => soak::run(turn),
        Scenario::Watch => watch::run(turn),
        Scenario::Inserts => inserts::run(turn),
        Scenario::Large => large::run(turn),
        Scenario::Registry => registry::run(turn),
        Scenario::Locks => locks::run(turn),
        Scenario::Reconnect => reconnect::run(turn),
    }
}
