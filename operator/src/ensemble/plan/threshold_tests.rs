//! Boundary tests for the planner's timeouts, grace periods and maximum replication lag.

use quorate_crd::condition_type::{DEGRADED, PROGRESSING, QUORUM_AVAILABLE};

use super::regressions::{bootstrapped, with_joiner};
use super::safeguards::is_held;
use super::tests::{condition, said, without_data};
use super::*;
use crate::ensemble::observe::Fault;
use crate::fixtures::{healthy, now, seconds_ago, valid, valid_with_observers};

/// Asserts that the predicate is false at `seconds` and true one second later.
#[track_caller]
fn begins_after(seconds: i64, predicate: impl Fn(i64) -> bool) {
    assert!(
        !predicate(seconds) && predicate(seconds + 1),
        "after {seconds} s"
    );
}

fn reason(observed: &Observed, kind: &str) -> &'static str {
    condition(&plan(&valid(3), observed, now()), kind)
        .reason
        .as_str()
}

#[test]
fn next_restart_waits_for_the_stabilization_period() {
    let rest = || healthy(&valid(3), 2).outdated(&[1]);
    begins_after(STABILIZATION_S - 1, |seconds| {
        let mut observed = rest();
        observed.voter_mut(3).ready_since = Some(seconds_ago(seconds));
        plan(&valid(3), &observed, now()).step.is_some()
    });
}

#[test]
fn faults_are_reported_only_after_their_grace_period_or_deadline() {
    let rest = || healthy(&valid(3), 2);
    begins_after(START_GRACE_S, |seconds| {
        reason(&rest().unready(3, seconds), DEGRADED) == "VotersUnavailable"
    });
    begins_after(START_GRACE_S, |seconds| {
        reason(&rest().starting(3, seconds), DEGRADED) == "VotersUnavailable"
    });
    begins_after(PROGRESS_DEADLINE_S, |seconds| {
        reason(&rest().starting(3, seconds), PROGRESSING) == "DeadlineExceeded"
    });
    begins_after(START_GRACE_S, |seconds| {
        let mut election = rest().leaderless();
        election.voter_set.as_mut().unwrap().created = Some(seconds_ago(seconds));
        assert_eq!(reason(&election, DEGRADED), "QuorumLost");
        // Only an ensemble that is still bootstrapping gets a grace period before it reports `QuorumLost`.
        let mut young = valid(3);
        young.formation.complete = false;
        condition(&plan(&young, &election, now()), DEGRADED).reason == "QuorumLost"
    });
    begins_after(10, |seconds| {
        let mut placeless = rest().starting(3, seconds);
        placeless.voter_mut(3).fault = Some(Fault::Unschedulable);
        reason(&placeless, DEGRADED) == "NoNodeFits"
    });
    begins_after(30, |seconds| {
        let mut empty = without_data(&[1, 3]);
        empty.voter_mut(3).created = Some(seconds_ago(seconds));
        reason(&empty, QUORUM_AVAILABLE) == "QuorumDataLost"
    });
}

#[test]
fn voter_rollout_waits_for_an_unready_observer_only_for_the_start_grace_period() {
    let ensemble = valid_with_observers(3);
    begins_after(START_GRACE_S, |seconds| {
        let mut observed = healthy(&ensemble, 1).outdated(&[2]);
        let pods = &mut observed.observers.get_mut("a").unwrap().pods;
        for pod in pods.values_mut() {
            (pod.ready_since, pod.report) = (None, None);
            pod.unready_since = Some(seconds_ago(seconds));
        }
        plan(&ensemble, &observed, now()).step.is_some()
    });
}

/// Builds an ensemble in which voter 1 is outdated and down, and voter 3 has been starting for `seconds`.
fn two_down(seconds: i64) -> Observed {
    let observed = healthy(&valid(3), 2).outdated(&[1]);
    observed.starting(1, 200).starting(3, seconds)
}

#[test]
fn restart_of_a_down_voter_waits_for_another_starting_voter_unless_it_crashes() {
    let reported = |observed: Observed| said(&plan(&valid(3), &observed, now()));
    let waits = "1 voter to restart; waiting for demo-voter-2, which is starting";
    let goes = "restarting demo-voter-0 with the new spec";
    assert_eq!(reported(two_down(20)), waits);
    assert_eq!(reported(two_down(200)), goes);
    // A crashing voter cannot recover with its old template, so its restart does not wait for the starting voter.
    assert_eq!(reported(two_down(20).crashing(1)), goes);
}

#[test]
fn restart_waits_for_the_progress_deadline_if_no_voter_answers() {
    let goes = |ensemble: &ValidatedEnsemble, observed: &Observed| {
        plan(ensemble, observed, now()).step.is_some()
    };
    begins_after(START_GRACE_S, |seconds| goes(&valid(3), &two_down(seconds)));
    // If no voter answers, the starting voters may be following a leader that is unreachable too, so the longer
    // deadline applies.
    begins_after(PROGRESS_DEADLINE_S, |seconds| {
        goes(&valid(3), &two_down(seconds).silent(2))
    });
    let mut young = valid(3);
    young.formation.complete = false;
    begins_after(START_GRACE_S, |seconds| {
        goes(&young, &two_down(seconds).silent(2))
    });
}

#[test]
fn unready_follower_is_classified_outdated_and_unready_after_the_grace_period() {
    begins_after(START_GRACE_S, |seconds| {
        let observed = healthy(&valid(3), 2).outdated(&[3]).silent(3);
        let step = plan(&valid(3), &observed.unready(3, seconds), now()).step;
        let Some(Step::Restart { reason: why, .. }) = step else {
            panic!("{step:?}");
        };
        why == RestartReason::OutdatedAndUnready
    });
}

#[test]
fn joining_server_gets_a_vote_only_if_it_lags_by_at_most_a_second() {
    let three = valid(3);
    let step = |lag| {
        let mut observed = with_joiner(healthy(&three, 1), &three, 4, 1);
        let learners = &mut observed.voter_mut(1).report.as_mut().unwrap().learners;
        learners.last_mut().unwrap().lag_ms = lag;
        plan(&bootstrapped(3, 5), &observed, now()).step
    };
    assert!(matches!(
        step(1000),
        Some(Step::AddVoter { server_id: 4, .. })
    ));
    assert_eq!(step(1001), None);
}

#[test]
fn paused_rollout_allows_only_repair_restarts_and_refused_settings_only_those_of_absent_voters() {
    use RestartReason::{
        OutdatedAndAbsent, OutdatedAndUnready, OutdatedFollower, OutdatedLeader, OutdatedObserver,
        OutdatedWithoutVote, Recovering, VolumePending,
    };
    let refused = SettingsState::Refused(vec!["demo-voter-0".to_owned()]);
    for (why, when_held, when_refused) in [
        (OutdatedAndAbsent, false, false),
        (OutdatedAndUnready, false, true),
        (VolumePending, false, true),
        (Recovering, false, true),
        (OutdatedWithoutVote, true, true),
        (OutdatedObserver, true, true),
        (OutdatedFollower, true, true),
        (OutdatedLeader, true, true),
    ] {
        assert!(!is_held(why, &SettingsState::Applied, false), "{why:?}");
        assert_eq!(
            is_held(why, &SettingsState::Applied, true),
            when_held,
            "{why:?}"
        );
        assert_eq!(is_held(why, &refused, true), when_refused, "{why:?}");
    }
}
