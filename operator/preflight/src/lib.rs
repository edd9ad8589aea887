//! Inspects a ZooKeeper installation in a StatefulSet before a migration: its settings, storage, owner, Services and network
//! policies. `kubectl quorate migrate plan` prints the results, and the operator blocks the switch by them.
//!
//! This crate does no IO. It reads no Secrets, and reports only the values of a fixed list of settings, because the
//! author of a `ZkEnsemble` sees them in its status.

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

pub use self::owner::Owner;
pub use self::services::{selects, services_of, with_labels_of};
pub use self::settings::Settings;
pub use self::storage::Location;

/// The port on which a leader accepts its followers.
const QUORUM_PORT: i32 = 2888;

/// The ports between servers.
const PEER_PORTS: [i32; 2] = [QUORUM_PORT, 3888];

/// The most ConfigMaps of a pod that are read.
const CONFIG_MAPS_MAX: usize = 8;

/// The objects of a running installation.
#[derive(Clone, Debug, Default)]
pub struct Installation {
    /// The StatefulSet of the servers.
    pub set: StatefulSet,
    /// The ConfigMaps that [`config_map_names`] lists.
    pub config_maps: Vec<ConfigMap>,
    /// All NetworkPolicies of the namespace.
    pub policies: Vec<NetworkPolicy>,
    /// The Services that [`services_of`] finds.
    pub services: Vec<Service>,
    /// A server's answer to `conf`.
    pub conf: Option<String>,
}

/// The `ZkEnsemble` that is to replace the installation.
#[derive(Clone, Copy, Debug)]
pub struct Target<'a> {
    /// The labels of its pods.
    pub labels: &'a BTreeMap<String, String>,
    /// Its `spec.config`.
    pub config: &'a BTreeMap<String, String>,
}

/// A reason not to begin the switch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Blocker {
    /// The cause and the remedy.
    pub text: String,
    /// The entry of `spec.migration.acceptRisks` that overrides this blocker, if any does.
    pub risk: Option<Risk>,
}

impl std::fmt::Display for Blocker {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.text)?;
        self.risk
            .map_or(Ok(()), |risk| write!(f, ", or {}", risk.acceptance()))
    }
}

fn pod_spec(set: &StatefulSet) -> Option<&PodSpec> {
    set.spec.as_ref()?.template.spec.as_ref()
}

/// The container that runs ZooKeeper. Sidecars may come before it.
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

/// The ConfigMaps from which the servers get files or environment variables.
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
    /// The reasons not to begin the switch to `target`.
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
