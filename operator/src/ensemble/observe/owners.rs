//! Decides whose an object is: this ensemble's, a deleted predecessor's, or someone else's.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;

use crate::ensemble::build::ensemble_selector;
use crate::ensemble::validate::ValidatedEnsemble;

/// Whether the ensemble owns an object or may adopt it.
pub(super) fn is_owned(metadata: &ObjectMeta, ensemble: &ValidatedEnsemble) -> bool {
    let mut owners = metadata.owner_references.iter().flatten();
    owners.any(|owner| owner.uid == ensemble.owner.uid) || is_orphan(metadata, ensemble)
}

/// Whether an object has the ensemble's labels and no owner, as after a restore or an orphaning deletion.
fn is_orphan(metadata: &ObjectMeta, ensemble: &ValidatedEnsemble) -> bool {
    let has_label = |pair: &str| {
        let mut labels = metadata.labels.iter().flatten();
        labels.any(|(key, value)| pair.split_once('=') == Some((key, value)))
    };
    metadata.owner_references.as_ref().is_none_or(Vec::is_empty)
        && ensemble_selector(&ensemble.name).split(',').all(has_label)
}

/// Classifies the objects whose names the ensemble needs by their owner. All keys are "Kind name".
#[derive(Default)]
pub(super) struct ObjectOwners {
    pub(super) versions: BTreeMap<String, String>,
    pub(super) orphans: BTreeMap<String, ObjectMeta>,
    pub(super) foreign: Vec<String>,
    pub(super) owned_by_predecessor: Vec<String>,
}

impl ObjectOwners {
    /// Classifies an object, and returns true if it exists and is the ensemble's. Any other owner blocks the reconcile,
    /// because server-side apply would take over the object.
    pub(super) fn classify(
        &mut self,
        what: String,
        metadata: Option<ObjectMeta>,
        ensemble: &ValidatedEnsemble,
    ) -> bool {
        let Some(metadata) = metadata else {
            return false;
        };
        let mut owners = metadata.owner_references.iter().flatten();
        if owners.any(|owner| ensemble.is_successor_of(owner)) {
            self.owned_by_predecessor.push(what);
            return false;
        }
        if !is_owned(&metadata, ensemble) {
            self.foreign.push(what);
            return false;
        }
        if is_orphan(&metadata, ensemble) {
            self.orphans.insert(what.clone(), metadata.clone());
        }
        let version = metadata.resource_version;
        self.versions.extend(version.map(|version| (what, version)));
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ensemble::build::metadata;
    use crate::fixtures::valid;

    #[test]
    fn only_labelled_objects_without_an_owner_are_adopted() {
        let ensemble = valid(3);
        let ours = metadata(&ensemble, "demo-config".to_owned());
        let mut found = ObjectOwners::default();
        let mut classify = |name: &str, owner: Option<&str>, dropped_label: &str| {
            let mut metadata = ours.clone();
            metadata.labels.as_mut().unwrap().remove(dropped_label);
            metadata.owner_references = owner.map(|kind| {
                let mut owner = ensemble.owner.clone();
                (owner.kind, owner.uid) = (kind.to_owned(), "other".to_owned());
                vec![owner]
            });
            found.classify(name.to_owned(), Some(metadata), &ensemble)
        };
        assert!(classify("restored", None, ""));
        assert!(!classify("unlabelled", None, "quorate.dev/ensemble"));
        assert!(!classify("by hand", None, "app.kubernetes.io/managed-by"));
        assert!(!classify("taken", Some("Deployment"), ""));
        assert!(!classify("leaving", Some("ZkEnsemble"), ""));
        assert!(found.classify("owned".to_owned(), Some(ours), &ensemble));
        assert!(found.orphans.keys().eq(["restored"]));
        assert_eq!(found.foreign, ["unlabelled", "by hand", "taken"]);
        assert_eq!(found.owned_by_predecessor, ["leaving"]);
    }
}
