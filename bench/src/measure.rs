//! Runs the load generator and collects the run's latency and resource metrics.

use std::process;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;

use super::conditions::millis;
use super::conditions::network::Network;
use super::conditions::probe::FlushProbe;
use super::figure::{Chart, Figure, Figures, Line, find, median};
use super::fleet::{Fleet, Usage};
use super::generator::{Generator, RunLimits, Schedule, Source};
use super::record::{LatencyRecorder, Slice};
use super::usage::{self, Device, DeviceWrites};
use super::warm_up;

/// A flush of the probe that takes longer than this many ms, beyond `--flush`, is a stall of the disk.
pub const STALL_MS: f64 = 100.0;

/// Maximum number of attempts of a latency measurement while the disk stalls.
const ATTEMPTS_MAX: u32 = 3;

/// Number of time slices in a run's latency chart.
const SLICES: u32 = 200;

/// Minimum length of a time slice in the latency chart.
const SLICE_MIN: Duration = Duration::from_millis(20);

/// A baseline of the resource usage of the servers, the generator and the machine, taken when a measurement starts.
/// The flush probe runs as long as the meter exists.
#[derive(Debug)]
pub struct Meter {
    began: Instant,
    servers: Usage,
    leader: u8,
    generator: Duration,
    /// CPU time of the whole benchmark process, which includes the relays and the simulated disk.
    benchmark: Duration,
    machine: Duration,
    snapshots: usize,
    peer_bytes: u64,
    device: Option<(Device, DeviceWrites)>,
    probe: FlushProbe,
}

impl Meter {
    /// Samples the current resource usage as the baseline.
    ///
    /// # Errors
    /// Fails if a server has exited.
    pub fn new(fleet: &mut Fleet) -> Result<Self> {
        let log_disk = fleet.log_disk()?.to_owned();
        let device = Device::of(&log_disk)?;
        let device = device.map(|device| device.writes().map(|writes| (device, writes)));
        Ok(Self {
            device: device.transpose()?,
            snapshots: fleet.snapshots()?,
            leader: fleet.ensemble.leader()?,
            began: Instant::now(),
            servers: fleet.usage()?,
            generator: usage::thread_cpu_time()?,
            benchmark: usage::process_cpu_time(process::id())?,
            machine: usage::machine_cpu_time()?,
            peer_bytes: fleet.network().map_or(0, Network::bytes),
            probe: FlushProbe::start(&log_disk)?,
        })
    }

    /// Computes the metrics from the latencies in `record` and the resources used since the baseline.
    ///
    /// # Errors
    /// Fails if a server has exited.
    pub fn figures(&self, fleet: &mut Fleet, record: &LatencyRecorder) -> Result<Figures> {
        let servers = fleet.usage()?;
        let generator = usage::thread_cpu_time()?.saturating_sub(self.generator);
        let benchmark = usage::process_cpu_time(process::id())?.saturating_sub(self.benchmark);
        let machine = usage::machine_cpu_time()?.saturating_sub(self.machine);
        let time = self.began.elapsed();
        let snapshots = fleet.snapshots()?.saturating_sub(self.snapshots);
        let processor = servers.cpu_time_since(&self.servers);
        let others = machine.saturating_sub(processor + benchmark);
        let cores = thread::available_parallelism()?.get() as f64;
        let replies = record.replies().max(1) as f64;
        let each = |time: Duration| time.as_secs_f64() * 1e6 / replies;
        let switches = servers.switches.saturating_sub(self.servers.switches);
        let largest = servers.resident.iter().max().copied().unwrap_or_default();
        let mut figures = vec![
            (Figure::Rate, record.rate()),
            (Figure::P50, record.quantile(0.5)),
            (Figure::P99, record.quantile(0.99)),
            (Figure::P999, record.quantile(0.999)),
            (Figure::Max, record.max()),
            (Figure::Pause, record.longest_pause()),
            (Figure::ServerTime, each(processor)),
            (Figure::ContextSwitches, switches as f64 / replies),
            (Figure::Memory, mib(largest)),
            (Figure::PeakMemory, mib(servers.peak)),
            (Figure::Snapshots, snapshots as f64),
            (Figure::GeneratorTime, each(generator)),
            (Figure::SendDelay, record.send_delay_p99()),
            (
                Figure::BackgroundCpu,
                others.as_secs_f64() / time.as_secs_f64() / cores * 100.0,
            ),
        ];
        let of_leader = |usage: &Usage| usage.cpu_times.get(&self.leader).copied();
        if let Some((now, before)) = of_leader(&servers).zip(of_leader(&self.servers)) {
            figures.push((Figure::LeaderTime, each(now.saturating_sub(before))));
        }
        if let Some((now, before)) = servers.locked.zip(self.servers.locked) {
            let serial = each(now.saturating_sub(before)) / each(processor);
            figures.push((Figure::CoreLockShare, serial * 100.0));
        }
        if let Some(network) = fleet.network() {
            let bytes = network.bytes().saturating_sub(self.peer_bytes) as f64;
            figures.push((Figure::PeerBytes, bytes / replies));
            figures.push((Figure::RoundTrip, network.round_trip_ms));
        }
        if let Some((device, before)) = &self.device {
            let writes = device.writes()?.since(*before);
            figures.push((Figure::DeviceBytes, writes.bytes as f64 / replies));
            figures.push((Figure::DeviceOperations, writes.operations as f64 / replies));
        }
        let flushes = self.probe.durations_ms()?;
        if let Some(longest) = flushes.iter().copied().reduce(f64::max) {
            figures.push((Figure::FlushP50, median(&flushes)));
            figures.push((Figure::FlushMax, longest));
        }
        Ok(figures)
    }
}

