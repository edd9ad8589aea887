//! Table-driven tests that map an observed state to the expected step and conditions, for each stage of a migration.

use MigrationStage::{Finish, Follow, Switch};
use condition_type::{DEGRADED, DISRUPTION_SAFE, PROGRESSING, QUORUM_AVAILABLE, READY};

use k8s_openapi::apimachinery::pkg::api::resource::Quantity;

use super::*;
use crate::ensemble::condition::ConditionStatus;
use crate::ensemble::plan::START_GRACE_S;
use crate::ensemble::plan::bootstrap::is_migration_finished;
use crate::ensemble::plan::tests::said;
use crate::ensemble::validate::windows::UpdateSchedule;
use crate::quantity::Size;

const ALL: &[u8] = &[1, 2, 3];

type Change = fn(Observed) -> Observed;

/// Returns a migration of three voters, led by server 2, in which new servers have replaced the old voters `ids`. The planner has
/// run once.
pub(super) fn moved(ids: &[u8], stage: MigrationStage) -> World {
    let mut world = World::new(3, 2);
    for id in ids {
        world.set.ids.remove(id);
        world.old.remove(id);
        let new = world.new.get_mut(id).unwrap();
        (new.votes, new.votes_on_disk) = (true, true);
    }
    world.spec().stage = if ids.is_empty() { Follow } else { Switch };
    world.ensemble.suspend = true;
    world.look();
    world.ensemble.suspend = false;
    world.want(stage);
    world
}

pub(super) fn planned(world: &World, change: impl Fn(Observed) -> Observed) -> Plan {
    crate::ensemble::plan::plan(&world.ensemble, &change(world.observe()), now())
}

fn reason(plan: &Plan, kind: &str) -> &'static str {
    condition(plan, kind).reason.as_str()
}

pub(super) fn without_old_set(mut observed: Observed) -> Observed {
    observed.old.set = None;
    observed
}

fn old_follower_looks(mut observed: Observed) -> Observed {
    let pod = observed.old.pods.get_mut(&1).unwrap();
    pod.report.as_mut().unwrap().mode = None;
    observed
}

#[test]
fn outdated_server_restarts_during_a_migration_only_if_the_quorum_is_safe() {
    let cases: [(&[u8], Change, Option<&str>); 14] = [
        (&[], |o| o.outdated(ALL), Some("1 OutdatedWithoutVote")),
        (&[], |o| o.outdated(&[2, 3]), Some("2 OutdatedWithoutVote")),
        (&[], |o| old_follower_looks(o).outdated(&[3]), None),
        (&[], |o| o.outdated(&[1]).silent(3), None),
        (
            &[],
            |o| o.outdated(ALL).silent(3).unready(3, 5),
            Some("3 OutdatedAndAbsent"),
        ),
        (ALL, |o| o.outdated(&[2, 3]), Some("3 OutdatedFollower")),
        (ALL, |o| o.outdated(&[2]), Some("2 OutdatedLeader")),
        // A voter that does not answer the operator may still be part of the quorum, so no voter is restarted.
        (ALL, |o| o.outdated(ALL).silent(3), None),
        (
            ALL,
            |o| o.outdated(ALL).crashing(3),
            Some("3 OutdatedAndAbsent"),
        ),
        // No restart: the new template may be the reason why the updated voter 1 crashes.
        (ALL, |o| o.outdated(&[3]).crashing(3).crashing(1), None),
        // A failing sidecar is no evidence that the server has stopped following its leader.
        (
            &[3],
            |o| {
                let mut o = o.outdated(&[3]).silent(3);
                o.voter_mut(3).problem = Some("sidecar: ImagePullBackOff".to_owned());
                o
            },
            None,
        ),
        (&[3], |o| old_follower_looks(o).outdated(&[3]), None),
        (
            ALL,
            |mut o| {
                o.voter_mut(3).terminating = true;
                o.outdated(ALL)
            },
            None,
        ),
        (
            ALL,
            |mut o| {
                o.voter_set.as_mut().unwrap().template_fingerprint = None;
                o.outdated(ALL)
            },
            None,
        ),
    ];
    for (n, (ids, change, expected)) in cases.into_iter().enumerate() {
        let world = moved(ids, if ids.is_empty() { Follow } else { Switch });
        let restart = planned(&world, change).step.map(|step| {
            let Step::Restart {
                server_id,
                reason: why,
                ..
            } = step
            else {
                panic!("case {n}: {step:?}");
            };
            format!("{server_id} {why:?}")
        });
        assert_eq!(restart.as_deref(), expected, "case {n}");
    }
    let mut paused = moved(ALL, Switch);
    let updates = quorate_crd::Updates {
        paused: true,
        ..Default::default()
    };
    paused.ensemble.updates = UpdateSchedule::read(Some(&updates)).unwrap();
    assert_eq!(planned(&paused, |o| o.outdated(ALL)).step, None);
}

