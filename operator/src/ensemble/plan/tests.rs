//! Table-driven tests of the planner that map an observed state to the expected step and conditions.

use quorate_admin::Zxid;
use quorate_crd::condition_type::{
    CERTIFICATES_VALID, DEGRADED, PROGRESSING, QUORUM_AVAILABLE, READY,
};
use quorate_crd::{Day, Updates, Window};

use super::*;
use crate::ensemble::condition::ConditionStatus;
use crate::ensemble::observe::Fault;
use crate::ensemble::validate::validate;
use crate::fixtures::{defaults, ensemble, healthy, now, seconds_ago, valid, valid_with_tls};

/// Summarizes a plan as "POD REASON" for its step, or as the reason of `Progressing` if it has no step.
fn conclusion(plan: &Plan) -> String {
    match &plan.step {
        Some(Step::Restart {
            pod, reason: why, ..
        }) => format!("{pod} {why:?}"),
        Some(Step::AddVoter { pod, .. } | Step::RemoveVoter { pod, .. }) => {
            format!("{pod} {}", plan.step.as_ref().unwrap().reason())
        }
        Some(step @ Step::ReplaceVoter { pods, .. }) => {
            format!("{} {}", pods.join(" "), step.reason())
        }
        Some(Step::GrowVolume { pod, .. }) => format!("{pod} GrowingVolume"),
        Some(
            step @ (Step::RecreateSet { .. }
            | Step::DeleteVolume { .. }
            | Step::ScaleOldSet { .. }
            | Step::MoveVote { .. }
            | Step::ChangeMember { .. }
            | Step::ChangeClientAddresses { .. }
            | Step::TransferLeadership { .. }
            | Step::FinishMigration { .. }),
        ) => step.reason().to_string(),
        Some(step @ Step::Bootstrap { servers, .. }) => {
            format!("{} {}", servers.len(), step.reason())
        }
        None => reason(plan, PROGRESSING).to_owned(),
    }
}

/// Returns the description of the plan's step, or the message of `Progressing` if it has no step.
pub(super) fn said(plan: &Plan) -> String {
    match &plan.step {
        Some(step) => step.text(),
        None => condition(plan, PROGRESSING).message.clone(),
    }
}

pub(super) fn condition<'a>(plan: &'a Plan, kind: &str) -> &'a Condition {
    plan.conditions
        .iter()
        .find(|condition| condition.kind == kind)
        .unwrap()
}

fn reason(plan: &Plan, kind: &str) -> &'static str {
    condition(plan, kind).reason.as_str()
}

#[track_caller]
fn check(name: &str, observed: Observed, expected: &str) {
    let ensemble = valid(i32::try_from(observed.voters.len().max(3)).unwrap());
    let plan = plan(&ensemble, &observed, now());
    assert_eq!(conclusion(&plan), expected, "{name}: {plan:#?}");
}

#[track_caller]
fn check_conditions(name: &str, observed: &Observed, expected: [(&str, ConditionStatus, &str); 4]) {
    let plan = plan(&valid(3), observed, now());
    for (kind, status, reason) in expected {
        let found = condition(&plan, kind);
        assert_eq!(
            (found.status, found.reason.as_str()),
            (status, reason),
            "{name}: {kind}: {plan:#?}"
        );
    }
}

#[test]
fn outdated_voters_restart_followers_first_and_the_leader_last() {
    let three = valid(3);
    let rest = || healthy(&three, 2);
    check("none outdated", rest(), "Converged");
    check(
        "all outdated",
        rest().outdated(&[1, 2, 3]),
        "demo-voter-2 OutdatedFollower",
    );
    check(
        "one follower left",
        rest().outdated(&[1, 2]),
        "demo-voter-0 OutdatedFollower",
    );
    check(
        "leader left",
        rest().outdated(&[2]),
        "demo-voter-1 OutdatedLeader",
    );
    let five = valid(5);
    let all = healthy(&five, 5).outdated(&[1, 2, 3, 4, 5]);
    check("five", all, "demo-voter-3 OutdatedFollower");
}

