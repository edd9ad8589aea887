//! Benchmark results: named metrics with units, and data series for charts.

use serde::Serialize;

macro_rules! figures {
    ($($(#[$doc:meta])* $name:ident = $key:literal, $title:literal, $digits:literal;)*) => {
        /// A metric that a benchmark reports.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Figure { $($(#[$doc])* $name,)* }

        impl Figure {
            /// The metric's key in the JSON report.
            #[must_use]
            pub fn key(self) -> &'static str {
                match self { $(Self::$name => $key,)* }
            }

            /// The metric's column heading in the Markdown table.
            #[must_use]
            pub fn title(self) -> &'static str {
                match self { $(Self::$name => $title,)* }
            }

            /// Number of decimal places to print.
            #[must_use]
            pub fn digits(self) -> usize {
                match self { $(Self::$name => $digits,)* }
            }
        }
    };
}

figures! {
    /// Seconds from starting the server processes until all of them serve requests.
    Started = "seconds_until_served", "start s", 2;
    /// Seconds from the loss of a server until all of its sessions are reconnected.
    Recovered = "seconds_until_recovered", "recovered s", 2;
    /// Seconds that an operation takes.
    Duration = "seconds", "s", 1;
    /// Seconds for which a ClickHouse server has at least one read-only table, as the mean of the servers.
    ReadOnly = "read_only_seconds", "read-only s", 2;
    /// Number of sessions that all ClickHouse servers had to replace.
    SessionsLost = "sessions_lost", "sessions lost", 0;
    /// Replies per second.
    Rate = "requests_per_second", "/s", 0;
    /// The lowest create rate of any step while the tree grows, in requests per second.
    SlowestRate = "slowest_requests_per_second", "slowest /s", 0;
    /// Median latency, in ms.
    P50 = "p50_ms", "p50 ms", 2;
    /// 99th percentile latency, in ms.
    P99 = "p99_ms", "p99 ms", 2;
    /// 99.9th percentile latency, in ms.
    P999 = "p999_ms", "p99.9 ms", 2;
    /// Maximum latency, in ms.
    Max = "max_ms", "max ms", 1;
    /// Longest interval without any reply, in ms.
    Pause = "longest_pause_ms", "longest pause ms", 1;
    /// Time from a write until the last watching client is notified, in ms.
    AllNotified = "last_told_ms", "all told ms", 2;
    /// The lowest possible latency of a write: its measured round trips between servers plus one flush, in ms.
    Floor = "floor_ms", "floor ms", 2;
    /// Median latency divided by the floor.
    FloorRatio = "p50_over_floor", "p50 / floor", 2;
    /// Measured round-trip time between servers, in ms.
    RoundTrip = "round_trip_ms", "round trip ms", 2;
    /// Median duration of the probe's append and flush, in ms.
    FlushP50 = "flush_p50_ms", "flush p50 ms", 2;
    /// Maximum duration of the probe's append and flush, in ms.
    FlushMax = "flush_max_ms", "flush max ms", 1;
    /// Number of attempts of a latency measurement that were discarded, because the flush probe stalled.
    Discarded = "discarded_attempts", "discarded", 0;
    /// 1 if the flush probe also stalled in the last attempt of a latency measurement, which is the reported one.
    Stalled = "stalled", "stalled", 0;
    /// TCP payload between all servers per request, in bytes.
    PeerBytes = "peer_bytes_per_request", "peer bytes/request", 0;
    /// Bytes written to the device of the logs per request, including the file system's own.
    DeviceBytes = "device_bytes_per_request", "device bytes/request", 0;
    /// Write operations of the device of the logs per request.
    DeviceOperations = "device_writes_per_request", "device writes/request", 2;
    /// Context switches of all servers' threads per request.
    ContextSwitches = "context_switches_per_request", "switches/request", 1;
    /// CPU time of all servers per request, in microseconds.
    ServerTime = "server_us_per_request", "server us/request", 1;
    /// CPU time of the leader per request, in microseconds.
    LeaderTime = "leader_us_per_request", "leader us/request", 1;
    /// Time that Quorate's servers spent in serial request processing, under their core lock, as a percentage of their
    /// CPU time.
    CoreLockShare = "serial_percent", "serial %", 1;
    /// CPU time that the servers use to start up, in seconds.
    StartupCpu = "server_cpu_seconds", "server cpu s", 2;
    /// Resident memory of the largest server at the end of the measurement, in MiB.
    Memory = "resident_mib", "MiB", 0;
    /// Highest peak resident memory of any server, in MiB.
    PeakMemory = "peak_resident_mib", "peak MiB", 0;
    /// Growth of a server's resident memory per znode, in bytes.
    NodeMemory = "bytes_per_node", "bytes/node", 0;
    /// Growth of all servers' combined resident memory per session, in KiB.
    SessionMemory = "kib_per_session", "KiB/session", 1;
    /// Open file descriptors of all servers at the end of the measurement.
    OpenFiles = "open_files", "open files", 0;
    /// Number of snapshots written during the measurement.
    Snapshots = "snapshots", "snapshots", 0;
    /// CPU time of the load generator per request, in microseconds.
    GeneratorTime = "generator_us_per_request", "generator us/request", 1;
    /// Duration of the unmeasured load before the measurement, in seconds.
    WarmUp = "warm_up_seconds", "warm-up s", 0;
    /// Percentage by which doubling Apache's warm-up changes its CPU time per request.
    DoubledWarmUp = "doubled_warm_up_percent", "doubled warm-up %", 1;
    /// 99th percentile of the delay between a request's scheduled and actual send time under fixed-rate load, in ms.
    SendDelay = "sent_late_p99_ms", "sent late p99 ms", 2;
    /// Percentage of the machine's CPU capacity used by processes other than the servers and the benchmark.
    BackgroundCpu = "others_percent", "others %", 0;
}

