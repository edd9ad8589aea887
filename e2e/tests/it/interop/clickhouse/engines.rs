//! Tests ClickHouse's `S3Queue` and Kafka engines and its transactions against Quorate, and checks which opcodes they send.

use std::fs;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use quorate_testkit::applications::kafka::Broker;
use quorate_testkit::peers::clickhouse::ClickHouse;
use quorate_testkit::peers::{Ensemble, Process, ports, wait_for};
use quorate_testkit::progress::Progress;
use quorate_testkit::tools::conda;

use super::recorder::Recorder;
use super::{
    LIMIT, children, connect, expect, expect_sessions, next_voter, settings, start_ensemble,
};

const BACKGROUND_LIMIT: Duration = Duration::from_secs(90);
const USER: &str = "dummy";
const PASSWORD: &str = "dummypassword000";

/// Starts ClickHouse behind a proxy that records its opcodes. It connects to a follower, so that its writes are forwarded.
fn recorded(ensemble: &mut Ensemble, top_level: &str) -> Result<(ClickHouse, Recorder)> {
    let follower = next_voter(ensemble.leader()?);
    let recorder = Recorder::to(ensemble.server(follower)?.client_address())?;
    let clickhouse = ClickHouse::start_with(&[recorder.address], "", top_level)?;
    Ok((clickhouse, recorder))
}

/// Repeats a statement until it returns `wanted`.
fn wait_for_rows(clickhouse: &mut ClickHouse, sql: &str, wanted: &str) -> Result<()> {
    wait_for(sql, BACKGROUND_LIMIT, || expect(clickhouse, sql, wanted))
}

/// Creates the table `{source}_rows`, and a view that fills it from the streaming table `source`.
fn consume(clickhouse: &mut ClickHouse, source: &str) -> Result<()> {
    clickhouse.run(&[
        &format!("CREATE TABLE {source}_rows (k UInt64) ENGINE = MergeTree ORDER BY k"),
        &format!(
            "CREATE MATERIALIZED VIEW {source}_view TO {source}_rows AS SELECT k FROM {source}"
        ),
    ])
}

#[test]
fn s3_queue_consumes_each_file_once() -> Result<()> {
    let home = tempfile::tempdir()?;
    let data = home.path().join("data");
    fs::create_dir_all(data.join("queue"))?;
    let address = format!("127.0.0.1:{}", ports::free()?);
    let mut command = Command::new(conda::MINIO.install()?);
    command.args(["server", "--quiet", "--address", &address]);
    command.arg(data).env_clear().env("HOME", home.path());
    command.envs([("MINIO_ROOT_USER", USER), ("MINIO_ROOT_PASSWORD", PASSWORD)]);
    command.envs([("MINIO_BROWSER", "off"), ("MINIO_UPDATE", "off")]);
    let _minio = Process::start(&mut command, &home.path().join("minio.log"))?;
    let files =
        |name: &str| format!("'http://{address}/queue/{name}.csv', '{USER}', '{PASSWORD}', 'CSV'");

    let mut ensemble = start_ensemble(&settings())?;
    let (mut clickhouse, mut recorder) = recorded(&mut ensemble, "")?;
    for file in 0..3 {
        let upload = format!(
            "INSERT INTO FUNCTION s3({}, 'k UInt64') SELECT number FROM numbers({file}0, 10) \
             SETTINGS s3_truncate_on_insert = 1",
            files(&file.to_string())
        );
        // The first upload fails until MinIO is ready.
        wait_for_rows(&mut clickhouse, &upload, "")?;
    }
    for mode in ["unordered", "ordered"] {
        clickhouse.query(&format!(
            "CREATE TABLE {mode} (k UInt64) ENGINE = S3Queue({}) \
             SETTINGS mode = '{mode}', keeper_path = '/queues/{mode}'",
            files("*")
        ))?;
        consume(&mut clickhouse, mode)?;
        let rows = format!("SELECT count(), sum(k) FROM {mode}_rows");
        wait_for_rows(&mut clickhouse, &rows, "30\t435")?;
        clickhouse.query(&format!("DROP TABLE {mode} SYNC"))?;
        expect(&mut clickhouse, &rows, "30\t435")?;
        recorder.expect(mode, &["14/501", "14/503", "22/4"])?;
    }
    expect_sessions(&mut clickhouse, 1)
}

