//! Histories of clients of live ensembles under faults, checked for linearizability.
//!
//! Clients on all servers read (after a sync), create, set and delete a few nodes, most writes only if
//! the node has the version that they saw last. Servers are killed, paused and parted meanwhile
//! (`nemesis`); every server lives in a network namespace of its own. What the clients saw is
//! then given to porcupine, with a model of a node (`e2e/histories/main.go`): every write, and every
//! read after a sync, must have happened at one moment between its sending and its answer. Only
//! the stale reads of Apache's servers are left out (`record`).

mod check;
mod client;
mod examples;
mod nemesis;
mod record;

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use clap::Args;
use tempfile::TempDir;

use crate::lab::links::Links;
use crate::lab::{self, Lab, Mix};
use crate::peers::{Kind, Settings, wait_for};
use crate::progress::Progress;
use check::Checker;
use client::{Recorder, Shared};
use nemesis::{Counts, Nemesis};
use record::Operation;

/// Clients at one time.
const CLIENTS: usize = 9;

/// How long faults happen before a history is checked.
const ROUND: Duration = Duration::from_secs(30);

/// How long clients work after the last fault.
const CALM: Duration = Duration::from_millis(700);

/// How long that may take to get answers again.
const ANSWERS_LIMIT: Duration = Duration::from_secs(30);

/// Session time-out of the clients, and their patience: some give up what is held for them.
const CLIENT_LIMITS: [Duration; 2] = [Duration::from_secs(3), Duration::from_secs(8)];

/// What switches on that connections outlive the leader, and that it transfers the leadership.
const HOLD: [&str; 2] = ["quorate.hold.timeMaxMs=5000", "quorate.handOver=true"];

/// What to run.
#[derive(Debug, Clone, Args)]
pub struct Arguments {
    /// Total duration in minutes.
    #[arg(long, default_value_t = 30)]
    pub minutes: u64,
    /// Voters and observers, a for Apache and q for Quorate, e.g. aqq/q. Defaults to three and five voters of
    /// Quorate.
    #[arg(long = "mix", value_delimiter = ',')]
    pub mixes: Vec<Mix>,
    /// Random seed for the faults. The load is always random.
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
}

/// What was checked.
#[derive(Debug, Default)]
pub struct Summary {
    /// Histories, operations in them, operations of unknown outcome, nodes.
    pub histories: usize,
    /// Operations in them.
    pub operations: usize,
    /// Those whose outcome is unknown.
    pub open: usize,
    /// Reads left out, because an Apache server answered them under a deposed leader.
    pub deposed: usize,
    /// Nodes.
    pub keys: usize,
    /// Faults by kind.
    pub faults: Counts,
}

/// Runs ensembles without and with held connections in turn, for as long as asked.
///
/// # Errors
/// When a history is not linearizable, members differ, or one does not come back; the text names the
/// directory that is kept.
pub fn run(progress: &Progress, arguments: &Arguments) -> Result<Summary> {
    let mixes = if arguments.mixes.is_empty() {
        vec!["qqq".parse()?, "qqqqq".parse()?]
    } else {
        arguments.mixes.clone()
    };
    let mut scratch = tempfile::Builder::new()
        .prefix("quorate-histories-")
        .tempdir()?;
    let checker = Checker::ready(progress, scratch.path())?;
    let plans: Vec<(&Mix, bool)> = mixes
        .iter()
        .flat_map(|mix| [(mix, false), (mix, true)])
        .collect();
    let all = Duration::from_secs(arguments.minutes * 60);
    let share = all / u32::try_from(plans.len())?;
    let mut summary = Summary::default();
    for (n, (mix, hold)) in (1..).zip(plans) {
        let end = Instant::now() + share;
        let trial = Trial {
            progress,
            checker: &checker,
            mix,
            hold,
            scratch: scratch.path(),
            seed: arguments.seed.wrapping_mul(1000).wrapping_add(n),
        };
        let outcome = trial.run(end, &mut summary);
        if outcome.is_err() {
            scratch.disable_cleanup(true);
        }
        outcome.with_context(|| {
            format!(
                "mix {mix}, hold {hold}, seed {}, kept {}",
                arguments.seed,
                kept(&scratch)
            )
        })?;
    }
    println!(
        "linearizable: {} histories, {} operations on {} nodes, {} of unknown outcome; {} stale reads of \
         Apache's servers left out; {:?}",
        summary.histories,
        summary.operations,
        summary.keys,
        summary.open,
        summary.deposed,
        summary.faults
    );
    Ok(summary)
}

fn kept(scratch: &TempDir) -> String {
    scratch.path().display().to_string()
}

