//! Tests Keeper's extensions with ClickHouse's real client.

mod engines;
mod info;
mod load;
mod mixed;
mod recorder;
mod refusals;
mod restarts;
mod switch;

use std::net::SocketAddr;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use quorate_testkit::peers::clickhouse::{ClickHouse, KEEPER_EXTENSIONS, MAPS};
use quorate_testkit::peers::client::create_op;
use quorate_testkit::peers::client::flags::PERSISTENT;
use quorate_testkit::peers::{Client, Ensemble, Kind, Settings, four_letter, wait_for};

use super::{LIMIT, equal_trees};
use recorder::Recorder;

/// The name of each handshake variant, and the `<zookeeper>` settings that select it.
const HANDSHAKES: [(&str, &str); 4] = [
    ("plain", ""),
    ("compression", "<use_compression>true</use_compression>"),
    ("64-bit xids", "<use_xid_64>true</use_xid_64>"),
    (
        "compression and 64-bit xids",
        "<use_compression>true</use_compression><use_xid_64>true</use_xid_64>",
    ),
];

/// Makes ClickHouse connect to the first server of its list that is available.
const IN_ORDER: &str = "<zookeeper_load_balancing>in_order</zookeeper_load_balancing>";

fn settings() -> Settings {
    Settings {
        extra: vec![KEEPER_EXTENSIONS.to_owned()],
        ..Settings::default()
    }
}

/// Starts three servers, and waits until their feature flags announce Keeper's write operations.
fn start_ensemble(settings: &Settings) -> Result<Ensemble> {
    let ensemble = Ensemble::start(Kind::Quorate, 3, settings)?;
    wait_for_writes_flag(&ensemble, true)?;
    Ok(ensemble)
}

/// Waits until the feature flags of every Quorate server announce Keeper's write operations, or no
/// longer do if `announced` is false.
fn wait_for_writes_flag(ensemble: &Ensemble, announced: bool) -> Result<()> {
    let wanted = format!("remove_recursive\t{}\n", u8::from(announced));
    for server in ensemble.servers.iter().filter(|s| s.kind == Kind::Quorate) {
        wait_for("the feature flags", LIMIT, || {
            let flags = four_letter::ask(server.client_address(), "ftfl")?;
            ensure!(flags.contains(&wanted), "{flags}");
            Ok(())
        })?;
    }
    Ok(())
}

/// Returns the client addresses, beginning with that of server `first`.
fn addresses_from(ensemble: &Ensemble, first: u8) -> Vec<SocketAddr> {
    let mut addresses = ensemble.addresses();
    addresses.rotate_left(usize::from(first) - 1);
    addresses
}

/// Returns the id of one of the three voters that is not `id`.
fn next_voter(id: u8) -> u8 {
    id % 3 + 1
}

/// Opens a session that sees all acknowledged writes.
fn connect(ensemble: &Ensemble) -> Result<Client> {
    let server = ensemble.servers.first().context("no server")?;
    let mut client = Client::connect(server.client_address(), LIMIT)?;
    client.sync()?;
    Ok(client)
}

fn children(ensemble: &Ensemble, path: &str) -> Result<Vec<String>> {
    let mut client = connect(ensemble)?;
    let names = client.children(path)?;
    client.close()?;
    Ok(names)
}

fn expect(clickhouse: &mut ClickHouse, sql: &str, wanted: &str) -> Result<()> {
    let rows = clickhouse.query(sql)?;
    ensure!(rows == wanted, "`{sql}` returned {rows:?}, not {wanted:?}");
    Ok(())
}

fn expect_error(clickhouse: &mut ClickHouse, sql: &str, wanted: &str) -> Result<()> {
    let answer = clickhouse.try_query(sql)?;
    let matches = answer.as_ref().is_err_and(|error| error.contains(wanted));
    ensure!(matches, "`{sql}` did not fail with {wanted:?}: {answer:?}");
    Ok(())
}

fn expect_sessions(clickhouse: &mut ClickHouse, wanted: u64) -> Result<()> {
    let sessions = clickhouse.sessions()?;
    ensure!(sessions == wanted, "{sessions} sessions, not {wanted}");
    Ok(())
}

fn create_map(name: &str) -> String {
    format!("CREATE TABLE {name} (k UInt64, v String) ENGINE = KeeperMap('/{name}') PRIMARY KEY k")
}

fn create_replica(table: &str, replica: &str) -> String {
    format!(
        "CREATE TABLE {table}_{replica} (k UInt64) \
         ENGINE = ReplicatedMergeTree('/tables/{table}', '{replica}') ORDER BY k"
    )
}

