//! Derives the `BackupHealthy` condition and `status.backup` from the report of the backup agent (the upload sidecar).
//!
//! `status.backup.archivedUntil` advances in coarse steps, so that a healthy backup rarely causes a status write.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use quorate_admin::{BackupGap, BackupPage};
use quorate_crd::{
    BackupGapStatus, BackupStatus, PRUNE_BACKUP_ANNOTATION, Reason, ZkEnsemble, condition_type,
};

use super::condition::{Condition, ConditionStatus};
use crate::ensemble::observe::{BackupPod, Fault, Observed};
use crate::ensemble::validate::BACKUP_CONTAINER;
use crate::ensemble::validate::ValidatedEnsemble;

/// Backup lag, in seconds, above which the backup is reported as late. A write is normally uploaded within a minute.
const LATE_S: i64 = 300;

/// Seconds that the backup pod may take to start and respond before it is reported as faulty.
const START_GRACE_S: i64 = 120;

/// Seconds for which a new gap makes the condition False, as long as `ZkBackupGap` fires. Nobody can repair a gap, so a
/// longer time would only hide other failures.
const NEW_GAP_S: i64 = 3600;

/// Minimum change, in seconds, before `status.backup.archivedUntil` is updated.
const RECORD_STEP_S: i64 = 600;

/// Keeps the backup agent from deleting anything while the volumes are copies, whose original may use the same backup.
pub(super) fn with_held_pruning(
    mut ensemble: ValidatedEnsemble,
    object: &ZkEnsemble,
    observed: &Observed,
) -> ValidatedEnsemble {
    if let (Some(backup), Some(record)) = (&mut ensemble.backup, observed.newest_record()) {
        backup.is_pruning_held = record.holds_pruning(object, &observed.claim_uids());
    }
    ensemble
}

/// Computes the `BackupHealthy` condition; `None` if no backup is configured.
pub fn condition(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    now: Timestamp,
) -> Option<Condition> {
    let url = ensemble.backup.as_ref()?.store.location.text();
    let (status, reason, message) = evaluate(ensemble, &observed.backup, &url, now);
    Some(Condition::new(
        condition_type::BACKUP_HEALTHY,
        status,
        reason,
        message,
    ))
}

fn evaluate(
    ensemble: &ValidatedEnsemble,
    backup: &BackupPod,
    url: &str,
    now: Timestamp,
) -> (ConditionStatus, Reason, String) {
    let (name, namespace) = (ensemble.backup_pod(), &ensemble.namespace);
    let is_young = |since: Timestamp| now.as_second() - since.as_second() <= START_GRACE_S;
    let pod = backup.pod.as_ref();
    if let Some(pod) = pod.filter(|pod| pod.serves_other_ensemble) {
        let advice = pod.other_ensemble_advice(ensemble, true);
        let message = format!(
            "{advice}. If its agent has uploaded that data to {url}, also move spec.backup to a new folder"
        );
        return (ConditionStatus::False, Reason::JoinedOtherEnsemble, message);
    }
    let unready = pod.and_then(|pod| pod.unready_since.filter(|_| pod.ready_since.is_none()));
    let report = backup.report.as_ref();
    let error = report.and_then(|report| report.error.as_ref());
    // Ignore errors during startup: the backup agent is up before the server that it queries.
    let error = error.filter(|_| !unready.is_some_and(is_young));
    if let Some(error) = error {
        let message = format!("the backup to {url} fails: {error}");
        return (ConditionStatus::False, Reason::BackupFailed, message);
    }
    let Some((report, archived)) = report.and_then(|report| Some((report, report.archived_at?)))
    else {
        if let Some(end) = &backup.agent_exit {
            let message = format!("the backup to {url} fails: {end}");
            return (ConditionStatus::False, Reason::BackupFailed, message);
        }
        if let Some(pod) = pod.filter(|pod| pod.fault.is_some()) {
            let trouble = pod.problem.as_deref().unwrap_or("it does not start");
            let remedy = match pod.fault {
                Some(Fault::Unschedulable) => "make room on a node that can use its volumes",
                _ => "create the missing object, or correct spec.backup",
            };
            let cordon = pod.cordon_advice();
            let message = format!("{name} is not running ({trouble}); {cordon}{remedy}");
            return (ConditionStatus::False, Reason::BackupNotRunning, message);
        }
        let since = pod.and_then(|pod| unready.or(pod.ready_since).or(pod.created));
        let since = since.or_else(|| backup.set.as_ref()?.created);
        if report.is_some() || since.is_none_or(is_young) {
            let message = format!("waiting for {name} to upload the first snapshot to {url}");
            return (ConditionStatus::Unknown, Reason::BackupStarting, message);
        }
        let message = format!(
            "{name} does not answer the operator; see kubectl logs {name} -n {namespace} -c {BACKUP_CONTAINER}"
        );
        return (ConditionStatus::False, Reason::BackupNotAnswering, message);
    };
    if now.as_second() - archived.as_second() > LATE_S {
        let message = format!(
            "{url} lacks writes that are older than {} min; see kubectl logs {name} -n {namespace} \
             --all-containers",
            LATE_S / 60
        );
        return (ConditionStatus::False, Reason::BackupLate, message);
    }
    if ensemble
        .backup
        .as_ref()
        .is_some_and(|backup| backup.is_pruning_held)
    {
        let message = format!(
            "{url} has the latest writes, but nothing in it expires, because the volumes are copies. If their original still \
             runs, remove spec.backup here. If it is gone: kubectl annotate zke {} -n {namespace} --overwrite \
             {PRUNE_BACKUP_ANNOTATION}={}",
            ensemble.name, ensemble.owner.uid
        );
        return (ConditionStatus::False, Reason::PruningHeld, message);
    }
    evaluate_gaps(report, url, now)
}

