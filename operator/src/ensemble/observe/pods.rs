//! Converts Kubernetes pods into `ServerPod`, the planner's view of a server's pod.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::jiff::Timestamp;

use super::ZONE_LABEL;
use super::changes::changes;
use super::containers::{self, ContainerProblem, Fault, is_crashing, pod_problem, server};
use super::outages::{OutageCause, outage_cause};
use crate::ensemble::build::{ADDRESS_LABELS, CONFIG_ANNOTATION, ConfigFile, mounted_trust};
use crate::ensemble::validate::ValidatedEnsemble;
use crate::ensemble::validate::peer_trust::PeerTrust;
use crate::members::MemberReport;

/// Describes a pod with `serves_other_ensemble`, after its name.
pub(in crate::ensemble) const SERVES_OTHER_ENSEMBLE: &str = "serves the data of another ensemble";

/// The indexes of the connect string's addresses that lead to a pod.
pub(crate) type Addresses = BTreeSet<usize>;

/// The observed state of one server and its pod.
#[derive(Clone, Debug, Default)]
pub struct ServerPod {
    /// Name of the pod.
    pub pod: String,
    /// The pod's UID, used as the precondition when deleting it.
    pub uid: String,
    /// The node that the pod is scheduled on.
    pub node: Option<String>,
    /// The zone of the pod's node.
    pub zone: Option<String>,
    /// The addresses of the connect string whose labels the pod has.
    pub addresses: Addresses,
    /// The StatefulSet revision that the pod was created from (`controller-revision-hash`).
    pub revision: Option<String>,
    /// The image of the server container.
    pub image: Option<String>,
    /// Creation time of the pod.
    pub created: Option<Timestamp>,
    /// The time at which the pod became ready; `None` if it is not ready.
    pub ready_since: Option<Timestamp>,
    /// The time at which the pod became unready, or its creation time if it has no `Ready` condition yet. `None` if it
    /// is ready.
    pub unready_since: Option<Timestamp>,
    /// Whether the pod is being deleted.
    pub terminating: bool,
    /// The end of the grace period of a pod that is being deleted.
    pub deletion_deadline: Option<Timestamp>,
    /// The pod's IP address, once it has one.
    pub ip: Option<IpAddr>,
    /// Whether the server container has exited and is not running now.
    pub crashing: bool,
    /// The kubelet's or scheduler's message about why the pod is not running.
    pub problem: Option<String>,
    /// The category of the pod's problem; `None` if there is no problem or it may be transient.
    pub fault: Option<Fault>,
    /// Id of the other ensemble that the server's volume belongs to, if the server refuses to start for that reason.
    pub foreign_ensemble_id: Option<String>,
    /// Whether the pod has the init container that restores a backup.
    pub has_restore_container: bool,
    /// Whether the pod is restoring a backup right now, which can take a long time.
    pub restoring: bool,
    /// Why the server went down, if it was evicted, preempted or crashed.
    pub outage_cause: Option<OutageCause>,
    /// Fingerprint of the restart-requiring settings that the pod was created with.
    pub config_fingerprint: Option<String>,
    /// The ConfigMap key of the `zoo.cfg` that the pod mounts.
    pub config_key: Option<String>,
    /// The certificate and the CAs that the pod mounts, which it uses between servers unless its phase is `Disabled`.
    pub peer_trust: Option<PeerTrust>,
    /// Descriptions of how the pod differs from its StatefulSet's current template.
    pub changes: Vec<String>,
    /// Whether the server serves the history of another ensemble.
    pub serves_other_ensemble: bool,
    /// The server's status report; `None` if the server did not answer, or serves another ensemble.
    pub report: Option<MemberReport>,
}

