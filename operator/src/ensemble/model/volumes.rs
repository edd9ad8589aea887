//! The storage driver, which provisions, expands and destroys volumes, and the protection of claims that are in use.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::{Value, json};

use super::clock;
use super::cluster::Cluster;
use super::sets::split_ordinal;
use super::store::{CLAIMS, Object, text};
use super::zab::Zab;

pub(super) const PROTECTION: &str = "kubernetes.io/pvc-protection";

/// The name of the only StorageClass that does not exist in the simulated cluster.
pub(crate) const MISSING_CLASS: &str = "mistyped";

pub(super) fn is_bindable(claim: &Value) -> bool {
    !["", MISSING_CLASS].contains(&text(claim, "/spec/storageClassName"))
}

/// Parses a quantity in `Gi`, the only unit that the tests use for volumes; 0 for a missing one.
pub(super) fn gib(quantity: &str) -> u64 {
    quantity
        .strip_suffix("Gi")
        .map_or(0, |number| number.parse().unwrap())
}

pub(super) fn requested_gib(claim: &Value) -> u64 {
    gib(text(claim, "/spec/resources/requests/storage"))
}

/// Returns the id of the voter to which a claim belongs.
pub(super) fn voter_of(claim: &str) -> Option<u8> {
    let (prefix, ordinal) = split_ordinal(claim);
    prefix.ends_with("-voter").then_some(ordinal + 1)
}

impl Cluster {
    /// Runs the storage driver, which processes each claim with a probability of `percent` percent.
    pub(super) fn run_storage(&mut self, zab: &mut Zab, percent: u64) {
        for claim in self.store.list(CLAIMS) {
            let (_, pod) = claim.name().split_once('-').unwrap();
            let pod = self.store.object("pods", pod).cloned();
            let pod = pod.filter(|pod| !pod["spec"]["nodeName"].is_null());
            if claim.is_terminating() {
                self.check_claim_deletion(zab, &claim);
            }
            if claim["status"].is_null() && is_bindable(&claim) {
                self.provide_capacity(&claim);
            } else if zab.dice.percent(percent) {
                match pod {
                    None if claim.is_terminating() => self.destroy_volume(zab, claim.name()),
                    _ if claim["status"].is_null() => {}
                    // If `percent` is below 100, an expansion sometimes completes only after the volume is mounted again.
                    pod => self.expand(&claim, pod.as_deref(), !zab.dice.percent(percent)),
                }
            }
        }
    }

    fn provide_capacity(&mut self, claim: &Object) {
        let status = json!({"phase": "Bound", "capacity": claim["spec"]["resources"]["requests"]});
        self.store.change(CLAIMS, claim.name(), |claim| {
            (claim["spec"]["volumeName"], claim["status"]) = (json!("volume"), status);
        });
    }

    fn expand(&mut self, claim: &Object, pod: Option<&Object>, needs_mount: bool) {
        if requested_gib(claim) <= gib(text(claim, "/status/capacity/storage")) {
            return;
        }
        match claim["status"]["conditions"][0]["lastTransitionTime"].as_str() {
            Some(since)
                if pod.is_none_or(|pod| text(pod, "/metadata/creationTimestamp") < since) => {}
            None if needs_mount => {
                let pending = json!([{
                    "type": "FileSystemResizePending", "status": "True", "lastTransitionTime": Time(clock()),
                }]);
                self.store.change(CLAIMS, claim.name(), |claim| {
                    claim["status"]["conditions"] = pending
                });
            }
            Some(_) | None => self.provide_capacity(claim),
        }
    }

    fn destroy_volume(&mut self, zab: &mut Zab, claim: &str) {
        self.store.remove(CLAIMS, claim);
        if let Some(id) = voter_of(claim) {
            zab.journal
                .record(format!("the volume of {id} is destroyed"));
            if self.lost_volumes.remove(&id) {
                self.nodes_down.remove(&id);
            }
            self.note_volume_loss(zab, id);
            zab.erase(id);
        }
    }

    /// Returns the name of the data claim of a voter.
    pub(crate) fn claim_of(&self, id: u8) -> String {
        format!("data-{}", self.pod_of(id))
    }

    /// Destroys the pod and the volume of a voter, as the loss of a node with local storage does.
    pub(crate) fn lose_volume(&mut self, zab: &mut Zab, id: u8) {
        self.lose_pod(zab, &self.pod_of(id));
        self.store.remove(CLAIMS, &self.claim_of(id));
        zab.erase(id);
    }
}
