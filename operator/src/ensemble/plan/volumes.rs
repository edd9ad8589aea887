//! Expands the voters' volumes online, one at a time. Afterwards the StatefulSet is recreated without restarting its
//! pods, because its claim templates are immutable. The backup pod's volumes follow, and its StatefulSet stays.
//!
//! Lowering the size cancels what has not happened yet, so a mistyped size can be corrected. No volume shrinks.
//!
//! No state is kept between reconciles: the sizes in the claims and in the StatefulSet show the progress.

use std::collections::BTreeSet;

use k8s_openapi::jiff::Timestamp;
use quorate_crd::Reason;

use super::wait::{Wait, split};
use super::{
    ObserverRollout, Quorum, RestartReason, Rollout, Scaling, Step, rollout, seconds_since,
};
use crate::ensemble::build::ClaimSettings;
use crate::ensemble::condition::Finding;
use crate::ensemble::observe::{Observed, ServerPod, ServerSet, ServerVolume};
use crate::ensemble::validate::ValidatedEnsemble;
use crate::ensemble::validate::volumes::VolumeSpec;
use crate::quantity::Size;

/// Seconds that a kubelet may take to resize a mounted file system, before the pod is restarted to finish the resize.
const ONLINE_GRACE_S: i64 = 300;

/// The progress of the volumes towards the size in the spec.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum VolumeExpansion {
    /// All volumes and the StatefulSet's claim templates have the desired size.
    Done,
    /// `left` volumes are still too small; at 0, only the StatefulSet remains to be recreated. `wait` says why
    /// there is no step now.
    InProgress { left: usize, wait: Option<Wait> },
    /// A volume cannot be expanded. The message has the reason and the remedy.
    Refused(String),
}

/// The state of the volume expansion, the claim settings for the StatefulSet, and the next step.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct VolumePlan {
    pub(super) state: VolumeExpansion,
    pub(super) claims: ClaimSettings,
    pub(super) step: Option<Step>,
}

/// The state of the quorum and of the other operations, which a volume expansion may have to wait for.
#[derive(Clone, Copy)]
pub(super) struct OtherOperations<'a> {
    pub(super) quorum: &'a Quorum,
    pub(super) observers: &'a ObserverRollout,
    pub(super) rollout: &'a Rollout,
    pub(super) scaling: &'a Scaling,
}

/// Plans the next step of a volume expansion: expanding a claim, restarting a pod, or recreating the StatefulSet.
pub(super) fn plan(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    others: OtherOperations<'_>,
    now: Timestamp,
) -> VolumePlan {
    let set = observed.voter_set.as_ref();
    let (state, step) = match set {
        Some(set) => plan_expansion(ensemble, observed, set, others, now),
        // A missing StatefulSet will be created with the desired size.
        None => (VolumeExpansion::Done, None),
    };
    VolumePlan {
        claims: claims(ensemble, observed),
        state,
        step,
    }
}

/// Returns the sizes and classes for the StatefulSet's claim templates. They are immutable, so they stay until it is recreated.
pub(super) fn claims(ensemble: &ValidatedEnsemble, observed: &Observed) -> ClaimSettings {
    let set = observed.voter_set.as_ref();
    let size = |spec, existing: Option<&Size>| {
        existing
            .unwrap_or(new_volume_size(ensemble, observed, spec))
            .quantity()
            .clone()
    };
    let of_log = set.and_then(|set| set.log_claim_size.as_ref());
    ClaimSettings {
        size: size(
            &ensemble.storage,
            set.and_then(|set| set.claim_size.as_ref()),
        ),
        log_size: ensemble.log_storage.as_ref().map(|log| size(log, of_log)),
        classes: set.map_or_else(|| ensemble.claim_classes(), |set| set.claim_classes.clone()),
    }
}

/// Returns the size in the spec, or that of the smallest volume in use if it is larger: a new voter needs the same room.
fn new_volume_size<'a>(
    ensemble: &'a ValidatedEnsemble,
    observed: &'a Observed,
    spec: &'a VolumeSpec,
) -> &'a Size {
    let sizes = observed
        .all_volumes(ensemble)
        .filter(|(id, _, of)| {
            of.name == spec.name && ensemble.replicas_up_to(*id) <= ensemble.replicas
        })
        .filter_map(|(_, volume, _)| Some(volume.capacity.as_ref()?.min(&volume.requested)));
    sizes.min().map_or(&spec.size, |size| size.max(&spec.size))
}

/// Describes volumes that are all larger than the spec.
pub(super) fn oversize(ensemble: &ValidatedEnsemble, observed: &Observed) -> Option<Finding> {
    ensemble.volume_specs().find_map(|spec| {
        let (name, wanted, size) = (
            spec.name,
            &spec.size,
            new_volume_size(ensemble, observed, spec),
        );
        (size > wanted).then(|| {
            let message =
                format!("the {name} volumes keep {size}, because they cannot shrink to {wanted}");
            Finding::new(Reason::VolumesLarger, message)
        })
    })
}

