//! Finds and checks the Services that route to the old ZooKeeper servers.

use std::collections::BTreeMap;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{Pod, PodTemplateSpec, Service};
use kube::ResourceExt;
use quorate_crd::Risk;

use crate::{Blocker, Installation, PEER_PORTS};

/// Labels that the StatefulSet controller sets to a different value on each pod.
const PER_POD_LABELS: [&str; 2] = [
    "statefulset.kubernetes.io/pod-name",
    "apps.kubernetes.io/pod-index",
];

/// Returns `template` plus the labels that were added to `pods` after creation. Stackable's client Service selects by
/// such a label.
pub fn with_labels_of(template: &PodTemplateSpec, pods: &[Pod]) -> PodTemplateSpec {
    let added = pods.iter().flat_map(|pod| pod.labels().clone());
    let added = added.filter(|(key, _)| !PER_POD_LABELS.contains(&key.as_str()));
    let mut template = template.clone();
    let metadata = template.metadata.get_or_insert_default();
    let mut labels: BTreeMap<String, String> = added.collect();
    labels.extend(metadata.labels.take().unwrap_or_default());
    metadata.labels = Some(labels);
    template
}

/// Whether the Service's selector matches the labels of the pod template. An empty selector matches nothing.
pub fn selects(service: &Service, template: &PodTemplateSpec) -> bool {
    let selector = service.spec.as_ref().and_then(|s| s.selector.as_ref());
    let labels = template.metadata.as_ref().and_then(|m| m.labels.as_ref());
    selector.zip(labels).is_some_and(|(selector, labels)| {
        let is_there = |(key, value)| labels.get(key) == Some(value);
        !selector.is_empty() && selector.iter().all(is_there)
    })
}

/// Returns the `services` that select the pods of `set`. `pods` is a sample of those pods, for labels that the template
/// lacks.
pub fn services_of(set: &StatefulSet, pods: &[Pod], services: &[Service]) -> Vec<Service> {
    let Some(spec) = &set.spec else {
        return Vec::new();
    };
    let template = with_labels_of(&spec.template, pods);
    let selecting = services.iter().filter(|s| selects(s, &template));
    selecting.cloned().collect()
}

/// Whether the Service load-balances client connections over pods that are not ready.
fn balances_over_unready_pods(service: &Service) -> bool {
    service.spec.as_ref().is_some_and(|spec| {
        let mut ports = spec.ports.iter().flatten();
        spec.publish_not_ready_addresses == Some(true)
            && spec.cluster_ip.as_deref() != Some("None")
            && ports.any(|port| !PEER_PORTS.contains(&port.port))
    })
}

impl Installation {
    /// Returns a blocker for each client Service with `publishNotReadyAddresses`. Such a Service keeps a stopped pod as
    /// an endpoint until the pod object is deleted, which is after its IP is gone. A client that connects in between
    /// gets no response, and a client with only one server address waits for its whole session timeout.
    pub(crate) fn unready_endpoints(&self) -> impl Iterator<Item = Blocker> {
        let namespace = self.set.namespace().unwrap_or_default();
        let services = self.services.iter();
        let names = services.filter(|s| balances_over_unready_pods(s));
        names.map(ResourceExt::name_any).map(move |name| Blocker {
            text: format!(
                "Service {name} also routes to pods that have stopped, so its clients can lose their sessions; run \
                 kubectl patch service {name} -n {namespace} -p '{{\"spec\":{{\"publishNotReadyAddresses\":false}}}}'"
            ),
            risk: Some(Risk::UnreadyEndpoints),
        })
    }
}
