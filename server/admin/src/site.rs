//! The admin API with which an operator sees and coordinates with the members outside its site.
//!
//! An operator talks only to its own servers. They query the other members, and read and write the [`Registry`].

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::Role;
use crate::status::StatusPage;

/// `POST` with a [`SurveyRequest`] returns a [`Survey`].
pub const SURVEY_PATH: &str = "/v1/site/survey";

/// `POST` with a [`RegistryWrite`] replaces the registry, or answers 409 if its version has changed.
pub const REGISTRY_PATH: &str = "/v1/site/registry";

/// The route with which a person confirms that no other site was promoted.
pub const NO_PROMOTION_PATH: &str = "/v1/site/no-promotion";

/// The znode that holds the [`Registry`] as JSON.
pub const REGISTRY_NODE: &str = "/zookeeper/sites";

/// The state that the sites of an ensemble share. It is changed only by compare-and-set.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Registry {
    /// Identifies the ensemble to servers whose history has no final lineage, such as those that are loading their data. Set
    /// when the registry is created, and never changed.
    pub lineage: String,
    /// The sites by name. Each operator writes only the record of its own site.
    #[serde(default)]
    pub sites: BTreeMap<String, SiteRecord>,
    /// The most recent disruptive step of any site. Evidence from the servers shows whether it is still in progress.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lease: Option<Lease>,
    /// The sites that were removed, oldest first, and at most [`Tombstone::COUNT_MAX`]. An entry stays if its site returns.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub removed: Vec<Tombstone>,
}

/// The record of a site's removal. A forced recovery among its servers, from data without this record, has no authority.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Tombstone {
    /// Name of the site.
    pub site: String,
    /// The ids of the site's servers that could vote.
    pub servers: Vec<u8>,
    /// The version of the registry that the removal replaced, which distinguishes two removals of one name.
    pub version: i32,
}

impl Tombstone {
    /// Maximum number of tombstones in a registry.
    pub const COUNT_MAX: usize = 64;
}

/// A site's description of itself.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SiteRecord {
    /// The first id of the site's range of server ids.
    pub first_id: u8,
    /// The advertised host of each server that can vote, by id.
    pub servers: BTreeMap<u8, String>,
    /// The other ids that the site uses, for observers and the backup server.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub other_ids: Vec<u8>,
    /// Whether the site's servers are meant to vote.
    pub votes: bool,
    /// Whether the leader should run in this site.
    #[serde(default)]
    pub prefer_leader: bool,
    /// The number of phases of TLS between servers that all of the site's servers have completed: 1 if they accept TLS,
    /// and 2 if they also connect with it. A site that turns TLS off lowers it once no server is in a later phase.
    #[serde(default)]
    pub peer_tls_phases: u8,
    /// The CAs of TLS between servers. `None` without TLS, and after a write by a server or an operator of 0.4.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peer_cas: Option<PeerCas>,
    /// Always true: the site's servers take their client port from `zoo.cfg`. Without it, an operator of the previous
    /// release in another site would add client addresses to the member lines.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_client_port: bool,
}

/// The progress of a site in changing the CA of TLS between servers. Operators choose the ids of the CAs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PeerCas {
    /// The CAs that all of the site's servers trust.
    pub trusted: BTreeSet<String>,
    /// The CAs whose certificates the site's servers present, or are meant to.
    pub needed: BTreeSet<String>,
}

/// The right to take one disruptive step. It has no timeout.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Lease {
    /// Name of the site that takes the step.
    pub site: String,
    /// The step, which determines when the lease ends.
    pub step: LeasedStep,
}

/// A disruptive step, with the state that its completion changes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(
    tag = "type",
    rename_all = "camelCase",
    rename_all_fields = "camelCase"
)]
pub enum LeasedStep {
    /// The restart of a voter. It is complete when another process is in sync under this id, or the id has no vote.
    Restart {
        /// Id of the voter.
        server_id: u8,
        /// Instance id of the process to stop.
        instance_id: String,
    },
    /// A reconfiguration. It is complete when a later config is committed.
    Reconfig {
        /// The config version on which the reconfiguration is conditional, in hexadecimal.
        from_version: String,
    },
    /// A leadership transfer. It is complete when a leader serves in a later epoch.
    Transfer {
        /// The epoch of the leader that hands over.
        epoch: u32,
    },
}

/// A [`Registry`] with the version of its znode.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct VersionedRegistry {
    /// Data version of the znode.
    pub version: i32,
    /// Content of the znode.
    pub registry: Registry,
}

/// Body of `POST` [`REGISTRY_PATH`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct RegistryWrite {
    /// The version that the znode must have; `None` if it must not exist.
    pub from_version: Option<i32>,
    /// The new content.
    pub registry: Registry,
}

/// Body of `POST` [`SURVEY_PATH`].
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct SurveyRequest {
    /// Whether to also test the peer ports between this server and each other server, in both directions.
    #[serde(default)]
    pub check_reachability: bool,
}

/// One server's view of all servers that its config, its registry and its seeds name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Survey {
    /// The registry in this server's tree, read before the other servers were queried; `None` if it does not exist.
    pub registry: Option<VersionedRegistry>,
    /// The other servers by id, including those of this site.
    pub servers: BTreeMap<u8, SurveyedServer>,
    /// Problems that concern no known server, such as a seed that does not answer. Each names the cause and the remedy.
    #[serde(default)]
    pub problems: Vec<String>,
}

/// The result of querying one server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SurveyedServer {
    /// The host that was queried.
    pub host: String,
    /// The server's answer.
    pub answer: Answer,
    /// The connections between the two servers that failed, each with its direction, address and port. `None` if
    /// reachability was not tested.
    pub unreachable: Option<Vec<String>>,
}

/// The state that a server reported about itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Answer {
    /// A server of a site, whose answer is authenticated by the sites' shared secret.
    Site(Box<StatusPage<u8>>),
    /// Any other server, which answered four-letter words on its client port.
    External(ExternalStatus),
    /// The server gave no usable answer, for this reason, which names the address and port.
    Silent(String),
}

/// The answers of a server to `srvr` and `conf`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ExternalStatus {
    /// The server's version, such as `3.9.4`; `None` while it does not serve.
    pub version: Option<String>,
    /// The server's role; `None` while it does not serve.
    pub mode: Option<Role>,
    /// The last applied zxid; `None` while the server does not serve.
    pub zxid: Option<u64>,
    /// Version of the config that is active in the server, in hexadecimal; `None` if it does not answer `conf`.
    pub config_version: Option<String>,
    /// The `server.N=...` lines of that config.
    #[serde(default)]
    pub members: Vec<String>,
}
