//! The suite: a fixed list of measurements that make up the table of docs/benchmarks.md.
//!
//! Three JVMs on two cores need a minute and more until their hot paths are compiled. To pay for that only once, the
//! steps of a group run one after the other on the same servers. The implementations alternate from group to group.

mod rows;
mod table;

use std::iter;

use anyhow::{Context, Result, ensure};
use clap::Parser;
use quorate_testkit::progress::Progress;

use self::rows::{GROUPS, Group, Row, Step};
use crate::fleet::ScenarioContext;
use crate::fleet::lease::FleetSlot;
use crate::kind::Kind;
use crate::options::{DATA_LEN, Options, Scenario};
use crate::tree::TreeCache;
use crate::{Run, measure_one, report, scenarios, stop};

/// A run of the suite, with its results so far.
struct Suite<'a> {
    progress: &'a Progress,
    options: &'a Options,
    trees: TreeCache,
    runs: Vec<Run>,
    /// For each result of a row, the row and the index in `runs`.
    results: Vec<(&'static Row, usize)>,
}

/// Measures the selected rows and prints their table. A failure skips only the rest of its group in that round.
///
/// # Errors
/// Fails if a group has failed, after printing the table.
pub fn run(progress: &Progress, options: &Options) -> Result<()> {
    let selected = |group: &&Group| group.selected_steps(options).next().is_some();
    let groups: Vec<&Group> = GROUPS.iter().filter(selected).collect();
    ensure!(!groups.is_empty(), "--only matches no row");
    let mut suite = Suite {
        progress,
        options,
        trees: TreeCache::new(&options.directory()?)?,
        runs: Vec::new(),
        results: Vec::new(),
    };
    let mut failures = Vec::new();
    'rounds: for round in 1..=options.rounds {
        for group in &groups {
            let kinds = options.kinds.iter().copied();
            for kind in kinds.filter(|kind| group.runs(*kind)) {
                if let Err(error) = suite.measure_group(group, kind, round) {
                    progress.say(format!("FAILED: {error:#}"));
                    failures.push(format!("round {round}: {error:#}"));
                    if stop::check().is_err() {
                        break 'rounds;
                    }
                }
            }
        }
    }
    let results = suite.results.iter();
    let results = results.filter_map(|(row, at)| Some((*row, suite.runs.get(*at)?)));
    let table = table::markdown(&results.collect::<Vec<_>>());
    print!("{}\n{table}", report::table::preamble(&suite.runs));
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    Ok(())
}

impl Suite<'_> {
    fn measure_group(&mut self, group: &'static Group, kind: Kind, round: usize) -> Result<()> {
        let slot = FleetSlot::default();
        if let Some(load) = group.jit_load.filter(|_| kind == Kind::Apache) {
            self.progress.say("warming up Apache");
            let (scenario, mut options) = step_options(self.options, group, load)?;
            // Only the scenario's warm-up counts.
            options.seconds = Some(1);
            // A longer common warm-up would hide a row that needs more of its own.
            options.double_warm_up = false;
            let mut turn = context(&options, &mut self.trees, group, kind, &slot);
            for outcome in scenarios::run(&mut turn, scenario).context("the warm-up of Apache")? {
                self.progress
                    .say(format!("  {}", report::table::brief(&outcome)));
            }
        }
        for step in group.selected_steps(self.options) {
            let (scenario, options) = step_options(self.options, group, step.arguments)?;
            if kind == Kind::Baseline && !scenario.has_baseline(options.conditions) {
                continue;
            }
            let mut turn = context(&options, &mut self.trees, group, kind, &slot);
            let runs = measure_one(self.progress, &mut turn, scenario, round)?;
            self.record(step, runs)?;
        }
        Ok(())
    }

    fn record(&mut self, step: &'static Step, runs: Vec<Run>) -> Result<()> {
        for row in step
            .rows
            .iter()
            .filter(|row| self.options.selects(row.label))
        {
            let at = runs.iter().position(|run| {
                run.outcome.case.contains(row.case) && run.outcome.get(row.figure).is_some()
            });
            let at = at.with_context(|| format!("no result for the row {:?}", row.label))?;
            self.results.push((row, self.runs.len() + at));
        }
        self.runs.extend(runs);
        report::write_json(self.options, &self.runs)
    }
}

/// Parses the arguments of a step. Options that rows do not set, such as the directories, come from `base`.
fn step_options(base: &Options, group: &Group, arguments: &str) -> Result<(Scenario, Options)> {
    let words = arguments.split(' ').chain(group.shared.split_whitespace());
    let own = Options::try_parse_from(iter::once("bench").chain(words))?;
    let scenario = *own.scenarios.first().context("a step has no scenario")?;
    let options = Options {
        clients: own.clients,
        in_flight: own.in_flight,
        rate: own.rate,
        nodes: own.nodes,
        data: if own.data == DATA_LEN {
            base.data
        } else {
            own.data
        },
        space: base.space.max(own.space),
        writes_only: own.writes_only,
        coalesce: base.coalesce || own.coalesce,
        keeper_extensions: base.keeper_extensions || own.keeper_extensions,
        conditions: own.conditions,
        heap: base.heap.or(own.heap),
        ..base.clone()
    };
    Ok((scenario, options))
}

fn context<'a>(
    options: &'a Options,
    trees: &'a mut TreeCache,
    group: &Group,
    kind: Kind,
    slot: &'a FleetSlot,
) -> ScenarioContext<'a> {
    ScenarioContext {
        options,
        trees,
        kind,
        servers: group.servers,
        slot: Some(slot),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_step_parses_and_every_label_is_unique() {
        let base = Options::parse_from(["bench", "--suite", "--seconds", "7"]);
        assert_eq!((base.rounds, base.kinds.len()), (3, 3));
        let mut labels = BTreeSet::new();
        for group in GROUPS {
            for step in group.steps {
                let (_, options) = step_options(&base, group, step.arguments).unwrap();
                assert_eq!(options.seconds, Some(7));
                for row in step.rows {
                    assert!(labels.insert(row.label), "{}", row.label);
                }
            }
        }
    }
}
