//! The regression guard: counts the server's instructions per unit of work, and compares them with recorded budgets.
//!
//! Unlike times, instruction counts do not depend on the machine's load. Each workload runs twice on a fresh server
//! under valgrind, with N and with 2N units. The difference cancels the cost of startup, setup and shutdown.
//!
//! The counts cover user space only: time in the kernel, cache misses and lock contention are left to the benchmarks.

mod budget;
mod counter;
mod workload;

use anyhow::{Context, Result, ensure};
use quorate_testkit::progress::Progress;

use self::budget::{Budgets, Verdict};
use self::workload::{WORKLOADS, Workload};
use crate::options::Options;
use crate::stop;
use crate::tree::TreeCache;

/// Counts each selected workload. With `--update`, records the counts as the new budgets.
///
/// # Errors
/// Fails if a workload exceeds its budget or has none, or if a server or valgrind fails.
pub fn run(progress: &Progress, options: &Options) -> Result<()> {
    let selected = || WORKLOADS.iter().filter(|job| options.selects(job.name));
    ensure!(selected().count() > 0, "--only matches no workload");
    let mut budgets = Budgets::load()?;
    let mut trees = TreeCache::new(counter::DIRECTORY.as_ref())?;
    counter::fix_scheduling(progress)?;
    let mut failures = Vec::new();
    for workload in selected() {
        let name = workload.name;
        let count = per_unit(workload, &mut trees).context(name)?;
        let verdict = budgets.judge(name, count);
        let line = format!("{name}: {count} instructions, {verdict}");
        progress.say(&line);
        if options.update {
            budgets.set(name, count);
        } else if matches!(verdict, Verdict::Above(_) | Verdict::Missing) {
            failures.push(line);
        }
    }
    if options.update {
        budgets.retain(|name| WORKLOADS.iter().any(|workload| workload.name == name));
        return budgets.save();
    }
    ensure!(
        failures.is_empty(),
        "{}\nTo accept a deliberate change, run `./run instructions --update` and commit {}.",
        failures.join("\n"),
        budget::file().display()
    );
    Ok(())
}

fn per_unit(workload: &Workload, trees: &mut TreeCache) -> Result<u64> {
    let mut total = |units| {
        stop::check()?;
        counter::count(workload, units, trees)
    };
    let (single, double) = (total(workload.units)?, total(2 * workload.units)?);
    let difference = double.checked_sub(single);
    Ok(difference.context("twice the work took fewer instructions")? / workload.units)
}
