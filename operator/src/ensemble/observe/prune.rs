//! Finds the objects that an ensemble owns but its spec no longer needs.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use quorate_crd::Retention;

use super::is_owned;
use super::pods::ServerPod;
use super::sets::ServerSet;
use super::volumes::ServerVolume;
use crate::ensemble::build::pdb;
use crate::ensemble::validate::ValidatedEnsemble;
use crate::ensemble::validate::volumes::VolumeSpec;

/// An obsolete object that the operator should delete.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Prunable {
    /// Kubernetes kind of the object.
    pub kind: PrunableKind,
    /// Name of the object.
    pub name: String,
    /// The object's UID, used as the precondition when deleting it.
    pub uid: String,
}

/// The kinds of objects that can become obsolete during an ensemble's lifetime.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PrunableKind {
    /// The StatefulSet of a zone's observers or of the backup server.
    StatefulSet,
    /// The client Service of a zone, or the Service of a listener or of a pod.
    Service,
    /// The export of a site's Service to other clusters.
    ServiceExport,
    /// The disruption budget of the voters or of the observers.
    PodDisruptionBudget,
    /// The NetworkPolicy that covers all servers.
    NetworkPolicy,
    /// An EndpointSlice that the operator created for a Service of a migration's old ensemble.
    EndpointSlice,
}

impl Prunable {
    /// Returns the object as prunable, unless its name is in `wanted` or it is already being deleted.
    pub(super) fn unless_wanted(
        kind: PrunableKind,
        metadata: &ObjectMeta,
        wanted: &[String],
    ) -> Option<Self> {
        let (name, uid) = (metadata.name.clone()?, metadata.uid.clone()?);
        let goes = metadata.deletion_timestamp.is_none() && !wanted.contains(&name);
        goes.then_some(Self { kind, name, uid })
    }
}

/// Returns the ids in the voters' StatefulSet whose pod Services must stay. A server that is being removed may still
/// vote, so its Service outlasts its pod.
pub(super) fn needed_voter_ids(
    ensemble: &ValidatedEnsemble,
    set: Option<&ServerSet>,
    pods: &BTreeMap<u8, ServerPod>,
) -> BTreeSet<u8> {
    let replicas = set.map_or(0, |set| set.replicas).max(ensemble.replicas);
    let mut ids = ensemble.first_ids(replicas);
    ids.extend(pods.keys());
    ids
}

/// Lists the owned objects that are obsolete: those of removed observer zones, listeners, backups or pods, a disruption
/// budget that would block the eviction of a single voter, and a disabled NetworkPolicy.
pub(super) fn to_prune(
    ensemble: &ValidatedEnsemble,
    voter_ids: &BTreeSet<u8>,
    sets: &[StatefulSet],
    services: &[Service],
    budgets: &[PodDisruptionBudget],
    policies: &[NetworkPolicy],
) -> Vec<Prunable> {
    let groups = ensemble.observers.groups.iter();
    let zones: Vec<String> = groups
        .map(|group| ensemble.observer_set_name(&group.zone))
        .collect();
    let to_go = |kind, metadata: &ObjectMeta, wanted: &[String]| {
        Prunable::unless_wanted(kind, metadata, wanted).filter(|_| is_owned(metadata, ensemble))
    };
    let mut wanted = zones;
    wanted.push(ensemble.voter_set_name());
    wanted.extend(ensemble.backup.iter().map(|_| ensemble.backup_set_name()));
    let mut services_wanted = ensemble.service_names();
    services_wanted.extend(ensemble.pod_service_names(voter_ids.iter().copied()));

    let mut budgets_wanted = Vec::new();
    if pdb::voters_need_budget(ensemble, ensemble.recorded_voter_count()) {
        budgets_wanted.push(ensemble.voter_set_name());
    }
    if !ensemble.observers.groups.is_empty() {
        budgets_wanted.push(ensemble.observer_budget_name());
    }
    let sets = sets
        .iter()
        .filter_map(|set| to_go(PrunableKind::StatefulSet, &set.metadata, &wanted));
    let services = services
        .iter()
        .filter_map(|service| to_go(PrunableKind::Service, &service.metadata, &services_wanted));
    let budgets = budgets.iter().filter_map(|budget| {
        to_go(
            PrunableKind::PodDisruptionBudget,
            &budget.metadata,
            &budgets_wanted,
        )
    });
    let policy_wanted: Vec<String> = ensemble
        .network
        .iter()
        .map(|_| ensemble.network_policy_name())
        .collect();
    let policies = policies.iter().filter_map(|policy| {
        to_go(
            PrunableKind::NetworkPolicy,
            &policy.metadata,
            &policy_wanted,
        )
    });
    sets.chain(services)
        .chain(budgets)
        .chain(policies)
        .collect()
}

