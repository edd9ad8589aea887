//! Gray failure tests: the leader stays up and responds, but its disk hangs or is slow, or one of its ports drops
//! packets in one direction. The other servers are a healthy quorum, so writes must continue. Requires root.
//!
//! Three voters and an observer run with default timeouts, each in its own network namespace and on its own file system. Pauses
//! in writes are checked against a fixed limit, not against Apache, whose servers can stop writing under these failures. The
//! `differential` test covers such failures on followers and observers.

use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::{Args, ValueEnum};
use quorate_testkit::peers::{Client, Settings, admin, wait_for};
use quorate_testkit::plain_http;
use quorate_testkit::progress::Progress;

use crate::lab::Lab;
use crate::lab::injector::{Cut, Effect, FOREVER, Fault, Injector};
use crate::or_all;

/// Maximum allowed time without an acknowledged write.
const GAP_MAX: Duration = Duration::from_secs(10);

/// Duration of each failure. It exceeds both `syncLimit` and `GAP_MAX`.
const FAILURE: Duration = Duration::from_secs(13);

/// Pause after each write.
const PAUSE: Duration = Duration::from_millis(20);

/// The gray failure to inject.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Failure {
    /// Every fsync hangs.
    HungDisk,
    /// Each fsync takes 1.5 seconds.
    SlowDisk,
    /// Inbound packets on quorum connections are dropped.
    QuorumIn,
    /// Outbound packets on quorum connections are dropped.
    QuorumOut,
    /// Inbound packets on election connections are dropped. The leader is restarted to force an election.
    ElectionIn,
    /// Outbound packets on election connections are dropped. The leader is restarted to force an election.
    ElectionOut,
}

impl Failure {
    fn effect(self) -> Effect {
        match self {
            Self::HungDisk => Effect::HungDisk,
            Self::SlowDisk => Effect::SlowDisk { fsync: 1500 },
            Self::QuorumIn => Effect::Partition(Cut::QuorumIn),
            Self::QuorumOut => Effect::Partition(Cut::QuorumOut),
            Self::ElectionIn => Effect::Partition(Cut::ElectionIn),
            Self::ElectionOut => Effect::Partition(Cut::ElectionOut),
        }
    }
}

/// Command-line options of the gray failure tests.
#[derive(Debug, Clone, Args)]
pub struct Plan {
    /// Failures to inject. Defaults to all.
    #[arg(long, value_delimiter = ',')]
    pub failures: Vec<Failure>,
}

/// Runs each failure on the leader.
///
/// # Errors
/// When writes pause for too long, a hung disk goes unreported, or an acknowledged write is lost.
pub fn run(progress: &Progress, plan: &Plan) -> Result<()> {
    let settings = Settings {
        tick: Duration::from_secs(2),
        extra: ["initLimit=10", "syncLimit=5", "preAllocSize=64"]
            .map(str::to_owned)
            .into(),
        ..Settings::default()
    };
    Lab::in_network(&"qqq/q".parse()?, &settings, 1)?.run(|lab| {
        // The injector mounts empty disks, so the `myid` files must be written again.
        let mut injector = Injector::new(lab)?;
        lab.ensemble.configure()?;
        let outcome = lab.under_load(PAUSE, |lab| {
            let mut failures = or_all(&plan.failures).iter();
            failures.try_for_each(|failure| inject(progress, lab, &mut injector, *failure))
        });
        injector.shut_down(lab)?;
        outcome.map(drop)
    })
}

fn inject(
    progress: &Progress,
    lab: &mut Lab,
    injector: &mut Injector,
    failure: Failure,
) -> Result<()> {
    let sick = lab.ensemble.leader()?;
    let fault = Fault {
        effect: failure.effect(),
        positions: 0..1,
        time: 0..FOREVER,
    };
    injector.arm(&[fault], &[sick])?;
    injector.advance(lab, 0)?;
    if matches!(failure, Failure::ElectionIn | Failure::ElectionOut) {
        lab.kill(&[sick])?;
        lab.server(sick)?.start()?;
    }
    let gap = longest_gap(lab)?;
    progress.say(format!("{failure:?}: writes paused for {gap:.2?} at most"));
    ensure!(gap <= GAP_MAX, "{failure:?}: writes paused for {gap:?}");
    if failure == Failure::HungDisk {
        fill_backlog(lab, sick)?;
        check_stall(lab, sick)?;
    }
    injector.advance(lab, FOREVER)?;
    ensure!(
        injector.exits == 0,
        "a server exited: {:?}",
        injector.timeline
    );
    lab.ensemble.wait_serving()?;
    lab.wait_writes(20)
}

/// Observes the write load for the duration of the injected failure, and returns the longest time without an acknowledged write.
fn longest_gap(lab: &Lab) -> Result<Duration> {
    let load = lab.load().context("there is no load")?;
    let began = Instant::now();
    let (mut count, mut at, mut longest) = (load.count(), began, Duration::ZERO);
    while began.elapsed() < FAILURE {
        thread::sleep(Duration::from_millis(10));
        longest = longest.max(at.elapsed());
        if load.count() > count {
            (count, at) = (load.count(), Instant::now());
        }
    }
    Ok(longest)
}

/// Writes large values until the leader, whose disk is faulty, steps down. The followers commit without the
/// leader's disk, so it steps down only once its queue of unwritten transactions (at most 128 MiB) is full.
/// Each write must succeed within [`GAP_MAX`].
fn fill_backlog(lab: &mut Lab, leader: u8) -> Result<()> {
    let follower = lab.server(leader % 3 + 1)?.client_address();
    let value = vec![0; 1_000_000];
    for _ in 0..140 {
        wait_for("a large write", GAP_MAX, || {
            Ok(Client::connect(follower, GAP_MAX)?.set("/", &value)?)
        })?;
    }
    Ok(())
}

/// Checks that the server with the hung disk no longer leads, and reports the stall in `/readyz`, its metrics and its log.
fn check_stall(lab: &mut Lab, sick: u8) -> Result<()> {
    ensure!(lab.ensemble.leader()? != sick, "server {sick} leads on");
    let server = lab.server(sick)?;
    let address = server.admin_address();
    let ready = plain_http::send(address, "GET /readyz", GAP_MAX)?;
    ensure!(
        ready.status == 503 && ready.body.contains("the disk"),
        "{ready}"
    );
    let metrics = admin::metrics(address)?;
    let value = |name: &str| -> Result<f64> {
        Ok(metrics
            .get(name)
            .with_context(|| format!("no {name}"))?
            .parse()?)
    };
    ensure!(
        value("zk_disk_wait_seconds")? >= 5.0,
        "no stall in the metrics"
    );
    let has_stepped_down = value("zk_disk_step_downs_total")? > 0.0;
    ensure!(has_stepped_down, "no step-down in the metrics");
    let log = server.process()?.said()?;
    ensure!(
        log.contains("the disk has completed no write"),
        "no stall in the log"
    );
    Ok(())
}
