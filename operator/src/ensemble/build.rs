//! Builds the desired Kubernetes objects from a `ValidatedEnsemble`. The functions are pure and deterministic: they
//! read neither the clock nor the cluster, and rely on no API server default that could change between calls.

mod auth;
mod backup;
mod config_map;
mod containers;
mod exports;
mod files;
mod fingerprint;
mod known_settings;
mod labels;
mod network_policy;
pub(super) mod pdb;
mod peer_tls;
mod pins;
mod properties;
mod references;
mod servers;
mod services;
mod statefulset;
mod tls;
mod volumes;
mod zones;

use std::collections::BTreeMap;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{ConfigMap, PodTemplateSpec, Service};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use kube::api::DynamicObject;

pub(super) use auth::check_passwords;
pub use config_map::FileSettings;
pub(super) use config_map::{CONF_VOLUME, lists_members, peer_tls_of_revision};
pub use config_map::{revision as settings_revision, server_line};
pub(super) use exports::export_resource;
pub(super) use known_settings::KNOWN_SETTINGS_ANNOTATION;
pub use known_settings::KnownSettings;
pub(super) use labels::metadata;
pub use labels::{
    ADDRESS_LABELS, MANAGED_BY_SELECTOR, ensemble_selector, managed_voter_selector,
    observer_selector, servers_selector, voter_labels, voter_pod_labels,
};
pub(super) use peer_tls::{bundle_key, file_key, mounted_trust};
pub use pins::{Pins, StoredTemplate, Trial};
pub(super) use references::references;
pub use references::{Reference, ReferenceKind};
pub use servers::ServerGroup;
pub(super) use services::{ConnectStrings, connect_map};
pub(super) use statefulset::{CONFIG_ANNOTATION, ConfigFile, SETTINGS_ANNOTATION, config_hash_of};
pub(super) use tls::{SECURE_CLIENT, client_ports};
pub(super) use volumes::DATA_DIR;
pub use zones::Zones;

use super::membership::Membership;
use super::validate::ValidatedEnsemble;
use crate::quantity::Size;

/// StatefulSet annotation with the fingerprint of the pod template as the operator built it.
pub const TEMPLATE_ANNOTATION: &str = "quorate.dev/template-fingerprint";

/// StatefulSet annotation with the image of that template. An admission webhook may rewrite the one in the template.
pub const IMAGE_ANNOTATION: &str = "quorate.dev/image";

/// The operator's field manager name for server-side apply.
pub(crate) const FIELD_MANAGER: &str = "quorate-operator";

/// The desired Kubernetes objects of one ensemble.
#[derive(Clone, Debug)]
pub struct DesiredObjects {
    /// The ConfigMap that holds `zoo.cfg`.
    pub config: ConfigMap,
    /// The headless Service that gives each pod a DNS name, whether or not it is ready.
    pub peers: Service,
    /// One Service per pod, if `site.podServices` is set.
    pub pod_services: Vec<Service>,
    /// The exports of a site's Services to other clusters.
    pub exports: Vec<DynamicObject>,
    /// The Service that routes to the voters.
    pub client: Service,
    /// The Services of the connect string.
    pub addresses: Vec<Service>,
    /// The ConfigMap with the connect strings. It depends on the observed Services, so `build` leaves it unset.
    pub connect: Option<ConfigMap>,
    /// Prevents drains from evicting two voters at once. `None` for a single voter, where it would block drains
    /// forever.
    pub disruption_budget: Option<PodDisruptionBudget>,
    /// Restricts ingress to the servers' ports; `None` unless `spec.networkPolicy` is enabled.
    pub network_policy: Option<NetworkPolicy>,
    /// The StatefulSet of the voters.
    pub voters: StatefulSet,
    /// Prevents drains from evicting all observers at once.
    pub observer_budget: Option<PodDisruptionBudget>,
    /// One client Service per zone, routing to that zone's observers.
    pub zones: Vec<Service>,
    /// One Service per entry of `spec.listeners`.
    pub listeners: Vec<Service>,
    /// One StatefulSet of observers per zone.
    pub observers: Vec<StatefulSet>,
    /// The StatefulSet of the backup observer, if backups are enabled. It has no PodDisruptionBudget, because a budget
    /// for a single pod would block drains forever.
    pub backup: Option<StatefulSet>,
    /// EndpointSlices that add the new servers to the Services of the old ensemble that is migrated from. They depend
    /// on the observed pods, so `build` leaves this empty.
    pub old_services: Vec<EndpointSlice>,
}

/// The volume sizes and classes that go into a StatefulSet.
#[derive(Clone, Debug, PartialEq)]
pub struct ClaimSettings {
    /// Size in the claim template of the data volume. Immutable once the StatefulSet exists.
    pub size: Quantity,
    /// Size in the claim template of the separate transaction log volume, if there is one.
    pub log_size: Option<Quantity>,
    /// The StorageClass of each volume that names one, by the name of the volume.
    pub classes: BTreeMap<String, String>,
}

