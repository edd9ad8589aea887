//! Makes the StatefulSet controller retry a pod that it failed to create.
//!
//! That controller doubles its backoff with each failure, up to 1,000 s, and watches neither claims nor quotas. So a
//! pod can stay away for minutes after the cause has gone. Any change of the StatefulSet makes it retry at once.

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::jiff::Timestamp;
use kube::Client;
use kube::api::Api;

use super::error::ReconcileError;
use super::merge_patch::merge_patch;
use super::refusals::Refusal;

/// The time of the last retry, in Unix seconds. It is not in the pod template, so it restarts nothing.
const RETRIED_ANNOTATION: &str = "quorate.dev/retried-at";

/// Time between two retries, s. The change wakes the operator too, which must not change it again at once.
const INTERVAL_S: i64 = 10;

/// Changes the annotation of the StatefulSet, at most once in an interval. Nothing is decided by it, so it is written
/// over any version.
///
/// # Errors
///
/// When the API server does not answer.
pub(super) async fn retry_pods(
    client: &Client,
    namespace: &str,
    set: &str,
    now: Timestamp,
) -> Result<Option<Refusal>, ReconcileError> {
    let api: Api<StatefulSet> = Api::namespaced(client.clone(), namespace);
    let at = now.as_second() / INTERVAL_S * INTERVAL_S;
    let patch = serde_json::json!({ "metadata": { "annotations": { RETRIED_ANNOTATION: at.to_string() } } });
    merge_patch(&api, set, patch, "annotate a StatefulSet").await
}
