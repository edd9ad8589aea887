//! Converts StatefulSets into `ServerSet`, the planner's view of them.

use std::collections::BTreeMap;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, PodTemplateSpec};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;

use super::changes::known_settings;
use super::owners::is_owned;
use crate::ensemble::build::{
    IMAGE_ANNOTATION, KnownSettings, TEMPLATE_ANNOTATION, Trial, config_hash_of,
};
use crate::ensemble::validate::{DATA_VOLUME, LOG_VOLUME, ValidatedEnsemble};
use crate::quantity::Size;

/// The observed state of the StatefulSet of the voters, of one zone's observers, or of the backup server.
#[derive(Clone, Debug, Default)]
pub struct ServerSet {
    /// Fingerprint of the pod template that the operator last applied.
    pub template_fingerprint: Option<String>,
    /// The image of that template, as the operator wrote it. An operator of 0.4.0 does not record it.
    pub image: Option<String>,
    /// The revision that new pods get; `None` until the StatefulSet controller has observed the latest generation.
    pub update_revision: Option<String>,
    /// The template from which pods are created now.
    pub template: Option<PodTemplateSpec>,
    /// Set while `template` is the proven one. The fingerprint, image, revision and config hash then describe the desired one.
    pub trial: Option<Trial>,
    /// Creation time of the StatefulSet.
    pub created: Option<Timestamp>,
    /// The StatefulSet's `spec.replicas`.
    pub replicas: u8,
    /// UID and `resourceVersion`, used as preconditions when deleting the StatefulSet.
    pub identity: SetIdentity,
    /// The config hash in the pod template: the revision of the runtime settings that the template was created with.
    /// `None` if its annotation was removed.
    pub settings_hash: Option<String>,
    /// Per-setting hashes for each version of the pod template, used to report which changed settings cause a restart.
    pub known_settings: KnownSettings,
    /// Size in the claim template for data volumes; `None` if there is no such template.
    pub claim_size: Option<Size>,
    /// Size in the claim template for separate log volumes; `None` if there is no such template.
    pub log_claim_size: Option<Size>,
    /// The StorageClass of each claim template that names one, by the name of the volume.
    pub claim_classes: BTreeMap<String, String>,
    /// Whether the StatefulSet is being deleted.
    pub terminating: bool,
}

/// Identifies one version of one StatefulSet, for use in preconditions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SetIdentity {
    /// The StatefulSet's UID.
    pub uid: String,
    /// The StatefulSet's `resourceVersion`.
    pub version: String,
}

impl ServerSet {
    /// Returns the size in the claim template of the volume `name`.
    pub fn size_of(&self, name: &str) -> Option<&Size> {
        match name {
            LOG_VOLUME => self.log_claim_size.as_ref(),
            _ => self.claim_size.as_ref(),
        }
    }
}

impl From<StatefulSet> for ServerSet {
    fn from(set: StatefulSet) -> Self {
        let log_claim_size = claim_size(&set, LOG_VOLUME);
        let claim_size = claim_size(&set, DATA_VOLUME);
        let template = set.spec.as_ref().map(|spec| spec.template.clone());
        let claim_classes = claim_classes(&set);
        let trial = Trial::of(&set);
        let image = set.annotations().get(IMAGE_ANNOTATION).cloned();
        let known_settings = known_settings(&set);
        let status = set.status.unwrap_or_default();
        let current = status.observed_generation >= set.metadata.generation;
        let (revision, settings_hash) = match trial.clone() {
            Some(trial) => (Some(trial.revision), trial.settings_hash),
            None => (
                status.update_revision,
                template.as_ref().and_then(config_hash_of),
            ),
        };
        Self {
            template,
            trial,
            image,
            template_fingerprint: set
                .metadata
                .annotations
                .and_then(|mut annotations| annotations.remove(TEMPLATE_ANNOTATION)),
            update_revision: revision.filter(|_| current),
            created: set.metadata.creation_timestamp.map(|time| time.0),
            replicas: set
                .spec
                .and_then(|spec| spec.replicas)
                .map_or(1, |replicas| u8::try_from(replicas).unwrap_or(u8::MAX)),
            identity: SetIdentity {
                uid: set.metadata.uid.unwrap_or_default(),
                version: set.metadata.resource_version.unwrap_or_default(),
            },
            settings_hash,
            known_settings,
            claim_size,
            log_claim_size,
            claim_classes,
            terminating: set.metadata.deletion_timestamp.is_some(),
        }
    }
}

/// Maps the names of the ensemble's StatefulSets that have replicas to their `resourceVersion`.
pub(super) fn running(
    ensemble: &ValidatedEnsemble,
    sets: &[StatefulSet],
) -> BTreeMap<String, String> {
    sets.iter()
        .filter(|set| is_owned(&set.metadata, ensemble))
        .filter(|set| set.spec.as_ref().and_then(|spec| spec.replicas) != Some(0))
        .filter_map(|set| Some((set.name_any(), set.resource_version()?)))
        .collect()
}

fn claim_classes(set: &StatefulSet) -> BTreeMap<String, String> {
    let claims = set
        .spec
        .iter()
        .flat_map(|spec| &spec.volume_claim_templates);
    let class = |claim: &PersistentVolumeClaim| claim.spec.as_ref()?.storage_class_name.clone();
    (claims
        .flatten()
        .filter_map(|claim| Some((claim.name_any(), class(claim)?))))
    .collect()
}

fn claim_size(set: &StatefulSet, volume: &str) -> Option<Size> {
    let claims = set.spec.as_ref()?.volume_claim_templates.as_ref()?;
    let mut claims = claims.iter();
    let claim = claims.find(|claim| claim.metadata.name.as_deref() == Some(volume))?;
    let resources = claim.spec.as_ref()?.resources.as_ref()?;
    Size::parse(resources.requests.as_ref()?.get("storage")?)
}
