//! The pod fields that users may customize. Fields that the operator controls are deliberately left out, so that users
//! cannot break them.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{
    Affinity, LocalObjectReference, Toleration, TopologySpreadConstraint,
};
use kube::KubeSchema;
use schemars::{Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

use super::containers::{ExtraContainer, Variable};
use super::files::{FileMount, FileVolume};

/// Customization of the voter or observer pods. A change triggers a rolling restart of those pods.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new(
        "!has(self.volumeMounts) || self.volumeMounts.all(mount, has(self.volumes) && \
         self.volumes.exists(volume, volume.name == mount.name))"
    ).message(
        "volumeMounts of the template names a volume that is missing in its volumes: correct the name, or add \
         the volume"
    )
)]
pub struct Template {
    /// Additional labels for each pod.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "labels_schema")]
    pub labels: BTreeMap<String, String>,
    /// Additional annotations for each pod.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "annotations_schema")]
    pub annotations: BTreeMap<String, String>,
    /// Labels that a node must have to run the pods.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "strings_schema")]
    pub node_selector: BTreeMap<String, String>,
    /// Tolerations of the pods.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[x_kube(
        validation = Rule::new(
            "self.all(each, !has(each.operator) || each.operator in ['', 'Equal', 'Exists', 'Lt', 'Gt'])"
        ).message(
            "the operator of a toleration must be Equal or Exists: write for example key: dedicated, \
             operator: Equal, value: zookeeper"
        )
    )]
    #[schemars(length(max = 32))]
    pub tolerations: Vec<Toleration>,
    /// Scheduling constraints of the pods, in addition to the operator's spread across zones and nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub affinity: Option<Affinity>,
    /// Name of the PriorityClass of the pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub priority_class_name: Option<String>,
    /// Secrets to use for pulling the pods' images.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub image_pull_secrets: Vec<LocalObjectReference>,
    /// Additional volumes of the pods, e.g. a Secret or ConfigMap with the file that `quorate.traces.caFile` refers to.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    #[schemars(extend("x-kubernetes-list-type" = "map"))]
    #[schemars(extend("x-kubernetes-list-map-keys" = ["name"]))]
    pub volumes: Vec<FileVolume>,
    /// Volumes from `volumes` to mount read-only into the server container.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    #[schemars(extend("x-kubernetes-list-type" = "map"))]
    #[schemars(extend("x-kubernetes-list-map-keys" = ["mountPath"]))]
    pub volume_mounts: Vec<FileMount>,
    /// Environment variables to set in the server container. Use `spec.config` for server settings.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    pub env: Vec<Variable>,
    /// Containers that run alongside the server. Requires `containers` in the `pods.allow` value of the operator's
    /// chart.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 4))]
    pub sidecars: Vec<ExtraContainer>,
    /// Containers that run to completion before the server starts. Requires `containers` in the `pods.allow` value of
    /// the operator's chart.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 4))]
    pub init_containers: Vec<ExtraContainer>,
    /// User and group ids of the pods. Requires `securityContext` in the `pods.allow` value of the operator's chart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub security_context: Option<PodIds>,
    /// Name of the pods' service account. Must be listed in the `pods.allowedServiceAccounts` value of the operator's
    /// chart. The service account token is not mounted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub service_account_name: Option<String>,
    /// Topology spread constraints of the pods. Each replaces the operator's constraint with the same `topologyKey`. A
    /// constraint without a `labelSelector` selects the pods that this template applies to.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8))]
    pub topology_spread_constraints: Vec<TopologySpreadConstraint>,
    /// Duration in seconds that a pod has to terminate gracefully. The server usually needs five to seven seconds, and
    /// more with a slow disk. Defaults to 30.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 10, max = 600))]
    pub termination_grace_period_seconds: Option<i32>,
}

/// User and group ids of a pod. Each defaults to 65532, or to the id that the cluster assigns.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PodIds {
    /// User id that the containers run as. Must not be 0 (root).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub run_as_user: Option<i32>,
    /// Primary group id that the containers run as.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub run_as_group: Option<i32>,
    /// Id of the group that owns the pod's volumes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub fs_group: Option<i32>,
    /// Additional group ids of the containers' processes. Defaults to none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub supplemental_groups: Vec<i32>,
}

/// CEL rule that rejects the label and annotation keys reserved for the operator.
fn keys_rule() -> serde_json::Value {
    serde_json::json!([{
        "rule": "self.all(key, !key.startsWith('quorate.dev/') && !(key in ['app.kubernetes.io/name', \
                 'app.kubernetes.io/instance', 'app.kubernetes.io/component', 'app.kubernetes.io/managed-by']))",
        "message": "labels and annotations cannot be of quorate.dev, or name, instance, component or managed-by of \
                    app.kubernetes.io, because the operator sets those; use another prefix",
    }])
}

pub(super) fn labels_schema(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "object",
        "maxProperties": 32,
        "additionalProperties": {"type": "string", "maxLength": 63},
        "x-kubernetes-validations": keys_rule(),
    })
}

pub(super) fn annotations_schema(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "object",
        "maxProperties": 32,
        "additionalProperties": {"type": "string", "maxLength": 4096},
        "x-kubernetes-validations": keys_rule(),
    })
}

fn strings_schema(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "object",
        "maxProperties": 32,
        "additionalProperties": {"type": "string", "maxLength": 63},
    })
}
