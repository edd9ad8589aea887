//! The Apache ensemble that a migration replaces, and the chart's admission policies that protect a migration.

use serde_json::{Value, json};

use super::admission::refusal;
use super::cluster::Cluster;
use super::kubelet::Pod;
use super::settings::membership;
use super::store::{items, merge, text};
use super::zab::{Kind, Launch, OLD_BASE, Zab};
use crate::api_error::POLICY_MESSAGE;

/// Name of the old StatefulSet and of its headless Service.
pub(crate) const OLD: &str = "zookeeper";

/// Name of the old client Service.
pub(crate) const OLD_CLIENTS: &str = "clients";

impl Cluster {
    /// Installs an Apache ZooKeeper ensemble, and configures the `ZkEnsemble` to migrate from it.
    pub(crate) fn with_old_ensemble(mut self) -> Self {
        self.apply_old_chart();
        self.authorize_migration();
        self.edit_spec(|spec| spec["bootstrap"] = json!({"fromEnsemble": {"statefulSet": OLD}}));
        self
    }

    pub(crate) fn authorize_migration(&mut self) {
        let annotations = json!({"quorate.dev/migrate-to": self.name});
        self.store.change("statefulsets", OLD, |set| {
            set["metadata"]["annotations"] = annotations
        });
    }

    /// Creates or resets the objects of a three-server Apache ensemble, as `helm upgrade --install` does.
    pub(crate) fn apply_old_chart(&mut self) {
        let service = |address| json!({"clusterIP": address, "selector": {"app": OLD}, "ports": [{"port": 2181}]});
        let template = json!({"metadata": {"labels": {"app": OLD}}});
        let set = json!({"replicas": 3, "ordinals": null, "serviceName": OLD, "selector": {}, "template": template});
        for (resource, name, spec) in [
            ("services", OLD, service("None")),
            ("services", OLD_CLIENTS, service("10.96.0.9")),
            ("statefulsets", OLD, set),
        ] {
            if !self.create_admitted(resource, name, json!({"spec": spec})) {
                self.store
                    .change(resource, name, |object| merge(&mut object["spec"], &spec));
            }
        }
    }

    /// Returns `status.migration.moved`: the server ids whose votes have moved from the old servers to the new ones.
    pub(crate) fn moved_votes(&self) -> &[Value] {
        items(&self.ensemble()["status"]["migration"]["moved"])
    }

    /// Simulates the admission policy that rejects the pod of an old server whose vote has moved to a new server.
    pub(crate) fn check_admission_policy(&self, pod: &str) -> Result<(), Value> {
        let (ensemble, moved) = (self.ensemble(), self.moved_votes());
        let prefix = format!(
            "{}-",
            text(ensemble, "/spec/bootstrap/fromEnsemble/statefulSet")
        );
        let suffix = pod.strip_prefix(&prefix).unwrap_or_default();
        let is_surplus =
            |ordinal| Some(ordinal) >= ensemble["status"]["formation"]["voters"].as_u64();
        let has_moved = |ordinal: u64| {
            !moved.is_empty() && (moved.contains(&json!(ordinal + 1)) || is_surplus(ordinal))
        };
        match (suffix == "fence-probe" || suffix.parse().is_ok_and(has_moved))
            && !self.admission.lacks_admission_policy
        {
            true => Err(refusal(403, "Forbidden", POLICY_MESSAGE, &[])),
            false => Ok(()),
        }
    }

    /// Simulates the admission policy that forbids deleting a `ZkEnsemble` during a migration, from the moment that a new server
    /// has taken over an Apache server's vote until the migration is finished.
    pub(super) fn forbids_deletion(&self) -> bool {
        !self.moved_votes().is_empty()
            && self.ensemble()["status"]["migration"]["state"] != "Finished"
    }

    /// Starts an Apache server. It is a violation if a new server has already taken over its vote. If the pod was admitted before
    /// the admission policy had a status to read, no operator could have prevented that, so the start just fails.
    pub(super) fn start_old_server(&self, zab: &mut Zab, pod: &Pod) -> Result<(), String> {
        let (id, namespace) = (pod.server_id - OLD_BASE, &self.namespace);
        let is_finished = zab.config().version.0 > 0;
        let has_moved = is_finished
            || zab
                .servers
                .get(&id)
                .is_some_and(|new| new.disk.has_moved_vote);
        if has_moved && self.checks.unguarded_pods.contains(&pod.uid) {
            return Err("not simulated".to_owned());
        }
        if has_moved {
            zab.journal.fail(format!(
                "the old server {id} starts although its vote has moved"
            ));
        }
        let line = |id: u8| {
            format!(
                "server.{id}={OLD}-{}.{OLD}.{namespace}.svc.cluster.local:2888:3888:participant;0.0.0.0:2181",
                id - 1
            )
        };
        let list = membership((1..=3).map(line).collect());
        zab.server(pod.server_id).kind = Kind::Apache {
            is_dynamic: false,
            shows_config: false,
        };
        zab.start(
            pod.server_id,
            Launch {
                list,
                ..Launch::default()
            },
        );
        Ok(())
    }

    pub(crate) fn old_pod_count(&self) -> usize {
        self.pods.values().filter(|pod| pod.is_old()).count()
    }

    /// Counts the endpoints in the operator's EndpointSlice for an old Service; `None` if there is no such slice.
    pub(crate) fn old_endpoints(&self, service: &str) -> Option<usize> {
        let slice = self.store.get(
            "endpointslices",
            &format!("{service}-quorate-{}", self.name),
        )?;
        Some(items(&slice["endpoints"]).len())
    }
}
