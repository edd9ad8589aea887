//! Plans the restarts related to backups: of the backup server, and of the first voter after it has restored a backup.

use quorate_crd::condition_type;

use super::custody::refuses_leader;
use super::{RestartReason, Step};
use crate::ensemble::build::ServerGroup;
use crate::ensemble::condition::{Condition, ConditionStatus};
use crate::ensemble::observe::Observed;
use crate::ensemble::validate::ValidatedEnsemble;

/// Restarts the backup server if its pod is outdated. No health checks are needed: the server has no clients and no
/// vote, and the backup agent catches up afterwards.
pub(super) fn restart(
    ensemble: &ValidatedEnsemble,
    template: &dyn Fn(ServerGroup<'_>) -> String,
    observed: &Observed,
) -> Option<Step> {
    ensemble.backup.as_ref()?;
    let set = observed.backup.set.as_ref()?;
    let is_current = set.template_fingerprint.as_ref() == Some(&template(ServerGroup::Backup));
    let revision = set.update_revision.as_ref().filter(|_| is_current)?;
    let pod = observed
        .backup
        .pod
        .as_ref()
        .filter(|pod| !pod.terminating && !refuses_leader(pod))?;
    let absent = pod.ready_since.is_none();
    (pod.revision.as_ref() != Some(revision)).then(|| Step::Restart {
        server_id: ensemble.backup_id(),
        pod: pod.pod.clone(),
        uid: pod.uid.clone(),
        reason: match absent {
            true => RestartReason::OutdatedAndAbsent,
            false => RestartReason::OutdatedObserver,
        },
        changes: pod.changes.clone(),
    })
}

/// Changes the reason of a healthy voter's restart to `Restored` if its pod still has the restore container. That
/// restart removes the pod's access to the backup.
pub(super) fn mark_restart_after_restore(step: Option<Step>, observed: &Observed) -> Option<Step> {
    let step = step?;
    let Step::Restart {
        pod, reason: why, ..
    } = &step
    else {
        return Some(step);
    };
    let works = matches!(
        why,
        RestartReason::OutdatedFollower | RestartReason::OutdatedLeader
    );
    let mut voters = observed.voters.values();
    let restores = voters.any(|voter| voter.pod == *pod && voter.has_restore_container);
    Some(match works && restores {
        true => step.with_restart_reason(RestartReason::Restored),
        false => step,
    })
}

/// Whether the `BackupHealthy` condition is true or absent.
pub(super) fn is_healthy(conditions: &[Condition]) -> bool {
    let mut conditions = conditions.iter();
    let backup = conditions.find(|condition| condition.kind == condition_type::BACKUP_HEALTHY);
    backup.is_none_or(|condition| condition.status == ConditionStatus::True)
}

#[cfg(test)]
mod tests;
