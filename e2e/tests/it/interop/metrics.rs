//! Tests that Quorate exports the metrics of an Apache leader and follower under the same names, so that existing rules
//! and dashboards keep working.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use anyhow::{Context, Result, ensure};
use quorate_testkit::peers::client::flags::PERSISTENT;
use quorate_testkit::peers::{Client, Ensemble, Kind, Settings, four_letter, wait_for};

use zk_wire::client::{ReadOp, Request};
use zk_wire::digest_md5::NONCE_LEN;
use zk_wire::tenant::{REGISTRY_DIRECTORIES, SESSION_KEY_PATH};

use super::admin::get;
use super::{LIMIT, write_some};

/// Whether `name` is one of Apache's per-learner metrics, which Quorate does not export (docs/reference/metrics.md).
fn is_absent(name: &str) -> bool {
    [
        "_learner_handler_qp_size",
        "_learner_handler_qp_time_ms",
        "_ack_latency",
    ]
    .iter()
    .any(|set| name.ends_with(set) && name != "quorum_ack_latency")
}

/// The name suffixes of the per-namespace metrics that a server reports from startup. A namespace is a top-level znode.
const NAMESPACE_SETS: [&str; 2] = ["read_per_namespace", "write_per_namespace"];

/// Adds the metric names in a `mntr` response to `names`, in their Prometheus form: the lines of a summary share one name.
fn add_mntr_names(answer: &str, names: &mut BTreeSet<String>) {
    const FIRST_LINES: [&str; 4] = [
        "version",
        "server_state",
        "peer_state",
        "observer_master_id",
    ];
    const OF_SUMMARY: [&str; 9] = [
        "avg_", "min_", "max_", "cnt_", "sum_", "p50_", "p95_", "p99_", "p999_",
    ];
    let keys = answer.lines().filter_map(|line| line.split_once('\t'));
    let keys: Vec<&str> = keys
        .filter_map(|(key, _)| key.strip_prefix("zk_"))
        .filter(|key| !FIRST_LINES.contains(key))
        .collect();
    let summaries: BTreeSet<&str> = keys.iter().filter_map(|k| k.strip_prefix("cnt_")).collect();
    for key in keys {
        let parts = OF_SUMMARY.iter();
        let mut summary = parts.filter_map(|part| key.strip_prefix(part));
        let name = summary.find(|name| summaries.contains(name));
        let name = name.unwrap_or(key);
        // Drop the namespace from the name of a per-namespace metric, because in Prometheus it is a label.
        let set = NAMESPACE_SETS.into_iter().find(|set| name.ends_with(set));
        names.insert(set.unwrap_or(name).to_owned());
    }
}

/// Adds the metric names on a Prometheus page to `names`.
fn add_page_names(page: &str, names: &mut BTreeSet<String>) {
    for line in page.lines().filter(|line| !line.starts_with('#')) {
        let end = line.find(['{', ' ']).unwrap_or(line.len());
        names.insert(line[..end].to_owned());
    }
}

/// Returns the metric names that the leader and a follower of a new ensemble export after some writes.
fn shown_by(kind: Kind) -> Result<[BTreeSet<String>; 2]> {
    let settings = Settings {
        extra: vec!["admin.enableServer=true".to_owned()],
        in_memory: true,
        ..Settings::default()
    };
    let mut ensemble = Ensemble::start(kind, 3, &settings)?;
    let leader = ensemble.leader()?;
    let follower = if leader == 1 { 2 } else { 1 };
    write_some(ensemble.server(follower)?.client_address(), "/here")?;
    let mut shown = [BTreeSet::new(), BTreeSet::new()];
    for (id, names) in [leader, follower].into_iter().zip(&mut shown) {
        let server = ensemble.server(id)?;
        let (address, admin) = (server.client_address(), server.admin_address());
        Client::connect(address, LIMIT)?.close()?;
        match kind {
            Kind::Apache => add_mntr_names(&four_letter::ask(address, "mntr")?, names),
            Kind::Quorate => add_page_names(&get(admin, "/metrics")?, names),
        }
        ensure!(names.len() > 100, "server {id} shows {names:?}");
    }
    Ok(shown)
}

