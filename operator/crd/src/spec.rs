//! The spec of a `ZkEnsemble`, with its defaults and validation rules.
//!
//! Validation uses CEL, so that the API server rejects an invalid object with an actionable message and no webhook is
//! needed. The spec contains only fields that have an effect.

use std::collections::BTreeMap;

use kube::{CustomResource, KubeSchema};
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Serialize};

use super::auth::Auth;
use super::backup::Backup;
use super::bootstrap::Bootstrap;
use super::client_service::ClientService;
use super::containers::Resources;
use super::listeners::Listener;
use super::migration::Migration;
use super::network::NetworkAccess;
use super::observers::Observers;
use super::quantities;
use super::rebalance::Rebalance;
use super::settings::config_schema;
use super::site::Site;
use super::status::ZkEnsembleStatus;
use super::template::{Template, annotations_schema, labels_schema};
use super::tenancy::Tenancy;
use super::tls::Tls;
use super::updates::Updates;

/// Desired state of a ZooKeeper-compatible ensemble.
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "quorate.dev",
    version = "v1alpha1",
    kind = "ZkEnsemble",
    plural = "zkensembles",
    shortname = "zke",
    category = "quorate",
    namespaced,
    status = "ZkEnsembleStatus",
    derive = "PartialEq",
    scale(
        spec_replicas_path = ".spec.observers.replicas",
        status_replicas_path = ".status.observers.replicas",
        label_selector_path = ".status.observers.selector"
    ),
    doc = "An ensemble of ZooKeeper-compatible servers, run by the Quorate operator.",
    printcolumn(
        name = "Ready",
        type_ = "string",
        json_path = ".status.voters.summary",
        description = "Number of voters that serve clients, out of the desired number"
    ),
    printcolumn(
        name = "Quorum",
        type_ = "string",
        json_path = ".status.conditions[?(@.type=='QuorumAvailable')].status",
        description = "Whether the ensemble has a leader with a quorum and accepts writes"
    ),
    printcolumn(name = "Leader", type_ = "string", json_path = ".status.leader.pod"),
    printcolumn(
        name = "Observers",
        type_ = "string",
        json_path = ".status.observers.summary",
        description = "Number of observers that serve clients, out of the desired number"
    ),
    printcolumn(
        name = "Zones",
        type_ = "integer",
        json_path = ".status.voters.zones",
        description = "Number of zones in which voters run"
    ),
    printcolumn(
        name = "Reason",
        type_ = "string",
        json_path = ".status.conditions[?(@.type=='Ready')].reason",
        description = "Reason of the Ready condition"
    ),
    printcolumn(
        name = "Backup",
        type_ = "string",
        json_path = ".status.conditions[?(@.type=='BackupHealthy')].reason",
        description = "Reason of the BackupHealthy condition"
    ),
    printcolumn(
        name = "Version",
        type_ = "string",
        json_path = ".status.version",
        description = "Releases that the servers run"
    ),
    printcolumn(
        name = "Upgrade",
        type_ = "string",
        json_path = ".status.upgrade.state",
        description = "Progress towards the operator's default image"
    ),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    printcolumn(
        name = "Message",
        type_ = "string",
        json_path = ".status.conditions[?(@.type=='Ready')].message",
        priority = 1
    ),
    validation = Rule::new("size(self.metadata.name) <= 30").message(
        "metadata.name cannot be longer than 30 characters, because the names of pods and their DNS names \
         contain it; create the ensemble under a shorter name"
    ),
    validation = Rule::new("self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')").message(
        "metadata.name must start with a letter and contain only a-z, 0-9 and '-', because Services are named \
         after it; choose a name like 'orders'"
    ),
    validation = Rule::new(
        "!has(self.spec.tls) || !has(self.spec.tls.secretName) || \
         !(self.spec.tls.secretName in [self.metadata.name + '-tls', self.metadata.name + '-ca', \
         self.metadata.name + '-tls-issued'])"
    ).message(
        "tls.secretName cannot be NAME-tls, NAME-ca or NAME-tls-issued, which the operator uses itself: \
         remove it to use the operator's certificates, or give the Secret another name"
    ),
    validation = Rule::new(
        "!has(self.spec.listeners) || self.spec.listeners.all(listener, !has(listener.tls) || \
         listener.tls != 'Require') || (has(self.spec.tls) && has(self.spec.tls.client) && \
         has(self.spec.tls.client.mode) && self.spec.tls.client.mode != 'Disabled')"
    ).message(
        "listeners with tls Require have no port while tls.client.mode is Disabled: set tls.client.mode to \
         Allow or Require, or remove tls from the listeners"
    ),
    validation = Rule::new(
        "!has(self.spec.bootstrap) || (has(oldSelf.spec.bootstrap) && self.spec.bootstrap == oldSelf.spec.bootstrap)"
    ).message(
        "bootstrap cannot be changed, because it says how the ensemble began; set it back to its old value, or \
         create a new ZkEnsemble with the other one"
    ),
    validation = Rule::new(
        "has(self.spec.bootstrap) || !has(oldSelf.spec.bootstrap) || \
         (has(oldSelf.spec.site) && !(has(oldSelf.status) && has(oldSelf.status.formation))) || \
         (has(oldSelf.status) && \
         has(oldSelf.status.formation) && oldSelf.status.formation.complete && \
         (!has(oldSelf.status.migration) || !has(oldSelf.status.migration.services)) && \
         (!has(oldSelf.status.conditions) || oldSelf.status.conditions.all(condition, \
         condition.type != 'BackupHealthy' || condition.status == 'True')))"
    ).message(
        "bootstrap cannot be removed while it has an effect; wait until the ensemble is ready and its backup is \
         healthy, and after a migration delete the old Services first"
    ),
    validation = Rule::new(
        "!has(self.spec.migration) || (has(self.spec.bootstrap) && has(self.spec.bootstrap.fromEnsemble))"
    ).message(
        "migration has no effect without bootstrap.fromEnsemble: remove it, or create a new ZkEnsemble with both"
    ),
    validation = Rule::new(
        "!has(self.spec.rebalance) || !has(self.spec.rebalance.listener) || (has(self.spec.listeners) && \
         self.spec.listeners.exists(listener, listener.name == self.spec.rebalance.listener))"
    ).message(
        "rebalance.listener must be the name of an entry of listeners: correct it, or remove it"
    ),
    validation = Rule::new("!has(self.spec.site) || !has(self.spec.stopped) || !self.spec.stopped").message(
        "stopped cannot be combined with site, because the other members may need these servers; remove it"
    ),
    validation = crate::source_range_rules::at_creation(),
    validation = crate::source_range_rules::at_update(),
    validation = crate::site_rules::odd_voters(),
    validation = crate::site_rules::not_removed(),
    validation = crate::site_rules::added_with_existing_ids(),
    validation = crate::site_rules::no_pending_bootstrap(),
    validation = crate::site_rules::observer_ids(),
    validation = crate::site_rules::shared_ca(),
    validation = crate::site_rules::same_certificate_source(),
    validation = crate::site_rules::one_certificate_source(),
    validation = crate::site_rules::policy_admits_sites(),
    validation = crate::site_rules::own_secret()
)]
#[serde(rename_all = "camelCase")]
pub struct ZkEnsembleSpec {
    /// Container image of the server. Defaults to the image configured in the operator.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    pub image: Option<String>,

