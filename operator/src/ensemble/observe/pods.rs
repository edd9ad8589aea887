//! The pods of servers, as the kubelets and the scheduler report them.

use std::collections::BTreeMap;
use std::net::IpAddr;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::jiff::Timestamp;

use super::ZONE_LABEL;
use super::changes::changes;
use super::containers::{self, Fault, Trouble, is_crashing, server, trouble};
use super::departures::{Departure, departure};
use crate::ensemble::build::CONFIG_ANNOTATION;
use crate::members::MemberReport;

/// The pod of one server.
#[derive(Clone, Debug, Default)]
pub struct ServerPod {
    /// Name of the pod.
    pub pod: String,
    /// Its uid, the precondition of any deletion.
    pub uid: String,
    /// Node that it is bound to.
    pub node: Option<String>,
    /// Zone of that node.
    pub zone: Option<String>,
    /// Revision that it was made from.
    pub revision: Option<String>,
    /// When it was made.
    pub created: Option<Timestamp>,
    /// Since when the kubelet has called it ready; `None` while it is not.
    pub ready_since: Option<Timestamp>,
    /// Since when the kubelet has called it unready, from its creation on; `None` while it is ready.
    pub unready_since: Option<Timestamp>,
    /// Whether it is on its way out.
    pub terminating: bool,
    /// Address, once it runs.
    pub ip: Option<IpAddr>,
    /// Whether the container of the server ends again and again.
    pub crashing: bool,
    /// What Kubernetes says keeps it from running.
    pub trouble: Option<String>,
    /// What of that a person has to do something about.
    pub fault: Option<Fault>,
    /// Whether it has the container that restores a backup.
    pub restores: bool,
    /// Whether that runs now, which may take long.
    pub restoring: bool,
    /// What took it away without the operator.
    pub departure: Option<Departure>,
    /// The fingerprint of the settings that it was made with.
    pub settings: Option<String>,
    /// In what it differs from the template that is there.
    pub changes: Vec<String>,
    /// What the server says; `None` when it did not answer.
    pub report: Option<MemberReport>,
}

/// The pods of a set by server id, compared with its template where there is one.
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
    // A container that ends because its pod has to go is no trouble.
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
        .map(|words| Trouble {
            fault: Some(Fault::Place).filter(|_| !terminating),
            words,
        });
    let (trouble, fault) = match running.and_then(trouble).or(unscheduled) {
        Some(trouble) => (Some(trouble.words), trouble.fault),
        None => (None, None),
    };
    Some(ServerPod {
        pod: metadata.name.clone()?,
        uid: metadata.uid.clone()?,
        node: pod.spec.as_ref().and_then(|spec| spec.node_name.clone()),
        zone: label(ZONE_LABEL),
        revision: label("controller-revision-hash"),
        created,
        ready_since: changed.filter(|_| is_ready),
        unready_since: changed.or(created).filter(|_| !is_ready),
        terminating,
        ip: status
            .and_then(|s| s.pod_ip.as_deref())
            .and_then(|ip| ip.parse().ok()),
        crashing: running.and_then(server).is_some_and(is_crashing),
        trouble,
        fault,
        restores: containers::restores(pod),
        restoring: running.is_some_and(containers::is_restoring),
        departure: departure(pod),
        settings: annotations
            .and_then(|all| all.get(CONFIG_ANNOTATION))
            .cloned(),
        changes: Vec::new(),
        report: None,
    })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn a_server_that_ends_with_its_pod_does_not_crash() {
        let mut pod = json!({
            "metadata": { "name": "a-voter-0", "uid": "u" },
            "status": { "containerStatuses": [{
                "name": "quorate", "image": "", "imageID": "", "ready": false, "restartCount": 0,
                "state": { "terminated": { "exitCode": 0 } },
            }] },
        });
        let read = |pod: &Value| {
            let pod = read_pod(&serde_json::from_value(pod.clone()).unwrap()).unwrap();
            (pod.crashing, pod.trouble)
        };
        let trouble = "ended with code 0: it left no message".to_owned();
        assert_eq!(read(&pod), (true, Some(trouble)));
        pod["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z");
        assert_eq!(read(&pod), (false, None));
    }

    /// A container as its kubelet reports it.
    fn container(name: &str, state: Value) -> Value {
        json!({
            "name": name, "image": "", "imageID": "", "ready": false, "restartCount": 1, "state": state,
        })
    }

    #[test]
    fn the_server_is_found_by_the_name_of_its_container() {
        let runs = || json!({ "running": {} });
        let ended = || json!({ "terminated": { "exitCode": 1, "message": "no port" } });
        let read = |status: Value| {
            let pod = json!({ "metadata": { "name": "a-voter-0", "uid": "u" }, "status": status });
            let pod = read_pod(&serde_json::from_value(pod).unwrap()).unwrap();
            (pod.crashing, pod.trouble.unwrap_or_default())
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
        // A server waits for the containers that start before it, sidecars among them.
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
