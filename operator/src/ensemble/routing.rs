//! Decides which servers are behind which client address, and builds the connect strings. Does no I/O.
//!
//! The pods of a dead node stay endpoints for most of a minute, and one attempt to connect to them can use up a
//! session. So the connect string has several addresses, and all servers of a node are behind the same one: a client's
//! next address then leads to another node. The addresses are Services and not pods, because some clients resolve a name
//! only once, and because pods come and go with scaling.
//!
//! A client stays in its zone only if each address has a server there, which takes a node for each. So an ensemble that
//! can have two servers in a zone uses two addresses. Three voters use three, which spreads the clients evenly. An unused
//! address keeps its Service, which refuses connections, so that an earlier connect string still resolves.
//!
//! A pod starts with the labels of all addresses, so that it gets clients while no operator runs. The operator leaves it
//! one. A node keeps its address, because its clients would otherwise try it again under the new one.

use std::collections::{BTreeMap, BTreeSet};

use super::build::{ADDRESS_LABELS, ConnectStrings, SECURE_CLIENT, client_ports};
use super::certificates::{SecretState, covers};
use super::observe::{Addresses, Observed, ServerPod};
use super::plan::Step;
use super::validate::ValidatedEnsemble;
use super::validate::observers::ObserverGroup;

/// Returns the number of addresses in use. It follows the spec and not the pods, so autoscaling does not change it.
fn address_count(ensemble: &ValidatedEnsemble) -> usize {
    let has_one_each = usize::from(ensemble.replicas) <= ADDRESS_LABELS.len();
    match has_one_each && ensemble.observers.groups.is_empty() {
        true => ADDRESS_LABELS.len(),
        false => 2,
    }
}

/// A node that runs servers.
struct Node<'a> {
    name: &'a str,
    zone: Option<&'a str>,
    address: Option<usize>,
}

/// Returns the pods whose labels must change, with their addresses.
pub(super) fn relabelled<'a>(
    ensemble: &ValidatedEnsemble,
    observed: &'a Observed,
) -> BTreeMap<&'a str, Addresses> {
    let nodes = assign(nodes(observed), address_count(ensemble));
    let addresses_of = |name: &str| -> Addresses {
        match &nodes[..] {
            // No other node could take over, and an address without servers would delay clients.
            [_] => (0..ADDRESS_LABELS.len()).collect(),
            nodes => (nodes.iter().filter(|node| node.name == name))
                .filter_map(|node| node.address)
                .collect(),
        }
    };
    let changes = observed.servers().filter_map(|(_, pod)| {
        let wanted = addresses_of(pod.node.as_ref()?);
        (wanted != pod.addresses && !pod.terminating).then_some((pod.pod.as_str(), wanted))
    });
    changes.collect()
}

/// Lists the nodes, each with the address of its oldest pod that has exactly one.
fn nodes(observed: &Observed) -> Vec<Node<'_>> {
    let mut pods: Vec<&ServerPod> = observed.servers().map(|(_, pod)| pod).collect();
    pods.sort_by_key(|pod| pod.created);
    let mut nodes: Vec<Node<'_>> = Vec::new();
    for pod in pods {
        let Some(name) = &pod.node else { continue };
        let address = pod.addresses.first().copied();
        let address = address.filter(|_| pod.addresses.len() == 1);
        match nodes.iter_mut().find(|node| node.name == name) {
            Some(node) => node.address = node.address.or(address),
            None => nodes.push(Node {
                name,
                zone: pod.zone.as_deref(),
                address,
            }),
        }
    }
    nodes
}

