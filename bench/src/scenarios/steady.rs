//! Measures write latency at a fixed rate on a large tree while the servers take snapshots.

use anyhow::Result;

use crate::figure::Outcome;
use crate::fleet::{Fleet, ScenarioContext};
use crate::generator::{Generator, Schedule};
use crate::measure::measure;
use crate::traffic::{Traffic, Workload};

/// Defaults for `--nodes`, `--rate`, `--snap-count`, `--seconds` and `--clients`.
const NODES: u64 = 1_000_000;
const RATE: u64 = 1_000;
const SNAP_COUNT: u32 = 10_000;
const SECONDS: u64 = 30;
const CLIENTS: usize = 10;

/// Runs the fixed-rate write load for each tree size and client count.
///
/// # Errors
/// Fails if a server does not start or a request fails.
pub fn run(turn: &mut ScenarioContext<'_>) -> Result<Vec<Outcome>> {
    let options = turn.options;
    let rate = options.rate.unwrap_or(RATE);
    let mut outcomes = Vec::new();
    for nodes in options.nodes(NODES) {
        let lines = options.snap_line(Some(SNAP_COUNT));
        let mut fleet = Fleet::start(turn, nodes, nodes, lines)?;
        for clients in options.clients(&[CLIENTS]) {
            let mut generator =
                Generator::connect(&fleet.endpoints(), clients)?.coalescing(options.coalesce);
            let mut traffic = Traffic::new(Workload::Set, nodes, options.data);
            let (schedule, time) = (Schedule::Open(rate), options.time(SECONDS));
            let (figures, charts) =
                measure(&mut fleet, &mut generator, &mut traffic, schedule, time)?;
            outcomes.push(Outcome {
                case: format!("{nodes} nodes, {clients} at {rate}/s"),
                figures,
                charts,
            });
        }
    }
    Ok(outcomes)
}
