//! The metrics of the server process and their text formats.
//!
//! Names and meanings follow Apache ZooKeeper 3.9, so that existing dashboards and alerts keep working.
//! Quorate-specific metrics have the prefix `zk_`. One list of samples feeds both `/metrics` and `mntr`.

mod catalog;
mod family;
mod histogram;
mod inactive;
mod limits;
mod load;
mod members;
mod namespaces;
mod processors;
mod quantiles;
mod reads;
mod samples;
mod scrape;
mod space;
mod stages;
mod steps;
mod text;
mod values;

use std::net::IpAddr;
use std::sync::Arc;

use zk_core::{ElectionCause, HoldEndReason, PeerEvent};

pub use histogram::Histogram;
pub use inactive::{INACTIVE_METRICS, InactiveMetric};
pub use limits::Limit;
pub use load::{LOAD_INTERVAL, Load, LoadWindow};
pub use namespaces::NamespaceMetrics;
pub use processors::ProcessorMetrics;
pub use reads::AnsweredRead;
pub use reads::SharedReads;
pub use scrape::Scrape;
pub use space::watch as watch_space;
pub use stages::StageMetrics;
pub use steps::{StepTimes, StepTracker};
pub use text::{mntr_lines, prometheus_text, values};
pub use values::{Counter, Gauge, LabelValue, LabelledCounter, OutageTimer, SizeStats, Summary};

impl LabelValue for ElectionCause {
    const LABEL: &'static str = "cause";
    const ALL: &'static [Self] = &Self::ALL;

    fn name(self) -> &'static str {
        self.name()
    }
}

impl LabelValue for HoldEndReason {
    const LABEL: &'static str = "cause";
    const ALL: &'static [Self] = &Self::ALL;

    fn name(self) -> &'static str {
        self.name()
    }
}

/// Validity period of a TLS certificate, in seconds since the Unix epoch. Both gauges are 0 if there is no certificate.
#[derive(Debug, Default)]
pub struct CertificateValidity {
    /// Start of the certificate's validity period.
    pub not_before: Gauge,
    /// End of the certificate's validity period.
    pub not_after: Gauge,
}

/// Free and total space of a file system, in bytes. Both gauges are 0 if unknown.
#[derive(Debug, Default)]
pub struct DiskSpace {
    /// Bytes available to this process.
    pub free: Gauge,
    /// Total size of the file system, in bytes.
    pub size: Gauge,
}

/// Counters of written and lost audit log lines.
#[derive(Debug, Default)]
pub struct AuditCounters {
    /// Audit lines written.
    pub written: Counter,
    /// Audit lines lost because the queue was full or the file could not be written.
    pub lost: Counter,
}

/// Counters of exported and lost request traces.
#[derive(Debug, Default)]
pub struct TraceCounts {
    /// Sampled requests whose spans were created.
    pub created: Counter,
    /// Sampled requests whose traces were dropped because the queue was full.
    pub lost: Counter,
}

