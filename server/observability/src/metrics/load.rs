//! The recent load of this server: request rates, latencies, and the busiest top-level paths and clients.
//!
//! The counters run from the start of the process. A task samples them at a fixed interval, and the report is the
//! difference between the newest sample and the oldest one in a sliding window. Requests do no further work for it.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use quorate_process::clock::ms;
use serde::Serialize;

use super::namespaces::PerNamespace;
use super::quantiles::Distribution;
use super::values::Summary;
use super::{Limit, Metrics};

/// Interval between two samples.
pub const LOAD_INTERVAL: Duration = Duration::from_secs(5);

/// Number of intervals in the window. It is as long as the chart's scrape interval, so Prometheus misses no burst.
const INTERVALS: usize = 6;

/// Maximum number of paths, and of clients, in a report.
const LISTED_MAX: usize = 10;

/// Maximum number of clients in a sample. Only the busiest are kept.
const SAMPLED_CLIENTS_MAX: usize = 100;

/// The load in the window.
#[derive(Debug, Default, Clone, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Load {
    /// Length of the window. It is 0 until the second sample.
    window_ms: u64,
    /// Requests of this server's clients that are not logged, including pings.
    reads: Latency,
    /// Requests of this server's clients that are logged.
    writes: Latency,
    /// Flushes of the transaction log.
    flushes: Latency,
    /// The paths with the largest share of the operations or of the bytes, busiest first.
    paths: Vec<PathLoad>,
    /// Whether operations in the window were not counted, because their path exceeded the limit of tracked namespaces.
    has_untracked_paths: bool,
    /// The addresses with the most answered requests, busiest first.
    pub(super) clients: Vec<ClientLoad>,
}

/// The rate and the duration of one kind of operation.
#[derive(Debug, Default, Clone, Serialize)]
#[serde(rename_all = "camelCase")]
struct Latency {
    per_second: f64,
    /// `None` without an operation.
    p50_ms: Option<u64>,
    p99_ms: Option<u64>,
}

/// The load on a top-level znode and its subtree. Reads are this server's, and writes are the whole ensemble's.
#[derive(Debug, Clone, Serialize)]
#[serde(rename_all = "camelCase")]
struct PathLoad {
    path: String,
    reads: Throughput,
    writes: Throughput,
}

#[derive(Debug, Default, Clone, Copy, Serialize)]
#[serde(rename_all = "camelCase")]
struct Throughput {
    per_second: f64,
    bytes_per_second: f64,
}

/// The load from all connections of one IP address.
#[derive(Debug, Clone, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct ClientLoad {
    pub(super) address: IpAddr,
    pub(super) per_second: f64,
}

/// The number of operations and of bytes in each namespace.
type NamespaceTotals = BTreeMap<Arc<str>, (u64, u64)>;

/// A copy of the counters at one time.
#[derive(Debug)]
struct CounterSample {
    at: Duration,
    reads: Distribution,
    writes: Distribution,
    flushes: Distribution,
    read: NamespaceTotals,
    written: NamespaceTotals,
    /// Number of times that the limit of tracked namespaces was reached.
    untracked: u64,
    /// The requests of each client since the previous sample. The other counts in a sample are cumulative.
    clients: Vec<(IpAddr, u64)>,
}

/// The samples of the sliding window, oldest first.
#[derive(Debug, Default)]
pub struct LoadWindow(VecDeque<CounterSample>);

impl LoadWindow {
    /// Samples `metrics` at the process uptime `at`, and returns the load in the window that ends there. `clients` has
    /// the requests that were answered for each address since the previous call.
    pub fn advance(
        &mut self,
        at: Duration,
        metrics: &Metrics,
        clients: BTreeMap<IpAddr, u64>,
    ) -> Load {
        metrics.collect_reads();
        if self.0.len() > INTERVALS {
            self.0.pop_front();
        }
        self.0.push_back(CounterSample {
            at,
            reads: metrics.read_latency.distribution(),
            writes: metrics.update_latency.distribution(),
            flushes: metrics.fsync.distribution(),
            read: totals(&metrics.namespaces.read),
            written: totals(&metrics.namespaces.written),
            untracked: metrics.limits.value(Limit::MetricLabels),
            clients: busiest(clients, SAMPLED_CLIENTS_MAX),
        });
        self.load().unwrap_or_default()
    }

