//! Measures the latency of one client with one request in flight: on a standalone server, a leader and a follower.

use anyhow::{Context, Result};

use crate::figure::Outcome;
use crate::fleet::{Fleet, ScenarioContext};
use crate::generator::{Generator, Schedule};
use crate::measure::measure;
use crate::options::SECONDS;
use crate::traffic::{Traffic, Workload};

/// Default for `--nodes`.
const NODES: u64 = 10_000;

/// Measures write and read latency on the leader and, if there is one, on a follower.
///
/// # Errors
/// Fails if a server does not start or a request fails.
pub fn run(turn: &mut ScenarioContext<'_>) -> Result<Vec<Outcome>> {
    let options = turn.options;
    let nodes = options.nodes(NODES).first().copied().unwrap_or(NODES);
    let mut fleet = Fleet::start(turn, nodes, nodes, options.snap_line(None))?;
    let leader = fleet.leader_endpoint()?;
    let follower = fleet
        .endpoints()
        .into_iter()
        .find(|endpoint| endpoint.address != leader.address);
    let targets = match follower {
        Some(follower) => vec![("at the leader", leader), ("through a follower", follower)],
        None => vec![("alone", leader)],
    };
    let mut outcomes = Vec::new();
    let reads = (!options.writes_only).then_some((Workload::Get, "getData"));
    for (job, name) in [(Workload::Set, "setData")].into_iter().chain(reads) {
        for (target, endpoint) in &targets {
            let mut generator = Generator::connect(std::slice::from_ref(endpoint), 1)?;
            let mut traffic = Traffic::new(job, nodes, options.data);
            let (schedule, time) = (Schedule::Closed(1), options.time(SECONDS));
            let (figures, charts) =
                measure(&mut fleet, &mut generator, &mut traffic, schedule, time)
                    .with_context(|| format!("{name} {target}"))?;
            outcomes.push(Outcome {
                case: format!("{name} {target}"),
                figures,
                charts,
            });
        }
    }
    Ok(outcomes)
}
