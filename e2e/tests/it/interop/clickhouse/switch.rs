//! Runs the same statements with Keeper's extensions off and on, at production sizes and with ACLs. Both runs must give
//! the expected results in a single session.

use std::net::TcpListener;

use anyhow::{Context, Result, ensure};
use quorate_testkit::peers::clickhouse::ClickHouse;
use quorate_testkit::peers::client::create_op;
use quorate_testkit::peers::client::flags::PERSISTENT;
use quorate_testkit::peers::{Client, Ensemble, Kind, Settings};
use zk_wire::Acl;
use zk_wire::client::{ErrorCode, Request};
use zk_wire::data::perms;

use super::{
    HANDSHAKES, connect, create_map, expect, expect_sessions, settings, wait_for_writes_flag,
};

/// The digest user and password of ClickHouse.
const LOGIN: &str = "clickhouse:secret";

/// Runs `scenario` twice, each time on a new ensemble of `servers` servers: with ClickHouse Keeper's protocol
/// extensions off, then on.
fn off_and_on(servers: usize, scenario: impl Fn(&Ensemble) -> Result<()>) -> Result<()> {
    scenario(&Ensemble::start(
        Kind::Quorate,
        servers,
        &Settings::default(),
    )?)
    .context("without the extensions")?;
    scenario(&start_with_extensions(servers)?).context("with the extensions")
}

fn start_with_extensions(servers: usize) -> Result<Ensemble> {
    let ensemble = Ensemble::start(Kind::Quorate, servers, &settings())?;
    wait_for_writes_flag(&ensemble, true)?;
    Ok(ensemble)
}

/// Creates the `KeeperMap` table `name` with `rows` values of `value_len` bytes, in inserts that fit into a transaction.
fn fill(clickhouse: &mut ClickHouse, name: &str, rows: usize, value_len: usize) -> Result<()> {
    clickhouse.query(&create_map(name))?;
    let batch = 800_000 / (value_len + 200);
    for from in (0..rows).step_by(batch) {
        let count = batch.min(rows - from);
        clickhouse.query(&format!("INSERT INTO {name} SELECT number, repeat('x', {value_len}) FROM numbers({from}, {count})"))?;
    }
    Ok(())
}

/// Looks up `rows` keys in a `KeeperMap` table at once, and checks the total length of their values.
fn join(clickhouse: &mut ClickHouse, name: &str, rows: usize, bytes: usize) -> Result<()> {
    let sql = format!(
        "SELECT sum(length(v)) FROM numbers({rows}) AS n JOIN {name} ON n.number = {name}.k SETTINGS join_algorithm = 'direct'"
    );
    expect(clickhouse, &sql, &bytes.to_string())
}

/// Replaces the ACL of `path` with one that grants only the permissions `granted` to everyone.
fn restrict(client: &mut Client, path: &str, granted: i32) -> Result<()> {
    let (path, acl) = (path.to_owned(), Some(vec![Acl::world(granted)]));
    client.call(&Request::SetAcl {
        path,
        acl,
        version: -1,
    })?;
    Ok(())
}

fn expect_missing(ensemble: &Ensemble, path: &str) -> Result<()> {
    let found = connect(ensemble)?
        .children(path)
        .map_err(|failure| failure.code());
    ensure!(
        found == Err(Some(ErrorCode::NoNode.to_wire())),
        "{path} is left"
    );
    Ok(())
}

/// Updates and joins a table whose keys make a multi-read of more than 2 MB.
fn use_large_map(ensemble: &Ensemble, handshake: &str) -> Result<()> {
    let clickhouse = &mut ClickHouse::start(&ensemble.addresses(), handshake)?;
    fill(clickhouse, "m", 60_000, 1)?;
    clickhouse.query("ALTER TABLE m UPDATE v = 'new' WHERE k % 10000 = 5")?;
    join(clickhouse, "m", 60_000, 60_012)?;
    expect_sessions(clickhouse, 1)
}

#[test]
fn keeper_map_table_of_60_000_rows_is_updated_and_read_with_keeper_extensions_off_and_on()
-> Result<()> {
    off_and_on(1, |ensemble| use_large_map(ensemble, ""))
}

