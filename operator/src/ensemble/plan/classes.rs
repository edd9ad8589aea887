//! Applies a changed `storageClassName`, and explains a claim that gets no volume.
//!
//! The StatefulSet is recreated with the new class first. A claim of another class that cannot be bound has no data, and
//! is deleted. A bound one is deleted only under `volumes.whenClassChanged: Delete`, while the other voters are in sync. It
//! lasts until its voter is restarted. Both steps require that a quorum of the others has logged all commits.

use k8s_openapi::jiff::Timestamp;
use quorate_crd::{Reason, Retention};

use super::health::not_catching_up;
use super::volumes::{self, OtherOperations};
use super::wording::{counted, join_truncated};
use super::{
    DeletionReason, RestartReason, Rollout, SCHEDULING_GRACE_S, START_GRACE_S, Step, Wait, rollout,
    seconds_since,
};
use crate::ensemble::condition::{Difference, Finding};
use crate::ensemble::observe::{Observed, ServerVolume};
use crate::ensemble::validate::ValidatedEnsemble;
use crate::ensemble::validate::volumes::VolumeSpec;

/// The number of voters from which a quorum keeps the data while one of them gets a new volume.
const VOTERS_MIN: usize = 3;

/// A voter's volume claim, with the spec of its claim template.
#[derive(Clone, Copy)]
struct Claim<'a> {
    /// The voter's server id.
    id: u8,
    volume: &'a ServerVolume,
    spec: &'a VolumeSpec,
}

/// Iterates over the data and log claims of all voters.
fn all_claims<'a>(
    ensemble: &'a ValidatedEnsemble,
    observed: &'a Observed,
) -> impl Iterator<Item = Claim<'a>> {
    observed
        .all_volumes(ensemble)
        .map(|(id, volume, spec)| Claim { id, volume, spec })
}

/// Iterates over the claims that the voters' StatefulSet uses, and whose class is not the one in the spec.
fn of_other_class<'a>(
    ensemble: &'a ValidatedEnsemble,
    observed: &'a Observed,
) -> impl Iterator<Item = Claim<'a>> {
    let replicas = observed.voter_set.as_ref().map_or(0, |set| set.replicas);
    all_claims(ensemble, observed).filter(move |Claim { id, volume, spec }| {
        ensemble.replicas_up_to(*id) <= replicas && spec.excludes_class(volume.class.as_ref())
    })
}

/// Whether a claim has a volume, while the spec names another StorageClass that does not exist.
fn is_mistyped(ensemble: &ValidatedEnsemble, observed: &Observed) -> bool {
    of_other_class(ensemble, observed)
        .any(|claim| claim.volume.is_desired_class_missing && !claim.volume.is_blank)
}

/// Whether the voters' StatefulSet must be recreated because its claim templates have another StorageClass than the spec.
/// False if the new class does not exist, because new voters and the backup pod would then get no volume.
fn has_outdated_template(ensemble: &ValidatedEnsemble, observed: &Observed) -> bool {
    let set = observed.voter_set.as_ref();
    set.filter(|_| !is_mistyped(ensemble, observed))
        .is_some_and(|set| {
            let mut specs = ensemble.volume_specs();
            specs.any(|spec| set.claim_classes.get(spec.name) != spec.class.as_ref())
        })
}

/// Explains why a claim gets no volume, once that is more than the usual delay.
fn binding_problem(
    observed: &Observed,
    Claim { id, volume, .. }: Claim<'_>,
    now: Timestamp,
) -> Option<String> {
    let pod = observed.voters.get(&id).filter(|pod| pod.node.is_none())?;
    let age_s = seconds_since(volume.created?, now);
    if volume.capacity.is_some() || age_s <= SCHEDULING_GRACE_S {
        return None;
    }
    let Some(class) = &volume.class else {
        return Some("it names no StorageClass, and the cluster has no default one".to_owned());
    };
    if volume.expandable.is_none() {
        return Some(format!("StorageClass {class} does not exist"));
    }
    // With `WaitForFirstConsumer`, a claim also stays unbound while its pod is unschedulable for an unrelated reason.
    let is_cause = pod
        .problem
        .as_ref()
        .is_none_or(|why| why.contains("unbound") || why.contains("volumes to bind"));
    (is_cause && age_s > START_GRACE_S).then(|| {
        format!("StorageClass {class} provides none, as the events of the claim may explain")
    })
}

/// Reports a claim that gets no volume.
pub(super) fn unbound(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    now: Timestamp,
) -> Option<Finding> {
    all_claims(ensemble, observed).find_map(|claim| {
        let why = binding_problem(observed, claim, now)?;
        let (name, field) = (&claim.volume.claim, claim.spec.field());
        let remedy = match claim.volume.is_blank {
            true => format!(
                "set {field}.storageClassName to a class that kubectl get storageclass lists"
            ),
            false => "correct the volume or the data source that the claim names".to_owned(),
        };
        let message = format!("the claim {name} has no volume: {why}; {remedy}");
        Some(Finding::new(Reason::VolumeNotBound, message))
    })
}

