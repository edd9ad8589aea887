//! A coverage-guided search over the simulator's random choices.
//!
//! A random seed rarely passes through several unlikely situations in a row. The search records where a run first
//! reached each situation, replays that run to just before that point, and continues with a new random seed. It
//! branches most often from the situations that few runs reach, and so moves from one rare situation to the next.
//!
//! A situation, the unit of coverage, consists of the type of an incoming message, the type of the previous one, the
//! receiver's state, and whether the connection is already closed at one end. It is not tailored to any particular bug.
//!
//! Exhaustive model checking would need a model without time and storage, and could cover only a few resets and delays.
//! Many bugs need both a clock and four or more faults, so this search runs the full simulator with all invariants.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::mem::discriminant;
use std::thread;

use crate::branch::Branch;
use crate::context::Context;
use crate::coverage::{Arrival, Coverage};
use crate::dice::Dice;
use crate::endpoint::StreamId;
use crate::link_faults::LinkFaults;
use crate::parameters::RunConfig;
use crate::run::{Report, run_world};
use crate::server::Server;
use crate::world::World;

/// Number of runs per batch whose coverage is merged together. Fixed, so that the search does not depend on the number
/// of threads.
const GENERATION: u64 = 16;

/// One in this many runs starts from a new seed instead of branching off an earlier run.
const FRESH_ONE_IN: u64 = 4;

/// Number of events for which fault injection continues after a branch point.
const BRANCH_STEPS: u64 = 2_500;

/// Maximum number of events by which a branch point precedes the situation that it targets.
const REWIND_MAX: u64 = 60;

/// Tournament size: the search samples this many situations and branches from the least visited one.
const TOURNAMENT: usize = 24;

impl Server {
    /// Records coverage for a message arriving on `stream`, if this run is part of a search.
    pub(crate) fn record_coverage(&self, cx: &mut Context, stream: StreamId, arrival: Arrival) {
        let (Some(coverage), Some(process), true) =
            (&mut cx.coverage, &self.process, cx.faults_enabled)
        else {
            return;
        };
        let status = process.peer.status();
        let syncing = status.learners.iter().filter(|l| !l.synced).count();
        let situation = (
            (arrival, coverage.last.insert(self.sid, arrival)),
            (discriminant(&status.state), discriminant(&status.phase)),
            (status.proposals_outstanding > 0, syncing.min(2)),
            (cx.net.is_abandoned(stream), cx.checks.is_current(self.sid)),
        );
        let mut hasher = DefaultHasher::new();
        situation.hash(&mut hasher);
        let step = cx.checks.counts.steps;
        coverage.reached.entry(hasher.finish()).or_insert(step);
    }
}

impl World {
    /// Reseeds the random number generator if a branch point is due. May also draw new connection fault rates and
    /// inject a fault immediately.
    pub(crate) fn take_branch(&mut self) {
        let step = self.cx.checks.counts.steps;
        let Some(branch) = self.branches.pop_if(|branch| branch.step <= step) else {
            return;
        };
        self.cx.dice = Dice::new(branch.seed);
        if self.faults_suspended {
            return;
        }
        if self.cx.dice.percent(50) {
            self.cx.net.faults = LinkFaults::draw(&mut self.cx.dice);
        }
        if self.cx.dice.percent(50) {
            self.random_fault();
        }
    }
}

/// A reproducible run: a configuration with its seed, and the branch points that the run takes.
#[derive(Debug, Clone)]
pub struct RunPath {
    /// The configuration of the run, including its initial seed.
    pub config: RunConfig,
    /// The branch points, ordered by step.
    pub branches: Vec<Branch>,
}

impl RunPath {
    /// Runs the simulation along this path.
    #[must_use]
    pub fn run(&self) -> Report {
        run_world(&mut self.world(), self.config.seed)
    }

    fn world(&self) -> World {
        let mut world = World::new(&self.config);
        world.branches = self.branches.iter().rev().copied().collect();
        world
    }

    fn run_with_coverage(&self) -> (Report, Coverage) {
        let mut world = self.world();
        world.cx.coverage = Some(Coverage::default());
        let report = run_world(&mut world, self.config.seed);
        (report, world.cx.coverage.unwrap_or_default())
    }

    /// Returns a path that is identical up to `step` and continues from there with `seed`.
    fn branch_off(&self, step: u64, seed: u64) -> Self {
        let earlier = self.branches.iter().filter(|branch| branch.step < step);
        Self {
            config: RunConfig {
                steps: step + BRANCH_STEPS,
                ..self.config
            },
            branches: earlier.copied().chain([Branch { step, seed }]).collect(),
        }
    }
}

