//! What a person may add to pods. Fields of a pod that the operator decides itself are not here, so
//! that nobody can break them.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{Affinity, LocalObjectReference, Toleration};
use kube::KubeSchema;
use schemars::{Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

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
    /// Where these volumes are mounted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    #[schemars(extend("x-kubernetes-list-type" = "map"))]
    #[schemars(extend("x-kubernetes-list-map-keys" = ["mountPath"]))]
    pub volume_mounts: Vec<FileMount>,
}

/// Keys that the operator or Kubernetes set themselves.
fn keys_rule() -> serde_json::Value {
    serde_json::json!([{
        "rule": "self.all(key, !key.startsWith('quorate.dev/') && \
                 !key.startsWith('app.kubernetes.io/'))",
        "message": "template cannot set labels and annotations of quorate.dev and app.kubernetes.io, because \
                    the operator finds its pods by them; use another prefix",
    }])
}

fn labels_schema(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "object",
        "maxProperties": 32,
        "additionalProperties": {"type": "string", "maxLength": 63},
        "x-kubernetes-validations": keys_rule(),
    })
}

fn annotations_schema(_: &mut SchemaGenerator) -> Schema {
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
