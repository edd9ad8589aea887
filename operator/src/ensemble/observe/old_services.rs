//! The Services of the old ensemble of a migration: their selectors, and their ports at the new servers.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{PodTemplateSpec, Service, ServicePort};
use k8s_openapi::api::discovery::v1::{EndpointPort, EndpointSlice};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::ResourceExt;
use quorate_crd::{ClientTlsMode, MIGRATE_TO_ANNOTATION};
use quorate_preflight::selects;

use crate::ensemble::build::{client_ports, voter_labels};
use crate::ensemble::validate::ValidatedEnsemble;
use crate::ensemble::validate::migration::MigrationSpec;

/// Ports for clients with TLS: Apache's, Stackable's, Bitnami's.
const SECURE_PORTS: [i32; 3] = [2281, 2282, 3181];

/// A Service of the old ensemble.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct OldService {
    /// Its name.
    pub name: String,
    /// Its ports that the new servers have, with their numbers there.
    pub ports: Vec<EndpointPort>,
    /// Whether its addresses are IPv6.
    pub is_ipv6: bool,
    /// Whether it has pods that are not ready.
    pub publishes_unready: bool,
    /// Whether its slice is there.
    pub has_slice: bool,
    /// `None` if another selector would not do: it is headless, or its target ports are not those of the new pods.
    pub selector: Option<Selector>,
}

/// Annotation of a Service with the selector that it gets back in a rollback, as JSON.
pub const OLD_SELECTOR_ANNOTATION: &str = "quorate.dev/old-selector";

type Labels = BTreeMap<String, String>;

/// The selector of an old client Service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Selector {
    /// Version of the Service.
    pub resource_version: Option<String>,
    /// What it selects.
    pub current: Labels,
    /// What it was before this ensemble changed it; `None` if it has not.
    pub old: Option<Labels>,
}

impl Selector {
    fn of(ensemble: &ValidatedEnsemble, spec: &MigrationSpec, service: &Service) -> Self {
        let annotations = service.annotations();
        let is_ours = annotations.get(MIGRATE_TO_ANNOTATION) == Some(&ensemble.name);
        let old = annotations.get(OLD_SELECTOR_ANNOTATION).filter(|_| is_ours);
        let current = service.spec.as_ref().and_then(|s| s.selector.clone());
        let current = current.unwrap_or_default();
        // The owner of the Service may have erased the annotation and left the selector.
        let recorded = spec
            .record
            .as_ref()
            .filter(|_| selects_new_pods(&current, ensemble));
        let recorded = recorded.and_then(|record| record.selectors.get(&service.name_any()));
        Self {
            resource_version: service.resource_version(),
            // Without a selector to go back to, the Service is left as it is.
            old: old
                .and_then(|text| serde_json::from_str(text).ok())
                .or(recorded.cloned()),
            current,
        }
    }

    /// The selector for the way back.
    pub fn original(&self) -> &Labels {
        self.old.as_ref().unwrap_or(&self.current)
    }

    fn was_changed(&self) -> bool {
        self.old.is_some()
    }

    /// Whether somebody has undone the change. It is not made again: Argo CD or Flux would undo it each time.
    pub fn was_reverted(&self, ensemble: &ValidatedEnsemble) -> bool {
        self.was_changed() && self.current != voter_labels(ensemble)
    }
}

fn selects_new_pods(selector: &Labels, ensemble: &ValidatedEnsemble) -> bool {
    let labels = voter_labels(ensemble);
    labels
        .iter()
        .all(|(key, value)| selector.get(key) == Some(value))
}

/// The Services that select pods of this template, and those that did.
pub(in crate::ensemble) fn old_services(
    ensemble: &ValidatedEnsemble,
    spec: &MigrationSpec,
    template: Option<&PodTemplateSpec>,
    services: &[Service],
    slices: &[EndpointSlice],
) -> Vec<OldService> {
    let read = |service| old_service(ensemble, spec, template, service, slices);
    services.iter().filter_map(read).collect()
}