/// A coverage point, with the shortest known path that reaches it.
#[derive(Debug)]
struct Situation {
    path: RunPath,
    step: u64,
    /// Number of runs that reached this situation, plus the number of branches taken from it.
    visits: u64,
}

/// The result of a coverage-guided search.
#[derive(Debug)]
pub struct SearchOutcome {
    /// Number of runs performed, up to and including the first violation.
    pub runs: u64,
    /// Number of distinct situations (coverage points) reached.
    pub situations: usize,
    /// The first run that violated an invariant, if any.
    pub found: Option<(RunPath, Report)>,
}

#[derive(Debug)]
struct Search {
    config: RunConfig,
    dice: Dice,
    situations: Vec<Situation>,
    by_hash: BTreeMap<u64, usize>,
}

impl Search {
    fn next_path(&mut self, run: u64) -> RunPath {
        let len = self.situations.len();
        let drawn: Vec<usize> = (0..TOURNAMENT).map(|_| self.dice.below(len)).collect();
        let visits = |at: &usize| self.situations.get(*at).map(|s| s.visits);
        let rarest = drawn.into_iter().min_by_key(visits);
        let rarest = rarest.filter(|_| !run.is_multiple_of(FRESH_ONE_IN));
        let Some(situation) = rarest.and_then(|at| self.situations.get_mut(at)) else {
            let seed = self.config.seed + run;
            return RunPath {
                config: RunConfig {
                    seed,
                    ..self.config
                },
                branches: Vec::new(),
            };
        };
        situation.visits += 1;
        let step = situation
            .step
            .saturating_sub(self.dice.between(0, REWIND_MAX));
        let seed = self.dice.between(0, u64::from(u32::MAX));
        situation.path.branch_off(step, seed)
    }

    fn merge(&mut self, path: &RunPath, coverage: Coverage) {
        // Skip situations reached before the last branch point, because that part only replays an earlier run.
        let new_from = path.branches.last().map_or(0, |branch| branch.step);
        for (hash, step) in coverage
            .reached
            .into_iter()
            .filter(|(_, step)| *step >= new_from)
        {
            let at = *self.by_hash.entry(hash).or_insert(self.situations.len());
            let path = path.clone();
            match self.situations.get_mut(at) {
                Some(known) if step < known.step => {
                    let visits = known.visits + 1;
                    *known = Situation { path, step, visits };
                }
                Some(known) => known.visits += 1,
                None => self.situations.push(Situation {
                    path,
                    step,
                    visits: 1,
                }),
            }
        }
    }
}

/// Runs `paths` on `threads` threads and returns the results in the order of `paths`.
fn run_all(paths: &[RunPath], threads: usize) -> Vec<(Report, Coverage)> {
    thread::scope(|scope| {
        let run = |part: &[RunPath]| {
            part.iter()
                .map(RunPath::run_with_coverage)
                .collect::<Vec<_>>()
        };
        let parts = paths.chunks(paths.len().div_ceil(threads));
        let workers: Vec<_> = parts.map(|part| scope.spawn(move || run(part))).collect();
        let results = workers.into_iter().map(thread::ScopedJoinHandle::join);
        results
            .flat_map(|part| part.unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
            .collect()
    })
}

/// Runs a coverage-guided search of at most `runs` runs, starting from the seed in `config`. The result is
/// deterministic and independent of `threads`.
#[must_use]
pub fn search(config: &RunConfig, runs: u64, threads: usize) -> SearchOutcome {
    let mut search = Search {
        // Disable drills: their time limits assume that no other fault occurs, and branches inject faults.
        config: RunConfig {
            drills: Some(false),
            ..*config
        },
        dice: Dice::new(config.seed),
        situations: Vec::new(),
        by_hash: BTreeMap::new(),
    };
    let (mut done, mut found) = (0, None);
    while done < runs && found.is_none() {
        let generation = done..runs.min(done + GENERATION);
        let paths: Vec<RunPath> = generation.map(|run| search.next_path(run)).collect();
        for (path, (report, coverage)) in paths.iter().zip(run_all(&paths, threads)) {
            done += 1;
            if report.violation.is_some() {
                found = Some((path.clone(), report));
                break;
            }
            search.merge(path, coverage);
        }
    }
    SearchOutcome {
        runs: done,
        situations: search.situations.len(),
        found,
    }
}