#[test]
fn active_voter_is_not_restarted_while_another_is_unavailable() {
    let three = valid(3);
    let rest = || healthy(&three, 2).outdated(&[1, 2]);
    check("one is starting", rest().starting(3, 5), "RollingOut");
    check("one is crashing", rest().crashing(3), "RollingOut");
    check(
        "one has no pod",
        {
            let mut observed = rest();
            observed.voters.remove(&3);
            observed
        },
        "RollingOut",
    );
    check("one does not answer", rest().silent(3), "RollingOut");
    check("no leader", rest().leaderless(), "RollingOut");
    let mut just_ready = rest();
    just_ready.voter_mut(3).ready_since = Some(seconds_ago(3));
    check("one is ready for 3 s", just_ready, "RollingOut");
    let mut leaving = rest();
    leaving.voter_mut(3).terminating = true;
    check("one is leaving", leaving, "RollingOut");
    check(
        "one is stalled",
        rest().starting(3, 700),
        "DeadlineExceeded",
    );
}

#[test]
fn outdated_voter_outside_the_quorum_is_restarted_at_once() {
    let three = valid(3);
    // The new revision was bad, its pod crashes, and the spec was reverted.
    let reverted = healthy(&three, 2).outdated(&[3]).crashing(3);
    check("reverted", reverted, "demo-voter-2 OutdatedAndAbsent");
    // Voter 3 is unready but still follows the leader, so it counts for the quorum. Its restart must wait while voter 1 is down.
    let counted = healthy(&three, 2).outdated(&[3]).silent(3).unready(3, 5);
    check("another is away", counted.starting(1, 5), "RollingOut");
}

#[test]
fn never_ready_voter_is_restarted_after_a_spec_revert_if_the_others_are_healthy() {
    let three = valid(3);
    // A bad spec has broken voter 3's probe port: it follows the leader, but never answers the operator or becomes ready.
    let reverted = |seconds| {
        let observed = healthy(&three, 2).outdated(&[3]).silent(3);
        observed.unready(3, seconds)
    };
    let goes = "demo-voter-2 OutdatedAndUnready";
    check("the others are well", reverted(300), goes);
    let for_a_moment = "demo-voter-2 OutdatedFollower";
    check("it is unready for a moment", reverted(5), for_a_moment);
    check(
        "another is away",
        reverted(300).starting(1, 30),
        "RollingOut",
    );
    check("another is gone", reverted(300).missing(1), "RollingOut");
    let mut young = reverted(300);
    young.voter_mut(1).ready_since = Some(seconds_ago(3));
    check("another is ready for 3 s", young, "RollingOut");
    let mut changing = reverted(300);
    let report = changing.voter_mut(1).report.as_mut().unwrap();
    report.config.proposed = true;
    check("the members change", changing, "RollingOut");
    // The voter tells the operator that it is serving, and only the kubelet's probe fails.
    let heard = healthy(&three, 2).outdated(&[3]).unready(3, 300);
    check("it answers", heard, goes);
    // A second voter was recreated from the same bad spec before the revert.
    let two = reverted(300).outdated(&[1]).silent(1).unready(1, 300);
    check("two of them", two, goes);
    // The unready voter is the leader, and does not answer the operator.
    let leads = healthy(&three, 3).outdated(&[3]).silent(3);
    let leads = leads.unready(3, 300);
    check("it leads", leads.clone(), goes);
    let moment = leads.clone().unready(3, 5);
    check(
        "it leads, and is unready for a moment",
        moment,
        "demo-voter-2 OutdatedLeader",
    );
    let alone = leads.starting(1, 300);
    check("it leads, and is needed", alone, "RollingOut");
}

/// Returns an observation of a bootstrapped ensemble in which the servers `ids` have empty or damaged volumes.
pub(super) fn without_data(ids: &[u8]) -> Observed {
    let mut observed = healthy(&valid(3), 2).leaderless();
    for id in ids {
        let report = observed.voter_mut(*id).report.as_mut().unwrap();
        (report.history, report.epoch) = (quorate_admin::History::Lost, 0);
        report.zxid_logged = Zxid::ZERO;
    }
    observed
}

