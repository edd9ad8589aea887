//! Decides which servers are behind which client address, and builds the connect strings. Does no I/O.
//!
//! The pods of a dead node stay endpoints for most of a minute, and one attempt to connect to them can use up a
//! session. So a client's next address must lead to another node, and to another zone if it can. The addresses are
//! Services and not pods, because some clients resolve a name only once, and because pods come and go with scaling.
//!
//! Invariant: all servers of a node are behind the same one of three addresses, and a running pod keeps its address,
//! unless a published address would otherwise stay empty. The clients of a pod that moved would try it again under its
//! new address. If all servers are on one node, they are behind every address.
//!
//! A pod starts with the labels of the three addresses, so that it gets clients while no operator runs. The operator leaves
//! it one: that of its node, or else that of its zone. A zone with observers is meant to keep its clients instead, which
//! takes a node behind each address. So an ensemble with observers publishes only two: the first address, and a fourth that
//! combines the other two. Both strings always work, because applications keep copies.

use std::cmp::Reverse;
use std::collections::BTreeMap;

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
pub(super) fn relabelled<'a>(
    ensemble: &ValidatedEnsemble,
    observed: &'a Observed,
) -> BTreeMap<&'a str, Addresses> {
    let scheduled =
        |pods: &BTreeMap<u8, ServerPod>| pods.values().filter(|pod| pod.node.is_some()).count();
    let awaited_voters = usize::from(ensemble.replicas).saturating_sub(scheduled(&observed.voters));
    let awaits_observer = ensemble.observers.groups.iter().any(|group| {
        let found = observed.observers.get(&group.zone);
        found.map_or(0, |found| scheduled(&found.pods)) < usize::from(group.replicas)
    });
    let is_complete = awaited_voters == 0 && !awaits_observer;
    let mut nodes = nodes(observed);
    // No other node could take over, and an address without servers would delay clients.
    let is_alone = matches!(nodes[..], [only] if is_complete || only.address.is_none());
    assign_new(ensemble, &mut nodes, awaited_voters);
    if is_complete {
        fill_empty(ensemble, &mut nodes);
    }
    let addresses_of = |name: &str| -> Addresses {
        let node = nodes.iter().find(|node| node.name == name);
        match node.and_then(|node| node.address) {
            _ if is_alone => (0..=COMBINED).collect(),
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

/// Returns the addresses of the published connect string.
fn published(ensemble: &ValidatedEnsemble) -> &'static [usize] {
    match ensemble.observers.groups.is_empty() {
        true => &[0, 1, 2],
        false => &[0, COMBINED],
    }
}

impl Node<'_> {
    fn is_behind(&self, address: usize) -> bool {
        (self.address).is_some_and(|own| own == address || (own != 0 && address == COMBINED))
    }
}

/// Counts the published addresses without a node.
fn count_empty(ensemble: &ValidatedEnsemble, nodes: &[Node<'_>]) -> usize {
    let is_empty = |address: &&usize| !nodes.iter().any(|node| node.is_behind(**address));
    published(ensemble).iter().filter(is_empty).count()
}

/// Gives each new node an address. The first node of each zone goes first, and then the larger zones, whose loss is the
/// most likely to cost the quorum anyway.
fn assign_new(ensemble: &ValidatedEnsemble, nodes: &mut Vec<Node<'_>>, awaited_voters: usize) {
    let mut new = Vec::from_iter(nodes.extract_if(.., |node| node.address.is_none()));
    loop {
        let in_zone =
            |all: &[Node<'_>], node: &Node<'_>| all.iter().filter(|n| n.zone == node.zone).count();
        let next = new.iter().enumerate().min_by_key(|(_, node)| {
            let assigned = in_zone(nodes, node);
            (assigned > 0, Reverse(assigned + in_zone(&new, node)))
        });
        let Some((index, _)) = next else { return };
        let node = new.remove(index);
        nodes.push(with_best_address(ensemble, nodes, node, awaited_voters));
    }
}

/// Moves the newest nodes whose move fills an empty address.
fn fill_empty(ensemble: &ValidatedEnsemble, nodes: &mut Vec<Node<'_>>) {
    for index in (0..nodes.len()).rev() {
        let mut moved = nodes.clone();
        let node = moved.remove(index);
        moved.push(with_best_address(ensemble, &moved, node, 0));
        if count_empty(ensemble, &moved) < count_empty(ensemble, nodes) {
            *nodes = moved;
        }
    }
}

/// Returns `node` with the address that leaves the fewest addresses empty once the awaited voters run, then that suits
/// its zone best, and then that has the fewest nodes.
fn with_best_address<'a>(
    ensemble: &ValidatedEnsemble,
    others: &[Node<'a>],
    node: Node<'a>,
    awaited_voters: usize,
) -> Node<'a> {
    let has_observers =
        (ensemble.observers.groups.iter()).any(|group| Some(group.zone.as_str()) == node.zone);
    let neighbours =
        || (others.iter()).filter(|other| node.zone.is_some() && other.zone == node.zone);
    let cost = |address: &usize| {
        let placed = Node {
            address: Some(*address),
            ..node
        };
        let empty = count_empty(ensemble, &[others, &[placed]].concat());
        let in_zone = match has_observers {
            true => neighbours()
                .filter(|n| n.is_behind(0) == (*address == 0))
                .count(),
            false => usize::from(!neighbours().any(|n| n.is_behind(*address))),
        };
        let sharing = others.iter().filter(|n| n.is_behind(*address)).count();
        (empty.saturating_sub(awaited_voters), in_zone, sharing)
    };
    let address = (0..ADDRESS_COUNT).min_by_key(cost);
    Node { address, ..node }
}

/// Explains why the connect string leads clients out of `zone`, if it does.
pub(super) fn remote_clients(observed: &Observed, zone: &str) -> Option<String> {
    let nodes = nodes(observed);
    let in_zone = Vec::from_iter(nodes.iter().filter(|node| node.zone == Some(zone)));
    let is_served =
        |address| (in_zone.iter()).any(|node| node.address.is_none() || node.is_behind(address));
    let more = "the zone needs two schedulable nodes and two observers";
    let (effect, remedy) = match in_zone[..] {
        _ if in_zone.len() == nodes.len() => return None,
        [] => ("no server runs in this zone, so all", more),
        [_] => ("this zone's servers are on one node, so half", more),
        _ if is_served(0) && is_served(COMBINED) => return None,
        _ => (
            "this zone's nodes are behind the same address, so half",
            "drain one of its nodes, and uncordon it again",
        ),
    };
    Some(format!(
        "{effect} of its clients connect to other zones; to keep them, {remedy}"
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
    let has_two = published(ensemble).contains(&COMBINED);
    let exists = |services: &Vec<String>| {
        !services.is_empty()
            && services
                .iter()
                .all(|name| observed.services.contains_key(name))
    };
    let hosts_of =
        |services: Vec<String>| Vec::from_iter(services.iter().map(|s| ensemble.service_host(s)));
    let choices = has_two.then_some(two).into_iter().chain([three]);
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
