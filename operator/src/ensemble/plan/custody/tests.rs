//! Tests the plan and the conditions for servers that are kept out of the ensemble, such as by a history conflict or a duplicate
//! id. The operator must not destroy data that only such a server has.

use quorate_admin::status::BlockerPage;
use quorate_admin::{History, Role, Zxid};
use quorate_crd::condition_type::{
    DEGRADED, DISRUPTION_SAFE, PROGRESSING, QUORUM_AVAILABLE, READY,
};

use super::*;
use crate::ensemble::plan::tests::{condition, without_data};
use crate::ensemble::plan::{Plan, Step, plan};
use crate::fixtures::{
    healthy, now, seconds_ago, valid, valid_with_backup, valid_with_observers, volume, voter,
};
use crate::members::ConfigVersion;

fn report(observed: &mut Observed, id: u8) -> &mut MemberReport {
    observed.voter_mut(id).report.as_mut().unwrap()
}

fn refuse(server: &mut ServerPod) {
    (server.ready_since, server.unready_since) = (None, Some(seconds_ago(3000)));
    let report = server.report.as_mut().unwrap();
    (report.role, report.serving, report.leader) = (Role::Looking, false, None);
    report.blocker = Some(BlockerPage {
        reason: BlockerPage::CONFLICT.into(),
        ..BlockerPage::default()
    });
}

/// Returns an observation in which the voter `id` refuses to follow the leader, server 1, because their histories conflict.
fn in_conflict(ensemble: &ValidatedEnsemble, id: u8) -> Observed {
    let mut observed = healthy(ensemble, 1);
    refuse(observed.voter_mut(id));
    let learners = &mut report(&mut observed, 1).learners;
    learners.retain(|learner| learner.server_id != id);
    observed
}

#[track_caller]
fn check(plan: &Plan, kind: &str, reason: &str, part: &str) {
    let found = condition(plan, kind);
    assert_eq!(found.reason, reason, "{found:?}");
    assert!(found.message.contains(part), "{found:?}");
}

const ACCEPT: &str =
    "kubectl exec demo-voter-1 -n default -c quorate -- /quorate accept-loss /data";

#[test]
fn voter_with_a_history_conflict_is_reported_and_stops_the_rollout() {
    let three = valid(3);
    let plan = plan(&three, &in_conflict(&three, 2).outdated(&[1, 3]), now());
    assert_eq!(plan.step, None);
    for command in ["export-diff", "accept-loss"] {
        let command = format!("kubectl quorate {command} demo -n default");
        check(&plan, DEGRADED, "HistoryConflict", &command);
    }
    check(&plan, READY, "VotersNotServing", "demo-voter-1 refuses");
    check(&plan, DISRUPTION_SAFE, "NoVoterMayLeave", "demo-voter-1");
}

#[test]
fn voter_with_a_duplicate_id_is_reported_as_refused() {
    let three = valid(3);
    let mut observed = in_conflict(&three, 2);
    report(&mut observed, 2).blocker.as_mut().unwrap().reason = BlockerPage::DUPLICATE_ID.into();
    let plan = plan(&three, &observed, now());
    check(&plan, READY, "VotersNotServing", "demo-voter-1 is refused");
}

#[test]
fn config_of_a_voter_with_a_history_conflict_is_not_adopted() {
    let three = valid(3);
    let mut observed = in_conflict(&three, 2);
    report(&mut observed, 2).config.version = ConfigVersion(9 << 32);
    let plan = plan(&three, &observed, now());
    assert_eq!((plan.leader, plan.members.version.0), (Some(1), 0));
}

#[test]
fn voter_with_a_history_conflict_is_neither_replaced_nor_removed() {
    let (mut three, mut five) = (valid(3), valid(5));
    let (mut one_of_three, mut one_of_five) = (in_conflict(&three, 2), in_conflict(&five, 5));
    (three.replace_after_s, five.replicas) = (Some(600), 3);
    assert_eq!(plan(&three, &one_of_three, now()).voter_replicas, 3);
    assert_eq!(plan(&five, &one_of_five, now()).step, None);

    report(&mut one_of_three, 2).blocker = None;
    report(&mut one_of_five, 5).blocker = None;
    assert_eq!(plan(&three, &one_of_three, now()).voter_replicas, 4);
    let step = plan(&five, &one_of_five, now()).step;
    assert!(matches!(step, Some(Step::RemoveVoter { .. })), "{step:?}");
}

#[test]
fn scale_down_waits_if_it_could_delete_a_volume_whose_data_is_not_known_to_be_replicated() {
    let replicas = |change: fn(&mut Observed)| {
        [Retention::Retain, Retention::Delete].map(|when_scaled| {
            let mut three = valid(3);
            three.volumes.when_scaled = when_scaled;
            let mut observed = healthy(&three, 1);
            observed.voter_set.as_mut().unwrap().replicas = 4;
            let former = voter(&three, 4, &[1, 2, 3].into(), 1);
            observed.voters.insert(4, former);
            observed.volumes.insert(4, volume(&three, 4));
            change(&mut observed);
            plan(&three, &observed, now()).voter_replicas
        })
    };
    assert_eq!(replicas(|_| ()), [3, 3]);
    assert_eq!(replicas(|o| refuse(o.voter_mut(4))), [4, 4]);
    assert_eq!(replicas(|o| report(o, 4).serving = false), [3, 4]);
    assert_eq!(replicas(|o| drop(o.voters.remove(&4))), [3, 4]);
    let never_scheduled = |o: &mut Observed| {
        o.voter_mut(4).report = None;
        o.volumes.get_mut(&4).unwrap().capacity = None;
    };
    assert_eq!(replicas(never_scheduled), [3, 3]);
}

