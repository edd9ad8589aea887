//! The catalog of Quorate-specific (`zk_`) metrics, with the help texts used in HELP lines and in
//! docs/reference/metrics.md.

/// The Prometheus metric type, as written in TYPE lines.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum MetricType {
    Counter,
    Gauge,
    Histogram,
}

impl MetricType {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Counter => "counter",
            Self::Gauge => "gauge",
            Self::Histogram => "histogram",
        }
    }
}

/// Name, type, labels, unit and help text of a Quorate-specific metric.
#[derive(Debug)]
pub(super) struct MetricInfo {
    pub(super) name: &'static str,
    pub(super) kind: MetricType,
    pub(super) labels: &'static [&'static str],
    /// The unit of the metric; empty for a dimensionless number.
    pub(super) unit: &'static str,
    pub(super) help: &'static str,
}

const fn metric(
    kind: MetricType,
    name: &'static str,
    labels: &'static [&'static str],
    unit: &'static str,
    help: &'static str,
) -> MetricInfo {
    MetricInfo {
        name,
        kind,
        labels,
        unit,
        help,
    }
}

/// Looks up a Quorate-specific metric by name. Returns `None` for Apache's metrics.
pub(super) fn find(name: &str) -> Option<&'static MetricInfo> {
    CATALOG.iter().find(|own| own.name == name)
}

use MetricType::{Counter, Gauge, Histogram};