/// One ensemble, for several rounds.
struct Trial<'a> {
    progress: &'a Progress,
    checker: &'a Checker,
    mix: &'a Mix,
    hold: bool,
    scratch: &'a Path,
    seed: u64,
}

impl Trial<'_> {
    fn run(&self, end: Instant, summary: &mut Summary) -> Result<()> {
        // Whoever asks to transfer the leadership comes from loopback.
        let mut extra = vec![
            "snapCount=2000",
            "initLimit=20",
            "syncLimit=4",
            "admin.serverAddress=0.0.0.0",
        ];
        if self.hold {
            extra.extend(HOLD);
        }
        let settings = Settings {
            extra: extra.into_iter().map(str::to_owned).collect(),
            in_memory: true,
            ..Settings::default()
        };
        Lab::in_network(self.mix, &settings, self.seed)?.run(|lab| {
            let mut links = Links::new(lab.network()?)?;
            lab.start_servers()?;
            let mut round = 0;
            while Instant::now() < end || round == 0 {
                round += 1;
                let until = end.min(Instant::now() + ROUND);
                self.round(lab, &mut links, (round, until), summary)
                    .with_context(|| format!("round {round}"))?;
            }
            Ok(())
        })
    }

    fn round(
        &self,
        lab: &mut Lab,
        links: &mut Links,
        (round, until): (usize, Instant),
        summary: &mut Summary,
    ) -> Result<()> {
        let limit = *lab.random.choose(&CLIENT_LIMITS).context("no limits")?;
        let shared = Arc::new(Shared::new(lab.ensemble.addresses(), round, limit));
        let mut threads = Vec::new();
        for n in 0..CLIENTS {
            let at = n.checked_rem(shared.addresses.len()).unwrap_or_default();
            let recorder = Recorder::new(shared.clone(), at, lab.random.next_u64());
            threads.push(thread::spawn(move || recorder.run()));
        }
        let mut nemesis = Nemesis {
            lab,
            links,
            counts: &mut summary.faults,
            scenario: Vec::new(),
            began: shared.began,
        };
        let harmed = nemesis.run(until);
        let scenario = nemesis.scenario.join("\n");
        let answered = harmed.and_then(|()| wait_for_answers(&shared));
        shared.stop.store(true, Ordering::SeqCst);
        let mut operations = Vec::new();
        for thread in threads {
            let joined = thread.join().map_err(|_| anyhow!("a client panicked"))?;
            operations.extend(joined?);
        }
        answered?;
        operations.extend(Self::read_everywhere(lab, &shared)?);
        self.check(round, operations, &scenario, summary)?;
        lab::check::equal_digests(&lab.ensemble)
    }

    /// Every server shows every node as it must be in the end.
    fn read_everywhere(lab: &mut Lab, shared: &Arc<Shared>) -> Result<Vec<Operation>> {
        let keys = shared.keys();
        let mut operations = Vec::new();
        for at in 0..shared.addresses.len() {
            let recorder = Recorder::new(shared.clone(), at, lab.random.next_u64());
            operations.extend(recorder.read_all(&keys)?);
        }
        Ok(operations)
    }

    fn check(
        &self,
        round: usize,
        operations: Vec<Operation>,
        scenario: &str,
        summary: &mut Summary,
    ) -> Result<()> {
        let name = format!("{}-{}-{round}", self.mix, self.hold).replace('/', "+");
        let path = self.scratch.join(format!("{name}.jsonl"));
        let kinds = self.mix.kinds();
        let is_apache = |id: u8| (1..).zip(&kinds).any(|of| of == (id, &Kind::Apache));
        let (operations, deposed) = record::without_deposed(operations, is_apache);
        summary.deposed += deposed;
        record::write(&path, &operations)?;
        fs::write(path.with_extension("faults"), scenario)?;
        let checked = self.checker.check(&path)?;
        ensure!(
            checked.operations > checked.keys,
            "hardly an operation was done"
        );
        summary.histories += 1;
        summary.operations += checked.operations;
        summary.open += checked.open;
        summary.keys += checked.keys;
        self.progress.say(format!(
            "{}, hold {}, round {round}: linearizable: {} operations, {} of unknown outcome",
            self.mix, self.hold, checked.operations, checked.open
        ));
        fs::remove_file(path.with_extension("faults"))?;
        fs::remove_file(path)?;
        Ok(())
    }
}

/// Lets the clients work a while on servers that are all well.
fn wait_for_answers(shared: &Shared) -> Result<()> {
    let count = || shared.answers.load(Ordering::Relaxed);
    let before = count();
    thread::sleep(CALM);
    wait_for("answers after the last fault", ANSWERS_LIMIT, || {
        if count() > before + 100 {
            Ok(())
        } else {
            Err(format!("{} came", count() - before))
        }
    })
}
