//! Resource exhaustion test: drives every resource that clients and unauthenticated connections can consume to its
//! limit at once, on servers with little memory and few file descriptors. Well-behaved clients must be unaffected, and
//! all resources must be released afterwards.

pub(crate) mod cgroup;
pub mod full_memory;
pub(crate) mod pressure;
mod state;
pub(crate) mod well_behaved;

use std::fs;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Args;
use quorate_testkit::peers::client::flags::PERSISTENT;
use quorate_testkit::peers::{Client, Ensemble, Kind, Settings, ports, wait_for};
use quorate_testkit::progress::Progress;

use cgroup::Cgroup;
pub use pressure::PressureKind;
use pressure::{LARGE_LEN, LARGE_PATH, Pressure, SUPER, Target};
use state::ResourceUsage;
use well_behaved::WellBehavedClients;

/// File descriptor limit of each server.
const DESCRIPTORS: u64 = 1024;

/// The session limit, low enough to be reached within a few seconds.
const SESSIONS_MAX: u64 = 600;

/// Number of large znodes, enough that a snapshot exceeds any socket buffer.
const NODES: usize = 20;

/// Maximum allowed request latency for a well-behaved client.
const LATENCY_MAX: Duration = Duration::from_secs(5);

/// Time for which the other servers are paused, so that the ensemble has no leader.
const LEADERLESS: Duration = Duration::from_secs(4);

/// Timeout for the load generator to set so many watches that the servers refuse more.
const FILL_MAX: Duration = Duration::from_secs(60);

/// Timeout for the servers to release all resources after the load stops.
const RETURN_MAX: Duration = Duration::from_secs(40);

/// Allowed memory growth after the test, for recent transactions and for small blocks that the allocator retains.
const KEPT_MAX_BYTES: u64 = 64 << 20;

/// Allowed growth in open file descriptors after the test, for closing connections and a new log file.
const KEPT_MAX_DESCRIPTORS: usize = 8;

/// Command-line options of the resource exhaustion test.
#[derive(Debug, Clone, Args)]
pub struct Plan {
    /// Number of servers: 1 or 3.
    #[arg(long, default_value_t = 3)]
    pub servers: usize,
    /// Duration in seconds.
    #[arg(long, default_value_t = 120)]
    pub seconds: u64,
    /// Memory of each server, MiB.
    #[arg(long, default_value_t = 512)]
    pub memory: u64,
    /// Resources to exhaust. Defaults to all.
    #[arg(long, value_delimiter = ',')]
    pub only: Vec<PressureKind>,
}

/// Runs the resource exhaustion test.
///
/// # Errors
/// Fails if a well-behaved client waits too long or loses its session, a server exits or exceeds its memory, a limit is
/// never reached, or resources are not released at the end.
pub fn run(progress: &Progress, plan: &Plan) -> Result<()> {
    let memory_max = plan.memory << 20;
    let parts = match plan.only.as_slice() {
        [] => PressureKind::ALL.to_vec(),
        only => only.to_vec(),
    };
    let groups: Result<Vec<Cgroup>> = (1..=plan.servers)
        .map(|id| {
            Cgroup::with_memory(
                &format!("quorate-limits-{}-{id}", std::process::id()),
                memory_max,
            )
        })
        .collect();
    let (groups, mut extra) = match groups {
        Ok(groups) => (groups, Vec::new()),
        Err(error) => {
            progress.say(format!(
                "no control groups ({error:#}): the servers are given the limits that follow from {} MiB, and \
                 their memory is measured",
                plan.memory
            ));
            let share = memory_max / 8;
            let keys = ["quorate.replies.bytesMax", "quorate.watches.bytesMax"];
            (Vec::new(), keys.map(|key| format!("{key}={share}")).into())
        }
    };
    extra.push(format!("quorate.sessions.max={SESSIONS_MAX}"));
    extra.push(SUPER.to_owned());
    let mut ensemble = configured(plan.servers, extra)?;
    cgroup::open_many()?;
    for (n, server) in ensemble.servers.iter_mut().enumerate() {
        match groups.get(n) {
            Some(group) => group.within(|| server.start())?,
            None => server.start()?,
        }
        cgroup::limit_files(server.process()?, DESCRIPTORS)?;
    }
    ensemble.wait_serving()?;
    let outcome = apply_pressure(progress, plan, &parts, &mut ensemble, memory_max);
    // Kill the servers first, because only an empty cgroup can be removed.
    for server in &mut ensemble.servers {
        if outcome.is_err() {
            let log = quorate_testkit::shell::log_tail(&server.log_path());
            progress.say(format!("server {}: {log}", server.id));
        }
        server.kill()?;
    }
    outcome
}

/// Configures the servers. A single server also gets a TLS port, and runs in quorum mode so that it
/// opens the quorum and election ports.
fn configured(servers: usize, mut extra: Vec<String>) -> Result<Ensemble> {
    let mut ensemble = Ensemble::configured(&vec![Kind::Quorate; servers], &Settings::default())?;
    let secure = ports::free()?;
    let first = ensemble.server(1)?;
    let keys = first.data_directory().with_file_name("keys.pem");
    let made = rcgen::generate_simple_self_signed(vec!["localhost".to_owned()])?;
    let pem = format!("{}{}", made.signing_key.serialize_pem(), made.cert.pem());
    fs::write(&keys, pem)?;
    if servers == 1 {
        extra.push("standaloneEnabled=false".to_owned());
        extra.push(first.member_line());
        fs::write(first.data_directory().join("myid"), "1\n")?;
        extra.push(format!("secureClientPort={secure}"));
        extra.push("secureClientPortAddress=127.0.0.1".to_owned());
        extra.push(format!("ssl.keyStore.location={}", keys.display()));
        extra.push("ssl.clientAuth=none".to_owned());
    }
    let settings = Settings {
        extra,
        ..Settings::default()
    };
    ensemble.set_settings(&settings)?;
    Ok(ensemble)
}

