//! Tests how the planner accepts, refuses and executes a request to recover from the loss of a quorum.

use quorate_admin::{History, Zxid};
use quorate_crd::condition_type::QUORUM_AVAILABLE;

use super::*;
use crate::ensemble::plan::Plan;
use crate::ensemble::plan::tests::{condition, without_data};
use crate::fixtures::{healthy, now, valid, valid_with_observers};

const FROM_2: &str = "from=demo-voter-1 zxid=0x100000005 at=1";

fn asking(request: &str) -> ValidatedEnsemble {
    ValidatedEnsemble {
        recovery_request: Some(request.to_owned()),
        ..valid(3)
    }
}

fn planned(ensemble: &ValidatedEnsemble, observed: &Observed) -> Plan {
    crate::ensemble::plan::plan(ensemble, observed, now())
}

/// Asserts that the planner refuses the recovery `request` and leaves the membership unchanged. Returns the reason.
#[track_caller]
fn refused(request: &str, observed: &Observed) -> String {
    let ensemble = asking(request);
    let plan = planned(&ensemble, observed);
    let record = plan.recovery.expect("it is decided");
    assert_eq!(plan.members.voters, [1, 2, 3].into(), "{record:?}");
    assert_eq!((record.request.as_str(), &record.config), (request, &None));
    record.refused.expect("it is refused")
}

/// Returns `ensemble` as the next reconcile sees it, after the membership and recovery record of `plan` were persisted.
fn latched(ensemble: &ValidatedEnsemble, plan: &Plan) -> ValidatedEnsemble {
    ValidatedEnsemble {
        recorded_membership: Some(plan.members.clone()),
        recovery: plan.recovery.clone(),
        ..ensemble.clone()
    }
}

/// Returns an observation in which servers 1 and 3 have lost their volumes, and only server 2 has data.
fn lost() -> Observed {
    without_data(&[1, 3])
}

#[test]
fn quorum_loss_message_suggests_recover_only_if_a_server_has_data() {
    let message = condition(&planned(&valid(3), &lost()), QUORUM_AVAILABLE)
        .message
        .clone();
    assert!(
        message.contains("kubectl quorate recover demo -n default"),
        "{message}"
    );
    let message = condition(
        &planned(&valid(3), &without_data(&[1, 2, 3])),
        QUORUM_AVAILABLE,
    )
    .message
    .clone();
    assert!(!message.contains("quorate recover"), "{message}");
}

#[test]
fn recovery_source_becomes_the_only_voter_and_restarts_after_the_decision_is_persisted() {
    let ensemble = asking(FROM_2);
    let first = planned(&ensemble, &lost());
    assert_eq!(first.step, None, "it is on record first");
    assert_eq!(first.members.voters, [2].into());
    assert!(
        first
            .members
            .version
            .is_forked_since(ConfigVersion(1 << 32))
    );
    assert_eq!(first.voter_replicas, 3, "the others keep their pods");
    let record = first.recovery.clone().unwrap();
    assert_eq!(record.from.as_deref(), Some("demo-voter-1"));
    assert_eq!(record.zxid.as_deref(), Some("0x100000005"));
    assert_eq!(record.refused, None);

    let ensemble = latched(&ensemble, &first);
    let second = planned(&ensemble, &lost());
    assert_eq!(second.members, first.members);
    let Some(Step::Restart {
        pod, reason: why, ..
    }) = &second.step
    else {
        panic!("{:?}", second.step);
    };
    assert_eq!(
        (pod.as_str(), *why),
        ("demo-voter-1", RestartReason::Recovering)
    );

    // Once server 2 leads with the forced config, no recovery step is repeated.
    let mut recovered = lost();
    let voters = BTreeSet::from([2]);
    recovered
        .voters
        .insert(2, crate::fixtures::voter(&ensemble, 2, &voters, 2));
    let config = &mut recovered.voter_mut(2).report.as_mut().unwrap().config;
    config.version = first.members.version;
    let third = planned(&ensemble, &recovered);
    assert_eq!((third.leader, third.step), (Some(2), None));
    assert_eq!(third.recovery, Some(record));
}

#[test]
fn server_still_serving_the_pre_recovery_membership_is_restarted() {
    let ensemble = asking(FROM_2);
    let ensemble = latched(&ensemble, &planned(&ensemble, &lost()));
    // The two abandoned voters were only partitioned, and still serve with the old membership.
    let plan = planned(&ensemble, &healthy(&ensemble, 1).silent(2));
    assert_eq!(plan.leader, None);
    let Some(Step::Restart {
        pod, reason: why, ..
    }) = &plan.step
    else {
        panic!("{:?}", plan.step);
    };
    assert_eq!(
        (pod.as_str(), *why),
        ("demo-voter-0", RestartReason::Recovering)
    );
}

