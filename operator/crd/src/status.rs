//! What the operator reports: the status of a `ZkEnsemble`.
//!
//! Nothing in it changes by itself while the ensemble is at rest: numbers that move all the time
//! belong to the servers' metrics. Otherwise every status update would wake every watcher.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, Time};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

use super::Recovery;
use super::backup::BackupStatus;
use super::migration::MigrationStatus;
use super::tls::PeerTlsPhase;

/// The types of the conditions; all but those of certificates and of the backup are always present.
pub mod condition_type {
    /// All voters serve and run what the spec asks for.
    pub const READY: &str = "Ready";
    /// A leader with a quorum serves writes.
    pub const QUORUM_AVAILABLE: &str = "QuorumAvailable";
    /// The operator or the cluster is at work towards the spec.
    pub const PROGRESSING: &str = "Progressing";
    /// Something is wrong that a person may have to look at.
    pub const DEGRADED: &str = "Degraded";
    /// One voter may leave now, and a quorum stays: what whoever drains nodes wants to know.
    pub const DISRUPTION_SAFE: &str = "DisruptionSafe";
    /// Any one zone may be lost, and the voters of the others make a quorum.
    pub const ZONE_FAULT_TOLERANT: &str = "ZoneFaultTolerant";
    /// The certificate of the servers is there and good; present with TLS only.
    pub const CERTIFICATES_VALID: &str = "CertificatesValid";
    /// All writes but those of the last minutes are in the backup; present with `spec.backup` only.
    pub const BACKUP_HEALTHY: &str = "BackupHealthy";
}

/// The types of operations.
pub mod operation_type {
    /// The ensemble begins.
    pub const FORMING: &str = "Forming";
    /// Servers are restarted with the new spec.
    pub const ROLLING_UPDATE: &str = "RollingUpdate";
    /// Voters come.
    pub const SCALING_UP: &str = "ScalingUp";
    /// Voters go.
    pub const SCALING_DOWN: &str = "ScalingDown";
    /// Another server gets the vote of one that is lost, or gives it back.
    pub const REPLACING: &str = "Replacing";
    /// Volumes grow.
    pub const GROWING_VOLUMES: &str = "GrowingVolumes";

    /// Servers take other settings while they run.
    pub const CHANGING_SETTINGS: &str = "ChangingSettings";

    /// All of them.
    pub const ALL: [&str; 7] = [
        FORMING,
        ROLLING_UPDATE,
        SCALING_UP,
        SCALING_DOWN,
        REPLACING,
        GROWING_VOLUMES,
        CHANGING_SETTINGS,
    ];

    /// The type of this name, if it is one.
    pub fn known(name: &str) -> Option<&'static str> {
        ALL.into_iter().find(|kind| *kind == name)
    }
}

/// Observed state of an ensemble.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ZkEnsembleStatus {
    /// Generation of the spec that this status describes; -1 until an operator has seen the object.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Id of the ensemble, set once. The servers store it on their disks, and refuse to start with another one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ensemble_id: Option<String>,
    /// Whether the cluster assigns the user and groups of the pods. It is set once, with the id of the ensemble.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub assigned_ids: bool,
    /// The phase of TLS between servers that the operator has configured: Disabled, Accept, Prefer or Require.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peer_tls: Option<PeerTlsPhase>,
    /// The operator that manages the ensemble.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operator: Option<WorkingOperator>,
    /// How the ensemble was bootstrapped; set before its first object is created.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub formation: Option<Formation>,
    /// The members in the ensemble's config, as last seen by the operator.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub membership: Option<Membership>,
    /// The last recovery from the loss of a quorum, and the last request for one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery: Option<Recovery>,
    /// The migration from `spec.bootstrap.fromEnsemble`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub migration: Option<MigrationStatus>,
    /// The operation in progress, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<Operation>,
    /// Ready, QuorumAvailable, Progressing, Degraded, DisruptionSafe, ZoneFaultTolerant, with TLS CertificatesValid,
    /// and with a backup BackupHealthy, each with a reason and a message.
    #[serde(default)]
    #[schemars(schema_with = "conditions_schema")]
    pub conditions: Vec<Condition>,
    /// The current leader.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<Leader>,
    /// Number of voters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub voters: Option<VoterCounts>,
    /// Number of observers; absent if there never were any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observers: Option<ObserverCounts>,
    /// The backup; absent without `spec.backup`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<BackupStatus>,
    /// Where clients connect: the Service of the voters, one for each zone with observers, and one for each
    /// listener.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(extend("x-kubernetes-list-type" = "map"))]
    #[schemars(extend("x-kubernetes-list-map-keys" = ["service"]))]
    pub endpoints: Vec<Endpoint>,
    /// The status of each voter.
    #[serde(default)]
    #[schemars(extend("x-kubernetes-list-type" = "map"))]
    #[schemars(extend("x-kubernetes-list-map-keys" = ["serverId"]))]
    pub members: Vec<Member>,
}

