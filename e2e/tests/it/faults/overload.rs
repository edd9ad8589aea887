//! Tests that expensive requests and gray failures do not stop the ensemble, and that slow clients keep their sessions.

use anyhow::Result;
use quorate_lab::gray::{self, Failure};
use quorate_lab::{overload, slow_links};
use quorate_testkit::progress::Progress;

#[test]
fn largest_legal_requests_of_every_type_cause_no_election_or_crash() -> Result<()> {
    let (only, mixed) = (Vec::new(), false);
    overload::run(&Progress::default(), &overload::Plan { only, mixed })
}

#[test]
fn closing_session_with_million_ephemerals_causes_no_election_in_ensemble_with_apache_server()
-> Result<()> {
    let (only, mixed) = (vec!["million-ephemerals".to_owned()], true);
    overload::run(&Progress::default(), &overload::Plan { only, mixed })
}

#[test]
fn writes_continue_when_leader_has_hung_disk_or_one_way_packet_loss() -> Result<()> {
    let plan = gray::Plan {
        failures: vec![Failure::HungDisk, Failure::QuorumIn, Failure::ElectionIn],
    };
    gray::run(&Progress::default(), &plan)
}

#[test]
fn lock_holders_on_slow_links_keep_their_sessions_or_learn_of_the_loss_first() -> Result<()> {
    slow_links::run(&Progress::default(), &slow_links::Plan::default())
}
