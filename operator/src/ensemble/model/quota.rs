//! ResourceQuotas for the number of pods and the size of claims.

use serde_json::{Value, json};

use super::admission::refusal;
use super::cluster::Cluster;
use super::store::{CLAIMS, text};
use super::volumes::requested_gib;
use crate::calls::ApiCall;

impl Cluster {
    /// Returns the number of pods and the GiB of storage that count against a quota.
    pub(crate) fn usage(&self) -> [u64; 2] {
        let pods = self.store.all("pods").map(|_| 1);
        [pods.sum(), self.store.all(CLAIMS).map(requested_gib).sum()]
    }

    /// Creates or replaces the namespace's quota.
    pub(crate) fn set_quota(&mut self, [pods, storage_gib]: [u64; 2]) {
        let hard =
            json!({"pods": pods.to_string(), "requests.storage": format!("{storage_gib}Gi")});
        self.store.remove("resourcequotas", "quota");
        self.create_admitted("resourcequotas", "quota", json!({"spec": {"hard": hard}}));
        self.count_quota_usage();
    }

    /// Updates the usage in the status of the `ResourceQuota`, as the quota controller does.
    pub(super) fn count_quota_usage(&mut self) {
        for quota in self.store.list("resourcequotas") {
            let [pods, storage_gib] = self.usage();
            let used =
                json!({"pods": pods.to_string(), "requests.storage": format!("{storage_gib}Gi")});
            let status = json!({"hard": quota["spec"]["hard"], "used": used});
            self.store.change("resourcequotas", quota.name(), |quota| {
                quota["status"] = status
            });
        }
    }

    /// Refuses a request that raises the usage above a quota.
    pub(super) fn check_quota(&self, target: &ApiCall, body: &Value) -> Result<(), Value> {
        let name = target
            .name
            .as_deref()
            .unwrap_or(text(body, "/metadata/name"));
        for quota in self.store.all("resourcequotas") {
            let (key, unit, used, requested) = match (target.verb, target.resource.as_str()) {
                ("create", "pods") => ("pods", "", self.usage()[0], 1),
                ("create" | "patch", CLAIMS) => {
                    let before = self.store.get(CLAIMS, name).map_or(0, requested_gib);
                    (
                        "requests.storage",
                        "Gi",
                        self.usage()[1],
                        requested_gib(body).saturating_sub(before),
                    )
                }
                _ => continue,
            };
            let limit = quota["spec"]["hard"][key].as_str().unwrap();
            if requested > 0 && used + requested > limit.trim_end_matches("Gi").parse().unwrap() {
                let message = format!(
                    "{} \"{name}\" is forbidden: exceeded quota: quota, requested: {key}={requested}{unit}, used: \
                     {key}={used}{unit}, limited: {key}={limit}",
                    target.resource
                );
                return Err(refusal(403, "Forbidden", &message, &[]));
            }
        }
        Ok(())
    }
}