/// The operator that manages an ensemble. Other operators do not change it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct WorkingOperator {
    /// The Lease of this operator, with its namespace: `NAMESPACE/NAME`.
    pub lease: String,
    /// The Lease of another operator that wants to manage the ensemble. It takes over if this operator does not
    /// respond.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub asked_by: Option<String>,
}

/// How the ensemble was bootstrapped. Servers with empty volumes may vote only until this is complete, and only
/// if the volumes of all voters are empty. Afterwards an empty volume means lost data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Formation {
    /// Number of voters with which the ensemble is bootstrapped, even if the spec changes in the meantime.
    pub voters: u8,
    /// Whether the ensemble has had a leader with a quorum.
    pub complete: bool,
}

/// The members in the ensemble's config. A server starts with this list unless it has a newer one, so that an
/// old volume cannot bring back old voters.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Membership {
    /// Version of the config, hexadecimal: the zxid of the reconfiguration.
    pub version: String,
    /// Ids of the servers that vote.
    pub voters: Vec<u8>,
    /// The server lines of that config.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lines: Vec<String>,
}

/// An operation in progress.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Operation {
    /// Forming (bootstrap), ScalingUp, ScalingDown, Replacing, RollingUpdate, ChangingSettings or
    /// GrowingVolumes.
    #[serde(rename = "type")]
    pub kind: String,
    /// The current step, or what the operator waits for.
    pub step: String,
    /// When it started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub started_at: Option<Time>,
}

/// The leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Leader {
    /// Its id in the ensemble.
    pub server_id: u8,
    /// The pod it runs in.
    pub pod: String,
}

/// Number of voters.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct VoterCounts {
    /// Voters that the spec wants.
    pub desired: i32,
    /// Voters that have a pod.
    pub current: i32,
    /// Voters that serve clients.
    pub ready: i32,
    /// Ready of desired, as `kubectl get` shows it.
    pub summary: String,
    /// Number of zones in which voters run; absent if the nodes have no zone label.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zones: Option<i32>,
}

/// Counts of observers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ObserverCounts {
    /// Observers that have a pod.
    pub replicas: i32,
    /// Observers that serve clients.
    pub ready_replicas: i32,
    /// Ready of wanted, as `kubectl get` shows it.
    pub summary: String,
    /// Selects the pods of observers, for autoscalers.
    pub selector: String,
    /// The zones that have or had observers.
    #[serde(default)]
    #[schemars(extend("x-kubernetes-list-type" = "map"))]
    #[schemars(extend("x-kubernetes-list-map-keys" = ["name"]))]
    pub zones: Vec<ObserverZoneStatus>,
}

/// The observers of one zone.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ObserverZoneStatus {
    /// The zone.
    pub name: String,
    /// Server id of the observer in the pod with ordinal 0. Each zone has its own block of ids.
    pub id_base: u8,
    /// Observers that are wanted in this zone.
    pub desired: i32,
    /// Observers that have a pod in this zone.
    pub current: i32,
    /// Observers that serve clients in this zone.
    pub ready: i32,
}

/// Where clients connect.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Endpoint {
    /// The Service.
    pub service: String,
    /// Connect string without TLS; absent if there is no such port, or no address yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plain: Option<String>,
    /// Connect string with TLS; absent if there is no such port, or no address yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<String>,
    /// The node port without TLS, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plain_node_port: Option<i32>,
    /// The node port with TLS, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls_node_port: Option<i32>,
}

/// One voter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Member {
    /// Its id in the ensemble: the ordinal of its pod plus one.
    pub server_id: u8,
    /// The pod it runs in.
    pub pod: String,
    /// Whether the server has a vote. A server that joins or was removed has none.
    #[serde(default)]
    pub votes: bool,
    /// The node of the pod; absent until it is scheduled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// The zone of the node, or of its last node; absent if the node has no zone label.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    /// Its role in the ensemble.
    pub role: MemberRole,
    /// The state of its pod and server.
    pub state: MemberState,
}

/// The role of a server in the ensemble, as the server reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum MemberRole {
    /// It is the leader.
    Leader,
    /// It is a follower.
    Follower,
    /// It is an observer.
    Observer,
    /// It is looking for a leader.
    Looking,
    /// The server did not report its role.
    Unknown,
}

/// The state of a voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum MemberState {
    /// It has no pod.
    Missing,
    /// Its pod is not running yet: it waits for a node, a volume or the image.
    Pending,
    /// Its container keeps crashing.
    Crashing,
    /// Its pod is running, but the server does not answer the operator.
    Unreachable,
    /// The server answers, but does not serve clients yet: it is looking for a leader, or synchronizing with
    /// it.
    Joining,
    /// It serves clients.
    Serving,
}

/// `metav1.Condition` as a list keyed by type, written out so that the schema stays structural.
fn conditions_schema(_: &mut SchemaGenerator) -> Schema {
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
