//! Tests when the planner adds and removes voters, and when it removes the pods of former voters.

use super::*;
use crate::ensemble::plan::plan as whole;
use crate::ensemble::plan::regressions::{bootstrapped, with_joiner};
use crate::ensemble::plan::tests::said;
use crate::fixtures::{healthy, now, valid};
use crate::members::{ConfigVersion, MemberReport};

fn report(observed: &mut Observed, id: u8) -> &mut MemberReport {
    observed.voter_mut(id).report.as_mut().unwrap()
}

/// Returns an observation of five servers, of which those in `informed` have the new config with only three voters.
fn shrunk(informed: &[u8]) -> Observed {
    let mut observed = healthy(&valid(5), 1);
    for id in informed {
        let config = &mut report(&mut observed, *id).config;
        config.version = ConfigVersion(7);
        config.voters = [1, 2, 3].into();
    }
    observed
}

#[test]
fn pods_of_removed_voters_stay_until_the_new_config_has_propagated() {
    let all = [1, 2, 3, 4, 5];
    let mut changing = shrunk(&all);
    report(&mut changing, 1).config.proposed = true;
    let mut joining = shrunk(&[1, 2, 3, 4]);
    report(&mut joining, 5).serving = false;
    let mut stopping = shrunk(&[1, 2, 3, 4]);
    stopping.voter_mut(5).terminating = true;
    for (name, observed, voter_replicas, why) in [
        ("all have the config", shrunk(&all), 3, "in progress"),
        (
            "a quorum has it, and one is silent",
            shrunk(&all).silent(3),
            3,
            "in progress",
        ),
        (
            "only one is heard",
            shrunk(&all).silent(2).silent(3),
            5,
            "waiting until a quorum has the config without the removed voters",
        ),
        (
            "one that serves does not have it",
            shrunk(&[1, 2, 3, 4]),
            5,
            "waiting until demo-voter-4 has the new config",
        ),
        ("it does not serve", joining, 3, "in progress"),
        ("it stops", stopping, 3, "in progress"),
        (
            "the next change is under way",
            changing,
            5,
            "waiting for a reconfiguration in progress",
        ),
    ] {
        let plan = whole(&bootstrapped(5, 3), &observed, now());
        let expected = format!("2 voters to remove; {why}");
        assert_eq!(
            (plan.voter_replicas, said(&plan)),
            (voter_replicas, expected),
            "{name}"
        );
    }
}

#[test]
fn voter_is_removed_only_if_the_remaining_voters_form_a_quorum() {
    let rest = || healthy(&valid(3), 1);
    let reported = |observed: Observed| said(&whole(&bootstrapped(3, 1), &observed, now()));
    let goes = "removing demo-voter-2 from the voters";
    assert_eq!(reported(rest()), goes);
    assert_eq!(
        reported(rest().starting(2, 5)),
        "2 voters to remove; only 1 of the 2 remaining voters follow the leader, and a quorum needs 2; \
         waiting for demo-voter-1"
    );
    // An outdated voter that is about to be removed is not restarted first.
    assert_eq!(reported(rest().outdated(&[2])), goes);
}

#[test]
fn voter_is_added_only_if_all_others_follow_and_run_the_new_spec() {
    let three = valid(3);
    let reported = |change: fn(Observed) -> Observed| {
        let observed = change(with_joiner(healthy(&three, 1), &three, 4, 1));
        said(&whole(&bootstrapped(3, 5), &observed, now()))
    };
    assert_eq!(reported(|o| o), "making demo-voter-3 a voter");
    assert_eq!(
        reported(|o| o.starting(2, 5)),
        "2 voters to add; waiting for demo-voter-1 to follow the leader"
    );
    let restarts = "restarting demo-voter-1 with the new spec";
    assert_eq!(reported(|o| o.outdated(&[2])), restarts);
}

#[test]
fn recreated_stateful_set_has_replicas_for_the_non_terminating_pods() {
    let three = valid(3);
    let mut observed = with_joiner(healthy(&three, 1), &three, 4, 1).leaderless();
    observed.voter_set = None;
    assert_eq!(whole(&three, &observed, now()).voter_replicas, 4);
    observed.voter_mut(4).terminating = true;
    assert_eq!(whole(&three, &observed, now()).voter_replicas, 3);
}
