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
    let zone: &mut ObserverPods = observed.observers.entry("a".to_owned()).or_default();
    if id < 32 {
        &mut observed.voters
    } else {
        &mut zone.pods
    }
}

/// Returns an ensemble that asks for the servers `ids`. Its observers are in the zone a.
fn ensemble_of(ids: impl Iterator<Item = u8>) -> ValidatedEnsemble {
    let (voters, observers): (Vec<u8>, Vec<u8>) = ids.partition(|id| *id < 32);
    let mut ensemble = valid_with_observers(3);
    ensemble.replicas = voters.len().try_into().unwrap();
    ensemble.observers.groups[0].replicas = observers.len().try_into().unwrap();
    (ensemble.observers.groups).truncate(usize::from(!observers.is_empty()));
    ensemble
}

/// Applies the operator's routing labels to the pods, and returns the client addresses that route to each node.
fn settle(ensemble: &ValidatedEnsemble, observed: &mut Observed) -> BTreeMap<String, Addresses> {
    for (pod, addresses) in relabelled(ensemble, &observed.clone()) {
        let id = pod.parse().unwrap();
        pods_of(observed, id).get_mut(&id).unwrap().addresses = addresses;
    }
    assert_eq!(relabelled(ensemble, observed), BTreeMap::new());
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

fn started(pods: &[(u8, &str)]) -> (ValidatedEnsemble, Observed) {
    let mut observed = Observed::default();
    for (id, node) in pods {
        start(&mut observed, *id, node);
    }
    (ensemble_of(pods.iter().map(|(id, _)| *id)), observed)
}

/// Places `pods` on their nodes, and returns the client addresses that route to each node, ordered by node name.
fn placed(pods: &[(u8, &str)]) -> Vec<Vec<usize>> {
    let (ensemble, mut observed) = started(pods);
    let nodes = settle(&ensemble, &mut observed);
    nodes.into_values().map(Vec::from_iter).collect()
}

const FIVE: [(u8, &str); 5] = [(1, "a1"), (2, "a2"), (3, "b1"), (4, "b2"), (5, "c1")];

#[test]
fn single_node_is_behind_all_addresses_and_three_nodes_behind_one_each() {
    assert_eq!(placed(&[(1, "a1"), (2, "a1"), (3, "a1")]), [[0, 1, 2]]);
    assert_eq!(placed(&[(1, "a1"), (2, "a2"), (3, "a3")]), [[0], [1], [2]]);
    assert_eq!(placed(&[(1, "a1"), (2, "b1"), (3, "c1")]), [[0], [1], [2]]);
}

#[test]
fn zone_is_behind_one_address_unless_it_has_observers_or_an_address_would_be_empty() {
    assert_eq!(placed(&FIVE), [[0], [0], [1], [1], [2]]);
    let observers = [(1, "a1"), (2, "b1"), (3, "b2"), (32, "a2")];
    assert_eq!(placed(&observers), [[0], [2], [1], [1]]);
    let two_zones = [(1, "a1"), (2, "a2"), (3, "b1"), (4, "b2"), (5, "b3")];
    assert_eq!(placed(&two_zones), [[1], [1], [0], [2], [0]]);
    let one_zone = [(1, "a1"), (2, "a2"), (3, "a3"), (4, "a4"), (5, "a5")];
    assert_eq!(placed(&one_zone), [[0], [1], [2], [0], [1]]);
}

#[test]
fn zones_get_one_address_each_in_whichever_order_the_pods_are_scheduled() {
    for seed in 0..50 {
        let (mut dice, mut waiting) = (SeededRng::new(seed), FIVE.to_vec());
        let (ensemble, mut observed) = (valid(5), Observed::default());
        let mut nodes = BTreeMap::new();
        while let Some((id, node)) = dice.of(&waiting) {
            waiting.retain(|(other, _)| *other != id);
            start(&mut observed, id, node);
            nodes = settle(&ensemble, &mut observed);
        }
        assert_eq!(
            (&nodes["a1"], &nodes["b1"]),
            (&nodes["a2"], &nodes["b2"]),
            "{seed}"
        );
    }
}

#[test]
fn pods_of_a_zone_that_is_behind_two_addresses_move_only_when_they_restart() {
    let (ensemble, mut observed) = started(&FIVE);
    for (id, address) in (1..).zip([0, 1, 0, 2, 1]) {
        observed.voter_mut(id).addresses = [address].into();
        (observed.voter_mut(id).addresses).extend((address > 0).then_some(COMBINED));
    }
    assert_eq!(relabelled(&ensemble, &observed), BTreeMap::new());
    for (id, node) in FIVE.into_iter().rev() {
        observed.voters.remove(&id);
        assert_eq!(relabelled(&ensemble, &observed), BTreeMap::new());
        start(&mut observed, id, node);
        assert!(
            relabelled(&ensemble, &observed)
                .keys()
                .eq([&id.to_string()])
        );
        settle(&ensemble, &mut observed);
    }
    let nodes = settle(&ensemble, &mut observed);
    assert_eq!((&nodes["a1"], &nodes["b1"]), (&nodes["a2"], &nodes["b2"]));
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
    for (_, pod) in observed.all_pods_mut() {
        pod.addresses = [0].into();
    }
    assert!(
        remote_clients(&observed, "a")
            .unwrap()
            .contains("same address")
    );
}

#[test]
fn ensemble_with_observers_publishes_two_addresses_if_it_has_their_services() {
    for (ensemble, foreign, expected) in [
        (valid(3), "", "012"),
        (valid(3), "demo-connect-1", "02"),
        (valid(5), "", "012"),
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
fn routing_invariant_holds_while_pods_are_evicted_and_scaled() {
    for seed in 0..200 {
        let (mut dice, mut observed) = (SeededRng::new(seed), Observed::default());
        let ids = &[1, 2, 3, 4, 5, 32, 33, 34][..if seed % 2 == 0 { 5 } else { 8 }];
        let mut wanted = BTreeSet::from_iter(ids.iter().copied());
        for _ in 0..60 {
            let id = dice.of(ids).unwrap();
            if pods_of(&mut observed, id).remove(&id).is_none() {
                let nodes = ["a1", "a2", "a3", "b1", "b2", "c1"];
                start(
                    &mut observed,
                    id,
                    dice.of(&nodes[..if id < 32 { 6 } else { 3 }]).unwrap(),
                );
                wanted.insert(id);
            } else if dice.percent(60) {
                wanted.remove(&id);
            }
            let (ensemble, before) = (ensemble_of(wanted.iter().copied()), observed.clone());
            let nodes = settle(&ensemble, &mut observed);
            let is_split = nodes.values().any(|addresses| addresses.len() > 1);
            assert!(nodes.len() == 1 || !is_split, "{seed}: {nodes:?}");

            let has_one = |pod: &ServerPod| pod.addresses.range(..COMBINED).count() == 1;
            let pairs = before.servers().zip(observed.servers());
            let moved =
                pairs.filter(|((_, old), (_, new))| has_one(old) && old.addresses != new.addresses);
            let moved = Vec::from_iter(moved.map(|((_, old), (_, new))| (old, new)));
            let is_complete = observed.servers().count() == wanted.len();
            for (old, new) in moved {
                // The pod must be the reason why a published address has a server.
                let is_sole = |address: &&usize| {
                    let mut behind = observed
                        .servers()
                        .filter(|(_, pod)| pod.addresses.contains(address));
                    new.addresses.contains(address)
                        && !old.addresses.contains(address)
                        && behind.all(|(_, pod)| pod.node == new.node)
                };
                let fills = published(&ensemble).iter().any(|address| is_sole(&address));
                assert!(
                    is_complete && fills,
                    "{seed}: {} moves in {nodes:?}",
                    old.pod
                );
            }
            let is_used = |address: &&usize| {
                (observed.servers()).any(|(_, pod)| pod.addresses.contains(address))
            };
            let used = published(&ensemble).iter().filter(is_used).count();
            let possible = nodes.len().min(published(&ensemble).len());
            assert!(!is_complete || used >= possible, "{seed}: {nodes:?}");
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
