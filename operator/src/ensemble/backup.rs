//! How the backup is, as a condition and on record. Nothing in either moves while all is well: the times in the
//! record go on in large steps.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use quorate_crd::{BackupStatus, condition_type};

use super::condition::{Condition, ConditionStatus};
use crate::ensemble::build::BACKUP_CONTAINER;
use crate::ensemble::observe::{BackupPod, Observed};
use crate::ensemble::validate::ValidatedEnsemble;

/// How long a write may be missing in the backup before that is called a fault, s: it is uploaded within a minute.
const LATE_S: i64 = 300;

/// How long the pod may take to start and to answer, s.
const START_GRACE_S: i64 = 120;

/// Steps in which the record of the last archived write goes on, s.
const RECORD_STEP_S: i64 = 600;

/// Says how the backup is; `None` where none is wanted.
pub fn condition(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    now: Timestamp,
) -> Option<Condition> {
    let place = ensemble.backup.as_ref()?.store.place.text();
    let (status, reason, message) = judge(ensemble, &observed.backup, &place, now);
    Some(Condition::new(
        condition_type::BACKUP_HEALTHY,
        status,
        reason,
        message,
    ))
}

fn judge(
    ensemble: &ValidatedEnsemble,
    backup: &BackupPod,
    place: &str,
    now: Timestamp,
) -> (ConditionStatus, &'static str, String) {
    let (name, namespace) = (ensemble.backup_pod(), &ensemble.namespace);
    let is_young = |since: Timestamp| now.as_second() - since.as_second() <= START_GRACE_S;
    let pod = backup.pod.as_ref();
    let unready = pod.and_then(|pod| pod.unready_since.filter(|_| pod.ready_since.is_none()));
    let report = backup.report.as_ref();
    let error = report.and_then(|report| report.error.as_ref());
    // The agent is there before the server that it asks.
    let error = error.filter(|_| !unready.is_some_and(is_young));
    if let Some(error) = error {
        let message = format!("the backup to {place} fails: {error}");
        return (ConditionStatus::False, "BackupFailed", message);
    }
    let Some(archived) = report.and_then(|report| report.archived_at) else {
        if let Some(end) = &backup.end {
            let message = format!("the backup to {place} fails: {end}");
            return (ConditionStatus::False, "BackupFailed", message);
        }
        if let Some(pod) = pod.filter(|pod| pod.fault.is_some()) {
            let trouble = pod.trouble.as_deref().unwrap_or("it does not start");
            let message = format!(
                "{name} is not running ({trouble}); create the missing object, or correct spec.backup"
            );
            return (ConditionStatus::False, "BackupNotRunning", message);
        }
        let since = pod.and_then(|pod| unready.or(pod.ready_since).or(pod.created));
        let since = since.or_else(|| backup.set.as_ref()?.created);
        if report.is_some() || since.is_none_or(is_young) {
            let message = format!("waiting for {name} to upload the first snapshot to {place}");
            return (ConditionStatus::Unknown, "BackupStarting", message);
        }
        let message = format!(
            "{name} does not answer the operator; see kubectl logs {name} -n {namespace} -c {BACKUP_CONTAINER}"
        );
        return (ConditionStatus::False, "BackupNotAnswering", message);
    };
    if now.as_second() - archived.as_second() > LATE_S {
        let message = format!(
            "{place} lacks writes that are older than {} min; see kubectl logs {name} -n {namespace} \
             --all-containers",
            LATE_S / 60
        );
        return (ConditionStatus::False, "BackupLate", message);
    }
    (
        ConditionStatus::True,
        "UpToDate",
        format!("all writes are in {place}"),
    )
}

/// What the status has of it; `None` where none is wanted. What is not known stays as it was.
pub fn on_record(
    before: Option<&BackupStatus>,
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
) -> Option<BackupStatus> {
    let url = ensemble.backup.as_ref()?.store.place.text();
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
    let goes_on = match (&before.archived_until, archived) {
        (Some(Time(old)), Some(new)) => {
            fails || (new.as_second() - old.as_second()).abs() >= RECORD_STEP_S
        }
        _ => true,
    };
    Some(BackupStatus {
        archived_until: match goes_on {
            true => archived.map(Time).or(before.archived_until),
            false => before.archived_until,
        },
        snapshot_at: report.snapshot_at.map(whole_seconds).map(Time),
        proven_at: report.proven_at.map(whole_seconds).map(Time),
        error: match (before.error, &report.error) {
            (Some(old), Some(new)) if says_the_same(&old, new) => Some(old),
            (_, new) => new.clone(),
        },
        url: before.url,
    })
}

/// Whether two messages differ only in words with digits: stores name each request in their errors.
pub fn says_the_same(old: &str, new: &str) -> bool {
    fn plain(text: &str) -> impl Iterator<Item = &str> {
        let words = text.split(|c: char| !c.is_ascii_alphanumeric());
        words.filter(|word| !word.bytes().any(|b| b.is_ascii_digit()))
    }
    plain(old).eq(plain(new))
}

/// Without the fraction, as the API server keeps it.
fn whole_seconds(time: Timestamp) -> Timestamp {
    Timestamp::from_second(time.as_second()).unwrap_or(time)
}

#[cfg(test)]
mod tests;