    /// Suspends reconciliation of this ensemble. The operator still updates the status, but changes nothing else. The
    /// servers keep running.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub suspend: bool,

    /// Stops all servers and keeps their volumes, for example for the night. No alert fires for a stopped ensemble.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stopped: bool,

    /// The voting servers, which elect the leader and acknowledge writes.
    pub voters: Voters,

    /// Non-voting servers that serve the clients in their zone. Defaults to none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observers: Option<Observers>,

    /// TLS for client connections and between servers. Disabled by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tls: Option<Tls>,

    /// Credentials of SASL users and of the super user. Defaults to none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub auth: Option<Auth>,

    /// Customization of the Services for clients.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_service: Option<ClientService>,

    /// Additional client Services besides `NAME-client`. Defaults to none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8))]
    #[schemars(extend("x-kubernetes-list-type" = "map"))]
    #[schemars(extend("x-kubernetes-list-map-keys" = ["name"]))]
    pub listeners: Vec<Listener>,

    /// Evens out the client connections after restarts and scaling. `{}` enables it. Disabled by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rebalance: Option<Rebalance>,

    /// Rules for `ZkTenant` objects. By default, only the ensemble's namespace may have tenants.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenants: Option<Tenancy>,

    /// Retention policy for volumes that are no longer in use. By default, they are retained.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub volumes: Option<Volumes>,

