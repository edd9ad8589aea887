//! Tests malformed frames on every port, and kills at random moments under a write load.

use anyhow::Result;
use quorate_lab::faults::garbage;
use quorate_lab::kill_loop;
use quorate_testkit::peers::Kind;
use quorate_testkit::progress::Progress;

#[test]
fn ensemble_keeps_serving_after_garbage_on_all_ports() -> Result<()> {
    let plan = garbage::Plan {
        kind: Kind::Quorate,
        frames: 20_000,
        seed: 20_000,
    };
    garbage::run(&Progress::default(), plan)
}

/// Runs a short kill loop. `./run killloop` runs more kills.
fn kill_repeatedly(servers: usize, kills: u32, no_force_sync: bool) -> Result<()> {
    let plan = kill_loop::Plan {
        kind: Kind::Quorate,
        servers,
        kills,
        no_force_sync,
        seed: kills.into(),
    };
    kill_loop::run(&Progress::default(), plan)
}

#[test]
fn one_server_killed_repeatedly_loses_no_acknowledged_write() -> Result<()> {
    kill_repeatedly(1, 100, false)
}

#[test]
fn three_servers_killed_repeatedly_lose_no_acknowledged_write() -> Result<()> {
    kill_repeatedly(3, 50, false)
}

#[test]
fn kills_without_force_sync_are_not_reported_as_data_loss() -> Result<()> {
    kill_repeatedly(1, 40, true)?;
    kill_repeatedly(3, 40, true)
}
