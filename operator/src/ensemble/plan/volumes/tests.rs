//! Table-driven tests of volume expansion that map the observed claims to the expected step and status message.

use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use quorate_crd::condition_type::{DEGRADED, PROGRESSING, READY};

use super::*;
use crate::ensemble::condition::{Condition, ConditionStatus};
use crate::ensemble::plan::tests::said;
use crate::ensemble::plan::{Plan, plan as whole};
use crate::fixtures::{healthy, now, seconds_ago, set_owner, valid, voter};
use crate::quantity::Size;

fn size(text: &str) -> Size {
    Size::parse(&Quantity(text.to_owned())).unwrap()
}

/// Returns an ensemble of three voters whose spec raises the volume size from 1Gi to 2Gi.
fn larger() -> ValidatedEnsemble {
    let mut ensemble = valid(3);
    ensemble.storage.size = size("2Gi");
    ensemble
}

/// Returns an observation of three healthy voters whose volumes still have 1Gi.
fn before() -> Observed {
    healthy(&valid(3), 2)
}

fn asks(observed: &mut Observed, ids: &[u8]) {
    for id in ids {
        volume(observed, *id).requested = size("2Gi");
    }
}

fn has(observed: &mut Observed, ids: &[u8]) {
    asks(observed, ids);
    for id in ids {
        volume(observed, *id).capacity = Some(size("2Gi"));
    }
}

fn volume(observed: &mut Observed, id: u8) -> &mut ServerVolume {
    observed.volumes.get_mut(&id).unwrap()
}

fn set(observed: &mut Observed) -> &mut ServerSet {
    observed.voter_set.as_mut().unwrap()
}

fn planned(change: impl FnOnce(&mut Observed)) -> Plan {
    let mut observed = before();
    change(&mut observed);
    whole(&larger(), &observed, now())
}

#[track_caller]
fn check(name: &str, change: impl FnOnce(&mut Observed), expected: &str) {
    let plan = planned(change);
    assert_eq!(said(&plan), expected, "{name}: {plan:#?}");
}

fn condition<'a>(plan: &'a Plan, kind: &str) -> &'a Condition {
    let mut conditions = plan.conditions.iter();
    conditions.find(|condition| condition.kind == kind).unwrap()
}

#[test]
fn log_volumes_grow_and_survive_recreating_the_stateful_set() {
    let mut object = crate::fixtures::ensemble(3);
    object.spec.voters.log_storage = Some(object.spec.voters.storage.clone());
    let validated = crate::ensemble::validate::validate(&object, &crate::fixtures::defaults());
    let mut ensemble = validated.unwrap().unwrap();
    let mut observed = healthy(&ensemble, 2);
    ensemble.log_storage.as_mut().unwrap().size = size("2Gi");
    for id in 1..=3 {
        let plan = whole(&ensemble, &observed, now());
        assert_eq!(plan.claims.log_size, Some(Quantity("1Gi".to_owned())));
        let log = observed.log_volumes.get_mut(&id).unwrap();
        let wanted = format!("txlog-demo-voter-{}", id - 1);
        assert!(matches!(plan.step, Some(Step::GrowVolume { claim, .. }) if claim == wanted));
        (log.requested, log.capacity) = (size("2Gi"), Some(size("2Gi")));
        log.owners.extend((id == 3).then(set_owner));
    }
    let waiting = said(&whole(&ensemble, &observed, now()));
    assert!(
        waiting.contains("txlog-demo-voter-2 would survive"),
        "{waiting}"
    );
    observed.log_volumes.get_mut(&3).unwrap().owners.clear();
    let step = whole(&ensemble, &observed, now()).step;
    assert!(matches!(step, Some(Step::RecreateSet { .. })), "{step:?}");
}

#[test]
fn volumes_grow_one_at_a_time() {
    check("none", |_| {}, "growing the volume of demo-voter-0 to 2Gi");
    check(
        "the first one is asked for",
        |o| asks(o, &[1]),
        "3 volumes to grow to 2Gi; waiting for the volume of demo-voter-0 to grow to 2Gi",
    );
    let trouble = |o: &mut Observed| {
        asks(o, &[1]);
        volume(o, 1).resize_error = Some("no space in the pool".to_owned());
    };
    check(
        "the driver complains",
        trouble,
        "3 volumes to grow to 2Gi; waiting for the volume of demo-voter-0 to grow to 2Gi: no space in the \
         pool",
    );
    check(
        "the first one has it",
        |o| has(o, &[1]),
        "growing the volume of demo-voter-1 to 2Gi",
    );
    check(
        "two have it",
        |o| has(o, &[1, 2]),
        "growing the volume of demo-voter-2 to 2Gi",
    );
    let unbound = |o: &mut Observed| {
        has(o, &[1, 2]);
        volume(o, 3).capacity = None;
    };
    check(
        "one is not there yet",
        unbound,
        "1 volume to grow to 2Gi; waiting for volumes to be provisioned",
    );
}

