//! The differences between an ensemble's StatefulSets: the voters, the observers of each zone, and the backup observer.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{
    Affinity, EmptyDirVolumeSource, PersistentVolumeClaim, PersistentVolumeClaimSpec,
    PodAffinityTerm, ResourceRequirements, TopologySpreadConstraint, Volume,
    VolumeResourceRequirements, WeightedPodAffinityTerm,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, ObjectMeta};
use quorate_crd::{Spread, Template};

use super::ClaimSettings;
use super::labels;
use super::labels::Role;
use crate::ensemble::validate::ADDRESS_COUNT;
use crate::ensemble::validate::observers::ObserverGroup;
use crate::ensemble::validate::volumes::VolumeSpec;
use crate::ensemble::validate::{DATA_VOLUME, ValidatedEnsemble};

/// `minDomains` of the topology spread constraints when `voters.spread` is `Required`. With fewer domains, each takes
/// one pod, so a site with one or two servers needs only as many domains. The value is the same for any number of
/// voters, because scaling must not change the pod template.
const DOMAINS_MIN: i32 = 3;

/// The well-known node label for the availability zone.
const NODE_ZONE_LABEL: &str = "topology.kubernetes.io/zone";

/// The well-known node label for the host name.
const NODE_NAME_LABEL: &str = "kubernetes.io/hostname";

/// A group of servers that share one StatefulSet and differ only in their ids.
#[derive(Clone, Copy, Debug)]
pub enum ServerGroup<'a> {
    /// The voting members of the ensemble.
    Voters,
    /// The observers of a zone.
    Observers(&'a ObserverGroup),
    /// The single observer whose files are backed up.
    Backup,
}

