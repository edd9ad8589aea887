//! Chooses the seeds for random walks (simulations of random events), and the subset of cases that a quick test run covers.

use std::panic::{AssertUnwindSafe, catch_unwind};

/// Maximum number of failed seeds whose failures are printed.
const FAILURES_MAX: usize = 20;

/// Number of seeds within which a random walk must detect an injected bug.
const MUTANT_WALKS_MAX: u64 = 1_000;

fn variable(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    Some(
        text.parse()
            .unwrap_or_else(|_| panic!("{name} is not a number")),
    )
}

/// Returns only the middle element of `cases`, which keeps `cargo test` short. Returns all of them if `QUORATE_EXHAUSTIVE` is
/// set, as `.cargo/exhaustive.toml` does.
pub(crate) fn sample<T>(cases: impl IntoIterator<Item = T>) -> impl Iterator<Item = T> {
    let cases: Vec<T> = cases.into_iter().collect();
    let (skipped, taken) = match std::env::var_os("QUORATE_EXHAUSTIVE") {
        Some(_) => (0, cases.len()),
        None => (cases.len() / 2, 1),
    };
    cases.into_iter().skip(skipped).take(taken)
}

/// Returns `QUORATE_PLANNER_RUNS` consecutive seeds, starting at `QUORATE_PLANNER_SEED`, or only that seed if no count is set.
/// If neither variable is set, returns a [`sample`] of the first `default_count` seeds.
fn seeds(default_count: u64) -> Vec<u64> {
    let first = variable("QUORATE_PLANNER_SEED");
    match variable("QUORATE_PLANNER_RUNS").or(first.map(|_| 1)) {
        Some(count) => (0..count).map(|n| first.unwrap_or(0) + n).collect(),
        None => sample(0..default_count).collect(),
    }
}

/// Asserts that `walk` succeeds for every seed. Its error is the simulation's event log, with the failure as the last line.
#[track_caller]
pub(crate) fn check_walks(default_count: u64, walk: impl Fn(u64) -> Result<(), String>) {
    let failures = seeds(default_count).into_iter().filter_map(|seed| {
        let result = catch_unwind(AssertUnwindSafe(|| walk(seed)));
        let journal = result
            .unwrap_or_else(|_| Err("the walk panics".to_owned()))
            .err()?;
        println!("seed {seed}:\n{journal}\n");
        Some(format!(
            "QUORATE_PLANNER_SEED={seed}: {}",
            journal.lines().last()?
        ))
    });
    let failures: Vec<String> = failures.take(FAILURES_MAX).collect();
    assert!(failures.is_empty(), "\n{}", failures.join("\n"));
}

/// Asserts that for some seed, the walk fails with `symptom` if the bug `mutant` is injected, and passes without the bug.
///
/// The search starts at `hint`, the seed that last caught the mutant, or at `QUORATE_PLANNER_SEED`. An outdated hint only
/// costs time.
#[track_caller]
pub(crate) fn check_caught<M: Copy + std::fmt::Debug>(
    mutant: M,
    symptom: &str,
    hint: u64,
    walk: impl Fn(u64, Option<M>) -> Result<(), String>,
) {
    let first = variable("QUORATE_PLANNER_SEED").unwrap_or(hint);
    let caught = (first..first + MUTANT_WALKS_MAX).find_map(|seed| {
        let failure = walk(seed, Some(mutant)).err()?.lines().last()?.to_owned();
        (failure.contains(symptom) && walk(seed, None).is_ok()).then_some((seed, failure))
    });
    let (seed, failure) = caught.unwrap_or_else(|| panic!("{mutant:?} is not caught"));
    println!("{mutant:?} is caught by seed {seed}: {failure}");
}
