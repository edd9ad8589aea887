//! Writes at a fixed rate on a large tree, while the servers make snapshots of it.

use anyhow::Result;

use crate::figure::Outcome;
use crate::fleet::{Fleet, Turn};
use crate::generator::{Generator, Schedule};
use crate::measure::measure;
use crate::traffic::{Job, Traffic};

/// What is done where nobody says otherwise.
const NODES: u64 = 1_000_000;
const RATE: u64 = 1_000;
const SNAP_COUNT: u32 = 10_000;
const SECONDS: u64 = 30;
const CLIENTS: usize = 10;

/// Measures on each size of the tree.
///
/// # Errors
/// When a server does not come up, or fails a request.
pub fn run(turn: &mut Turn<'_>) -> Result<Vec<Outcome>> {
    let options = turn.options;
    let rate = options.rate.unwrap_or(RATE);
    let mut outcomes = Vec::new();
    for nodes in options.nodes(NODES) {
        let lines = options.snap_line(Some(SNAP_COUNT));
        let mut fleet = Fleet::start(turn, nodes, nodes, lines)?;
        for clients in options.clients(&[CLIENTS]) {
            let mut generator = Generator::connect(&fleet.addresses(), clients)?;
            let mut traffic = Traffic::new(Job::Set, nodes, options.data);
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
