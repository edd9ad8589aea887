//! Decides when `spec.stopped` takes effect. All servers stop at once and keep their votes and volumes, so the ensemble
//! starts again as after a power failure.

use k8s_openapi::jiff::Timestamp;
use quorate_crd::{Reason, operation_type};

use super::custody::refusing;
use super::{PROGRESS_DEADLINE_S, Quorum, seconds_since, serves};
use crate::ensemble::condition::Finding;
use crate::ensemble::observe::Observed;
use crate::ensemble::validate::ValidatedEnsemble;

/// The state of an ensemble with respect to `spec.stopped`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Stop {
    Running,
    /// The stop is requested, but could lose data. The ensemble is managed as usual.
    Blocked(Finding),
    Stopped,
    /// The servers are starting after a stop, so a missing quorum is expected.
    Starting,
}

impl Stop {
    pub(super) fn read(
        ensemble: &ValidatedEnsemble,
        observed: &Observed,
        quorum: &Quorum,
        now: Timestamp,
    ) -> Self {
        if ensemble.stopped {
            // A stop that has begun continues, although it has taken the quorum away.
            let replicas = observed.voter_set.as_ref().map(|set| set.replicas);
            let has_begun = observed.is_new() || replicas == Some(0);
            return match obstacle(ensemble, observed, quorum) {
                _ if ensemble.suspend && !has_begun => Self::Running,
                Some(why) if !has_begun || ensemble.migrating().is_some() => {
                    let message = format!(
                        "the servers stop only once it is safe, and now {why}; to cancel that, set spec.stopped to false"
                    );
                    Self::Blocked(Finding::new(Reason::StopBlocked, message))
                }
                _ => Self::Stopped,
            };
        }
        let is_recent = ensemble.operation.as_ref().is_some_and(|operation| {
            let age_s = (operation.started_at.as_ref()).map(|at| seconds_since(at.0, now));
            operation.kind == operation_type::STOPPED
                || (operation.kind == operation_type::STARTING && age_s < Some(PROGRESS_DEADLINE_S))
        });
        let is_up = quorum.leader().is_some() && observed.all_pods().all(|(_, pod)| serves(pod));
        match is_recent && !is_up {
            true => Self::Starting,
            false => Self::Running,
        }
    }

    pub(super) fn obstacle(&self) -> Option<Finding> {
        match self {
            Self::Blocked(finding) => Some(finding.clone()),
            Self::Running | Self::Stopped | Self::Starting => None,
        }
    }
}

/// Describes the data that a stop could lose. An observer's files are deleted with its pod, so without a leader,
/// any observer or backup pod blocks the stop.
fn obstacle(ensemble: &ValidatedEnsemble, observed: &Observed, quorum: &Quorum) -> Option<String> {
    if ensemble.migrating().is_some() {
        return Some("a migration is in progress".to_owned());
    }
    if let Some(claim) = observed.terminating_claims.first() {
        return Some(format!(
            "the deleted claim {} would end with its pod",
            claim.name
        ));
    }
    let is_unconfirmed = ensemble.formation.complete && quorum.leader().is_none();
    let mut copies = observed.all_pods().filter(|_| is_unconfirmed);
    let copy = copies.find_map(|(id, pod)| (!observed.voters.contains_key(&id)).then_some(pod));
    let pod = &refusing(observed).next().or(copy)?.pod;
    Some(format!("{pod} may have writes that no quorum has"))
}

#[cfg(test)]
mod tests;