    fn load(&self) -> Option<Load> {
        let (then, now) = (self.0.front()?, self.0.back()?);
        let window = now.at.checked_sub(then.at).filter(|time| !time.is_zero())?;
        let mut requests = BTreeMap::new();
        for (address, count) in self.0.iter().skip(1).flat_map(|sample| &sample.clients) {
            *requests.entry(*address).or_default() += count;
        }
        let client = |(address, count)| ClientLoad {
            address,
            per_second: rate(count, window),
        };
        let clients = busiest(requests, LISTED_MAX).into_iter().map(client);
        Some(Load {
            window_ms: ms(window),
            reads: latency(&now.reads.since(&then.reads), window),
            writes: latency(&now.writes.since(&then.writes), window),
            flushes: latency(&now.flushes.since(&then.flushes), window),
            paths: busiest_paths(
                &throughputs(&now.read, &then.read, window),
                &throughputs(&now.written, &then.written, window),
            ),
            has_untracked_paths: now.untracked > then.untracked,
            clients: clients.collect(),
        })
    }
}

fn totals(namespaces: &PerNamespace<Summary>) -> NamespaceTotals {
    let all = namespaces.all().into_iter();
    all.map(|(name, bytes)| (name, (bytes.count(), bytes.sum())))
        .collect()
}

/// Returns the count per second, with two decimal places.
fn rate(count: u64, window: Duration) -> f64 {
    (count as f64 / window.as_secs_f64() * 100.0).round() / 100.0
}

fn latency(observed: &Distribution, window: Duration) -> Latency {
    let quantile = |per_mille| (observed.count() > 0).then(|| observed.quantile(per_mille));
    Latency {
        per_second: rate(observed.count(), window),
        p50_ms: quantile(500),
        p99_ms: quantile(990),
    }
}

/// Returns up to `len_max` addresses with the highest counts, highest first, and none with a count of 0.
fn busiest(counts: BTreeMap<IpAddr, u64>, len_max: usize) -> Vec<(IpAddr, u64)> {
    let mut counts = Vec::from_iter(counts.into_iter().filter(|(_, count)| *count > 0));
    counts.sort_by_key(|(_, count)| Reverse(*count));
    counts.truncate(len_max);
    counts.shrink_to_fit();
    counts
}

/// Returns the throughput of each namespace that was used between the two samples.
fn throughputs<'a>(
    now: &'a NamespaceTotals,
    then: &NamespaceTotals,
    window: Duration,
) -> BTreeMap<&'a str, Throughput> {
    let used = now.iter().filter_map(|(name, &(count, bytes))| {
        let (old_count, old_bytes) = then.get(name).copied().unwrap_or_default();
        // A total falls if it was reset, or if its namespace was deleted and created again.
        let added = count
            .checked_sub(old_count)
            .zip(bytes.checked_sub(old_bytes));
        let (count, bytes) = added.unwrap_or((count, bytes));
        let throughput = Throughput {
            per_second: rate(count, window),
            bytes_per_second: rate(bytes, window),
        };
        (count > 0).then_some((name.as_ref(), throughput))
    });
    used.collect()
}

