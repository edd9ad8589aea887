//! Tests that all servers on a node are behind the same client Service, and which Services the connect string lists.

use std::collections::BTreeSet;

use quorate_crd::ClientTlsMode;

use super::*;
use crate::ensemble::observe::{Exposure, ObserverPods};
use crate::ensemble::plan::RestartReason;
use crate::fixtures::{
    certificates, healthy, seconds_ago, valid, valid_with_observers, valid_with_tls,
};
use crate::seeded_rng::SeededRng;

/// Adds a new pod on `node`. The first letter of the node's name is its zone. Ids from 32 on are observers.
fn start(observed: &mut Observed, id: u8, node: &str) {
    let pod = ServerPod {
        pod: id.to_string(),
        node: Some(node.to_owned()),
        zone: Some(node[..1].to_owned()),
        created: Some(seconds_ago(0)),
        addresses: [0, 1, 2].into(),
        ..ServerPod::default()
    };
    pods_of(observed, id).insert(id, pod);
}

fn pods_of(observed: &mut Observed, id: u8) -> &mut BTreeMap<u8, ServerPod> {
    let zone: &mut ObserverPods = observed.observers.entry(String::new()).or_default();
    if id < 32 {
        &mut observed.voters
    } else {
        &mut zone.pods
    }
}

/// Applies the operator's routing labels to the pods, and returns the client addresses that route to each node.
fn settle(observed: &mut Observed) -> BTreeMap<String, Addresses> {
    for (pod, addresses) in relabelled(&observed.clone()) {
        let id = pod.parse().unwrap();
        pods_of(observed, id).get_mut(&id).unwrap().addresses = addresses;
    }
    assert_eq!(relabelled(observed), BTreeMap::new());
    let mut nodes = BTreeMap::<String, Addresses>::new();
    for (_, pod) in observed.servers() {
        let is_combined = pod.addresses.contains(&1) || pod.addresses.contains(&2);
        assert_eq!(pod.addresses.contains(&COMBINED), is_combined);
        nodes
            .entry(pod.node.clone().unwrap())
            .or_default()
            .extend(pod.addresses.range(..COMBINED));
    }
    nodes
}

/// Places `pods` on their nodes, and returns the client addresses that route to each node, ordered by node name.
fn placed(pods: &[(u8, &str)]) -> Vec<Vec<usize>> {
    let mut observed = Observed::default();
    for (id, node) in pods {
        start(&mut observed, *id, node);
    }
    settle(&mut observed)
        .into_values()
        .map(Vec::from_iter)
        .collect()
}

#[test]
fn single_node_is_behind_all_addresses_and_three_nodes_behind_one_each() {
    assert_eq!(placed(&[(1, "a1"), (2, "a1"), (3, "a1")]), [[0, 1, 2]]);
    assert_eq!(placed(&[(1, "a1"), (2, "a2"), (3, "a3")]), [[0], [1], [2]]);
    assert_eq!(placed(&[(1, "a1"), (2, "b1"), (3, "c1")]), [[0], [1], [2]]);
}

#[test]
fn two_nodes_of_a_zone_are_behind_both_addresses_of_a_larger_ensemble() {
    let voters = [(1, "a1"), (2, "b1"), (3, "c1")];
    let five = [&voters[..], &[(4, "b2"), (5, "c2")]].concat();
    assert_eq!(placed(&five), [[0], [1], [0], [2], [0]]);
    let observers = [&voters[..], &[(32, "a2"), (33, "b1")]].concat();
    assert_eq!(placed(&observers), [[0], [1], [1], [2]]);
    assert_eq!(placed(&[(1, "b1"), (2, "a1"), (3, "a2")]), [[1], [0], [2]]);
}

#[test]
fn status_names_the_zones_whose_clients_leave() {
    let mut observed = Observed::default();
    start(&mut observed, 1, "a1");
    assert_eq!(
        remote_clients(&observed, "a"),
        None,
        "there is no other zone"
    );
    for (id, node) in [(2, "b1"), (32, "a2"), (33, "b1")] {
        start(&mut observed, id, node);
    }
    assert_eq!(remote_clients(&observed, "a"), None);
    assert!(remote_clients(&observed, "b").unwrap().contains("one node"));
    assert!(
        remote_clients(&observed, "c")
            .unwrap()
            .contains("no server")
    );
}

