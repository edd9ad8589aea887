//! Preflight checks for migrating a ZooKeeper StatefulSet to Quorate. They inspect its settings, storage, owners,
//! Services and NetworkPolicies. `kubectl quorate migrate plan` prints the results, and the operator does not start the
//! switchover while a blocker remains.
//!
//! This crate does no IO. It reads no Secrets and reports only the values of a fixed list of settings, because the
//! author of a `ZkEnsemble` can read them in its status.

mod blocker;
mod network;
mod owner;
mod services;
mod settings;
mod sources;
mod storage;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{ConfigMap, Container, PodSpec, Service};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use kube::ResourceExt;
use quorate_crd::Risk;

pub use self::blocker::{Blocker, RecordedBlocker};
pub use self::network::NAMESPACE_LABEL;
pub use self::owner::Owner;
pub use self::services::{selects, services_of, with_labels_of};
pub use self::settings::Settings;
pub use self::storage::Location;

/// The port on which a leader accepts its followers.
const QUORUM_PORT: i32 = 2888;

/// The ports for server-to-server traffic: quorum and leader election.
pub const PEER_PORTS: [i32; 2] = [QUORUM_PORT, 3888];

/// Maximum number of ConfigMap references that are followed from the old pod template.
const CONFIG_MAPS_MAX: usize = 8;

/// The Kubernetes objects of the ZooKeeper installation that is to be migrated.
#[derive(Clone, Debug, Default)]
pub struct Installation {
    /// The StatefulSet that runs the old ZooKeeper servers.
    pub set: StatefulSet,
    /// The ConfigMaps that the old servers use, as listed by [`config_map_names`].
    pub config_maps: Vec<ConfigMap>,
    /// All NetworkPolicies of the namespace.
    pub policies: Vec<NetworkPolicy>,
    /// The Services that select the old pods, as found by [`services_of`].
    pub services: Vec<Service>,
    /// The response of one old server to the four-letter word `conf`, if available.
    pub conf: Option<String>,
}

/// The `ZkEnsemble` that will replace the old installation.
#[derive(Clone, Copy, Debug)]
pub struct Target<'a> {
    /// The labels of the new ensemble's pods.
    pub labels: &'a BTreeMap<String, String>,
    /// The new ensemble's `spec.config`.
    pub config: &'a BTreeMap<String, String>,
}

fn pod_spec(set: &StatefulSet) -> Option<&PodSpec> {
    set.spec.as_ref()?.template.spec.as_ref()
}

/// Finds the container that runs ZooKeeper among possible sidecars: by quorum port, then by name, else the first one.
pub fn server_container(set: &StatefulSet) -> Option<&Container> {
    let containers = &pod_spec(set)?.containers;
    let has_quorum_port = |container: &&Container| {
        let mut ports = container.ports.iter().flatten();
        ports.any(|port| port.container_port == QUORUM_PORT)
    };
    let by_name = || containers.iter().find(|c| c.name.contains("zookeeper"));
    let by_port = containers.iter().find(has_quorum_port);
    by_port.or_else(by_name).or(containers.first())
}

/// Returns the names of the ConfigMaps that the ZooKeeper container mounts or reads environment variables from.
pub fn config_map_names(set: &StatefulSet) -> BTreeSet<String> {
    let names = server_container(set).into_iter().flat_map(|container| {
        let values = container.env.iter().flatten();
        let values = values.filter_map(|v| v.value_from.as_ref()?.config_map_key_ref.as_ref());
        let imported = container.env_from.iter().flatten();
        let imported = imported.filter_map(|source| source.config_map_ref.as_ref());
        let values = values.map(|source| source.name.as_str());
        let imported = imported.map(|source| source.name.as_str());
        values.chain(imported).chain(sources::mounted(set))
    });
    names.take(CONFIG_MAPS_MAX).map(str::to_owned).collect()
}

impl Installation {
    /// Returns the problems that prevent a switchover from this installation to `target`.
    pub fn blockers(&self, target: Target<'_>) -> Vec<Blocker> {
        let (name, settings) = (self.set.name_any(), self.settings());
        let mut blockers = Vec::new();
        let mut add = |text: String, risk: Option<Risk>| blockers.push(Blocker { text, risk });
        if self.data(&settings) == Location::Ephemeral {
            add(
                format!(
                    "the servers of {name} have no persistent volumes, so a stopped one loses its data, and on the way \
                     back its start script may change the members; give them volumes"
                ),
                Some(Risk::EphemeralStorage),
            );
        }
        if settings.has_groups() {
            add(
                format!(
                    "the servers of {name} have groups or weights, so they count quorums differently; remove the \
                     group. and weight. lines and restart the servers, the one with the highest weight first, or \
                     migrate with a pause"
                ),
                None,
            );
        }
        if let Some(policy) = self.blocking_policy(target.labels) {
            add(
                format!(
                    "NetworkPolicy {policy} separates the old pods from the new ones on the ports 2888 and 3888; apply \
                     the NetworkPolicy that kubectl quorate migrate plan {name} prints"
                ),
                None,
            );
        }
        for text in settings.differences(target.config) {
            add(text, Some(Risk::DifferentSettings));
        }
        blockers.extend(self.unready_endpoints());
        blockers
    }
}
