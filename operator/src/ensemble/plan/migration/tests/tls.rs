//! Tests the TLS mismatches that block the `Switch` stage of a migration.

use k8s_openapi::api::discovery::v1::EndpointPort;
use quorate_crd::{ClientTlsMode, PeerTlsMode};

use super::tables::{moved, planned};
use super::*;
use crate::ensemble::observe::OldService;

const OLD_PODS: &str = "*.zookeeper-headless.default.svc.cluster.local";
const OLD_SERVICE: &str = "zookeeper.default.svc.cluster.local";

fn world(moved_ids: &[u8], old_port: u16, client: ClientTlsMode, peer: PeerTlsMode) -> World {
    let mut world = moved(moved_ids, MigrationStage::Follow);
    world.spec().client_port = old_port;
    (world.ensemble.tls.client, world.ensemble.tls.peer) = (client, Some(peer));
    world
}

/// Returns the migration's blockers, given a certificate for `names` and old Services that route to `port` on the new servers.
fn blockers(world: &World, names: &[&str], port: i32) -> Vec<String> {
    let service = |name: &str| OldService {
        name: name.to_owned(),
        ports: vec![EndpointPort {
            port: Some(port),
            ..EndpointPort::default()
        }],
        ..OldService::default()
    };
    let plan = planned(world, |mut observed| {
        observed.certificates = Some(crate::fixtures::certificates(names, 100_000));
        observed.old.services = ["zookeeper", "zookeeper-headless"].map(service).into();
        observed
    });
    plan.migration.unwrap().blockers
}

#[track_caller]
fn is_one_about(blockers: &[String], words: &str) {
    assert!(
        matches!(blockers, [one] if one.contains(words)),
        "{blockers:?}"
    );
}

#[test]
fn migration_is_blocked_if_it_would_lock_out_tls_clients() {
    let plain = |ids| world(ids, 2282, ClientTlsMode::Disabled, PeerTlsMode::Disabled);
    is_one_about(
        &blockers(&plain(&[]), &[], 2181),
        "set tls.client.mode to Allow",
    );
    assert_eq!(
        blockers(&plain(&[3]), &[], 2181),
        [""; 0],
        "the way back is open"
    );

    let allowing = |old_port| world(&[], old_port, ClientTlsMode::Allow, PeerTlsMode::Disabled);
    for (old_port, port) in [(2282, 2181), (2181, 2281)] {
        is_one_about(&blockers(&allowing(old_port), &[], port), OLD_SERVICE);
        assert_eq!(blockers(&allowing(old_port), &[OLD_SERVICE], port), [""; 0]);
    }
    for (old_port, port) in [(2181, 2181), (2282, 2888)] {
        assert_eq!(blockers(&allowing(old_port), &[], port), [""; 0]);
    }
}

#[test]
fn migration_is_blocked_until_the_certificate_covers_the_old_pod_names() {
    let world = world(&[], 2181, ClientTlsMode::Disabled, PeerTlsMode::Require);
    let one_pod = OLD_PODS.replace('*', "zookeeper-0");
    is_one_about(&blockers(&world, &[&one_pod], 2181), OLD_PODS);
    assert_eq!(blockers(&world, &[OLD_PODS], 2181), [""; 0]);
}
