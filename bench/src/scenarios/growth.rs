//! Measures how create throughput and memory change as the tree grows.

use std::time::{Duration, Instant};

use anyhow::{Result, bail};

use crate::figure::{Chart, Figure, Line, Outcome};
use crate::fleet::{Fleet, ScenarioContext, Usage};
use crate::generator::{Generator, RunLimits, Schedule};
use crate::measure::{Meter, latency_chart, mib};
use crate::record::LatencyRecorder;
use crate::traffic::{Traffic, Workload};

/// Default load parameters of a growth scenario.
#[derive(Debug)]
pub struct Growth {
    clients: usize,
    in_flight: usize,
    nodes: u64,
}

/// Maximum throughput: as many requests in flight as Apache accepts without throttling clients.
pub const FLOOD: Growth = Growth {
    clients: 10,
    in_flight: 50,
    nodes: 1_000_000,
};

/// One client that creates one node at a time.
pub const TRICKLE: Growth = Growth {
    clients: 1,
    in_flight: 1,
    nodes: 50_000,
};

/// Number of nodes created between samples of throughput and memory. Capped at a tenth of the target size.
const STEP: u64 = 100_000;

/// Length of a time slice in the latency chart.
const SLICE: Duration = Duration::from_secs(1);

/// Throughput and memory samples, each paired with the tree size at which it was taken.
#[derive(Debug, Default)]
struct GrowthSamples {
    rate: Vec<(f64, f64)>,
    memory: Vec<(f64, f64)>,
}

/// Grows a tree from empty, and reports a measurement at each requested size.
///
/// # Errors
/// Fails if a server does not start, a request fails or the tree does not reach its size within `--limit`.
pub fn run(turn: &mut ScenarioContext<'_>, growth: &Growth) -> Result<Vec<Outcome>> {
    let options = turn.options;
    let sizes = options.nodes(growth.nodes);
    let largest = sizes.last().copied().unwrap_or_default();
    let mut fleet = Fleet::start(turn, 0, largest, options.snap_line(None))?;
    let clients = options.clients(&[growth.clients]);
    let clients = clients.first().copied().unwrap_or(growth.clients);
    let mut generator =
        Generator::connect(&fleet.endpoints(), clients)?.coalescing(options.coalesce);
    let mut traffic = Traffic::new(Workload::Create, 0, options.data);
    let schedule = Schedule::Closed(options.in_flight.unwrap_or(growth.in_flight));
    let empty = fleet.usage()?;
    let end = Instant::now() + Duration::from_secs(options.limit);
    let mut samples = GrowthSamples::default();
    let mut outcomes = Vec::new();
    for &size in &sizes {
        let meter = Meter::new(&mut fleet)?;
        let mut record = LatencyRecorder::new(SLICE)?;
        let first = samples.rate.len();
        while traffic.nodes < size {
            let requests = STEP.min(size.div_ceil(10)).min(size - traffic.nodes);
            let began = Instant::now();
            let time = end.saturating_duration_since(began);
            let until = RunLimits { time, requests };
            generator.run(&mut traffic, schedule, until, &mut record)?;
            if Instant::now() >= end {
                let (nodes, limit) = (traffic.nodes, options.limit);
                bail!("only {nodes} nodes were created in the {limit} s that --limit allows");
            }
            let nodes = traffic.nodes as f64;
            let rate = requests as f64 / began.elapsed().as_secs_f64();
            samples.rate.push((nodes, rate));
            let largest = fleet.usage()?.resident.into_iter().max();
            samples
                .memory
                .push((nodes, mib(largest.unwrap_or_default())));
            fleet.snapshots()?;
        }
        let mut figures = meter.figures(&mut fleet, &record)?;
        let rates = samples.rate.iter().skip(first).map(|(_, rate)| *rate);
        figures.push((Figure::SlowestRate, rates.fold(f64::INFINITY, f64::min)));
        figures.push((Figure::NodeMemory, per_node(&mut fleet, &empty, size)?));
        outcomes.push(Outcome {
            case: format!("to {size} nodes"),
            figures,
            charts: vec![latency_chart(&record)],
        });
    }
    if let Some(outcome) = outcomes.last_mut() {
        outcome.charts.extend(samples.charts());
    }
    Ok(outcomes)
}

fn per_node(fleet: &mut Fleet, empty: &Usage, nodes: u64) -> Result<f64> {
    let servers = empty.resident.len().max(1) as f64;
    Ok(fleet.usage()?.memory_growth(empty) / servers / nodes.max(1) as f64)
}

impl GrowthSamples {
    fn charts(self) -> [Chart; 2] {
        let chart = |name, y, points| Chart {
            name,
            x: "nodes",
            y,
            logarithmic: false,
            lines: vec![Line { name, points }],
        };
        [
            chart("rate", "creates per second", self.rate),
            chart("memory", "MiB", self.memory),
        ]
    }
}