/// Runs a warm-up, then measures for `time`.
///
/// A run at a fixed rate or with a single request in flight measures latency. It is repeated if the disk stalls.
///
/// # Errors
/// Fails if a request fails or a server has exited.
pub fn measure(
    fleet: &mut Fleet,
    generator: &mut Generator,
    source: &mut impl Source,
    schedule: Schedule,
    time: Duration,
) -> Result<(Figures, Vec<Chart>)> {
    let slice = (time / SLICES).max(SLICE_MIN);
    let warm_up = warm_up::run(fleet, time, |time| {
        let mut record = LatencyRecorder::new(slice)?;
        generator.run(source, schedule, RunLimits::time(time), &mut record)?;
        Ok(record.replies())
    })?;
    let is_latency = match schedule {
        Schedule::Closed(in_flight) => in_flight * generator.sessions() == 1,
        Schedule::Open(_) | Schedule::Bursts { .. } => true,
    };
    let stall_ms = STALL_MS + fleet.options().conditions.flush.map_or(0.0, millis);
    let mut discarded = 0;
    loop {
        let meter = Meter::new(fleet)?;
        let mut record = LatencyRecorder::new(slice)?;
        generator.run(source, schedule, RunLimits::time(time), &mut record)?;
        let mut figures = meter.figures(fleet, &record)?;
        figures.extend(&warm_up);
        if is_latency {
            let stalled = find(&figures, Figure::FlushMax).is_some_and(|ms| ms > stall_ms);
            if stalled && discarded + 1 < ATTEMPTS_MAX {
                discarded += 1;
                continue;
            }
            figures.push((Figure::Discarded, discarded.into()));
            figures.push((Figure::Stalled, stalled.into()));
        }
        return Ok((figures, vec![latency_chart(&record)]));
    }
}

/// Builds a chart of median and maximum latency over time.
#[must_use]
pub fn latency_chart(record: &LatencyRecorder) -> Chart {
    let line = |name, value: fn(Slice) -> f64| Line {
        name,
        points: record
            .slices()
            .map(|slice| (slice.at, value(slice)))
            .collect(),
    };
    Chart {
        name: "latency",
        x: "seconds",
        y: "ms",
        logarithmic: true,
        lines: vec![
            line("p50", |slice| slice.p50),
            line("max", |slice| slice.max),
        ],
    }
}

/// Converts bytes to MiB.
#[must_use]
pub fn mib(bytes: u64) -> f64 {
    bytes as f64 / f64::from(1 << 20)
}