/// All counters, gauges, summaries and histograms of the server process.
#[derive(Debug, Default)]
pub struct Metrics {
    /// Frames received from clients.
    pub packets_received: Counter,
    /// Frames sent to clients.
    pub packets_sent: Counter,
    /// Bytes received from clients.
    pub bytes_received: Counter,
    /// Bytes sent to clients.
    pub response_bytes: Counter,
    /// Client connections rejected by a connection limit or by the connection throttle.
    pub connection_rejected: Counter,
    /// Connect requests received from clients.
    pub connection_request: Counter,
    /// Connect requests that resume an existing session.
    pub connection_revalidate: Counter,
    /// Clients that disconnected without closing their session.
    pub connection_drop: Counter,
    /// Connections closed because they sent no connect request within `nio.sessionlessCnxnTimeout`.
    pub sessionless_expired: Counter,
    /// Requests refused by `largeRequestMaxBytes`.
    pub large_requests_rejected: Counter,
    /// Requests that had to wait at the request throttle.
    pub request_throttle_wait_count: Counter,
    /// Time that requests waited at the request throttle, in ms.
    pub request_throttle_queue_time: Summary,
    /// Requests answered with the error `THROTTLEDOP`.
    pub throttled_ops: Counter,
    /// Requests that were already older than their session timeout when they passed the request throttle.
    pub stale_requests: Counter,
    /// Requests dropped at the request throttle because their client disconnected or they waited longer than the
    /// session timeout.
    pub stale_requests_dropped: Counter,
    /// Tokens missing from the connection throttle's bucket, sampled at each connect request.
    pub connection_token_deficit: Summary,
    /// Probability that the connection throttle drops a connection, in millionths.
    pub connection_drop_millionths: Gauge,
    /// Client connections closed because the client did not read its replies or finish its request.
    pub slow_clients_closed: Counter,
    /// Non-TLS client connections from a loopback address.
    pub plain_local: Counter,
    /// Non-TLS client connections from a remote address.
    pub plain_remote: Counter,
    /// Clients that sent this ensemble's name in `ensemble` authentication.
    pub ensemble_known: Counter,
    /// Clients that sent a different ensemble's name in `ensemble` authentication.
    pub ensemble_other: Counter,
    /// Skipped `ensemble` authentications: the client sent no name, or this ensemble has none configured.
    pub ensemble_unchecked: Counter,
    /// Plain HTTP connections to an admin port that also serves HTTPS.
    pub insecure_admin: Arc<Counter>,
    /// TLS handshakes refused because too many were already in progress.
    pub tls_handshake_exceeded: Counter,
    /// TLS handshakes that failed.
    pub unsuccessful_handshake: Counter,
    /// TLS handshakes started.
    pub tls_handshakes_begun: Counter,
    /// TLS handshakes finished, whether they succeeded or failed.
    pub tls_handshakes_ended: Counter,
    /// Clients rejected in the TLS handshake because their certificate was invalid or missing.
    pub tls_auth_failed: Counter,
    /// Plaintext connections refused on a TLS-only port.
    pub tls_plain_refused: Counter,
    /// Renewed TLS certificates that were loaded successfully.
    pub tls_reloads: Counter,
    /// Renewed TLS certificates that failed to load.
    pub tls_reload_failures: Counter,
    /// Runtime setting changes that were applied.
    pub settings_applied: Counter,
    /// Counters of written and lost audit log lines.
    pub audit: Arc<AuditCounters>,
    /// Counters of exported and lost request traces.
    pub traces: Arc<TraceCounts>,
    /// Runtime setting changes that were rejected.
    pub settings_refused: Counter,
    /// Number of times that this server entered the LOOKING state.
    pub looking: Counter,
    /// Completed leader elections, by cause.
    pub elections: LabelledCounter<ElectionCause>,
    /// Duration of leader elections.
    pub election_duration: Histogram,
    /// Total time that this server has spent without a leader.
    pub leaderless: OutageTimer,
    /// Total time that the core spent handling inputs under its exclusive lock, in ns.
    pub core_busy_ns: Counter,
    /// Successful leadership transfers from this server.
    pub transfers: Counter,
    /// Failed leadership transfers from this server.
    pub transfers_failed: Counter,
    /// Number of times that this server gave up its role because its disk was too slow.
    pub disk_step_downs: Counter,
    /// Client connections that were suspended (kept open without service) during a leader change and then resumed.
    pub held_connections: Counter,
    /// Requests that waited for a new leader, on connections that were kept open during a leader change.
    pub held_requests: Counter,
    /// Requests that were resubmitted to the new leader after a leader change.
    pub resubmitted_requests: Counter,
    /// Client connections that were kept open during a leader change but then closed instead of resumed, by cause.
    pub holds_ended: LabelledCounter<HoldEndReason>,
    /// Learners synchronized by DIFF or TRUNC.
    pub diff: Counter,
    /// Learners synchronized by SNAP.
    pub snap: Counter,
    /// Global sessions that expired.
    pub stale_sessions_expired: Counter,
    /// Sessions that expired, both global and local.
    pub sessions_expired: Counter,
    /// Transactions after which this server's tree digest differed from the leader's.
    pub digest_mismatches: Counter,
    /// Latency of client requests from receipt to reply, in ms.
    pub latency: Summary,
    /// Latency of read requests, in ms.
    pub read_latency: Summary,
    /// Latency of write requests, in ms.
    pub update_latency: Summary,
    /// Sizes of replies to clients, in bytes.
    pub response_sizes: SizeStats,
    /// Sizes of the transactions appended to the log, in bytes.
    pub proposal_sizes: SizeStats,
    /// Transaction log fsyncs that took longer than `fsync.warningthresholdms`.
    pub fsync_slow: Counter,
    /// Admin `snapshot` commands rejected by the rate limit.
    pub snapshot_rate_limited: Counter,
    /// Admin `restore` commands rejected by the rate limit.
    pub restore_rate_limited: Counter,
    /// Restore operations that failed.
    pub restore_errors: Counter,
    /// Duration of successful restore operations, in ms.
    pub restore_time: Summary,
    /// Admin `snapshot` commands that failed.
    pub snapshot_errors: Counter,
    /// Time to close a connection to another server, in ms.
    pub link_closing: Arc<Summary>,
    /// Duration of transaction log fsyncs, in ms.
    pub fsync: Summary,
    /// Number of disk operations that the storage thread takes from its queue at once.
    pub batch_size: Summary,
    /// Time to write a snapshot, in ms.
    pub snapshot: Summary,
    /// Duration of leader elections, in ms.
    pub election_time: Summary,
    /// Duration of transaction log fsyncs, as a Prometheus histogram.
    pub fsync_duration: Histogram,
    /// Leader only: time from the proposal of a transaction to its commit.
    pub commit_duration: Histogram,
    /// Time from the proposal of a transaction (by the leader's clock) until this server applied it.
    pub propagation_duration: Histogram,
    /// Number of times that each limit was reached.
    pub limits: Arc<LabelledCounter<Limit>>,
    /// Validity period of the client port's TLS certificate.
    pub client_certificate: CertificateValidity,
    /// Validity period of the TLS certificate for connections between servers.
    pub quorum_certificate: CertificateValidity,
    /// Free and total space of the file system that holds `dataDir`.
    pub data_space: DiskSpace,
    /// Free and total space of the file system that holds `dataLogDir`.
    pub log_space: DiskSpace,
    /// Size of the files that were set aside in both directories, in bytes.
    pub set_aside_bytes: Gauge,
    /// Time at which the last snapshot became durable, in seconds since the Unix epoch; 0 if there is none.
    pub snapshot_at: Gauge,
    /// Metrics per namespace, which is the first component of a znode path.
    pub namespaces: NamespaceMetrics,
    /// Apache's metrics for replication, synchronization, startup and watches.
    pub stages: StageMetrics,
    /// Equivalents of the metrics of Apache's request processors.
    pub processors: ProcessorMetrics,
    /// Per-thread counts of client reads answered while the core was locked in shared mode, not yet merged into the
    /// other metrics.
    pub shared_reads: SharedReads,
}

