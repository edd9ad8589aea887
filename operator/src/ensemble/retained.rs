//! Volumes that outlive their ensemble: what the operator notes at their claims, so that a `ZkEnsemble` that is deleted
//! and created again continues with its data; and what a new one makes of it.
//!
//! The servers refuse a volume of another ensemble (`quorate.identity`), so a new object takes over the id. With the
//! id it takes over the members: then an empty volume among the others counts as a lost one, and has no vote.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::Client;
use kube::api::Api;
use quorate_crd::Formation;

use super::error::ReconcileError;
use super::membership::Membership;
use super::merge_patch::merge_patch;
use super::observe::{ENSEMBLE_ID_ANNOTATION, MEMBERS_ANNOTATION, Observed, Origin, ServerVolume};
use super::refusals::Refusal;
use super::validate::ValidatedEnsemble;
use super::validate::volumes::VolumeSpec;

/// Longest line of a member that is taken over, bytes.
const LINE_LEN_MAX: usize = 1024;

/// Why a new ensemble cannot begin now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Hindrance {
    /// Something of the ensemble before it is on its way out.
    Leaving(String),
    /// A person has to decide about the volumes.
    Unclear(String),
}

/// Gives a new ensemble the id, and the members, of the one that left its volumes. Nothing is created before.
pub(super) fn take_over(
    ensemble: ValidatedEnsemble,
    observed: &Observed,
) -> Result<ValidatedEnsemble, Hindrance> {
    // What belongs to a StatefulSet that is gone goes as well, as soon as Kubernetes comes to it.
    let all = (observed.volumes.values()).chain(observed.log_volumes.values());
    let owned = all.filter(|volume| volume.owned);
    let owned = owned.filter(|_| observed.voter_set.is_none());
    let leaving = observed.leaving_claims.iter();
    let leaving: Vec<&str> = leaving
        .chain(owned.map(|volume| &volume.claim))
        .map(String::as_str)
        .collect();
    if !leaving.is_empty() {
        return Err(Hindrance::Leaving(format!(
            "waiting until {} is deleted, which an earlier ensemble of this name left",
            leaving.join(", ")
        )));
    }
    if observed.voter_set.is_none() && !observed.voters.is_empty() {
        let pods: Vec<&str> = observed.voters.values().map(|v| v.pod.as_str()).collect();
        return Err(Hindrance::Leaving(format!(
            "waiting until {} stops, which an earlier ensemble of this name left; delete the pod if it stays",
            pods.join(", ")
        )));
    }
    let volumes = || observed.volumes.iter();
    let known = volumes().filter_map(|(_, volume)| volume.origin.ensemble_id.as_ref());
    let ids: BTreeSet<&String> = known.collect();
    let Some(ensemble_id) = ids.first() else {
        // Volumes of an older operator. If they have data, their servers say whose it is.
        return Ok(ensemble);
    };
    let members = newest_members(&ensemble, observed)?;
    // Nobody knows whose data is on a volume without a note. That matters only where its server starts with a vote.
    // Any other, such as one that was being added, joins like a new voter, and refuses data of another ensemble.
    let votes = |id: &u8| match &members {
        Some(members) => members.voters.contains(id),
        None => *id <= ensemble.replicas,
    };
    let unknown = volumes().any(|(id, volume)| volume.origin.ensemble_id.is_none() && votes(id));
    if ids.len() > 1 || unknown {
        return Err(Hindrance::Unclear(disagreement(&ensemble, observed)));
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
        recorded: members,
        ..ensemble
    })
}

/// The members of the newest config that is noted.
fn newest_members(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
) -> Result<Option<Membership>, Hindrance> {
    let mut newest: Option<Membership> = None;
    for volume in observed.volumes.values() {
        let Some(text) = &volume.origin.members else {
            continue;
        };
        let Some(members) = read_members(text) else {
            let (claim, namespace) = (&volume.claim, &ensemble.namespace);
            return Err(Hindrance::Unclear(format!(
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

/// Reads the members as they are noted. Their lines go to the configuration of the servers as they are, so nothing
/// else may be in them.
fn read_members(text: &str) -> Option<Membership> {
    let members = Membership::from_record(&serde_json::from_str(text).ok()?)?;
    let is_member = |line: &String| {
        line.starts_with("server.")
            && line.len() <= LINE_LEN_MAX
            && !line.contains(|c: char| c.is_control())
    };
    members.lines.iter().all(is_member).then_some(members)
}

/// Names the volumes that do not belong together, and what to do.
fn disagreement(ensemble: &ValidatedEnsemble, observed: &Observed) -> String {
    let said = |volume: &ServerVolume| match &volume.origin.ensemble_id {
        Some(id) => format!("{} is from ensemble {id}", volume.claim),
        None => format!("{} does not say from which", volume.claim),
    };
    let volumes: Vec<String> = observed.volumes.values().map(said).collect();
    format!(
        "the volumes that are there are not all from one ensemble: {}. Delete the claims whose data you do not need. \
         If a volume belongs to the others, say so: kubectl annotate pvc CLAIM -n {} --overwrite \
         {ENSEMBLE_ID_ANNOTATION}=ID",
        volumes.join(", "),
        ensemble.namespace
    )
}

/// A claim that does not say whose data is on its volume.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Due {
    claim: String,
    version: String,
    origin: Origin,
}

/// What is to be noted, and where: at the volumes of servers that are members or answered, for these have the id on
/// their disks or nothing; and wherever it was noted before.
pub(super) fn due(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    members: &Membership,
    is_formed: bool,
) -> Vec<Due> {
    let id = &ensemble.ensemble_id;
    let record = is_formed.then(|| members.to_record());
    let members_now = record.and_then(|record| serde_json::to_string(&record).ok());
    let wanted = |volume: &ServerVolume| Origin {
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
        .map(|(_, volume)| Due {
            claim: volume.claim.clone(),
            version: volume.version.clone(),
            origin: wanted(volume),
        })
        .collect()
}

/// Notes it, over the version of the claim that was seen; what the API server refuses is returned.
///
/// # Errors
///
/// When the API server does not answer, or the claim has changed.
pub(super) async fn note(
    client: &Client,
    namespace: &str,
    due: &Due,
) -> Result<Option<Refusal>, ReconcileError> {
    let api: Api<PersistentVolumeClaim> = Api::namespaced(client.clone(), namespace);
    let Due {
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

/// Adds the labels and annotations of the spec to a claim. The claim template of a StatefulSet is immutable.
///
/// # Errors
///
/// When the API server does not answer.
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
