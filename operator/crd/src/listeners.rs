//! `spec.listeners`: additional client Services besides the default one.

use std::collections::BTreeMap;

use kube::KubeSchema;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

/// An additional client Service named `ENSEMBLE-listener-NAME`, e.g. for clients outside the cluster. The
/// `ENSEMBLE-client` Service always exists.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new(
        "!has(self.sourceRanges) || size(self.sourceRanges) == 0 || self.type == 'LoadBalancer'"
    ).message(
        "listeners.sourceRanges only works with type LoadBalancer: remove it, or use networkPolicy"
    )
)]
pub struct Listener {
    /// Name of the listener, used as the suffix of its Service's name.
    #[x_kube(
        validation = Rule::new("self.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')").message(
            "listeners.name must start with a letter and contain only a-z, 0-9 and '-': choose a name \
             like 'edge'"
        )
    )]
    #[schemars(length(min = 1, max = 20))]
    pub name: String,

    /// Type of the Service. `ClusterIP` is reachable within the cluster. `NodePort` is reachable on a port of every
    /// node. `LoadBalancer` is reachable at the load balancer address shown in `status.endpoints`.
    #[serde(rename = "type")]
    pub kind: ListenerType,

    /// Servers that the Service routes to: `Voters`, `Observers` or `All`.
    #[serde(default)]
    pub servers: ListenerServers,

    /// Ports that the Service exposes. `Allow` exposes all ports that `spec.tls.client.mode` enables. `Require` exposes
    /// only the TLS port.
    #[serde(default)]
    pub tls: ListenerTls,

    /// Annotations for the Service, e.g. to configure a cloud load balancer.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "annotations_schema")]
    pub annotations: BTreeMap<String, String>,

    /// CIDR ranges from which the load balancer accepts connections, e.g. `10.0.0.0/8`. A new `LoadBalancer` needs
    /// them; `0.0.0.0/0` allows all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "ranges_schema")]
    pub source_ranges: Vec<String>,

    /// DNS names of the listener, e.g. `zk.example.com`. They are added to the server certificate.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "host_names_schema")]
    pub host_names: Vec<String>,
}

/// The type of a listener's Service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ListenerType {
    /// Reachable only within the cluster.
    ClusterIP,
    /// Reachable on a port of every node.
    NodePort,
    /// Reachable through an external load balancer.
    LoadBalancer,
}

impl ListenerType {
    /// The value for a Service's `spec.type`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::ClusterIP => "ClusterIP",
            Self::NodePort => "NodePort",
            Self::LoadBalancer => "LoadBalancer",
        }
    }
}

/// The servers that a listener routes to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ListenerServers {
    /// Only the voters.
    #[default]
    Voters,
    /// Only the observers.
    Observers,
    /// Both voters and observers.
    All,
}

/// The client ports that a listener exposes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ListenerTls {
    /// All enabled client ports, plaintext and TLS.
    #[default]
    Allow,
    /// Only the TLS port.
    Require,
}

/// Schema of an annotation map with size limits.
pub(super) fn annotations_schema(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "object",
        "maxProperties": 32,
        "additionalProperties": {"type": "string", "maxLength": 4096},
    })
}

/// Schema of a list of CIDR ranges, validated like a Service's `loadBalancerSourceRanges`.
pub(super) fn ranges_schema(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "array",
        "maxItems": 32,
        "items": {"type": "string", "maxLength": 64},
        "x-kubernetes-validations": [{
            "rule": "self.all(range, isCIDR(range))",
            "message": "sourceRanges must be IP ranges: write for example 10.0.0.0/8",
        }],
    })
}

/// Schema of a list of DNS names for a certificate, each with an optional leading wildcard.
fn host_names_schema(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "array",
        "maxItems": 16,
        "items": {"type": "string", "minLength": 1, "maxLength": 253},
        "x-kubernetes-validations": [{
            "rule": "self.all(name, name.matches('^([*][.])?[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$'))",
            "message": "listeners.hostNames must be DNS names in lower case: write for example zk.example.com",
        }],
    })
}
