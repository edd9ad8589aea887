//! The pods of the fake cluster, with their readiness and their representation as API objects.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

use crate::ensemble::model::pod::PodState;

/// A fake pod and its kubelet state.
#[derive(Clone)]
pub(super) struct Pod {
    pub(super) name: String,
    pub(super) uid: String,
    /// Name of the StatefulSet that owns the pod.
    pub(super) set: String,
    /// Id of the server that runs in the pod.
    pub(super) server_id: u8,
    pub(super) revision: String,
    pub(super) labels: Value,
    pub(super) state: PodState,
    /// Revision of the settings file that the kubelet has mounted into the pod.
    pub(super) settings: Option<String>,
    /// The password digest with which the pod's server authenticates the operator.
    pub(super) digest: Option<String>,
}

fn time(second: i64) -> Value {
    json!(Time(Timestamp::from_second(second).unwrap()))
}

impl Pod {
    /// Returns the pod as an API object.
    pub(super) fn object(&self) -> Value {
        let mut labels = self.labels.clone();
        labels["controller-revision-hash"] = json!(self.revision);
        let mut metadata = json!({
            "name": self.name,
            "namespace": super::NAMESPACE,
            "uid": self.uid,
            "labels": labels,
            "creationTimestamp": time(self.state.created),
        });
        if let Some(at) = self.state.ends_at {
            metadata["deletionTimestamp"] = time(at);
        }
        let (status, since) = match self.state.ready_since {
            Some(since) => ("True", since),
            None => ("False", self.state.unready_since),
        };
        let ip = self
            .state
            .running
            .then(|| format!("10.0.0.{}", self.server_id));
        json!({
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": metadata,
            "spec": {"nodeName": format!("node-{}", self.server_id % 3), "containers": []},
            "status": {
                "podIP": ip,
                "conditions": [
                    {"type": "Ready", "status": status, "lastTransitionTime": time(since)},
                ],
            },
        })
    }
}
