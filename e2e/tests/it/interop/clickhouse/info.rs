//! Tests the four-letter words from which ClickHouse fills `system.zookeeper_info`.
//!
//! chdb does not have that table, so this test reads the answers by ClickHouse's rules: a line is split at its last
//! separator, and a value that is not an unsigned integer fails the query.

use std::net::SocketAddr;

use anyhow::{Context, Result, ensure};
use quorate_testkit::peers::client::flags::PERSISTENT;
use quorate_testkit::peers::{Client, four_letter};

use super::{LIMIT, settings, start_ensemble};

/// The keys of `mntr` that every server must have.
const MONITORED: [&str; 12] = [
    "zk_avg_latency",
    "zk_max_latency",
    "zk_min_latency",
    "zk_packets_received",
    "zk_packets_sent",
    "zk_outstanding_requests",
    "zk_znode_count",
    "zk_watch_count",
    "zk_ephemerals_count",
    "zk_approximate_data_size",
    "zk_open_file_descriptor_count",
    "zk_max_file_descriptor_count",
];

/// Sends `word`, and returns the values of `keys`.
fn integers<const N: usize>(address: SocketAddr, word: &str, keys: [&str; N]) -> Result<[u64; N]> {
    let answer = four_letter::ask(address, word)?;
    let separator = if word == "dirs" { ": " } else { "\t" };
    let mut values = [0; N];
    for (value, key) in values.iter_mut().zip(keys) {
        let mut pairs = answer
            .lines()
            .filter_map(|line| line.rsplit_once(separator));
        let (_, text) =
            (pairs.find(|(name, _)| *name == key)).with_context(|| format!("no {key}"))?;
        *value = text.parse().with_context(|| format!("{key} is {text}"))?;
    }
    Ok(values)
}

/// Writes through the server, and checks that `lgif` then has that write as its last one.
fn check_log_info(address: SocketAddr) -> Result<()> {
    let mut client = Client::connect(address, LIMIT)?;
    client.create(&format!("/{}", address.port()), b"", PERSISTENT)?;
    let zxid = u64::try_from(client.last_zxid())?;
    let keys = [
        "last_committed_log_idx",
        "leader_committed_log_idx",
        "target_committed_log_idx",
    ];
    let committed = integers(address, "lgif", keys)?;
    ensure!(committed == [zxid; 3], "{committed:x?}, not {zxid:x}");
    let keys = [
        "last_snapshot_idx",
        "first_log_idx",
        "last_log_idx",
        "first_log_term",
        "last_log_term",
    ];
    let [snapshot, first, last, first_term, last_term] = integers(address, "lgif", keys)?;
    ensure!(snapshot <= zxid && (1..=last).contains(&first) && last == zxid);
    ensure!([first_term, last_term] == [first >> 32, zxid >> 32]);
    Ok(client.close()?)
}

#[test]
fn words_of_zookeeper_info_have_integers_for_all_columns() -> Result<()> {
    let prometheus = [
        "metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider",
        "metricsProvider.httpHost=127.0.0.1",
        "metricsProvider.httpPort=0",
    ];
    for provider in [&[][..], &prometheus] {
        let mut settings = settings();
        settings
            .extra
            .extend(provider.iter().map(|line| (*line).to_owned()));
        let ensemble = start_ensemble(&settings)?;
        let leader = ensemble.leader()?;
        for address in ensemble.addresses() {
            let keys = ["last_log_idx", "last_committed_log_idx"];
            let [last, committed] = integers(address, "lgif", keys)?;
            ensure!(last >= committed, "before the first write of the epoch");
        }
        for server in &ensemble.servers {
            let address = server.client_address();
            check_log_info(address)?;
            integers(address, "mntr", MONITORED)?;
            let sizes = integers(address, "dirs", ["snapshot_dir_size", "log_dir_size"])?;
            ensure!(sizes.iter().all(|size| *size > 0), "{sizes:?}");
            let followers = integers(address, "mntr", ["zk_followers", "zk_synced_followers"]);
            ensure!(followers.ok() == (server.id == leader).then_some([2, 2]));
        }
    }
    Ok(())
}