impl ClaimSettings {
    /// Raises the sizes to those of `floor`, and takes its classes.
    fn at_least(self, floor: &Self) -> Self {
        let larger = |own, floor| std::cmp::max_by_key(floor, own, Size::parse);
        Self {
            size: larger(self.size, floor.size.clone()),
            log_size: self
                .log_size
                .map(|own| larger(own, floor.log_size.clone().unwrap_or_default())),
            classes: floor.classes.clone(),
        }
    }

    /// Takes the volume sizes and classes from the spec.
    pub fn from_spec(ensemble: &ValidatedEnsemble) -> Self {
        Self {
            size: ensemble.storage.size.quantity().clone(),
            log_size: (ensemble.log_storage.as_ref()).map(|log| log.size.quantity().clone()),
            classes: ensemble.claim_classes(),
        }
    }
}

/// The config hash of each StatefulSet's pod template: a hash of the runtime-reloadable settings as they were when the
/// template was created. It stays pinned while servers reload changed settings, so that no pod restarts; see
/// `plan/settings.rs`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConfigHashes {
    /// The hash of the runtime-reloadable settings that each pod template keeps, by StatefulSet name.
    pub config_hashes: BTreeMap<String, String>,
    /// A hash of each restart-only setting in the templates of running pods, by StatefulSet name. Used to name the
    /// settings that cause a restart.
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
    /// Returns the hash of the runtime-reloadable settings for this group's pod template: the one pinned for its
    /// StatefulSet, or else that of the current settings.
    pub(crate) fn for_group(
        &self,
        ensemble: &ValidatedEnsemble,
        servers: ServerGroup<'_>,
    ) -> String {
        let known = self.config_hashes.get(&servers.set_name(ensemble));
        known
            .cloned()
            .unwrap_or_else(|| servers.config_hash(ensemble, config_map::runtime_hash(ensemble)))
    }
}

/// Builds all desired objects of the ensemble. `members` and `zones` go into `zoo.cfg`, `voter_replicas` and `claims`
/// into the voters' StatefulSet, and `config_hashes` into the pod templates.
pub fn build(
    ensemble: &ValidatedEnsemble,
    members: &Membership,
    voter_replicas: u8,
    claims: &ClaimSettings,
    config_hashes: &ConfigHashes,
    zones: &Zones,
) -> DesiredObjects {
    let known_of = |servers: ServerGroup<'_>| {
        let known = config_hashes.known.get(&servers.set_name(ensemble));
        let known = known.cloned().unwrap_or_default();
        (config_hashes.for_group(ensemble, servers), known)
    };
    let set = |servers: ServerGroup<'_>, voter_replicas| {
        let (config_hash, known) = known_of(servers);
        statefulset::stateful_set(
            ensemble,
            servers,
            (voter_replicas, claims),
            (&config_hash, known),
        )
    };
    DesiredObjects {
        config: config_map::config_map(ensemble, members, zones),
        peers: services::peers(ensemble),
        pod_services: services::of_pods(ensemble, ensemble.first_ids(voter_replicas)),
        exports: exports::exports(ensemble, ensemble.first_ids(voter_replicas)),
        client: services::client(ensemble),
        addresses: services::addresses(ensemble),
        connect: None,
        disruption_budget: pdb::voters(ensemble, members),
        network_policy: network_policy::network_policy(ensemble),
        voters: set(ServerGroup::Voters, voter_replicas),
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
            .map(|group| set(ServerGroup::Observers(group), group.replicas))
            .collect(),
        old_services: Vec::new(),
        backup: ensemble.backup.as_ref().map(|_| {
            let (config_hash, known) = known_of(ServerGroup::Backup);
            let claims = ClaimSettings::from_spec(ensemble).at_least(claims);
            statefulset::stateful_set(
                ensemble,
                ServerGroup::Backup,
                (1, &claims),
                (&config_hash, known),
            )
        }),
    }
}

/// Returns a stable hash of the object's JSON serialization.
pub(super) fn fingerprint_of(object: &impl serde::Serialize) -> String {
    fingerprint::of_json(object)
}

/// Returns the fingerprint of the desired pod template of a server group.
pub fn template_fingerprint(
    ensemble: &ValidatedEnsemble,
    servers: ServerGroup<'_>,
    config_hashes: &ConfigHashes,
) -> String {
    let config_hash = config_hashes.for_group(ensemble, servers);
    fingerprint::of_json(&statefulset::pod_template(ensemble, servers, &config_hash))
}

/// Returns the desired pod templates of the voters and of the first observer zone, which stands for all zones.
pub(super) fn serving_templates(ensemble: &ValidatedEnsemble) -> Vec<PodTemplateSpec> {
    let observers = ensemble
        .observers
        .groups
        .first()
        .map(ServerGroup::Observers);
    let template = |servers| {
        let config_hash = ConfigHashes::default().for_group(ensemble, servers);
        statefulset::pod_template(ensemble, servers, &config_hash)
    };
    [ServerGroup::Voters]
        .into_iter()
        .chain(observers)
        .map(template)
        .collect()
}

/// Returns the `imagePullPolicy` for `image`. The chart's default images are named `quorate.dev/...`, a host that this
/// project does not control, so they are never pulled and must already be on the node.
fn pull_policy(image: &str) -> &'static str {
    match image.starts_with("quorate.dev/") {
        true => "Never",
        false => "IfNotPresent",
    }
}

#[cfg(test)]
mod tests;
