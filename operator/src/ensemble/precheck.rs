//! Checks the observed state for anything that forbids planning, and lets a new ensemble adopt retained volumes. Does
//! no I/O.

mod adoption;

use std::time::Duration;

use quorate_crd::ZkEnsemble;

use self::adoption::AdoptionBlocker;
use super::observe::Observed;
use super::requeue;
use super::validate::{InvalidSpec, ValidatedEnsemble};

/// The reason why the operator leaves an ensemble unchanged.
#[derive(Debug)]
pub(super) struct Blocked {
    /// Machine-readable reason for the conditions and the Event.
    pub(super) reason: &'static str,
    /// Human-readable explanation, including the remedy.
    pub(super) message: String,
    /// Maximum delay until the next reconcile.
    pub(super) requeue_after: Duration,
}

impl Blocked {
    fn new(reason: &'static str, message: String, requeue_after: Duration) -> Self {
        Self {
            reason,
            message,
            requeue_after,
        }
    }

    /// Waits until the objects of a deleted ensemble of the same name are gone.
    fn by_predecessor(message: String) -> Self {
        Self::new("EarlierEnsembleLeaving", message, requeue::DELETING)
    }
}

impl From<InvalidSpec> for Blocked {
    fn from(invalid: InvalidSpec) -> Self {
        Self::new("InvalidSpec", invalid.to_string(), requeue::INVALID)
    }
}

impl From<AdoptionBlocker> for Blocked {
    fn from(blocker: AdoptionBlocker) -> Self {
        match blocker {
            AdoptionBlocker::Terminating(message) => Self::by_predecessor(message),
            AdoptionBlocker::AmbiguousVolumes(message) => {
                Self::new("VolumesUnclear", message, requeue::INVALID)
            }
        }
    }
}

/// Returns the ensemble to plan for: `ensemble`, with the id and membership of its retained volumes if it is new.
pub(super) fn check(
    object: &ZkEnsemble,
    mut ensemble: ValidatedEnsemble,
    observed: &Observed,
) -> Result<ValidatedEnsemble, Blocked> {
    if !observed.foreign.is_empty() {
        let message = format!(
            "{} exists and does not belong to this ensemble; delete it, or give the ensemble another name",
            observed.foreign.join(", ")
        );
        return Err(Blocked::new("NameTaken", message, requeue::INVALID));
    }
    if !observed.owned_by_predecessor.is_empty() {
        return Err(Blocked::by_predecessor(format!(
            "waiting until Kubernetes has deleted {}, which belongs to an earlier ensemble of this name",
            observed.owned_by_predecessor.join(", ")
        )));
    }
    let status = object.status.as_ref();
    if status.is_none_or(|status| status.ensemble_id.is_none()) {
        ensemble = adoption::adopt(ensemble, observed)?;
    }
    match observed.old.discovery_error(&ensemble) {
        Some(message) => Err(Blocked::new(
            "OldEnsembleNotFound",
            message,
            requeue::REJECTED,
        )),
        None => Ok(ensemble),
    }
}