#[test]
fn the_kafka_engine_keeps_its_offsets_in_the_ensemble() -> Result<()> {
    let mut ensemble = start_ensemble(&settings())?;
    let servers = format!("{}/kafka", ensemble.connect_string());
    let directory = tempfile::tempdir()?;
    let mut broker = Broker::configured(&Progress::default(), &servers, directory.path())?;
    broker.start()?;
    let (mut clickhouse, mut recorder) = recorded(&mut ensemble, "")?;
    let engine = format!("Kafka('{}', 'rows', 'group', 'CSV')", broker.address());
    clickhouse.run(&[
        "SET allow_experimental_kafka_offsets_storage_in_keeper = 1",
        &format!("CREATE TABLE writer (k UInt64) ENGINE = {engine}"),
        "INSERT INTO writer SELECT number FROM numbers(100)",
        &format!(
            "CREATE TABLE reader (k UInt64) ENGINE = {engine} SETTINGS kafka_keeper_path = '/offsets', \
             kafka_replica_name = 'a', kafka_flush_interval_ms = 200"
        ),
    ])?;
    consume(&mut clickhouse, "reader")?;
    let rows = "SELECT count(), sum(k) FROM reader_rows";
    wait_for_rows(&mut clickhouse, rows, "100\t4950")?;
    let mut client = connect(&ensemble)?;
    wait_for("the committed offset", LIMIT, || {
        match client.get("/offsets/topics/rows/partitions/0/committed", false) {
            Ok((Some(offset), _)) if offset == "100" => Ok(()),
            other => bail!("{other:?}"),
        }
    })?;
    clickhouse.query("DROP TABLE reader SYNC")?;
    recorder.expect("the Kafka engine", &["14/502", "22/3", "503"])?;
    expect_sessions(&mut clickhouse, 1)
}

#[test]
fn transactions_commit_roll_back_and_trim_their_log() -> Result<()> {
    let mut ensemble = start_ensemble(&settings())?;
    let enable = "<allow_experimental_transactions>1</allow_experimental_transactions>";
    let (mut clickhouse, mut recorder) = recorded(&mut ensemble, enable)?;
    clickhouse.query("CREATE TABLE t (k UInt64) ENGINE = MergeTree ORDER BY k")?;
    for (row, end) in [(1, "COMMIT"), (2, "ROLLBACK"), (3, "COMMIT")] {
        clickhouse.run(&[
            "BEGIN TRANSACTION",
            &format!("INSERT INTO t VALUES ({row})"),
            end,
        ])?;
    }

    // ClickHouse trims its transaction log up to the position (tail pointer) that each replica publishes, using a checkStat of the
    // replica's lock. The embedded ClickHouse (chdb) never advances its pointer, so advance it here.
    let log = children(&ensemble, "/clickhouse/txn/log")?;
    let [.., first_commit, last_commit] = log.as_slice() else {
        bail!("the log is {log:?}");
    };
    let replicas = children(&ensemble, "/clickhouse/txn/replicas")?;
    let pointer = replicas.iter().find(|name| name.ends_with("_tail_ptr"));
    let pointer = format!(
        "/clickhouse/txn/replicas/{}",
        pointer.context("no tail pointer")?
    );
    let mut client = connect(&ensemble)?;
    client.set(&pointer, last_commit.as_bytes())?;
    wait_for("a trimmed log", LIMIT, || {
        match client.children("/clickhouse/txn/log") {
            Ok(log) if !log.contains(first_commit) => Ok(()),
            other => bail!("{other:?}"),
        }
    })?;

    expect(&mut clickhouse, "SELECT sum(k) FROM t", "4")?;
    recorder.expect("transactions", &["14/504", "22/506", "506"])?;
    expect_sessions(&mut clickhouse, 1)
}