#[test]
fn leader_and_follower_export_apache_metrics_under_same_names() -> Result<()> {
    let theirs = shown_by(Kind::Apache)?;
    let ours = shown_by(Kind::Quorate)?;
    for (role, (theirs, ours)) in ["leader", "follower"]
        .into_iter()
        .zip(theirs.iter().zip(&ours))
    {
        let missing: Vec<&String> = theirs
            .difference(ours)
            .filter(|name| !is_absent(name))
            .collect();
        ensure!(missing.is_empty(), "the {role} lacks {missing:?}");
    }
    Ok(())
}

/// Creates znodes in four top-level namespaces, of which one has a hard quota and one a soft quota.
fn create_namespaces(client: &mut Client) -> Result<()> {
    const HARD: &str = "/zookeeper/quota/limited";
    const SOFT: &str = "/zookeeper/quota/soft";
    const LIMITS: &str = "count=-1,bytes=-1=;byteHardLimit=20;countHardLimit=2";
    const NONE: &str = "count=0,bytes=0";
    for (path, data) in [
        ("/plain", "12345"),
        ("/plain/below", ""),
        ("/plain/below/child", "1"),
        ("/gone", "1"),
        ("/gone/too", "1"),
        ("/limited", "123"),
        (HARD, ""),
        (&format!("{HARD}/zookeeper_limits"), LIMITS),
        (&format!("{HARD}/zookeeper_stats"), NONE),
        ("/limited/one", "4567"),
        ("/soft", ""),
        (SOFT, ""),
        (&format!("{SOFT}/zookeeper_limits"), "count=7,bytes=-1"),
        (&format!("{SOFT}/zookeeper_stats"), NONE),
    ] {
        client.create(path, data.as_bytes(), PERSISTENT)?;
    }
    Ok(())
}

/// Reads and writes in the test namespaces, including requests that fail, and deletes the namespace `/gone`.
fn use_namespaces(client: &mut Client) -> Result<()> {
    for path in ["/limited/two", "/limited/three"] {
        let refused = client.create(path, b"", PERSISTENT).is_err();
        ensure!(refused, "{path} is over the quota");
    }
    let refused = client.set("/limited", &[0; 30]).is_err();
    ensure!(refused, "30 bytes are over the quota");
    client.set("/plain/below", b"set")?;
    for path in ["/plain", "/plain/below", "/limited/one", "/gone/too"] {
        client.get(path, false)?;
        client.children(path)?;
    }
    ensure!(client.get("/plain/none", false).is_err(), "there is none");
    let get = |path: &str| ReadOp::GetData { path: path.into() };
    let list = |path: &str| ReadOp::GetChildren { path: path.into() };
    let path = || "/plain/below".to_owned();
    client.call_all(&[
        Request::Exists {
            path: path(),
            watch: false,
        },
        Request::GetAcl { path: path() },
        Request::GetAllChildrenNumber { path: path() },
        Request::MultiRead(vec![get("/plain"), list("/plain"), get("/none")]),
    ])?;
    for path in ["/gone/too", "/gone"] {
        client.delete(path)?;
    }
    client.children("/")?;
    Ok(())
}

/// Runs a fixed workload on a new server of the implementation `kind`, and returns its per-namespace metrics.
fn of_namespaces(kind: Kind) -> Result<BTreeMap<String, String>> {
    let settings = Settings {
        extra: vec!["enforceQuota=true".to_owned()],
        in_memory: true,
        ..Settings::default()
    };
    let mut alone = Ensemble::start(kind, 1, &settings)?;
    let address = alone.server(1)?.client_address();
    let mut client = Client::connect(address, LIMIT)?;
    if kind == Kind::Apache {
        // A new Quorate server has written these itself.
        for path in REGISTRY_DIRECTORIES {
            client.create(path, b"", PERSISTENT)?;
        }
        client.create(SESSION_KEY_PATH, &[0; 1 + NONCE_LEN], PERSISTENT)?;
    }
    create_namespaces(&mut client)?;
    use_namespaces(&mut client)?;
    client.close()?;
    // Poll, because Quorate updates its quota metrics only once a second.
    wait_for("the quotas", LIMIT, || {
        let answer = four_letter::ask(address, "mntr")?;
        let lines = answer.lines().filter_map(|line| line.split_once('\t'));
        let of_sets = lines.filter(|(key, _)| key.ends_with("_per_namespace"));
        let of_sets = of_sets.map(|(key, value)| (key.to_owned(), value.to_owned()));
        let found: BTreeMap<String, String> = of_sets.collect();
        let used = found.get("zk_limited_quota_count_usage_per_namespace");
        ensure!(used.is_some_and(|used| used == "2"), "{found:?}");
        Ok(found)
    })
}

