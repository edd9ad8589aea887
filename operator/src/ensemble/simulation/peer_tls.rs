//! Tests TLS between the servers of one ensemble. The model checks at each start that a server can connect to the others.

use quorate_crd::PeerTlsMode::{Disabled, Require};
use serde_json::{from_value, json};

use super::harness::Harness;
use crate::ensemble::model::cluster::Cluster;
use crate::ensemble::model::tap::Pause;

/// Maximum number of rounds within which the ensemble must converge.
const ROUNDS_MAX: u32 = 200;

/// Runs a reconcile, and returns whether the ensemble has converged.
fn round(world: &mut Harness) -> bool {
    (0..3).for_each(|_| world.pass(4));
    let planned = world.advance(0, Pause::Never);
    assert_eq!(world.check(), Ok(()), "{}", world.explain(""));
    planned.is_some_and(|planned| planned.plan.is_converged())
}

/// Runs the operator until the ensemble has stayed converged for three rounds, and returns the phases on the way.
#[track_caller]
fn settle(world: &mut Harness) -> Vec<String> {
    let (mut phases, mut streak) = (Vec::new(), 0);
    for _ in 0..ROUNDS_MAX {
        streak = if round(world) { streak + 1 } else { 0 };
        phases.push(world.sites[0].peer_phase());
        if streak == 3 {
            phases.dedup();
            return phases;
        }
    }
    panic!("{}", world.explain("the ensemble does not converge"));
}

/// Returns three voters and an observer with the default, which they have had from their start.
fn created() -> Harness {
    let mut world = Harness::new(1, vec![Cluster::new(3)]);
    let observers = json!({"replicas": 1, "zones": [{"name": "a"}]});
    world.sites[0].manifest.observers = from_value(observers).unwrap();
    assert_eq!(settle(&mut world), ["Require"]);
    world
}

#[test]
fn phases_move_one_step_at_a_time_in_both_directions() {
    let mut world = created();
    assert!(world.sole_peer_ca().is_some());
    world.sites[0].set_peer_tls(Some(Disabled));
    assert_eq!(settle(&mut world), ["Prefer", "Accept", "Disabled"]);
    world.sites[0].set_peer_tls(None);
    assert_eq!(settle(&mut world), ["Accept", "Prefer", "Require"]);
    assert!(world.sole_peer_ca().is_some());
}

#[test]
fn change_between_the_default_and_require_replaces_the_ca_without_leaving_the_last_phase() {
    let mut world = created();
    for mode in [Some(Require), None] {
        let before = world.sole_peer_ca().unwrap();
        world.sites[0].set_peer_tls(mode);
        assert_eq!(settle(&mut world), ["Require"]);
        assert_ne!(world.sole_peer_ca().unwrap(), before);
    }
}

#[test]
fn failed_upgrade_that_turns_tls_on_is_reverted_without_restarting_a_healthy_server() {
    let mut world = Harness::new(1, vec![Cluster::new(3)]);
    world.sites[0].set_peer_tls(Some(Disabled));
    settle(&mut world);
    let pods = world.cluster().pod_uids();
    world.sites[0].template = 1;
    world.sites[0].break_image();
    world.sites[0].set_peer_tls(Some(Require));
    assert!((0..20).all(|_| !round(&mut world)));
    world.sites[0].template = 0;
    world.sites[0].set_peer_tls(Some(Disabled));
    assert_eq!(settle(&mut world), ["Disabled"]);
    assert_eq!(pods.intersection(&world.cluster().pod_uids()).count(), 2);
}

#[test]
fn deleted_secret_returns_with_the_same_keys_and_the_same_ca() {
    let mut world = created();
    let keys = |world: &Harness| {
        let secret = world
            .cluster()
            .store
            .get("secrets", "demo-peer-keys")
            .cloned();
        Vec::from_iter(secret.unwrap()["data"].as_object().unwrap().keys().cloned())
    };
    let before = (keys(&world), world.cluster().pod_uids());
    world.cluster().store.remove("secrets", "demo-peer-keys");
    settle(&mut world);
    assert_eq!((keys(&world), world.cluster().pod_uids()), before);
    let ca = world.sole_peer_ca().unwrap();
    world.sites[0].template += 1;
    settle(&mut world);
    assert_eq!(world.sole_peer_ca(), Some(ca));
}