/// Gives each node one of `count` addresses: the one with the fewest nodes in its zone, and then overall.
fn assign(mut nodes: Vec<Node<'_>>, count: usize) -> Vec<Node<'_>> {
    for node in &mut nodes {
        node.address.take_if(|address| *address >= count);
    }
    // After a scale-down, the nodes of a zone or of the ensemble can share an address while another one has none.
    let zones: BTreeSet<Option<&str>> = nodes.iter().map(|node| node.zone).collect();
    for zone in zones {
        let of_zone = nodes.iter_mut().filter(|node| node.zone == zone);
        release_shared(of_zone.collect(), count);
    }
    release_shared(nodes.iter_mut().collect(), count);
    let mut done: Vec<Node<'_>> = nodes.extract_if(.., |n| n.address.is_some()).collect();
    for node in nodes {
        let cost = |address: &usize| {
            let sharing = || done.iter().filter(|other| other.address == Some(*address));
            let in_zone = sharing().filter(|other| other.zone == node.zone);
            (in_zone.count(), sharing().count())
        };
        let address = (0..count).min_by_key(cost);
        done.push(Node { address, ..node });
    }
    done
}

/// Takes shared addresses from the newest of `nodes`, until enough of them are free to fill the unused addresses.
fn release_shared(mut nodes: Vec<&mut Node<'_>>, count: usize) {
    let (mut used, mut free) = (BTreeSet::new(), 0);
    // The oldest node of each address stays.
    nodes.retain(|node| {
        free += usize::from(node.address.is_none());
        node.address.is_some_and(|address| !used.insert(address))
    });
    let unfilled = count.saturating_sub(used.len() + free);
    for node in nodes.into_iter().rev().take(unfilled) {
        node.address = None;
    }
}

/// Explains why the connect string leads clients out of `zone`, if it does.
pub(super) fn remote_clients(observed: &Observed, zone: &str) -> Option<String> {
    let nodes = nodes(observed);
    let in_zone = Vec::from_iter(nodes.iter().filter(|node| node.zone == Some(zone)));
    let effect = match in_zone[..] {
        _ if in_zone.len() == nodes.len() => return None,
        [] => "no server runs in this zone, so all of its clients connect to other zones",
        [_] => "this zone's servers are on one node, so half of its clients connect to other zones",
        _ => return None,
    };
    Some(format!(
        "{effect}; to keep them, run servers on two of its nodes, for example with minReplicas: 2"
    ))
}

/// Whether the zone has a ready observer that neither a scale-down nor `step` is about to stop. Otherwise its Service
/// selects the voters.
pub(super) fn has_lasting_observer(
    group: &ObserverGroup,
    observed: &Observed,
    step: Option<&Step>,
) -> bool {
    (group.desired_ids())
        .filter_map(|id| observed.observers.get(&group.zone)?.pods.get(&id))
        .filter(|pod| step.and_then(Step::pod) != Some(&pod.pod))
        .any(|pod| pod.ready_since.is_some() && !pod.terminating)
}

/// Returns the connect strings; `None` while one of their Services is missing, because some clients refuse a list with a
/// name that does not resolve. A Service of another owner is left out.
pub(super) fn connect_strings(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
) -> Option<ConnectStrings> {
    let mut services = ensemble.address_names();
    services.truncate(address_count(ensemble));
    services.retain(|name| !observed.foreign.contains(&format!("Service {name}")));
    if services.is_empty() || !(services.iter()).all(|name| observed.services.contains_key(name)) {
        return None;
    }
    let hosts: Vec<String> = services.iter().map(|s| ensemble.service_host(s)).collect();
    let is_certified = match observed.certificates.as_ref().map(|seen| &seen.leaf) {
        Some(SecretState::Usable(leaf)) => {
            (hosts.iter()).all(|host| covers(&leaf.certificate.names, host))
        }
        Some(SecretState::Absent | SecretState::Unusable(_)) | None => false,
    };
    let mut strings = ConnectStrings::default();
    for (name, port) in client_ports(ensemble) {
        let all: Vec<String> = hosts.iter().map(|host| format!("{host}:{port}")).collect();
        match name {
            SECURE_CLIENT if is_certified => strings.tls = Some(all.join(",")),
            SECURE_CLIENT => {
                let host = ensemble.service_host(&ensemble.client_name());
                strings.tls = Some(format!("{host}:{port}"));
            }
            _ => strings.plain = Some(all.join(",")),
        }
    }
    Some(strings)
}

#[cfg(test)]
mod tests;
