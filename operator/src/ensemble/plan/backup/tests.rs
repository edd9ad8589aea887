//! Tests the planner's restarts of the backup pod, and bootstrapping an ensemble from a backup.

use quorate_admin::BackupPage;
use quorate_admin::{History, Zxid};

use crate::ensemble::observe::Observed;
use crate::ensemble::plan::{RestartReason, Step, plan};
use crate::ensemble::validate::ValidatedEnsemble;
use crate::fixtures::{
    healthy, now, seconds_ago, valid_from_backup, valid_with_backup, volume, voter,
};

fn step(ensemble: &ValidatedEnsemble, observed: &Observed) -> String {
    let step = plan(ensemble, observed, now()).step;
    step.map_or_else(String::new, |step| step.text())
}

#[test]
fn outdated_backup_pod_is_restarted_after_the_outdated_voters() {
    let ensemble = valid_with_backup();
    let mut observed = healthy(&ensemble, 1);
    assert_eq!(step(&ensemble, &observed), "");
    observed.backup.pod.as_mut().unwrap().revision = Some("old".to_owned());
    assert_eq!(
        step(&ensemble, &observed),
        "restarting demo-backup-0 with the new spec"
    );
    let voters_too = observed.outdated(&[2]);
    assert_eq!(
        step(&ensemble, &voters_too),
        "restarting demo-voter-1 with the new spec"
    );
}

#[test]
fn failing_backup_keeps_the_ensemble_converged_but_shortens_the_requeue() {
    let ensemble = valid_with_backup();
    let mut observed = healthy(&ensemble, 1);
    let well = plan(&ensemble, &observed, now());
    observed.backup.report = Some(BackupPage {
        error: Some("access denied".to_owned()),
        ..BackupPage::default()
    });
    let fails = plan(&ensemble, &observed, now());
    assert!(well.is_converged() && fails.is_converged());
    assert!(fails.requeue_after < well.requeue_after);
}

/// Returns an observation in which the first voter has restored a backup and waits to be bootstrapped.
fn restored(ensemble: &ValidatedEnsemble) -> Observed {
    let mut observed = healthy(ensemble, 1).leaderless();
    let first = observed.voter_mut(1);
    (first.has_restore_container, first.ready_since) = (true, None);
    let report = first.report.as_mut().unwrap();
    (report.history, report.epoch) = (History::Lost, 0);
    report.zxid_logged = Zxid::ZERO;
    report.restored = Some(Zxid::from_u64(0x7_0000_0003));
    observed
}

#[test]
fn first_voter_is_bootstrapped_only_with_a_restored_backup() {
    let ensemble = valid_from_backup(3);
    let observed = restored(&ensemble);
    assert_eq!(plan(&ensemble, &observed, now()).voter_replicas, 1);
    assert_eq!(
        step(&ensemble, &observed),
        "bootstrapping the ensemble: demo-voter-0 may vote with the restored backup"
    );
    let mut empty = restored(&ensemble);
    empty.voter_mut(1).report.as_mut().unwrap().restored = None;
    assert_eq!(step(&ensemble, &empty), "");
    // Once the voter has loaded the backup and is looking for a leader, it is not bootstrapped again.
    let mut taken = restored(&ensemble);
    let report = taken.voter_mut(1).report.as_mut().unwrap();
    (report.history, report.restored) = (History::Whole, None);
    report.zxid_logged = Zxid::from_u64(0x7_0000_0003);
    assert_eq!(step(&ensemble, &taken), "");
}

#[test]
fn running_restore_is_exempt_from_the_progress_deadline() {
    let ensemble = valid_from_backup(3);
    let mut observed = restored(&ensemble).starting(1, 7200);
    observed.voter_set.as_mut().unwrap().created = Some(seconds_ago(7200));
    let says = |observed: &Observed, words: &str| {
        let planned = plan(&ensemble, observed, now());
        let mut conditions = planned.conditions.iter();
        conditions.any(|c| c.message.contains(words))
    };
    assert!(says(&observed, "not been ready for more than"));
    observed.voter_mut(1).restoring = true;
    assert!(!says(&observed, "not been ready for more than"));
    assert!(says(&observed, "nothing is wrong"));
    assert!(says(
        &observed,
        "waiting until demo-voter-0 has restored the backup"
    ));
}

#[test]
fn bootstrap_from_backup_is_blocked_while_other_voter_volumes_exist() {
    let ensemble = valid_from_backup(3);
    let mut observed = restored(&ensemble);
    observed.volumes.insert(2, volume(&ensemble, 2));
    let planned = plan(&ensemble, &observed, now());
    assert_eq!(planned.step, None);
    let reported = planned
        .conditions
        .iter()
        .any(|c| c.message.contains("data-demo-voter-1"));
    assert!(reported, "{:?}", planned.conditions);
}

#[test]
fn restored_voter_restarts_before_others_get_a_vote_even_if_updates_are_paused() {
    let mut ensemble = valid_from_backup(3);
    let mut observed = healthy(&ensemble, 1);
    observed.voter_mut(1).has_restore_container = true;
    let planned = plan(&ensemble, &observed, now());
    assert_eq!(
        (planned.voter_replicas, planned.step),
        (3, None),
        "objects come first"
    );
    ensemble.formation.complete = true;
    let mut observed = healthy(&ensemble, 1).outdated(&[1]);
    observed.voter_mut(1).has_restore_container = true;
    for id in [2, 3] {
        let mut joining = voter(&ensemble, id, &[1].into(), 1);
        joining.created = Some(seconds_ago(5));
        observed.voters.insert(id, joining);
    }
    ensemble.updates =
        crate::ensemble::validate::windows::UpdateSchedule::read(Some(&quorate_crd::Updates {
            paused: true,
            windows: Vec::new(),
        }))
        .unwrap();
    let step = plan(&ensemble, &observed, now()).step;
    assert!(
        matches!(
            &step,
            Some(Step::Restart {
                server_id: 1,
                reason: RestartReason::Restored,
                ..
            })
        ),
        "{step:?}"
    );
}