fn old_service(
    ensemble: &ValidatedEnsemble,
    spec: &MigrationSpec,
    template: Option<&PodTemplateSpec>,
    service: &Service,
    slices: &[EndpointSlice],
) -> Option<OldService> {
    let (name, of_service) = (service.name_any(), service.spec.as_ref()?);
    let wanted = ensemble.slice_name(&name);
    let slice = slices.iter().find(|slice| slice.name_any() == wanted);
    let selector = Selector::of(ensemble, spec, service);
    let all_ports = || of_service.ports.iter().flatten();
    let selected = all_ports().filter_map(|port| selected_port(ensemble, port));
    let selected: Vec<EndpointPort> = selected.collect();
    let ports: Vec<EndpointPort> = match template.filter(|template| selects(service, template)) {
        Some(template) => {
            let port = |port| new_port(ensemble, spec, template, port);
            all_ports().filter_map(port).collect()
        }
        None if selector.was_changed() => selected.clone(),
        None => slice?.ports.clone().unwrap_or_default(),
    };
    let family = of_service.ip_families.iter().flatten().next();
    let is_headless = of_service.cluster_ip.as_deref() == Some("None");
    let is_for_clients = |port: &&EndpointPort| !matches!(port.port, Some(2888 | 3888));
    let fits = !selected.is_empty() && ports.iter().filter(is_for_clients).eq(&selected);
    let selector = Some(selector).filter(|s| s.was_changed() || (fits && !is_headless));
    (is_headless || selector.is_some() || !ports.is_empty()).then(|| OldService {
        name,
        selector,
        ports,
        is_ipv6: family.is_some_and(|family| family == "IPv6"),
        publishes_unready: of_service.publish_not_ready_addresses == Some(true),
        has_slice: slice.is_some(),
    })
}

/// Where the new servers serve a port of an old Service; `None` if they do not.
fn new_port(
    ensemble: &ValidatedEnsemble,
    spec: &MigrationSpec,
    template: &PodTemplateSpec,
    port: &ServicePort,
) -> Option<EndpointPort> {
    let old = match &port.target_port {
        None => port.port,
        Some(IntOrString::Int(number)) => *number,
        Some(IntOrString::String(name)) => {
            let containers = template.spec.iter().flat_map(|pod| &pod.containers);
            let mut ports = containers.flat_map(|container| container.ports.iter().flatten());
            ports
                .find(|p| p.name.as_ref() == Some(name))?
                .container_port
        }
    };
    let tls = ensemble.tls.client;
    let new = match old {
        2888 | 3888 => old,
        _ if old == i32::from(spec.client_port) && tls != ClientTlsMode::Require => 2181,
        _ if SECURE_PORTS.contains(&old) && tls != ClientTlsMode::Disabled => 2281,
        _ => return None,
    };
    Some(endpoint_port(port, new))
}

/// The client port at which a port of a Service arrives if the Service selects the new pods.
fn selected_port(ensemble: &ValidatedEnsemble, port: &ServicePort) -> Option<EndpointPort> {
    let is_target = |(name, number): &(&str, i32)| match &port.target_port {
        None => port.port == *number,
        Some(IntOrString::Int(target)) => target == number,
        Some(IntOrString::String(target)) => target == name,
    };
    let (_, number) = client_ports(ensemble).into_iter().find(is_target)?;
    Some(endpoint_port(port, number))
}

fn endpoint_port(port: &ServicePort, number: i32) -> EndpointPort {
    EndpointPort {
        name: Some(port.name.clone().unwrap_or_default()),
        port: Some(number),
        protocol: Some("TCP".to_owned()),
        app_protocol: None,
    }
}

#[cfg(test)]
mod tests {
    use quorate_preflight::with_labels_of;
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn a_service_may_select_by_a_label_that_only_the_pods_have() {
        let template = from_value(json!({"metadata": {"labels": {"app": "zk"}}})).unwrap();
        let labels = json!({"mounted": "yes", "statefulset.kubernetes.io/pod-name": "zk-0"});
        let pods = [from_value(json!({"metadata": {"labels": labels}})).unwrap()];
        let template = with_labels_of(&template, &pods);
        for (selector, expected) in [
            (json!({"app": "zk", "mounted": "yes"}), true),
            (json!({"mounted": "no"}), false),
            (json!({"statefulset.kubernetes.io/pod-name": "zk-0"}), false),
        ] {
            let service = from_value(json!({"spec": {"selector": selector}})).unwrap();
            assert_eq!(selects(&service, &template), expected, "{selector}");
        }
    }
}
