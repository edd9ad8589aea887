//! The Services of the old ensemble lead to the new servers, too. Pure.
//!
//! A client Service gets another selector where that is possible: see `selectors.rs`. Every other one gets an
//! EndpointSlice of ours beside those of Kubernetes. A new server has the host name of the old pod in it, so clients
//! and old servers that know pods by name find it.

use std::net::IpAddr;

use k8s_openapi::api::discovery::v1::{Endpoint, EndpointConditions, EndpointSlice};
use quorate_crd::MigrationStatus;

use super::selectors::new_have_majority;
use crate::ensemble::build::metadata;
use crate::ensemble::observe::{Observed, OldService, ServerPod};
use crate::ensemble::validate::ValidatedEnsemble;

const SERVICE_LABEL: &str = "kubernetes.io/service-name";

/// The controller of Kubernetes leaves slices alone that name another one.
const MANAGED_BY: (&str, &str) = ("endpointslice.kubernetes.io/managed-by", "quorate.dev");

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
        // A server is unready without a leader, and old servers need its old name to elect one.
        let names_voters = service.name == record.peer_service && !ensemble.formation.complete;
        let is_always_ready = service.publishes_unready || names_voters;
        let endpoints = servers
            .filter_map(|(id, pod)| endpoint(service, spec.pod_of(*id), pod, is_always_ready));
        let endpoints: Vec<Endpoint> = endpoints.collect();
        if endpoints.is_empty() && !service.has_slice {
            return None;
        }
        let mut metadata = metadata(ensemble, ensemble.slice_name(&service.name));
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

fn endpoint(
    service: &OldService,
    host_name: String,
    pod: &ServerPod,
    is_always_ready: bool,
) -> Option<Endpoint> {
    let fits = |ip: &IpAddr| ip.is_ipv6() == service.is_ipv6;
    let is_ready = pod.ready_since.is_some() && !pod.terminating;
    Some(Endpoint {
        addresses: vec![pod.ip.filter(fits)?.to_string()],
        conditions: Some(EndpointConditions {
            ready: Some(is_ready || is_always_ready),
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