#[test]
fn empty_volumes_on_a_majority_report_quorum_data_lost_with_the_remedy() {
    let three = valid(3);
    let lost = plan(&three, &without_data(&[1, 3]), now());
    for kind in [READY, QUORUM_AVAILABLE, PROGRESSING, DEGRADED] {
        let found = condition(&lost, kind);
        assert_eq!(found.reason, "QuorumDataLost", "{kind}");
        for word in [
            "demo-voter-0, demo-voter-2",
            "demo-voter-1 has",
            "ZkQuorumLost",
        ] {
            assert!(found.message.contains(word), "{kind}: {}", found.message);
        }
    }
    let all = plan(&three, &without_data(&[1, 2, 3]), now());
    let message = &condition(&all, DEGRADED).message;
    assert!(message.contains("no server has data"), "{message}");
    let reported = |observed: Observed| reason(&plan(&three, &observed, now()), QUORUM_AVAILABLE);
    assert_eq!(
        reported(without_data(&[1])),
        "NoLeader",
        "the others can elect"
    );
    // A voter that does not answer may still have its data, so the quorum does not count as lost.
    assert_eq!(reported(without_data(&[1, 3]).silent(3)), "NoLeader");
    let mut led = without_data(&[1, 3]);
    let report = led.voter_mut(2).report.as_mut().unwrap();
    (report.serving, report.leader) = (true, Some(3));
    assert_eq!(
        reported(led),
        "NoLeader",
        "one of them was brought level since"
    );
    let mut starting = without_data(&[1, 3]);
    starting.voter_mut(3).created = Some(seconds_ago(5));
    assert_eq!(reported(starting), "NoLeader", "an election may go on");
}

#[test]
fn suspended_ensemble_has_reason_suspended_in_the_ready_condition() {
    let mut three = valid(3);
    three.suspend = true;
    let rests = plan(&three, &healthy(&three, 2), now());
    let ready = condition(&rests, READY);
    assert_eq!(
        (ready.status, ready.reason.as_str()),
        (ConditionStatus::True, "Suspended")
    );
    assert!(ready.message.contains("spec.suspend"), "{}", ready.message);
    let away = plan(&three, &healthy(&three, 2).starting(1, 5), now());
    let ready = condition(&away, READY);
    assert_eq!(
        (ready.status, ready.reason.as_str()),
        (ConditionStatus::False, "Suspended")
    );
    assert!(ready.message.contains("demo-voter-0"), "{}", ready.message);
}

#[test]
fn no_pod_restarts_until_the_stateful_set_has_the_new_spec() {
    let three = valid(3);
    let mut other_spec = healthy(&three, 2).outdated(&[1]);
    let set = other_spec.voter_set.as_mut().unwrap();
    set.template_fingerprint = Some("of an older spec".to_owned());
    check("spec not applied", other_spec, "UpdatingObjects");
    let mut lagging = healthy(&three, 2).outdated(&[1]);
    lagging.voter_set.as_mut().unwrap().update_revision = None;
    check("StatefulSet controller lags", lagging, "UpdatingObjects");
    check("nothing there", Observed::default(), "Creating");
}

#[test]
fn single_voter_restarts_although_it_leads() {
    let one = valid(1);
    let observed = healthy(&one, 1).outdated(&[1]);
    assert_eq!(
        conclusion(&plan(&one, &observed, now())),
        "demo-voter-0 OutdatedLeader"
    );
}