fn plan_expansion(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    set: &ServerSet,
    others: OtherOperations<'_>,
    now: Timestamp,
) -> (VolumeExpansion, Option<Step>) {
    // A template that is too large may be the reason why voters are missing, so this does not wait for them.
    let is_excessive_template = template_sizes(ensemble, set)
        .any(|(spec, size)| size > new_volume_size(ensemble, observed, spec));
    if is_excessive_template && let Some(step) = immediate_recreation(ensemble, observed) {
        let state = VolumeExpansion::InProgress {
            left: 0,
            wait: None,
        };
        return (state, Some(step));
    }
    // Skip the volumes of former voters. They are expanded when they are used again.
    let used = observed.all_volumes(ensemble);
    let (growing, small): (Vec<_>, Vec<_>) = used
        .filter(|(id, ..)| ensemble.replicas_up_to(*id) <= set.replicas)
        .filter(|(_, volume, spec)| is_too_small(volume, spec))
        .partition(|(_, volume, spec)| is_expanding(volume) && !is_excessive(volume, spec));
    let left = growing.len() + small.len();
    let going = |chosen: Result<Step, Wait>| {
        let (wait, step) = split(chosen);
        (VolumeExpansion::InProgress { left, wait }, step)
    };
    if let Some((id, volume, _)) = growing.first() {
        return going(wait_for_volume(
            ensemble,
            observed,
            others,
            (*id, volume),
            now,
        ));
    }
    if !small.is_empty() {
        let bound = small
            .iter()
            .filter(|(_, volume, _)| volume.capacity.is_some());
        // Expand the volume of a voter that is down first: that risks nothing, and a full volume may be why it is down.
        let present = |id: &u8| others.quorum.following().contains(id);
        let Some((id, volume, spec)) = bound.min_by_key(|(id, ..)| (present(id), *id)) else {
            return going(Err(Wait::VolumesProvisioned));
        };
        let pod = ensemble.pod_of(*id);
        return match refusal(&pod, volume).filter(|_| volume.requested < spec.size) {
            Some(why) => (VolumeExpansion::Refused(why), None),
            None => going(Ok(growth(pod, volume, spec))),
        };
    }
    match template_sizes(ensemble, set).any(|(spec, size)| *size < spec.size) {
        true => going(recreate(ensemble, observed, set, others, now)),
        false => plan_backup_expansion(ensemble, observed, now),
    }
}

/// Expands the volumes of the backup pod. A pod that is down cannot finish that, and must not keep the ensemble unready.
fn plan_backup_expansion(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    now: Timestamp,
) -> (VolumeExpansion, Option<Step>) {
    let backup = &observed.backup;
    let small = ensemble.backup.as_ref().and_then(|_| {
        ensemble.volume_specs().find_map(|spec| {
            let volume = backup.volumes.get(spec.name)?;
            (volume.capacity.is_some() && is_too_small(volume, spec)).then_some((volume, spec))
        })
    });
    let Some((volume, spec)) = small else {
        return (VolumeExpansion::Done, None);
    };
    let (name, pod) = (ensemble.backup_pod(), backup.pod.as_ref());
    let chosen = if volume.requested >= spec.size && !is_excessive(volume, spec) {
        let stuck = pod.filter(|pod| needs_remount(volume, pod, now) && !pod.terminating);
        let restart = stuck.map(|pod| Step::restart(backup.id, pod, RestartReason::VolumePending));
        restart.ok_or_else(|| expansion_wait(name, volume))
    } else if let Some(why) = refusal(&name, volume).filter(|_| volume.requested < spec.size) {
        return (VolumeExpansion::Refused(why), None);
    } else {
        Ok(growth(name, volume, spec))
    };
    let (wait, step) = split(chosen);
    match step.is_some() || pod.is_some_and(|pod| pod.ready_since.is_some()) {
        true => (VolumeExpansion::InProgress { left: 1, wait }, step),
        false => (VolumeExpansion::Done, None),
    }
}

fn growth(pod: String, volume: &ServerVolume, spec: &VolumeSpec) -> Step {
    Step::GrowVolume {
        claim: volume.claim.clone(),
        version: volume.version.clone(),
        pod,
        size: spec.size.clone(),
    }
}

fn template_sizes<'a>(
    ensemble: &'a ValidatedEnsemble,
    set: &'a ServerSet,
) -> impl Iterator<Item = (&'a VolumeSpec, &'a Size)> {
    (ensemble.volume_specs()).filter_map(|spec| Some((spec, set.size_of(spec.name)?)))
}

/// Recreates the StatefulSet without waiting for the voters, unless its deletion could take a volume with it.
pub(super) fn immediate_recreation(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
) -> Option<Step> {
    let set = observed.voter_set.as_ref().filter(|set| !set.terminating)?;
    let mut volumes = observed.all_volumes(ensemble);
    let is_safe = observed.terminating_claims.is_empty()
        && !volumes.any(|(_, volume, _)| volume.is_owned_by_workload());
    is_safe.then(|| recreation(ensemble, set))
}

