//! Tests that leader changes are invisible to clients of the servers that stay up.

use anyhow::Result;
use quorate_lab::transfers::{self, Plan};
use quorate_testkit::progress::Progress;

const SHORT: Plan = Plan {
    servers: 3,
    sessions: 40,
    programs: 6,
    count: 6,
    restarts: 1,
    kills: 3,
    apache: 0,
    off: false,
    alone: true,
};

#[test]
fn leader_changes_are_invisible_to_clients_of_surviving_servers() -> Result<()> {
    transfers::run(&Progress::default(), &SHORT)
}

#[test]
fn leader_change_to_apache_server_is_invisible_to_clients() -> Result<()> {
    let plan = Plan {
        apache: 1,
        programs: 0,
        ..SHORT
    };
    transfers::run(&Progress::default(), &plan)
}
