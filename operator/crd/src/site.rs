//! `spec.site` and `status.site`: this `ZkEnsemble` as one part of an ensemble that has other members too.

use std::collections::BTreeMap;

use kube::KubeSchema;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

use super::listeners::{annotations_schema, ranges_schema};

/// Number of server ids in a site's range: up to seven for voters, and the last one for the backup server.
pub const SITE_ID_COUNT: u8 = 8;

/// The annotation that allows a site to start a new ensemble. Its value must be the UID of the `ZkEnsemble`, so that a
/// manifest that is applied again cannot start a second one.
pub const FOUND_ANNOTATION: &str = "quorate.dev/found";

/// Makes this `ZkEnsemble` one site of an ensemble whose other members run in other namespaces, in other clusters or on
/// machines. A site never starts a new ensemble unless `kubectl quorate site bootstrap` tells it to.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("self.name == oldSelf.name && self.firstId == oldSelf.firstId").message(
        "site.name and site.firstId cannot be changed, because the other members know the site by them; set them \
         back to their old values, or create another site and move the votes to it"
    ),
    validation = Rule::new(
        "!has(self.externalServers) || self.externalServers.ids.all(id, id < self.firstId || id > self.firstId + 7)"
    ).message(
        "site.externalServers.ids cannot contain one of the site's own eight ids: remove it, or create the site with \
         a firstId above the ids of the other members"
    ),
    validation = Rule::new("!has(self.removedSites) || !(self.name in self.removedSites)").message(
        "site.removedSites cannot contain the site's own name: remove it, and set role to Standby to give up the votes"
    )
)]
pub struct Site {
    /// Name of the site, unique in the ensemble. Cannot be updated.
    #[x_kube(
        validation = Rule::new("self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')").message(
            "site.name must contain only a-z, 0-9 and '-': choose a name like 'east'"
        )
    )]
    #[schemars(length(min = 1, max = 63))]
    pub name: String,

    /// First of the eight server ids that this site uses. No other member may have one of them. Must be 1 for an
    /// ensemble that existed without `site`. Cannot be updated.
    #[serde(default = "one")]
    #[schemars(range(min = 1, max = 248))]
    pub first_id: i32,

    /// Lowest server id for new zones in `spec.observers`, a multiple of 32. Each zone takes the next block of 32 ids
    /// that no other member uses, and keeps it. Defaults to 32.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[x_kube(
        validation = Rule::new("self in [32, 64, 96, 128, 160, 192, 224]").message(
            "site.firstObserverId must be a multiple of 32 from 32 to 224: write for example 128"
        )
    )]
    pub first_observer_id: Option<i32>,

    /// Whether the servers in `spec.voters` vote. `Standby` servers keep a full copy on their volumes and serve
    /// clients, but have no vote. A change moves the votes one at a time.
    pub role: SiteRole,

    /// Addresses of other members, as `host` or `host:clientPort`, from which a new site learns the membership.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "seeds_schema")]
    pub seeds: Vec<String>,

    /// Template for the name under which the other members reach each pod, with the placeholders `{pod}`, `{id}` and
    /// `{namespace}`, e.g. `{pod}.east.example.com`. A change triggers a rolling restart. Defaults to the pod's DNS
    /// name in this cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[x_kube(
        validation = Rule::new(
            "self.matches('^([a-z0-9]|[{](pod|id|namespace)[}])+((-+|[.])([a-z0-9]|[{](pod|id|namespace)[}])+)*$')"
        ).message(
            "site.host must be a DNS name in lower case with the placeholders {pod}, {id} and {namespace}: write for \
             example {pod}.east.example.com"
        ),
        validation = Rule::new("self.contains('{pod}') || self.contains('{id}')").message(
            "site.host must give each pod its own name: add {pod} or {id}"
        )
    )]
    #[schemars(length(min = 1, max = 253))]
    pub host: Option<String>,

    /// Name of a Secret with the key `password`, which must have the same value in all sites. The sites authenticate
    /// each other with it, and derive the CA for TLS between servers from it. The name must end in `-quorate-files`.
    #[x_kube(
        validation = Rule::new("self.matches('^[a-z0-9][-a-z0-9.]*-quorate-files$')").message(
            "site.secretName must be the name of a Secret that ends in -quorate-files: copy the password into such a \
             Secret, for example sites-quorate-files"
        )
    )]
    #[schemars(length(min = 1, max = 253))]
    pub secret_name: String,

    /// Name of a Secret with a copy of `tls.crt` and `tls.key` from the Secret `NAME-ca` of one site. The operator issues
    /// and renews this site's certificate with that CA, and never changes or deletes the Secret.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(min = 1, max = 253),
        regex(pattern = "^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$")
    )]
    pub ca_secret_name: Option<String>,

    /// Whether to move the leadership to this site whenever one of its voters is in sync.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub prefer_leader: bool,

    /// Creates a Service for each pod, named like the pod, for traffic from other sites. Defaults to none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod_services: Option<PodServices>,

    /// Whether to create a `ServiceExport` of the Multi-Cluster Services API for each Service of `podServices`, or else
    /// for the headless Service.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub service_export: bool,

    /// API group of the exports. Defaults to `multicluster.x-k8s.io`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service_export_group: Option<ExportGroup>,

    /// Sets the role of members that belong to no site, such as Apache ZooKeeper servers on machines. By default, the
    /// operator leaves them as they are.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub external_servers: Option<ExternalServers>,

    /// Names of sites that are gone for good. The operator removes their votes and their records, but only while none of
    /// their servers answers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "site_names_schema")]
    pub removed_sites: Vec<String>,
}

