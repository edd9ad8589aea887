//! The garbage collector, with background, foreground and orphaning deletions.

use std::collections::BTreeMap;

use serde_json::Value;

use super::cluster::Cluster;
use super::store::{Object, items, retain_metadata, text};
use super::zab::Zab;

const ORPHAN: &str = "orphan";
const FOREGROUND: &str = "foregroundDeletion";

fn awaits(object: &Object, finalizer: &str) -> bool {
    items(&object["metadata"]["finalizers"])
        .iter()
        .any(|found| found == finalizer)
}

impl Cluster {
    /// Runs the garbage collector on each object with a probability of `percent` percent. A deletion cascades one level per
    /// call.
    pub(crate) fn collect_garbage(&mut self, zab: &mut Zab, percent: u64) {
        let all = self.store.everything();
        let by_uid: BTreeMap<&str, &Object> = all
            .iter()
            .map(|(_, object)| (object.uid(), &**object))
            .collect();
        let owner = |reference: &Value| by_uid.get(text(reference, "/uid"));
        let owner_awaits =
            |reference: &Value, finalizer| owner(reference).is_some_and(|o| awaits(o, finalizer));
        let is_lost =
            |reference: &Value| owner(reference).is_none() || owner_awaits(reference, FOREGROUND);
        let is_void = |reference: &Value| is_lost(reference) || owner_awaits(reference, ORPHAN);
        let references = || all.iter().flat_map(|(_, other)| other.owners());
        let has_dependents = |object: &Object| references().any(|r| r["uid"] == object.uid());
        let is_blocked = |object: &Object| {
            references().any(|r| r["uid"] == object.uid() && r["blockOwnerDeletion"] == true)
        };
        for (resource, object) in all.iter().filter(|_| zab.dice.percent(percent)) {
            let (name, owners) = (object.name(), object.owners());
            if (awaits(object, ORPHAN) && !has_dependents(object))
                || (awaits(object, FOREGROUND) && !is_blocked(object))
            {
                let finish = |object: &mut Value| {
                    retain_metadata(object, "finalizers", |f| f != ORPHAN && f != FOREGROUND)
                };
                self.store.change(resource, name, finish);
            } else if !owners.is_empty() && owners.iter().all(is_lost) {
                let waits = owners.iter().any(|reference| owner(reference).is_some())
                    && has_dependents(object);
                self.store.delete_with(
                    resource,
                    name,
                    if waits { "Foreground" } else { "Background" },
                );
            } else if owners.iter().any(is_void) {
                let release = |object: &mut Value| {
                    retain_metadata(object, "ownerReferences", |r| !is_void(r))
                };
                self.store.change(resource, name, release);
            }
        }
    }
}