#[test]
fn conditions_reflect_starting_crashing_missing_and_unreachable_voters() {
    let three = valid(3);
    let rest = || healthy(&three, 2);
    check_conditions(
        "at rest",
        &rest(),
        [
            (READY, ConditionStatus::True, "Converged"),
            (QUORUM_AVAILABLE, ConditionStatus::True, "QuorumHealthy"),
            (PROGRESSING, ConditionStatus::False, "Converged"),
            (DEGRADED, ConditionStatus::False, "AsExpected"),
        ],
    );
    check_conditions(
        "one starting",
        &rest().starting(3, 5),
        [
            (READY, ConditionStatus::False, "VotersNotServing"),
            (QUORUM_AVAILABLE, ConditionStatus::True, "QuorumHealthy"),
            (PROGRESSING, ConditionStatus::True, "WaitingForVoters"),
            (DEGRADED, ConditionStatus::False, "AsExpected"),
        ],
    );
    check_conditions(
        "one crashing",
        &rest().crashing(1),
        [
            (READY, ConditionStatus::False, "VotersNotServing"),
            (QUORUM_AVAILABLE, ConditionStatus::True, "QuorumHealthy"),
            (PROGRESSING, ConditionStatus::True, "WaitingForVoters"),
            (DEGRADED, ConditionStatus::True, "VoterCrashing"),
        ],
    );
    check_conditions(
        "two gone",
        &rest().missing(1).missing(2),
        [
            (READY, ConditionStatus::False, "VotersMissing"),
            (QUORUM_AVAILABLE, ConditionStatus::False, "VotersMissing"),
            (PROGRESSING, ConditionStatus::True, "WaitingForVoters"),
            (DEGRADED, ConditionStatus::True, "QuorumLost"),
        ],
    );
    check_conditions(
        "election",
        &rest().leaderless(),
        [
            (READY, ConditionStatus::False, "NoLeader"),
            (QUORUM_AVAILABLE, ConditionStatus::False, "NoLeader"),
            (PROGRESSING, ConditionStatus::True, "WaitingForVoters"),
            (DEGRADED, ConditionStatus::True, "QuorumLost"),
        ],
    );
    check_conditions(
        "operator cut off",
        &rest().silent(1).silent(2).silent(3),
        [
            (READY, ConditionStatus::False, "MembersUnreachable"),
            (
                QUORUM_AVAILABLE,
                ConditionStatus::Unknown,
                "MembersUnreachable",
            ),
            (PROGRESSING, ConditionStatus::True, "WaitingForVoters"),
            (DEGRADED, ConditionStatus::True, "MembersUnreachable"),
        ],
    );
}

#[test]
fn degraded_message_includes_the_termination_message_of_a_crashed_server() {
    let three = valid(3);
    let plan = plan(&three, &healthy(&three, 2).crashing(1), now());
    let message = &condition(&plan, DEGRADED).message;
    assert!(
        message.contains("demo-voter-0 crashes (ended with code 1: zoo.cfg"),
        "{message}"
    );
}

#[test]
fn crash_remedy_depends_on_the_cause_of_the_exit() {
    let three = valid(3);
    for (fault, remedy) in [
        (Fault::Exited, "correct the setting"),
        (Fault::DiskFull, "raise voters.storage.size"),
        (Fault::OutOfMemory, "raise voters.resources.limits.memory"),
        (
            Fault::Killed,
            "kubectl describe pod demo-voter-0 -n default",
        ),
    ] {
        let mut observed = healthy(&three, 2).crashing(1);
        observed.voter_mut(1).fault = Some(fault);
        let plan = plan(&three, &observed, now());
        let found = condition(&plan, DEGRADED);
        assert_eq!(found.reason, "VoterCrashing", "{fault:?}");
        assert!(found.message.contains(remedy), "{}", found.message);
    }
}

#[test]
fn self_reported_leader_without_followers_is_not_the_leader() {
    let three = valid(3);
    // Server 1 is partitioned and still claims to lead, while the others have elected server 3.
    let mut split = healthy(&three, 3);
    let stale = healthy(&three, 1).voters.remove(&1).unwrap();
    split.voters.insert(1, stale);
    split.voter_mut(1).report.as_mut().unwrap().learners.clear();
    assert_eq!(plan(&three, &split, now()).leader, Some(3));
    let alone = split.missing(2).missing(3);
    assert_eq!(plan(&three, &alone, now()).leader, None);
}

