//! Decides which servers are behind which client address, and builds the connect strings. Does no I/O.
//!
//! The pods of a dead node stay endpoints for most of a minute, and one attempt to connect to them can use up a
//! session. So the connect string has three addresses, and all servers of a node are behind the same one: a client's
//! next address then leads to another node. The addresses are Services and not pods, because some clients resolve a name
//! only once, and because pods come and go with scaling.
//!
//! A client stays in its zone only if each of its addresses has a server there, which takes a node for each. So a larger
//! ensemble publishes only two: the first address, and a fourth that combines the other two. Both strings always work,
//! because applications keep copies.
//!
//! A pod starts with the labels of the three addresses, so that it gets clients while no operator runs. The operator leaves
//! it one. A node keeps its address if it can, because its clients would otherwise try it again under the new one.

use std::collections::{BTreeMap, BTreeSet};

use super::build::{ConnectStrings, SECURE_CLIENT, client_ports};
use super::certificates::{SecretState, covers};
use super::observe::{Addresses, Observed, ServerPod};
use super::plan::Step;
use super::validate::observers::ObserverGroup;
use super::validate::{ADDRESS_COUNT, ValidatedEnsemble};

/// The address of all nodes that are not behind the first one.
const COMBINED: usize = ADDRESS_COUNT;

/// A node that runs servers.
#[derive(Clone, Copy)]
struct Node<'a> {
    name: &'a str,
    zone: Option<&'a str>,
    address: Option<usize>,
}

/// Returns the pods whose labels must change, with their addresses.
pub(super) fn relabelled(observed: &Observed) -> BTreeMap<&str, Addresses> {
    let nodes = assign(nodes(observed));
    let addresses_of = |name: &str| -> Addresses {
        let node = nodes.iter().find(|node| node.name == name);
        match node.and_then(|node| node.address) {
            // No other node could take over, and an address without servers would delay clients.
            _ if nodes.len() == 1 => (0..=COMBINED).collect(),
            None | Some(0) => [0].into(),
            Some(address) => [address, COMBINED].into(),
        }
    };
    let changes = observed.servers().filter_map(|(_, pod)| {
        let wanted = addresses_of(pod.node.as_ref()?);
        (wanted != pod.addresses && !pod.terminating).then_some((pod.pod.as_str(), wanted))
    });
    changes.collect()
}

/// Lists the nodes, oldest first, each with the address of its oldest pod that has exactly one of the three.
fn nodes(observed: &Observed) -> Vec<Node<'_>> {
    let mut pods: Vec<&ServerPod> = observed.servers().map(|(_, pod)| pod).collect();
    pods.sort_by_key(|pod| pod.created);
    let mut nodes: Vec<Node<'_>> = Vec::new();
    for pod in pods {
        let Some(name) = &pod.node else { continue };
        let mut addresses = pod.addresses.range(..COMBINED).copied();
        let address = addresses.next().filter(|_| addresses.next().is_none());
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

/// Counts the defects of an assignment, the worse kind first: groups of nodes that are all behind the same one of the two
/// addresses, and addresses without a node. A group is a zone or the whole ensemble.
fn defects(nodes: &[Node<'_>]) -> (usize, usize) {
    let (mut zones, mut all, mut used) =
        (BTreeMap::<_, Vec<bool>>::new(), Vec::new(), BTreeSet::new());
    for node in nodes {
        let Some(address) = node.address else {
            continue;
        };
        zones.entry(node.zone).or_default().push(address == 0);
        all.push(address == 0);
        used.insert(address);
    }
    let is_one_sided =
        |group: &Vec<bool>| group.len() > 1 && !(group.contains(&true) && group.contains(&false));
    let groups = zones.into_values().chain([all]);
    (
        groups.filter(is_one_sided).count(),
        ADDRESS_COUNT - used.len(),
    )
}

/// Gives each new node an address, and then moves the newest nodes whose move removes a defect.
fn assign(nodes: Vec<Node<'_>>) -> Vec<Node<'_>> {
    let (mut done, new): (Vec<_>, Vec<_>) = nodes.into_iter().partition(|n| n.address.is_some());
    for node in new {
        done.push(node);
        done = best_move(&done, done.len() - 1);
    }
    // Each round removes a defect, so the loop ends.
    while let Some(better) = (0..done.len())
        .rev()
        .map(|index| best_move(&done, index))
        .find(|moved| defects(moved) < defects(&done))
    {
        done = better;
    }
    done
}

/// Returns `nodes` with the best address for the one at `index`: the fewest defects, then the fewest nodes of its zone on
/// the same side, then the fewest nodes with that address.
fn best_move<'a>(nodes: &[Node<'a>], index: usize) -> Vec<Node<'a>> {
    let zone = nodes.get(index).and_then(|node| node.zone);
    let moves = (0..ADDRESS_COUNT).map(|address| {
        let mut moved = nodes.to_vec();
        if let Some(node) = moved.get_mut(index) {
            node.address = Some(address);
        }
        let is_beside = |n: &&Node<'_>| n.zone == zone && (n.address == Some(0)) == (address == 0);
        let beside = moved.iter().filter(is_beside).count();
        let sharing = moved.iter().filter(|n| n.address == Some(address)).count();
        ((defects(&moved), beside, sharing), moved)
    });
    moves
        .min_by_key(|(cost, _)| *cost)
        .map(|(_, moved)| moved)
        .unwrap_or_default()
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
        "{effect}; to keep them, the zone needs two schedulable nodes and two observers"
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
    let mut three = ensemble.address_names();
    let two = Vec::from_iter(
        [0, COMBINED]
            .iter()
            .filter_map(|index| three.get(*index).cloned()),
    );
    three.truncate(ADDRESS_COUNT);
    three.retain(|name| !observed.foreign.contains(&format!("Service {name}")));
    let is_large =
        usize::from(ensemble.replicas) > ADDRESS_COUNT || !ensemble.observers.groups.is_empty();
    let exists = |services: &Vec<String>| {
        !services.is_empty()
            && services
                .iter()
                .all(|name| observed.services.contains_key(name))
    };
    let hosts_of =
        |services: Vec<String>| Vec::from_iter(services.iter().map(|s| ensemble.service_host(s)));
    let choices = is_large.then_some(two).into_iter().chain([three]);
    let choices: Vec<Vec<String>> = choices.filter(exists).map(hosts_of).collect();
    let is_certified =
        |hosts: &&Vec<String>| match observed.certificates.as_ref().map(|seen| &seen.leaf) {
            Some(SecretState::Usable(leaf)) => hosts
                .iter()
                .all(|host| covers(&leaf.certificate.names, host)),
            Some(SecretState::Absent | SecretState::Unusable(_)) | None => false,
        };
    let (plain, single) = (
        choices.first()?,
        vec![ensemble.service_host(&ensemble.client_name())],
    );
    let mut strings = ConnectStrings::default();
    for (name, port) in client_ports(ensemble) {
        let join = |hosts: &[String]| {
            Vec::from_iter(hosts.iter().map(|host| format!("{host}:{port}"))).join(",")
        };
        match name {
            SECURE_CLIENT => {
                strings.tls = Some(join(choices.iter().find(is_certified).unwrap_or(&single)))
            }
            _ => strings.plain = Some(join(plain)),
        }
    }
    Some(strings)
}

#[cfg(test)]
mod tests;
