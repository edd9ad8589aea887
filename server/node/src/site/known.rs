//! The registry's id and the registered servers, with a copy in the file `quorate.site` of the data directory.
//!
//! The registry in the tree is the source. The copy serves a server that is still loading its tree, has not received
//! one yet, or has found it damaged.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;

use quorate_admin::site::{Registry, Tombstone};
use quorate_settings::{check_host, read_at_most, replace};
use serde::{Deserialize, Serialize};
use tracing::warn;
use zk_core::site::{RegistryView, Rejoined, Removal};
use zk_wire::Sid;

const FILE: &str = "quorate.site";

/// Maximum size of the file in bytes, enough for 256 servers with the longest names.
const FILE_LEN_MAX: u64 = 1 << 20;

/// The part of the registry that fencing needs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct KnownServers {
    /// The field `lineage` of the registry; `None` if this server has never seen a registry.
    pub(super) lineage: Option<String>,
    pub(super) servers: Vec<RegisteredServer>,
    #[serde(default)]
    pub(super) removed: Vec<Tombstone>,
    /// Not from the registry, but from this server's own contacts.
    #[serde(default, with = "RejoinedText")]
    pub(super) rejoined: Rejoined,
}

/// The stored form of [`Rejoined`].
#[derive(Serialize, Deserialize)]
#[serde(remote = "Rejoined")]
struct RejoinedText {
    fork: Option<u64>,
    servers: BTreeSet<u8>,
}

/// A server that a site has entered in the registry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct RegisteredServer {
    pub(super) site: String,
    pub(super) id: u8,
    pub(super) host: String,
}

/// Converts a registry's id and tombstones for the core.
pub(super) fn registry_view(id: Option<String>, removed: &[Tombstone]) -> RegistryView {
    let removals = removed
        .iter()
        .take(Tombstone::COUNT_MAX)
        .map(|tombstone| Removal {
            version: tombstone.version,
            servers: (tombstone.servers.iter().take(KnownServers::SERVERS_MAX))
                .map(|id| Sid((*id).into()))
                .collect(),
        });
    RegistryView {
        id,
        removals: removals.collect(),
    }
}

impl KnownServers {
    /// Maximum number of servers that are kept: one for each id.
    const SERVERS_MAX: usize = 256;

    pub(super) fn set_registry(&mut self, registry: &Registry) {
        let servers = registry.sites.iter().flat_map(|(site, record)| {
            record.servers.iter().map(|(id, host)| RegisteredServer {
                site: site.clone(),
                id: *id,
                host: host.clone(),
            })
        });
        let servers = servers.filter(|server| check_host(&server.host).is_ok());
        self.lineage = Some(registry.lineage.clone());
        self.servers = servers.take(Self::SERVERS_MAX).collect();
        self.removed = (registry.removed.iter().take(Tombstone::COUNT_MAX).cloned()).collect();
    }

    /// Returns the ids of each site's servers.
    pub(super) fn sites(&self) -> Vec<Vec<Sid>> {
        let mut sites: BTreeMap<&str, Vec<Sid>> = BTreeMap::new();
        for server in &self.servers {
            sites
                .entry(&server.site)
                .or_default()
                .push(Sid(server.id.into()));
        }
        sites.into_values().collect()
    }

    /// Reads the file. A missing or damaged file yields no servers, and is rewritten from the registry.
    pub(super) fn load(data_dir: &Path) -> Self {
        let path = data_dir.join(FILE);
        let raw = read_at_most(&path, FILE_LEN_MAX);
        match raw.and_then(|raw| Ok(serde_json::from_slice(&raw)?)) {
            Ok(known) => known,
            Err(e) if e.kind() == io::ErrorKind::NotFound => Self::default(),
            Err(e) => {
                warn!(
                    "{}: {e}; using only the registry and the seeds",
                    path.display()
                );
                Self::default()
            }
        }
    }

    /// Durably replaces the file.
    pub(super) fn save(&self, data_dir: &Path) -> io::Result<()> {
        replace(&data_dir.join(FILE), &serde_json::to_string(self)?)
    }
}