#[test]
fn keeper_map_table_of_60_000_rows_is_updated_and_read_with_compression_and_64_bit_xids()
-> Result<()> {
    let [.., (_, handshake)] = HANDSHAKES;
    use_large_map(&start_with_extensions(1)?, handshake)
}

#[test]
fn concurrent_80_mb_reads_keep_session_with_extensions_off_and_on() -> Result<()> {
    off_and_on(1, |ensemble| {
        let clickhouse = &mut ClickHouse::start(&ensemble.addresses(), "")?;
        fill(clickhouse, "m", 20_000, 4000)?;
        let scan = "SELECT sum(length(v)) AS bytes FROM m";
        let twice =
            format!("SELECT sum(bytes) FROM ({scan} UNION ALL {scan}) SETTINGS max_threads = 2");
        expect(clickhouse, &twice, "160000000")?;
        join(clickhouse, "m", 20_000, 80_000_000)?;
        expect_sessions(clickhouse, 1)
    })
}

#[test]
fn s3_queue_of_35_000_files_is_dropped_with_extensions_off_and_on() -> Result<()> {
    // A listener that never answers is enough, because an `S3Queue` table without a view never contacts its object store.
    let store = TcpListener::bind("127.0.0.1:0")?;
    let create = format!(
        "CREATE TABLE q (k UInt64) ENGINE = S3Queue('http://{}/queue/*.csv', 'dummy', 'dummy', 'CSV') \
         SETTINGS mode = 'unordered', keeper_path = '/q', tracked_files_limit = 100000",
        store.local_addr()?
    );
    off_and_on(1, |ensemble| {
        let clickhouse = &mut ClickHouse::start(&ensemble.addresses(), "")?;
        clickhouse.query(&create)?;
        let mut client = connect(ensemble)?;
        for batch in 0..35 {
            let file = |n| create_op(&format!("/q/processed/{batch:010}{n:010}"), b"");
            client.multi((0..1000).map(file).collect())?;
        }
        ensure!(client.get("/q/processed", false)?.1.num_children == 35_000);
        client.close()?;
        clickhouse.query("DROP TABLE q SYNC")?;
        expect_missing(ensemble, "/q")?;
        expect_sessions(clickhouse, 1)
    })
}

#[test]
fn tables_work_below_acl_restricted_ancestors_with_extensions_off_and_on() -> Result<()> {
    off_and_on(3, |ensemble| {
        let log_in = || -> Result<_> {
            let mut admin = connect(ensemble)?;
            let (scheme, auth) = (Some("digest".to_owned()), Some(LOGIN.into()));
            admin.call(&Request::Auth { scheme, auth })?;
            Ok(admin)
        };
        let mut admin = log_in()?;
        for path in [
            "/clickhouse",
            "/teams",
            "/teams/closed",
            "/teams/closed/ours",
        ] {
            admin.create(path, b"", PERSISTENT)?;
        }
        restrict(&mut admin, "/", perms::READ)?;
        restrict(&mut admin, "/teams", perms::READ)?;
        restrict(&mut admin, "/teams/closed", perms::ADMIN)?;

        let identity = format!("<identity>{LOGIN}</identity>");
        let maps = "/teams/closed/ours/maps";
        let prefix = format!("<keeper_map_path_prefix>{maps}</keeper_map_path_prefix>");
        let clickhouse = &mut ClickHouse::start_with(&ensemble.addresses(), &identity, &prefix)?;
        fill(clickhouse, "m", 500, 1)?;
        join(clickhouse, "m", 500, 500)?;
        let table = "/teams/closed/ours/tables/t";
        clickhouse.query(&format!(
            "CREATE TABLE t (k UInt64) ENGINE = ReplicatedMergeTree('{table}', 'a') ORDER BY k"
        ))?;

        // Log in again: the test's earlier client sends no pings, so its session may have expired while ClickHouse started.
        let mut admin = log_in()?;
        // Add a read-only znode below the table. `DROP TABLE` must still remove it, because a delete checks only the parent's ACL.
        let note = admin.create(&format!("{table}/note"), b"", PERSISTENT)?;
        restrict(&mut admin, &note, perms::READ)?;
        clickhouse.run(&["DROP TABLE t SYNC", "DROP TABLE m SYNC"])?;
        expect_missing(ensemble, table)?;
        expect_missing(ensemble, &format!("{maps}/m"))?;
        expect_sessions(clickhouse, 1)
    })
}
