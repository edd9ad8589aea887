//! The Services of the old ensemble lead to the new servers, too. Pure.
//!
//! A client Service gets another selector where that is possible: see `selectors.rs`. Every other one gets an
//! EndpointSlice of ours beside those of Kubernetes. A new server has the host name of the old pod in it, so clients
//! and old servers that know pods by name find it.

use std::net::IpAddr;

use k8s_openapi::api::core::v1::{PodTemplateSpec, Service, ServicePort};
use k8s_openapi::api::discovery::v1::{Endpoint, EndpointConditions, EndpointPort, EndpointSlice};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use kube::ResourceExt;
use quorate_crd::{ClientTlsMode, MigrationStatus};

use super::MigrationSpec;
use super::selectors::{Selector, new_have_majority};
use crate::ensemble::build::{client_ports, metadata};
use crate::ensemble::observe::{Observed, ServerPod};
use crate::ensemble::validate::ValidatedEnsemble;

const SERVICE_LABEL: &str = "kubernetes.io/service-name";

/// The controller of Kubernetes leaves slices alone that name another one.
const MANAGED_BY: (&str, &str) = ("endpointslice.kubernetes.io/managed-by", "quorate.dev");

/// Ports for clients with TLS: Apache's, Stackable's, Bitnami's.
const SECURE_PORTS: [i32; 3] = [2281, 2282, 3181];

/// A Service of the old ensemble.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct OldService {
    /// Its name.
    pub name: String,
    /// Its ports that the new servers have, with their numbers there.
    ports: Vec<EndpointPort>,
    is_ipv6: bool,
    publishes_unready: bool,
    /// Whether its slice is there.
    has_slice: bool,
    /// `None` if another selector would not do: it is headless, or its target ports are not those of the new pods.
    pub(super) selector: Option<Selector>,
}

/// Name of the slice for a Service.
pub(in crate::ensemble) fn slice_name(ensemble: &ValidatedEnsemble, service: &str) -> String {
    format!("{service}-quorate-{}", ensemble.name)
}

/// The Services that select pods of this template, and those that did.
pub(super) fn old_services(
    ensemble: &ValidatedEnsemble,
    spec: &MigrationSpec,
    template: Option<&PodTemplateSpec>,
    services: &[Service],
    slices: &[EndpointSlice],
) -> Vec<OldService> {
    let read = |service: &Service| {
        let (name, of_service) = (service.name_any(), service.spec.as_ref()?);
        let wanted = slice_name(ensemble, &name);
        let slice = slices.iter().find(|slice| slice.name_any() == wanted);
        let selector = Selector::of(ensemble, service);
        let all_ports = || of_service.ports.iter().flatten();
        let selected = all_ports().filter_map(|port| selected_port(ensemble, port));
        let selected: Vec<EndpointPort> = selected.collect();
        let ports: Vec<EndpointPort> = match template.filter(|template| selects(service, template))
        {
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
    };
    services.iter().filter_map(read).collect()
}

fn selects(service: &Service, template: &PodTemplateSpec) -> bool {
    let selector = service.spec.as_ref().and_then(|s| s.selector.as_ref());
    let labels = template.metadata.as_ref().and_then(|m| m.labels.as_ref());
    selector.zip(labels).is_some_and(|(selector, labels)| {
        let is_there = |(key, value)| labels.get(key) == Some(value);
        !selector.is_empty() && selector.iter().all(is_there)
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

/// The slices with the new servers whose old pods are gone. None is created before there is such a server. `refused`
/// names the Services whose selector could not be changed.
pub(in crate::ensemble) fn endpoint_slices(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    record: Option<&MigrationStatus>,
    refused: &[&str],
) -> Vec<EndpointSlice> {
    let Some((spec, record)) = ensemble.migration.as_ref().zip(record) else {
        return Vec::new();
    };
    let has_moved = |id: &u8| {
        let is_stopped = record.moved.contains(id) && !observed.old.pods.contains_key(id);
        ensemble.formation.complete || is_stopped
    };
    let slice = |service: &OldService| {
        let is_needed = service.selector.as_ref().is_none_or(|selector| {
            let failed =
                selector.was_reverted(ensemble) || refused.contains(&service.name.as_str());
            failed && new_have_majority(ensemble, record)
        });
        let servers = observed
            .voters
            .iter()
            .filter(|(id, _)| is_needed && has_moved(id));
        let endpoints = servers.filter_map(|(id, pod)| endpoint(service, spec.pod_of(*id), pod));
        let endpoints: Vec<Endpoint> = endpoints.collect();
        if endpoints.is_empty() && !service.has_slice {
            return None;
        }
        let mut metadata = metadata(ensemble, slice_name(ensemble, &service.name));
        let labels = [(SERVICE_LABEL, service.name.as_str()), MANAGED_BY];
        let labels = labels.map(|(key, value)| (key.to_owned(), value.to_owned()));
        metadata.labels.get_or_insert_default().extend(labels);
        Some(EndpointSlice {
            metadata,
            address_type: if service.is_ipv6 { "IPv6" } else { "IPv4" }.to_owned(),
            endpoints,
            ports: Some(service.ports.clone()),
        })
    };
    observed.old.services.iter().filter_map(slice).collect()
}

fn endpoint(service: &OldService, host_name: String, pod: &ServerPod) -> Option<Endpoint> {
    let fits = |ip: &IpAddr| ip.is_ipv6() == service.is_ipv6;
    let is_ready = pod.ready_since.is_some() && !pod.terminating;
    Some(Endpoint {
        addresses: vec![pod.ip.filter(fits)?.to_string()],
        conditions: Some(EndpointConditions {
            ready: Some(is_ready || service.publishes_unready),
            ..EndpointConditions::default()
        }),
        hostname: Some(host_name),
        node_name: pod.node.clone(),
        zone: pod.zone.clone(),
        ..Endpoint::default()
    })
}

#[cfg(test)]
mod tests;