#[test]
fn recovery_is_refused_while_a_leader_exists_or_could_exist() {
    let three = valid(3);
    let said = refused(FROM_2, &healthy(&three, 1));
    assert!(said.contains("demo-voter-0 is the leader"), "{said}");
    // Two voters do not answer, so they could have elected a leader between them.
    let silent = healthy(&three, 1).leaderless().silent(1).silent(3);
    let said = refused(FROM_2, &silent);
    assert!(
        said.contains("--abandon demo-voter-0 --abandon demo-voter-2"),
        "{said}"
    );
    let one = refused(
        "from=demo-voter-1 zxid=0x100000005 abandon=demo-voter-0 at=1",
        &silent,
    );
    assert!(one.contains("with --abandon demo-voter-2"), "{one}");
    let ensemble =
        asking("from=demo-voter-1 zxid=0x100000005 abandon=demo-voter-0,demo-voter-2 at=1");
    assert_eq!(planned(&ensemble, &silent).members.voters, [2].into());
    // All voters have their data and are only electing a leader, so no recovery is needed.
    let said = refused(FROM_2, &healthy(&three, 1).leaderless());
    assert!(said.contains("wait until they elect a leader"), "{said}");
    let mut follows = lost();
    follows.voter_mut(3).report.as_mut().unwrap().serving = true;
    let said = refused(FROM_2, &follows);
    assert!(said.contains("demo-voter-2 serves clients"), "{said}");
}

#[test]
fn recovery_is_refused_if_the_request_does_not_match_the_observed_state() {
    for (request, part) in [
        ("from=demo-voter-1 zxid=0x100000004 at=1", "is 0x100000005"),
        ("from=demo-voter-0 zxid=0x0 at=1", "is empty or damaged"),
        (
            "from=other-voter-0 zxid=0x0 at=1",
            "is not a server of this ZkEnsemble",
        ),
        (
            "from=demo-voter-1 zxid=0x100000005 abandon=demo-voter-0 at=1",
            "without --abandon demo-voter-0",
        ),
        ("yes", "kubectl quorate recover"),
    ] {
        let said = refused(request, &lost());
        assert!(said.contains(part), "{said}");
    }
    let said = refused(FROM_2, &lost().silent(2));
    assert!(said.contains("does not answer"), "{said}");
}

#[test]
fn recovery_is_accepted_only_from_the_server_with_the_highest_zxid() {
    let mut five = healthy(&valid(5), 1).leaderless();
    for id in [1, 4, 5] {
        let report = five.voter_mut(id).report.as_mut().unwrap();
        (report.history, report.epoch) = (History::Lost, 0);
        report.zxid_logged = Zxid::ZERO;
    }
    five.voter_mut(3).report.as_mut().unwrap().zxid_logged = Zxid::from_u64(0x1_0000_0009);
    let decided = |request: &str| {
        let ensemble = ValidatedEnsemble {
            recovery_request: Some(request.to_owned()),
            ..valid(5)
        };
        planned(&ensemble, &five)
    };
    let less = decided(FROM_2).recovery.unwrap().refused.unwrap();
    assert!(less.contains("demo-voter-2 has more"), "{less}");
    let most = decided("from=demo-voter-2 zxid=0x100000009 at=1");
    assert_eq!(most.members.voters, [3].into());
}

#[test]
fn refused_recovery_request_is_not_reevaluated_until_it_changes() {
    let ensemble = asking(FROM_2);
    let healthy = healthy(&ensemble, 1);
    let refused = planned(&ensemble, &healthy);
    // A refused request stays refused, even if the quorum is lost later.
    let later = planned(&latched(&ensemble, &refused), &lost());
    assert_eq!(later.members.voters, [1, 2, 3].into());
    assert_eq!((later.step, &later.recovery), (None, &refused.recovery));
    let again = ValidatedEnsemble {
        recovery_request: Some(FROM_2.replace("at=1", "at=2")),
        ..latched(&ensemble, &refused)
    };
    assert_eq!(planned(&again, &lost()).members.voters, [2].into());
}

