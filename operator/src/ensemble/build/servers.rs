//! In what the sets of servers of one ensemble differ: those that vote, the observers of each zone, and the one whose
//! files are backed up.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{
    EmptyDirVolumeSource, PersistentVolumeClaim, PersistentVolumeClaimSpec, ResourceRequirements,
    TopologySpreadConstraint, Volume, VolumeResourceRequirements,
};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{LabelSelector, ObjectMeta};
use quorate_crd::{Spread, Template};

use super::Claims;
use super::config_map::is_earlier;
use super::labels;
use super::labels::Role;
use crate::ensemble::validate::backup::BACKUP_ID;
use crate::ensemble::validate::observers::ObserverGroup;
use crate::ensemble::validate::volumes::VolumeSpec;
use crate::ensemble::validate::{DATA_VOLUME, ValidatedEnsemble};

/// Zones and nodes that are needed at least where the spread is required.
const DOMAINS_MIN: i32 = 3;

/// What a config hash ends in whose template takes tainted nodes for no places. Those of earlier operators have it not:
/// they stay as they are until something else changes them.
const HONORS_TAINTS: &str = "-taints";

/// Label of nodes with their zone.
const NODE_ZONE_LABEL: &str = "topology.kubernetes.io/zone";

/// Label of nodes with their name.
const NODE_NAME_LABEL: &str = "kubernetes.io/hostname";

/// A set of servers that are alike but for their ids.
#[derive(Clone, Copy, Debug)]
pub enum Servers<'a> {
    /// Those that vote.
    Voters,
    /// The observers of a zone.
    Observers(&'a ObserverGroup),
    /// The one that observes for the backup.
    Backup,
}

