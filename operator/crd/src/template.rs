//! What a person may add to pods. Fields of a pod that the operator decides itself are not here, so
//! that nobody can break them.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{
    Affinity, LocalObjectReference, Toleration, TopologySpreadConstraint,
};
use kube::KubeSchema;
use schemars::{Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

use super::containers::{ExtraContainer, Variable};
use super::files::{FileMount, FileVolume};

/// Additions to the pods of the voters or of the observers. A change restarts them one at a time.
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
    /// Labels of each pod, beside those of the operator.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "labels_schema")]
    pub labels: BTreeMap<String, String>,
    /// Annotations of each pod, beside those of the operator.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "annotations_schema")]
    pub annotations: BTreeMap<String, String>,
    /// Labels that a node must have to run the pods.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "strings_schema")]
    pub node_selector: BTreeMap<String, String>,
    /// Taints of nodes that the pods tolerate.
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
    /// Additional rules for the placement of the pods, beside the spread over zones and nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub affinity: Option<Affinity>,
    /// PriorityClass of the pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub priority_class_name: Option<String>,
    /// Secrets for pulling the image from its registry.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub image_pull_secrets: Vec<LocalObjectReference>,
    /// Secrets and ConfigMaps with files that are used in settings, such as `quorate.traces.caFile`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    #[schemars(extend("x-kubernetes-list-type" = "map"))]
    #[schemars(extend("x-kubernetes-list-map-keys" = ["name"]))]
    pub volumes: Vec<FileVolume>,
    /// Where the server has these volumes, read-only.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    #[schemars(extend("x-kubernetes-list-type" = "map"))]
    #[schemars(extend("x-kubernetes-list-map-keys" = ["mountPath"]))]
    pub volume_mounts: Vec<FileMount>,
    /// Environment variables of the server. Its settings belong into `spec.config`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    pub env: Vec<Variable>,
    /// Containers beside the server. They need `containers` in `pods.allow` of the operator's chart.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 4))]
    pub sidecars: Vec<ExtraContainer>,
    /// Containers that run to their end before the server starts. They need the same permission.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 4))]
    pub init_containers: Vec<ExtraContainer>,
    /// The user and groups of the pods. They need `securityContext` in `pods.allow` of the operator's chart.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub security_context: Option<PodIds>,
    /// The service account of the pods, which `pods.allowedServiceAccounts` of the operator's chart must list. Its token is
    /// not mounted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub service_account_name: Option<String>,
    /// Each replaces the operator's constraint with the same `topologyKey`. Without a `labelSelector`, it selects the
    /// servers of this template.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8))]
    pub topology_spread_constraints: Vec<TopologySpreadConstraint>,
    /// How long a pod may take to stop. The server needs five seconds to transfer its leadership. Defaults to 30.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 10, max = 600))]
    pub termination_grace_period_seconds: Option<i32>,
}

/// The user and groups of a pod. Each defaults to 65532, or to the id that the cluster assigns.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PodIds {
    /// The user of the containers. It cannot be root.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub run_as_user: Option<i32>,
    /// Their primary group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub run_as_group: Option<i32>,
    /// The group that owns the volumes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub fs_group: Option<i32>,
    /// Further groups. None by default.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub supplemental_groups: Vec<i32>,
}

/// Keys that the operator or Kubernetes set themselves.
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