#[test]
fn ready_is_true_when_a_stage_is_reached_and_all_new_servers_serve() {
    let cases: [(&[u8], MigrationStage, Change, bool, &str); 6] = [
        (&[], Follow, |o| o, true, "Following"),
        (ALL, Switch, |o| o, true, "Switched"),
        (&[3], Switch, |o| o, false, "Switching"),
        (ALL, Follow, |o| o, false, "RollingBack"),
        (&[], Follow, |o| o.silent(1), false, "VotersNotServing"),
        (&[], Follow, |o| o.unready(1, 5), false, "VotersNotReady"),
    ];
    for (ids, stage, change, is_ready, expected) in cases {
        let plan = planned(&moved(ids, stage), change);
        let ready = condition(&plan, READY);
        let found = (ready.status == ConditionStatus::True, ready.reason.as_str());
        assert_eq!(found, (is_ready, expected), "{ids:?} {stage:?}");
        assert_eq!(plan.operation.is_none(), expected == "Switched");
    }
    let plan = planned(&moved(&[], Follow), |o| o.silent(1));
    let message = &condition(&plan, READY).message;
    assert_eq!(message, "demo-voter-0 does not answer");
}

#[test]
fn degraded_is_set_only_for_a_blocked_migration_or_a_crashing_or_overdue_server() {
    let cases: [(&[u8], MigrationStage, Change, &str); 13] = [
        (&[], Follow, |o| o, "AsExpected"),
        (&[3], Switch, |o| o, "AsExpected"),
        (&[], Follow, without_old_set, "AsExpected"),
        (&[], Switch, without_old_set, "MigrationBlocked"),
        (&[3], Switch, without_old_set, "MigrationBlocked"),
        // Once new servers have replaced all old voters, the old StatefulSet is needed only for a rollback.
        (ALL, Switch, without_old_set, "AsExpected"),
        (ALL, Follow, without_old_set, "MigrationBlocked"),
        (&[], Follow, |o| o.crashing(1), "VoterCrashing"),
        (&[], Follow, |o| o.starting(1, 5), "AsExpected"),
        (&[], Follow, |o| o.starting(1, START_GRACE_S), "AsExpected"),
        (
            &[],
            Follow,
            |o| o.starting(1, START_GRACE_S + 1),
            "VotersUnavailable",
        ),
        (&[], Follow, |o| o.unready(1, 3600), "AsExpected"),
        (&[], Follow, |o| o.silent(1), "AsExpected"),
    ];
    for (n, (ids, stage, change, expected)) in cases.into_iter().enumerate() {
        let plan = planned(&moved(ids, stage), change);
        assert_eq!(reason(&plan, DEGRADED), expected, "case {n}");
    }
}

#[test]
fn disruption_safe_requires_all_voters_present_and_no_vote_moving() {
    let cases: [(&[u8], Change, &str); 5] = [
        (&[], |o| o, "OneVoterMayLeave"),
        (ALL, |o| o, "OneVoterMayLeave"),
        (&[3], |o| o, "Migrating"),
        (&[], old_follower_looks, "NoVoterMayLeave"),
        (ALL, |o| o.silent(1), "NoVoterMayLeave"),
    ];
    for (n, (ids, change, expected)) in cases.into_iter().enumerate() {
        let world = moved(ids, if ids.is_empty() { Follow } else { Switch });
        let plan = planned(&world, change);
        assert_eq!(reason(&plan, DISRUPTION_SAFE), expected, "case {n}");
    }
}

#[test]
fn leader_is_reported_as_the_old_or_new_pod_that_holds_its_vote() {
    let leader = |ids: &[u8], change: Change| {
        let plan = planned(&moved(ids, Switch), change);
        let message = condition(&plan, QUORUM_AVAILABLE).message.clone();
        (plan.leader, message.split(' ').next().unwrap().to_owned())
    };
    assert_eq!(leader(ALL, |o| o), (Some(2), "demo-voter-1".to_owned()));
    let old = (Some(2), "zookeeper-1".to_owned());
    assert_eq!(leader(&[3], |o| o), old);
    assert_eq!(leader(&[], Observed::leaderless), old);
    assert_eq!(leader(ALL, Observed::leaderless), (None, "no".to_owned()));
}

