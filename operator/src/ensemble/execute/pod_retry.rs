//! Makes the StatefulSet controller retry a pod that it failed to create.
//!
//! The controller doubles its backoff with each failure, up to 1,000 s, and watches neither claims nor quotas. A pod
//! can therefore stay missing for minutes after the cause is fixed. Any change to the StatefulSet triggers an immediate
//! retry.

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::jiff::Timestamp;
use kube::Client;
use kube::api::Api;

use super::merge_patch::merge_patch;
use crate::ensemble::rejection::Rejection;
use crate::error::ReconcileError;

/// StatefulSet annotation with the time of the last forced retry, in Unix seconds. It is outside the pod template, so
/// it restarts no pods.
const RETRIED_ANNOTATION: &str = "quorate.dev/retried-at";

/// Seconds between forced retries. The annotation change also triggers a reconcile, which must not change it again at
/// once.
const INTERVAL_S: i64 = 10;

/// Updates the StatefulSet's retry annotation, whose value changes at most once per `INTERVAL_S`. No decision depends
/// on it, so the patch has no `resourceVersion` precondition.
///
/// # Errors
///
/// Fails if the API server is unavailable.
pub(super) async fn retry_pods(
    client: &Client,
    namespace: &str,
    set: &str,
    now: Timestamp,
) -> Result<Option<Rejection>, ReconcileError> {
    let api: Api<StatefulSet> = Api::namespaced(client.clone(), namespace);
    let at = now.as_second() / INTERVAL_S * INTERVAL_S;
    let patch = serde_json::json!({ "metadata": { "annotations": { RETRIED_ANNOTATION: at.to_string() } } });
    merge_patch(&api, set, patch, "annotate a StatefulSet").await
}