/// Whether the volume or its claim is smaller than the spec.
fn is_too_small(volume: &ServerVolume, spec: &VolumeSpec) -> bool {
    volume.requested < spec.size
        || volume
            .capacity
            .as_ref()
            .is_some_and(|size| *size < spec.size)
}

/// Whether an expansion is in progress: the volume's capacity is below its claim's request.
fn is_expanding(volume: &ServerVolume) -> bool {
    let capacity = volume.capacity.as_ref();
    capacity.is_some_and(|capacity| *capacity < volume.requested)
}

/// Whether the claim requests more than the spec, and the storage driver has not delivered it.
fn is_excessive(volume: &ServerVolume, spec: &VolumeSpec) -> bool {
    volume.requested > spec.size && volume.resize_pending_since.is_none()
}

/// If the volume cannot be expanded, returns the reason and the remedy.
fn refusal(pod: &str, volume: &ServerVolume) -> Option<String> {
    let (claim, size) = (&volume.claim, &volume.requested);
    let stays = format!("volume {claim} of {pod} stays at {size}");
    let otherwise = "or create a new ZkEnsemble with larger volumes and move the data";
    match (&volume.class, volume.expandable) {
        (Some(_), Some(true)) => None,
        (Some(class), Some(false)) => Some(format!(
            "{stays}: StorageClass {class} does not allow volumes to grow; set allowVolumeExpansion: true in \
             it if its driver supports that, {otherwise}"
        )),
        (Some(class), None) => Some(format!(
            "{stays}: StorageClass {class} does not exist; create it with allowVolumeExpansion: true, \
             {otherwise}"
        )),
        (None, _) => Some(format!(
            "{stays}: it has no StorageClass, so it cannot grow automatically; enlarge the volume and its \
             claim by hand, {otherwise}"
        )),
    }
}

/// Handles a volume whose expansion is in progress; the error describes what to wait for. If the kubelet does not
/// resize the file system online, the pod is restarted once, under the usual rollout rules.
fn wait_for_volume(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    others: OtherOperations<'_>,
    (id, volume): (u8, &ServerVolume),
    now: Timestamp,
) -> Result<Step, Wait> {
    let restart = (observed.voters.get(&id)).filter(|voter| needs_remount(volume, voter, now));
    match restart {
        Some(voter) if *others.rollout == Rollout::Done => {
            let step = rollout::choose(
                ensemble,
                observed,
                others.quorum,
                (&[(id, voter)], others.observers),
                now,
            )?;
            Ok(step.with_restart_reason(RestartReason::VolumePending))
        }
        _ => Err(expansion_wait(ensemble.pod_of(id), volume)),
    }
}

/// Whether the kubelet has failed to resize the file system while `pod` had it mounted.
fn needs_remount(volume: &ServerVolume, pod: &ServerPod, now: Timestamp) -> bool {
    volume.resize_pending_since.is_some_and(|since| {
        seconds_since(since, now) > ONLINE_GRACE_S
            && pod.created.is_some_and(|created| created < since)
    })
}

fn expansion_wait(pod: String, volume: &ServerVolume) -> Wait {
    Wait::Expansion {
        layer: volume
            .resize_pending_since
            .map_or("volume", |_| "file system"),
        pod,
        size: volume.requested.clone(),
        error: volume.resize_error.clone(),
    }
}

/// Plans the recreation of the StatefulSet, once all voters are stable and no other operation is in progress. The new
/// StatefulSet adopts the pods by their labels, and they need no restart because the pod template is unchanged.
fn recreate(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    set: &ServerSet,
    others: OtherOperations<'_>,
    now: Timestamp,
) -> Result<Step, Wait> {
    if set.terminating {
        return Err(Wait::SetDeleted);
    }
    check_idle(ensemble, observed, others, &BTreeSet::new(), now)?;
    let mut volumes = observed.all_volumes(ensemble);
    let is_used = |id: u8| ensemble.replicas_up_to(id) <= set.replicas;
    if let Some((_, owned, _)) = volumes.find(|(id, v, _)| is_used(*id) && v.is_owned_by_workload())
    {
        let claim = owned.claim.clone();
        return Err(Wait::ClaimRetained { claim });
    }
    Ok(recreation(ensemble, set))
}

/// Checks that all voters outside `except` are stable, and that no other operation is in progress.
pub(super) fn check_idle(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    others: OtherOperations<'_>,
    except: &BTreeSet<u8>,
    now: Timestamp,
) -> Result<(), Wait> {
    if *others.rollout != Rollout::Done {
        return Err(Wait::RolloutDone);
    }
    if *others.scaling != Scaling::Done {
        return Err(Wait::ScalingDone);
    }
    if let Some(voter) = observed.voters.values().find(|voter| voter.terminating) {
        return Err(Wait::PodStopped(voter.pod.clone()));
    }
    rollout::check_stable(ensemble, observed, others.quorum, except, now)
}

fn recreation(ensemble: &ValidatedEnsemble, set: &ServerSet) -> Step {
    Step::RecreateSet {
        name: ensemble.voter_set_name(),
        uid: set.identity.uid.clone(),
        version: set.identity.version.clone(),
    }
}

#[cfg(test)]
mod tests;
