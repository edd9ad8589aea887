//! Lets a deleted and recreated `ZkEnsemble` continue with its retained volumes. The operator annotates each volume
//! claim with the ensemble id and membership, and a new object adopts both.
//!
//! The id is needed because servers refuse a volume of another ensemble (`quorate.identity`). The membership is needed
//! so that an empty volume among the others counts as lost data, and its server starts without a vote.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::Client;
use kube::api::Api;
use quorate_crd::Formation;

use super::error::ReconcileError;
use super::membership::Membership;
use super::merge_patch::merge_patch;
use super::observe::{
    ENSEMBLE_ID_ANNOTATION, MEMBERS_ANNOTATION, Observed, ServerVolume, VolumeOrigin,
};
use super::refusals::Refusal;
use super::validate::ValidatedEnsemble;
use super::validate::volumes::VolumeSpec;

/// Maximum length, in bytes, of a `server.N=...` line adopted from a claim annotation.
const LINE_LEN_MAX: usize = 1024;

/// The reason that a new ensemble cannot be created yet, with a message for the user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum AdoptionBlocker {
    /// Pods or claims of an earlier ensemble of the same name are still being deleted.
    Terminating(String),
    /// The retained volumes have conflicting, missing or invalid annotations, which a user must resolve.
    AmbiguousVolumes(String),
}

/// Gives a new ensemble the id and membership recorded on retained volume claims, if any. Runs before any object is
/// created.
pub(super) fn adopt(
    ensemble: ValidatedEnsemble,
    observed: &Observed,
) -> Result<ValidatedEnsemble, AdoptionBlocker> {
    // Claims owned by a deleted StatefulSet are about to be garbage-collected, so treat them as terminating.
    let all = (observed.volumes.values()).chain(observed.log_volumes.values());
    let owned = all.filter(|volume| volume.owned);
    let owned = owned.filter(|_| observed.voter_set.is_none());
    let leaving = observed.terminating_claims.iter();
    let leaving: Vec<&str> = leaving
        .chain(owned.map(|volume| &volume.claim))
        .map(String::as_str)
        .collect();
    if !leaving.is_empty() {
        return Err(AdoptionBlocker::Terminating(format!(
            "waiting until {} is deleted, which an earlier ensemble of this name left",
            leaving.join(", ")
        )));
    }
    if observed.voter_set.is_none() && !observed.voters.is_empty() {
        let pods: Vec<&str> = observed.voters.values().map(|v| v.pod.as_str()).collect();
        return Err(AdoptionBlocker::Terminating(format!(
            "waiting until {} stops, which an earlier ensemble of this name left; delete the pod if it stays",
            pods.join(", ")
        )));
    }
    let volumes = || observed.volumes.iter();
    let known = volumes().filter_map(|(_, volume)| volume.origin.ensemble_id.as_ref());
    let ids: BTreeSet<&String> = known.collect();
    let Some(ensemble_id) = ids.first() else {
        // No annotated volumes: any that exist are from an older operator version. Their servers verify the ensemble id
        // on disk.
        return Ok(ensemble);
    };
    let members = newest_members(&ensemble, observed)?;
    // A volume without an ensemble id annotation has an unknown origin, which matters only if its server starts as a
    // voter. Any other server, such as one that was being added, joins like a new voter and refuses another ensemble's
    // data.
    let votes = |id: &u8| match &members {
        Some(members) => members.voters.contains(id),
        None => *id <= ensemble.replicas,
    };
    let unknown = volumes().any(|(id, volume)| volume.origin.ensemble_id.is_none() && votes(id));
    if ids.len() > 1 || unknown {
        return Err(AdoptionBlocker::AmbiguousVolumes(conflict_message(
            &ensemble, observed,
        )));
    }
    let formation = match &members {
        Some(_) => Formation {
            voters: ensemble.replicas,
            complete: true,
        },
        None => ensemble.formation,
    };
    Ok(ValidatedEnsemble {
        ensemble_id: (*ensemble_id).clone(),
        formation,
        recorded_membership: members,
        ..ensemble
    })
}

/// Returns the membership with the highest config version among the volume claims' annotations.
fn newest_members(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
) -> Result<Option<Membership>, AdoptionBlocker> {
    let mut newest: Option<Membership> = None;
    for volume in observed.volumes.values() {
        let Some(text) = &volume.origin.members else {
            continue;
        };
        let Some(members) = read_members(text) else {
            let (claim, namespace) = (&volume.claim, &ensemble.namespace);
            return Err(AdoptionBlocker::AmbiguousVolumes(format!(
                "the annotation {MEMBERS_ANNOTATION} of {claim} is not valid; copy it from another volume of the \
                 ensemble, or remove it: kubectl annotate pvc {claim} -n {namespace} {MEMBERS_ANNOTATION}-"
            )));
        };
        if newest
            .as_ref()
            .is_none_or(|newest| newest.version < members.version)
        {
            newest = Some(members);
        }
    }
    Ok(newest)
}