/// Returns the backup pod's StatefulSet if it must be recreated, because its claim templates are immutable. That deletes
/// its `volumes`, and a new volume leaves a gap in the backup. So a bound one is replaced only for a requested change of
/// class, and otherwise expanded.
pub(super) fn replaced_backup_set(
    ensemble: &ValidatedEnsemble,
    of_voters: Option<&ServerSet>,
    of_backup: Option<&ServerSet>,
    volumes: &BTreeMap<&'static str, ServerVolume>,
) -> Option<Prunable> {
    let (of_voters, set) = of_voters.zip(of_backup.filter(|set| !set.terminating))?;
    ensemble.backup.as_ref()?;
    let has_other_class = set.claim_classes != of_voters.claim_classes;
    let has_other_size = ensemble.volume_specs().any(|spec| {
        let wanted = of_voters.size_of(spec.name).max(Some(&spec.size));
        set.size_of(spec.name)
            .is_some_and(|size| Some(size) != wanted)
    });
    let is_bound =
        |spec: &VolumeSpec| (volumes.get(spec.name)).is_some_and(|volume| !volume.is_blank);
    let is_replaced = match ensemble.volume_specs().all(is_bound) {
        true => has_other_class && ensemble.volumes.when_class_changed == Some(Retention::Delete),
        false => has_other_class || has_other_size,
    };
    is_replaced.then(|| Prunable {
        kind: PrunableKind::StatefulSet,
        name: ensemble.backup_set_name(),
        uid: set.identity.uid.clone(),
    })
}

#[cfg(test)]
mod tests {
    use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
    use serde_json::json;

    use super::*;
    use crate::ensemble::build::{ClaimSettings, ConfigHashes, Zones, build};
    use crate::ensemble::validate::observers::ObserverSpec;
    use crate::fixtures::sites::valid_new_site;
    use crate::fixtures::{healthy, valid, valid_with_backup, valid_with_observers, volume};
    use crate::quantity::Size;

    #[test]
    fn objects_of_removed_zones_are_pruned_but_never_the_voter_stateful_set() {
        let ensemble = valid_with_observers(3);
        let named = |name: &str, ours: bool| ObjectMeta {
            name: Some(name.to_owned()),
            uid: Some(format!("uid-of-{name}")),
            owner_references: ours.then(|| vec![ensemble.owner.clone()]),
            ..ObjectMeta::default()
        };
        let sets = ["demo-voter", "demo-observer-a", "demo-observer-z"].map(|name| StatefulSet {
            metadata: named(name, true),
            ..StatefulSet::default()
        });
        let services = [
            ("demo-peers", true),
            ("demo-client", true),
            ("demo-observer-b", true),
            ("demo-observer-y", true),
            ("demo-observer-x", false),
        ]
        .map(|(name, ours)| Service {
            metadata: named(name, ours),
            ..Service::default()
        });
        let budgets = ["demo-voter", "demo-observer"].map(|name| PodDisruptionBudget {
            metadata: named(name, true),
            ..PodDisruptionBudget::default()
        });
        let names = |ensemble: &ValidatedEnsemble| -> Vec<String> {
            let to_prune = to_prune(ensemble, &BTreeSet::new(), &sets, &services, &budgets, &[]);
            to_prune.into_iter().map(|object| object.name).collect()
        };
        assert_eq!(names(&ensemble), ["demo-observer-z", "demo-observer-y"]);
        let single = ValidatedEnsemble {
            observers: ObserverSpec::default(),
            ..valid(1)
        };
        let all = names(&single);
        assert!(
            all.contains(&"demo-voter".to_owned()),
            "its budget: {all:?}"
        );
        assert_eq!(
            to_prune(&single, &BTreeSet::new(), &sets, &[], &[], &[])
                .iter()
                .filter(|object| object.name == "demo-voter")
                .count(),
            0,
            "and not its StatefulSet"
        );
    }

    #[test]
    fn backup_stateful_set_is_pruned_when_backup_is_removed() {
        let mut ensemble = valid_with_backup();
        let (members, claims) = (
            ensemble.initial_membership(),
            ClaimSettings::from_spec(&ensemble),
        );
        let (config_hashes, zones) = (ConfigHashes::default(), Zones::default());
        let built = build(&ensemble, &members, 3, &claims, &config_hashes, &zones);
        let mut set = built.backup.unwrap();
        set.metadata.uid = Some("uid".to_owned());
        let names = |ensemble: &ValidatedEnsemble| -> Vec<String> {
            let to_prune = to_prune(
                ensemble,
                &BTreeSet::new(),
                std::slice::from_ref(&set),
                &[],
                &[],
                &[],
            );
            to_prune.into_iter().map(|object| object.name).collect()
        };
        assert_eq!(names(&ensemble), [] as [&str; 0]);
        ensemble.backup = None;
        assert_eq!(names(&ensemble), ["demo-backup"]);
    }