/// The metrics of one measurement with their values, in table column order.
pub type Figures = Vec<(Figure, f64)>;

/// A line chart: data series that share their axes.
#[derive(Debug, Clone, Serialize)]
pub struct Chart {
    /// Short name of the chart, used in its title and file name.
    pub name: &'static str,
    /// Label of the x axis.
    pub x: &'static str,
    /// Label of the y axis.
    pub y: &'static str,
    /// Whether the y axis is logarithmic.
    pub logarithmic: bool,
    /// The data series. The last one is drawn most prominently.
    pub lines: Vec<Line>,
}

/// One data series of a chart.
#[derive(Debug, Clone, Serialize)]
pub struct Line {
    /// Label in the chart's legend.
    pub name: &'static str,
    /// The (x, y) points, in ascending order of x.
    pub points: Vec<(f64, f64)>,
}

/// The result of one measurement.
#[derive(Debug, Clone)]
pub struct Outcome {
    /// Label of the measured case (parameter combination), such as `10 x 1` for 10 clients with 1 request in flight
    /// each.
    pub case: String,
    /// The measured metrics and their values.
    pub figures: Figures,
    /// Charts of the measurement, such as latency over time.
    pub charts: Vec<Chart>,
}

impl Outcome {
    /// The value of `figure`, or `None` if it was not measured.
    #[must_use]
    pub fn get(&self, figure: Figure) -> Option<f64> {
        find(&self.figures, figure)
    }
}

/// Returns the value of `figure`, or `None` if it was not measured.
#[must_use]
pub fn find(figures: &Figures, figure: Figure) -> Option<f64> {
    let found = figures.iter().find(|(of, _)| *of == figure);
    found.map(|(_, value)| *value)
}

/// Returns the median of `values`, or 0 if the slice is empty.
#[must_use]
pub fn median(values: &[f64]) -> f64 {
    let mut sorted = values.to_vec();
    sorted.sort_unstable_by(f64::total_cmp);
    let upper = sorted.get(sorted.len() / 2).copied().unwrap_or_default();
    let lower = sorted.len().saturating_sub(1) / 2;
    f64::midpoint(sorted.get(lower).copied().unwrap_or_default(), upper)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn median_is_correct_for_empty_odd_and_even_inputs() {
        for (values, expected) in [
            (&[][..], 0.0),
            (&[3.0], 3.0),
            (&[9.0, 1.0], 5.0),
            (&[9.0, 1.0, 2.0], 2.0),
            (&[8.0, 1.0, 4.0, 2.0], 3.0),
        ] {
            assert!(
                (median(values) - expected).abs() < f64::EPSILON,
                "{values:?}"
            );
        }
    }
}
