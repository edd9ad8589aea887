//! The selectors of the old client Services. Pure.
//!
//! Such a Service selects the pods that have the majority of the votes, the old ones or the new ones. So Kubernetes
//! keeps its endpoints, also while no operator runs. That matters: a Java client with a single address waits at the
//! address of a pod that has gone until its session expires.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Service;
use kube::ResourceExt;
use quorate_crd::{MIGRATE_TO_ANNOTATION, MigrationStatus};
use serde_json::{Map, Value, json};

use crate::ensemble::build::voter_labels;
use crate::ensemble::observe::Observed;
use crate::ensemble::validate::ValidatedEnsemble;

/// Annotation of a Service with the selector that it gets back in a rollback, as JSON.
const OLD_SELECTOR_ANNOTATION: &str = "quorate.dev/old-selector";

type Labels = BTreeMap<String, String>;

/// The selector of an old client Service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Selector {
    resource_version: Option<String>,
    current: Labels,
    /// What it was before this ensemble changed it; `None` if it has not.
    old: Option<Labels>,
}

impl Selector {
    pub(super) fn of(ensemble: &ValidatedEnsemble, service: &Service) -> Self {
        let annotations = service.annotations();
        let is_ours = annotations.get(MIGRATE_TO_ANNOTATION) == Some(&ensemble.name);
        let old = annotations.get(OLD_SELECTOR_ANNOTATION).filter(|_| is_ours);
        let current = service.spec.as_ref().and_then(|s| s.selector.clone());
        Self {
            resource_version: service.resource_version(),
            current: current.unwrap_or_default(),
            // Without a selector to go back to, the Service is left as it is.
            old: old.and_then(|text| serde_json::from_str(text).ok()),
        }
    }

    pub(super) fn was_changed(&self) -> bool {
        self.old.is_some()
    }

    /// Whether somebody has undone the change. It is not made again: Argo CD or Flux would undo it each time.
    pub(super) fn was_reverted(&self, ensemble: &ValidatedEnsemble) -> bool {
        self.was_changed() && self.current != voter_labels(ensemble)
    }

    fn patch(&self, ensemble: &ValidatedEnsemble, selects_new: bool) -> Option<Value> {
        let (wanted, owner, old) = match (&self.old, selects_new) {
            (None, true) => {
                let old = json!(self.current).to_string();
                (voter_labels(ensemble), Some(&ensemble.name), Some(old))
            }
            (Some(old), false) => (old.clone(), None, None),
            (None, false) | (Some(_), true) => return None,
        };
        let removed = self.current.keys().map(|key| (key.clone(), Value::Null));
        let added = wanted.into_iter().map(|(key, value)| (key, value.into()));
        let selector: Map<String, Value> = removed.chain(added).collect();
        Some(json!({
            "metadata": {
                "resourceVersion": self.resource_version,
                "annotations": {MIGRATE_TO_ANNOTATION: owner, OLD_SELECTOR_ANNOTATION: old},
            },
            "spec": {"selector": selector},
        }))
    }
}

/// Whether the new servers have the majority of the votes, or are about to get it.
pub(super) fn new_have_majority(ensemble: &ValidatedEnsemble, record: &MigrationStatus) -> bool {
    ensemble.formation.complete || record.moved.len() * 2 > ensemble.founders().voters.len()
}

/// The merge patches that are due, each with the name of its Service.
pub(in crate::ensemble) fn selector_patches<'a>(
    ensemble: &ValidatedEnsemble,
    observed: &'a Observed,
    record: Option<&MigrationStatus>,
) -> Vec<(&'a str, Value)> {
    let Some(selects_new) = record.map(|record| new_have_majority(ensemble, record)) else {
        return Vec::new();
    };
    let services = observed.old.services.iter();
    let patches = services.filter_map(|service| {
        let patch = service.selector.as_ref()?.patch(ensemble, selects_new)?;
        Some((service.name.as_str(), patch))
    });
    patches.collect()
}
