//! Stands in for metrics-server. A temporary CRD serves the resource metrics API, and the check writes its objects.

use anyhow::{Context, Result};
use serde_json::{Value, json};

use crate::Kubectl;
use crate::checks::context::with_cleanup;
use crate::zke::{Zke, pod_name, text_at};

const CRD: &str = "pods.metrics.k8s.io";

/// Runs `work` while the cluster serves `PodMetrics`.
pub(super) fn with_api<T>(kubectl: &Kubectl, work: impl FnOnce() -> Result<T>) -> Result<T> {
    let crd = json!({
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {
            "name": CRD,
            // The API server requires this annotation for groups below k8s.io.
            "annotations": { "api-approved.kubernetes.io": "unapproved, only for tests" },
        },
        "spec": {
            "group": "metrics.k8s.io",
            "scope": "Namespaced",
            "names": { "plural": "pods", "singular": "podmetrics", "kind": "PodMetrics" },
            "versions": [{
                "name": "v1beta1",
                "served": true,
                "storage": true,
                "schema": { "openAPIV3Schema": { "type": "object", "x-kubernetes-preserve-unknown-fields": true } },
            }],
        },
    });
    kubectl.apply("default", &crd)?;
    let established = kubectl.run(&["wait", "--for=condition=Established", "crd", CRD]);
    let outcome = established.and_then(|_| work());
    with_cleanup(outcome, kubectl.run(&["delete", "crd", CRD]))
}

/// Publishes `PodMetrics` that divide `millicores` of CPU usage evenly among `pods`, which must be ready.
///
/// Each sample has a window of zero seconds, because the autoscaler discards a young pod's sample if its window began before the
/// pod became ready. Samples do not expire, so they need no refresh.
pub(super) fn publish(zke: &Zke<'_>, pods: &[Value], millicores: usize) -> Result<()> {
    let share = millicores.checked_div(pods.len()).context("no pods")?;
    let now = jiff::Timestamp::now().to_string();
    let sample = |pod: &Value| {
        json!({
            "apiVersion": "metrics.k8s.io/v1beta1",
            "kind": "PodMetrics",
            // The autoscaler lists the samples with the pods' label selector.
            "metadata": { "name": pod_name(pod), "labels": pod.pointer("/metadata/labels") },
            "timestamp": now,
            "window": "0s",
            "containers": [{
                "name": text_at(pod, "/spec/containers/0/name"),
                "usage": { "cpu": format!("{share}m") },
            }],
        })
    };
    let samples: Vec<Value> = pods.iter().map(sample).collect();
    let list = json!({ "apiVersion": "v1", "kind": "List", "items": samples });
    zke.kubectl.apply(zke.namespace, &list).map(drop)
}
