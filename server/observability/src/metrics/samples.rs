//! Collects the exported samples. Names and meanings follow Apache ZooKeeper 3.9; Quorate-specific metrics have the
//! prefix `zk_`.

use zk_wire::election::ServerState;

use super::family::{Detail, Sample, gauge};
use super::inactive;
use super::values::format_millionths;
use super::{LabelValue, LabelledCounter, Metrics, Scrape, StageMetrics};

fn by_kind<'a, K: LabelValue>(name: &'static str, kinds: &'a LabelledCounter<K>) -> Sample<'a> {
    Sample::Counters(name, K::LABEL, kinds.iter().collect())
}

/// Names of the counters of client connections that were closed while waiting for a new leader: one per cause, in the
/// order of `HoldEndReason::ALL`.
const HOLDS_ENDED: [&str; zk_core::HoldEndReason::ALL.len()] = [
    "zk_holds_ended_time_total",
    "zk_holds_ended_requests_total",
    "zk_holds_ended_bytes_total",
    "zk_holds_ended_unknowable_total",
    "zk_holds_ended_session_gone_total",
    "zk_holds_ended_moved_total",
];

fn stage_samples(m: &StageMetrics) -> Vec<Sample<'_>> {
    use Detail::{Advanced, Basic};
    use Sample::{Counter, Summary};
    vec![
        Counter("proposal_count", &m.proposals),
        Counter("commit_count", &m.commits),
        Counter("learner_proposal_received_count", &m.learner_proposals),
        Counter("learner_commit_received_count", &m.learner_commits),
        Counter("revalidate_count", &m.revalidations),
        Counter("watch_bytes", &m.watch_bytes),
        Summary("proposal_latency", Advanced, Some(&m.proposal_latency)),
        Summary(
            "propagation_latency",
            Advanced,
            Some(&m.propagation_latency),
        ),
        Summary(
            "commit_propagation_latency",
            Advanced,
            Some(&m.commit_propagation_latency),
        ),
        Summary("quorum_ack_latency", Advanced, Some(&m.quorum_ack_latency)),
        Summary(
            "local_write_committed_time_ms",
            Advanced,
            Some(&m.local_write_committed),
        ),
        Summary(
            "server_write_committed_time_ms",
            Advanced,
            Some(&m.server_write_committed),
        ),
        Summary("unavailable_time", Basic, Some(&m.unavailable)),
        Summary(
            "leader_unavailable_time",
            Basic,
            Some(&m.leader_unavailable),
        ),
        Summary("follower_sync_time", Basic, Some(&m.follower_sync)),
        Summary("observer_sync_time", Basic, Some(&m.observer_sync)),
        Summary("inflight_snap_count", Basic, Some(&m.inflight_snap)),
        Summary("inflight_diff_count", Basic, Some(&m.inflight_diff)),
        Summary("sync_processor_queue_size", Basic, Some(&m.log_queue)),
        Summary("prep_processor_queue_size", Basic, Some(&m.core_queue)),
        Summary("startup_snap_load_time", Basic, Some(&m.startup_snapshot)),
        Summary("startup_txns_load_time", Basic, Some(&m.startup_log)),
        Summary("startup_txns_loaded", Basic, Some(&m.startup_txns)),
        Summary("dbinittime", Basic, Some(&m.startup)),
        Summary("node_created_watch_count", Basic, Some(&m.node_created)),
        Summary("node_deleted_watch_count", Basic, Some(&m.node_deleted)),
        Summary("node_changed_watch_count", Basic, Some(&m.node_changed)),
        Summary("node_children_watch_count", Basic, Some(&m.node_children)),
    ]
}

