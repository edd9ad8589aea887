//! The status of a `ZkEnsemble`, as reported by the operator.
//!
//! The status does not change while the ensemble is in a steady state, because every update wakes every watcher.
//! Constantly changing numbers belong in the servers' metrics.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

use super::Recovery;
use super::backup::BackupStatus;
use super::migration::MigrationStatus;
use super::site::SiteStatus;
use super::tls::PeerTlsPhase;
use super::upgrade::Upgrade;

/// Condition types. All are always present, except those for TLS, backups and sites.
pub mod condition_type {
    /// All voters are serving and match the spec.
    pub const READY: &str = "Ready";
    /// A leader with a quorum serves writes.
    pub const QUORUM_AVAILABLE: &str = "QuorumAvailable";
    /// The operator or Kubernetes is working to bring the ensemble to its desired state.
    pub const PROGRESSING: &str = "Progressing";
    /// The ensemble has a problem that may need an administrator's attention.
    pub const DEGRADED: &str = "Degraded";
    /// One voter can be evicted now, e.g. by a node drain, without losing the quorum.
    pub const DISRUPTION_SAFE: &str = "DisruptionSafe";
    /// The ensemble keeps its quorum if any single node fails.
    pub const NODE_FAULT_TOLERANT: &str = "NodeFaultTolerant";
    /// The ensemble keeps its quorum if any single zone fails.
    pub const ZONE_FAULT_TOLERANT: &str = "ZoneFaultTolerant";
    /// The server certificate exists and is valid. Present only if TLS is enabled.
    pub const CERTIFICATES_VALID: &str = "CertificatesValid";
    /// The backup lags the ensemble by no more than a few minutes. Present only if `spec.backup` is set.
    pub const BACKUP_HEALTHY: &str = "BackupHealthy";
    /// The ensemble keeps its quorum if any single site is lost. Present only if `spec.site` is set.
    pub const SITE_FAULT_TOLERANT: &str = "SiteFaultTolerant";
    /// Nothing prevents votes from moving to or from this site. Present only if `spec.site` is set.
    pub const VOTES_MOVABLE: &str = "VotesMovable";
}

/// Values of `status.operation.type`.
pub mod operation_type {
    /// The ensemble is bootstrapping.
    pub const FORMING: &str = "Forming";
    /// Servers are being restarted one at a time to apply the spec.
    pub const ROLLING_UPDATE: &str = "RollingUpdate";
    /// Voters are being added.
    pub const SCALING_UP: &str = "ScalingUp";
    /// Voters are being removed.
    pub const SCALING_DOWN: &str = "ScalingDown";
    /// A replacement is taking over the vote of an unavailable voter, or returning it.
    pub const REPLACING: &str = "Replacing";
    /// Volumes are being expanded.
    pub const GROWING_VOLUMES: &str = "GrowingVolumes";
    /// Volumes are being replaced by ones of another StorageClass.
    pub const REPLACING_VOLUMES: &str = "ReplacingVolumes";
    /// The servers are stopped on request.
    pub const STOPPED: &str = "Stopped";
    /// The servers are starting after a stop.
    pub const STARTING: &str = "Starting";
    /// Settings are being applied to running servers, without a restart.
    pub const CHANGING_SETTINGS: &str = "ChangingSettings";

    /// All operation types.
    pub const ALL: [&str; 10] = [
        FORMING,
        ROLLING_UPDATE,
        SCALING_UP,
        SCALING_DOWN,
        REPLACING,
        GROWING_VOLUMES,
        REPLACING_VOLUMES,
        STOPPED,
        STARTING,
        CHANGING_SETTINGS,
    ];

    /// Returns the operation type constant that equals `name`, if any.
    pub fn known(name: &str) -> Option<&'static str> {
        ALL.into_iter().find(|kind| *kind == name)
    }
}