#[test]
fn rollout_of_any_shape_restarts_each_voter_once_and_keeps_the_quorum() {
    for replicas in [3_u8, 5, 7] {
        let ensemble = valid(i32::from(replicas));
        for leader in 1..=replicas {
            let ids: Vec<u8> = (1..=replicas).collect();
            let mut observed = healthy(&ensemble, leader).outdated(&ids);
            let mut order = Vec::new();
            while let Some(Step::Restart { server_id, .. }) = plan(&ensemble, &observed, now()).step
            {
                order.push(server_id);
                assert!(order.len() <= ids.len(), "{replicas} voters, {order:?}");
                // While the restarted voter is down, no other voter may be restarted.
                let revision = Some("new".to_owned());
                let mut away = observed.clone().starting(server_id, 1);
                away.voter_mut(server_id).revision.clone_from(&revision);
                assert_eq!(plan(&ensemble, &away, now()).step, None, "{order:?}");
                observed.voter_mut(server_id).revision = revision;
            }
            assert_eq!(order.len(), ids.len());
            assert_eq!(order.last(), Some(&leader));
        }
    }
}

#[test]
fn missing_tls_secret_blocks_restarts_and_sets_degraded() {
    let ensemble = valid_with_tls(Some("given"));
    let observed = healthy(&ensemble, 2).outdated(&[1]);
    let plan = plan(&ensemble, &observed, now());
    assert_eq!(plan.step, None);
    assert_eq!(reason(&plan, CERTIFICATES_VALID), "SecretMissing");
    let degraded = condition(&plan, DEGRADED);
    assert_eq!(degraded.status, ConditionStatus::True);
    assert_eq!(degraded.reason, "SecretMissing");
    let without_tls = super::plan(&valid(3), &healthy(&valid(3), 2), now());
    let mut kinds = without_tls
        .conditions
        .iter()
        .map(|condition| condition.kind);
    assert!(kinds.all(|kind| kind != CERTIFICATES_VALID));
}

#[test]
fn rollout_waits_for_the_update_window_but_a_crashing_voter_is_restarted_at_once() {
    // The tests' fixed current time is a Friday, 08:00 UTC.
    let with_window = |start: &str| {
        let mut object = ensemble(3);
        object.spec.updates = Some(Updates {
            paused: false,
            windows: vec![Window {
                days: vec![Day::Friday],
                start: start.to_owned(),
                duration: "1h".to_owned(),
            }],
        });
        validate(&object, &defaults()).unwrap().unwrap()
    };
    let (open, closed) = (with_window("07:30"), with_window("06:00"));
    let outdated = healthy(&open, 2).outdated(&[1, 3]);
    assert!(plan(&open, &outdated, now()).step.is_some());
    let waits = plan(&closed, &outdated, now());
    assert_eq!(waits.step, None);
    let progressing = waits.conditions.iter().find(|c| c.kind == PROGRESSING);
    let progressing = progressing.unwrap();
    assert_eq!(progressing.reason, "WaitingForWindow");
    let expected = "2 voters to restart; waiting for the update window at 2027-01-22T06:00:00Z";
    assert_eq!(progressing.message, expected);
    let broken = plan(&closed, &outdated.crashing(3), now());
    assert!(matches!(
        broken.step,
        Some(Step::Restart { server_id: 3, .. })
    ));
}

#[test]
fn restart_message_lists_the_changed_fields() {
    let three = valid(3);
    let mut observed = healthy(&three, 2).outdated(&[3]);
    observed.voter_mut(3).changes = vec!["config tickTime".to_owned(), "resources".to_owned()];
    let step = plan(&three, &observed, now()).step.unwrap();
    let expected = "restarting demo-voter-2 with the new spec: config tickTime, resources";
    assert_eq!(step.text(), expected);
}