/// Reports bound volumes whose StorageClass differs from the spec, if `whenClassChanged` does not allow replacing them.
pub(super) fn retained(ensemble: &ValidatedEnsemble, observed: &Observed) -> Option<Finding> {
    let bound = of_other_class(ensemble, observed).filter(|claim| !claim.volume.is_blank);
    let claims: Vec<String> = bound.map(|claim| claim.volume.claim.clone()).collect();
    (!claims.is_empty() && !replaces(ensemble)).then(|| {
        let remedy = match is_mistyped(ensemble, observed) {
            true => "the one in the spec does not exist, so correct storageClassName",
            false => "to replace them one at a time, set volumes.whenClassChanged to Delete",
        };
        let claims = join_truncated(claims);
        let message = format!("volumes keep their StorageClass ({claims}); {remedy}");
        Finding::new(Reason::VolumesOfOtherClass, message)
    })
}

fn replaces(ensemble: &ValidatedEnsemble) -> bool {
    ensemble.volumes.when_class_changed == Some(Retention::Delete)
}

/// Returns the voter whose claim the operator has deleted, if no other claim is being deleted.
pub(super) fn voter_in_replacement(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
) -> Option<u8> {
    match &observed.terminating_claims[..] {
        [claim] if replaces(ensemble) => claim.of_other_class,
        _ => None,
    }
}

/// Proposes the steps that touch no data. They do not wait for the voters, which may be missing because of the class.
pub(super) fn correction(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    now: Timestamp,
) -> Option<Step> {
    if has_outdated_template(ensemble, observed) {
        return volumes::immediate_recreation(ensemble, observed);
    }
    if is_mistyped(ensemble, observed) {
        return None;
    }
    let claim = of_other_class(ensemble, observed).find(|Claim { id, volume, .. }| {
        let is_old = |created| seconds_since(created, now) > SCHEDULING_GRACE_S;
        let is_waiting = observed
            .voters
            .get(id)
            .is_some_and(|pod| pod.node.is_none());
        volume.is_blank && is_waiting && volume.created.is_some_and(is_old)
    })?;
    Some(Step::delete_volume(claim.volume, DeletionReason::Unbound))
}

/// Returns the progress of the replacement of volumes, and its next step.
pub(super) fn plan(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    others: OtherOperations<'_>,
    now: Timestamp,
) -> (Option<Difference>, Option<Step>) {
    let claims = of_other_class(ensemble, observed).filter(|_| replaces(ensemble));
    let claims: Vec<Claim<'_>> = claims.collect();
    let replaced = voter_in_replacement(ensemble, observed);
    let quorum = others.quorum;
    let next = (claims.iter())
        .min_by_key(|claim| (!quorum.lags(claim.id), quorum.leader() == Some(claim.id)));
    let chosen = match (replaced, next) {
        (Some(id), _) => restart(ensemble, observed, others, id, now),
        _ if has_outdated_template(ensemble, observed) => Err(Wait::SetDeleted),
        (None, None) => return (None, None),
        (None, Some(claim)) => match refusal(ensemble, others, *claim) {
            Some(why) => {
                let stuck = Finding::new(Reason::VolumesCannotMove, why);
                return (Some(Difference::Stuck(stuck)), None);
            }
            None => deletion(ensemble, observed, others, *claim, now),
        },
    };
    let left = counted(claims.len() + usize::from(replaced.is_some()), "volume");
    let wait = chosen.as_ref().err().map(|wait| format!("; {wait}"));
    let message = format!("{left} to replace{}", wait.unwrap_or_default());
    let progress = Finding::new(Reason::ReplacingVolumes, message);
    (Some(Difference::Converging(progress)), chosen.ok())
}

/// Deletes the claim of a voter that the others can do without.
fn deletion(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    others: OtherOperations<'_>,
    Claim { id, volume, .. }: Claim<'_>,
    now: Timestamp,
) -> Result<Step, Wait> {
    let mut except = not_catching_up(ensemble, others.quorum, now);
    if !except.contains(&id) {
        except.clear();
    }
    volumes::check_idle(ensemble, observed, others, &except, now)?;
    if !others.quorum.is_logged_without(id) {
        return Err(Wait::Logged(ensemble.pod_of(id)));
    }
    Ok(Step::delete_volume(volume, DeletionReason::OtherClass))
}

fn refusal(
    ensemble: &ValidatedEnsemble,
    others: OtherOperations<'_>,
    Claim { volume, spec, .. }: Claim<'_>,
) -> Option<String> {
    let (claim, field) = (&volume.claim, spec.field());
    if volume.is_desired_class_missing {
        return Some(format!(
            "{claim} stays, because the new StorageClass does not exist; set {field}.storageClassName to a class that \
             kubectl get storageclass lists"
        ));
    }
    let voters = others.quorum.members().voters.len();
    (voters.max(ensemble.replicas.into()) < VOTERS_MIN).then(|| {
        format!("{claim} stays, because no quorum would have its data meanwhile; set voters.replicas to 3")
    })
}

/// Restarts the voter `id` under the rules of a rollout, which completes the deletion of its claim.
fn restart(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    others: OtherOperations<'_>,
    id: u8,
    now: Timestamp,
) -> Result<Step, Wait> {
    let voter = observed.voters.get(&id);
    let voter = voter.ok_or_else(|| Wait::PodCreated(ensemble.pod_of(id)))?;
    if *others.rollout != Rollout::Done {
        return Err(Wait::RolloutDone);
    }
    let candidates = (&[(id, voter)][..], others.observers);
    let step = rollout::choose(ensemble, observed, others.quorum, candidates, now)?;
    Ok(step.with_restart_reason(RestartReason::VolumeReplaced))
}
