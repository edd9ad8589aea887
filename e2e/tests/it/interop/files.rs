//! Tests that Apache and Quorate can each start from the other's data directory.

use std::fs;

use anyhow::Result;
use quorate_lab::lab::alarms;
use quorate_testkit::peers::{Ensemble, Kind, Settings, tree};

use super::{equal_trees, write_some};

/// Switches all servers from the implementation `from` to `to` and back, with writes before each switch, and checks
/// that the tree is unchanged. Snapshots are frequent, so that both logs and snapshots are read.
fn transfer(from: Kind, to: Kind, servers: usize) -> Result<()> {
    let settings = Settings {
        extra: vec!["snapCount=100".to_owned()],
        ..Settings::default()
    };
    let mut ensemble = Ensemble::start(from, servers, &settings)?;
    for (turn, kind) in [to, from].into_iter().enumerate() {
        write_some(
            ensemble.server(1)?.client_address(),
            &format!("/turn-{turn}"),
        )?;
        let before = equal_trees(&ensemble)?;
        for server in &mut ensemble.servers {
            server.terminate()?;
            server.become_kind(kind)?;
        }
        ensemble.configure()?;
        ensemble.start_all()?;
        ensemble.wait_serving()?;
        tree::check_equal(&before, &equal_trees(&ensemble)?)?;
    }
    Ok(())
}

#[test]
fn apache_reads_our_files() -> Result<()> {
    transfer(Kind::Quorate, Kind::Apache, 1)
}

#[test]
fn quorate_reads_apache_files() -> Result<()> {
    transfer(Kind::Apache, Kind::Quorate, 1)
}

#[test]
fn ensemble_data_survives_switch_from_apache_to_quorate_and_back() -> Result<()> {
    transfer(Kind::Apache, Kind::Quorate, 3)
}

#[test]
fn member_with_apaches_unfinished_snapshot_newer_than_its_log_is_synchronized() -> Result<()> {
    let mut ensemble = Ensemble::start(Kind::Apache, 3, &Settings::default())?;
    let leader = ensemble.leader()?;
    write_some(ensemble.server(leader)?.client_address(), "/before")?;
    let before = equal_trees(&ensemble)?;
    let follower = leader % 3 + 1;
    let server = ensemble.server(follower)?;
    server.terminate()?;
    let snapshot = server
        .data_directory()
        .join("version-2/snapshot.ff00000001");
    fs::write(&snapshot, "")?;
    server.become_kind(Kind::Quorate)?;
    assert_eq!(server.unfinished_snapshots, [snapshot]);

    ensemble.configure()?;
    ensemble.server(follower)?.start()?;
    ensemble.wait_serving()?;
    tree::check_equal(&before, &equal_trees(&ensemble)?)?;
    assert_eq!(alarms::set_aside(&ensemble)?.len(), 1);
    alarms::check_none(&ensemble)?;

    // The log check tolerates the message about the damaged snapshot only because Apache is known to have left that file
    // unfinished. Without that knowledge, the check must fail.
    ensemble.server(follower)?.unfinished_snapshots.clear();
    assert!(alarms::check_none(&ensemble).is_err());
    Ok(())
}
