//! Tests that leader changes are invisible to clients of the servers that stay up. Sessions on all servers write and
//! watch during leadership transfers, rolling restarts and leader kills.
//!
//! Each writer owns a znode and counts its writes. A lost or duplicated write shows in the znode's version, and a lost
//! or duplicated watch event shows in the events that precede a reply. The same restarts and kills also run against
//! Apache servers, to compare the gaps between successful writes.

mod gaps;
mod session;

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use quorate_testkit::client_program::{Program, now_ms};
use quorate_testkit::peers::{Kind, Settings, admin, programs};
use quorate_testkit::progress::Progress;

use crate::lab::Lab;
use crate::lab::downtime::{Cause, Downtimes};
use session::{Ledger, Session};

/// Pause between two leader changes.
const CALM: Duration = Duration::from_millis(700);

/// Maximum delay, in milliseconds, before a client reports a disconnect.
const LATE_MS: u64 = 1_000;

/// Maximum number of problems to print.
const SHOWN_MAX: usize = 20;

/// Command-line options of the leader change test.
#[derive(Debug, Clone, Args)]
pub struct Plan {
    /// Number of servers.
    #[arg(long, default_value_t = 3)]
    pub servers: usize,
    /// Number of sessions of Quorate's test client, spread over the servers. Every other one writes.
    #[arg(long, default_value_t = 200)]
    pub sessions: usize,
    /// Number of sessions of kazoo, and of Apache's client.
    #[arg(long, default_value_t = 50)]
    pub programs: usize,
    /// Number of leadership transfers.
    #[arg(long, default_value_t = 50)]
    pub count: usize,
    /// Number of rolling restarts of all servers, the leader last.
    #[arg(long, default_value_t = 1)]
    pub restarts: usize,
    /// Number of times that the leader is killed.
    #[arg(long, default_value_t = 10)]
    pub kills: usize,
    /// Number of Apache's servers among them. They become the leader, too, but have no clients.
    #[arg(long, default_value_t = 0)]
    pub apache: usize,
    /// Turn off leadership transfers and suspended connections, as with Apache.
    #[arg(long)]
    pub off: bool,
    /// Do not run an ensemble of Apache's servers for comparison.
    #[arg(long)]
    pub alone: bool,
}

/// State shared by all test sessions.
#[derive(Debug)]
pub(crate) struct Shared {
    addresses: Vec<SocketAddr>,
    stop: AtomicBool,
}

/// The cause of a leader change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LeaderChangeKind {
    Transfer,
    Restart,
    Kill,
}

impl LeaderChangeKind {
    const ALL: [Self; 3] = [Self::Transfer, Self::Restart, Self::Kill];

    fn name(self) -> &'static str {
        match self {
            Self::Transfer => "leadership transfer",
            Self::Restart => "rolling restart",
            Self::Kill => "kill -9",
        }
    }
}

/// A leader change that the test triggered.
#[derive(Debug)]
pub(crate) struct LeaderChange {
    what: LeaderChangeKind,
    at: Instant,
    /// The server that was stopped to cause this leader change, or `None` for a leadership transfer.
    gone: Option<u8>,
}

/// Runs the leader change test, and prints the results.
///
/// # Errors
/// Fails if a client of a Quorate server that stayed up saw a disconnect, an error, or a lost or duplicated write or event.
pub fn run(progress: &Progress, plan: &Plan) -> Result<()> {
    let ours = plan.servers.saturating_sub(plan.apache);
    ensure!(ours > 0, "nobody to connect to");
    let mut kinds = vec![Kind::Quorate; ours];
    kinds.resize(plan.servers, Kind::Apache);
    one_ensemble(progress, &kinds, plan)?;
    if !plan.alone {
        let theirs = Plan {
            count: 0,
            apache: 0,
            ..plan.clone()
        };
        one_ensemble(progress, &vec![Kind::Apache; plan.servers], &theirs)?;
    }
    Ok(())
}

fn settings(plan: &Plan) -> Settings {
    let keys = [
        "quorate.leadershipTransfer=false",
        "quorate.hold.timeMaxMs=0",
    ];
    Settings {
        extra: match plan.off {
            true => keys.map(str::to_owned).to_vec(),
            false => Vec::new(),
        },
        ..Settings::default()
    }
}

fn one_ensemble(progress: &Progress, kinds: &[Kind], plan: &Plan) -> Result<()> {
    let kind = *kinds.first().context("no server")?;
    Lab::on_loopback(kinds, &settings(plan), 1)?.run(|lab| test(progress, kind, plan, lab))
}