impl Metrics {
    /// Updates the per-namespace metrics for an event of the core. Returns false if the event concerns no namespace.
    pub fn record_namespace_event(&self, event: &PeerEvent) -> bool {
        if matches!(event, PeerEvent::NamespaceDeleted { .. }) {
            // Merge the per-thread read counts first; merging them later would recreate the deleted namespace's
            // metrics.
            self.collect_reads();
        }
        self.namespaces.record_event(event, &self.limits)
    }

    /// Counts a non-TLS client connection as local or remote.
    pub fn count_plain_connection(&self, from: IpAddr) {
        if from.is_loopback() {
            self.plain_local.inc();
        } else {
            self.plain_remote.inc();
        }
    }

    /// Resets the statistics that Apache keeps outside its metrics provider: packet counts, latency and sizes.
    pub fn reset_server(&self) {
        self.packets_received.reset();
        self.packets_sent.reset();
        self.latency.reset();
        self.response_sizes.reset();
        self.proposal_sizes.reset();
    }

    /// Resets all counters and summaries that the metrics provider exports.
    pub fn reset_provider(&self) {
        for sample in samples::process_samples(self) {
            sample.reset();
        }
    }
}

#[cfg(test)]
mod tests {
    use zk_wire::Zxid;

    use super::*;
    use family::Sample;

    /// Returns the value of the counter that is exported under the name `wanted`.
    fn counter(metrics: &Metrics, wanted: &str) -> u64 {
        let shown = samples::process_samples(metrics);
        let value = |sample: &Sample<'_>| {
            if let Sample::Counter(name, counter) = sample {
                (*name == wanted).then(|| counter.value())
            } else {
                None
            }
        };
        shown.iter().find_map(value).unwrap()
    }

    #[test]
    fn digest_mismatch_event_increments_counter() {
        let metrics = Metrics::default();
        let differs = PeerEvent::DigestMismatch {
            zxid: Zxid::from_u64(7),
            expected: 1,
            found: 2,
        };
        crate::events::record(&metrics, "/data".as_ref(), &differs);
        assert_eq!(counter(&metrics, "digest_mismatches_count"), 1);
    }

    #[test]
    fn plaintext_connections_are_counted_as_local_or_remote() {
        let metrics = Metrics::default();
        for from in ["127.0.0.1", "::1", "192.0.2.7"] {
            metrics.count_plain_connection(from.parse().unwrap());
        }
        let counts = [&metrics.plain_local, &metrics.plain_remote].map(Counter::value);
        assert_eq!(counts, [2, 1], "{}", "non_mtls_remote_conn_count");
    }
}
