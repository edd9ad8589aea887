//! The benchmark scenarios, one module per type of workload.

mod fanout;
mod recipe;

pub mod clickhouse;
pub mod failover;
pub mod growth;
pub mod inserts;
pub mod large;
pub mod latency;
pub mod locks;
pub mod pause;
pub mod rates;
pub mod reconnect;
pub mod registry;
pub mod scale;
pub mod sessions;
pub mod soak;
pub mod start;
pub mod steady;
pub mod watch;

use anyhow::Result;

use super::figure::Outcome;
use super::fleet::ScenarioContext;
use super::options::Scenario;
use super::traffic::Workload;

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
        Scenario::Clickhouse => clickhouse::run(turn),
        Scenario::Large => large::run(turn),
        Scenario::Registry => registry::run(turn),
        Scenario::Locks => locks::run(turn),
        Scenario::Reconnect => reconnect::run(turn),
        Scenario::Pause => pause::run(turn),
        Scenario::Scale => scale::run(turn),
    }
}
