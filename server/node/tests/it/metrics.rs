//! Tests that the Prometheus endpoint is well formed and serves the documented and the Apache-compatible metrics.

use std::collections::{BTreeMap, BTreeSet};

use quorate_testkit::peers::Connection;
use rustix::process::Signal;

use crate::ensemble::{configs, leader_of, start_all};
use crate::process::{Server, metric, page, wait_for};

/// The reference page that lists Quorate's own metrics.
const PAGE: &str = include_str!("../../../../docs/reference/metrics.md");

/// Metrics that public alerting rules for Apache ZooKeeper use: those of Apache's monitoring guide, the mixins, and
/// distributors.
const IN_RULES: [&str; 25] = [
    "approximate_data_size",
    "avg_latency",
    "connection_rejected",
    "election_time",
    "election_time_count",
    "ephemerals_count",
    "fsynctime_sum",
    "global_sessions",
    "leader_unavailable_time",
    "looking_count",
    "max_file_descriptor_count",
    "num_alive_connections",
    "open_file_descriptor_count",
    "outstanding_requests",
    "outstanding_tls_handshake",
    "pending_session_queue_size",
    "quorum_size",
    "snapshottime_sum",
    "unavailable_time",
    "unrecoverable_error_count",
    "uptime",
    "watch_count",
    "znode_count",
    "synced_observers",
    "digest_mismatches_count",
];

/// Additional metrics that public dashboards for Apache ZooKeeper use.
const IN_DASHBOARDS: [&str; 17] = [
    "bytes_received_count",
    "commit_count",
    "connection_drop_count",
    "election_time_sum",
    "local_write_committed_time_ms",
    "max_latency",
    "min_latency",
    "packets_received",
    "packets_sent",
    "proposal_count",
    "proposal_latency",
    "propagation_latency",
    "quorum_ack_latency",
    "readlatency",
    "server_write_committed_time_ms",
    "updatelatency",
    "sync_processor_queue_size",
];

/// Metrics that public rules or dashboards use and that only a leader exports.
const OF_LEADERS: [&str; 5] = [
    "leader_uptime",
    "learners",
    "pending_syncs",
    "synced_followers",
    "synced_non_voting_followers",
];

/// A parsed `/metrics` response: sample values by name and labels, and metric types by family name.
pub(crate) struct MetricsScrape {
    pub(crate) samples: BTreeMap<String, f64>,
    pub(crate) types: BTreeMap<String, String>,
}

impl MetricsScrape {
    /// Fetches and parses the server's `/metrics`, and asserts that it is well formed.
    pub(crate) fn by(server: &Server) -> Self {
        let answer = page(&server.admin, "/metrics");
        let (_, body) = answer.split_once("\r\n\r\n").unwrap();
        let (mut samples, mut types) = (BTreeMap::new(), BTreeMap::new());
        let mut family = String::new();
        for line in body.lines() {
            if let Some(typed) = line.strip_prefix("# TYPE ") {
                let (name, kind) = typed.split_once(' ').unwrap();
                name.clone_into(&mut family);
                let before = types.insert(name.to_owned(), kind.to_owned());
                assert_eq!(before, None, "{name} twice");
            } else if !line.starts_with('#') {
                let (key, value) = line.rsplit_once(' ').unwrap();
                assert!(key.starts_with(&family), "{key} in the family {family}");
                let before = samples.insert(key.to_owned(), value.parse().unwrap());
                assert_eq!(before, None, "{key} twice");
            }
        }
        Self { samples, types }
    }

    /// Whether there is a sample of this name, with labels or without.
    pub(crate) fn has(&self, name: &str) -> bool {
        let named = |key: &String| key.split('{').next() == Some(name);
        self.samples.keys().any(named)
    }

    fn own(&self) -> BTreeMap<&str, &str> {
        let all = self.types.iter();
        all.filter(|(name, _)| name.starts_with("zk_"))
            .map(|(name, kind)| (name.as_str(), kind.as_str()))
            .collect()
    }
}

/// Returns the name, type and description of each metric in the reference page.
fn documented() -> Vec<(&'static str, &'static str, &'static str)> {
    let rows = PAGE.lines().filter(|line| line.starts_with("| `zk_"));
    rows.map(|row| {
        let row = row.trim_start_matches("| ").trim_end_matches(" |");
        let cells: Vec<&str> = row.split(" | ").collect();
        (cells[0].trim_matches('`'), cells[1], cells[4])
    })
    .collect()
}

