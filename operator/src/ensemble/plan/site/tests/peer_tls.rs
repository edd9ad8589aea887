//! Tests TLS between the servers of several sites. The model checks at each start that a server can connect to the others.

use quorate_crd::SiteRole::{Standby, Voter};
use quorate_crd::{ExternalRole, PeerTlsMode};

use super::world::DYNAMIC;
use crate::ensemble::simulation::harness::Harness;

const OFF: Option<PeerTlsMode> = Some(PeerTlsMode::Disabled);

fn phases(world: &Harness) -> Vec<String> {
    world.sites.iter().map(|site| site.peer_phase()).collect()
}

#[test]
fn phase_moves_at_most_one_step_ahead_of_the_other_sites_in_both_directions() {
    let mut world = Harness::founded(&[(Voter, 1), (Voter, 2)]);
    let ca = world.sole_peer_ca().unwrap();
    world.sites[0].set_peer_tls(OFF);
    world.rounds(80);
    assert_eq!(phases(&world), ["Prefer", "Require"]);
    world.sites[1].set_peer_tls(OFF);
    world.settle();
    assert_eq!(phases(&world), ["Disabled", "Disabled"]);
    world.sites[0].set_peer_tls(None);
    world.settle();
    assert_eq!(phases(&world), ["Accept", "Disabled"]);
    assert_eq!(world.sites[0].degraded_reason(), "PeerTlsWaiting");
    world.sites[1].set_peer_tls(None);
    world.settle();
    assert_eq!(world.sole_peer_ca(), Some(ca));
}

#[test]
fn new_password_restarts_nothing_until_all_sites_have_it_and_then_replaces_the_ca() {
    let mut world = Harness::founded(&[(Voter, 3), (Standby, 1)]);
    let (old, pods) = (world.sole_peer_ca().unwrap(), world.cluster().pod_uids());
    world.sites[0].set_password("another password");
    world.settle();
    assert_eq!(world.cluster().pod_uids(), pods);
    assert_eq!(world.sites[0].degraded_reason(), "PeerTlsWaiting");
    world.sites[1].set_password("another password\n");
    world.settle();
    assert_ne!(world.sole_peer_ca().unwrap(), old);
    let keys = world
        .cluster()
        .store
        .get("secrets", "demo-peer-keys")
        .cloned();
    let keys = keys.unwrap()["data"].as_object().unwrap().clone();
    assert_eq!(
        keys.keys().filter(|key| key.ends_with(".secret")).count(),
        1
    );
}

#[test]
fn old_ca_stays_trusted_while_the_operator_of_another_site_is_away() {
    let mut world = Harness::founded(&[(Voter, 3), (Standby, 2)]);
    for site in &world.sites {
        site.set_password("another password");
    }
    world.rounds(4);
    world.sites[1].is_lost = true;
    world.rounds(150);
    assert_eq!(world.sole_peer_ca(), None);
    world.sites[1].is_lost = false;
    world.settle();
    assert!(world.sole_peer_ca().is_some());
}

#[test]
fn running_ensemble_becomes_a_site_that_another_one_joins() {
    let mut world = Harness::of_sites(1, &[(Voter, 3), (Standby, 1)]);
    let site = world.sites[0].manifest.site.take();
    world.sites[1].is_lost = true;
    world.rounds(30);
    let own = world.sole_peer_ca().unwrap();
    (world.sites[0].manifest.site, world.sites[1].is_lost) = (site, false);
    world.settle();
    assert_ne!(world.sole_peer_ca().unwrap(), own);
}

#[test]
fn site_beside_apache_servers_gets_tls_when_they_have_left() {
    let mut world = Harness::beside_apache(Voter, DYNAMIC);
    world.settle();
    assert_eq!(phases(&world), ["Disabled"]);
    assert_eq!(world.sites[0].degraded_reason(), "PeerTlsWaiting");
    world.sites[0].set_external(ExternalRole::Removed);
    world.settle();
    assert_eq!(phases(&world), ["Require"]);
}

#[test]
fn new_site_takes_the_phase_of_the_others() {
    let mut world = Harness::of_sites(1, &[(Voter, 1), (Standby, 1)]);
    world.sites[0].set_peer_tls(OFF);
    world.sites[0].allow_founding();
    world.sites[1].is_lost = true;
    world.rounds(30);
    world.sites[1].is_lost = false;
    world.settle();
    assert_eq!(phases(&world), ["Disabled", "Accept"]);
}
