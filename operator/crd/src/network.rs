//! `spec.networkPolicy`: restricts network access to the servers.

use k8s_openapi::api::networking::v1::NetworkPolicyPeer;
use kube::KubeSchema;
use schemars::{Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// Configures a NetworkPolicy for the ensemble's pods. The policy allows traffic between the servers and from the peers
/// in `clientFrom`, `metricsFrom` and `sitesFrom`. Requires a network plugin that enforces NetworkPolicies.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NetworkAccess {
    /// Whether to create the NetworkPolicy. If false, all ports of the pods are open to the cluster network.
    #[serde(default = "enabled")]
    pub enabled: bool,

    /// NetworkPolicy peers that may connect to the client ports. If empty, all sources are allowed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "peers_schema")]
    pub client_from: Vec<NetworkPolicyPeer>,

    /// NetworkPolicy peers, e.g. Prometheus, that may connect to the admin port, which serves metrics and admin
    /// commands. The operator is always allowed. If empty, no other source is allowed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "peers_schema")]
    pub metrics_from: Vec<NetworkPolicyPeer>,

    /// NetworkPolicy peers that match the ensemble's members outside this site. They may connect to the quorum,
    /// election, admin and client ports. Required with `spec.site` if the policy is enabled.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "peers_schema")]
    pub sites_from: Vec<NetworkPolicyPeer>,
}

fn enabled() -> bool {
    true
}

/// Schema of a list of `NetworkPolicyPeer`, with size limits and CEL rules that mirror the validation of a
/// NetworkPolicy.
fn peers_schema(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "array",
        "maxItems": 16,
        "x-kubernetes-list-type": "atomic",
        "items": {
            "type": "object",
            "properties": {
                "ipBlock": block_schema(),
                "namespaceSelector": selector_schema(
                    "Selects namespaces by label. An empty selector matches all namespaces.",
                ),
                "podSelector": selector_schema(
                    "Selects pods by label, in the namespaces that namespaceSelector matches, or in the ensemble's \
                     namespace if namespaceSelector is not set.",
                ),
            },
            "x-kubernetes-validations": [
                {
                    "rule": "has(self.ipBlock) || has(self.namespaceSelector) || has(self.podSelector)",
                    "message": "a peer must name who is allowed: set ipBlock, namespaceSelector or \
                                podSelector; namespaceSelector: {} allows all pods of the cluster",
                },
                {
                    "rule": "!has(self.ipBlock) || \
                             (!has(self.namespaceSelector) && !has(self.podSelector))",
                    "message": "a peer with ipBlock cannot have selectors: write two peers",
                },
            ],
        },
    })
}

fn block_schema() -> Value {
    let address = json!({"type": "string", "maxLength": 64});
    json!({
        "description": "Selects an IP address range in CIDR notation, optionally excluding subranges.",
        "type": "object",
        "required": ["cidr"],
        "properties": {
            "cidr": address,
            "except": {"type": "array", "maxItems": 16, "items": address},
        },
        "x-kubernetes-validations": [
            {
                "rule": "isCIDR(self.cidr)",
                "message": "ipBlock.cidr must be a range of addresses: write for example 10.0.0.0/8",
            },
            {
                "rule": "!isCIDR(self.cidr) || !has(self.except) || self.except.all(part, \
                         isCIDR(part) && cidr(self.cidr).containsCIDR(part) && \
                         cidr(part).prefixLength() > cidr(self.cidr).prefixLength())",
                "message": "ipBlock.except must be ranges inside ipBlock.cidr: write for example 10.1.0.0/16 \
                            with 10.0.0.0/8",
            },
        ],
    })
}

fn selector_schema(description: &str) -> Value {
    let value = json!({
        "type": "string",
        "maxLength": 63,
        "pattern": "^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$",
    });
    json!({
        "description": description,
        "type": "object",
        "x-kubernetes-map-type": "atomic",
        "properties": {
            "matchLabels": {
                "type": "object",
                "maxProperties": 16,
                "additionalProperties": value,
            },
            "matchExpressions": {
                "type": "array",
                "maxItems": 16,
                "x-kubernetes-list-type": "atomic",
                "items": {
                    "type": "object",
                    "required": ["key", "operator"],
                    "properties": {
                        "key": {"type": "string", "minLength": 1, "maxLength": 317},
                        "operator": {
                            "type": "string",
                            "enum": ["In", "NotIn", "Exists", "DoesNotExist"],
                        },
                        "values": {"type": "array", "maxItems": 16, "items": value},
                    },
                    "x-kubernetes-validations": [{
                        "rule": "(self.operator in ['In', 'NotIn']) == \
                                 (has(self.values) && size(self.values) > 0)",
                        "message": "matchExpressions need values with In and NotIn, and cannot have values \
                                    with Exists and DoesNotExist",
                    }],
                },
            },
        },
    })
}
