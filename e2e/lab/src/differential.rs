//! The differential fault test: Quorate must never be less available than Apache ZooKeeper. Requires root.
//!
//! A seed generates a `schedule` of settings, clients and faults. A `trial` runs it once on real servers, and measures
//! what the clients saw. If Quorate or a mixed ensemble looks worse than Apache, both sides run again, and the `verdict`
//! fails a difference that repeats. Each trial is kept in a `store`, so that an interrupted test resumes, and a new
//! binary is compared with Apache's earlier results.

mod schedule;
mod store;
mod trial;
mod verdict;
mod watchers;
mod workload;

use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use clap::Args;
use quorate_testkit::cache;
use quorate_testkit::progress::Progress;

use schedule::Schedule;
use store::Store;
use trial::Lineup;
use verdict::{Measure, Measurements, ROUNDS, Verdict};

/// Command-line options of the differential fault test.
#[derive(Debug, Clone, Args)]
pub struct Plan {
    /// Seeds and ranges of seeds, such as 3,10-19.
    #[arg(long, value_delimiter = ',', default_value = "0-59", value_parser = parse_range)]
    seeds: Vec<RangeInclusive<u64>>,
    /// Also run a mixed ensemble for each seed that is a multiple of this: 1 for all seeds, 0 for none.
    #[arg(long, default_value_t = 5)]
    mixed_every: u64,
    /// Directory of the results and logs. Defaults to `differential` in the cache.
    #[arg(long)]
    results: Option<PathBuf>,
    /// Number of ensembles that run at once.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=16))]
    jobs: u8,
    /// Start no trial after this many seconds. The same command resumes the test.
    #[arg(long)]
    stop_after: Option<u64>,
    /// Only record Apache's results.
    #[arg(long)]
    baseline: bool,
    /// Print the schedules, and run none.
    #[arg(long)]
    list: bool,
}

fn parse_range(text: &str) -> Result<RangeInclusive<u64>> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let range = first.parse()?..=last.parse()?;
    ensure!(!range.is_empty(), "the range is empty");
    Ok(range)
}

/// The trials that compare one lineup (all Quorate, or mixed) with Apache under one fault schedule.
struct Comparison {
    seed: u64,
    lineup: Lineup,
    /// For each round, the measurements of Apache and of the compared ensemble.
    rounds: Vec<[Measurements; 2]>,
}

/// Runs the fault schedules, and prints their results and the totals.
///
/// # Errors
/// When Quorate is repeatably worse or breaks a guarantee, or a schedule has no verdict.
pub fn run(progress: &Progress, plan: &Plan) -> Result<()> {
    let seeds = plan.seeds.iter().cloned().flatten();
    if plan.list {
        seeds.for_each(|seed| println!("{}", Schedule::generate(seed)));
        return Ok(());
    }
    let directory = plan
        .results
        .clone()
        .unwrap_or(cache::directory()?.join("differential"));
    let deadline = plan
        .stop_after
        .map(|seconds| Instant::now() + Duration::from_secs(seconds));
    let store = Store::open(progress, &directory, deadline)?;
    let lineup = if plan.baseline {
        Lineup::Apache
    } else {
        Lineup::Quorate
    };
    let mixed = seeds
        .clone()
        .filter(|seed| !plan.baseline && seed.checked_rem(plan.mixed_every) == Some(0));
    let tasks: Vec<_> = seeds
        .map(|seed| (seed, lineup))
        .chain(mixed.map(|seed| (seed, Lineup::Mixed)))
        .collect();
    let next = AtomicUsize::new(0);
    let work = || {
        let mut done = Vec::new();
        while let Some(&(seed, lineup)) = tasks.get(next.fetch_add(1, Ordering::Relaxed)) {
            let rounds = Vec::new();
            let mut comparison = Comparison {
                seed,
                lineup,
                rounds,
            };
            if let Err(error) = comparison.complete(&store) {
                progress.say(format!("seed {seed}, {lineup:?}: {error:#}"));
            }
            done.push(comparison);
        }
        done
    };
    let done: thread::Result<Vec<_>> = thread::scope(|scope| {
        let workers: Vec<_> = (0..plan.jobs).map(|_| scope.spawn(work)).collect();
        workers.into_iter().map(|worker| worker.join()).collect()
    });
    let done = done.map_err(|_| anyhow!("a trial panicked"))?;
    let mut done: Vec<Comparison> = done.into_iter().flatten().collect();
    done.sort_by_key(|comparison| (comparison.lineup, comparison.seed));
    report(&done).with_context(|| format!("results and logs are in {}", directory.display()))
}