/// Creates the `KeeperMap` table `name`, inserts 500 rows and reads them.
fn fill_map(clickhouse: &mut ClickHouse, name: &str) -> Result<()> {
    let insert = format!("INSERT INTO {name} SELECT number, toString(number) FROM numbers(500)");
    clickhouse.run(&[&create_map(name), &insert])?;
    let select = format!("SELECT count(), sum(k) FROM {name}");
    expect(clickhouse, &select, "500\t124750")
}

/// Uses a `KeeperMap` table, a `generateSerialID` counter and a replicated table, all called `name`, and drops the tables.
fn use_tables(clickhouse: &mut ClickHouse, ensemble: &Ensemble, name: &str) -> Result<()> {
    fill_map(clickhouse, name)?;
    let duplicate =
        format!("INSERT INTO {name} SETTINGS keeper_map_strict_mode = 1 VALUES (7, '')");
    expect_error(clickhouse, &duplicate, "Node exists")?;
    clickhouse.run(&[
        &format!("ALTER TABLE {name} UPDATE v = 'x' WHERE k < 3"),
        &format!("ALTER TABLE {name} DELETE WHERE k >= 400"),
    ])?;
    let with_missing_key = format!("SELECT v FROM {name} WHERE k IN (2, 7, 450) ORDER BY k");
    expect(clickhouse, &with_missing_key, "x\n7")?;
    expect(clickhouse, &format!("SELECT count() FROM {name}"), "400")?;
    let ids = format!("SELECT generateSerialID('{name}') FROM numbers(3)");
    expect(clickhouse, &ids, "0\n1\n2")?;
    expect(clickhouse, &ids, "3\n4\n5")?;

    clickhouse.run(&[&create_replica(name, "a"), &create_replica(name, "b")])?;
    let replicas = children(ensemble, &format!("/tables/{name}/replicas"))?;
    ensure!(replicas == ["a", "b"], "the replicas are {replicas:?}");
    for suffix in ["", "_a", "_b"] {
        clickhouse.query(&format!("DROP TABLE {name}{suffix} SYNC"))?;
    }
    for parent in [MAPS, "/tables"] {
        let left = children(ensemble, parent)?;
        ensure!(!left.iter().any(|n| n == name), "{parent}/{name} is left");
    }
    Ok(())
}

/// Drops a replicated table that has 900 additional znodes with names of `name_len` bytes, and returns the number of
/// requests that this took. ClickHouse limits a removeRecursive to 1000 znodes, so only the server can refuse it.
fn drop_large_table(
    clickhouse: &mut ClickHouse,
    ensemble: &Ensemble,
    name_len: usize,
) -> Result<u64> {
    clickhouse.query(&create_replica("large", "a"))?;
    let mut client = connect(ensemble)?;
    let parent = client.create("/tables/large/extra", b"", PERSISTENT)?;
    for batch in 0..9 {
        let create = |n| {
            create_op(
                &format!("{parent}/{batch}{n:0width$}", width = name_len - 1),
                b"",
            )
        };
        client.multi((0..100).map(create).collect())?;
    }
    ensure!(client.get(&parent, false)?.1.num_children == 900);
    client.close()?;
    let before = clickhouse.requests()?;
    clickhouse.query("DROP TABLE large_a SYNC")?;
    let left = children(ensemble, "/tables")?;
    ensure!(left.is_empty(), "dropped tables are left: {left:?}");
    Ok(clickhouse.requests()? - before)
}

#[test]
fn keeper_map_replicated_table_and_serial_id_queries_succeed_with_each_handshake_variant()
-> Result<()> {
    let ensemble = start_ensemble(&settings())?;
    let servers = ensemble.addresses().into_iter().cycle();
    for (number, ((name, handshake), server)) in HANDSHAKES.into_iter().zip(servers).enumerate() {
        // If compression failed, ClickHouse would silently reconnect without it. The proxy prevents that.
        let proxy = Recorder::to(server)?;
        let mut clickhouse = ClickHouse::start(&[proxy.address], handshake)?;
        use_tables(&mut clickhouse, &ensemble, &format!("t{number}")).context(name)?;
    }
    equal_trees(&ensemble)?;
    Ok(())
}

#[test]
fn filling_keeper_map_table_takes_at_most_25_requests_with_keeper_extensions() -> Result<()> {
    let measure = |name: &str, ensemble: Ensemble| {
        let mut clickhouse = ClickHouse::start(&ensemble.addresses(), "")?;
        let began = Instant::now();
        fill_map(&mut clickhouse, "job")?;
        let (time, requests) = (began.elapsed(), clickhouse.requests()?);
        println!("{name} Keeper's extensions: {requests} requests in {time:.0?}");
        anyhow::Ok(requests)
    };
    let plain = Ensemble::start(Kind::Quorate, 3, &Settings::default())?;
    let without = measure("without", plain)?;
    let with = measure("with", start_ensemble(&settings())?)?;
    ensure!(
        with <= 25 && without > 1000,
        "{with} requests with the extensions, {without} without"
    );
    Ok(())
}
