//! From a `ValidatedEnsemble` to the objects that run it. Pure: no clock, no cluster, no defaults
//! that the API server would have to fill in differently next time.

mod auth;
mod backup;
mod config_map;
mod containers;
mod files;
mod fingerprint;
mod known_settings;
mod labels;
mod network_policy;
pub(super) mod pdb;
mod properties;
mod servers;
mod services;
mod statefulset;
mod tls;
mod zones;

use std::collections::BTreeMap;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{ConfigMap, Service};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use quorate_crd::Retention;

pub(super) use backup::{BACKUP_CONTAINER, RESTORE_CONTAINER};
pub use config_map::{revision as settings_revision, server_line};
pub(super) use known_settings::KNOWN_SETTINGS_ANNOTATION;
pub use known_settings::KnownSettings;
pub(super) use labels::metadata;
pub use labels::{
    MANAGED_BY_SELECTOR, ensemble_selector, observer_selector, voter_labels, voter_pod_labels,
    voter_selector,
};
pub use servers::Servers;
pub(super) use statefulset::{CONFIG_ANNOTATION, SERVER_CONTAINER, SETTINGS_ANNOTATION};
pub(super) use tls::{SECURE_CLIENT, client_ports};
pub use zones::Zones;

use super::membership::Membership;
use super::observe::ServerSet;
use super::validate::ValidatedEnsemble;
use crate::quantity::Size;

/// Annotation of the StatefulSet with the fingerprint of the pod template that was asked for.
pub const TEMPLATE_ANNOTATION: &str = "quorate.dev/template-fingerprint";

/// Owner of the fields that the operator writes.
pub(crate) const FIELD_MANAGER: &str = "quorate-operator";

/// All objects of one ensemble.
#[derive(Clone, Debug)]
pub struct Resources {
    /// `zoo.cfg`.
    pub config: ConfigMap,
    /// The headless Service: a DNS name per pod, ready or not.
    pub peers: Service,
    /// The Service that clients connect to.
    pub client: Service,
    /// Keeps drains from taking two voters at once; absent for a single voter, which it would pin.
    pub disruption_budget: Option<PodDisruptionBudget>,
    /// Keeps others from the ports that are not for them, where that is wanted.
    pub network_policy: Option<NetworkPolicy>,
    /// The voters.
    pub voters: StatefulSet,
    /// Keeps drains from taking all observers at once.
    pub observer_budget: Option<PodDisruptionBudget>,
    /// The Services that clients of a zone connect to.
    pub zones: Vec<Service>,
    /// The Services of the listeners.
    pub listeners: Vec<Service>,
    /// The observers of each zone.
    pub observers: Vec<StatefulSet>,
    /// The server whose files are backed up, where that is wanted. It has no budget: one for a single pod would block
    /// drains for ever.
    pub backup: Option<StatefulSet>,
    /// The new servers in the Services of an ensemble that is migrated. They follow from the pods, not from the spec.
    pub old_services: Vec<EndpointSlice>,
}

/// What the StatefulSet of the voters says about their volumes.
#[derive(Clone, Debug, PartialEq)]
pub struct Claims {
    /// The size of those that it makes. It cannot be changed in a StatefulSet that is there.
    pub size: Quantity,
    /// The same for the separate log volumes.
    pub log_size: Option<Quantity>,
    /// What becomes of all of them when it is deleted.
    pub when_deleted: Retention,
}

impl Claims {
    /// As the spec has it.
    pub fn wanted(ensemble: &ValidatedEnsemble) -> Self {
        Self {
            size: ensemble.storage.size.quantity().clone(),
            log_size: (ensemble.log_storage.as_ref()).map(|log| log.size.quantity().clone()),
            when_deleted: ensemble.volumes.when_deleted,
        }
    }

    /// With the sizes of an existing StatefulSet, which are immutable.
    pub fn of_set(ensemble: &ValidatedEnsemble, set: Option<&ServerSet>) -> Self {
        let wanted = Self::wanted(ensemble);
        let quantity = |size: &Option<Size>| size.as_ref().map(|size| size.quantity().clone());
        Self {
            size: (set.and_then(|set| quantity(&set.claim_size))).unwrap_or(wanted.size),
            log_size: (set.and_then(|set| quantity(&set.log_claim_size))).or(wanted.log_size),
            when_deleted: wanted.when_deleted,
        }
    }
}