/// Ranks the paths by their largest share of the reads, writes, read bytes or written bytes. A ranking by one measure
/// would hide a few large writes behind many small reads.
fn busiest_paths(
    reads: &BTreeMap<&str, Throughput>,
    writes: &BTreeMap<&str, Throughput>,
) -> Vec<PathLoad> {
    let mut shares = BTreeMap::<&str, f64>::new();
    for all in [reads, writes] {
        let operations: f64 = all.values().map(|of| of.per_second).sum();
        let bytes: f64 = all.values().map(|of| of.bytes_per_second).sum();
        for (name, of) in all {
            let share = shares.entry(name).or_default();
            // If a total is 0, the share is 0/0, which is NaN. `f64::max` then returns its other argument.
            *share = share
                .max(of.per_second / operations)
                .max(of.bytes_per_second / bytes);
        }
    }
    let mut ranked = Vec::from_iter(shares);
    ranked.sort_by(|(_, one), (_, other)| other.total_cmp(one));
    let path = |(name, _): (&str, f64)| PathLoad {
        path: format!("/{name}"),
        reads: reads.get(name).copied().unwrap_or_default(),
        writes: writes.get(name).copied().unwrap_or_default(),
    };
    ranked.into_iter().take(LISTED_MAX).map(path).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use zk_core::PeerEvent;

    use super::*;

    /// A server whose clock advances by one interval for each sample.
    #[derive(Default)]
    struct Server {
        metrics: Metrics,
        window: LoadWindow,
        at: Duration,
    }

    impl Server {
        fn started() -> Self {
            let mut server = Self::default();
            assert_eq!(server.sample(&[])["windowMs"], 0);
            server
        }

        /// `clients` has the last byte of each address, and its requests.
        fn sample(&mut self, clients: &[(u8, u64)]) -> Value {
            self.at += LOAD_INTERVAL;
            let client = |&(last, count): &(u8, u64)| (IpAddr::from([192, 0, 2, last]), count);
            let clients = clients.iter().map(client).collect();
            json!(self.window.advance(self.at, &self.metrics, clients))
        }

        fn write(&self, namespace: &str, count: u64, bytes: u64) {
            let namespace = namespace.into();
            self.metrics.record_namespace_event(&PeerEvent::Wrote {
                namespace,
                bytes,
                count,
            });
        }
    }

    #[test]
    fn slow_writes_and_their_client_leave_the_report_after_one_window() {
        let mut server = Server::started();
        for ms in [2; 49].into_iter().chain([512]) {
            server.metrics.update_latency.observe(ms);
        }
        server.write("jobs", 50, 500);
        let load = server.sample(&[(1, 50), (2, 0)]);
        let idle = json!({"perSecond": 0.0, "p50Ms": null, "p99Ms": null});
        let expected = json!({
            "windowMs": 5000,
            "reads": idle,
            "writes": {"perSecond": 10.0, "p50Ms": 2, "p99Ms": 512},
            "flushes": idle,
            "paths": [{
                "path": "/jobs",
                "reads": {"perSecond": 0.0, "bytesPerSecond": 0.0},
                "writes": {"perSecond": 10.0, "bytesPerSecond": 100.0},
            }],
            "hasUntrackedPaths": false,
            "clients": [{"address": "192.0.2.1", "perSecond": 10.0}],
        });
        assert_eq!(load, expected);
        for _ in 1..INTERVALS {
            let load = server.sample(&[]);
            assert_eq!(load["writes"]["p99Ms"], 512);
            assert_eq!(load["clients"][0]["address"], "192.0.2.1");
        }
        let load = server.sample(&[]);
        assert_eq!(
            (&load["windowMs"], &load["writes"]),
            (&json!(30_000), &idle)
        );
        assert_eq!((&load["paths"], &load["clients"]), (&json!([]), &json!([])));
    }

    #[test]
    fn lists_are_bounded_and_a_few_large_writes_outrank_many_small_ones() {
        let mut server = Server::started();
        for n in 0..500 {
            server.write(&format!("small{n}"), 100, 1000);
        }
        server.write("large", 5, 5_000_000);
        let clients: Vec<_> = (1..=255).map(|n| (n, u64::from(n))).collect();
        let load = server.sample(&clients);
        for list in ["paths", "clients"] {
            assert_eq!(load[list].as_array().unwrap().len(), LISTED_MAX);
        }
        assert_eq!(load["paths"][0]["path"], "/large");
        assert_eq!(load["clients"][0]["address"], "192.0.2.255");
    }

    #[test]
    fn report_says_if_a_path_was_not_counted() {
        let mut server = Server::started();
        (0..=1000).for_each(|n| server.write(&format!("n{n}"), 1, 1));
        assert_eq!(server.sample(&[])["hasUntrackedPaths"], true);
    }

    #[test]
    fn after_a_reset_of_the_counters_only_later_requests_count() {
        let mut server = Server::default();
        (0..100).for_each(|_| server.metrics.update_latency.observe(9));
        server.write("jobs", 100, 1000);
        server.sample(&[]);
        server.metrics.reset_provider();
        (0..5).for_each(|_| server.metrics.update_latency.observe(3));
        server.write("jobs", 5, 50);
        let load = server.sample(&[]);
        assert_eq!(
            load["writes"],
            json!({"perSecond": 1.0, "p50Ms": 3, "p99Ms": 3})
        );
        assert_eq!(load["paths"][0]["writes"]["perSecond"], 1.0);
    }
}