impl ServerPod {
    /// Returns the advice to uncordon, as a prefix for other remedies. Empty unless the scheduler reports a cordoned node.
    pub(in crate::ensemble) fn cordon_advice(&self) -> &'static str {
        match &self.problem {
            Some(problem) if problem.contains("were unschedulable") => {
                "if its node is drained for maintenance, it starts once you uncordon that node. Otherwise, "
            }
            _ => "",
        }
    }

    /// Says that the server has joined another ensemble, and how to discard the data that it got there.
    pub(in crate::ensemble) fn other_ensemble_advice(
        &self,
        ensemble: &ValidatedEnsemble,
        has_claims: bool,
    ) -> String {
        let (pod, namespace) = (&self.pod, &ensemble.namespace);
        let claims = match has_claims {
            true => format!("{}, and then ", ensemble.claim_deletion_command(pod)),
            false => String::new(),
        };
        format!(
            "{pod} {SERVES_OTHER_ENSEMBLE}, which it has probably joined at a reused address, and writes through it go there; \
             run {claims}kubectl delete pod {pod} -n {namespace}"
        )
    }

    /// Returns the `zoo.cfg` that the pod mounts.
    pub(in crate::ensemble) fn config_file(&self) -> Option<ConfigFile> {
        Some(ConfigFile {
            key: self.config_key.clone()?,
            fingerprint: self.config_fingerprint.clone()?,
        })
    }

    /// Whether the pod is failing to run: it crashes, Kubernetes reports a problem, or it has no IP address.
    pub fn is_stuck(&self) -> bool {
        self.crashing || self.problem.is_some() || self.ip.is_none()
    }
}

/// Returns the pods of the StatefulSet `set_name` by server id (`id_base` + ordinal). If `set` is given, each pod is
/// compared with its template.
pub(super) fn pods_of(
    pods: &[Pod],
    (set_name, set): (&str, Option<&StatefulSet>),
    id_base: u8,
) -> BTreeMap<u8, ServerPod> {
    let id_of = |pod: &str| {
        let ordinal = pod.strip_prefix(set_name)?.strip_prefix('-')?;
        id_base.checked_add(ordinal.parse().ok()?)
    };
    let read = |pod: &Pod| {
        let mut server = read_pod(pod)?;
        server.changes = set.map_or_else(Vec::new, |set| changes(pod, set));
        Some((id_of(pod.metadata.name.as_deref()?)?, server))
    };
    pods.iter().filter_map(read).collect()
}

