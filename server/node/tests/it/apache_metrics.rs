//! Tests that each Apache-compatible metric changes when the event that it counts occurs, unless it is listed as not
//! applicable to Quorate.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use bytes::Bytes;
use quorate_observability::metrics::INACTIVE_METRICS;
use quorate_testkit::peers::Connection;
use quorate_testkit::peers::config::Ports;
use quorate_testkit::peers::config::{self, Role};
use rustix::process::Signal;
use zk_wire::client::Request;

use crate::ensemble::{configs, leader_of, start_all};
use crate::metrics::MetricsScrape;
use crate::process::{Server, TIMEOUT, ask, free_ports, metric, wait_for, word};

/// Metrics that change under a normal workload with server restarts.
const UNDER_WORKLOAD: &[&str] = &[
    "approximate_data_size",
    "avg_latency",
    "bytes_received_count",
    "close_session_prep_time",
    "commit_commit_proc_req_queued",
    "commit_count",
    "commit_process_time",
    "commit_propagation_latency",
    "connection_request_count",
    "connection_revalidate_count",
    "dbinittime",
    "diff_count",
    "election_time",
    "ephemerals_count",
    "follower_sync_time",
    "fsynctime",
    "global_sessions",
    "inflight_diff_count",
    "inflight_snap_count",
    "last_client_response_size",
    "last_proposal_size",
    "leader_unavailable_time",
    "leader_uptime",
    "learner_commit_received_count",
    "learner_proposal_received_count",
    "learner_request_processor_queue_size",
    "learners",
    "local_sessions",
    "local_write_committed_time_ms",
    "looking_count",
    "max_client_response_size",
    "max_file_descriptor_count",
    "max_proposal_size",
    "min_client_response_size",
    "min_proposal_size",
    "node_changed_watch_count",
    "node_children_watch_count",
    "node_created_watch_count",
    "node_deleted_watch_count",
    "non_mtls_local_conn_count",
    "num_alive_connections",
    "observer_sync_time",
    "om_commit_process_time_ms",
    "open_file_descriptor_count",
    "outstanding_changes_queued",
    "outstanding_changes_removed",
    "packets_received",
    "packets_sent",
    "pending_session_queue_size",
    "prep_process_time",
    "prep_processor_queue_size",
    "prep_processor_queue_time_ms",
    "prep_processor_request_queued",
    "propagation_latency",
    "proposal_ack_creation_latency",
    "proposal_count",
    "proposal_latency",
    "proposal_process_time",
    "quorum_ack_latency",
    "quorum_size",
    "quota_bytes_limit_per_namespace",
    "quota_bytes_usage_per_namespace",
    "quota_count_limit_per_namespace",
    "quota_count_usage_per_namespace",
    "quota_exceeded_error_per_namespace",
    "read_commit_proc_issued",
    "read_commit_proc_req_queued",
    "read_commitproc_time_ms",
    "read_final_proc_time_ms",
    "read_per_namespace",
    "readlatency",
    "reads_after_write_in_session_queue",
    "reads_issued_from_session_queue",
    "request_commit_queued",
    "requests_in_session_queue",
    "response_bytes",
    "revalidate_count",
    "server_write_committed_time_ms",
    "session_queues_drained",
    "snap_count",
    "snapshottime",
    "socket_closing_time",
    "startup_snap_load_time",
    "startup_txns_load_time",
    "startup_txns_loaded",
    "sync_process_time",
    "sync_processor_batch_size",
    "sync_processor_queue_and_flush_time_ms",
    "sync_processor_queue_flush_time_ms",
    "sync_processor_queue_size",
    "sync_processor_queue_time_ms",
    "sync_processor_request_queued",
    "synced_followers",
    "synced_non_voting_followers",
    "synced_observers",
    "unavailable_time",
    "updatelatency",
    "uptime",
    "watch_bytes",
    "watch_count",
    "write_batch_time_in_commit_processor",
    "write_commit_proc_issued",
    "write_commit_proc_req_queued",
    "write_commitproc_time_ms",
    "write_final_proc_time_ms",
    "write_per_namespace",
    "znode_count",
];

/// Metrics that change while the followers are paused and the leader's requests stall.
const WITH_PAUSED_FOLLOWERS: &[&str] = &[
    "max_latency",
    "min_latency",
    "outstanding_requests",
    "pending_syncs",
];

