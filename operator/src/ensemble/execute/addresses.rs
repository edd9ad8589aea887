//! Writes the labels by which the Services of the connect string select their pods.

use k8s_openapi::api::core::v1::Pod;
use kube::Client;
use kube::api::Api;
use serde_json::{Map, json};

use super::merge_patch::merge_patch;
use crate::ensemble::build::ADDRESS_LABELS;
use crate::ensemble::observe::Observed;
use crate::ensemble::rejection::{POD_LABELS, Rejection};
use crate::ensemble::routing;
use crate::ensemble::validate::ValidatedEnsemble;
use crate::error::ReconcileError;

/// Patches the pods whose addresses change, until the API server rejects one.
///
/// # Errors
///
/// Fails if the API server is unavailable.
pub(super) async fn label_pods(
    client: &Client,
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
) -> Result<Option<Rejection>, ReconcileError> {
    let api: Api<Pod> = Api::namespaced(client.clone(), &ensemble.namespace);
    for (pod, addresses) in routing::relabelled(ensemble, observed) {
        let label = |(index, key): (usize, &str)| {
            let value = addresses.contains(&index).then_some("true");
            (key.to_owned(), json!(value))
        };
        let labels: Map<_, _> = ADDRESS_LABELS.into_iter().enumerate().map(label).collect();
        let patch = json!({"metadata": {"labels": labels}});
        if let Some(rejection) = merge_patch(&api, pod, patch, "label a pod").await? {
            let kind = POD_LABELS.to_owned();
            return Ok(Some(Rejection { kind, ..rejection }));
        }
    }
    Ok(None)
}
