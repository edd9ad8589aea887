//! Simulates the Kubernetes scheduler's volume constraints. Apart from those, a pod's ordinal determines its node.

use serde_json::{Value, json};

use super::cluster::Cluster;
use super::sets::split_ordinal;
use super::store::{CLAIMS, items, text};
use super::volumes::{is_bindable, voter_of};

impl Cluster {
    /// Assigns `pod` to a node, or adds a condition that explains why it is unschedulable.
    pub(super) fn schedule(&self, name: &str, pod: &mut Value) {
        let volumes = items(&pod["spec"]["volumes"]).iter();
        let mut claims = volumes.filter_map(|v| v["persistentVolumeClaim"]["claimName"].as_str());
        let obstacle = claims.find_map(|name| match self.store.get(CLAIMS, name) {
            Some(claim) if is_bindable(claim) => voter_of(name)
                .filter(|id| self.lost_volumes.contains(id))
                .map(|_| "1 node(s) didn't match PersistentVolume's node affinity"),
            Some(_) | None => Some("pod has unbound immediate PersistentVolumeClaims"),
        });
        if let Some(message) = obstacle {
            let condition = json!({"type": "PodScheduled", "status": "False", "message": message});
            pod["status"] = json!({"conditions": [condition]});
        } else {
            pod["spec"]["nodeName"] = json!(format!("node-{}", split_ordinal(name).1 % 3));
        }
    }

    /// Retries scheduling the pods that have no node. Deleting such a pod removes it at once.
    pub(super) fn run_scheduler(&mut self) {
        for pod in self.store.list("pods") {
            if !text(&pod, "/spec/nodeName").is_empty() {
                continue;
            }
            let mut scheduled = Value::clone(&pod);
            self.schedule(pod.name(), &mut scheduled);
            if pod.is_terminating() {
                self.store.remove("pods", pod.name());
            } else if scheduled != **pod {
                self.store
                    .change("pods", pod.name(), |pod| *pod = scheduled);
            }
        }
    }
}
