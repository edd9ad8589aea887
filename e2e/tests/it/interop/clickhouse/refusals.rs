//! Tests that a refused request fails one statement, and neither ends ClickHouse's session nor crashes its process.

use std::fs;

use anyhow::{Result, ensure};
use quorate_testkit::peers::clickhouse::{ClickHouse, MAPS};
use quorate_testkit::peers::client::flags::PERSISTENT;
use quorate_testkit::peers::{Client, wait_for};

use super::{
    LIMIT, connect, create_map, drop_large_table, expect, expect_error, expect_sessions, settings,
    start_ensemble,
};

/// ClickHouse's text for `BADARGUMENTS`.
const BAD_ARGUMENTS: &str = "Bad arguments";

/// Sets a hard quota that refuses every new znode below the top-level `path`.
fn freeze_with_quota(client: &mut Client, path: &str) -> Result<()> {
    let quota = format!("/zookeeper/quota{path}");
    client.create(&quota, b"", PERSISTENT)?;
    let limits = b"count=-1,bytes=-1=;countHardLimit=1";
    client.create(&format!("{quota}/zookeeper_limits"), limits, PERSISTENT)?;
    let stats = b"count=0,bytes=0";
    client.create(&format!("{quota}/zookeeper_stats"), stats, PERSISTENT)?;
    Ok(())
}

#[test]
fn requests_over_size_or_quota_limits_fail_without_ending_clickhouse_session() -> Result<()> {
    let mut settings = settings();
    settings.properties = vec![
        "zookeeper.enforceQuota=true".to_owned(),
        "zookeeper.multiRead.maxOps=100".to_owned(),
    ];
    let ensemble = start_ensemble(&settings)?;
    let clickhouse = &mut ClickHouse::start(&ensemble.addresses(), "")?;
    let insert =
        |from, rows| format!("INSERT INTO m SELECT number, '' FROM numbers({from}, {rows})");
    clickhouse.run(&[&create_map("m"), &insert(0, 100)])?;

    // An insert looks up all of its keys in one multiRead, so 101 rows exceed `multiRead.maxOps`.
    expect_error(clickhouse, &insert(100, 101), BAD_ARGUMENTS)?;

    let large = "INSERT INTO m SELECT number, repeat('x', 500000) FROM numbers(1000, 3)";
    expect_error(clickhouse, large, BAD_ARGUMENTS)?;

    let mut client = connect(&ensemble)?;
    freeze_with_quota(&mut client, MAPS)?;
    client.close()?;
    expect_error(clickhouse, &insert(200, 100), BAD_ARGUMENTS)?;
    expect_error(clickhouse, &create_map("other"), BAD_ARGUMENTS)?;

    expect(clickhouse, "SELECT k FROM m WHERE k IN (7, 200, 1000)", "7")?;
    expect_sessions(clickhouse, 1)
}

#[test]
fn a_subtree_too_large_for_one_transaction_is_removed_in_batches() -> Result<()> {
    let ensemble = start_ensemble(&settings())?;
    let mut clickhouse = ClickHouse::start(&ensemble.addresses(), "")?;
    let small = drop_large_table(&mut clickhouse, &ensemble, 10)?;
    // With names of 2500 bytes, the recursive delete exceeds the 2 MiB limit of a transaction. The server refuses it, and
    // ClickHouse falls back to listing each znode.
    let large = drop_large_table(&mut clickhouse, &ensemble, 2500)?;
    ensure!(small < 100 && large > 900, "{small} and {large} requests");
    expect_sessions(&mut clickhouse, 1)
}

#[test]
fn handshake_with_opentelemetry_tracing_is_rejected_with_cause_in_client_error_and_server_log()
-> Result<()> {
    const SETTING: &str = "pass_opentelemetry_tracing_context";
    let mut ensemble = start_ensemble(&settings())?;
    let server = ensemble.server(1)?;
    let tracing = format!("<{SETTING}>true</{SETTING}>");
    let mut clickhouse = ClickHouse::start(&[server.client_address()], &tracing)?;
    clickhouse.query("SET keeper_max_retries = 0")?;
    let sql = "SELECT generateSerialID('ids')";
    expect_error(&mut clickhouse, sql, "opentelemetry tracing")?;
    wait_for("the remedy in the server's log", LIMIT, || {
        let log = fs::read_to_string(server.log_path())?;
        ensure!(log.contains(SETTING), "{log}");
        Ok(())
    })
}
