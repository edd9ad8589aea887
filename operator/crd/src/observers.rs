//! `spec.observers`: non-voting servers that add client capacity and serve remote zones. The scale subresource changes
//! only their number, never the number of voters.

use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use kube::KubeSchema;
use schemars::{Schema, SchemaGenerator};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::containers::Resources;
use super::quantities;
use super::template::Template;

/// Maximum number of observers per zone, which is the size of each zone's block of server ids.
pub const OBSERVERS_PER_ZONE_MAX: u8 = 31;

/// Maximum number of observer zones, limited by the available blocks of server ids.
pub const OBSERVER_ZONES_MAX: u8 = 7;

/// Maximum length of an ensemble's name and a zone's together. A StatefulSet's name may have 52 characters.
const NAMES_LEN_MAX: usize = 42;

/// Returns the name of the observers' StatefulSet in `zone`, and of that zone's Service.
///
/// A zone that is no DNS label, or too long, is replaced by its end in lower case and a hash, which keeps zones apart.
pub fn observer_set_name(ensemble: &str, zone: &str) -> String {
    let room = NAMES_LEN_MAX.saturating_sub(ensemble.len());
    let to_dns = |c: char| match c.is_ascii_alphanumeric() {
        true => c.to_ascii_lowercase(),
        false => '-',
    };
    let label: String = zone.chars().map(to_dns).collect();
    if label == zone && zone.len() <= room {
        return format!("{ensemble}-observer-{zone}");
    }
    let digest = Sha256::digest(zone);
    let hash = hex::encode(digest.split_at(3).0);
    let cut = (label.len() + 1 + hash.len()).saturating_sub(room);
    let end = label.get(cut..).unwrap_or_default().trim_start_matches('-');
    format!("{ensemble}-observer-{end}-{hash}")
}

/// Observers are non-voting servers that serve the clients in their zone.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    // The schema does not require `zones`, because its error could not carry this advice.
    validation = Rule::new("has(self.zones)").message(
        "observers.zones is required: list the zones in which observers run. kubectl scale changes only the \
         observers; for the number of voters, set voters.replicas"
    ),
    validation = Rule::new("!has(self.zones) || self.replicas <= 31 * size(self.zones)").message(
        "observers.replicas may be at most 31 for each zone, because there are no more server ids: add a \
         zone, or lower replicas"
    )
)]
pub struct Observers {
    /// Total number of observers across all zones. `kubectl scale` and autoscalers set this field; if you use them,
    /// omit it from your manifest. If it is below the sum of the zones' `minReplicas`, that sum applies.
    #[serde(default = "one")]
    #[schemars(range(min = 0, max = 200))]
    pub replicas: i32,

    /// Zones in which observers run; required. Each zone gets its `minReplicas`, and the remaining observers are spread
    /// evenly. A zone in which none is ready gets no more.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(min = 1, max = 7))]
    #[schemars(extend("x-kubernetes-list-type" = "map"))]
    #[schemars(extend("x-kubernetes-list-map-keys" = ["name"]))]
    pub zones: Vec<ObserverZone>,

    /// Compute resources of each observer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<Resources>,

    /// Customization of the observer pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub template: Option<Template>,

    /// Storage for the observers' data. The data is only a replica: a new pod synchronizes it from the leader.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storage: Option<ObserverStorage>,
}

/// A zone in which observers run.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ObserverZone {
    /// Name of the zone, as in the node label `topology.kubernetes.io/zone`.
    #[x_kube(
        validation = Rule::new("self.matches('^[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$')").message(
            "the name of a zone must be a label value, with only letters, digits, '-', '_' and '.'; \
             write the value of the nodes' label topology.kubernetes.io/zone"
        )
    )]
    #[schemars(length(min = 1, max = 63))]
    pub name: String,

    /// Minimum number of observers in this zone.
    #[serde(default, skip_serializing_if = "is_zero")]
    #[schemars(range(min = 0, max = 31))]
    pub min_replicas: i32,
}

/// Storage for the observers' data.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ObserverStorage {
    /// Stores the data on the node's local disk for the lifetime of the pod.
    #[serde(default)]
    pub ephemeral: Ephemeral,
}

/// Node-local storage that shares the lifetime of its pod.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Ephemeral {
    /// Maximum size of the data, e.g. `8Gi`. A pod that exceeds this limit is replaced.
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn object_names_keep_a_usable_zone_name_and_are_derived_from_any_other() {
        assert_eq!(observer_set_name("zk", "eu-1a"), "zk-observer-eu-1a");
        let fits = "z".repeat(40);
        assert_eq!(
            observer_set_name("zk", &fits),
            format!("zk-observer-{fits}")
        );
        // A change of this name would replace running observers.
        let oracle = observer_set_name("zk", "UK-LONDON-1-AD-1");
        assert_eq!(oracle, "zk-observer-uk-london-1-ad-1-a0901f");
        let (ensemble, long) = ("e".repeat(30), "z".repeat(62));
        let zones = [
            "a_1",
            "a.1",
            "A-1",
            "a-1",
            &format!("a{long}"),
            &format!("b{long}"),
        ];
        let names = zones.map(|zone| observer_set_name(&ensemble, zone));
        for (index, name) in names.iter().enumerate() {
            let is_dns = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
            assert!(name.len() <= 52 && name.chars().all(is_dns), "{name}");
            assert!(!names[..index].contains(name), "{name}");
        }
    }
}