/// Parses a claim's membership annotation. Its lines are copied verbatim into the servers' config, so only well-formed
/// `server.` lines are accepted.
fn read_members(text: &str) -> Option<Membership> {
    let members = Membership::from_record(&serde_json::from_str(text).ok()?)?;
    let is_member = |line: &String| {
        line.starts_with("server.")
            && line.len() <= LINE_LEN_MAX
            && !line.contains(|c: char| c.is_control())
    };
    members.lines.iter().all(is_member).then_some(members)
}

/// Builds the message for volumes from different ensembles: each claim's origin, and how to resolve the conflict.
fn conflict_message(ensemble: &ValidatedEnsemble, observed: &Observed) -> String {
    let describe = |volume: &ServerVolume| match &volume.origin.ensemble_id {
        Some(id) => format!("{} is from ensemble {id}", volume.claim),
        None => format!("{} does not say from which", volume.claim),
    };
    let volumes: Vec<String> = observed.volumes.values().map(describe).collect();
    format!(
        "the volumes that are there are not all from one ensemble: {}. Delete the claims whose data you do not need. \
         If a volume belongs to the others, say so: kubectl annotate pvc CLAIM -n {} --overwrite \
         {ENSEMBLE_ID_ANNOTATION}=ID",
        volumes.join(", "),
        ensemble.namespace
    )
}

/// A volume claim whose ensemble id or membership annotation is missing or outdated, with the values to write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct OriginUpdate {
    claim: String,
    version: String,
    origin: VolumeOrigin,
}

/// Returns the volume claims whose origin annotations need updating.
///
/// A claim qualifies if it already carries this ensemble's id, or if its server is a member or has responded: that
/// server's disk holds either this id or nothing.
pub(super) fn pending_updates(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    members: &Membership,
    is_formed: bool,
) -> Vec<OriginUpdate> {
    let id = &ensemble.ensemble_id;
    let record = is_formed.then(|| members.to_record());
    let members_now = record.and_then(|record| serde_json::to_string(&record).ok());
    let wanted = |volume: &ServerVolume| VolumeOrigin {
        ensemble_id: Some(id.clone()),
        members: members_now
            .clone()
            .or_else(|| volume.origin.members.clone()),
    };
    let answered = |server: &u8| {
        let voter = observed.voters.get(server);
        voter.is_some_and(|voter| voter.report.is_some())
    };
    let is_ours = |server: &u8, volume: &ServerVolume| {
        let is_member = is_formed && members.voters.contains(server);
        is_member || answered(server) || volume.origin.ensemble_id.as_ref() == Some(id)
    };
    let volumes = observed.volumes.iter();
    volumes
        .filter(|(server, volume)| volume.origin != wanted(volume) && is_ours(server, volume))
        .map(|(_, volume)| OriginUpdate {
            claim: volume.claim.clone(),
            version: volume.version.clone(),
            origin: wanted(volume),
        })
        .collect()
}

/// Writes the origin annotations to a volume claim, with its observed `resourceVersion` as a precondition. Returns the
/// `Refusal` if the patch is rejected.
///
/// # Errors
///
/// Fails if the API server is unavailable or the claim has changed.
pub(super) async fn annotate(
    client: &Client,
    namespace: &str,
    due: &OriginUpdate,
) -> Result<Option<Refusal>, ReconcileError> {
    let api: Api<PersistentVolumeClaim> = Api::namespaced(client.clone(), namespace);
    let OriginUpdate {
        claim,
        version,
        origin,
    } = due;
    let notes = [
        (ENSEMBLE_ID_ANNOTATION, &origin.ensemble_id),
        (MEMBERS_ANNOTATION, &origin.members),
    ];
    let notes = notes.into_iter();
    let notes: BTreeMap<&str, &String> = notes
        .filter_map(|(key, note)| Some((key, note.as_ref()?)))
        .collect();
    let patch =
        serde_json::json!({ "metadata": { "resourceVersion": version, "annotations": notes } });
    merge_patch(&api, claim, patch, "annotate the claim of a volume").await
}

/// Patches the spec's labels and annotations onto an existing claim, because a StatefulSet's claim template is
/// immutable.
///
/// # Errors
///
/// Fails if the API server is unavailable.
pub(super) async fn add_metadata(
    client: &Client,
    namespace: &str,
    claim: &str,
    spec: &VolumeSpec,
) -> Result<Option<Refusal>, ReconcileError> {
    let api: Api<PersistentVolumeClaim> = Api::namespaced(client.clone(), namespace);
    let (labels, annotations) = (&spec.labels, &spec.annotations);
    let patch = serde_json::json!({ "metadata": { "labels": labels, "annotations": annotations } });
    merge_patch(&api, claim, patch, "label the claim of a volume").await
}

#[cfg(test)]
mod tests;