/// The settings in the templates of pods, by the name of their StatefulSet. Those that servers take while
/// they run change no template, so that the config hash stays when they change; see `plan/settings.rs`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConfigHashes {
    /// The config hashes themselves.
    pub config_hashes: BTreeMap<String, String>,
    /// With which settings there are pods.
    pub known: BTreeMap<String, KnownSettings>,
}

impl From<BTreeMap<String, String>> for ConfigHashes {
    fn from(config_hashes: BTreeMap<String, String>) -> Self {
        Self {
            config_hashes,
            ..Self::default()
        }
    }
}

impl ConfigHashes {
    /// That of these servers: where nothing else is known, the one of today.
    fn of(&self, ensemble: &ValidatedEnsemble, servers: Servers<'_>) -> String {
        let known = self.config_hashes.get(&servers.set_name(ensemble));
        known
            .cloned()
            .unwrap_or_else(|| servers.config_hash(ensemble, settings_revision(ensemble)))
    }
}

/// Builds every object of the ensemble: with these members, and `voter_replicas` pods of voters, whose
/// StatefulSet has these claims; the templates have these config hashes, and servers are given these zones.
pub fn build(
    ensemble: &ValidatedEnsemble,
    members: &Membership,
    voter_replicas: u8,
    claims: &Claims,
    config_hashes: &ConfigHashes,
    zones: &Zones,
) -> Resources {
    let known_of = |servers: Servers<'_>| {
        let known = config_hashes.known.get(&servers.set_name(ensemble));
        let known = known.cloned().unwrap_or_default();
        (config_hashes.of(ensemble, servers), known)
    };
    let set = |servers: Servers<'_>, voter_replicas| {
        let (config_hash, known) = known_of(servers);
        statefulset::set(
            ensemble,
            servers,
            (voter_replicas, claims),
            (&config_hash, known),
        )
    };
    Resources {
        config: config_map::config_map(ensemble, members, zones),
        peers: services::peers(ensemble),
        client: services::client(ensemble),
        disruption_budget: pdb::voters(ensemble, members),
        network_policy: network_policy::network_policy(ensemble),
        voters: set(Servers::Voters, voter_replicas),
        observer_budget: pdb::observers(ensemble),
        zones: ensemble
            .observers
            .groups
            .iter()
            .map(|group| services::zone(ensemble, &group.zone))
            .collect(),
        listeners: ensemble
            .listeners
            .iter()
            .map(|listener| services::listener(ensemble, listener))
            .collect(),
        observers: ensemble
            .observers
            .groups
            .iter()
            .map(|group| set(Servers::Observers(group), group.replicas))
            .collect(),
        old_services: Vec::new(),
        backup: ensemble.backup.as_ref().map(|_| {
            let (config_hash, known) = known_of(Servers::Backup);
            // Its data is a copy.
            let claims = Claims {
                when_deleted: Retention::Delete,
                ..Claims::wanted(ensemble)
            };
            statefulset::set(
                ensemble,
                Servers::Backup,
                (1, &claims),
                (&config_hash, known),
            )
        }),
    }
}

/// Returns the fingerprint of an object.
pub(super) fn fingerprint_of(object: &impl serde::Serialize) -> String {
    fingerprint::of_json(object)
}

/// Returns the fingerprint of the pod template that `ensemble` asks for, for these servers.
pub fn template_fingerprint(
    ensemble: &ValidatedEnsemble,
    servers: Servers<'_>,
    config_hashes: &ConfigHashes,
) -> String {
    let config_hash = config_hashes.of(ensemble, servers);
    fingerprint::of_json(&statefulset::pod_template(ensemble, servers, &config_hash))
}

/// The chart's default images are named after `quorate.dev`. This project does not control that host, so such an image
/// must be on the node already.
fn pull_policy(image: &str) -> &'static str {
    match image.starts_with("quorate.dev/") {
        true => "Never",
        false => "IfNotPresent",
    }
}

#[cfg(test)]
mod tests;
