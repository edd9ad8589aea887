//! Tests the `BackupHealthy` condition, and when the backup record in the status is updated.

use super::*;
use crate::fixtures::{healthy, now, seconds_ago, valid, valid_with_backup};

/// Returns the status, reason and message of `BackupHealthy` after `change` has modified a healthy backup pod.
fn said(change: impl FnOnce(&mut BackupPod)) -> (ConditionStatus, &'static str, String) {
    let ensemble = valid_with_backup();
    let mut observed = healthy(&ensemble, 1);
    change(&mut observed.backup);
    let condition = condition(&ensemble, &observed, now()).unwrap();
    (
        condition.status,
        condition.reason.as_str(),
        condition.message,
    )
}

/// Returns the status, reason and message of `BackupHealthy` after `change` has modified the backup agent's report.
fn reported(change: impl FnOnce(&mut BackupPage)) -> (ConditionStatus, &'static str, String) {
    said(|backup| change(backup.report.as_mut().unwrap()))
}

#[test]
fn backup_healthy_condition_is_false_when_the_backup_is_late_or_fails() {
    let three = valid(3);
    assert_eq!(condition(&three, &healthy(&three, 1), now()), None);
    let (status, reason, message) = said(|_| {});
    assert_eq!((status, reason), (ConditionStatus::True, "UpToDate"));
    assert_eq!(message, "all writes are in s3://backups/demo");
    let late = reported(|report| report.archived_at = Some(seconds_ago(LATE_S + 1)));
    assert_eq!((late.0, late.1), (ConditionStatus::False, "BackupLate"));
    let (status, reason, message) =
        reported(|report| report.error = Some("access denied".to_owned()));
    assert_eq!((status, reason), (ConditionStatus::False, "BackupFailed"));
    assert_eq!(
        message,
        "the backup to s3://backups/demo fails: access denied"
    );
    let first = reported(|report| report.archived_at = None);
    assert_eq!(
        (first.0, first.1),
        (ConditionStatus::Unknown, "BackupStarting")
    );
}

fn gap_found(seconds: i64) -> BackupGap {
    let period = seconds_ago(seconds + 90)..seconds_ago(seconds + 10);
    BackupGap::new(period, seconds_ago(seconds))
}

#[test]
fn gap_makes_the_condition_false_for_an_hour_and_is_named_until_it_expires() {
    for (age, expected) in [
        (NEW_GAP_S - 1, (ConditionStatus::False, "BackupGap")),
        (NEW_GAP_S, (ConditionStatus::True, "UpToDate")),
    ] {
        let gap = gap_found(age);
        let (status, reason, message) =
            reported(|report| (report.gaps, report.last_gap) = (Some(1), Some(gap)));
        assert_eq!((status, reason), expected);
        let BackupGap { from, until, .. } = gap;
        assert_eq!(
            message,
            format!(
                "s3://backups/demo has the latest writes, but has a gap: the period from {from} to {until} \
                 cannot be restored"
            )
        );
    }
}

#[test]
fn status_keeps_a_gap_until_an_agent_has_read_a_backup_without_it() {
    let ensemble = valid_with_backup();
    let record = |before: Option<&BackupStatus>, gaps, last_gap| {
        let mut observed = healthy(&ensemble, 1);
        let report = observed.backup.report.as_mut().unwrap();
        (report.gaps, report.last_gap) = (gaps, last_gap);
        backup_status(before, &ensemble, &observed).unwrap()
    };
    let found = record(None, Some(1), Some(gap_found(0)));
    assert_eq!(found.last_gap.as_ref().unwrap().from, Time(seconds_ago(90)));
    assert_eq!(record(Some(&found), None, None), found);
    assert_eq!(record(Some(&found), Some(0), None).last_gap, None);
}

