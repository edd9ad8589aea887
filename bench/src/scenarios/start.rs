//! Measures startup time: from starting the server processes until all of them serve the last node of the tree.

use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};
use quorate_testkit::peers::{Client, wait_for};

use crate::figure::{Figure, Outcome};
use crate::fleet::{Fleet, ScenarioContext};
use crate::generator::{Generator, RunLimits, Schedule};
use crate::measure::mib;
use crate::record::LatencyRecorder;
use crate::traffic::{Traffic, Workload};
use crate::tree;

/// Default for `--nodes`.
const NODES: u64 = 1_000_000;

/// Timeout of a single read attempt while waiting for a server to serve.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(10);

/// Measures startup time for each tree size.
///
/// # Errors
/// Fails if a server does not start or a request fails.
pub fn run(turn: &mut ScenarioContext<'_>) -> Result<Vec<Outcome>> {
    let options = turn.options;
    let mut outcomes = Vec::new();
    for nodes in options.nodes(NODES) {
        let mut fleet = Fleet::start(turn, nodes, nodes, options.snap_line(None))?;
        fill_log(&fleet, nodes, options.data, options.logged)?;
        for server in &mut fleet.ensemble.servers {
            server.kill()?;
        }
        let path = tree::last_path(nodes)?;
        let limit = Duration::from_secs(options.limit);
        let began = Instant::now();
        fleet.ensemble.start_all()?;
        thread::scope(|scope| {
            let path = &path;
            let wait = |address| scope.spawn(move || wait_node(address, path, limit));
            let waits: Vec<_> = fleet.addresses().into_iter().map(wait).collect();
            let mut all = waits.into_iter().map(|wait| wait.join());
            all.try_for_each(|waited| waited.map_err(|_| anyhow!("a client panicked"))?)
        })
        .context("the servers started again")?;
        let time = began.elapsed();
        let usage = fleet.usage()?;
        let largest = usage.resident.iter().max().copied().unwrap_or_default();
        outcomes.push(Outcome {
            case: format!("{nodes} nodes, {} logged", options.logged),
            figures: vec![
                (Figure::Started, time.as_secs_f64()),
                (Figure::StartupCpu, usage.cpu_time().as_secs_f64()),
                (Figure::Memory, mib(largest)),
                (Figure::PeakMemory, mib(usage.peak)),
            ],
            charts: Vec::new(),
        });
    }
    Ok(outcomes)
}

/// Writes `transactions` transactions, so that the servers have a log to replay after their snapshot when they restart.
fn fill_log(fleet: &Fleet, nodes: u64, data_len: usize, transactions: u64) -> Result<()> {
    let mut generator = Generator::connect(&fleet.endpoints(), 10)?;
    let mut traffic = Traffic::new(Workload::Set, nodes, data_len);
    let until = RunLimits::requests(transactions);
    let mut record = LatencyRecorder::new(Duration::from_secs(1))?;
    generator.run(&mut traffic, Schedule::Closed(50), until, &mut record)
}

/// Waits until the server at `address` answers a read of `path`.
fn wait_node(address: SocketAddr, path: &str, limit: Duration) -> Result<()> {
    wait_for(&format!("{path} at {address}"), limit, || {
        let mut client = Client::connect(address, ATTEMPT_TIMEOUT)?;
        client.get(path, false)?;
        Ok(client.close()?)
    })
}
