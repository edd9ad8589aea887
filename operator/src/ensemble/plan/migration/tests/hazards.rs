//! Tests the migration planner against hazards: controllers that recreate old servers, a missing admission policy, a lost
//! leader, and preflight findings.

use MigrationStage::{Finish, Follow, Switch};
use condition_type::{DEGRADED, QUORUM_AVAILABLE, READY};
use quorate_crd::Risk;
use quorate_preflight::Blocker;

use super::tables::{moved, planned, without_old_set};
use super::*;
use crate::ensemble::condition::ConditionStatus;

fn without_policy(mut observed: Observed) -> Observed {
    observed.old.policy_gap = Some("no policy".to_owned());
    observed
}

#[test]
fn old_stateful_set_recreated_after_the_migration_is_scaled_to_zero_and_reported() {
    let mut world = moved(&[1, 2, 3], Finish);
    world.run_to(MigrationState::Finished, &mut SeededRng::new(1));
    assert_eq!(condition(&world.look(), DEGRADED).reason, "AsExpected");
    (world.set.is_authorized, world.set.ids) = (false, (1..=3).collect());
    world.old.insert(1, false);
    let plan = world.look();
    assert_eq!(condition(&plan, DEGRADED).reason, "OldServerRunning");
    assert_eq!(condition(&plan, READY).status, ConditionStatus::False);
    world.take(&plan.step.unwrap());
    assert_eq!(world.set.ids, BTreeSet::new());
}

#[test]
fn orphaned_old_pod_is_reported_with_the_command_that_deletes_it() {
    let mut world = moved(&[1, 2, 3], Finish);
    world.run_to(MigrationState::Finished, &mut SeededRng::new(1));
    world.old.insert(1, false);
    let plan = planned(&world, without_old_set);
    let message = &condition(&plan, DEGRADED).message;
    assert!(
        message.ends_with("kubectl delete pod zookeeper-0 -n default"),
        "{message}"
    );
}

#[test]
fn unauthorized_stateful_set_is_neither_stopped_nor_covered_by_the_admission_policy() {
    let mut world = moved(&[1, 2, 3], Finish);
    world.run_to(MigrationState::Finished, &mut SeededRng::new(1));
    world.set.ids = (1..=3).collect();
    for (is_given, denied) in [(false, 0), (true, 3)] {
        (world.spec().record, world.set.is_authorized) = (None, is_given);
        let plan = world.look();
        assert_eq!(
            (plan.step.is_some(), plan.migration.unwrap().moved.len()),
            (is_given, denied)
        );
    }
}

#[test]
fn missing_admission_policy_blocks_the_migration_but_not_its_rollback() {
    let plan = planned(&moved(&[], Switch), without_policy);
    assert_eq!(plan.step, None);
    assert!(
        condition(&plan, DEGRADED)
            .message
            .contains("add Unfenced to")
    );
    let mut stopped = moved(&[3], Switch);
    *stopped.new.get_mut(&3).unwrap() = NewServer::default();
    assert!(matches!(
        planned(&stopped, |o| o).step,
        Some(Step::MoveVote { .. })
    ));
    assert_eq!(planned(&stopped, without_policy).step, None);
    assert!(planned(&moved(&[3], Follow), without_policy).step.is_some());
}

#[test]
fn preflight_finding_blocks_the_migration_unless_the_spec_accepts_that_specific_risk() {
    for (risk, accepted, begins) in [
        (Some(Risk::EphemeralStorage), Risk::EphemeralStorage, true),
        (Some(Risk::EphemeralStorage), Risk::Unfenced, false),
        (None, Risk::DifferentSettings, false),
    ] {
        let mut world = moved(&[], Switch);
        world.spec().accepted = vec![accepted];
        let plan = planned(&world, |mut observed| {
            let text = "found".to_owned();
            observed.old.findings.push(Blocker { text, risk });
            observed
        });
        assert_eq!(plan.step.is_some(), begins, "{risk:?} {accepted:?}");
    }
}

#[test]
fn leader_loss_during_a_migration_sets_degraded_at_once_with_the_unready_pod() {
    let plan = planned(&moved(&[3], Switch), |mut observed| {
        observed.old.pods.remove(&2);
        observed.leaderless()
    });
    assert_eq!(condition(&plan, QUORUM_AVAILABLE).reason, "NoLeader");
    let degraded = condition(&plan, DEGRADED);
    assert_eq!(degraded.reason, "QuorumLost");
    assert!(
        degraded.message.contains("zookeeper-1 is not ready"),
        "{degraded:?}"
    );
}

#[test]
fn unreachable_old_servers_set_quorum_available_to_unknown_instead_of_false() {
    let plan = planned(&moved(&[], Follow), |mut observed| {
        observed
            .old
            .pods
            .values_mut()
            .for_each(|pod| pod.report = None);
        observed.leaderless()
    });
    assert_eq!(
        condition(&plan, QUORUM_AVAILABLE).status,
        ConditionStatus::Unknown
    );
    assert_eq!(condition(&plan, DEGRADED).reason, "MembersUnreachable");
}

#[test]
fn unexpected_voters_in_the_old_ensemble_stop_the_migration_and_are_reported() {
    let why = "the old ensemble has the voters 1, 2, not 1, 2, 3";
    let plan = planned(&moved(&[1, 2], Follow), |mut observed| {
        let report = observed.voter_mut(1).report.as_mut().unwrap();
        report.migration.as_mut().unwrap().problem = Some(why.to_owned());
        observed
    });
    assert_eq!(plan.step, None);
    assert!(condition(&plan, DEGRADED).message.contains(why));
}

#[test]
fn duplicate_server_id_sets_degraded_during_and_after_the_migration() {
    let mut world = moved(&[1, 2, 3], Finish);
    for _ in 0..2 {
        let plan = planned(&world, |mut observed| {
            observed.voter_mut(2).report.as_mut().unwrap().duplicate_id = Some(1);
            observed
        });
        assert_eq!(condition(&plan, DEGRADED).reason, "DuplicateServerId");
        world.run_to(MigrationState::Finished, &mut SeededRng::new(1));
    }
}
