//! Simulates the StatefulSet controller with the `OnDelete` update strategy and `Parallel` pod management: adoption of orphans,
//! scaling, PersistentVolumeClaims and their retention policies.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Range;

use serde_json::{Value, json};

use super::cluster::Cluster;
use super::store::{CLAIMS, Object, add_metadata, items, retain_metadata, target, text};
use super::volumes::PROTECTION;
use super::zab::Zab;

/// Returns the ordinals of the pods that a StatefulSet asks for.
pub(super) fn ordinals(set: &Value) -> Range<u8> {
    let number = |value: &Value| u8::try_from(value.as_u64().unwrap_or(0)).unwrap();
    let start = number(&set["spec"]["ordinals"]["start"]);
    start..start + number(&set["spec"]["replicas"])
}

/// Splits the name of a pod or a claim into its prefix and its ordinal.
pub(super) fn split_ordinal(name: &str) -> (&str, u8) {
    let (prefix, ordinal) = name.rsplit_once('-').unwrap();
    (prefix, ordinal.parse().unwrap())
}

fn controller_reference(kind: &str, owner: &Object) -> Value {
    let version = if kind == "Pod" { "v1" } else { "apps/v1" };
    json!({"apiVersion": version, "kind": kind, "name": owner.name(), "uid": owner.uid(), "controller": true, "blockOwnerDeletion": true})
}

fn claim_name(template: &Value, pod: &str) -> String {
    format!("{}-{pod}", text(template, "/metadata/name"))
}

impl Cluster {
    /// Runs the StatefulSet controller, which processes each pod with a probability of `percent` percent.
    pub(super) fn run_sets(&mut self, zab: &mut Zab, percent: u64) {
        for set in self.store.list("statefulsets") {
            if set.is_terminating() {
                continue;
            }
            let (revision, wanted) = (self.update_revision(&set), ordinals(&set));
            for pod in self.store.list("pods") {
                let (prefix, ordinal) = split_ordinal(pod.name());
                if prefix == set.name() && zab.dice.percent(percent) {
                    self.manage_pod(&set, &pod, wanted.contains(&ordinal));
                }
            }
            for ordinal in wanted {
                let name = format!("{}-{ordinal}", set.name());
                let is_stuck = self.admission.keeps_pods_away || self.admission.backs_off;
                if self.store.get("pods", &name).is_none() && !is_stuck && zab.dice.percent(percent)
                {
                    self.create_pod(&set, &name, &revision);
                }
            }
        }
    }

    fn update_revision(&mut self, set: &Object) -> String {
        let generation = &set["metadata"]["generation"];
        if set["status"]["observedGeneration"] == *generation {
            return text(set, "/status/updateRevision").to_owned();
        }
        let mut hasher = DefaultHasher::new();
        set["spec"]["template"].hash(&mut hasher);
        let revision = format!("{:x}", hasher.finish());
        let status =
            json!({"replicas": 0, "observedGeneration": generation, "updateRevision": revision});
        self.store
            .change("statefulsets", set.name(), |set| set["status"] = status);
        revision
    }

    fn manage_pod(&mut self, set: &Object, pod: &Object, is_wanted: bool) {
        match pod.owners().first() {
            Some(owner) if owner["uid"] == set.uid() => {}
            None if !pod.is_terminating() => {
                let owner = controller_reference("StatefulSet", set);
                self.store.change("pods", pod.name(), |pod| {
                    add_metadata(pod, "ownerReferences", owner)
                });
            }
            Some(_) | None => return,
        }
        self.apply_retention(set, pod, is_wanted);
        if !is_wanted {
            self.store.delete_with("pods", pod.name(), "Background");
        } else if pod["spec"]["nodeName"].is_null() {
            for template in items(&set["spec"]["volumeClaimTemplates"]) {
                self.create_claim(template, &claim_name(template, pod.name()));
            }
        }
    }

