//! What sessions cost that do nothing but stay.

use std::time::Duration;

use anyhow::{Context, Result};

use crate::figure::{Figure, Outcome};
use crate::fleet::{Fleet, Turn};
use crate::generator::{Generator, nanos};
use crate::measure::mib;
use crate::request::Request;

/// Sessions, where nobody says another number.
const CLIENTS: usize = 5_000;

/// The first ones in so many are there before memory is looked at, so that what a server gets once for all
/// of them does not count.
const FIRST: usize = 10;

/// What a server may still do after the last of them came.
const REST: Duration = Duration::from_secs(2);

/// Measures with each number of sessions.
///
/// # Errors
/// When a server does not come up, or refuses a session.
pub fn run(turn: &mut Turn<'_>) -> Result<Vec<Outcome>> {
    let options = turn.options;
    let mut outcomes = Vec::new();
    for clients in options.clients(&[CLIENTS]) {
        let mut fleet = Fleet::start(turn, 0, 0, options.snap_line(None))?;
        let addresses = fleet.addresses();
        let first = clients / FIRST;
        let mut generator = Generator::connect(&addresses, first)?;
        rest(&mut generator)?;
        let before = fleet.usage()?;
        let rested = clients - first;
        generator
            .add(&addresses, rested)
            .with_context(|| format!("{clients} sessions; `ulimit -n` may be too low"))?;
        rest(&mut generator)?;
        let after = fleet.usage()?;
        let each = after.grown(&before) / rested.max(1) as f64 / 1024.0;
        let largest = after.resident.iter().max().copied().unwrap_or_default();
        outcomes.push(Outcome {
            case: format!("{clients} sessions"),
            figures: vec![
                (Figure::SessionMemory, each),
                (Figure::Memory, mib(largest)),
            ],
            charts: Vec::new(),
        });
    }
    Ok(outcomes)
}

/// A ping of each session, as clients send them, and some time in which nothing happens.
fn rest(generator: &mut Generator) -> Result<()> {
    let now = generator.now();
    for session in 0..generator.sessions() {
        generator.put(session, &Request::Ping, now)?;
    }
    generator.write_all()?;
    let end = generator.now().saturating_add(nanos(REST));
    let mut reported = Vec::new();
    while generator.turn(end, &mut reported)? < end {}
    Ok(())
}