/// Metrics that the clients of a standalone server change.
const STANDALONE: &[&str] = &[
    "connection_drop_count",
    "connection_drop_probability",
    "connection_token_deficit",
    "ensemble_auth_fail",
    "ensemble_auth_skip",
    "ensemble_auth_success",
    "snapshot_rate_limited_count",
    "stale_sessions_expired",
];

/// Metrics that change when requests wait for longer than their session timeout.
const STALE: &[&str] = &[
    "request_throttle_queue_time_ms",
    "stale_replies",
    "stale_requests",
    "stale_requests_dropped",
];

/// Metrics that other tests cover, as `(metric, file, test function)`.
const ELSEWHERE: &[(&str, &str, &str)] = &[
    (
        "restore_error_count",
        "tests/it/restores.rs",
        "snapshot_upload_that_is_corrupt_or_has_oversized_znode_gets_400_and_changes_nothing",
    ),
    (
        "restore_rate_limited_count",
        "tests/it/restores.rs",
        "an_uploaded_snapshot_replaces_the_tree_and_survives_a_restart",
    ),
    (
        "restore_time",
        "tests/it/restores.rs",
        "an_uploaded_snapshot_replaces_the_tree_and_survives_a_restart",
    ),
    (
        "auth_failed_count",
        "tests/it/tls.rs",
        "rejected_handshakes_are_logged_with_client_address_and_reason",
    ),
    (
        "connection_rejected",
        "tests/it/limits.rs",
        "connections_over_per_address_or_total_limit_are_rejected",
    ),
    (
        "digest_mismatches_count",
        "../observability/src/metrics.rs",
        "digest_mismatch_event_increments_counter",
    ),
    (
        "insecure_admin_count",
        "tests/it/https.rs",
        "unified_admin_port_serves_http_and_https",
    ),
    (
        "large_requests_rejected",
        "tests/it/limits.rs",
        "request_over_large_request_byte_budget_is_rejected",
    ),
    (
        "non_mtls_remote_conn_count",
        "../observability/src/metrics.rs",
        "plaintext_connections_are_counted_as_local_or_remote",
    ),
    (
        "outstanding_tls_handshake",
        "tests/it/tls.rs",
        "tls_handshake_over_concurrency_limit_is_rejected_and_stalled_one_times_out",
    ),
    (
        "request_throttle_wait_count",
        "tests/it/limits.rs",
        "requests_over_throttle_wait_time_get_throttled_error_and_are_not_applied",
    ),
    (
        "sessionless_connections_expired",
        "tests/it/limits.rs",
        "connection_without_session_is_closed_after_timeout",
    ),
    (
        "snapshot_error_count",
        "src/admin/commands/snapshot.rs",
        "failed_snapshot_returns_500_and_increments_error_count",
    ),
    (
        "throttled_ops",
        "tests/it/limits.rs",
        "requests_over_throttle_wait_time_get_throttled_error_and_are_not_applied",
    ),
    (
        "tls_handshake_exceeded",
        "tests/it/tls.rs",
        "tls_handshake_over_concurrency_limit_is_rejected_and_stalled_one_times_out",
    ),
    (
        "unsuccessful_handshake",
        "tests/it/tls.rs",
        "rejected_handshakes_are_logged_with_client_address_and_reason",
    ),
];

/// Returns the names of the server's metrics that have a sample above zero.
fn nonzero_metrics(server: &Server) -> BTreeSet<String> {
    let shown = MetricsScrape::by(server);
    let has = |name: &str, is_summary: bool| {
        let wanted = if is_summary {
            format!("{name}_count")
        } else {
            name.to_owned()
        };
        let of = shown.samples.iter();
        let mut of = of.filter(|(key, _)| key.split('{').next() == Some(wanted.as_str()));
        of.any(|(_, value)| *value > 0.0)
    };
    let types = shown.types.iter();
    let nonzero_metrics = types.filter(|(name, kind)| has(name, *kind == "summary"));
    nonzero_metrics.map(|(name, _)| name.clone()).collect()
}

/// The names of the metrics that have changed so far.
#[derive(Default)]
struct ChangedMetrics(BTreeSet<String>);

