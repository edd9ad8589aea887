//! Minimizes a script that shows a difference, by removing steps and requests as long as some difference remains.

use std::time::{Duration, Instant};

use anyhow::Result;

use super::pair::{Difference, Pair};
use super::script::{Line, Step};

/// Time limit for minimizing one script.
const LIMIT: Duration = Duration::from_secs(60);

/// A minimized script and the difference that it shows.
#[derive(Debug)]
pub struct ShrunkScript {
    /// The remaining steps.
    pub steps: Vec<Step>,
    /// The difference that the steps produce.
    pub difference: Difference,
}

/// Runs `steps` on both sets of servers, and returns the first difference in their responses, even an intentional one.
///
/// # Errors
/// When a server cannot be reached.
pub fn run(pair: &mut Pair, steps: &[Step]) -> Result<Option<Difference>> {
    let lines: Vec<Line> = steps.iter().cloned().map(Line::from).collect();
    pair.run(&lines)
}

/// Minimizes a script that shows a difference. Returns `None` if the difference does not reproduce.
///
/// # Errors
/// When a server cannot be reached.
pub fn shrink(pair: &mut Pair, mut steps: Vec<Step>) -> Result<Option<ShrunkScript>> {
    let until = Instant::now() + LIMIT;
    let Some(mut difference) = run(pair, &steps)? else {
        return Ok(None);
    };
    steps.truncate(difference.at + 1);
    loop {
        let before = steps.clone();
        if let Some(found) = remove_chunks(pair, &mut steps, until, &mut split_steps)? {
            difference = found;
        }
        for index in 0..steps.len() {
            let mut split = |steps: &[Step]| split_requests(steps, index);
            if let Some(found) = remove_chunks(pair, &mut steps, until, &mut split)? {
                difference = found;
            }
        }
        if steps == before || Instant::now() > until {
            return Ok(Some(ShrunkScript { steps, difference }));
        }
    }
}

/// A script split into removable parts, with a function that reassembles a subset of them.
struct Parts {
    count: usize,
    join: Box<Join>,
}

/// Builds a script from the parts whose index passes the filter.
type Join = dyn Fn(&dyn Fn(usize) -> bool) -> Vec<Step>;

fn split_steps(steps: &[Step]) -> Parts {
    let steps = steps.to_vec();
    Parts {
        count: steps.len(),
        join: Box::new(move |keep| {
            let kept = steps.iter().enumerate().filter(|(i, _)| keep(*i));
            kept.map(|(_, step)| step.clone()).collect()
        }),
    }
}

fn split_requests(steps: &[Step], index: usize) -> Parts {
    let steps = steps.to_vec();
    let count = match steps.get(index) {
        Some(Step::Send(_, requests)) => requests.len(),
        _ => 0,
    };
    Parts {
        count,
        join: Box::new(move |keep| {
            let mut steps = steps.clone();
            if let Some(Step::Send(_, requests)) = steps.get_mut(index) {
                let mut at = 0;
                requests.retain(|_| {
                    at += 1;
                    keep(at - 1)
                });
            }
            steps
        }),
    }
}

/// Delta debugging: tries to remove ever smaller chunks of the script, and keeps each removal after which a difference remains.
fn remove_chunks(
    pair: &mut Pair,
    steps: &mut Vec<Step>,
    until: Instant,
    split: &mut dyn FnMut(&[Step]) -> Parts,
) -> Result<Option<Difference>> {
    let mut found = None;
    let mut size = split(steps).count.div_ceil(2);
    while size > 0 {
        let mut start = 0;
        loop {
            let parts = split(steps);
            if start >= parts.count || Instant::now() > until {
                break;
            }
            let without = (parts.join)(&|i| i < start || i >= start + size);
            match run(pair, &without)? {
                Some(difference) => {
                    *steps = without;
                    found = Some(difference);
                }
                None => start += size,
            }
        }
        size = if size == 1 { 0 } else { size.div_ceil(2) };
    }
    Ok(found)
}
