//! Sidecars, init containers and environment variables that a pod template can add.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{ConfigMapKeySelector, ObjectFieldSelector, SecretKeySelector};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use kube::KubeSchema;
use schemars::{Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

use super::files::FileMount;
use super::quantities;

/// A sidecar or init container. Like the server container, it runs unprivileged with a read-only root file system.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ExtraContainer {
    /// Name of the container. `quorate`, `backup` and `restore` are reserved.
    #[schemars(
        length(min = 1, max = 63),
        regex(pattern = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$")
    )]
    pub name: String,
    /// Container image name.
    #[schemars(length(min = 1, max = 512))]
    pub image: String,
    /// Entrypoint array. Defaults to the image's entrypoint.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    pub command: Vec<String>,
    /// Arguments to the entrypoint.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    pub args: Vec<String>,
    /// Environment variables to set in the container.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    pub env: Vec<Variable>,
    /// Compute resources of the container.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "resources_schema")]
    pub resources: Option<Resources>,
    /// Volumes from `template.volumes` to mount into the container. Only `emptyDir` volumes are writable.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub volume_mounts: Vec<FileMount>,
}

/// Schema of [`Resources`] without its CEL rules, which exceed the cost limit of Kubernetes 1.32 inside a list. The API
/// server still validates the quantities in the StatefulSet.
fn resources_schema(_: &mut SchemaGenerator) -> Schema {
    let quantities = |description: &str| {
        json_schema!({
            "description": description,
            "type": "object",
            "maxProperties": 16,
            "additionalProperties": {"x-kubernetes-int-or-string": true, "maxLength": 32},
        })
    };
    json_schema!({
        "type": "object",
        "properties": {
            "requests": quantities("Resources that the scheduler reserves, e.g. `{cpu: 100m}`."),
            "limits": quantities("Maximum that the container may use, e.g. `{memory: 128Mi}`."),
        },
    })
}

/// An environment variable of a container.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Variable {
    /// Name of the environment variable.
    #[schemars(
        length(min = 1, max = 128),
        regex(pattern = "^[A-Za-z_][A-Za-z0-9_.-]*$")
    )]
    pub name: String,
    /// Literal value of the environment variable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 4096))]
    pub value: Option<String>,
    /// Source of the environment variable's value, as an alternative to `value`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value_from: Option<VariableSource>,
}

/// Source of an environment variable's value. References to Secrets and ConfigMaps require `envReferences` in the
/// `pods.allow` value of the operator's chart.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct VariableSource {
    /// Selects a key of a Secret whose name ends in `-quorate-files`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret_key_ref: Option<SecretKeySelector>,
    /// Selects a key of a ConfigMap.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub config_map_key_ref: Option<ConfigMapKeySelector>,
    /// Selects a field of the pod, e.g. `{fieldPath: status.hostIP}`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub field_ref: Option<ObjectFieldSelector>,
}

/// Compute resource requests and limits, as for a container in a pod.
// The CEL rule lists the resources whose request may be below their limit, because a rule over arbitrary keys exceeds
// the cost limit of Kubernetes 1.32.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new(
        "!has(self.requests) || !has(self.limits) || ['cpu', 'memory', 'ephemeral-storage'].all(key, \
         !(key in self.requests) || !(key in self.limits) || \
         !isQuantity(string(self.requests[key])) || !isQuantity(string(self.limits[key])) || \
         quantity(string(self.requests[key])).compareTo(quantity(string(self.limits[key]))) <= 0)"
    ).message(
        "resources.requests cannot be above resources.limits: lower the request or raise the limit of the \
         same name"
    )
)]
pub struct Resources {
    /// Compute resources that the scheduler reserves, e.g. `{cpu: 500m, memory: 1Gi}`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[serde(deserialize_with = "quantities::map")]
    #[schemars(schema_with = "quantities_schema")]
    pub requests: BTreeMap<String, Quantity>,
    /// Maximum compute resources that a server may use, e.g. `{memory: 1Gi}`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[serde(deserialize_with = "quantities::map")]
    #[schemars(schema_with = "quantities_schema")]
    pub limits: BTreeMap<String, Quantity>,
}

fn quantities_schema(_: &mut SchemaGenerator) -> Schema {
    quantities::map_schema(
        "resources must be quantities: write for example cpu: 500m or memory: 1Gi",
    )
}