impl ChangedMetrics {
    /// Waits until each `expected` metric has been above zero on at least one of the servers, not necessarily at the same
    /// time.
    #[track_caller]
    fn all(&mut self, servers: &[&Server], expected: &[&'static str]) {
        let end = Instant::now() + TIMEOUT;
        loop {
            self.0
                .extend(servers.iter().flat_map(|server| nonzero_metrics(server)));
            let missing: Vec<_> = expected
                .iter()
                .filter(|name| !self.0.contains(**name))
                .collect();
            if missing.is_empty() {
                return;
            }
            assert!(Instant::now() < end, "nothing moves {missing:?}");
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}

fn set(path: &str) -> Request {
    Request::SetData {
        path: path.into(),
        data: Some(Bytes::from_static(b"value")),
        version: -1,
    }
}

fn get(path: &str, watch: bool) -> Request {
    Request::GetData {
        path: path.into(),
        watch,
    }
}

fn call_ok(client: &mut Connection, request: &Request) {
    assert_eq!(client.call(request).unwrap().error, 0, "{request:?}");
}

/// Configures three voters, an observer, and a fifth server that is missing from the others' member lists.
fn five_configs(dir: &Path, lines: &str) -> Vec<PathBuf> {
    let ports = [(); 5].map(|()| Ports::free().unwrap());
    let role = |id| {
        if id == 4 {
            Role::Observer
        } else {
            Role::Implicit
        }
    };
    let line =
        |(id, ports): (u8, Ports)| format!("{}\n", ports.member_line(id).with_role(role(id)));
    let members: Vec<String> = (1..).zip(ports).map(line).collect();
    let write = |(id, ports): (u8, Ports)| {
        let members = members[..usize::from(id.max(4))].concat();
        let own = if id == 4 { "peerType=observer\n" } else { "" };
        let home = dir.join(format!("s{id}"));
        config::write_member(&home, id, ports, &format!("{members}{own}{lines}")).unwrap()
    };
    (1..).zip(ports).map(write).collect()
}

/// Sets and triggers a watch for each event type.
fn watch_and_change(client: &mut Connection) {
    let exists = |path: &str| Request::Exists {
        path: path.into(),
        watch: true,
    };
    client.call(&exists("/w")).unwrap();
    assert_eq!(client.create("/w", b"v", 0).unwrap().error, 0);
    call_ok(client, &get("/w", true));
    call_ok(client, &set("/w"));
    let children = Request::GetChildren {
        path: "/w".into(),
        watch: true,
    };
    call_ok(client, &children);
    assert_eq!(client.create("/w/c", b"v", 0).unwrap().error, 0);
    call_ok(client, &exists("/w/c"));
    let delete = Request::Delete {
        path: "/w/c".into(),
        version: -1,
    };
    call_ok(client, &delete);
}

/// Puts a hard quota on `/q`, and makes a write that exceeds it.
fn use_up_a_quota(client: &mut Connection) {
    assert_eq!(client.create("/q", b"full", 0).unwrap().error, 0);
    let limits = b"count=1,bytes=9=;byteHardLimit=9;countHardLimit=1";
    let quota = "/zookeeper/quota/q";
    assert_eq!(client.create(quota, b"", 0).unwrap().error, 0);
    for (name, data) in [("limits", &limits[..]), ("stats", b"count=1,bytes=4")] {
        let path = format!("{quota}/zookeeper_{name}");
        assert_eq!(client.create(&path, data, 0).unwrap().error, 0);
    }
    assert_ne!(client.create("/q/more", b"", 0).unwrap().error, 0);
}

#[test]
fn ensemble_workload_changes_expected_metrics() {
    let dir = tempfile::tempdir().unwrap();
    let [observers] = free_ports();
    let configs = five_configs(
        dir.path(),
        &format!(
            "observerMasterPort={observers}\nsnapCount=20\nsnapshotSizeFactor=-1\nenforceQuota=true\n\
             localSessionsEnabled=true\nlocalSessionsUpgradingEnabled=true\nquorate.admitUnlistedServers=true\n"
        ),
    );
    let mut servers = start_all(&configs[..4]);
    let leader_index = leader_of(&servers[..3]);
    let [one, other] = [(leader_index + 1) % 3, (leader_index + 2) % 3];
    let mut client = Connection::connect(&servers[one].client, None).unwrap();
    // Creating an ephemeral znode upgrades the local session to a global one.
    assert_eq!(client.create("/e", b"v", 1).unwrap().error, 0);
    watch_and_change(&mut client);
    use_up_a_quota(&mut client);
    for _ in 0..30 {
        client.send(&set("/w")).unwrap();
        client.send(&get("/w", false)).unwrap();
    }
    for _ in 0..60 {
        client.read().unwrap();
    }
    // This watch is never triggered, so the watch gauges stay above zero.
    call_ok(&mut client, &get("/e", true));
    // Open a session that stays local, and another that moves to a second follower and is closed there.
    let _local = Connection::connect(&servers[leader_index].client, None).unwrap();
    let mut second = Connection::connect(&servers[one].client, None).unwrap();
    assert_eq!(second.create("/e2", b"v", 1).unwrap().error, 0);
    let mut again = Connection::connect(&servers[other].client, Some(&second.session)).unwrap();
    call_ok(&mut again, &Request::CloseSession);
    let mut joiner = Server::start(&configs[4]);
    joiner.wait_serving();
    // A restart resets a server's metrics, so record them before a follower is restarted.
    let mut seen = ChangedMetrics::default();
    seen.0.extend(servers.iter().flat_map(nonzero_metrics));
    servers.remove(other).kill();
    servers.insert(other, Server::start(&configs[other]));
    servers[other].wait_serving();
    call_ok(&mut client, &set("/w"));
    let mut every: Vec<&Server> = servers.iter().collect();
    every.push(&joiner);
    seen.all(&every, UNDER_WORKLOAD);
}

/// Starts an ensemble that throttles to two requests in flight, and returns the leader first. Its long tick delays the expiry
/// of sessions beyond their timeout.
fn throttled(dir: &Path, lines: &str) -> Vec<Server> {
    let lines = format!(
        "request_throttle_max_requests=2\nrequest_stale_latency_check=true\n\
         minSessionTimeout=1000\nmaxSessionTimeout=1000\nquorate.heartbeat.timeoutMs=20000\n{lines}"
    );
    let start = |config: &PathBuf| {
        let text = std::fs::read_to_string(config).unwrap();
        let text = text.replace("tickTime=500\n", "tickTime=3000\n");
        std::fs::write(config, text + &lines).unwrap();
        Server::start(config)
    };
    let mut servers: Vec<Server> = configs(dir).iter().map(start).collect();
    for server in &mut servers {
        server.wait_serving();
    }
    let leader_index = leader_of(&servers);
    servers.swap(0, leader_index);
    servers
}

fn signal_followers(servers: &[Server], signal: Signal) {
    for server in &servers[1..] {
        server.signal(signal);
    }
}

/// Stalls two requests by pausing the followers, so that a third waits in the throttle for longer than its session timeout.
/// Repeats this until the metric `expected` changes, because the session may expire too early.
fn stall_requests(servers: &[Server], expected: &str) -> ChangedMetrics {
    let leader = &servers[0];
    // The wait is short, so that the leader does not drop the paused followers.
    let reaches = |name: &str, at_least: u64| {
        let end = Instant::now() + Duration::from_secs(3);
        while Instant::now() < end {
            if metric(leader, name) >= at_least {
                return true;
            }
            std::thread::sleep(Duration::from_millis(10));
        }
        false
    };
    let mut seen = ChangedMetrics::default();
    let end = Instant::now() + TIMEOUT;
    while !seen.0.contains(expected) {
        assert!(Instant::now() < end, "nothing moves {expected}");
        let mut first = Connection::connect(&leader.client, None).unwrap();
        first.create("/a", b"v", 0).unwrap();
        let mut last = Connection::connect(&leader.client, None).unwrap();
        let waited = metric(leader, "request_throttle_wait_count");
        signal_followers(servers, Signal::STOP);
        let sync = Request::Sync {
            path: Some("/a".to_owned()),
        };
        let asked = first.send(&set("/a")).is_ok()
            && reaches("outstanding_requests", 1)
            && first.send(&sync).is_ok()
            && reaches("pending_syncs", 1)
            && last.send(&set("/a")).is_ok()
            && reaches("request_throttle_wait_count", waited + 1);
        seen.0.extend(nonzero_metrics(leader));
        std::thread::sleep(Duration::from_millis(1100));
        signal_followers(servers, Signal::CONT);
        if asked {
            // Wait for a reply or a disconnect. Either is fine.
            drop((first.read(), last.read()));
        }
        seen.0.extend(nonzero_metrics(leader));
    }
    seen
}

#[test]
fn requests_stalled_by_paused_followers_change_stale_and_throttle_metrics() {
    let dir = tempfile::tempdir().unwrap();
    let servers = throttled(dir.path(), "request_throttle_drop_stale=false\n");
    let mut seen = stall_requests(&servers, "stale_requests");
    seen.all(&[&servers[0]], &["request_throttle_queue_time_ms"]);
    // Reset the statistics and delay the only write, so that `min_latency` is above zero.
    let mut client = Connection::connect(&servers[0].client, None).unwrap();
    signal_followers(&servers, Signal::STOP);
    word(&servers[0].client, "srst");
    client.send(&set("/a")).unwrap();
    std::thread::sleep(Duration::from_millis(20));
    signal_followers(&servers, Signal::CONT);
    client.read().unwrap();
    seen.all(&[&servers[0]], WITH_PAUSED_FOLLOWERS);
}

#[test]
fn dropped_requests_and_replies_to_closed_connections_change_stale_metrics() {
    let dir = tempfile::tempdir().unwrap();
    let servers = throttled(dir.path(), "");
    let mut seen = stall_requests(&servers, "stale_requests_dropped");
    let mut client = Connection::connect(&servers[0].client, None).unwrap();
    signal_followers(&servers, Signal::STOP);
    client.send(&set("/a")).unwrap();
    wait_for("a write under way", || {
        (metric(&servers[0], "outstanding_requests") > 0).then_some(())
    });
    drop(client);
    seen.all(&[&servers[0]], &["stale_replies"]);
    signal_followers(&servers, Signal::CONT);
}

#[test]
fn standalone_client_activity_changes_auth_and_connection_metrics() {
    let dir = tempfile::tempdir().unwrap();
    let lines = "DigestAuthenticationProvider.superDigest=super:0bX78nEegDzJM3ju0iLBEJdWzjg=\n\
                 authProvider.1=org.apache.zookeeper.server.auth.EnsembleAuthenticationProvider\n\
                 ensembleAuthName=orders\nadmin.rateLimiterIntervalInMS=1000000000\n\
                 maxSessionTimeout=1000\n";
    let server = Server::alone(&dir.path().join("a"), lines);
    for (name, is_accepted) in [("orders", true), ("", true), ("invoices", false)] {
        let mut client = Connection::connect(&server.client, None).unwrap();
        let auth = Request::Auth {
            scheme: Some("ensemble".into()),
            auth: Some(Bytes::from_static(name.as_bytes())),
        };
        assert_eq!(client.call(&auth).is_ok(), is_accepted, "{name:?}");
    }
    for status in ["200", "429"] {
        let who = "Authorization: digest super:pw";
        let answer = ask(
            &server.admin,
            "GET",
            "/commands/snapshot?streaming=false",
            who,
        );
        assert!(
            answer.starts_with(&format!("HTTP/1.1 {status}")),
            "{answer}"
        );
    }
    let tokens = "connection_throttle_tokens=1\nconnection_throttle_fill_time=3600000\n\
                  connection_throttle_freeze_time=1\nconnection_throttle_drop_increase=0.5\n";
    let slow = Server::alone(&dir.path().join("b"), tokens);
    let mut seen = ChangedMetrics::default();
    wait_for("a chance to be dropped", || {
        // The throttle refuses most of these connections, which raises the drop probability.
        drop(Connection::connect(&slow.client, None));
        seen.0.extend(nonzero_metrics(&slow));
        seen.0.contains("connection_drop_probability").then_some(())
    });
    seen.all(&[&server, &slow], STANDALONE);
}

#[test]
fn every_served_apache_metric_is_tested_or_listed_as_inactive() {
    let dir = tempfile::tempdir().unwrap();
    let servers = start_all(&configs(dir.path()));
    let shown = MetricsScrape::by(&servers[leader_of(&servers)]);
    let names = shown.types.keys().map(String::as_str);
    let served: BTreeSet<&str> = names.filter(|name| !name.starts_with("zk_")).collect();
    let lists = [UNDER_WORKLOAD, WITH_PAUSED_FOLLOWERS, STANDALONE, STALE].concat();
    let without = INACTIVE_METRICS.iter().map(|idle| idle.name);
    let elsewhere = ELSEWHERE.iter().map(|(name, ..)| *name);
    let all: Vec<&str> = lists.into_iter().chain(without).chain(elsewhere).collect();
    let reported: BTreeSet<&str> = all.iter().copied().collect();
    assert_eq!(reported.len(), all.len(), "one is reported twice");
    assert_eq!(served, reported);
    for (name, file, test) in ELSEWHERE {
        let file = Path::new(env!("CARGO_MANIFEST_DIR")).join(file);
        let text = std::fs::read_to_string(&file).unwrap();
        let (_, body) = text.split_once(&format!("fn {test}()")).unwrap();
        let (body, _) = body.split_once("\n}").unwrap();
        assert!(
            body.contains(&format!("\"{name}\"")),
            "{test} does not ask for {name}"
        );
    }
}
