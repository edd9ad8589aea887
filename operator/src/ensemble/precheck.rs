//! Checks the observed state for anything that forbids planning, and rebuilds a lost status from the volumes. Does
//! no I/O.

mod adoption;
mod copies;

use std::time::Duration;

use kube::ResourceExt;
use quorate_crd::{CLONE_ANNOTATION, Reason, ZkEnsemble, ZkEnsembleStatus};

use self::adoption::AdoptionBlocker;
use super::build::ensemble_selector;
use super::observe::{Observed, ServerPod, server_image};
use super::requeue;
use super::validate::{InvalidSpec, ValidatedEnsemble};
use crate::members::OLDEST_SUPPORTED;

/// How a reconcile continues after the observation.
#[derive(Debug)]
pub(super) enum Verdict {
    Proceed,
    /// Write this status and start over, because validation and observation depend on it.
    Rebuild(Box<ZkEnsembleStatus>),
    Blocked(Blocked),
    /// The volumes are copies. Their servers are stopped even in a suspended ensemble, as they endanger another one.
    Copied(Blocked),
}

/// The reason why the operator leaves an ensemble unchanged.
#[derive(Debug)]
pub(super) struct Blocked {
    /// Machine-readable reason for the conditions and the Event.
    pub(super) reason: Reason,
    /// Human-readable explanation, including the remedy.
    pub(super) message: String,
    /// Maximum delay until the next reconcile.
    pub(super) requeue_after: Duration,
}

impl Blocked {
    fn new(reason: Reason, message: String, requeue_after: Duration) -> Self {
        Self {
            reason,
            message,
            requeue_after,
        }
    }

    /// Waits until the objects of a deleted ensemble of the same name are gone.
    fn by_predecessor(message: String) -> Self {
        Self::new(Reason::EarlierEnsembleLeaving, message, requeue::DELETING)
    }

    /// Waits until no server in any site is too old for this operator, unless only a reverted trial has left one.
    fn by_outdated_server(ensemble: &ValidatedEnsemble, observed: &Observed) -> Option<Self> {
        let mut outdated =
            (observed.outdated_servers.iter()).chain(&observed.site.outdated_servers);
        let (server, version) = outdated.next()?;
        let desired = Some(ensemble.image.as_str());
        let proven = observed
            .proven
            .as_ref()
            .and_then(|proven| server_image(proven.template.spec.as_ref()?));
        let has_other_image =
            |voter: &ServerPod| voter.pod == *server && voter.image.as_deref() != desired;
        if outdated.next().is_none()
            && proven == desired
            && observed.voters.values().any(has_other_image)
        {
            return None;
        }
        let message = format!(
            "{server} runs {version}, which is too old for this operator, so it changes nothing; run \
             {OLDEST_SUPPORTED} everywhere first: install the operator of {OLDEST_SUPPORTED}, set any spec.image to that \
             release, and wait until all servers run it. If you have just changed to this image, change back"
        );
        Some(Self::new(
            Reason::ServersOutdated,
            message,
            requeue::REJECTED,
        ))
    }
}

impl From<InvalidSpec> for Blocked {
    fn from(invalid: InvalidSpec) -> Self {
        Self::new(Reason::InvalidSpec, invalid.to_string(), requeue::INVALID)
    }
}

impl From<AdoptionBlocker> for Blocked {
    fn from(blocker: AdoptionBlocker) -> Self {
        match blocker {
            AdoptionBlocker::Terminating(message) => Self::by_predecessor(message),
            AdoptionBlocker::AmbiguousVolumes(message) => {
                Self::new(Reason::VolumesUnclear, message, requeue::INVALID)
            }
            AdoptionBlocker::OtherData(message) => {
                Self::new(Reason::RestoreFailed, message, requeue::REJECTED)
            }
            AdoptionBlocker::PromotedVolumes(message) => {
                Self::new(Reason::VolumesPromoted, message, requeue::REJECTED)
            }
        }
    }
}

/// Decides whether the ensemble may be planned for.
pub(super) fn check(
    object: &ZkEnsemble,
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
) -> Verdict {
    let foreign = observed.foreign.iter().map(String::as_str);
    let needed = Vec::from_iter(foreign.filter(|object| !ensemble.is_convenience(object)));
    if !needed.is_empty() {
        let message = format!(
            "{} exists and has another owner, or lacks the labels {}; rename that object, or give the ensemble another name",
            needed.join(", "),
            ensemble_selector(&ensemble.name)
        );
        return Verdict::Blocked(Blocked::new(Reason::NameTaken, message, requeue::INVALID));
    }
    if !observed.owned_by_predecessor.is_empty() {
        return Verdict::Blocked(Blocked::by_predecessor(format!(
            "waiting until Kubernetes has deleted {}, which belongs to an earlier ensemble of this name",
            observed.owned_by_predecessor.join(", ")
        )));
    }
    if let Some(original) = copies::original(ensemble, observed) {
        return match copies::clone_status(object, ensemble, observed, &original) {
            Ok(status) => Verdict::Rebuild(Box::new(status)),
            Err(remedy) => {
                let message = format!(
                    "the volumes are copies of those of {original}, so no server runs; {remedy}"
                );
                Verdict::Copied(Blocked::new(
                    Reason::VolumesCopied,
                    message,
                    requeue::REJECTED,
                ))
            }
        };
    }
    if let Some(blocked) = Blocked::by_outdated_server(ensemble, observed) {
        return Verdict::Blocked(blocked);
    }
    let status = object.status.as_ref();
    if status.is_none_or(|status| status.ensemble_id.is_none()) {
        match adoption::adopt(object, ensemble, observed) {
            Ok(None) if object.annotations().contains_key(CLONE_ANNOTATION) => {
                let message = format!(
                    "a clone is requested, but no claim such as {} has the original's annotations; create one, or \
                     remove the annotation {CLONE_ANNOTATION} to start empty",
                    ensemble.claim_of(1)
                );
                return Verdict::Blocked(Blocked::new(
                    Reason::VolumesUnclear,
                    message,
                    requeue::REJECTED,
                ));
            }
            Ok(None) => {}
            Ok(Some(status)) => return Verdict::Rebuild(Box::new(status)),
            Err(blocker) => return Verdict::Blocked(blocker.into()),
        }
    }
    match observed.old.discovery_error(ensemble) {
        Some(message) => Verdict::Blocked(Blocked::new(
            Reason::OldEnsembleNotFound,
            message,
            requeue::REJECTED,
        )),
        None => Verdict::Proceed,
    }
}

#[cfg(test)]
mod tests;
