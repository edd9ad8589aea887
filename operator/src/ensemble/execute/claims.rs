//! Writes the metadata of the voters' claims: the annotations from which a lost status is rebuilt
//! (`precheck/adoption.rs`), the owners and marks of `plan/retention.rs`, and the user's labels and annotations.

use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::Client;
use kube::api::Api;
use quorate_crd::Retention;
use serde_json::{Value, json};

use super::Outcome;
use super::merge_patch::merge_patch;
use crate::ensemble::build::voter_labels;
use crate::ensemble::observe::{
    ENSEMBLE_ID_ANNOTATION, MEMBERS_ANNOTATION, Observed, RETIRED_ANNOTATION, SITE_ANNOTATION,
    STATE_ANNOTATION, ServerVolume, VolumeOrigin,
};
use crate::ensemble::persist::PersistedPlan;
use crate::ensemble::plan::{Plan, claim_owners};
use crate::ensemble::record::Record;
use crate::ensemble::validate::ValidatedEnsemble;
use crate::error::ReconcileError;

/// Patches the claims whose metadata is outdated, and records rejections in `outcome`.
pub(super) async fn update(
    client: &Client,
    persisted: &PersistedPlan<'_>,
    outcome: &mut Outcome,
) -> Result<(), ReconcileError> {
    let (ensemble, observed) = (&persisted.ensemble, persisted.observed);
    let api: Api<PersistentVolumeClaim> = Api::namespaced(client.clone(), &ensemble.namespace);
    let newest = observed.newest_record().unwrap_or_default();
    let record = Record::next(
        (&persisted.object, &persisted.status),
        ensemble,
        &newest,
        observed.claim_uids(),
    );
    for (claim, patch) in patches(ensemble, observed, &persisted.plan, &record) {
        let rejection = merge_patch(&api, claim, patch, "annotate the claim of a volume").await?;
        outcome.claim_annotation_failed |= rejection.is_some();
        outcome.rejections.extend(rejection);
    }
    outcome.are_volumes_released =
        ensemble.volumes.when_deleted == Retention::Retain && !outcome.claim_annotation_failed;
    // A StatefulSet's claim template is immutable, so the spec's metadata is patched onto each claim.
    let volumes = observed.all_volumes(ensemble);
    let unlabelled: Vec<_> = volumes.filter(|(_, v, _)| v.lacks_metadata).collect();
    for (_, volume, spec) in unlabelled {
        let mut labels = spec.labels.clone();
        labels.extend(voter_labels(ensemble));
        let patch = json!({"metadata": {"labels": labels, "annotations": spec.annotations}});
        let rejection =
            merge_patch(&api, &volume.claim, patch, "label the claim of a volume").await?;
        outcome.rejections.extend(rejection);
    }
    Ok(())
}

/// Makes a change to `whenDeleted: Retain` take effect in a suspended ensemble, whose deletion would otherwise still
/// delete the volumes.
pub(super) async fn release(
    client: &Client,
    persisted: &PersistedPlan<'_>,
    outcome: &mut Outcome,
) -> Result<(), ReconcileError> {
    let ensemble = &persisted.ensemble;
    if ensemble.volumes.when_deleted == Retention::Delete {
        return Ok(());
    }
    let api: Api<PersistentVolumeClaim> = Api::namespaced(client.clone(), &ensemble.namespace);
    let volumes: Vec<_> = persisted.observed.all_volumes(ensemble).collect();
    for (_, volume, _) in volumes {
        if let Some(patch) = patch(ensemble, volume, &volume.origin, volume.is_retired) {
            let rejection = merge_patch(&api, &volume.claim, patch, "retain a volume").await?;
            outcome.rejections.extend(rejection);
        }
    }
    outcome.are_volumes_released = outcome.rejections.is_empty();
    Ok(())
}

