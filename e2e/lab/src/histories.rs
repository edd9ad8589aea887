//! Jepsen-style linearizability tests on live ensembles.
//!
//! Clients on all servers read (after a sync), create, set and delete a few znodes. Most writes are conditional on the
//! last version seen. Meanwhile `nemesis` kills, pauses and partitions servers, each of which has its own network
//! namespace. Porcupine checks the recorded history against a model of a znode (`e2e/histories/main.go`): every write,
//! and every read after a sync, must take effect atomically between its request and its response. Only stale reads from
//! Apache servers are excluded (see `record`).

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
use quorate_testkit::delay::DelayQueue;
use quorate_testkit::peers::{Kind, Settings, wait_for};
use quorate_testkit::progress::Progress;
use tempfile::TempDir;

use crate::lab::links::Links;
use crate::lab::{self, Lab, Mix};
use check::Checker;
use client::{Recorder, Shared};
use nemesis::{Counts, Nemesis};
use record::Operation;

/// Number of concurrent clients.
const CLIENTS: usize = 9;

/// Duration of fault injection in each round, before the history is checked.
const ROUND: Duration = Duration::from_secs(30);

/// Time for which clients keep working after the last fault.
const CALM: Duration = Duration::from_millis(700);

/// Timeout for clients to receive responses again after the last fault.
const ANSWERS_LIMIT: Duration = Duration::from_secs(30);

/// The session and reply timeouts from which one is chosen for the clients. With the shorter one, a client may give up on a
/// connection that its server keeps open during an election.
const CLIENT_LIMITS: [Duration; 2] = [Duration::from_secs(3), Duration::from_secs(8)];

/// The settings that keep client connections open during an election, and that enable leadership transfer.
const HOLD: [&str; 2] = [
    "quorate.hold.timeMaxMs=5000",
    "quorate.leadershipTransfer=true",
];

/// Command-line options of the linearizability tests.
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
    /// Delay of each packet between servers, in ms. Followers then often commit before the leader does.
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u64).range(..=100))]
    pub delay: u64,
}

/// Totals over all checked histories.
#[derive(Debug, Default)]
pub struct Summary {
    /// Number of histories.
    pub histories: usize,
    /// Number of operations in all histories.
    pub operations: usize,
    /// Number of operations whose outcome is unknown.
    pub open: usize,
    /// Number of reads excluded from the check as possibly stale, because an Apache server answered them under a deposed leader.
    pub deposed: usize,
    /// Number of distinct znodes.
    pub keys: usize,
    /// Faults by kind.
    pub faults: Counts,
}

/// Runs the linearizability test on each mix of Apache and Quorate servers, dividing the duration evenly. Each mix runs twice:
/// with client connections closed during elections, and with them kept open.
///
/// # Errors
/// Fails if a history is not linearizable, the digests differ, or a server does not recover. The error names the
/// directory that is kept for debugging.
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
            delay: Duration::from_millis(arguments.delay),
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

/// A run of several rounds on one ensemble.
struct Trial<'a> {
    progress: &'a Progress,
    checker: &'a Checker,
    mix: &'a Mix,
    hold: bool,
    delay: Duration,
    scratch: &'a Path,
    seed: u64,
}

impl Trial<'_> {
    fn run(&self, end: Instant, summary: &mut Summary) -> Result<()> {
        // The admin port must listen on loopback too, because leadership transfers are requested from there.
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
            let queues = self.delay_links(lab)?;
            lab.start_servers()?;
            let mut round = 0;
            while Instant::now() < end || round == 0 {
                round += 1;
                let until = end.min(Instant::now() + ROUND);
                self.round(lab, &mut links, (round, until), summary)
                    .with_context(|| format!("round {round}"))?;
            }
            ensure!(
                !queues.iter().any(DelayQueue::has_failed),
                "the packets were not delayed"
            );
            Ok(())
        })
    }

    /// Delays the packets between servers until the returned queues are dropped. Healing a fault does not remove this delay.
    fn delay_links(&self, lab: &mut Lab) -> Result<Vec<DelayQueue>> {
        let ids = lab.ids();
        let network = lab.network()?;
        let mut links = Links::default();
        let delay = |id: &u8| {
            links.filter(network, &ids, *id, &DelayQueue::target())?;
            DelayQueue::start(&network.namespace(*id), self.delay)
        };
        ids.iter()
            .filter(|_| !self.delay.is_zero())
            .map(delay)
            .collect()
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
        let injected = nemesis.run(until);
        let scenario = nemesis.scenario.join("\n");
        let answered = injected.and_then(|()| wait_for_answers(&shared));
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

    /// Reads every znode on every server, so that the history ends with each server's final state.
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

/// Waits until the clients have received 100 more responses after the last fault.
fn wait_for_answers(shared: &Shared) -> Result<()> {
    let count = || shared.answers.load(Ordering::Relaxed);
    let before = count();
    thread::sleep(CALM);
    wait_for("answers after the last fault", ANSWERS_LIMIT, || {
        ensure!(count() > before + 100, "{} came", count() - before);
        Ok(())
    })
}