/// All Quorate-specific metrics. A test checks that docs/reference/metrics.md has the same list.
#[rustfmt::skip]
pub(super) const CATALOG: &[MetricInfo] = &[
    metric(Gauge, "zk_role", &["role"], "", "1 for the role of this member: leader, follower, observer, looking, or standalone"),
    metric(Gauge, "zk_member_info", &["member", "version", "ensemble_id"], "", "Always 1; the labels identify this member"),
    metric(Gauge, "zk_serving", &[], "", "1 while clients are served"),
    metric(Gauge, "zk_blocked", &["reason"], "", "1 while this member stays out of service to protect data, for the reason conflict, missing-witness, split-history, duplicate-id, yielded or awaiting-site"),
    metric(Gauge, "zk_epoch", &[], "", "currentEpoch"),
    metric(Gauge, "zk_zxid_logged", &[], "", "Last transaction written to the log"),
    metric(Gauge, "zk_zxid_committed", &[], "", "Last transaction known to be committed"),
    metric(Gauge, "zk_zxid_applied", &[], "", "Last transaction applied to the tree"),
    metric(Gauge, "zk_config_version", &[], "", "Version of the config in force; absent on a standalone server"),
    metric(Gauge, "zk_config_voters", &[], "", "Voters of the config in force; absent on a standalone server"),
    metric(Gauge, "zk_synced_voters", &[], "", "Leader: voters in sync with the leader, itself included"),
    metric(Gauge, "zk_member_synced", &["member", "role"], "", "Leader: 1 if this learner (voter or observer) is in sync, else 0"),
    metric(Gauge, "zk_member_lag_txns", &["member", "role"], "", "Leader: transactions that this learner has not confirmed yet"),
    metric(Gauge, "zk_member_lag_seconds", &["member", "role"], "seconds", "Leader: age of the oldest transaction that this learner has not confirmed yet, 0 if there is none"),
    metric(Gauge, "zk_proposals_outstanding", &[], "", "Leader: proposals that are not committed yet"),
    metric(Counter, "zk_elections_total", &["cause"], "", "Elections and leadership transfers in which this member took part, by cause: start, leader_lost, quorum_lost, hand_over (leadership transfer), roll_over (new epoch because the zxids ran out), reconfig"),
    metric(Histogram, "zk_election_duration_seconds", &[], "seconds", "Time that this member looked for a leader, for each election"),
    metric(Counter, "zk_leaderless_seconds_total", &[], "seconds", "Time that this member was without a leader; it grows during an election"),
    metric(Counter, "zk_core_busy_seconds_total", &[], "seconds", "Time spent on requests that only one thread at a time can handle; near one second per second, more processors do not help"),
    metric(Counter, "zk_leadership_transfers_total", &[], "", "Leadership transfers from this member to another"),
    metric(Counter, "zk_leadership_transfers_failed_total", &[], "", "Leadership transfers from this member that failed"),
    metric(Counter, "zk_held_connections_total", &[], "", "Client connections that were suspended during a leader change and resumed"),
    metric(Counter, "zk_held_requests_total", &[], "", "Requests that waited on suspended connections during a leader change"),
    metric(Counter, "zk_resubmitted_requests_total", &[], "", "Requests that were sent again to the next leader"),
    metric(Counter, "zk_holds_ended_time_total", &[], "", "Suspended connections closed because there was no leader for too long"),
    metric(Counter, "zk_holds_ended_requests_total", &[], "", "Suspended connections closed because of too many requests"),
    metric(Counter, "zk_holds_ended_bytes_total", &[], "", "Suspended connections closed because of too many bytes of requests"),
    metric(Counter, "zk_holds_ended_unknowable_total", &[], "", "Suspended connections closed because it is unknown whether a request was carried out"),
    metric(Counter, "zk_holds_ended_session_gone_total", &[], "", "Suspended connections closed because the next leader does not know the session"),
    metric(Counter, "zk_holds_ended_moved_total", &[], "", "Suspended connections closed because their session may have moved to another server"),
    metric(Histogram, "zk_fsync_duration_seconds", &[], "seconds", "Time to flush the transaction log to disk"),
    metric(Counter, "zk_fsync_threshold_exceeded_total", &[], "", "Flushes that took longer than fsync.warningthresholdms"),
    metric(Gauge, "zk_disk_wait_seconds", &[], "seconds", "Time for which the disk has had work and completed none; 0 while it is idle"),
    metric(Gauge, "zk_disk_backlog_bytes", &[], "bytes", "Memory of the transactions that wait for the disk"),
    metric(Counter, "zk_disk_step_downs_total", &[], "", "Times that this member gave up the leadership, or left its leader, because its disk was too slow"),
    metric(Histogram, "zk_commit_duration_seconds", &[], "seconds", "Leader: from the proposal of a transaction to its commit"),
    metric(Histogram, "zk_propagation_duration_seconds", &[], "seconds", "Time from the proposal of a transaction, by the leader's clock, until this member applied it"),
    metric(Gauge, "zk_snapshot_last_success_timestamp_seconds", &[], "seconds since 1970", "When the last snapshot was written; absent while there is none"),
    metric(Gauge, "zk_snapshot_txns_since_last", &[], "", "Transactions since the last snapshot was started, or since this process started"),
    metric(Gauge, "zk_committed_log_txns", &[], "", "Transactions in memory for servers that reconnect"),
    metric(Gauge, "zk_disk_free_bytes", &["dir"], "bytes", "Space available to this process in the file systems of dataDir (data) and dataLogDir (log)"),
    metric(Gauge, "zk_disk_size_bytes", &["dir"], "bytes", "Size of these file systems"),
    metric(Gauge, "zk_set_aside_bytes", &[], "bytes", "Size of the snapshots and logs that this member has set aside"),
    metric(Gauge, "zk_capacity_used_bytes", &["resource"], "bytes", "Size of the data in memory (memory) and as a snapshot (disk)"),
    metric(Gauge, "zk_capacity_limit_bytes", &["resource"], "bytes", "Size of the data that this member has room for. Absent with quorate.enforceCapacity=false"),
    metric(Gauge, "zk_capacity_exhausted", &["resource"], "", "1 on a leader that refuses writes that grow the data, because no quorum has enough of this resource"),
    metric(Gauge, "zk_capacity_log_full", &[], "", "1 if the space for the log is down to its reserve, and no purge can free any"),
    metric(Gauge, "zk_memory_resident_bytes", &[], "bytes", "Resident memory of the process"),
    metric(Gauge, "zk_memory_limit_bytes", &[], "bytes", "Memory limit of the process's cgroup, or else the memory of the machine"),
    metric(Histogram, "zk_read_duration_seconds", &[], "seconds", "Time to answer a request of this member's clients that is not logged, including pings. Rounded down to milliseconds"),
    metric(Histogram, "zk_write_duration_seconds", &[], "seconds", "Time to answer a write of this member's clients. Rounded down to milliseconds"),
    metric(Gauge, "zk_client_requests_per_second", &["client"], "", "Requests answered for each of the ten busiest IP addresses, over 30 seconds. Only on the admin port, and absent with quorate.page.login=required"),
    metric(Gauge, "zk_sessions", &[], "", "Sessions known to this member: global ones and its own local ones"),
    metric(Counter, "zk_sessions_expired_total", &[], "", "Sessions that expired: on the leader global ones, on each member its own local ones"),
    metric(Counter, "zk_limit_reached_total", &["limit"], "", "Times that a limit was reached: see below"),
    metric(Gauge, "zk_outstanding_requests_limit", &[], "", "Requests of clients that this member accepts at once: its share of globalOutstandingLimit"),
    metric(Counter, "zk_settings_applied_total", &[], "", "Setting changes applied without a restart"),
    metric(Counter, "zk_settings_refused_total", &[], "", "Setting changes refused"),
    metric(Counter, "zk_audit_lines_total", &[], "", "Lines written to the audit log"),
    metric(Counter, "zk_audit_lines_lost_total", &[], "", "Lines of the audit log that were lost because its queue was full or its file could not be written"),
    metric(Counter, "zk_traced_requests_total", &[], "", "Requests whose traces were sent"),
    metric(Counter, "zk_traced_requests_lost_total", &[], "", "Requests whose traces were lost because the queue was full"),
    metric(Counter, "zk_slow_clients_closed_total", &[], "", "Client connections closed because the client did not read its replies or finish its request"),
    metric(Gauge, "zk_tls_certificate_not_before_seconds", &["listener"], "seconds since 1970", "Start of the period in which the certificate in use for clients (client) or other servers (quorum) and its CAs are valid"),
    metric(Gauge, "zk_tls_certificate_not_after_seconds", &["listener"], "seconds since 1970", "End of that period"),
    metric(Counter, "zk_tls_reloads_total", &[], "", "Renewed certificates put into use"),
    metric(Counter, "zk_tls_reload_failures_total", &[], "", "Renewed certificates that could not be used"),
    metric(Counter, "zk_tls_plain_refused_total", &[], "", "Connections without TLS refused by ports that require TLS"),
];

#[cfg(test)]
mod tests {
    use super::*;

    /// The documentation page that lists the Quorate-specific metrics.
    const PAGE: &str = include_str!("../../../../docs/reference/metrics.md");

    #[test]
    fn docs_table_matches_metric_catalog() {
        let row = |own: &MetricInfo| {
            let labels = own.labels.iter().map(|label| format!("`{label}`"));
            let labels: Vec<String> = labels.collect();
            format!(
                "| `{}` | {} | {} | {} | {} |",
                own.name,
                own.kind.name(),
                labels.join(", "),
                own.unit,
                own.help
            )
        };
        let expected: Vec<String> = CATALOG.iter().map(row).collect();
        let rows = PAGE.lines().filter(|line| line.starts_with("| `zk_"));
        assert_eq!(rows.collect::<Vec<_>>(), expected);
    }

    #[test]
    fn counter_names_end_in_total_and_duration_names_contain_seconds() {
        for own in CATALOG {
            let is_total = own.name.ends_with("_total");
            assert_eq!(is_total, own.kind == MetricType::Counter, "{}", own.name);
            if own.unit.starts_with("seconds") {
                assert!(own.name.contains("_seconds"), "{}", own.name);
            }
        }
    }
}
