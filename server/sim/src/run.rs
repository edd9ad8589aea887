//! Runs one or many seeds and reports the results.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use crate::checks::Counts;
use crate::invariants::Violation;
use crate::parameters::RunConfig;
use crate::queue::Us;
use crate::world::World;

/// The result of one simulation run.
#[derive(Debug, Clone)]
pub struct Report {
    /// The seed of the run.
    pub seed: u64,
    /// The invariant violation that ended the run, or `None` if the run passed.
    pub violation: Option<Violation>,
    /// Statistics of the run.
    pub counts: Counts,
    /// Simulated duration of the run, in microseconds.
    pub virtual_us: Us,
    /// Hash of the run's event trace. Runs with the same seed and configuration have the same hash.
    pub trace_hash: u64,
    /// Wall-clock duration of the run.
    pub took: Duration,
}

/// Runs the simulation for the seed in `config`.
#[must_use]
pub fn run_seed(config: &RunConfig) -> Report {
    run_world(&mut World::new(config), config.seed)
}

pub(crate) fn run_world(world: &mut World, seed: u64) -> Report {
    let start = Instant::now();
    // Report a panic, such as a failed assertion in the core, as an invariant violation.
    let outcome = catch_unwind(AssertUnwindSafe(|| world.run()));
    let violation = match outcome {
        Ok(ended) => ended.err(),
        Err(panic) => Some(Violation {
            invariant: "no panic",
            detail: panic_text(panic.as_ref()),
        }),
    };
    Report {
        seed,
        violation,
        counts: world.cx.checks.counts,
        virtual_us: world.cx.q.now(),
        trace_hash: world.cx.trace.hash(),
        took: start.elapsed(),
    }
}

fn panic_text(panic: &(dyn std::any::Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    let text = text.or_else(|| panic.downcast_ref::<&str>().copied());
    text.unwrap_or("a panic without a text").to_owned()
}

/// Runs `count` consecutive seeds, starting at `first`, on `threads` threads. Passes each report to `each` in order of
/// completion, and stops when `each` returns false.
pub fn run_many(
    config: &RunConfig,
    first: u64,
    count: u64,
    threads: usize,
    mut each: impl FnMut(&Report) -> bool,
) {
    let next = AtomicU64::new(first);
    let stop = AtomicBool::new(false);
    let end = first.saturating_add(count);
    // The channel is bounded, so at most one report per thread is buffered.
    let (send, receive) = mpsc::sync_channel(threads);
    thread::scope(|scope| {
        for _ in 0..threads {
            let send = send.clone();
            let (next, stop) = (&next, &stop);
            scope.spawn(move || {
                while !stop.load(Ordering::Relaxed) {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= end {
                        return;
                    }
                    let config = RunConfig { seed, ..*config };
                    if send.send(run_seed(&config)).is_err() {
                        return;
                    }
                }
            });
        }
        drop(send);
        while let Ok(report) = receive.recv() {
            if !stop.load(Ordering::Relaxed) && !each(&report) {
                stop.store(true, Ordering::Relaxed);
            }
        }
    });
}