    /// Continuous backup to object storage or a volume. Disabled by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup: Option<Backup>,

    /// Source of the ensemble's initial data. If unset, the ensemble starts empty. Has no effect if the volumes already
    /// contain data. Cannot be changed, but can be removed once the ensemble is ready.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bootstrap: Option<Bootstrap>,

    /// Controls the progress of the migration from `bootstrap.fromEnsemble`. By default, the new servers replicate the
    /// old ensemble without voting.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub migration: Option<Migration>,

    /// Makes this object one site of an ensemble that has members elsewhere. By default, it is the whole ensemble.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub site: Option<Site>,

    /// Restricts when servers may be restarted to apply a spec change. By default, restarts may happen at any time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub updates: Option<Updates>,

    /// Restricts network access to the servers with a NetworkPolicy. By default, access is not restricted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub network_policy: Option<NetworkAccess>,

    /// Enables ClickHouse Keeper's extensions to the client protocol, and Keeper's four-letter words. Other
    /// clients work as before. Disabled by default. A change triggers a rolling restart.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keeper_extensions: bool,

    /// Additional `zoo.cfg` settings, e.g. `maxClientCnxns: "200"`. A change triggers a rolling restart, with the
    /// leader last. These keys are applied without a restart: 4lw.commands.whitelist,
    /// DigestAuthenticationProvider.superDigest, clientTcpKeepAlive, fsync.warningthresholdms, maxClientCnxns,
    /// maxCnxns, nio.sessionlessCnxnTimeout and quorate.log.level.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "config_schema")]
    pub config: BTreeMap<String, String>,
}

/// The voting servers of an ensemble.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(
    validation = Rule::new("has(self.logStorage) == has(oldSelf.logStorage)").message(
        "voters.logStorage cannot be added or removed, because the log stays on its volume; set it back, or create a \
         new ZkEnsemble and move the data"
    )
)]
pub struct Voters {
    /// Number of voters: 1, 3, 5 or 7. Three voters tolerate one failure, five tolerate two, and seven tolerate three.
    /// Scaling adds or removes one voter at a time. The volumes of removed voters are retained unless
    /// `spec.volumes.whenScaled` is `Delete`. With `spec.site`, any number from 1 to 7 is allowed.
    #[serde(default = "default_replicas")]
    #[x_kube(
        validation = Rule::new("self in [1, 2, 3, 4, 5, 6, 7]").message(
            "voters.replicas must be 1, 3, 5 or 7, or from 1 to 7 with site; add observers for more capacity"
        )
    )]
    pub replicas: i32,

    /// Persistent volume for each voter's data.
    pub storage: Storage,

    /// Separate persistent volume for each voter's transaction log. Can only be set when the ensemble is created. By
    /// default, the log is stored on the `storage` volume.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log_storage: Option<Storage>,

    /// Compute resources of each voter.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resources: Option<Resources>,

    /// Policy for spreading voters across zones and nodes. `Preferred` spreads them as evenly as the cluster allows.
    /// `Required` leaves a voter pending if scheduling it would make the spread uneven.
    #[serde(default, skip_serializing_if = "Spread::is_default")]
    pub spread: Spread,

    /// Duration, e.g. `15m`, after which the operator starts a replacement for an unavailable voter. The replacement
    /// votes until the original returns, which restores fault tolerance after the loss of a node or zone. The volume of
    /// the unavailable voter is retained. If unset, voters are never replaced.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(
        length(min = 2, max = 16),
        regex(pattern = "^([0-9]+h)?([0-9]+m)?([0-9]+s)?$")
    )]
    #[x_kube(
        validation = Rule::new(
            "duration(self) >= duration('1m') && duration(self) <= duration('720h')"
        ).message(
            "voters.replaceUnavailableAfter must be from 1m to 720h, because a restart may take up to a \
             minute; write for example 15m"
        )
    )]
    pub replace_unavailable_after: Option<String>,

    /// Customization of the voter pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub template: Option<Template>,
}

