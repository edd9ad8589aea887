//! Builds EndpointSlices that route the old ensemble's Services to the new servers. Does no I/O.
//!
//! A client Service gets a new selector where possible (see `selectors.rs`). Every other Service gets an
//! operator-managed EndpointSlice in addition to those of Kubernetes. The slice lists each new server under the host
//! name of the old pod, so that clients and old servers that address pods by name still reach it.

use std::net::IpAddr;

use k8s_openapi::api::discovery::v1::{Endpoint, EndpointConditions, EndpointSlice};
use quorate_crd::MigrationStatus;

use super::selectors::new_have_majority;
use crate::ensemble::build::metadata;
use crate::ensemble::observe::{Observed, OldService, ServerPod};
use crate::ensemble::validate::ValidatedEnsemble;

const SERVICE_LABEL: &str = "kubernetes.io/service-name";

/// Label that makes Kubernetes' EndpointSlice controller ignore the operator's slices.
const MANAGED_BY: (&str, &str) = ("endpointslice.kubernetes.io/managed-by", "quorate.dev");

/// Builds an EndpointSlice for each old Service, listing the new servers whose old pods are gone. A slice is created
/// only once it has an endpoint. `refused` names the Services whose selector patch was rejected.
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
        // During the migration, always mark the peer Service's endpoints ready: a new server is unready without a
        // leader, but the old servers must resolve that server's DNS name to elect a leader.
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