#[test]
fn larger_ensemble_publishes_two_addresses_if_it_has_their_services() {
    for (ensemble, foreign, expected) in [
        (valid(3), "", "012"),
        (valid(3), "demo-connect-1", "02"),
        (valid(5), "", "03"),
        (valid_with_observers(0), "", "03"),
        (valid_with_observers(0), "demo-connect-3", "012"),
    ] {
        let mut observed = healthy(&ensemble, 1);
        let services = ensemble.address_names().into_iter();
        observed.services = services.map(|name| (name, Exposure::default())).collect();
        observed.services.remove(foreign);
        observed.foreign = vec![format!("Service {foreign}")];
        let string = connect_strings(&ensemble, &observed)
            .unwrap()
            .plain
            .unwrap();
        let hosts = string
            .split(',')
            .map(|host| &host["demo-connect-".len()..][..1]);
        assert_eq!(hosts.collect::<String>(), expected);
    }
}

#[test]
fn any_node_can_fail_and_zones_keep_their_clients_while_pods_come_and_go() {
    for seed in 0..50 {
        let (mut dice, mut observed) = (SeededRng::new(seed), Observed::default());
        let mut before = BTreeMap::<String, Addresses>::new();
        for _ in 0..40 {
            let id = dice.of(&[1, 2, 3, 4, 5, 32, 33, 34]).unwrap();
            if pods_of(&mut observed, id).remove(&id).is_none() {
                start(
                    &mut observed,
                    id,
                    dice.of(&["a1", "a2", "b1", "b2", "b3", "c1"]).unwrap(),
                );
            }
            let nodes = settle(&mut observed);
            let used: BTreeSet<&Addresses> = nodes.values().collect();
            if nodes.len() > 1 {
                assert!(
                    used.len() > 1 && used.iter().all(|one| one.len() == 1),
                    "{seed}: {nodes:?}"
                );
            }
            // A node may move to another client address only if the assignment is unsound: an address has no node, or a zone with
            // several nodes has all or none of them behind address 0.
            let is_sound = |nodes: &BTreeMap<String, Addresses>| {
                let is_local = |zone: &&str| {
                    let of_zone = nodes.iter().filter(|(name, _)| name.starts_with(zone));
                    let sides = Vec::from_iter(of_zone.map(|(_, one)| one.contains(&0)));
                    sides.len() < 2 || (sides.contains(&true) && sides.contains(&false))
                };
                let used: BTreeSet<&Addresses> = nodes.values().collect();
                ["", "a", "b", "c"].iter().all(is_local) && used.len() == nodes.len().min(3)
            };
            assert!(is_sound(&nodes), "{seed}: {nodes:?}");
            before.retain(|name, _| nodes.contains_key(name));
            if before.len() > 2 && is_sound(&before) && before.len() == nodes.len() {
                assert_eq!(before, nodes, "{seed}");
            }
            before = nodes;
        }
    }
}

#[test]
fn zone_has_no_lasting_observer_before_its_last_one_is_restarted_or_scaled_away() {
    let ensemble = valid_with_observers(3);
    let (observed, zone) = (healthy(&ensemble, 1), &ensemble.observers.groups[0]);
    let restart = |pod: &str| Step::Restart {
        server_id: 32,
        pod: pod.to_owned(),
        uid: String::new(),
        reason: RestartReason::OutdatedObserver,
        changes: Vec::new(),
    };
    assert!(has_lasting_observer(
        zone,
        &observed,
        Some(&restart("demo-observer-b-0"))
    ));
    assert!(!has_lasting_observer(
        zone,
        &observed,
        Some(&restart("demo-observer-a-0"))
    ));
    let emptied = &valid_with_observers(0).observers.groups[0];
    assert!(!has_lasting_observer(emptied, &observed, None));
}

#[test]
fn connect_strings_need_their_services_and_for_tls_their_names_in_the_certificate() {
    let mut ensemble = valid_with_tls(Some("given"));
    let mut observed = healthy(&ensemble, 1);
    assert_eq!(connect_strings(&ensemble, &observed), None);
    let services = ensemble.address_names().into_iter();
    observed.services = services.map(|name| (name, Exposure::default())).collect();
    let all = |port| {
        [0, 1, 2]
            .map(|n| format!("demo-connect-{n}.default.svc.cluster.local:{port}"))
            .join(",")
    };
    observed.certificates = Some(certificates(
        &["demo-client.default.svc.cluster.local"],
        1000,
    ));
    let strings = connect_strings(&ensemble, &observed).unwrap();
    assert_eq!(strings.plain, Some(all(2181)));
    assert_eq!(
        strings.tls.unwrap(),
        "demo-client.default.svc.cluster.local:2281"
    );
    ensemble.tls.client = ClientTlsMode::Require;
    observed.certificates = Some(certificates(&["*.default.svc.cluster.local"], 1000));
    let strings = connect_strings(&ensemble, &observed).unwrap();
    assert_eq!((strings.plain, strings.tls), (None, Some(all(2281))));
}