#[test]
fn namespace_and_quota_metrics_match_apache() -> Result<()> {
    let mut theirs = of_namespaces(Kind::Apache)?;
    let ours = of_namespaces(Kind::Quorate)?;
    // Unlike Quorate, Apache keeps the metrics of a namespace after its znode is deleted.
    let all = theirs.len();
    theirs.retain(|key, _| !key.contains("_gone_"));
    ensure!(all == theirs.len() + 10, "{theirs:?}");
    ensure!(theirs.len() > 30, "{theirs:?}");
    let differ: Vec<String> = theirs
        .keys()
        .chain(ours.keys())
        .filter(|key| theirs.get(*key) != ours.get(*key))
        .map(|key| format!("{key}: {:?}, ours {:?}", theirs.get(key), ours.get(key)))
        .collect();
    ensure!(differ.is_empty(), "{}", differ.join("\n"));
    Ok(())
}

/// Returns the leader's metrics for the learner `id`: whether it is in sync, and its lag in transactions and in seconds.
fn lag_of(admin: SocketAddr, id: u8) -> Result<[f64; 3]> {
    let page = get(admin, "/metrics")?;
    let sample = |what: &str| -> Result<f64> {
        let start = format!("zk_member_{what}{{member=\"{id}\",");
        let line = page.lines().find(|line| line.starts_with(&start));
        let value = line.and_then(|line| line.rsplit(' ').next());
        Ok(value
            .with_context(|| format!("no {what} of server {id}"))?
            .parse()?)
    };
    Ok([
        sample("synced")?,
        sample("lag_txns")?,
        sample("lag_seconds")?,
    ])
}

#[test]
fn leader_reports_replication_lag_of_apache_learners() -> Result<()> {
    const OBSERVER: u8 = 4;
    let settings = Settings {
        in_memory: true,
        ..Settings::default()
    };
    let kinds = [Kind::Apache, Kind::Quorate, Kind::Quorate, Kind::Apache];
    let mut ensemble = Ensemble::placed(&kinds, &settings, |server| {
        server.observer = server.id == OBSERVER;
    })?;
    // Start servers 2 and 3 first, so that server 3 leads: with equal histories, the higher id wins.
    for id in [2, 3] {
        ensemble.server(id)?.start_as_founder()?;
    }
    ensure!(ensemble.leader()? == 3, "another one leads");
    ensemble.start_all()?;
    ensemble.wait_serving()?;
    let leader = ensemble.server(3)?;
    let (client, admin) = (leader.client_address(), leader.admin_address());
    write_some(client, "/here")?;
    for id in [1, 2, OBSERVER] {
        wait_for("a learner in sync", LIMIT, || {
            let lag = lag_of(admin, id)?;
            ensure!(lag == [1.0, 0.0, 0.0], "{id}: {lag:?}");
            Ok(())
        })?;
    }
    ensemble.server(OBSERVER)?.process()?.pause()?;
    write_some(client, "/while-it-stands")?;
    let grown = wait_for("a lag that grows", LIMIT, || {
        let lag = lag_of(admin, OBSERVER)?;
        let [_, txns, seconds] = lag;
        let is_behind = txns >= 100.0 && seconds >= 1.0;
        ensure!(is_behind, "{lag:?}");
        Ok(())
    });
    ensemble.server(OBSERVER)?.process()?.go_on()?;
    grown?;
    wait_for("a learner in sync again", LIMIT, || {
        let lag = lag_of(admin, OBSERVER)?;
        ensure!(lag == [1.0, 0.0, 0.0], "{lag:?}");
        Ok(())
    })?;
    Ok(())
}