#[test]
fn volume_growth_sets_progressing_and_not_degraded() {
    let plan = planned(|o| asks(o, &[1]));
    for (kind, status, reason) in [
        (READY, ConditionStatus::False, "GrowingVolumes"),
        (PROGRESSING, ConditionStatus::True, "GrowingVolumes"),
        (DEGRADED, ConditionStatus::False, "AsExpected"),
    ] {
        let found = condition(&plan, kind);
        assert_eq!(
            (found.status, found.reason.as_str()),
            (status, reason),
            "{kind}"
        );
    }
    assert_eq!(plan.operation.unwrap().kind, "GrowingVolumes");
}

#[test]
fn grow_step_carries_the_observed_resource_version_of_the_claim() {
    let step = planned(|_| {}).step;
    let expected = Step::GrowVolume {
        claim: "data-demo-voter-0".to_owned(),
        version: "5".to_owned(),
        pod: "demo-voter-0".to_owned(),
        size: size("2Gi"),
    };
    assert_eq!(step, Some(expected));
}

#[test]
fn volume_of_a_crashing_voter_grows_first() {
    let full = |o: &mut Observed| *o = o.clone().crashing(3);
    check("full", full, "growing the volume of demo-voter-2 to 2Gi");
    let all = |o: &mut Observed| {
        *o = o.clone().crashing(1).crashing(2).crashing(3);
    };
    check("all", all, "growing the volume of demo-voter-0 to 2Gi");
}

#[test]
fn unused_and_already_larger_volumes_are_not_resized() {
    let former = |o: &mut Observed| {
        has(o, &[1, 2, 3]);
        let small = crate::fixtures::volume(&valid(3), 4);
        o.volumes.insert(4, small);
    };
    check(
        "of a former voter",
        former,
        "recreating StatefulSet demo-voter with new volume claim templates; its pods keep running",
    );
    // A former voter's volume is expanded as soon as a pod uses it again.
    let again = |o: &mut Observed| {
        former(o);
        set(o).replicas = 4;
        let members = larger().initial_membership().voters;
        let pod = voter(&larger(), 4, &members, 2);
        o.voters.insert(4, pod);
    };
    check("again", again, "growing the volume of demo-voter-3 to 2Gi");
    // A volume that is larger than the spec asks for, such as one from an earlier ensemble, is left alone.
    let larger = |o: &mut Observed| {
        has(o, &[1, 2, 3]);
        set(o).claim_size = Some(size("2048Mi"));
        volume(o, 2).requested = size("3Gi");
        volume(o, 2).capacity = Some(size("3Gi"));
    };
    check("larger", larger, "nothing to do");
}

#[test]
fn unexpandable_volume_is_reported_with_a_remedy_and_does_not_block_rollouts() {
    let class = |expandable: Option<bool>, name: Option<&str>| {
        let name = name.map(str::to_owned);
        move |o: &mut Observed| {
            for volume in o.volumes.values_mut() {
                volume.expandable = expandable;
                volume.class.clone_from(&name);
            }
        }
    };
    for (expandable, name, expected) in [
        (
            Some(false),
            Some("fast"),
            "allowVolumeExpansion: true in it",
        ),
        (None, Some("fast"), "StorageClass fast does not exist"),
        (None, None, "it has no StorageClass"),
    ] {
        let plan = planned(class(expandable, name));
        assert_eq!((&plan.step, &plan.operation), (&None, &None));
        for (kind, status) in [
            (READY, ConditionStatus::False),
            (PROGRESSING, ConditionStatus::False),
            (DEGRADED, ConditionStatus::True),
        ] {
            let found = condition(&plan, kind);
            assert_eq!(
                (found.status, found.reason.as_str()),
                (status, "VolumesCannotGrow")
            );
            assert!(found.message.contains(expected), "{}", found.message);
            assert!(found.message.contains("data-demo-voter-0 of demo-voter-0"));
        }
    }
    let outdated = |o: &mut Observed| {
        *o = o.clone().outdated(&[1]);
        class(Some(false), Some("fast"))(o);
    };
    check(
        "a rollout",
        outdated,
        "restarting demo-voter-0 with the new spec",
    );
}

#[test]
fn pod_is_restarted_once_if_its_file_system_does_not_resize_online() {
    let pending = |seconds: i64| {
        move |o: &mut Observed| {
            has(o, &[2, 3]);
            asks(o, &[1]);
            volume(o, 1).resize_pending_since = Some(seconds_ago(seconds));
        }
    };
    let waits =
        "1 volume to grow to 2Gi; waiting for the file system of demo-voter-0 to grow to 2Gi";
    check("it may grow in use", pending(30), waits);
    check("it may still", pending(300), waits);
    check(
        "it does not",
        pending(301),
        "restarting demo-voter-0, so that the file system on its volume can grow",
    );
    let away = |o: &mut Observed| {
        pending(301)(o);
        *o = o.clone().starting(3, 5);
    };
    check("another one is away", away, "demo-voter-2 does not answer");
    // The pod is an hour old, so it has already restarted since the resize became pending. Another restart would not help.
    check("it was started since", pending(4000), waits);
    check("it was started in that second", pending(3600), waits);
    let behind = |o: &mut Observed| {
        pending(301)(o);
        set(o).update_revision = None;
    };
    let writes = "writing the new spec to the StatefulSet and other objects";
    check("its template is not there yet", behind, writes);
    let plan = planned(pending(301));
    assert!(matches!(
        plan.step,
        Some(Step::Restart {
            server_id: 1,
            reason: RestartReason::VolumePending,
            ..
        })
    ));
}

