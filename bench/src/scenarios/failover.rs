//! Measures writes on a large tree while a new follower receives a snapshot, and the outage after the leader is killed.

use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};
use quorate_testkit::peers::{Client, wait_for};

use crate::figure::{Figure, Outcome};
use crate::fleet::{Fleet, ScenarioContext};
use crate::generator::{Generator, RunLimits, Schedule};
use crate::measure::{Meter, latency_chart, measure};
use crate::record::LatencyRecorder;
use crate::traffic::{Traffic, Workload};
use crate::tree;

/// Defaults for `--nodes`, `--seconds` and `--clients`.
const NODES: u64 = 1_000_000;
const SECONDS: u64 = 10;
const CLIENTS: usize = 10;

/// Interval at which the load loop checks whether the new follower is serving.
const SLICE: Duration = Duration::from_millis(250);

/// Timeout of a single write attempt while waiting for a server to serve.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(10);

/// Runs the failover scenario for each tree size.
///
/// # Errors
/// Fails if a server does not start or a request fails.
pub fn run(turn: &mut ScenarioContext<'_>) -> Result<Vec<Outcome>> {
    let options = turn.options;
    let limit = Duration::from_secs(options.limit);
    let closed = Schedule::Closed(options.in_flight.unwrap_or(1));
    let schedule = options.rate.map_or(closed, Schedule::Open);
    let clients = options.clients.first().copied().unwrap_or(CLIENTS);
    let mut outcomes = Vec::new();
    for nodes in options.nodes(NODES) {
        let mut fleet = Fleet::start(turn, nodes, nodes, options.snap_line(None))?;
        let leader = fleet.ensemble.leader()?;
        let at_leader = fleet.leader_endpoint()?;
        let mut generator = Generator::connect(&[at_leader], clients)?.coalescing(options.coalesce);
        let mut traffic = Traffic::new(Workload::Set, nodes, options.data);
        let time = options.time(SECONDS);
        let (figures, charts) = measure(&mut fleet, &mut generator, &mut traffic, schedule, time)?;
        outcomes.push(Outcome {
            case: format!("{nodes} nodes, all in sync"),
            figures,
            charts,
        });

        let follower = replace_a_follower(&mut fleet, leader, options.nice_follower)?;
        let meter = Meter::new(&mut fleet)?;
        let mut record = LatencyRecorder::new(SLICE)?;
        // Not a scoped thread: if a request of the load generator fails, this function must return without waiting for
        // the thread to time out.
        let joining = thread::spawn(move || first_write(follower, nodes, limit));
        while !joining.is_finished() {
            generator.run(&mut traffic, schedule, RunLimits::time(SLICE), &mut record)?;
        }
        let took = joining.join().map_err(|_| anyhow!("a client panicked"))??;
        let mut figures = meter.figures(&mut fleet, &record)?;
        figures.push((Figure::Started, took.as_secs_f64()));
        outcomes.push(Outcome {
            case: format!("{nodes} nodes, a new follower joins"),
            figures,
            charts: vec![latency_chart(&record)],
        });

        let killed = Instant::now();
        fleet.ensemble.server(leader)?.kill()?;
        first_write(follower, nodes, limit).context("after the leader was killed")?;
        outcomes.push(Outcome {
            case: format!("{nodes} nodes, the leader is killed"),
            figures: vec![(Figure::Pause, killed.elapsed().as_secs_f64() * 1e3)],
            charts: Vec::new(),
        });
    }
    Ok(outcomes)
}

/// Restarts the first follower with an empty data directory; returns its client address.
pub(super) fn replace_a_follower(
    fleet: &mut Fleet,
    leader: u8,
    low_priority: bool,
) -> Result<SocketAddr> {
    let mut servers = fleet.ensemble.servers.iter_mut();
    let follower = servers.find(|server| server.id != leader);
    let follower = follower.context("there is no follower")?;
    follower.kill()?;
    follower.empty()?;
    follower.low_priority = low_priority;
    std::fs::create_dir(follower.data_directory().join("version-2"))?;
    // Flush the deletion of the follower's old files to disk before measuring: a follower on a new machine would not
    // cause this I/O on the disk that all servers share.
    rustix::fs::syncfs(std::fs::File::open(follower.data_directory())?)?;
    let address = follower.client_address();
    fleet.ensemble.configure()?;
    fleet.ensemble.start_all()?;
    Ok(address)
}

/// Retries a write to the tree's last node through `address`, and returns the time until one succeeds.
fn first_write(address: SocketAddr, nodes: u64, limit: Duration) -> Result<Duration> {
    let began = Instant::now();
    let path = tree::last_path(nodes)?;
    wait_for(&format!("a write through {address}"), limit, || {
        let mut client = Client::connect(address, ATTEMPT_TIMEOUT)?;
        client.set(&path, b"")?;
        Ok(began.elapsed())
    })
}
