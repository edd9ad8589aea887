//! The StatefulSets of servers.

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::jiff::Timestamp;

use super::changes::known_settings;
use crate::ensemble::build::{KnownSettings, SETTINGS_ANNOTATION, TEMPLATE_ANNOTATION};
use crate::ensemble::validate::{DATA_VOLUME, LOG_VOLUME};
use crate::quantity::Size;

/// The StatefulSet of a group of servers.
#[derive(Clone, Debug, Default)]
pub struct ServerSet {
    /// Fingerprint of the template that it was last asked for.
    pub template_fingerprint: Option<String>,
    /// Revision that new pods get; `None` while the StatefulSet controller lags behind.
    pub update_revision: Option<String>,
    /// When it was made.
    pub created: Option<Timestamp>,
    /// Number of pods that it is asked for: the ordinals from 0 on.
    pub voter_replicas: u8,
    /// Its uid and its version, the preconditions of its deletion.
    pub identity: SetIdentity,
    /// The settings in its template, see `ConfigHashes`; `None` before there was such a thing.
    pub settings_hash: Option<String>,
    /// The settings that its templates were made with.
    pub known_settings: KnownSettings,
    /// Size of the volumes that it makes; `None` where it makes none.
    pub claim_size: Option<Size>,
    /// The same for separate log volumes.
    pub log_claim_size: Option<Size>,
    /// Whether it is on its way out.
    pub terminating: bool,
}

/// What tells a StatefulSet from its namesakes, and from itself at another time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SetIdentity {
    /// Its uid.
    pub uid: String,
    /// Its version.
    pub version: String,
}

impl From<StatefulSet> for ServerSet {
    fn from(set: StatefulSet) -> Self {
        let log_claim_size = claim_size(&set, LOG_VOLUME);
        let claim_size = claim_size(&set, DATA_VOLUME);
        let settings_hash = settings_hash(&set);
        let known_settings = known_settings(&set);
        let status = set.status.unwrap_or_default();
        let current = status.observed_generation >= set.metadata.generation;
        Self {
            template_fingerprint: set
                .metadata
                .annotations
                .and_then(|mut annotations| annotations.remove(TEMPLATE_ANNOTATION)),
            update_revision: status.update_revision.filter(|_| current),
            created: set.metadata.creation_timestamp.map(|time| time.0),
            voter_replicas: set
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
            terminating: set.metadata.deletion_timestamp.is_some(),
        }
    }
}

fn settings_hash(set: &StatefulSet) -> Option<String> {
    let template = set.spec.as_ref()?.template.metadata.as_ref()?;
    let annotations = template.annotations.as_ref()?;
    annotations.get(SETTINGS_ANNOTATION).cloned()
}

pub(super) fn claim_size(set: &StatefulSet, volume: &str) -> Option<Size> {
    let claims = set.spec.as_ref()?.volume_claim_templates.as_ref()?;
    let mut claims = claims.iter();
    let claim = claims.find(|claim| claim.metadata.name.as_deref() == Some(volume))?;
    let resources = claim.spec.as_ref()?.resources.as_ref()?;
    Size::parse(resources.requests.as_ref()?.get("storage")?)
}