pub(in crate::ensemble) fn read_pod(pod: &Pod) -> Option<ServerPod> {
    let metadata = &pod.metadata;
    let status = pod.status.as_ref();
    let conditions = status
        .and_then(|s| s.conditions.as_deref())
        .unwrap_or_default();
    let terminating = metadata.deletion_timestamp.is_some();
    // Ignore the container states of a terminating pod: its containers are expected to exit.
    let running = status.filter(|_| !terminating);
    let ready = conditions.iter().find(|c| c.type_ == "Ready");
    let is_ready = ready.is_some_and(|c| c.status == "True");
    let created = metadata.creation_timestamp.as_ref().map(|time| time.0);
    let changed = ready
        .and_then(|c| c.last_transition_time.as_ref())
        .map(|time| time.0);
    let labels = metadata.labels.as_ref();
    let label = |key: &str| labels.and_then(|labels| labels.get(key)).cloned();
    let annotations = metadata.annotations.as_ref();
    let unscheduled = conditions
        .iter()
        .find(|c| c.type_ == "PodScheduled" && c.status == "False")
        .and_then(|c| c.message.clone())
        .map(|words| ContainerProblem {
            fault: Some(Fault::Unschedulable).filter(|_| !terminating),
            message: words,
        });
    let (trouble, fault) = match running.and_then(pod_problem).or(unscheduled) {
        Some(trouble) => (Some(trouble.message), trouble.fault),
        None => (None, None),
    };
    Some(ServerPod {
        pod: metadata.name.clone()?,
        uid: metadata.uid.clone()?,
        node: pod.spec.as_ref().and_then(|spec| spec.node_name.clone()),
        zone: label(ZONE_LABEL),
        addresses: (ADDRESS_LABELS.into_iter().enumerate())
            .filter_map(|(index, key)| (label(key)? == "true").then_some(index))
            .collect(),
        revision: label("controller-revision-hash"),
        image: pod
            .spec
            .as_ref()
            .and_then(super::server_image)
            .map(str::to_owned),
        created,
        ready_since: changed.filter(|_| is_ready),
        unready_since: changed.or(created).filter(|_| !is_ready),
        terminating,
        deletion_deadline: metadata.deletion_timestamp.as_ref().map(|time| time.0),
        ip: status
            .and_then(|s| s.pod_ip.as_deref())
            .and_then(|ip| ip.parse().ok()),
        crashing: running.and_then(server).is_some_and(is_crashing),
        foreign_ensemble_id: running
            .and_then(server)
            .and_then(containers::foreign_ensemble),
        peer_trust: pod.spec.as_ref().and_then(mounted_trust),
        problem: trouble,
        fault,
        has_restore_container: containers::has_restore_container(pod),
        restoring: running.is_some_and(containers::is_restoring),
        outage_cause: outage_cause(pod),
        config_fingerprint: annotations
            .and_then(|all| all.get(CONFIG_ANNOTATION))
            .cloned(),
        config_key: pod.spec.as_ref().and_then(ConfigFile::mounted_key),
        changes: Vec::new(),
        serves_other_ensemble: false,
        report: None,
    })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn server_exit_in_a_terminating_pod_is_not_a_crash() {
        let mut pod = json!({
            "metadata": { "name": "a-voter-0", "uid": "u" },
            "status": { "containerStatuses": [{
                "name": "quorate", "image": "", "imageID": "", "ready": false, "restartCount": 0,
                "state": { "terminated": { "exitCode": 0 } },
            }] },
        });
        let read = |pod: &Value| {
            let pod = read_pod(&serde_json::from_value(pod.clone()).unwrap()).unwrap();
            (pod.crashing, pod.problem)
        };
        let trouble = "ended with code 0: it left no message".to_owned();
        assert_eq!(read(&pod), (true, Some(trouble)));
        pod["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z");
        assert_eq!(read(&pod), (false, None));
    }

    /// Builds a `ContainerStatus` as JSON.
    fn container(name: &str, state: Value) -> Value {
        json!({
            "name": name, "image": "", "imageID": "", "ready": false, "restartCount": 1, "state": state,
        })
    }

    #[test]
    fn only_an_exit_of_the_server_container_counts_as_a_crash() {
        let runs = || json!({ "running": {} });
        let ended = || json!({ "terminated": { "exitCode": 1, "message": "no port" } });
        let read = |status: Value| {
            let pod = json!({ "metadata": { "name": "a-voter-0", "uid": "u" }, "status": status });
            let pod = read_pod(&serde_json::from_value(pod).unwrap()).unwrap();
            (pod.crashing, pod.problem.unwrap_or_default())
        };
        let sidecar_ends = read(json!({
            "containerStatuses": [container("mesh", ended()), container("quorate", runs())],
        }));
        let said = "container mesh: ended with code 1: no port".to_owned();
        assert_eq!(sidecar_ends, (false, said.clone()));
        let server_ends = read(json!({
            "containerStatuses": [container("mesh", runs()), container("quorate", ended())],
        }));
        let of_server = "ended with code 1: no port".to_owned();
        assert_eq!(server_ends, (true, of_server));
        // The server container waits for the init containers, which include native sidecars.
        let waits = json!({ "waiting": { "reason": "PodInitializing" } });
        let mut server = container("quorate", waits);
        server["restartCount"] = json!(0);
        let early = read(json!({
            "initContainerStatuses": [container("mesh", ended())],
            "containerStatuses": [server],
        }));
        assert_eq!(early, (false, said));
    }
}