#[test]
fn stateful_set_is_recreated_after_growth_only_when_all_voters_are_stable() {
    let grown = |o: &mut Observed| has(o, &[1, 2, 3]);
    let expected = Step::RecreateSet {
        name: "demo-voter".to_owned(),
        uid: "uid-of-set".to_owned(),
        version: "7".to_owned(),
    };
    assert_eq!(planned(grown).step, Some(expected));
    let follows = |why: &str| format!("all volumes have 2Gi, and the StatefulSet is next; {why}");
    let check = |name: &str, change: &dyn Fn(&mut Observed), expected: &str| {
        let all = |o: &mut Observed| {
            grown(o);
            change(o);
        };
        check(name, all, expected);
    };
    check(
        "one has just started",
        &|o| o.voter_mut(3).ready_since = Some(seconds_ago(3)),
        &follows("waiting until demo-voter-2 has been ready for 10 s"),
    );
    check(
        "one is leaving",
        &|o| o.voter_mut(3).terminating = true,
        &follows("waiting for demo-voter-2 to stop"),
    );
    check(
        "a volume would go with it",
        &|o| volume(o, 3).owners.push(set_owner()),
        &follows("waiting until data-demo-voter-2 would survive the deletion of the StatefulSet"),
    );
    check(
        "a rollout is under way",
        &|o| *o = o.clone().outdated(&[1]).starting(3, 5),
        "1 voter to restart; waiting for demo-voter-2 to become ready",
    );
    check(
        "it goes",
        &|o| set(o).terminating = true,
        "writing the new spec to the StatefulSet and other objects",
    );
}

#[test]
fn claim_template_keeps_the_old_size_until_the_stateful_set_is_recreated() {
    assert_eq!(planned(|_| {}).claims.size.0, "1Gi");
    assert_eq!(planned(|o| o.voter_set = None).claims.size.0, "2Gi");
}

#[test]
fn oversized_pending_volume_request_can_be_lowered_or_reverted_in_the_spec() {
    let mut observed = before();
    volume(&mut observed, 1).requested = size("2Ti");
    let corrected = whole(&larger(), &observed, now()).step.unwrap();
    assert_eq!(
        corrected.text(),
        "growing the volume of demo-voter-0 to 2Gi"
    );
    assert!(whole(&valid(3), &observed, now()).is_converged());
}

#[test]
fn stateful_set_with_an_oversized_claim_template_and_no_pods_is_recreated_without_a_quorum() {
    let plan = planned(|o| {
        o.voters.clear();
        o.volumes.clear();
        set(o).claim_size = Some(size("2Ti"));
    });
    assert!(matches!(plan.step, Some(Step::RecreateSet { .. })));
}

#[test]
fn a_lower_size_shrinks_neither_volumes_nor_the_claim_template() {
    let mut observed = healthy(&larger(), 2);
    let plan = whole(&valid(3), &observed, now());
    assert!(plan.is_converged());
    assert_eq!(condition(&plan, "Degraded").reason, "VolumesLarger");
    observed.voter_set = None;
    assert_eq!(whole(&valid(3), &observed, now()).claims.size.0, "2Gi");
}

#[test]
fn rejected_volume_expansion_sets_degraded_with_reason_volumes_cannot_grow() {
    let (plan, failure) = (planned(|_| {}), Some("exceeded quota".to_owned()));
    let status =
        crate::ensemble::status::compose(None, &larger(), &before(), &plan, failure, now());
    let degraded = status
        .conditions
        .iter()
        .find(|c| c.type_ == "Degraded")
        .unwrap();
    assert_eq!(
        (&*degraded.status, &*degraded.reason),
        ("True", "VolumesCannotGrow")
    );
}

#[test]
fn no_pod_is_restarted_while_the_stateful_set_is_being_recreated() {
    let away = |o: &mut Observed| {
        has(o, &[1, 2, 3]);
        o.voter_set = None;
    };
    let plan = planned(away);
    assert_eq!((plan.step, plan.voter_replicas), (None, 3));
    let lags = |o: &mut Observed| {
        away(o);
        o.voter_set = before().voter_set;
        set(o).update_revision = None;
        set(o).claim_size = Some(size("2Gi"));
    };
    assert_eq!(planned(lags).step, None);
    // The ensemble was scaled from five voters to three. The recreated StatefulSet must not bring back the other two.
    let mut shrunk = larger();
    shrunk.formation.voters = 5;
    shrunk.recorded_membership = Some(valid(3).initial_membership());
    let mut observed = before();
    away(&mut observed);
    assert_eq!(whole(&shrunk, &observed, now()).voter_replicas, 3);
}
