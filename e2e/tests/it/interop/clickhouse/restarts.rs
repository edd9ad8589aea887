//! Tests and measures how killed leaders and rolling restarts affect ClickHouse.

use std::ops::RangeInclusive;

use anyhow::{Result, ensure};
use quorate_testkit::peers::Ensemble;
use quorate_testkit::peers::clickhouse::ClickHouse;

use super::load::{Load, Outcome, Round};
use super::{
    HANDSHAKES, IN_ORDER, addresses_from, children, equal_trees, next_voter, settings,
    start_ensemble, wait_for_writes_flag,
};

/// Kills the leader once for each variant of ClickHouse's handshake (with and without compression and 64-bit xids). `choose` maps
/// the leader's id to the server that ClickHouse is connected to.
fn kill_leaders(choose: fn(u8) -> u8, check: fn(&Ensemble, &Outcome) -> Result<()>) -> Result<()> {
    let mut ensemble = start_ensemble(&settings())?;
    for (number, (name, handshake)) in HANDSHAKES.into_iter().enumerate() {
        let leader = ensemble.leader()?;
        let servers = addresses_from(&ensemble, choose(leader));
        let mut clickhouse = ClickHouse::start(&servers, &format!("{IN_ORDER}{handshake}"))?;
        let table = format!("during{number}");
        let kill = |_: &Load| ensemble.server(leader)?.kill();
        let outcome = Load::during(&mut clickhouse, &table, Round::Everything, kill)?;
        println!("{name}: {outcome}");
        ensemble.start_all()?;
        ensemble.wait_serving()?;
        wait_for_writes_flag(&ensemble, true)?;
        check(&ensemble, &outcome)?;
    }
    Ok(())
}

#[test]
fn a_session_on_a_follower_survives_a_killed_leader() -> Result<()> {
    kill_leaders(next_voter, |ensemble, outcome| {
        let is_unaffected = outcome.sessions_lost == 0 && outcome.failures.is_empty();
        ensure!(is_unaffected, "{outcome}");
        let ids = &outcome.ids;
        ensure!(
            ids.iter().zip(0..).all(|(id, n)| *id == n),
            "a gap: {ids:?}"
        );
        let left = children(ensemble, "/tables")?;
        ensure!(left.is_empty(), "dropped tables are left: {left:?}");
        Ok(())
    })
}

#[test]
fn a_client_of_the_killed_leader_recovers_in_a_new_session() -> Result<()> {
    kill_leaders(
        |leader| leader,
        |_, outcome| {
            ensure!(outcome.sessions_lost >= 1, "{outcome}");
            Ok(())
        },
    )
}

/// Restarts the servers as the operator does: one at a time, with SIGTERM, and the leader last.
fn restart_all(ensemble: &mut Ensemble, load: &Load) -> Result<()> {
    let mut id = ensemble.leader()?;
    for _ in 0..3 {
        id = next_voter(id);
        ensemble.server(id)?.terminate()?;
        load.wait_for_rounds()?;
        ensemble.start_all()?;
        ensemble.wait_serving()?;
        load.wait_for_rounds()?;
    }
    Ok(())
}

/// ClickHouse's settings during a rolling restart, and the number of sessions that it may lose with them.
struct Case {
    name: &'static str,
    zookeeper: &'static str,
    lists_leader_first: bool,
    /// A retry setting for ClickHouse, as the argument of a `SET` statement.
    retries: Option<&'static str>,
    sessions_lost: RangeInclusive<u64>,
}

const DEFAULTS: Case = Case {
    name: "default settings",
    zookeeper: "",
    lists_leader_first: false,
    retries: None,
    sessions_lost: 1..=3,
};

const NO_RETRIES: &str = "insert_keeper_max_retries = 0";

const CASES: [Case; 4] = [
    DEFAULTS,
    Case {
        name: "no retries",
        retries: Some(NO_RETRIES),
        ..DEFAULTS
    },
    Case {
        name: "in_order, a follower first",
        zookeeper: IN_ORDER,
        sessions_lost: 2..=2,
        ..DEFAULTS
    },
    Case {
        name: "in_order, the leader first, short backoff",
        zookeeper: IN_ORDER,
        lists_leader_first: true,
        retries: Some("insert_keeper_retry_initial_backoff_ms = 10"),
        sessions_lost: 1..=1,
    },
];

#[test]
fn a_rolling_restart_fails_no_insert_that_is_retried() -> Result<()> {
    let mut ensemble = start_ensemble(&settings())?;
    for (number, case) in CASES.into_iter().enumerate() {
        let leader = ensemble.leader()?;
        let first = match case.lists_leader_first {
            true => leader,
            false => next_voter(leader),
        };
        let mut clickhouse = ClickHouse::start(&addresses_from(&ensemble, first), case.zookeeper)?;
        if let Some(retries) = case.retries {
            clickhouse.query(&format!("SET {retries}"))?;
        }
        let restart = |load: &Load| restart_all(&mut ensemble, load);
        let table = format!("t{number}");
        let outcome = Load::during(&mut clickhouse, &table, Round::Insert, restart)?;
        println!("{}: {outcome}", case.name);
        let may_fail = case.retries == Some(NO_RETRIES);
        ensure!(may_fail || outcome.failures.is_empty(), "{outcome}");
        ensure!(
            case.sessions_lost.contains(&outcome.sessions_lost),
            "{outcome}"
        );
    }
    equal_trees(&ensemble)?;
    Ok(())
}