/// Returns the name and the merge patch of each claim whose annotations or owners are outdated.
///
/// A claim gets the ensemble's id only if it already carries it, or if its server is a member or has responded to the
/// operator. The disk of such a server cannot belong to another ensemble: it holds either this id or nothing.
fn patches<'a>(
    ensemble: &ValidatedEnsemble,
    observed: &'a Observed,
    plan: &Plan,
    record: &Record,
) -> Vec<(&'a str, Value)> {
    let members = plan.formation.complete.then_some(&plan.members);
    let text = members.and_then(|members| serde_json::to_string(&members.to_record()).ok());
    let origin_of = |id: &u8, found: &VolumeOrigin| {
        let is_ours = members.is_some_and(|members| members.voters.contains(id))
            || observed.voters.get(id).is_some_and(|v| v.report.is_some())
            || found.ensemble_id.as_ref() == Some(&ensemble.ensemble_id);
        is_ours.then(|| VolumeOrigin {
            ensemble_id: Some(ensemble.ensemble_id.clone()),
            members: text.clone().or_else(|| found.members.clone()),
            site: ensemble.site.as_ref().map(|site| site.name.clone()),
            state: Some(json!(record).to_string()),
        })
    };
    let data = observed
        .data_volumes()
        .map(|(id, v)| (v, origin_of(id, &v.origin)));
    let logs = observed.log_volumes.values().map(|volume| (volume, None));
    let due = data.chain(logs).filter_map(|(volume, origin)| {
        let origin = origin.as_ref().unwrap_or(&volume.origin);
        let is_retired = plan.retired_claims.contains(&volume.claim);
        Some((
            volume.claim.as_str(),
            patch(ensemble, volume, origin, is_retired)?,
        ))
    });
    due.collect()
}

/// Builds a patch that is conditional on the claim's observed version; `None` if it would change nothing.
fn patch(
    ensemble: &ValidatedEnsemble,
    volume: &ServerVolume,
    origin: &VolumeOrigin,
    is_retired: bool,
) -> Option<Value> {
    let owners = claim_owners(ensemble, volume);
    let is_due =
        (origin, &owners, is_retired) != (&volume.origin, &volume.owners, volume.is_retired);
    is_due.then(|| {
        json!({"metadata": {
            "resourceVersion": volume.version,
            "ownerReferences": (!owners.is_empty()).then_some(owners),
            "annotations": {
                ENSEMBLE_ID_ANNOTATION: origin.ensemble_id,
                MEMBERS_ANNOTATION: origin.members,
                SITE_ANNOTATION: origin.site,
                STATE_ANNOTATION: origin.state,
                RETIRED_ANNOTATION: is_retired.then_some("true"),
            },
        }})
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ensemble::plan::plan;
    use crate::fixtures::{healthy, now, valid, volume};

    #[test]
    fn pvcs_are_annotated_once_and_those_of_unresponsive_servers_only_after_bootstrap() {
        let (three, record) = (valid(3), Record::default());
        let mut observed = healthy(&three, 1).silent(2);
        observed.volumes.insert(4, volume(&three, 4));
        let due = |observed: &Observed, is_formed| -> Vec<String> {
            let mut plan = plan(&three, observed, now());
            plan.formation.complete = is_formed;
            let due = patches(&three, observed, &plan, &record).into_iter();
            due.map(|(claim, _)| claim.to_owned()).collect()
        };
        assert_eq!(due(&observed, true), [1, 2, 3].map(|id| three.claim_of(id)));
        // Until bootstrap is complete, the claim of an unresponsive server is skipped: the server may have refused to
        // start because the volume belongs to another ensemble.
        assert_eq!(due(&observed, false), [1, 3].map(|id| three.claim_of(id)));
        observed.volumes.get_mut(&1).unwrap().origin = VolumeOrigin {
            ensemble_id: Some("uid-of-demo".to_owned()),
            members: serde_json::to_string(&three.initial_membership().to_record()).ok(),
            site: None,
            state: Some(json!(record).to_string()),
        };
        assert_eq!(due(&observed, true), [2, 3].map(|id| three.claim_of(id)));
    }
}