fn test(progress: &Progress, kind: Kind, plan: &Plan, lab: &mut Lab) -> Result<()> {
    lab.start_servers()?;
    let mut addresses = lab.ensemble.addresses();
    addresses.truncate(plan.servers - plan.apache);
    let connect: Vec<String> = addresses.iter().map(ToString::to_string).collect();
    let shared = Arc::new(Shared {
        addresses,
        stop: AtomicBool::new(false),
    });
    let programs = match plan.programs {
        0 => Vec::new(),
        sessions => Program::start(programs::staying()?, &connect.join(","), sessions)?,
    };
    let mut threads = Vec::new();
    for index in 0..plan.sessions {
        let session = Session::open(index, shared.clone())?;
        threads.push(thread::spawn(move || session.run()));
    }
    thread::sleep(CALM);
    let mut downtimes = Downtimes::new(LATE_MS);
    let changed = change_leaders(progress, lab, plan, &mut downtimes);
    shared.stop.store(true, Ordering::SeqCst);
    let mut ledgers: Vec<Ledger> = Vec::new();
    for thread in threads {
        let ledger = thread.join();
        ledgers.push(ledger.map_err(|_| anyhow::anyhow!("a session's thread failed"))?);
    }
    let mut problems: Vec<String> = Vec::new();
    let mut losses = Vec::new();
    for ledger in &mut ledgers {
        problems.append(&mut ledger.problems);
        losses.append(&mut ledger.losses);
    }
    for mut program in programs {
        let (name, report) = (program.name, program.report()?);
        progress.say(format!(
            "{name} on {}: {} operations, {} events",
            kind.name(),
            report.operations,
            report.events
        ));
        problems.extend(report.errors.iter().map(|error| format!("{name}, {error}")));
        let lost = |(at_ms, server)| (at_ms, server, format!("{name}: connection lost"));
        losses.extend(report.losses().map(lost));
    }
    for (at_ms, server, what) in losses {
        if downtimes.cause(at_ms, server).is_none() {
            problems.push(format!("server {server}, {at_ms}: {what}"));
        }
    }
    let changes = changed?;
    gaps::print(progress, kind.name(), &ledgers, &changes);
    let count = problems.len();
    progress.say(format!(
        "{}: {count} things that clients of servers that stayed noticed",
        kind.name()
    ));
    if kind == Kind::Quorate && count > 0 {
        for problem in problems.iter().take(SHOWN_MAX) {
            progress.say(problem);
        }
        bail!("{count} things noticed");
    }
    Ok(())
}

fn change_leaders(
    progress: &Progress,
    lab: &mut Lab,
    plan: &Plan,
    downtimes: &mut Downtimes,
) -> Result<Vec<LeaderChange>> {
    let mut changes = Vec::new();
    for n in 0..plan.count {
        let leader = lab.ensemble.leader()?;
        let server = lab.server(leader)?;
        if server.kind == Kind::Apache {
            stop_one(lab, leader, LeaderChangeKind::Kill, &mut changes, downtimes)?;
            continue;
        }
        let address = server.admin_address();
        // In a mixed ensemble, every second transfer targets the last server, which runs Apache.
        let has_target = plan.apache > 0 && n.is_multiple_of(2);
        let target = has_target.then(|| u8::try_from(plan.servers)).transpose()?;
        changes.push(LeaderChange {
            what: LeaderChangeKind::Transfer,
            at: Instant::now(),
            gone: None,
        });
        let answer = admin::transfer(address, target)?;
        ensure!(
            answer.starts_with("HTTP 200 "),
            "no leadership transfer: {answer}"
        );
        thread::sleep(CALM);
    }
    progress.say(format!("{} leadership transfers", plan.count));
    for _ in 0..plan.restarts {
        for id in lab.ensemble.restart_order()? {
            stop_one(lab, id, LeaderChangeKind::Restart, &mut changes, downtimes)?;
        }
    }
    progress.say(format!("{} rolling restarts", plan.restarts));
    for _ in 0..plan.kills {
        let leader = lab.ensemble.leader()?;
        stop_one(lab, leader, LeaderChangeKind::Kill, &mut changes, downtimes)?;
    }
    progress.say(format!("{} leaders killed", plan.kills));
    Ok(changes)
}

/// Stops a server with SIGKILL or SIGTERM, records the leader change and the expected disconnects, and restarts the server.
fn stop_one(
    lab: &mut Lab,
    id: u8,
    what: LeaderChangeKind,
    changes: &mut Vec<LeaderChange>,
    downtimes: &mut Downtimes,
) -> Result<()> {
    let has = |kind| lab.ensemble.servers.iter().any(|s| s.kind == kind);
    let is_mixed = has(Kind::Apache) && has(Kind::Quorate);
    let is_unsealed = what == LeaderChangeKind::Kill || lab.server(id)?.kind == Kind::Apache;
    let closes_all = is_mixed && is_unsealed && lab.ensemble.leader()? == id;
    changes.push(LeaderChange {
        what,
        at: Instant::now(),
        gone: Some(id),
    });
    let from_ms = now_ms();
    match what {
        LeaderChangeKind::Kill => lab.kill(&[id])?,
        LeaderChangeKind::Transfer | LeaderChangeKind::Restart => lab.terminate(id)?,
    }
    lab.ensemble.leader()?;
    if closes_all {
        let ids = lab.ids().into_iter();
        downtimes.allow(from_ms, ids.map(|id| (Cause::UnsealedEpoch, id.into())));
    }
    thread::sleep(CALM);
    lab.start_servers()?;
    downtimes.allow(from_ms, [(Cause::Stopped, id.into())]);
    thread::sleep(CALM);
    Ok(())
}