#[test]
fn served_metrics_match_docs_and_include_apache_names() {
    let dir = tempfile::tempdir().unwrap();
    let servers = start_all(&configs(dir.path()));
    let leader_index = leader_of(&servers);
    let follower_index = (leader_index + 1) % 3;
    let mut client = Connection::connect(&servers[follower_index].client, None).unwrap();
    assert_eq!(client.create("/a", b"v", 0).unwrap().error, 0);
    wait_for("the room on the disks", || {
        let known = |s: &Server| MetricsScrape::by(s).has("zk_disk_free_bytes");
        servers.iter().all(known).then_some(())
    });
    wait_for("three voters in sync", || {
        let synced = MetricsScrape::by(&servers[leader_index]).samples["zk_synced_voters"];
        (synced >= 3.0).then_some(())
    });
    let (leader, follower) = (
        MetricsScrape::by(&servers[leader_index]),
        MetricsScrape::by(&servers[follower_index]),
    );
    let documented = documented();
    assert!(documented.len() > 40, "{documented:?}");
    let all: BTreeMap<&str, &str> = documented.iter().map(|(n, kind, _)| (*n, *kind)).collect();
    assert_eq!(leader.own(), all);
    let of_all = documented.iter();
    let of_all = of_all
        .filter(|(_, kind, meaning)| *kind != "gauge" || !meaning.starts_with("Leader:"))
        .map(|(name, kind, _)| (*name, *kind))
        .collect();
    assert_eq!(follower.own(), of_all);
    for name in IN_RULES.iter().chain(&IN_DASHBOARDS) {
        assert!(leader.has(name), "the leader lacks {name}");
        assert!(follower.has(name), "the follower lacks {name}");
    }
    for name in OF_LEADERS {
        assert!(leader.has(name), "the leader lacks {name}");
        assert!(!follower.has(name), "the follower has {name}");
    }
    for latency in ["proposal_latency", "propagation_latency"] {
        let seen = format!("{latency}{{quantile=\"0.99\"}}");
        assert!(follower.samples[&seen] >= 0.0, "{seen}");
    }
    assert!(leader.samples["proposal_count"] >= 2.0, "session and node");
    assert!(leader.samples["commit_count"] >= 2.0);
    assert!(follower.samples["learner_commit_received_count"] >= 2.0);
    assert!(leader.samples["zk_commit_duration_seconds_count"] >= 2.0);
    assert_eq!(leader.samples["zk_synced_voters"], 3.0);
    assert_eq!(follower.samples["zk_role{role=\"follower\"}"], 1.0);
}

#[test]
fn leader_reports_growing_lag_of_paused_follower() {
    let dir = tempfile::tempdir().unwrap();
    let servers = start_all(&configs(dir.path()));
    let leader_index = leader_of(&servers);
    let paused = (leader_index + 1) % 3;
    let of = |what: &str| {
        let name = format!(
            "zk_member_{what}{{member=\"{}\",role=\"voter\"}}",
            paused + 1
        );
        move |shown: &MetricsScrape| shown.samples.get(&name).copied()
    };
    let (txns, seconds, synced) = (of("lag_txns"), of("lag_seconds"), of("synced"));
    let leader = &servers[leader_index];
    let caught_up = || {
        let shown = MetricsScrape::by(leader);
        let of_it = (txns(&shown)?, seconds(&shown)?, synced(&shown)?);
        (of_it == (0.0, 0.0, 1.0)).then_some(())
    };
    wait_for("a level follower", caught_up);
    servers[paused].signal(Signal::STOP);
    let mut client = Connection::connect(&leader.client, None).unwrap();
    for n in 0..5 {
        assert_eq!(client.create(&format!("/n{n}"), b"v", 0).unwrap().error, 0);
    }
    // The lag is reported only until `syncLimit` has passed and the leader drops the follower.
    let mut ages = Vec::new();
    let missing = wait_for("a lag that grows", || {
        let shown = MetricsScrape::by(leader);
        ages.extend(seconds(&shown));
        let grows = ages.last()? >= &(ages.first()? + 1.0);
        if grows { txns(&shown) } else { None }
    });
    assert!(missing >= 5.0, "{missing}");
    assert!(ages.is_sorted(), "{ages:?}");
    let page = leader.status().unwrap();
    let learners = page["learners"].as_array().unwrap().iter();
    let lags: BTreeSet<u64> = learners.map(|l| l["lagTxns"].as_u64().unwrap()).collect();
    assert!(lags.len() == 2, "one of the two is behind: {page}");
    servers[paused].signal(Signal::CONT);
    wait_for("a level follower again", caught_up);
}

#[test]
fn monitor_command_flattens_labelled_metrics_and_keeps_legacy_election_names() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::alone(dir.path(), "");
    let answer = page(&server.admin, "/commands/monitor");
    for name in [
        "elections_total",
        "elections_start_total",
        "elections_leader_lost_total",
        "limit_reached_throttle_total",
        "sessions",
    ] {
        assert!(answer.contains(&format!("\"{name}\" : 0")), "{answer}");
    }
    let (_, body) = answer.split_once("\r\n\r\n").unwrap();
    let names = body.lines().filter(|line| line.contains(" : "));
    for line in names {
        assert!(!line.contains('{') && !line.contains("bucket"), "{line}");
    }
    assert_eq!(metric(&server, "zk_role{role=\"standalone\"}"), 1);
    assert_eq!(metric(&server, "zk_outstanding_requests_limit"), 1000);
}

/// Returns the CPU time that a server has used, in ms.
fn cpu_ms(server: &Server) -> u64 {
    let stat = std::fs::read_to_string(format!("/proc/{}/stat", server.pid())).unwrap();
    // The program's name, in parentheses, may contain spaces.
    let (_, fields) = stat.rsplit_once(") ").unwrap();
    let fields: Vec<&str> = fields.split(' ').collect();
    let ticks: u64 = fields[11..13]
        .iter()
        .map(|t| t.parse::<u64>().unwrap())
        .sum();
    // `/proc` reports CPU time in hundredths of a second.
    ticks * 10
}

/// With this bound, one scrape per second costs less than 1 % of a core.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
fn a_scrape_takes_less_than_ten_milliseconds_of_a_processor() {
    const SCRAPES: u64 = 200;
    let dir = tempfile::tempdir().unwrap();
    let servers = start_all(&configs(dir.path()));
    let leader = &servers[leader_of(&servers)];
    let mut client = Connection::connect(&leader.client, None).unwrap();
    for n in 0..20 {
        assert_eq!(client.create(&format!("/n{n}"), b"v", 0).unwrap().error, 0);
    }
    let before = cpu_ms(leader);
    for _ in 0..SCRAPES {
        assert!(page(&leader.admin, "/metrics").contains("\nzk_member_lag_seconds{"));
    }
    let each = (cpu_ms(leader) - before) / SCRAPES;
    assert!(each < 10, "{each} ms");
}