impl Comparison {
    /// Runs the fault schedule on Apache and on the compared ensemble repeatedly, until there is a verdict or
    /// the deadline has passed.
    fn complete(&mut self, store: &Store) -> Result<()> {
        let mut schedule = Schedule::generate(self.seed);
        while self.verdict() == Verdict::Undecided {
            if self.rounds.len() == ROUNDS {
                schedule = schedule.escalated();
            }
            let trial = |lineup| store.load_or_run(&schedule, lineup, self.rounds.len());
            let Some(round) = trial(Lineup::Apache)?.zip(trial(self.lineup)?) else {
                break;
            };
            self.rounds.push(round.into());
        }
        Ok(())
    }

    fn verdict(&self) -> Verdict {
        let schedule = Schedule::generate(self.seed);
        verdict::judge(&schedule, &self.rounds, self.lineup == Lineup::Quorate)
    }
}

fn report(comparisons: &[Comparison]) -> Result<()> {
    let (mut failed, mut undecided) = (Vec::new(), 0);
    for comparison in comparisons {
        let Comparison {
            seed,
            lineup,
            rounds,
        } = comparison;
        let verdict = comparison.verdict();
        if rounds.len() > usize::from(verdict == Verdict::Passed) {
            println!("{}\n  {lineup:?}: {verdict:?}", Schedule::generate(*seed));
            for (n, [apache, other]) in rounds.iter().enumerate() {
                if n == ROUNDS {
                    println!("  escalated:");
                }
                println!("    Apache: {apache}\n    {lineup:?}: {other}");
            }
        }
        match verdict {
            Verdict::Passed | Verdict::Excused(_) => {}
            Verdict::Undecided => undecided += 1,
            Verdict::Worse(_) | Verdict::Broken(_) => failed.push((seed, lineup)),
        }
    }
    for lineup in [Lineup::Quorate, Lineup::Mixed] {
        let own = comparisons.iter().filter(|c| c.lineup == lineup);
        print_sums(
            lineup,
            &own.filter_map(|c| c.rounds.first()).collect::<Vec<_>>(),
        );
    }
    ensure!(
        failed.is_empty() && undecided == 0,
        "{undecided} comparisons have no verdict, and {} failed: {failed:?}",
        failed.len()
    );
    Ok(())
}

/// Prints the total of each measure over all schedules. Only each schedule's first run counts: a schedule is repeated only if it
/// looked worse than on Apache, so the repetitions would bias the totals.
fn print_sums(lineup: Lineup, rounds: &[&[Measurements; 2]]) {
    if rounds.is_empty() {
        return;
    }
    println!(
        "\n| sum of {} schedules | Apache | {lineup:?} | ratio |\n|---|---|---|---|",
        rounds.len()
    );
    for measure in Measure::ALL {
        let apache: u64 = rounds.iter().map(|[apache, _]| apache.get(measure)).sum();
        let other: u64 = rounds.iter().map(|[_, other]| other.get(measure)).sum();
        let ratio = (100 * other + apache / 2)
            .checked_div(apache)
            .map(|percent| format!("{percent} %"));
        println!(
            "| {} | {apache} | {other} | {} |",
            measure.name(),
            ratio.unwrap_or_default()
        );
    }
}
