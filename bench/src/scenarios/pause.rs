//! Measures the interruption of writes at a leader change: the leader is stopped, killed or frozen while one client writes
//! through a follower.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, ensure};
use quorate_testkit::peers::{Client, wait_for};
use rustix::process::Signal;

use crate::conditions::millis;
use crate::figure::{Figure, Outcome};
use crate::fleet::{Fleet, ScenarioContext};
use crate::tree;

/// Default for `--nodes`.
const NODES: u64 = 10_000;

/// Ten seconds, as in Apache's sample configuration.
const SYNC_LIMIT_LINE: &str = "syncLimit=5";

/// The client's session timeout, which also limits its wait for a reply and for a new leader.
const TIMEOUT: Duration = Duration::from_secs(40);

/// Time for which the client writes before each fault, so that the restarted server has settled.
const LEAD_TIME: Duration = Duration::from_secs(2);

const FAULTS: [(&str, Signal); 3] = [
    ("SIGTERM", Signal::TERM),
    ("SIGKILL", Signal::KILL),
    ("SIGSTOP", Signal::STOP),
];

/// Measures the longest gap between two successful writes for each fault.
///
/// # Errors
/// Fails if a server does not start, the session expires or no other server takes over.
pub fn run(turn: &mut ScenarioContext<'_>) -> Result<Vec<Outcome>> {
    let nodes = turn.options.nodes(NODES).first().copied().unwrap_or(NODES);
    let mut fleet = Fleet::start(turn, nodes, nodes, vec![SYNC_LIMIT_LINE.to_owned()])?;
    let path = tree::last_path(nodes)?;
    let mut outcomes = Vec::new();
    for (name, signal) in FAULTS {
        let pause = measure(&mut fleet, &path, signal).context(name)?;
        outcomes.push(Outcome {
            case: format!("the leader gets {name}"),
            figures: vec![(Figure::Pause, millis(pause))],
            charts: Vec::new(),
        });
    }
    Ok(outcomes)
}

fn measure(fleet: &mut Fleet, path: &str, signal: Signal) -> Result<Duration> {
    let ensemble = &mut fleet.ensemble;
    let leader = ensemble.leader()?;
    let follower = ensemble.servers.iter().find(|server| server.id != leader);
    let follower = follower.context("there is no follower")?.client_address();
    let process = ensemble.server(leader)?.process()?;
    let (ready, is_ready) = mpsc::sync_channel(1);
    let has_failed = AtomicBool::new(false);
    let pause = thread::scope(|scope| {
        let writer = scope.spawn(|| write_until_next_epoch(follower, path, ready, &has_failed));
        // If the writer has ended instead, its result has the cause.
        let signalled = is_ready.recv().map_or(Ok(()), |()| process.signal(signal));
        has_failed.store(signalled.is_err(), Ordering::Relaxed);
        signalled.and(writer.join().map_err(|_| anyhow!("the client panicked"))?)
    })?;
    ensemble.server(leader)?.kill()?;
    ensemble.start_all()?;
    ensemble.wait_serving()?;
    Ok(pause)
}

/// Writes one request at a time, and signals `ready` after `LEAD_TIME`. Returns the longest gap from then until a write has
/// succeeded in a later epoch.
fn write_until_next_epoch(
    address: SocketAddr,
    path: &str,
    ready: mpsc::SyncSender<()>,
    is_cancelled: &AtomicBool,
) -> Result<Duration> {
    let mut client = Client::connect(address, TIMEOUT)?;
    let began = Instant::now();
    while began.elapsed() < LEAD_TIME {
        client.set(path, b"")?;
    }
    let epoch = client.last_zxid() >> 32;
    ready.send(())?;
    let (signalled, mut longest) = (Instant::now(), Duration::ZERO);
    while client.last_zxid() >> 32 == epoch && !is_cancelled.load(Ordering::Relaxed) {
        let attempted = Instant::now();
        ensure!(signalled.elapsed() < TIMEOUT, "no other server took over");
        while client.set(path, b"").is_err() {
            let left = TIMEOUT.checked_sub(attempted.elapsed());
            client = wait_for("a reconnect", left.context("no write succeeds")?, || {
                Ok(Client::resume(address, TIMEOUT, client.session())?)
            })?;
        }
        longest = longest.max(attempted.elapsed());
    }
    Ok(longest)
}