#[test]
fn unresponsive_backup_agent_counts_as_starting_within_the_grace_period() {
    let silent_for = |seconds: i64| {
        said(|backup| {
            backup.report = None;
            let pod = backup.pod.as_mut().unwrap();
            (pod.ready_since, pod.unready_since) = (None, Some(seconds_ago(seconds)));
        })
    };
    assert_eq!(silent_for(START_GRACE_S).1, "BackupStarting");
    assert_eq!(silent_for(START_GRACE_S + 1).1, "BackupNotAnswering");
    let (status, reason, message) = said(|backup| {
        backup.report = None;
        let pod = backup.pod.as_mut().unwrap();
        pod.problem = Some("container backup: secret not found".to_owned());
        pod.fault = Some(Fault::ContainerCreation);
    });
    assert_eq!(
        (status, reason),
        (ConditionStatus::False, "BackupNotRunning")
    );
    assert!(message.contains("secret not found"), "{message}");
}

#[test]
fn agent_error_counts_as_failure_only_after_the_server_start_grace_period() {
    let fails_for = |seconds: i64| {
        said(|backup| {
            let pod = backup.pod.as_mut().unwrap();
            (pod.ready_since, pod.unready_since) = (None, Some(seconds_ago(seconds)));
            let report = backup.report.as_mut().unwrap();
            report.archived_at = None;
            report.error = Some("connection refused".to_owned());
        })
    };
    assert_eq!(fails_for(START_GRACE_S).1, "BackupStarting");
    assert_eq!(fails_for(START_GRACE_S + 1).1, "BackupFailed");
}

#[test]
fn restarted_backup_agent_counts_as_failed_until_it_archives_again() {
    let ended = |archived: Option<Timestamp>| {
        said(|backup| {
            backup.agent_exit = Some("ended with code 1: of another ensemble".to_owned());
            backup.report.as_mut().unwrap().archived_at = archived;
        })
    };
    let (status, reason, message) = ended(None);
    assert_eq!((status, reason), (ConditionStatus::False, "BackupFailed"));
    assert!(message.ends_with("of another ensemble"), "{message}");
    assert_eq!(ended(Some(now())).1, "UpToDate");
}

#[test]
fn backup_status_updates_are_throttled_except_on_a_new_failure() {
    let ensemble = valid_with_backup();
    let record = |before: Option<&BackupStatus>, archived: i64, error: Option<&str>| {
        let mut observed = healthy(&ensemble, 1);
        let report = observed.backup.report.as_mut().unwrap();
        report.archived_at = Some(seconds_ago(archived));
        report.error = error.map(str::to_owned);
        backup_status(before, &ensemble, &observed).unwrap()
    };
    let first = record(None, 1000, None);
    assert_eq!(first.archived_until, Some(Time(seconds_ago(1000))));
    assert_eq!(record(Some(&first), 1000 - RECORD_STEP_S + 1, None), first);
    let next = record(Some(&first), 1000 - RECORD_STEP_S, None);
    assert_eq!(next.archived_until, Some(Time(seconds_ago(400))));
    let fails = record(Some(&next), 390, Some("denied, request 4F1 of host a9=="));
    assert_eq!(fails.archived_until, Some(Time(seconds_ago(390))));
    // An error that differs only in its request id does not change the status.
    let still = record(Some(&fails), 390, Some("denied, request 77A of host b3=="));
    assert_eq!(still, fails);
    let mut silent = healthy(&ensemble, 1);
    silent.backup = BackupPod::default();
    let kept = backup_status(Some(&next), &ensemble, &silent);
    assert_eq!(kept, Some(next));
    assert_eq!(backup_status(Some(&fails), &valid(3), &silent), None);
}

#[test]
fn backup_pod_of_a_drained_node_is_advised_to_wait_for_the_uncordon() {
    let (_, _, message) = said(|backup| {
        backup.report = None;
        let pod = backup.pod.as_mut().unwrap();
        pod.problem = Some("0/3 nodes are available: 1 node(s) were unschedulable".to_owned());
        pod.fault = Some(Fault::Unschedulable);
    });
    assert!(message.contains("uncordon"), "{message}");
    assert!(!message.contains("spec.backup"), "{message}");
}
