//! Apache metrics that never change in Quorate, because the mechanism that they measure does not exist.
//!
//! They are exported without observations, as by an idle Java server, so that dashboards and alerts that refer to them
//! still find them. Source: `ServerMetrics` of Apache ZooKeeper 3.9.5 and its callers.

use super::family::{Detail, Sample};

/// The metric type under which an inactive metric is exported.
#[derive(Debug, Clone, Copy)]
enum Shape {
    Counter,
    Summary(Detail),
}

/// An Apache metric that is exported only for compatibility and never changes.
#[derive(Debug)]
pub struct InactiveMetric {
    /// The metric's name in Apache ZooKeeper.
    pub name: &'static str,
    shape: Shape,
    /// The reason why this metric never changes in Quorate.
    pub reason: &'static str,
}

impl InactiveMetric {
    pub(super) fn sample(&self) -> Sample<'static> {
        match self.shape {
            Shape::Counter => Sample::Zero(self.name),
            Shape::Summary(detail) => Sample::Summary(self.name, detail, None),
        }
    }
}

const fn inactive(shape: Shape, name: &'static str, why: &'static str) -> InactiveMetric {
    InactiveMetric {
        name,
        shape,
        reason: why,
    }
}

const COUNTER: Shape = Shape::Counter;
const BASIC: Shape = Shape::Summary(Detail::Basic);
const ADVANCED: Shape = Shape::Summary(Detail::Advanced);

const WATCHES: &str = "a connection's watches are removed with the connection";
const CACHES: &str = "replies are not cached";
const FORWARDED: &str = "requests of learners do not wait in a queue of the leader's own clients";
const POOL: &str = "there is no thread pool to wait for";

/// All Apache metrics that never change in Quorate. A test checks that docs/reference/metrics.md has the same list.
#[rustfmt::skip]
pub const INACTIVE_METRICS: &[InactiveMetric] = &[
    inactive(COUNTER, "add_dead_watcher_stall_time", WATCHES),
    inactive(COUNTER, "cnxn_closed_without_zk_server_running", "a connection is accepted before the server checks whether there is a leader"),
    inactive(BASIC, "concurrent_request_processing_in_commit_processor", POOL),
    inactive(ADVANCED, "dead_watchers_cleaner_latency", WATCHES),
    inactive(COUNTER, "dead_watchers_cleared", WATCHES),
    inactive(COUNTER, "dead_watchers_queued", WATCHES),
    inactive(ADVANCED, "jvm_pause_time_ms", "there is no Java virtual machine"),
    inactive(BASIC, "netty_queued_buffer_capacity", "Netty is not used"),
    inactive(ADVANCED, "om_proposal_process_time_ms", "an observer master sends its observers commits only"),
    inactive(COUNTER, "quit_leading_due_to_disloyal_voter", "`initLimit` limits the wait for voters"),
    inactive(COUNTER, "requests_not_forwarded_to_commit_processor", FORWARDED),
    inactive(COUNTER, "response_packet_cache_hits", CACHES),
    inactive(COUNTER, "response_packet_cache_misses", CACHES),
    inactive(COUNTER, "response_packet_get_children_cache_hits", CACHES),
    inactive(COUNTER, "response_packet_get_children_cache_misses", CACHES),
    inactive(COUNTER, "skip_learner_request_to_next_processor_count", FORWARDED),
    inactive(BASIC, "time_waiting_empty_pool_in_commit_processor_read_ms", POOL),
    inactive(COUNTER, "unrecoverable_error_count", "a server with such an error stops at once"),
];

#[cfg(test)]
mod tests {
    use super::*;

    /// The documentation page that lists the inactive metrics.
    const PAGE: &str = include_str!("../../../../docs/reference/metrics.md");

    #[test]
    fn docs_table_matches_inactive_metrics() {
        let (_, part) = PAGE.split_once("## Metrics without meaning").unwrap();
        let part = part.split("\n## ").next().unwrap_or_default();
        let rows = part.lines().filter(|line| line.starts_with("| `"));
        let row = |idle: &InactiveMetric| format!("| `{}` | {} |", idle.name, idle.reason);
        let expected: Vec<String> = INACTIVE_METRICS.iter().map(row).collect();
        assert_eq!(rows.collect::<Vec<_>>(), expected);
    }

    /// The metric names that Quorate's alert rules and dashboards may query.
    const QUERIED_METRICS: &str = include_str!("../../../../e2e/monitoring/metrics.txt");

    #[test]
    fn rules_and_dashboards_query_no_inactive_metric() {
        let asked: Vec<&str> = QUERIED_METRICS.split_whitespace().collect();
        assert!(asked.contains(&"digest_mismatches_count"));
        for idle in INACTIVE_METRICS {
            assert!(!asked.contains(&idle.name), "{}", idle.name);
        }
    }
}
