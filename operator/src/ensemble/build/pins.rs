//! Pod templates and `zoo.cfg` files that deliberately differ from the spec, and the annotations that store them.
//! `plan/templates.rs` and `plan/config_files.rs` decide about them.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{ConfigMap, PodTemplateSpec};
use kube::ResourceExt;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::config_map::{FileSettings, member_section};
use super::{DesiredObjects, IMAGE_ANNOTATION, TEMPLATE_ANNOTATION, Zones};
use crate::ensemble::membership::Membership;
use crate::ensemble::validate::ValidatedEnsemble;

/// ConfigMap annotation with the last pod template on which a voter ran stably: a signature, a space and JSON.
const PROVEN_ANNOTATION: &str = "quorate.dev/proven-template";

/// Annotation of the voters' StatefulSet with a `Trial` as JSON.
const TRIAL_ANNOTATION: &str = "quorate.dev/trial";

/// Maximum length in bytes of a stored template: half of what Kubernetes allows for all annotations of an object.
const PROVEN_LEN_MAX: usize = 128 << 10;

/// A pod template as the API server stores it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct StoredTemplate {
    /// The template, with the API server's defaults.
    pub template: PodTemplateSpec,
    /// The value for the StatefulSet's annotation `quorate.dev/template-fingerprint`.
    pub fingerprint: String,
    /// The value for the StatefulSet's annotation `quorate.dev/image`, if it is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub image: Option<String>,
}

impl StoredTemplate {
    /// Reads the proven template from the ensemble's ConfigMap; `None` unless this operator wrote it for this ensemble.
    pub(in crate::ensemble) fn proven(
        ensemble: &ValidatedEnsemble,
        map: &ConfigMap,
    ) -> Option<Self> {
        let (signed, text) = map.annotations().get(PROVEN_ANNOTATION)?.split_once(' ')?;
        (signed == signature(ensemble, text)).then(|| serde_json::from_str(text).ok())?
    }
}

/// Authenticates a stored template. Otherwise the right to edit a ConfigMap would be enough to run any pod.
fn signature(ensemble: &ValidatedEnsemble, text: &str) -> String {
    let (home, id) = (ensemble.home(), &ensemble.ensemble_id);
    let derived = ensemble
        .key
        .credential(&format!("template {home} {id} {text}"));
    derived.digest(Some("SHA-256"))
}

/// Describes the desired template while the StatefulSet has the proven one in its place.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Trial {
    /// The StatefulSet revision of the desired template.
    pub revision: String,
    /// The config hash of the desired template.
    pub settings_hash: Option<String>,
    /// The fingerprint of the proven template.
    pub proven: String,
}

impl Trial {
    /// Reads the annotation of a StatefulSet.
    pub(in crate::ensemble) fn of(set: &StatefulSet) -> Option<Self> {
        serde_json::from_str(set.annotations().get(TRIAL_ANNOTATION)?).ok()
    }
}

/// The planner's corrections to the objects that `build` derives from the spec.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Pins {
    /// Replacements for pod templates, by StatefulSet name.
    pub templates: BTreeMap<String, StoredTemplate>,
    /// Names of the StatefulSets that must not be created.
    pub withheld: BTreeSet<String>,
    /// Set while the voters' desired template is unproven and replaced.
    pub trial: Option<Trial>,
    /// The last template on which a voter ran stably.
    pub proven: Option<StoredTemplate>,
    /// The settings of each file of the ConfigMap, by key.
    pub files: BTreeMap<String, FileSettings>,
}

impl Pins {
    /// Writes the templates, files and annotations into `objects`.
    pub(in crate::ensemble) fn apply_to(
        &self,
        objects: &mut DesiredObjects,
        ensemble: &ValidatedEnsemble,
        members: &Membership,
        zones: &Zones,
    ) {
        let section = member_section(ensemble, members, zones);
        let files = self.files.iter();
        let files = files.map(|(key, settings)| (key.clone(), settings.text() + &section));
        objects.config.data = Some(files.collect());
        let proven = self.proven.as_ref().map(|proven| json!(proven).to_string());
        if let Some(text) = proven.filter(|text| text.len() <= PROVEN_LEN_MAX) {
            let signed = format!("{} {text}", signature(ensemble, &text));
            annotate(&mut objects.config, PROVEN_ANNOTATION, signed);
        }
        if let Some(trial) = &self.trial {
            annotate(
                &mut objects.voters,
                TRIAL_ANNOTATION,
                json!(trial).to_string(),
            );
        }
        let sets = objects.observers.iter_mut().chain(&mut objects.backup);
        for set in sets.chain([&mut objects.voters]) {
            if let Some(pinned) = self.templates.get(&set.name_any()) {
                set.spec.get_or_insert_default().template = pinned.template.clone();
                annotate(set, TEMPLATE_ANNOTATION, pinned.fingerprint.clone());
                set.annotations_mut().remove(IMAGE_ANNOTATION);
                if let Some(image) = &pinned.image {
                    annotate(set, IMAGE_ANNOTATION, image.clone());
                }
            }
        }
    }
}

fn annotate(object: &mut impl ResourceExt, key: &str, value: String) {
    object.annotations_mut().insert(key.to_owned(), value);
}