    #[test]
    fn bound_volume_of_the_backup_pod_is_replaced_only_for_a_requested_change_of_class() {
        for (is_bound, size, class, policy, expected) in [
            (true, "20Gi", None, Retention::Delete, false),
            (true, "1Gi", Some("new"), Retention::Retain, false),
            (true, "1Gi", Some("new"), Retention::Delete, true),
            (false, "1Gi", None, Retention::Delete, false),
            (false, "20Gi", None, Retention::Retain, true),
            (false, "1Gi", Some("new"), Retention::Retain, true),
        ] {
            let mut ensemble = valid_with_backup();
            let parse = |size: &str| Size::parse(&Quantity(size.to_owned())).unwrap();
            ensemble.storage.size = parse("1Gi");
            let mut observed = healthy(&ensemble, 1);
            (ensemble.storage.size, ensemble.volumes.when_class_changed) =
                (parse(size), Some(policy));
            let of_voters = observed.voter_set.as_mut().unwrap();
            (of_voters.claim_classes)
                .extend(class.map(|class| ("data".to_owned(), class.to_owned())));
            let claim = ServerVolume {
                is_blank: !is_bound,
                ..volume(&ensemble, 1)
            };
            let of_backup = observed.backup.set.as_ref();
            let replaced = replaced_backup_set(
                &ensemble,
                Some(of_voters),
                of_backup,
                &[("data", claim)].into(),
            );
            assert_eq!(
                replaced.is_some(),
                expected,
                "{is_bound} {size} {class:?} {policy:?}"
            );
        }
    }

    #[test]
    fn network_policy_is_pruned_only_if_disabled_and_owned() {
        let mut ensemble = valid(3);
        let policy = |ours: bool| NetworkPolicy {
            metadata: ObjectMeta {
                name: Some("demo-servers".to_owned()),
                uid: Some("uid".to_owned()),
                owner_references: ours.then(|| vec![ensemble.owner.clone()]),
                ..ObjectMeta::default()
            },
            ..NetworkPolicy::default()
        };
        let (ours, foreign) = ([policy(true)], [policy(false)]);
        let gone = to_prune(&ensemble, &BTreeSet::new(), &[], &[], &[], &ours);
        assert_eq!(gone.len(), 1);
        assert_eq!(gone[0].kind, PrunableKind::NetworkPolicy);
        assert_eq!(
            to_prune(&ensemble, &BTreeSet::new(), &[], &[], &[], &foreign),
            []
        );
        ensemble.network = Some(quorate_crd::NetworkAccess {
            enabled: true,
            client_from: Vec::new(),
            metrics_from: Vec::new(),
            sites_from: Vec::new(),
        });
        assert_eq!(
            to_prune(&ensemble, &BTreeSet::new(), &[], &[], &[], &ours),
            []
        );
    }

    #[test]
    fn per_pod_service_is_pruned_on_scale_down_only_after_its_pod_is_gone() {
        let spec =
            |replicas: u8| json!({"voters": {"replicas": replicas}, "site": {"podServices": {}}});
        let site = valid_new_site(spec(3));
        let (members, claims) = (site.initial_membership(), ClaimSettings::from_spec(&site));
        let (config_hashes, zones) = (ConfigHashes::default(), Zones::default());
        let mut services = build(&site, &members, 3, &claims, &config_hashes, &zones).pod_services;
        for service in &mut services {
            service.metadata.uid = Some("uid".to_owned());
        }
        let pruned = |site: &ValidatedEnsemble, replicas: u8, pods: &[u8]| -> Vec<String> {
            let set = ServerSet {
                replicas,
                ..ServerSet::default()
            };
            let pods = pods.iter().map(|id| (*id, ServerPod::default())).collect();
            let needed = needed_voter_ids(site, Some(&set), &pods);
            let to_prune = to_prune(site, &needed, &[], &services, &[], &[]);
            to_prune.into_iter().map(|object| object.name).collect()
        };
        let smaller = valid_new_site(spec(2));
        assert!(pruned(&smaller, 3, &[9, 10]).is_empty());
        assert!(pruned(&smaller, 2, &[9, 10, 11]).is_empty());
        assert_eq!(pruned(&smaller, 2, &[9, 10]), ["demo-voter-10"]);
        assert_eq!(pruned(&valid_new_site(json!({})), 3, &[9, 10, 11]).len(), 3);
    }
}