/// Evaluates a backup that has the latest writes.
fn evaluate_gaps(
    report: &BackupPage,
    url: &str,
    now: Timestamp,
) -> (ConditionStatus, Reason, String) {
    let message = match report.describe_gaps() {
        Some(gaps) => format!("{url} has the latest writes, but has {gaps}"),
        None => format!("all writes are in {url}"),
    };
    let is_new = |gap: BackupGap| now.as_second() - gap.found_at.as_second() < NEW_GAP_S;
    match report.last_gap.is_some_and(is_new) {
        true => (ConditionStatus::False, Reason::BackupGap, message),
        false => (ConditionStatus::True, Reason::UpToDate, message),
    }
}

/// Computes `status.backup`; `None` if no backup is configured. Without a report from the agent, the previous values
/// are kept.
pub fn backup_status(
    before: Option<&BackupStatus>,
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
) -> Option<BackupStatus> {
    let url = ensemble.backup.as_ref()?.store.location.text();
    let before = before.filter(|before| before.url == url);
    let before = before.cloned().unwrap_or_else(|| BackupStatus {
        url,
        ..BackupStatus::default()
    });
    let Some(report) = &observed.backup.report else {
        return Some(before);
    };
    let fails = before.error.is_none() && report.error.is_some();
    let archived = report.archived_at.map(whole_seconds);
    let advances = match (&before.archived_until, archived) {
        (Some(Time(old)), Some(new)) => {
            fails || (new.as_second() - old.as_second()).abs() >= RECORD_STEP_S
        }
        _ => true,
    };
    Some(BackupStatus {
        archived_until: match advances {
            true => archived.map(Time).or(before.archived_until),
            false => before.archived_until,
        },
        snapshot_at: report.snapshot_at.map(whole_seconds).map(Time),
        proven_at: report.proven_at.map(whole_seconds).map(Time),
        error: match (before.error, &report.error) {
            (Some(old), Some(new)) if is_same_error(&old, new) => Some(old),
            (_, new) => new.clone(),
        },
        // An agent that has not read the backup yet knows no gaps.
        last_gap: match report.gaps {
            Some(_) => report.last_gap.map(|gap| BackupGapStatus {
                from: Time(gap.from),
                until: Time(gap.until),
                found_at: Time(gap.found_at),
            }),
            None => before.last_gap,
        },
        url: before.url,
    })
}

/// Whether two error messages differ only in words that contain digits. Object stores put a request id in each error.
pub fn is_same_error(old: &str, new: &str) -> bool {
    fn plain(text: &str) -> impl Iterator<Item = &str> {
        let words = text.split(|c: char| !c.is_ascii_alphanumeric());
        words.filter(|word| !word.bytes().any(|b| b.is_ascii_digit()))
    }
    plain(old).eq(plain(new))
}

/// Truncates to whole seconds, the precision that the API server stores.
fn whole_seconds(time: Timestamp) -> Timestamp {
    Timestamp::from_second(time.as_second()).unwrap_or(time)
}

#[cfg(test)]
mod tests;