/// Whether a site's servers vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum SiteRole {
    /// The servers vote.
    Voter,
    /// The servers replicate without a vote.
    Standby,
}

/// API group of the exports. GKE needs `net.gke.io`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ExportGroup {
    /// The group of the Multi-Cluster Services API.
    #[default]
    #[serde(rename = "multicluster.x-k8s.io")]
    Standard,
    /// The group of Google Kubernetes Engine.
    #[serde(rename = "net.gke.io")]
    Gke,
}

/// A Service for each pod.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new(
        "self.type == 'LoadBalancer' || (!has(self.sourceRanges) && !has(self.externalTrafficPolicy))"
    ).message(
        "podServices.sourceRanges and externalTrafficPolicy only work with type LoadBalancer: remove them"
    )
)]
pub struct PodServices {
    /// Type of the Services. They expose the peer and admin ports, so a load balancer must not be public.
    #[serde(default, rename = "type")]
    pub kind: PodServiceType,

    /// Annotations of the Services. Values may contain the placeholders of `site.host`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "annotations_schema")]
    pub annotations: BTreeMap<String, String>,

    /// CIDR ranges from which the load balancers accept connections: those of all members, including this site's pods
    /// and nodes. A new `LoadBalancer` needs them; `0.0.0.0/0` allows all.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "ranges_schema")]
    pub source_ranges: Vec<String>,

    /// External traffic policy of the Services. Defaults to `Cluster`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub external_traffic_policy: Option<TrafficPolicy>,
}

/// External traffic policy of the Services. `Local` is recommended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum TrafficPolicy {
    /// Any node, which forwards them under its own address.
    Cluster,
    /// Only the pod's node.
    Local,
}

/// Type of a pod's Service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum PodServiceType {
    /// An address inside the cluster, for a service mesh or a routed Service network.
    #[default]
    ClusterIP,
    /// An address of a load balancer.
    LoadBalancer,
}

/// Members that belong to no site, and the role that they should have.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ExternalServers {
    /// Server ids of the members.
    #[schemars(length(min = 1, max = 32), inner(range(min = 0, max = 255)))]
    pub ids: Vec<i32>,
    /// The role to give them, one at a time. An `Observer` still serves its clients and can become a `Voter` again. A
    /// `Removed` server cannot return.
    pub role: ExternalRole,
}

/// The role of a member that belongs to no site.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ExternalRole {
    /// The server votes.
    Voter,
    /// The server replicates and serves clients without a vote.
    Observer,
    /// The server is not a member.
    Removed,
}

/// The whole ensemble as this site last saw it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct SiteStatus {
    /// Name of this site.
    pub name: String,
    /// Whether a forced promotion of another site has taken this site's votes. They return only after `site.role` has
    /// been set to `Standby` and back to `Voter`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub fenced: bool,
    /// All sites, including this one. The members that belong to no site are listed under the name `(external)`.
    #[serde(default)]
    pub sites: Vec<SiteSummary>,
    /// The site whose disruptive step is in progress, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lease_holder: Option<String>,
}

/// The name in `status.site.sites` for the members that belong to no site.
pub const EXTERNAL_SITE: &str = "(external)";

/// One site of the ensemble.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct SiteSummary {
    /// Name of the site.
    pub name: String,
    /// Whether the leader should run in this site.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub prefer_leader: bool,
    /// The site's servers, without its observers and its backup server.
    pub servers: Vec<SiteServer>,
}

/// One server of a site.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct SiteServer {
    /// Id of the server.
    pub server_id: u8,
    /// The name under which the other members reach the server.
    pub host: String,
    /// Whether the server is a voter in the current config.
    pub voter: bool,
    /// Whether the server is the leader.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub leader: bool,
    /// The server's state.
    pub state: SiteServerState,
    /// The reason why the server is not `InSync`, if it is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

/// The state of a server, as seen from this site.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum SiteServerState {
    /// The server leads, or follows the leader closely.
    InSync,
    /// The server follows the leader, but is far behind.
    Lagging,
    /// The server answers, but has no leader.
    NotServing,
    /// The server does not answer.
    Unreachable,
}

fn one() -> i32 {
    1
}

/// Schema of `site.seeds`. The servers read the seeds from a comma-separated list in `zoo.cfg`.
fn seeds_schema(_: &mut SchemaGenerator) -> Schema {
    let label = "[a-z0-9]([-a-z0-9]*[a-z0-9])?";
    let host = format!(r"({label}([.]{label})*|\\[[0-9a-f:.]+\\])");
    let port =
        "([1-9][0-9]{0,3}|[1-5][0-9]{4}|6[0-4][0-9]{3}|65[0-4][0-9]{2}|655[0-2][0-9]|6553[0-5])";
    json_schema!({
        "type": "array",
        "maxItems": 16,
        "items": {"type": "string", "minLength": 1, "maxLength": 259},
        "x-kubernetes-validations": [{
            "rule": format!("self.all(seed, seed.matches('^{host}(:{port})?$'))"),
            "message": "site.seeds must be DNS names in lower case or IP addresses, each with an optional client \
                        port: write for example zk-1.example.com, 10.0.0.1:2181 or [fd00::1]:2181",
        }],
    })
}

/// Schema of `site.removedSites`.
fn site_names_schema(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "array",
        "maxItems": 16,
        "items": {"type": "string", "maxLength": 63, "pattern": "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"},
    })
}
