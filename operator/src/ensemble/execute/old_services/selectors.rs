//! Computes selector patches for the old client Services during a migration. Does no I/O.
//!
//! Each Service selects whichever pods, old or new, hold the majority of the votes. Kubernetes therefore keeps its
//! endpoints current even while no operator runs. This matters because a Java client with a single address waits on the
//! address of a deleted pod until its session expires.

use quorate_crd::{MIGRATE_TO_ANNOTATION, MigrationStatus};
use serde_json::{Map, Value, json};

use crate::ensemble::build::voter_labels;
use crate::ensemble::observe::{OLD_SELECTOR_ANNOTATION, Observed, ServiceSelector};
use crate::ensemble::validate::ValidatedEnsemble;

/// Whether the new servers hold the majority of the votes, or are about to.
pub(super) fn new_have_majority(ensemble: &ValidatedEnsemble, record: &MigrationStatus) -> bool {
    ensemble.formation.complete
        || record.moved.len() * 2 > ensemble.initial_membership().voters.len()
}

fn patch(
    selector: &ServiceSelector,
    ensemble: &ValidatedEnsemble,
    selects_new: bool,
) -> Option<Value> {
    let (wanted, owner, old) = match (&selector.old, selects_new) {
        (None, true) => {
            let old = json!(selector.current).to_string();
            (voter_labels(ensemble), Some(&ensemble.name), Some(old))
        }
        (Some(old), false) => (old.clone(), None, None),
        (None, false) | (Some(_), true) => return None,
    };
    let removed = selector
        .current
        .keys()
        .map(|key| (key.clone(), Value::Null));
    let added = wanted.into_iter().map(|(key, value)| (key, value.into()));
    let labels: Map<String, Value> = removed.chain(added).collect();
    Some(json!({
        "metadata": {
            "resourceVersion": selector.resource_version,
            "annotations": {MIGRATE_TO_ANNOTATION: owner, OLD_SELECTOR_ANNOTATION: old},
        },
        "spec": {"selector": labels},
    }))
}

/// Returns the name and merge patch of each old Service whose selector must switch to the new pods or back.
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
        let patch = patch(service.selector.as_ref()?, ensemble, selects_new)?;
        Some((service.name.as_str(), patch))
    });
    patches.collect()
}