fn quorate_samples(m: &Metrics) -> Vec<Sample<'_>> {
    use Sample::{Counter, Histogram};
    let mut out = vec![
        Counter("zk_tls_plain_refused_total", &m.tls_plain_refused),
        Counter("zk_tls_reloads_total", &m.tls_reloads),
        Counter("zk_tls_reload_failures_total", &m.tls_reload_failures),
        Counter("zk_settings_applied_total", &m.settings_applied),
        Counter("zk_settings_refused_total", &m.settings_refused),
        Counter("zk_audit_lines_total", &m.audit.written),
        Counter("zk_audit_lines_lost_total", &m.audit.lost),
        Counter("zk_traced_requests_total", &m.traces.created),
        Counter("zk_traced_requests_lost_total", &m.traces.lost),
        Counter("zk_slow_clients_closed_total", &m.slow_clients_closed),
        by_kind("zk_elections_total", &m.elections),
        by_kind("zk_limit_reached_total", &m.limits),
        Counter("zk_sessions_expired_total", &m.sessions_expired),
        Histogram(
            "zk_election_duration_seconds",
            m.election_duration.buckets(),
        ),
        Histogram("zk_fsync_duration_seconds", m.fsync_duration.buckets()),
        Histogram("zk_commit_duration_seconds", m.commit_duration.buckets()),
        Histogram(
            "zk_propagation_duration_seconds",
            m.propagation_duration.buckets(),
        ),
        Histogram("zk_read_duration_seconds", m.read_latency.buckets()),
        Histogram("zk_write_duration_seconds", m.update_latency.buckets()),
        Counter("zk_leadership_transfers_total", &m.transfers),
        Counter("zk_leadership_transfers_failed_total", &m.transfers_failed),
        Counter("zk_held_connections_total", &m.held_connections),
        Counter("zk_held_requests_total", &m.held_requests),
        Counter("zk_resubmitted_requests_total", &m.resubmitted_requests),
        Counter("zk_fsync_threshold_exceeded_total", &m.fsync_slow),
        Counter("zk_disk_step_downs_total", &m.disk_step_downs),
    ];
    let ends = HOLDS_ENDED.into_iter().zip(m.holds_ended.iter());
    out.extend(ends.map(|(name, (_, counter))| Counter(name, counter)));
    out
}

fn disk_samples(m: &Metrics) -> [Sample<'_>; 9] {
    use Detail::{Advanced, Basic};
    use Sample::{Counter, Summary};
    [
        Summary("fsynctime", Basic, Some(&m.fsync)),
        Summary(
            "sync_processor_queue_flush_time_ms",
            Advanced,
            Some(&m.fsync),
        ),
        Summary("sync_processor_batch_size", Basic, Some(&m.batch_size)),
        Summary("snapshottime", Basic, Some(&m.snapshot)),
        Counter("snapshot_error_count", &m.snapshot_errors),
        Counter("snapshot_rate_limited_count", &m.snapshot_rate_limited),
        Summary("restore_time", Basic, Some(&m.restore_time)),
        Counter("restore_error_count", &m.restore_errors),
        Counter("restore_rate_limited_count", &m.restore_rate_limited),
    ]
}

/// Returns the samples that the process exports in every role, whether or not it is serving.
pub(super) fn process_samples(m: &Metrics) -> Vec<Sample<'_>> {
    use Detail::{Advanced, Basic};
    use Sample::{Counter, Summary};
    let mut out = vec![
        Counter("bytes_received_count", &m.bytes_received),
        Counter("response_bytes", &m.response_bytes),
        Counter("connection_rejected", &m.connection_rejected),
        Counter("connection_request_count", &m.connection_request),
        Counter("connection_revalidate_count", &m.connection_revalidate),
        Counter("connection_drop_count", &m.connection_drop),
        Counter("sessionless_connections_expired", &m.sessionless_expired),
        gauge(
            "outstanding_tls_handshake",
            m.tls_handshakes_begun
                .value()
                .saturating_sub(m.tls_handshakes_ended.value()),
        ),
        Counter("tls_handshake_exceeded", &m.tls_handshake_exceeded),
        Counter("unsuccessful_handshake", &m.unsuccessful_handshake),
        Counter("looking_count", &m.looking),
        Counter("diff_count", &m.diff),
        Counter("snap_count", &m.snap),
        Counter("stale_sessions_expired", &m.stale_sessions_expired),
        Counter("digest_mismatches_count", &m.digest_mismatches),
        Counter("large_requests_rejected", &m.large_requests_rejected),
        Counter(
            "request_throttle_wait_count",
            &m.request_throttle_wait_count,
        ),
        Counter("throttled_ops", &m.throttled_ops),
        Counter("stale_requests", &m.stale_requests),
        Counter("stale_requests_dropped", &m.stale_requests_dropped),
        Summary(
            "request_throttle_queue_time_ms",
            Advanced,
            Some(&m.request_throttle_queue_time),
        ),
        Summary(
            "connection_token_deficit",
            Basic,
            Some(&m.connection_token_deficit),
        ),
        Counter("ensemble_auth_success", &m.ensemble_known),
        Counter("ensemble_auth_fail", &m.ensemble_other),
        Counter("ensemble_auth_skip", &m.ensemble_unchecked),
        Counter("insecure_admin_count", &m.insecure_admin),
        Summary("socket_closing_time", Basic, Some(&*m.link_closing)),
        Summary("election_time", Basic, Some(&m.election_time)),
        Summary("readlatency", Advanced, Some(&m.read_latency)),
        Summary("updatelatency", Advanced, Some(&m.update_latency)),
    ];
    out.extend([
        Sample::SummarySet("read_per_namespace", m.namespaces.read.all()),
        Sample::SummarySet("write_per_namespace", m.namespaces.written.all()),
        Sample::CounterSet(
            "quota_exceeded_error_per_namespace",
            m.namespaces.over_quota.all(),
        ),
    ]);
    out.extend(disk_samples(m));
    out.extend(quorate_samples(m));
    out.extend(stage_samples(&m.stages));
    out.extend(m.processors.samples());
    out.extend(inactive::INACTIVE_METRICS.iter().map(|idle| idle.sample()));
    out
}