#[test]
fn observer_with_a_history_conflict_keeps_its_pod_and_stateful_set() {
    let ensemble = valid_with_observers(3);
    let mut observed = healthy(&ensemble, 1);
    assert!(protected_sets(&observed).is_empty());
    let (zone, group) = observed.observers.iter_mut().next().unwrap();
    let observer = group.pods.values_mut().next().unwrap();
    observer.revision = Some("old".into());
    refuse(observer);
    let (set, pod) = (ensemble.observer_set_name(zone), observer.pod.clone());
    let plan = plan(&ensemble, &observed, now());
    assert_eq!(plan.step, None);
    check(&plan, DEGRADED, "HistoryConflict", &pod);
    assert!(condition(&plan, PROGRESSING).message.contains(&pod));
    assert_eq!(protected_sets(&observed), [set.as_str()].into());
    let step = super::super::plan(&ensemble, &observed.outdated(&[2]), now()).step;
    assert!(
        matches!(step, Some(Step::Restart { server_id: 2, .. })),
        "{step:?}"
    );
}

#[test]
fn backup_server_with_a_history_conflict_is_not_restarted() {
    let ensemble = valid_with_backup();
    let mut observed = healthy(&ensemble, 1);
    let report = observed.voters[&2].report.clone();
    let backup = observed.backup.pod.as_mut().unwrap();
    (backup.revision, backup.report) = (Some("old".into()), report);
    refuse(backup);
    assert_eq!(plan(&ensemble, &observed, now()).step, None);
}

#[test]
fn scale_up_skips_a_server_with_a_history_conflict_and_adds_the_next() {
    let three = valid(3);
    let mut observed = in_conflict(&three, 2);
    for id in 1..=3 {
        let config = &mut report(&mut observed, id).config;
        (config.version, config.voters) = (ConfigVersion(7), [1].into());
    }
    let step = plan(&three, &observed, now()).step;
    assert!(
        matches!(step, Some(Step::AddVoter { server_id: 3, .. })),
        "{step:?}"
    );
    let without_3 = ValidatedEnsemble {
        replicas: 2,
        ..three
    };
    let plan = plan(&without_3, &observed, now());
    check(&plan, PROGRESSING, "ScalingUp", "demo-voter-1 refuses");
}

/// Plans for three voters without a leader. The voters in `incomplete` report `history`, and those in `absent` are down.
fn waiting(incomplete: &[u8], history: History, absent: &[u8]) -> Plan {
    let mut observed = without_data(incomplete);
    let ids = |ids: &[u8]| ids.iter().copied().map(i64::from).collect();
    for id in incomplete {
        let report = report(&mut observed, *id);
        report.history = history.clone();
        if history == History::Damaged {
            report.zxid_logged = Zxid::from_u64(0x1_0000_0000 + u64::from(*id));
        }
        report.blocker = Some(BlockerPage {
            reason: BlockerPage::MISSING_WITNESS.into(),
            incomplete: ids(incomplete),
            absent: ids(absent),
            ..BlockerPage::default()
        });
    }
    let observed = absent.iter().fold(observed, |o, id| o.missing(*id));
    plan(&valid(3), &observed, now())
}

#[test]
fn voters_with_different_histories_are_reported_in_the_words_of_the_server() {
    let mut observed = without_data(&[]);
    report(&mut observed, 2).blocker = Some(BlockerPage {
        reason: BlockerPage::SPLIT_HISTORY.into(),
        message: "choose one, and run `quorate accept-loss /data` on the others".into(),
        command: "quorate accept-loss /data".into(),
        ..BlockerPage::default()
    });
    let plan = plan(&valid(3), &observed, now());
    assert_eq!(
        condition(&plan, READY).message,
        "demo-voter-1: choose one, and run `kubectl exec demo-voter-1 -n default -c quorate -- /quorate accept-loss \
         /data` on the others"
    );
}

#[test]
fn election_blocked_by_an_absent_voter_is_reported_with_the_pod_to_start() {
    for plan in [
        waiting(&[2], History::Lost, &[3]),
        waiting(&[1, 2], History::Damaged, &[3]),
    ] {
        check(
            &plan,
            QUORUM_AVAILABLE,
            "WitnessMissing",
            "Start demo-voter-2",
        );
        check(&plan, DEGRADED, "WitnessMissing", ACCEPT);
    }
}

#[test]
fn data_loss_message_suggests_recover_if_a_voter_is_intact_and_kubectl_exec_if_all_are_damaged() {
    let plan = waiting(&[1, 2], History::Lost, &[]);
    check(&plan, DEGRADED, "QuorumDataLost", "kubectl quorate recover");
    assert!(!condition(&plan, DEGRADED).message.contains("accept-loss"));
    let plan = waiting(&[1, 2, 3], History::Damaged, &[]);
    check(
        &plan,
        DEGRADED,
        "QuorumDataLost",
        "run kubectl exec demo-voter-2",
    );
}
