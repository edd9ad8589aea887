//! The observers of an ensemble: servers that follow without a vote, for many clients and for clients
//! far away. An autoscaler may change their number, and never that of the voters.

use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use kube::KubeSchema;
use schemars::{Schema, SchemaGenerator};
use serde::{Deserialize, Serialize};

use super::quantities;
use super::spec::Resources;
use super::template::Template;

/// Observers in one zone at most: each zone has its own block of ids.
pub const OBSERVERS_PER_ZONE_MAX: u8 = 31;

/// Zones with observers at most: there are ids for as many blocks.
pub const OBSERVER_ZONES_MAX: u8 = 7;

/// The observers of an ensemble: they serve clients in their zone, and have no vote.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("self.replicas <= 31 * size(self.zones)").message(
        "observers.replicas may be at most 31 for each zone, because there are no more server ids: add a \
         zone, or lower replicas"
    ),
    validation = Rule::new(
        "self.zones.map(zone, has(zone.minReplicas) ? zone.minReplicas : 0).sum() <= self.replicas"
    ).message(
        "the minReplicas of all zones in observers.zones together exceed observers.replicas: raise replicas, \
         or lower minReplicas"
    )
)]
pub struct Observers {
    /// Number of observers in all zones together. `kubectl scale` and autoscalers change this field; if you use
    /// them, leave it out of your manifest.
    #[serde(default = "one")]
    #[schemars(range(min = 0, max = 200))]
    pub replicas: i32,

    /// The zones with observers. Each zone gets its minReplicas, and the rest is spread evenly.
    #[schemars(length(min = 1, max = 7))]
    #[schemars(extend("x-kubernetes-list-type" = "map"))]
    #[schemars(extend("x-kubernetes-list-map-keys" = ["name"]))]
    pub zones: Vec<ObserverZone>,

    /// CPU and memory of each observer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<Resources>,

    /// Additions to the pods of observers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub template: Option<Template>,

    /// Where observers store their data. It is only a copy: a new pod gets it from the leader.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storage: Option<ObserverStorage>,
}

/// A zone with observers.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ObserverZone {
    /// Name of the zone: the value of the nodes' label `topology.kubernetes.io/zone`.
    #[x_kube(
        validation = Rule::new("self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')").message(
            "the name of a zone must contain only a-z, 0-9 and '-', because Services are named after it; \
             write the value of the nodes' label topology.kubernetes.io/zone"
        )
    )]
    #[schemars(length(min = 1, max = 40))]
    pub name: String,

    /// Minimum number of observers in this zone.
    #[serde(default, skip_serializing_if = "is_zero")]
    #[schemars(range(min = 0, max = 31))]
    pub min_replicas: i32,
}

/// Where observers store their data.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ObserverStorage {
    /// On the disk of the node, until the pod is deleted.
    #[serde(default)]
    pub ephemeral: Ephemeral,
}

/// A directory on the disk of a node.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Ephemeral {
    /// Maximum size of the data, e.g. `8Gi`. A pod that exceeds it is replaced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(deserialize_with = "quantities::optional")]
    #[schemars(schema_with = "size_schema")]
    pub size_limit: Option<Quantity>,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "as serde calls it")]
fn is_zero(number: &i32) -> bool {
    *number == 0
}

fn one() -> i32 {
    1
}

fn size_schema(_: &mut SchemaGenerator) -> Schema {
    let mut schema = quantities::schema(&[(
        "isQuantity(string(self))",
        "storage.ephemeral.sizeLimit must be a quantity: write a number with a unit, such as 8Gi",
    )]);
    schema.insert("nullable".to_owned(), true.into());
    schema
}