/// Most recently observed state of the ensemble.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ZkEnsembleStatus {
    /// The `metadata.generation` that this status describes, or -1 until an operator has observed the object.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Unique id of the ensemble, set once. Servers store it on their volumes, and refuse to start with a different id.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ensemble_id: Option<String>,
    /// Whether the cluster assigns the user and group ids of the pods. Set once, together with `ensembleId`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub assigned_ids: bool,
    /// Whether the voters' volumes would be deleted with this object. Follows `spec.volumes.whenDeleted`, once the
    /// operator has updated the claims.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub owns_volumes: bool,
    /// Rollout phase of TLS between servers that the operator has configured: `Disabled`, `Accept`, `Prefer` or
    /// `Require`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peer_tls: Option<PeerTlsPhase>,
    /// The operator that manages the ensemble.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operator: Option<ManagingOperator>,
    /// Bootstrap state of the ensemble. Set before the operator creates any object for it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub formation: Option<Formation>,
    /// Most recently observed membership in the ensemble's dynamic configuration.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub membership: Option<Membership>,
    /// The most recent recovery from quorum loss, and the most recent recovery request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery: Option<Recovery>,
    /// Progress of the migration from `spec.bootstrap.fromEnsemble`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub migration: Option<MigrationStatus>,
    /// All sites of the ensemble. Present only if `spec.site` is set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub site: Option<SiteStatus>,
    /// The image that new pods get: `spec.image`, the operator's default image, or the running one until it is the
    /// ensemble's turn.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image: Option<String>,
    /// The releases that the servers last reported, separated by commas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// Progress towards the operator's default image. Unset in a new ensemble, and if `spec.image` names another image,
    /// unless the default one has failed here.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub upgrade: Option<Upgrade>,
    /// The size of the data as the servers last reported it, against which a lower limit is checked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub data_size: Option<DataSize>,
    /// The operation in progress, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<Operation>,
    /// Current conditions of the ensemble: `Ready`, `QuorumAvailable`, `Progressing`, `Degraded`, `DisruptionSafe`,
    /// `NodeFaultTolerant` and `ZoneFaultTolerant`, plus `CertificatesValid` if TLS is enabled and `BackupHealthy` if a
    /// backup is configured.
    #[serde(default)]
    #[schemars(schema_with = "conditions_schema")]
    pub conditions: Vec<Condition>,
    /// The current leader.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<Leader>,
    /// Desired, current and ready counts of the voters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub voters: Option<VoterCounts>,
    /// Counts of the observers. Unset if the ensemble has never had observers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observers: Option<ObserverCounts>,
    /// State of the backup. Unset if `spec.backup` is not set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<BackupStatus>,
    /// The connect string for applications in the cluster. Its addresses lead to different nodes, so that sessions
    /// survive the loss of one, and prefer the servers in the client's zone. Unset if there is no plaintext port.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub connect_string: Option<String>,
    /// The connect string for TLS connections. It has only the address of `NAME-client` while the certificate lacks the
    /// names of the Services `NAME-connect-N`. Unset if there is no TLS port.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls_connect_string: Option<String>,
    /// The single addresses of the voters' Service, of each observer zone, and of each listener. Prefer `connectString`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map"))]
    #[schemars(extend("x-kubernetes-list-map-keys" = ["service"]))]
    pub endpoints: Vec<Endpoint>,
    /// The status of each voter.
    #[serde(default)]
    #[schemars(extend("x-kubernetes-list-type" = "map"))]
    #[schemars(extend("x-kubernetes-list-map-keys" = ["serverId"]))]
    pub members: Vec<Member>,
    /// The voters, of any site, that follow the leader but are more than a second behind the quorum.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lagging_voters: Vec<LaggingVoter>,
}

/// The size of an ensemble's data, rounded up so that it seldom changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct DataSize {
    /// MiB in a server's memory.
    pub memory_mib: u32,
    /// MiB in a snapshot.
    pub snapshot_mib: u32,
}

/// A voter that does not keep up with the leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct LaggingVoter {
    /// Server id of the voter.
    pub server_id: u8,
    /// Time since which the voter has lagged at every observation.
    pub since: Time,
}

/// The operator that manages an ensemble. Other operators do not modify the ensemble.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ManagingOperator {
    /// Leader election Lease that identifies the managing operator, as `NAMESPACE/NAME`.
    pub lease: String,
    /// Lease of another operator that has requested to manage the ensemble. That operator takes over unless the
    /// managing operator clears this field in time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub asked_by: Option<String>,
}

/// Bootstrap state of the ensemble. Servers with empty volumes may vote only until bootstrap is complete, and only if
/// the volumes of all voters are empty. After bootstrap, an empty volume is treated as data loss.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Formation {
    /// Number of voters with which the ensemble bootstraps, even if `spec.voters.replicas` changes in the meantime.
    pub voters: u8,
    /// Whether bootstrap is complete, meaning that the ensemble has had a leader with a quorum.
    pub complete: bool,
}

/// Membership in the ensemble's dynamic configuration. A server starts with this membership unless it has a newer one,
/// so that a stale volume cannot bring back removed voters.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Membership {
    /// Hexadecimal version of the dynamic configuration, which is the zxid of the reconfiguration.
    pub version: String,
    /// Server ids of the voters.
    #[schemars(length(max = 256))]
    pub voters: Vec<u8>,
    /// The `server.N` lines of the dynamic configuration.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lines: Vec<String>,
}

/// A multi-step operation that the operator is performing on the ensemble.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Operation {
    /// Type of the operation: `Forming` (bootstrap), `ScalingUp`, `ScalingDown`, `Replacing`, `RollingUpdate`,
    /// `ChangingSettings`, `GrowingVolumes`, `ReplacingVolumes`, `Stopped` or `Starting`.
    #[serde(rename = "type")]
    pub kind: String,
    /// Description of the current step, or of the event that the operator is waiting for.
    pub step: String,
    /// Time at which the operation started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_at: Option<Time>,
}

