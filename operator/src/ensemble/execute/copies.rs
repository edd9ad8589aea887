//! Stops the servers that a restore tool has started on copied volumes, because they would contact the original.

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{Api, DeleteParams};
use serde_json::json;

use super::delete::delete;
use super::merge_patch::merge_patch;
use crate::ensemble::context::Context;
use crate::ensemble::observe::Observed;
use crate::ensemble::validate::ValidatedEnsemble;
use crate::error::{ApiResultExt, ReconcileError};
use crate::members::Members;

/// Scales the StatefulSets to zero with their claims retained, and deletes the pods. Returns the message of a rejection.
///
/// # Errors
///
/// Fails if the API server is unavailable, the Lease is lost or a StatefulSet has changed.
pub(in crate::ensemble) async fn stop_copies<M: Members>(
    context: &Context<M>,
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
) -> Result<Option<String>, ReconcileError> {
    context.leadership.confirm().await?;
    let sets: Api<StatefulSet> = Api::namespaced(context.client.clone(), &ensemble.namespace);
    for (name, version) in &observed.running_sets {
        let patch = json!({
            "metadata": {"resourceVersion": version},
            "spec": {
                "replicas": 0,
                "persistentVolumeClaimRetentionPolicy": {"whenDeleted": "Retain", "whenScaled": "Retain"},
            },
        });
        if let Some(rejection) =
            merge_patch(&sets, name, patch, "stop a copied StatefulSet").await?
        {
            return Ok(Some(rejection.message));
        }
    }
    let pods: Api<Pod> = Api::namespaced(context.client.clone(), &ensemble.namespace);
    let running: Vec<_> = observed
        .all_pods()
        .filter(|(_, pod)| !pod.terminating)
        .collect();
    for (_, pod) in running {
        let deletion = delete(&pods, &pod.pod, &pod.uid, DeleteParams::default()).await;
        deletion.api_context("delete a copied pod")?;
    }
    Ok(None)
}