    /// Applies `persistentVolumeClaimRetentionPolicy` by setting the owner of the pod's claims: the pod itself if it is scaled away
    /// and `whenScaled` is `Delete`, or else the StatefulSet if `whenDeleted` is `Delete`.
    fn apply_retention(&mut self, set: &Object, pod: &Object, is_wanted: bool) {
        let deletes =
            |event: &str| set["spec"]["persistentVolumeClaimRetentionPolicy"][event] == "Delete";
        let owner = match deletes("whenScaled") && !is_wanted {
            true => Some(controller_reference("Pod", pod)),
            false => deletes("whenDeleted").then(|| controller_reference("StatefulSet", set)),
        };
        let is_ours =
            |reference: &Value| reference["uid"] == set.uid() || reference["uid"] == pod.uid();
        for template in items(&set["spec"]["volumeClaimTemplates"]) {
            let name = claim_name(template, pod.name());
            let claim = self.store.object(CLAIMS, &name);
            if claim
                .is_some_and(|claim| claim.owners().iter().find(|r| is_ours(r)) != owner.as_ref())
            {
                self.store.change(CLAIMS, &name, |claim| {
                    retain_metadata(claim, "ownerReferences", |reference| !is_ours(reference));
                    if let Some(owner) = owner.clone() {
                        add_metadata(claim, "ownerReferences", owner);
                    }
                });
            }
        }
    }

    /// Creates a pod with its claims, unless admission control rejects an object or a claim is still being deleted.
    fn create_pod(&mut self, set: &Object, name: &str, revision: &str) {
        let mut pod = set["spec"]["template"].clone();
        let mut volumes = items(&pod["spec"]["volumes"]).to_vec();
        for template in items(&set["spec"]["volumeClaimTemplates"]) {
            let claim = claim_name(template, name);
            let is_usable = match self.store.object(CLAIMS, &claim) {
                Some(claim) => {
                    !claim.is_terminating()
                        && claim.owners().iter().all(|owner| owner["kind"] != "Pod")
                }
                None => self.create_claim(template, &claim),
            };
            if !is_usable {
                return;
            }
            volumes.push(json!({"name": template["metadata"]["name"], "persistentVolumeClaim": {"claimName": claim}}));
        }
        pod["metadata"]["labels"]["controller-revision-hash"] = json!(revision);
        pod["metadata"]["ownerReferences"] = json!([controller_reference("StatefulSet", set)]);
        pod["spec"]["volumes"] = Value::Array(volumes);
        self.rewrite_image("pods", &mut pod);
        self.schedule(name, &mut pod);
        self.create_admitted("pods", name, pod);
    }

    fn create_claim(&mut self, template: &Value, name: &str) -> bool {
        let mut claim = template.clone();
        claim["metadata"]["finalizers"] = json!([PROTECTION]);
        if claim["spec"]["storageClassName"].is_null() && !self.lacks_default_class {
            claim["spec"]["storageClassName"] = json!("standard");
        }
        self.create_admitted(CLAIMS, name, claim)
    }

    /// Creates an object in the cluster's namespace. Returns false if it exists or admission refuses it.
    pub(crate) fn create_admitted(
        &mut self,
        resource: &str,
        name: &str,
        mut object: Value,
    ) -> bool {
        object["metadata"]["name"] = json!(name);
        object["metadata"]["namespace"] = json!(self.namespace);
        let admitted = self.admit(&target("create", resource, name), &object).ok();
        let Some(Ok(created)) = admitted.map(|()| self.store.create(resource, object)) else {
            return false;
        };
        // A migration's admission policy reads the status to deny the pods of Apache servers that were already replaced. It cannot
        // deny any until the operator has found the Apache StatefulSet and written that status.
        let is_guarded =
            self.is_recorded() && self.condition("Ready")["reason"] != "OldEnsembleNotFound";
        if resource == "pods" && !is_guarded {
            self.checks.unguarded_pods.insert(created.uid().to_owned());
        }
        true
    }
}