/// Policy for spreading voters across zones and nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Spread {
    /// Spread the voters as evenly as the cluster allows.
    #[default]
    Preferred,
    /// Leave a voter pending if scheduling it would make the spread uneven.
    Required,
}

impl Spread {
    fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

/// Retention policy for volumes that are no longer in use.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Volumes {
    /// Whether to retain or delete the volumes when the `ZkEnsemble` is deleted. Deleting or scaling its StatefulSet
    /// never deletes a volume.
    #[serde(default)]
    pub when_deleted: Retention,
    /// Whether to retain or delete the volumes of voters that are removed by lowering `voters.replicas`.
    #[serde(default)]
    pub when_scaled: Retention,
    /// Whether to retain the volumes whose class differs from `storageClassName`, or to replace them. `Delete` replaces
    /// one at a time, while at least three voters are in sync. Defaults to `Retain`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub when_class_changed: Option<Retention>,
}

/// Retention policy for an unused volume.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Retention {
    /// Keep the volume until it is deleted manually.
    #[default]
    Retain,
    /// Delete the volume and its data.
    Delete,
}

impl Retention {
    /// The value for a StatefulSet's `persistentVolumeClaimRetentionPolicy`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Retain => "Retain",
            Self::Delete => "Delete",
        }
    }
}

/// A persistent volume for each voter. By default, it is retained when the ensemble is deleted.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Storage {
    /// Size of each voter's volume, e.g. `10Gi`. Can be increased if the StorageClass allows volume expansion; the
    /// volumes are then expanded one at a time. Volumes never shrink: a lower value only cancels an expansion.
    #[serde(deserialize_with = "quantities::text")]
    #[schemars(schema_with = "size_schema")]
    pub size: String,

    /// Name of the StorageClass of the volumes. Defaults to the cluster's default StorageClass. A change applies to new
    /// volumes, and to claims that cannot be bound. For the others, see `spec.volumes.whenClassChanged`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub storage_class_name: Option<String>,

    /// Labels that the operator adds to the PersistentVolumeClaims after they are created. Labels removed from this
    /// field stay on the claims. Keys under `kubernetes.io`, except `app.kubernetes.io`, are rejected.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "labels_schema")]
    pub labels: BTreeMap<String, String>,

    /// Annotations that the operator adds to the PersistentVolumeClaims after they are created. Annotations removed
    /// from this field stay on the claims. Keys under `kubernetes.io`, except `app.kubernetes.io`, are rejected because
    /// they control volume binding.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "annotations_schema")]
    pub annotations: BTreeMap<String, String>,
}

fn default_replicas() -> i32 {
    3
}

fn size_schema(_: &mut SchemaGenerator) -> Schema {
    quantities::schema(&[
        (
            "isQuantity(string(self))",
            "storage.size must be a quantity: write a number with a unit, such as 10Gi",
        ),
        (
            "!isQuantity(string(self)) || quantity(string(self)).compareTo(quantity('0')) > 0",
            "storage.size must be more than zero: write for example 10Gi",
        ),
    ])
}

#[cfg(test)]
mod tests;