fn apply_pressure(
    progress: &Progress,
    plan: &Plan,
    parts: &[PressureKind],
    ensemble: &mut Ensemble,
    memory_max: u64,
) -> Result<()> {
    let addresses = ensemble.addresses();
    let first = *addresses.first().context("no server")?;
    let mut client = Client::connect(first, LATENCY_MAX)?;
    let data = vec![b'x'; LARGE_LEN];
    client.create(LARGE_PATH, &data, PERSISTENT)?;
    for n in 0..NODES {
        client.create(&format!("{LARGE_PATH}-{n}"), &data, PERSISTENT)?;
    }
    client.close()?;
    let well_behaved = WellBehavedClients::start(&addresses)?;
    let before = states(ensemble)?;
    progress.say(format!("before: {}", ResourceUsage::line(&before)));

    let targets = ensemble
        .servers
        .iter()
        .map(Target::of)
        .collect::<Result<Vec<_>>>()?;
    // Start the loads that need a session first, because idle connections could use up all connection slots.
    let (sessionless, clients): (Vec<PressureKind>, Vec<PressureKind>) = parts
        .iter()
        .partition(|part| **part == PressureKind::Silent);
    // Start the watch load first, because the other loads use up the sessions.
    let (watchers, clients): (Vec<PressureKind>, Vec<PressureKind>) = clients
        .iter()
        .partition(|part| **part == PressureKind::Watches);
    let mut pressure = vec![Pressure::start(&targets, &watchers)?];
    wait_for("the limit of watches", FILL_MAX, || {
        addresses
            .iter()
            .try_for_each(|at| check_limits_reached(&watchers, *at))
    })?;
    pressure.push(Pressure::start(&targets, &clients)?);
    let half = Duration::from_secs(plan.seconds) / 2;
    let mut most = monitor(ensemble, &well_behaved, half, memory_max)?;
    pressure.push(Pressure::start(&targets, &sessionless)?);
    let mut latency_max = LATENCY_MAX;
    if plan.servers > 1 && parts.contains(&PressureKind::Held) {
        latency_max += pause_other_servers(progress, ensemble)?;
    }
    most = most.max(monitor(ensemble, &well_behaved, half, memory_max)?);
    let counts: Result<Vec<String>> = pressure.into_iter().map(Pressure::stop).collect();
    progress.say(format!("{} MiB at most: {}", most >> 20, counts?.concat()));
    let latencies = well_behaved.stop()?;
    progress.say(format!("clients that mean well: {latencies}"));
    ensure!(latencies.longest <= latency_max, "a client waited too long");
    wait_for_release(progress, ensemble, &before)?;
    check_limits_reached(parts, first)
}

/// Monitors the servers' memory and the well-behaved clients for `time`. Returns the highest peak memory of a server, in bytes.
fn monitor(
    ensemble: &mut Ensemble,
    well_behaved: &WellBehavedClients,
    time: Duration,
    memory_max: u64,
) -> Result<u64> {
    let began = Instant::now();
    let mut most = 0;
    while began.elapsed() < time {
        thread::sleep(Duration::from_millis(200));
        well_behaved.check()?;
        for server in &mut ensemble.servers {
            let peak = server.process()?.memory()?.peak;
            most = most.max(peak);
            let id = server.id;
            ensure!(peak <= memory_max, "server {id} has {} MiB", peak >> 20);
        }
    }
    Ok(most)
}

/// Pauses all servers but the first, so that there is no leader for a while. Returns the extra latency to allow for clients.
fn pause_other_servers(progress: &Progress, ensemble: &mut Ensemble) -> Result<Duration> {
    progress.say("without a leader for a while");
    let mut others = ensemble.servers.iter_mut().skip(1);
    others.try_for_each(|server| server.process()?.pause().map(drop))?;
    thread::sleep(LEADERLESS);
    let mut others = ensemble.servers.iter_mut().skip(1);
    others.try_for_each(|server| server.process()?.go_on())?;
    Ok(3 * LEADERLESS)
}

fn states(ensemble: &mut Ensemble) -> Result<Vec<ResourceUsage>> {
    ensemble.servers.iter_mut().map(ResourceUsage::of).collect()
}

/// Waits until every server's memory, file descriptors, watches and sessions are back near their values before the load.
fn wait_for_release(
    progress: &Progress,
    ensemble: &mut Ensemble,
    before: &[ResourceUsage],
) -> Result<()> {
    let waited = wait_for("the end of what clients left", RETURN_MAX, || {
        thread::sleep(Duration::from_millis(200));
        let after = states(ensemble)?;
        let returned = before.iter().zip(&after).all(|(before, after)| {
            after.resident <= before.resident + KEPT_MAX_BYTES
                && after.descriptors <= before.descriptors + KEPT_MAX_DESCRIPTORS
                && after.watches <= before.watches
                && after.sessions <= before.sessions
        });
        ensure!(
            returned,
            "{}, before {}",
            ResourceUsage::line(&after),
            ResourceUsage::line(before)
        );
        Ok(after)
    })?;
    progress.say(format!("after: {}", ResourceUsage::line(&waited)));
    Ok(())
}

/// Checks in the server's metrics that each kind of load has reached its limit.
fn check_limits_reached(parts: &[PressureKind], address: std::net::SocketAddr) -> Result<()> {
    for limit in parts.iter().filter_map(|part| part.limit()) {
        let key = format!("zk_limit_reached_{limit}_total");
        let times = state::number(address, &key)?;
        ensure!(times > 0, "the limit {limit} was never reached");
    }
    Ok(())
}