impl Servers<'_> {
    /// Name of the StatefulSet.
    pub(in crate::ensemble) fn set_name(self, ensemble: &ValidatedEnsemble) -> String {
        match self {
            Self::Voters => ensemble.voter_set_name(),
            Self::Observers(group) => ensemble.observer_set_name(&group.zone),
            Self::Backup => ensemble.backup_set_name(),
        }
    }

    /// Id of the server in the pod with ordinal 0.
    pub(super) fn id_base(self) -> u8 {
        match self {
            Self::Voters => 1,
            Self::Observers(group) => group.id_base,
            Self::Backup => BACKUP_ID,
        }
    }

    /// Whether they never get a vote.
    pub(super) fn observe(self) -> bool {
        matches!(self, Self::Observers(_) | Self::Backup)
    }

    /// Whether Services send clients to them.
    pub(super) fn take_clients(self) -> bool {
        !matches!(self, Self::Backup)
    }

    /// Labels of the pods.
    pub(super) fn labels(self, ensemble: &ValidatedEnsemble) -> BTreeMap<String, String> {
        match self {
            Self::Voters => labels::pod(ensemble, Role::Voter, None),
            Self::Observers(group) => labels::pod(ensemble, Role::Observer, Some(&group.zone)),
            Self::Backup => labels::pod(ensemble, Role::Backup, None),
        }
    }

    /// The labels by which the StatefulSet finds them.
    pub(super) fn selected(self, ensemble: &ValidatedEnsemble) -> BTreeMap<String, String> {
        match self {
            Self::Voters => labels::selected(ensemble, Role::Voter, None),
            Self::Observers(group) => labels::selected(ensemble, Role::Observer, Some(&group.zone)),
            Self::Backup => labels::selected(ensemble, Role::Backup, None),
        }
    }

    /// What a person added to the pods. Where voters can run, so can a server with the same data.
    pub(super) fn additions(self, ensemble: &ValidatedEnsemble) -> &Template {
        match self {
            Self::Voters | Self::Backup => &ensemble.template,
            Self::Observers(_) => &ensemble.observers.template,
        }
    }

    /// CPU and memory.
    pub(super) fn resources(self, ensemble: &ValidatedEnsemble) -> Option<ResourceRequirements> {
        match self {
            Self::Voters | Self::Backup => ensemble.resources.clone(),
            Self::Observers(_) => ensemble.observers.resources.clone(),
        }
    }

    /// Labels that a node must have: observers are where their clients are.
    pub(super) fn node_selector(self, ensemble: &ValidatedEnsemble) -> BTreeMap<String, String> {
        let mut labels = self.additions(ensemble).node_selector.clone();
        if let Self::Observers(group) = self {
            labels.insert(NODE_ZONE_LABEL.to_owned(), group.zone.clone());
        }
        labels
    }

    /// Returns the config hash of a template of today with settings of this revision.
    pub(super) fn config_hash(self, ensemble: &ValidatedEnsemble, revision: String) -> String {
        match self.spreads_strictly(ensemble) {
            true => revision + HONORS_TAINTS,
            false => revision,
        }
    }

    /// Whether a template with this config hash is otherwise than one of today for the same spec.
    pub(in crate::ensemble) fn is_earlier(
        self,
        ensemble: &ValidatedEnsemble,
        config_hash: &str,
    ) -> bool {
        let lacks_taints = self.spreads_strictly(ensemble) && !config_hash.ends_with(HONORS_TAINTS);
        is_earlier(config_hash) || lacks_taints
    }

    /// Whether a pod waits for a node rather than share a zone or a node.
    fn spreads_strictly(self, ensemble: &ValidatedEnsemble) -> bool {
        matches!(self, Self::Voters) && ensemble.spread == Spread::Required
    }

    /// Voters are spread over zones and nodes, as strictly as was asked for; observers over the nodes of
    /// their zone, as far as there are some; the backup's server is beside as few others as can be. An
    /// ensemble starts on a cluster of one node or one zone, and its status says where its voters are.
    pub(super) fn spread(
        self,
        ensemble: &ValidatedEnsemble,
        config_hash: &str,
    ) -> Vec<TopologySpreadConstraint> {
        let honors_taints = config_hash.ends_with(HONORS_TAINTS);
        let over = |topology_key: &str, strictly: bool| TopologySpreadConstraint {
            topology_key: topology_key.to_owned(),
            max_skew: 1,
            // Without it, a cluster of one zone would count as evenly spread.
            min_domains: strictly.then_some(DOMAINS_MIN),
            // A node that takes no voter would count as one without any, and keep others from a second one.
            node_taints_policy: (strictly && honors_taints).then(|| "Honor".to_owned()),
            when_unsatisfiable: if strictly {
                "DoNotSchedule".to_owned()
            } else {
                "ScheduleAnyway".to_owned()
            },
            label_selector: Some(LabelSelector {
                match_labels: Some(match self {
                    Self::Voters | Self::Observers(_) => self.selected(ensemble),
                    Self::Backup => labels::all(ensemble),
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
            // The constraints in its template are meant for the voters.
            Self::Backup => return vec![over(NODE_NAME_LABEL, false)],
        };
        let given = &self.additions(ensemble).topology_spread_constraints;
        constraints.retain(|ours| given.iter().all(|c| c.topology_key != ours.topology_key));
        constraints.extend(given.iter().cloned().map(|mut constraint| {
            constraint.label_selector =
                (constraint.label_selector).or(over("", false).label_selector);
            constraint
        }));
        constraints
    }

    /// The claim templates, with these sizes. Observers have none.
    pub(super) fn claims(
        self,
        ensemble: &ValidatedEnsemble,
        claims: &Claims,
    ) -> Vec<PersistentVolumeClaim> {
        if let Self::Observers(_) = self {
            return Vec::new();
        }
        let claim = |(volume, size): (&VolumeSpec, &Quantity)| PersistentVolumeClaim {
            metadata: ObjectMeta {
                name: Some(volume.name.to_owned()),
                labels: Some(self.selected(ensemble)),
                ..ObjectMeta::default()
            },
            spec: Some(PersistentVolumeClaimSpec {
                access_modes: Some(vec!["ReadWriteOnce".to_owned()]),
                storage_class_name: volume.class.clone(),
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

    /// The volume that lives as long as the pod: of observers, whose data is a copy.
    pub(super) fn ephemeral(self, ensemble: &ValidatedEnsemble) -> Option<Volume> {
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
