//! Measures one workload with varying numbers of clients, in a closed loop or at a fixed rate.

use anyhow::Result;

use crate::figure::Outcome;
use crate::fleet::{Fleet, ScenarioContext};
use crate::generator::{Generator, Schedule};
use crate::measure::measure;
use crate::options::SECONDS;
use crate::traffic::{Traffic, Workload};

/// Default for `--nodes`.
const NODES: u64 = 10_000;

/// Runs the workload for each tree size and client count.
///
/// # Errors
/// Fails if a server does not start or a request fails.
pub fn run(turn: &mut ScenarioContext<'_>, job: Workload) -> Result<Vec<Outcome>> {
    let options = turn.options;
    let mut outcomes = Vec::new();
    for nodes in options.nodes(NODES) {
        let mut fleet = Fleet::start(turn, nodes, nodes, options.snap_line(None))?;
        let mut traffic = Traffic::new(job, nodes, options.data);
        for clients in options.clients(&[1, 10, 100]) {
            let in_flight = options.in_flight.unwrap_or(1);
            let schedule = options
                .rate
                .map_or(Schedule::Closed(in_flight), Schedule::Open);
            let mut generator =
                Generator::connect(&fleet.endpoints(), clients)?.coalescing(options.coalesce);
            let time = options.time(SECONDS);
            let (figures, charts) =
                measure(&mut fleet, &mut generator, &mut traffic, schedule, time)?;
            let case = match schedule {
                Schedule::Closed(in_flight) => format!("{clients} x {in_flight}"),
                Schedule::Open(rate) | Schedule::Bursts { rate, .. } => {
                    format!("{clients} at {rate}/s")
                }
            };
            outcomes.push(Outcome {
                case: label_with_tree_size(case, options.nodes.len(), nodes),
                figures,
                charts,
            });
        }
    }
    Ok(outcomes)
}

/// Appends the tree size to a case label if several sizes are measured.
fn label_with_tree_size(case: String, sizes: usize, nodes: u64) -> String {
    if sizes > 1 {
        format!("{case}, {nodes} nodes")
    } else {
        case
    }
}