#[test]
fn migration_state_advances_only_with_all_voters_present_and_does_not_regress_if_one_fails() {
    use MigrationState::{Following, RollingBack, Switched, Switching};
    let cases: [(&[u8], MigrationStage, MigrationState, bool, MigrationState); 8] = [
        (&[], Follow, Following, false, Following),
        (&[], Follow, RollingBack, false, RollingBack),
        (&[], Follow, RollingBack, true, Following),
        (&[3], Follow, Following, true, RollingBack),
        (ALL, Switch, Switched, false, Switched),
        (ALL, Switch, Switching, false, Switching),
        (ALL, Switch, Switching, true, Switched),
        (&[3], Switch, Switched, true, Switching),
    ];
    for (n, (ids, stage, was, all_are_there, expected)) in cases.into_iter().enumerate() {
        let mut world = moved(ids, stage);
        world.spec().record.as_mut().unwrap().state = was;
        let plan = planned(&world, |observed| match (all_are_there, ids) {
            (true, _) => observed,
            (false, []) => old_follower_looks(observed),
            (false, _) => observed.silent(1),
        });
        assert_eq!(plan.migration.unwrap().state, expected, "case {n}");
    }
}

#[test]
fn ready_old_server_that_is_not_in_sync_with_a_leader_blocks_the_migration() {
    let plan = planned(&moved(&[], Switch), old_follower_looks);
    assert_eq!(plan.step, None);
    let blocker = "zookeeper-0 is not a voter in sync with a leader";
    assert_eq!(plan.migration.unwrap().blockers, [blocker]);
}

#[test]
fn migration_of_a_suspended_ensemble_plans_no_action_and_reports_suspended() {
    let mut world = moved(&[], Switch);
    world.ensemble.suspend = true;
    let plan = planned(&world, |o| o);
    assert_eq!(reason(&plan, PROGRESSING), "Suspended");
    assert_eq!((plan.step, plan.requeue_after), (None, REQUEUE_PROGRESSING));
}

#[test]
fn requeue_interval_is_short_while_a_vote_moves_from_an_old_server_to_a_new_one() {
    let mut world = moved(&[], Follow);
    assert_eq!(world.look().requeue_after, REQUEUE_PROGRESSING);
    world.want(Switch);
    let plan = world.look();
    assert_eq!(plan.requeue_after, REQUEUE_AFTER_STEP);
    world.take(&plan.step.unwrap());
    let plan = world.look();
    assert_eq!(said(&plan), "waiting for zookeeper-2 to stop");
    assert_eq!(plan.requeue_after, REQUEUE_AFTER_STEP);
    world.ensemble.suspend = true;
    assert_eq!(world.look().requeue_after, REQUEUE_PROGRESSING);
}

#[test]
fn finishing_a_migration_removes_leftover_old_servers_from_the_membership() {
    let plan = planned(&moved(ALL, Finish), |mut observed| {
        let report = observed.voter_mut(2).report.as_mut().unwrap();
        let line = |id| format!("server.{id}=zookeeper-{id}:2888:3888");
        report.config.members = [1, 2, 3, 7].map(line).into();
        observed
    });
    let Some(Step::FinishMigration { leaving, .. }) = plan.step else {
        panic!("{:?}", plan.step);
    };
    assert!(leaving.iter().eq(&[7]), "{leaving:?}");
}

#[test]
fn an_old_server_is_not_stopped_while_another_voter_is_absent() {
    let mut world = moved(&[], Switch);
    assert!(world.look().step.is_some(), "the id is on record as moved");
    assert_eq!(planned(&world, old_follower_looks).step, None);
}

#[test]
fn migration_is_finished_when_a_server_reports_a_new_config_and_no_migration() {
    for (migrates, version, expected) in [(false, 1, true), (false, 0, false), (true, 1, false)] {
        let mut observed = moved(ALL, Switch).observe();
        let report = observed.voter_mut(1).report.as_mut().unwrap();
        report.migration.take_if(|_| !migrates);
        report.config.version = ConfigVersion(version);
        assert_eq!(
            is_migration_finished(&observed),
            expected,
            "{migrates} {version}"
        );
    }
}

#[test]
fn status_still_lists_the_migrated_server_ids_and_old_services_after_the_migration() {
    let mut world = moved(ALL, Finish);
    world.run_to(MigrationState::Finished, &mut SeededRng::new(1));
    let plan = planned(&world, |mut observed| {
        observed
            .old
            .services
            .push(crate::ensemble::observe::OldService {
                name: "zookeeper".to_owned(),
                ports: Vec::new(),
                is_ipv6: false,
                publishes_unready: false,
                has_slice: true,
                selector: None,
            });
        observed
    });
    let status = plan.migration.unwrap();
    assert_eq!(status.moved, ALL);
    assert_eq!(status.peer_service, "zookeeper-headless");
    assert_eq!(status.services, ["zookeeper"]);
}

#[test]
fn volumes_do_not_grow_during_a_migration() {
    let small = Quantity("1Mi".to_owned());
    let plan = planned(&moved(&[], Follow), |mut observed| {
        observed.voter_set.as_mut().unwrap().claim_size = Some(Size::parse(&small).unwrap());
        observed
    });
    assert_eq!(plan.claims.size, small);
}