/// Returns the gauges that exist only while the server is serving. As in Apache, they are absent otherwise, and alerts
/// rely on that: `absent(leader_uptime)` means that there is no leader.
pub(super) fn serving_samples(scrape: &Scrape<'_>) -> Vec<Sample<'static>> {
    let published = &scrape.published;
    let s = &published.status;
    if !(s.serving || s.read_only) {
        return Vec::new();
    }
    let m = scrape.metrics;
    let [last, min, max] = m.response_sizes.values();
    let [open_files, max_files] = file_descriptors();
    let mut out = vec![
        Sample::Text("avg_latency", m.latency.mean_text()),
        gauge("min_latency", m.latency.min()),
        gauge("max_latency", m.latency.max()),
        gauge("packets_received", m.packets_received.value()),
        gauge("packets_sent", m.packets_sent.value()),
        gauge("znode_count", s.nodes),
        gauge("watch_count", s.watches),
        gauge("ephemerals_count", s.ephemerals),
        gauge("approximate_data_size", s.approximate_data_bytes),
        gauge("outstanding_requests", s.outstanding),
        gauge("global_sessions", s.sessions),
        gauge("local_sessions", s.local_sessions),
        gauge("num_alive_connections", scrape.connections),
        gauge("uptime", published.role_ms),
        gauge("open_file_descriptor_count", open_files),
        gauge("max_file_descriptor_count", max_files),
        Sample::Gauge("last_client_response_size", last),
        Sample::Gauge("min_client_response_size", min),
        Sample::Gauge("max_client_response_size", max),
        gauge("auth_failed_count", m.tls_auth_failed.value()),
        gauge("non_mtls_local_conn_count", m.plain_local.value()),
        gauge("non_mtls_remote_conn_count", m.plain_remote.value()),
        Sample::Text(
            "connection_drop_probability",
            format_millionths(m.connection_drop_millionths.value()),
        ),
    ];
    let quotas = |name, figure| Sample::GaugeSet(name, m.namespaces.quotas(figure));
    out.extend([
        quotas("quota_count_limit_per_namespace", |q| q.count_limit),
        quotas("quota_count_usage_per_namespace", |q| q.count_used),
        quotas("quota_bytes_limit_per_namespace", |q| q.bytes_limit),
        quotas("quota_bytes_usage_per_namespace", |q| q.bytes_used),
    ]);
    if !s.standalone {
        let observers = s.learners.iter().filter(|l| l.synced && l.observer);
        out.push(gauge("synced_observers", observers.count() as u64));
        out.push(gauge("quorum_size", published.voters()));
    }
    if s.state == ServerState::Leading && !s.standalone {
        out.extend(leader_samples(scrape));
    }
    out
}

fn leader_samples(scrape: &Scrape<'_>) -> Vec<Sample<'static>> {
    let published = &scrape.published;
    let s = &published.status;
    let followers = || s.learners.iter().filter(|l| l.synced && !l.observer);
    let [last, min, max] = scrape.metrics.proposal_sizes.values();
    vec![
        gauge("leader_uptime", published.role_ms),
        gauge("learners", s.learners.len() as u64),
        gauge("synced_followers", followers().count() as u64),
        gauge(
            "synced_non_voting_followers",
            followers().filter(|l| !l.voter).count() as u64,
        ),
        gauge("pending_syncs", s.pending_syncs),
        Sample::Gauge("last_proposal_size", last),
        Sample::Gauge("min_proposal_size", min),
        Sample::Gauge("max_proposal_size", max),
    ]
}

/// Returns the number of open file descriptors of this process and their soft limit, or 0 where unknown.
fn file_descriptors() -> [u64; 2] {
    let open = std::fs::read_dir("/proc/self/fd").map_or(0, |entries| entries.count() as u64);
    let limits = std::fs::read_to_string("/proc/self/limits").unwrap_or_default();
    let line = limits
        .lines()
        .find_map(|l| l.strip_prefix("Max open files"));
    let soft = line.and_then(|rest| rest.split_whitespace().next());
    [open, soft.and_then(|n| n.parse().ok()).unwrap_or(0)]
}
