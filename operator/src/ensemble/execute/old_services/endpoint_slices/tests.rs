//! Tests the EndpointSlices and selector patches that route the old Services to the new servers during a migration.

use k8s_openapi::api::core::v1::{PodTemplateSpec, Service};
use kube::ResourceExt;
use serde_json::{Value, json};

use super::*;
use crate::ensemble::execute::old_services::selector_patches;
use crate::ensemble::observe::{OldPod, old_services};
use crate::fixtures::{healthy, valid_from_ensemble};

fn service(name: &str, spec: &Value) -> Service {
    serde_json::from_value(json!({"metadata": {"name": name}, "spec": spec})).unwrap()
}

fn template() -> PodTemplateSpec {
    let ports = json!([{"name": "zk", "containerPort": 2181}]);
    serde_json::from_value(json!({
        "metadata": {"labels": {"app": "zookeeper", "tier": "data"}},
        "spec": {"containers": [{"name": "zookeeper", "ports": ports}]},
    }))
    .unwrap()
}

fn services() -> Vec<Service> {
    let selector = json!({"app": "zookeeper"});
    let client = json!({"name": "tcp", "port": 12181, "targetPort": "zk"});
    let (metrics, follower) = (json!({"port": 7000}), json!({"name": "f", "port": 2888}));
    vec![
        service(
            "client",
            &json!({"selector": selector, "ports": [client, metrics]}),
        ),
        service(
            "metrics",
            &json!({"selector": selector, "ports": [metrics]}),
        ),
        service(
            "other",
            &json!({"selector": {"app": "kafka"}, "ports": [client]}),
        ),
        service("by-hand", &json!({"ports": [client]})),
        service(
            "headless",
            &json!({"selector": selector, "clusterIP": "None", "publishNotReadyAddresses": true,
                    "ports": [follower]}),
        ),
    ]
}

/// Formats each EndpointSlice as one line with its Service, its ports and its endpoints.
fn shown(slices: &[EndpointSlice]) -> Vec<String> {
    let of = |slice: &EndpointSlice| {
        let ports = slice.ports.iter().flatten();
        let ports = ports.map(|p| format!("{}={}", p.name.clone().unwrap(), p.port.unwrap()));
        let endpoints = slice.endpoints.iter().map(|e| {
            let ready = e.conditions.as_ref().unwrap().ready.unwrap();
            format!("{}={}/{ready}", e.hostname.clone().unwrap(), e.addresses[0])
        });
        let words: Vec<String> = ports.chain(endpoints).collect();
        format!("{} {}", slice.labels()[SERVICE_LABEL], words.join(" "))
    };
    slices.iter().map(of).collect()
}

#[test]
fn endpoint_slices_route_to_a_new_server_once_its_old_pod_is_gone() {
    let ensemble = valid_from_ensemble(3);
    let spec = ensemble.migration.as_ref().unwrap();
    let mut observed = healthy(&ensemble, 1).unready(3, 1);
    observed.old.services = old_services(&ensemble, spec, Some(&template()), &services(), &[]);
    observed.old.pods = (1..=3).map(|id| (id, OldPod::default())).collect();
    let record = MigrationStatus {
        moved: vec![3],
        ..MigrationStatus::default()
    };
    assert_eq!(
        endpoint_slices(&ensemble, &observed, Some(&record), &[]),
        []
    );

    observed.old.pods.remove(&3);
    let slices = endpoint_slices(&ensemble, &observed, Some(&record), &[]);
    let expected = [
        "client tcp=2181 zookeeper-2=10.244.3.2/false",
        "headless f=2888 zookeeper-2=10.244.3.2/true",
    ];
    assert_eq!(shown(&slices), expected);

    // The slices stay the same after the deletion of the old StatefulSet, whose pod template defined the named ports.
    observed.old.services = old_services(&ensemble, spec, None, &services(), &slices);
    assert_eq!(
        endpoint_slices(&ensemble, &observed, Some(&record), &[]),
        slices
    );

    let back = endpoint_slices(&ensemble, &observed, Some(&MigrationStatus::default()), &[]);
    assert_eq!(shown(&back), ["client tcp=2181", "headless f=2888"]);
}

#[test]
fn selector_is_patchable_only_if_the_target_ports_match_the_new_pods() {
    let ensemble = valid_from_ensemble(3);
    let spec = ensemble.migration.as_ref().unwrap();
    let (plain, follower) = (json!({"port": 2181}), json!({"name": "f", "port": 2888}));
    let by_name = json!({"name": "n", "port": 1, "targetPort": "zk"});
    for (mut of_service, expected) in [
        (json!({"ports": [plain, follower, {"port": 7000}]}), true),
        (json!({"ports": [{"port": 1, "targetPort": 2181}]}), true),
        (json!({"ports": [plain, by_name]}), false),
        (json!({"ports": [follower]}), false),
        (json!({"ports": [plain], "clusterIP": "None"}), false),
    ] {
        of_service["selector"] = json!({"app": "zookeeper"});
        let services = [service("zk", &of_service)];
        let found = old_services(&ensemble, spec, Some(&template()), &services, &[]);
        assert_eq!(found[0].selector.is_some(), expected, "{of_service}");
    }
}

#[test]
fn old_client_service_switches_to_the_new_pods_once_a_majority_has_moved() {
    let ensemble = valid_from_ensemble(3);
    let spec = ensemble.migration.as_ref().unwrap();
    let mut observed = healthy(&ensemble, 1);
    let of_service = json!({"selector": {"app": "zookeeper"}, "ports": [{"port": 2181}]});
    let services = [service("zk", &of_service)];
    observed.old.services = old_services(&ensemble, spec, Some(&template()), &services, &[]);
    for (moved, patches) in [(vec![], 0), (vec![3], 0), (vec![1, 3], 1)] {
        let record = MigrationStatus {
            moved,
            ..MigrationStatus::default()
        };
        let record = Some(&record);
        assert_eq!(
            selector_patches(&ensemble, &observed, record).len(),
            patches
        );
        assert_eq!(endpoint_slices(&ensemble, &observed, record, &[]), []);
        let refused = endpoint_slices(&ensemble, &observed, record, &["zk"]);
        assert_eq!(refused.len(), patches);
    }
}

#[test]
fn unready_voter_stays_a_ready_endpoint_of_the_old_peer_service_until_the_migration_ends() {
    let mut ensemble = valid_from_ensemble(3);
    let of_service = json!({"selector": {"app": "zookeeper"}, "clusterIP": "None", "ports": [{"name": "f", "port": 2888}]});
    let record = MigrationStatus {
        moved: vec![3],
        peer_service: "headless".to_owned(),
        ..MigrationStatus::default()
    };
    for is_finished in [false, true] {
        ensemble.formation.complete = is_finished;
        let mut observed = healthy(&ensemble, 1).unready(3, 1);
        let (spec, services) = (
            ensemble.migration.as_ref().unwrap(),
            [service("headless", &of_service)],
        );
        observed.old.services = old_services(&ensemble, spec, Some(&template()), &services, &[]);
        let slices = shown(&endpoint_slices(&ensemble, &observed, Some(&record), &[]));
        assert!(
            slices[0].ends_with(&format!("zookeeper-2=10.244.3.2/{}", !is_finished)),
            "{slices:?}"
        );
    }
}