/// The server that currently leads the ensemble.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Leader {
    /// Server id of the leader.
    pub server_id: u8,
    /// Name of the leader's pod.
    pub pod: String,
}

/// Desired, current and ready counts of the voters.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct VoterCounts {
    /// Desired number of voters.
    pub desired: i32,
    /// Number of voters that have a pod.
    pub current: i32,
    /// Number of voters that are serving clients.
    pub ready: i32,
    /// Ready and desired voters, e.g. `2/3`, as shown by `kubectl get`.
    pub summary: String,
    /// Number of zones in which voters run. Unset if the nodes have no zone label.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zones: Option<i32>,
}

/// Counts of the observers, in total and per zone.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ObserverCounts {
    /// Number of observers that have a pod.
    pub replicas: i32,
    /// Number of observers that are serving clients.
    pub ready_replicas: i32,
    /// Ready and desired observers, e.g. `2/3`, as shown by `kubectl get`.
    pub summary: String,
    /// Label selector for the observer pods, used by autoscalers through the scale subresource.
    pub selector: String,
    /// Status of each zone that has or had observers.
    #[serde(default)]
    #[schemars(extend("x-kubernetes-list-type" = "map"))]
    #[schemars(extend("x-kubernetes-list-map-keys" = ["name"]))]
    pub zones: Vec<ObserverZoneStatus>,
}

/// Status of the observers in one zone.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ObserverZoneStatus {
    /// Name of the zone.
    pub name: String,
    /// Server id of the zone's observer with pod ordinal 0. Each zone has its own block of server ids.
    pub id_base: u8,
    /// Desired number of observers in this zone.
    pub desired: i32,
    /// Number of observers in this zone that have a pod.
    pub current: i32,
    /// Number of observers in this zone that are serving clients.
    pub ready: i32,
    /// Why the connect string leads clients of this zone to other zones. Unset if they stay.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub remote_clients: Option<String>,
}

/// The addresses at which clients can connect through one Service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Endpoint {
    /// Name of the Service.
    pub service: String,
    /// Connect string for plaintext connections. Unset if the Service has no plaintext port, or no address yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plain: Option<String>,
    /// Connect string for TLS connections. Unset if the Service has no TLS port, or no address yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<String>,
    /// Node port for plaintext connections, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plain_node_port: Option<i32>,
    /// Node port for TLS connections, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls_node_port: Option<i32>,
}

/// Status of one voter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Member {
    /// Server id of the voter, which is its pod's ordinal plus one.
    pub server_id: u8,
    /// Name of the voter's pod.
    pub pod: String,
    /// Whether the server currently has a vote. False for a joining or removed member.
    #[serde(default)]
    pub votes: bool,
    /// Name of the node that the pod is scheduled on. Unset until the pod is scheduled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// Zone of the pod's current or most recent node. Unset if the node has no zone label.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    /// Role that the server reports.
    pub role: MemberRole,
    /// State of the voter's pod and server.
    pub state: MemberState,
}

/// The role that a server reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum MemberRole {
    /// The server is the leader.
    Leader,
    /// The server is a follower.
    Follower,
    /// The server is an observer.
    Observer,
    /// The server is in leader election.
    Looking,
    /// The server did not report its role.
    Unknown,
}

/// The state of a voter's pod and server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum MemberState {
    /// The voter has no pod.
    Missing,
    /// The pod is not running yet, because it is waiting for a node, a volume or its image.
    Pending,
    /// The server container is crash-looping.
    Crashing,
    /// The pod is running, but the server does not respond to the operator.
    Unreachable,
    /// The server responds but does not serve clients yet, because it is in leader election or synchronizing with the
    /// leader.
    Joining,
    /// The server is serving clients.
    Serving,
}

/// Schema of a list of `metav1.Condition` keyed by type. Written by hand to keep the schema structural.
pub(super) fn conditions_schema(_: &mut SchemaGenerator) -> Schema {
    json_schema!({
        "type": "array",
        "x-kubernetes-list-type": "map",
        "x-kubernetes-list-map-keys": ["type"],
        "items": {
            "type": "object",
            "required": ["lastTransitionTime", "message", "reason", "status", "type"],
            "properties": {
                "lastTransitionTime": {"type": "string", "format": "date-time"},
                "message": {"type": "string", "maxLength": 32768},
                "observedGeneration": {"type": "integer", "format": "int64", "minimum": 0},
                "reason": {"type": "string", "minLength": 1, "maxLength": 1024},
                "status": {"type": "string", "enum": ["True", "False", "Unknown"]},
                "type": {"type": "string", "maxLength": 316},
            },
        },
    })
}
