//! Tests ClickHouse beside other clients and beside Apache's servers.

use anyhow::{Context, Result, bail, ensure};
use quorate_lab::lab::hashes;
use quorate_testkit::client_program::Program;
use quorate_testkit::peers::clickhouse::ClickHouse;
use quorate_testkit::peers::ensemble::START_LIMIT;
use quorate_testkit::peers::{Ensemble, Kind, admin, four_letter, programs, tree, wait_for};

use super::load::{Load, Round};
use super::recorder::Recorder;
use super::{
    create_map, drop_large_table, equal_trees, expect, expect_sessions, fill_map, next_voter,
    settings, start_ensemble, use_tables, wait_for_writes_flag,
};
use crate::binaries;

#[test]
fn kazoo_curator_java_and_clickhouse_clients_share_one_server_without_failures() -> Result<()> {
    let ensemble = start_ensemble(&settings())?;
    // All clients share one server, which must tell for each connection whether the client speaks ZooKeeper's protocol or
    // ClickHouse Keeper's variant.
    let server = ensemble.addresses()[0];
    let connect = server.to_string();
    let mut clickhouse = ClickHouse::start(&[server], "")?;
    let lockers = Program::start(programs::kazoo_and_curator_locking()?, &connect, 2)?;
    // Run the other clients' test programs during ClickHouse's load. The Java program checks that a multiRead of a missing znode
    // still gets ZooKeeper's reply.
    let others = |_: &Load| programs::run_all(binaries(), &connect).map(drop);
    let outcome = Load::during(&mut clickhouse, "beside", Round::Everything, others)?;
    ensure!(outcome.failures.is_empty(), "{outcome}");
    use_tables(&mut clickhouse, &ensemble, "after")?;
    for locker in lockers {
        locker.finish(|report| {
            ensure!(
                report.operations > 2 && report.sessions_lost == 0,
                "{report:?}"
            );
            Ok(())
        })?;
    }
    expect_sessions(&mut clickhouse, 1)
}

fn replace(ensemble: &mut Ensemble, ids: &[u8], kind: Kind) -> Result<()> {
    for id in ids {
        let server = ensemble.server(*id)?;
        server.terminate()?;
        server.become_kind(kind)?;
    }
    ensemble.configure()?;
    ensemble.start_all()?;
    ensemble.wait_serving()
}

/// Checks that no Apache server has found a mismatch between its own digest and the digest in a transaction.
fn check_no_digest_mismatch(ensemble: &Ensemble) -> Result<()> {
    for server in ensemble.servers.iter().filter(|s| s.kind == Kind::Apache) {
        let count = four_letter::monitored(server.client_address(), "zk_digest_mismatches_count")?;
        ensure!(count == "0", "{count} mismatches on server {}", server.id);
    }
    Ok(())
}

#[test]
fn apache_observer_applies_keeper_writes_and_apache_restarts_from_their_log() -> Result<()> {
    let kinds = [Kind::Quorate, Kind::Quorate, Kind::Quorate, Kind::Apache];
    let mut ensemble = Ensemble::placed(&kinds, &settings(), |server| {
        server.observer = server.kind == Kind::Apache;
    })?;
    ensemble.start_all()?;
    ensemble.wait_serving()?;
    wait_for_writes_flag(&ensemble, true)?;
    let mut recorder = Recorder::to(ensemble.addresses()[0])?;
    let mut clickhouse = ClickHouse::start(&[recorder.address], "")?;
    use_tables(&mut clickhouse, &ensemble, "dropped")?;
    fill_map(&mut clickhouse, "kept")?;
    // With names of 2290 bytes, the recursive delete of the table nearly fills the largest transaction that Apache accepts.
    let requests = drop_large_table(&mut clickhouse, &ensemble, 2290)?;
    ensure!(requests < 100, "the removal took {requests} requests");
    recorder.expect("the tables", &["14/502", "22/3", "22/4", "503"])?;
    drop(clickhouse);
    hashes::check_equal(&ensemble)?;
    check_no_digest_mismatch(&ensemble)?;
    let before = equal_trees(&ensemble)?;

    replace(&mut ensemble, &[1, 2, 3, 4], Kind::Apache)?;
    tree::check_equal(&before, &equal_trees(&ensemble)?)?;
    let mut clickhouse = ClickHouse::start(&ensemble.addresses(), "")?;
    clickhouse.query(&create_map("kept"))?;
    expect(&mut clickhouse, "SELECT count() FROM kept", "500")?;
    expect(&mut clickhouse, "SELECT generateSerialID('dropped')", "6")?;
    check_no_digest_mismatch(&ensemble)
}

#[test]
fn apache_voter_disables_keeper_write_extensions_and_can_lead() -> Result<()> {
    let mut ensemble = start_ensemble(&settings())?;
    let leader = ensemble.leader()?;
    let (follower, apache) = (next_voter(leader), next_voter(next_voter(leader)));
    let server = ensemble.server(follower)?.client_address();
    let mut clickhouse = ClickHouse::start(&[server], "")?;

    let join = |_: &Load| {
        replace(&mut ensemble, &[apache], Kind::Apache)?;
        wait_for_writes_flag(&ensemble, false)
    };
    let outcome = Load::during(&mut clickhouse, "joining", Round::Everything, join)?;
    ensure!(outcome.sessions_lost == 1, "{outcome}");

    let transfer = |_: &Load| {
        wait_for("Apache as the leader", START_LIMIT, || {
            let leader = ensemble.current_leader().context("no leader")?;
            if leader == apache {
                return Ok(());
            }
            let leader = ensemble.server(leader)?;
            let answer = admin::transfer(leader.admin_address(), Some(apache));
            bail!("{answer:?}")
        })?;
        ensemble.wait_serving()
    };
    let outcome = Load::during(&mut clickhouse, "leading", Round::Everything, transfer)?;
    println!("Apache becomes the leader: {outcome}");
    use_tables(&mut clickhouse, &ensemble, "under_apache")?;
    ensure!(ensemble.leader()? == apache, "Apache no longer leads");
    hashes::check_equal(&ensemble)?;
    check_no_digest_mismatch(&ensemble)?;

    replace(&mut ensemble, &[apache], Kind::Quorate)?;
    wait_for_writes_flag(&ensemble, true)?;
    use_tables(&mut clickhouse, &ensemble, "back")
}