#[test]
fn second_request_is_refused_and_the_running_recovery_continues() {
    let ensemble = asking(FROM_2);
    let again = ValidatedEnsemble {
        recovery_request: Some(FROM_2.replace("at=1", "at=2")),
        ..latched(&ensemble, &planned(&ensemble, &lost()))
    };
    let plan = planned(&again, &lost());
    assert!(plan.recovery.unwrap().refused.is_some());
    assert_eq!(plan.members.voters, [2].into());
    let Some(Step::Restart {
        pod, reason: why, ..
    }) = &plan.step
    else {
        panic!("{:?}", plan.step);
    };
    assert_eq!(
        (pod.as_str(), *why),
        ("demo-voter-1", RestartReason::Recovering)
    );
}

#[test]
fn recovery_epoch_is_deterministic_and_differs_per_ensemble_uid_and_request() {
    let version = |ensemble: &ValidatedEnsemble| planned(ensemble, &lost()).members.version;
    let mut other_object = asking(FROM_2);
    other_object.owner.uid = "another".to_owned();
    let other_request = asking(&FROM_2.replace("at=1", "at=2"));
    let versions = [asking(FROM_2), asking(FROM_2), other_object, other_request];
    assert_eq!(BTreeSet::from_iter(versions.iter().map(version)).len(), 3);
}

#[test]
fn recovery_is_refused_until_an_observer_with_a_higher_zxid_is_abandoned_at_that_zxid() {
    let ensemble = valid_with_observers(3);
    let mut observed = lost();
    observed.observers = healthy(&ensemble, 1).observers;
    let group = observed.observers.values_mut().next().unwrap();
    let observer = group.pods.values_mut().next().unwrap();
    observer.report.as_mut().unwrap().zxid_logged = Zxid::from_u64(0x1_0000_0009);
    let pod = observer.pod.clone();
    for unseen in [pod.clone(), format!("{pod}@0x100000008")] {
        let said = refused(&format!("{FROM_2} abandon={unseen}"), &observed);
        assert!(
            said.ends_with(&format!("--abandon {pod}@0x100000009")),
            "{said}"
        );
    }
    let seen = asking(&format!("{FROM_2} abandon={pod}@0x100000009"));
    assert_eq!(planned(&seen, &observed).members.voters, [2].into());
}

#[test]
fn recovery_from_a_non_voting_server_with_the_highest_zxid_makes_it_the_only_voter() {
    let mut observed = lost();
    let mut spare = observed.voters[&2].clone();
    spare.pod = "demo-voter-3".to_owned();
    let report = spare.report.as_mut().unwrap();
    (report.server_id, report.zxid_logged) = (4, Zxid::from_u64(0x1_0000_0009));
    observed.voters.insert(4, spare);
    assert!(refused(FROM_2, &observed).contains("demo-voter-3 has more"));
    let plan = planned(
        &asking("from=demo-voter-3 zxid=0x100000009 at=1"),
        &observed,
    );
    assert_eq!(plan.members.voters, [4].into());
}

#[test]
fn recovery_is_refused_with_an_abandon_hint_while_a_non_member_pod_is_unreachable() {
    let mut observed = lost();
    observed.voter_set.as_mut().unwrap().replicas = 4;
    let said = refused(FROM_2, &observed);
    assert!(said.contains("--abandon demo-voter-3"), "{said}");
}

#[test]
fn recovery_source_that_already_has_the_new_membership_is_not_restarted_again() {
    let ensemble = asking(FROM_2);
    let first = planned(&ensemble, &lost());
    let mut observed = lost();
    let config = &mut observed.voter_mut(2).report.as_mut().unwrap().config;
    (config.version, config.voters) = (first.members.version, [2].into());
    assert_eq!(planned(&latched(&ensemble, &first), &observed).step, None);
}

#[test]
fn recovery_is_refused_if_the_new_epoch_would_overflow() {
    for (epoch, is_refused) in [
        ((1 << 31) - (5 << 16), false),
        ((1 << 31) - (1 << 16), true),
    ] {
        let mut observed = lost();
        observed.voter_mut(2).report.as_mut().unwrap().epoch = epoch;
        let record = planned(&asking(FROM_2), &observed).recovery.unwrap();
        assert_eq!(record.refused.is_some(), is_refused, "{record:?}");
    }
}

#[test]
fn quorum_loss_message_lists_no_unreachable_servers_if_all_answer() {
    let plan = planned(&valid(3), &lost());
    let message = &condition(&plan, QUORUM_AVAILABLE).message;
    assert!(!message.contains("does not answer"), "{message}");
}