#[test]
fn conditions_report_each_pod_that_cannot_start_with_the_reason_and_a_remedy() {
    let three = valid(3);
    let with = |fault: Fault, trouble: &str, seconds| {
        let mut observed = healthy(&three, 2).starting(3, seconds);
        let voter = observed.voter_mut(3);
        (voter.ip, voter.fault) = (None, Some(fault));
        voter.problem = Some(trouble.to_owned());
        plan(&three, &observed, now())
    };
    for (fault, trouble, reason, remedy) in [
        (
            Fault::ImagePull,
            "ImagePullBackOff: no such tag",
            "ImageNotPulled",
            "voters.template.imagePullSecrets",
        ),
        (
            Fault::ContainerCreation,
            "CreateContainerConfigError: secret \"x\" not found",
            "ContainerNotCreated",
            "revert the spec",
        ),
        (
            Fault::Unschedulable,
            "0/3 nodes are available: 3 Insufficient cpu",
            "NoNodeFits",
            "voters.resources",
        ),
        (
            Fault::Unschedulable,
            "1 node(s) were unschedulable, 2 node(s) didn't match PersistentVolume's node affinity",
            "NoNodeFits",
            "uncordon that node. Otherwise, its volume",
        ),
    ] {
        let plan = with(fault, trouble, 15);
        for (kind, reason) in [(DEGRADED, reason), (READY, "VotersNotServing")] {
            let found = condition(&plan, kind);
            assert_eq!(found.reason, reason, "{fault:?}");
            let pod = format!("demo-voter-2 is not running yet ({trouble}); ");
            for words in [pod.as_str(), remedy] {
                assert!(found.message.contains(words), "{}", found.message);
            }
        }
    }
    let binds = with(Fault::Unschedulable, "pod has unbound immediate claims", 3);
    assert_eq!(condition(&binds, DEGRADED).status, ConditionStatus::False);
}

#[test]
fn forming_ensemble_reports_the_image_pull_error_in_its_conditions() {
    let mut young = valid(3);
    young.formation.complete = false;
    let mut observed = healthy(&young, 2).leaderless().starting(1, 3);
    let voter = observed.voter_mut(1);
    voter.fault = Some(Fault::ImagePull);
    voter.problem = Some("ErrImagePull: no such tag".to_owned());
    let plan = plan(&young, &observed, now());
    for kind in [READY, QUORUM_AVAILABLE, PROGRESSING] {
        let found = condition(&plan, kind);
        assert_eq!(found.reason, "Forming", "{kind}");
        assert!(found.message.contains("no such tag"), "{}", found.message);
    }
}

#[test]
fn serving_voter_whose_pod_stays_unready_sets_degraded() {
    let three = valid(3);
    let reported = |seconds| {
        let plan = plan(&three, &healthy(&three, 2).unready(3, seconds), now());
        let found = condition(&plan, DEGRADED);
        (found.reason, found.message.clone())
    };
    assert_eq!(reported(30).0, "AsExpected");
    let (reason, message) = reported(300);
    assert_eq!(reason, "VotersUnavailable");
    let expected = "demo-voter-2 serves clients, but its pod is not ready; ";
    assert!(message.starts_with(expected), "{message}");
}

#[test]
fn paused_rollout_does_not_block_volume_growth_or_backup_repair() {
    let paused = |mut object: quorate_crd::ZkEnsemble| {
        object.spec.updates = Some(Updates {
            paused: true,
            windows: Vec::new(),
        });
        validate(&object, &defaults()).unwrap().unwrap()
    };
    let mut object = ensemble(3);
    object.spec.voters.storage.size = "2Gi".to_owned();
    let outdated = healthy(&valid(3), 2).outdated(&[1, 3]);
    assert_eq!(plan(&paused(ensemble(3)), &outdated, now()).step, None);
    assert_eq!(
        said(&plan(&paused(object), &outdated, now())),
        "growing the volume of demo-voter-0 to 2Gi"
    );

    let mut object = ensemble(3);
    object.spec.backup = Some(crate::fixtures::backup());
    let with_backup = paused(object);
    let mut observed = healthy(&with_backup, 2).outdated(&[1, 3]);
    let down = observed.backup.pod.as_mut().unwrap();
    (down.revision, down.ready_since) = (Some("old".to_owned()), None);
    let step = plan(&with_backup, &observed, now()).step.unwrap();
    assert_eq!(step.pod(), Some(with_backup.backup_pod().as_str()));
}