impl ServerGroup<'_> {
    /// Returns the name of this group's StatefulSet.
    pub(in crate::ensemble) fn set_name(self, ensemble: &ValidatedEnsemble) -> String {
        match self {
            Self::Voters => ensemble.voter_set_name(),
            Self::Observers(group) => ensemble.observer_set_name(&group.zone),
            Self::Backup => ensemble.backup_set_name(),
        }
    }

    /// Id of the server in the pod with ordinal 0.
    pub(super) fn id_base(self, ensemble: &ValidatedEnsemble) -> u8 {
        match self {
            Self::Voters => 1,
            Self::Observers(group) => group.id_base,
            Self::Backup => ensemble.backup_id(),
        }
    }

    /// Ordinal of the first pod. The voters of a site start above 0, so that their ordinal is still their id minus one.
    pub(super) fn first_ordinal(self, ensemble: &ValidatedEnsemble) -> u8 {
        match self {
            Self::Voters => ensemble.first_id() - 1,
            Self::Observers(_) | Self::Backup => 0,
        }
    }

    /// Whether the servers of this group run as observers and never vote.
    pub(super) fn is_observer(self) -> bool {
        matches!(self, Self::Observers(_) | Self::Backup)
    }

    /// Whether Services route clients to the servers of this group.
    pub(super) fn serves_clients(self) -> bool {
        !matches!(self, Self::Backup)
    }

    /// Returns the labels that the operator sets on this group's pods.
    pub(super) fn labels(self, ensemble: &ValidatedEnsemble) -> BTreeMap<String, String> {
        let mut labels = match self {
            Self::Voters => labels::pod(ensemble, Role::Voter, None),
            Self::Observers(group) => labels::pod(ensemble, Role::Observer, Some(&group.zone)),
            Self::Backup => labels::pod(ensemble, Role::Backup, None),
        };
        if self.serves_clients() {
            let keys = labels::ADDRESS_LABELS.into_iter().take(ADDRESS_COUNT);
            labels.extend(keys.map(|key| (key.to_owned(), "true".to_owned())));
        }
        labels
    }

    /// Returns the labels in the selector of this group's StatefulSet.
    pub(super) fn selector_labels(self, ensemble: &ValidatedEnsemble) -> BTreeMap<String, String> {
        match self {
            Self::Voters => labels::selector_labels(ensemble, Role::Voter, None),
            Self::Observers(group) => {
                labels::selector_labels(ensemble, Role::Observer, Some(&group.zone))
            }
            Self::Backup => labels::selector_labels(ensemble, Role::Backup, None),
        }
    }

    /// Returns the user's pod template for this group. The backup observer uses the voters', as it holds the same data.
    pub(super) fn user_template(self, ensemble: &ValidatedEnsemble) -> &Template {
        match self {
            Self::Voters | Self::Backup => &ensemble.template,
            Self::Observers(_) => &ensemble.observers.template,
        }
    }

    /// Returns the CPU and memory requests and limits of the server container.
    pub(super) fn resources(self, ensemble: &ValidatedEnsemble) -> Option<ResourceRequirements> {
        match self {
            Self::Voters | Self::Backup => ensemble.resources.clone(),
            Self::Observers(_) => ensemble.observers.resources.clone(),
        }
    }

    /// Returns the pods' `nodeSelector`: the user's, plus the zone label that pins observers to their zone.
    pub(super) fn node_selector(self, ensemble: &ValidatedEnsemble) -> BTreeMap<String, String> {
        let mut labels = self.user_template(ensemble).node_selector.clone();
        if let Self::Observers(group) = self {
            labels.insert(NODE_ZONE_LABEL.to_owned(), group.zone.clone());
        }
        labels
    }

    /// Returns the config hash for a new pod template: `revision` (the hash of the runtime-reloadable settings) and a
    /// suffix. The suffix is not parsed, but another one would change the templates, and so restart their pods.
    pub(super) fn config_hash(self, ensemble: &ValidatedEnsemble, revision: String) -> String {
        let suffix = match self {
            Self::Backup => "-file",
            Self::Voters if self.spreads_strictly(ensemble) => "-file-nodes-taints",
            Self::Voters | Self::Observers(_) => "-file-nodes",
        };
        revision + suffix
    }

    /// Whether a pod stays pending rather than violate the spread over zones and nodes.
    fn spreads_strictly(self, ensemble: &ValidatedEnsemble) -> bool {
        matches!(self, Self::Voters) && ensemble.spread == Spread::Required
    }

    /// Returns the user's affinity, plus the voters' preference for separate nodes. The scheduler ignores all soft spread
    /// constraints of a pod on a node that lacks the label of one, so they alone do nothing in a cluster without zones. A
    /// preference never keeps a pod from the node that has its volume.
    pub(super) fn affinity(self, ensemble: &ValidatedEnsemble) -> Option<Affinity> {
        let mut affinity = self.user_template(ensemble).affinity.clone();
        if matches!(self, Self::Voters) {
            let apart = affinity
                .get_or_insert_default()
                .pod_anti_affinity
                .get_or_insert_default();
            let terms = &mut apart.preferred_during_scheduling_ignored_during_execution;
            terms.get_or_insert_default().push(WeightedPodAffinityTerm {
                weight: 100,
                pod_affinity_term: PodAffinityTerm {
                    topology_key: NODE_NAME_LABEL.to_owned(),
                    label_selector: Some(LabelSelector {
                        match_labels: Some(self.selector_labels(ensemble)),
                        ..LabelSelector::default()
                    }),
                    ..PodAffinityTerm::default()
                },
            });
        }
        affinity
    }

    /// Builds the topology spread constraints. Voters spread over zones and nodes as strictly as `voters.spread` says.
    /// Observers prefer different nodes of their zone, and the backup observer prefers nodes with few other servers.
    ///
    /// Unless the spread is `Required`, an ensemble also starts on a single node or zone; its status reports the
    /// placement.
    pub(super) fn spread_constraints(
        self,
        ensemble: &ValidatedEnsemble,
    ) -> Vec<TopologySpreadConstraint> {
        let over = |topology_key: &str, strictly: bool| TopologySpreadConstraint {
            topology_key: topology_key.to_owned(),
            max_skew: 1,
            // Without `minDomains`, a single-zone cluster would count as evenly spread.
            min_domains: strictly.then_some(DOMAINS_MIN),
            // By default a tainted node counts as a topology domain with zero voters, so `maxSkew: 1` would allow only
            // one voter in each other domain.
            node_taints_policy: strictly.then(|| "Honor".to_owned()),
            when_unsatisfiable: if strictly {
                "DoNotSchedule".to_owned()
            } else {
                "ScheduleAnyway".to_owned()
            },
            label_selector: Some(LabelSelector {
                match_labels: Some(match self {
                    Self::Voters | Self::Observers(_) => self.selector_labels(ensemble),
                    Self::Backup => labels::all_servers(ensemble),
                }),
                ..LabelSelector::default()
            }),
            ..TopologySpreadConstraint::default()
        };
        let mut constraints = match self {
            Self::Voters => {
                let strictly = self.spreads_strictly(ensemble);
                vec![
                    over(NODE_ZONE_LABEL, strictly),
                    over(NODE_NAME_LABEL, strictly),
                ]
            }
            Self::Observers(_) => vec![over(NODE_NAME_LABEL, false)],
            // The backup observer shares the voters' template, but the user's spread constraints apply only to voters.
            Self::Backup => return vec![over(NODE_NAME_LABEL, false)],
        };
        let given = &self.user_template(ensemble).topology_spread_constraints;
        constraints.retain(|ours| given.iter().all(|c| c.topology_key != ours.topology_key));
        constraints.extend(given.iter().cloned().map(|mut constraint| {
            constraint.label_selector =
                (constraint.label_selector).or(over("", false).label_selector);
            constraint
        }));
        constraints
    }

    /// Builds the `volumeClaimTemplates` with the sizes and classes in `claims`. Empty for zone observers, which use an `emptyDir`.
    pub(super) fn claim_templates(
        self,
        ensemble: &ValidatedEnsemble,
        claims: &ClaimSettings,
    ) -> Vec<PersistentVolumeClaim> {
        if let Self::Observers(_) = self {
            return Vec::new();
        }
        let claim = |(volume, size): (&VolumeSpec, &Quantity)| PersistentVolumeClaim {
            metadata: ObjectMeta {
                name: Some(volume.name.to_owned()),
                labels: Some(self.selector_labels(ensemble)),
                ..ObjectMeta::default()
            },
            spec: Some(PersistentVolumeClaimSpec {
                access_modes: Some(vec!["ReadWriteOnce".to_owned()]),
                storage_class_name: claims.classes.get(volume.name).cloned(),
                resources: Some(VolumeResourceRequirements {
                    requests: Some(BTreeMap::from([("storage".to_owned(), size.clone())])),
                    ..VolumeResourceRequirements::default()
                }),
                ..PersistentVolumeClaimSpec::default()
            }),
            status: None,
        };
        let sizes = std::iter::once(&claims.size).chain(&claims.log_size);
        ensemble.volume_specs().zip(sizes).map(claim).collect()
    }

    /// Returns the `emptyDir` data volume of zone observers, whose data is only a copy; `None` for other groups.
    pub(super) fn ephemeral_volume(self, ensemble: &ValidatedEnsemble) -> Option<Volume> {
        let Self::Observers(_) = self else {
            return None;
        };
        Some(Volume {
            name: DATA_VOLUME.to_owned(),
            empty_dir: Some(EmptyDirVolumeSource {
                size_limit: ensemble.observers.size_limit.clone(),
                ..EmptyDirVolumeSource::default()
            }),
            ..Volume::default()
        })
    }
}
