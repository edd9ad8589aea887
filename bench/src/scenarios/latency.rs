//! One client with one request at a time: at a server alone, at the leader, and through a follower.

use anyhow::{Context, Result};

use crate::figure::Outcome;
use crate::fleet::{Fleet, Turn};
use crate::generator::{Generator, Schedule};
use crate::measure::measure;
use crate::traffic::{Job, Traffic};

/// Nodes of the tree, where nobody says another number.
const NODES: u64 = 10_000;

/// Measures writes and reads at each kind of place.
///
/// # Errors
/// When a server does not come up, or fails a request.
pub fn run(turn: &mut Turn<'_>) -> Result<Vec<Outcome>> {
    let options = turn.options;
    let nodes = options.nodes(NODES).first().copied().unwrap_or(NODES);
    let mut fleet = Fleet::start(turn, nodes, nodes, options.snap_line(None))?;
    let leader = fleet.ensemble.leader()?;
    let leader = fleet.ensemble.server(leader)?.client_address();
    let follower = fleet
        .addresses()
        .into_iter()
        .find(|address| *address != leader);
    let places = match follower {
        Some(follower) => vec![("at the leader", leader), ("through a follower", follower)],
        None => vec![("alone", leader)],
    };
    let mut outcomes = Vec::new();
    for (job, name) in [(Job::Set, "setData"), (Job::Get, "getData")] {
        for (place, address) in &places {
            let mut generator = Generator::connect(&[*address], 1)?;
            let mut traffic = Traffic::new(job, nodes, options.data);
            let (schedule, time) = (Schedule::Closed(1), options.time(5));
            let (figures, charts) =
                measure(&mut fleet, &mut generator, &mut traffic, schedule, time)
                    .with_context(|| format!("{name} {place}"))?;
            outcomes.push(Outcome {
                case: format!("{name} {place}"),
                figures,
                charts,
            });
        }
    }
    Ok(outcomes)
}
