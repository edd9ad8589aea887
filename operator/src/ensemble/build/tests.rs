//! Tests the Kubernetes objects built for an ensemble, by checking the JSON that is sent to the API server.

mod keeper;
mod sites;
mod tls;

use quorate_crd::ZkEnsembleStatus;
use serde_json::{Value, json};

use super::*;
use crate::ensemble::observe::zones_of;
use crate::fixtures::{healthy, valid, valid_with_observers, valid_with_tls};
use crate::members::ConfigVersion;

/// Returns the value at a JSON pointer in the serialized `object`; null if it is absent.
#[track_caller]
fn at(object: &impl serde::Serialize, pointer: &str) -> Value {
    json!(object)
        .pointer(pointer)
        .cloned()
        .unwrap_or(Value::Null)
}

/// Builds all Kubernetes objects of a new ensemble with `replicas` voters.
fn built(replicas: i32) -> DesiredObjects {
    build_of(&valid(replicas))
}

fn build_of(ensemble: &ValidatedEnsemble) -> DesiredObjects {
    let claims = ClaimSettings::from_spec(ensemble);
    build(
        ensemble,
        &ensemble.initial_membership(),
        ensemble.replicas,
        &claims,
        &ConfigHashes::default(),
        &Zones::default(),
    )
}

#[test]
fn image_pull_policy_is_never_for_the_placeholder_registry_quorate_dev() {
    assert_eq!(pull_policy("quorate.dev/quorate:0.1.0"), "Never");
    assert_eq!(
        pull_policy("quorate.dev.example.com/quorate:0.1.0"),
        "IfNotPresent"
    );
}

#[test]
fn rendered_zoo_cfg_matches_the_expected_text() {
    let mut ensemble = valid(3);
    ensemble
        .config
        .insert("maxClientCnxns".to_owned(), "200".to_owned());
    ensemble
        .config
        .insert("tickTime".to_owned(), "1000".to_owned());
    let expected = include_str!("zoo.cfg");
    let said = ("zookeeper.quorate.zone.2", "rack-7");
    ensemble.config.insert(said.0.to_owned(), said.1.to_owned());
    let observed = healthy(&ensemble, 1);
    let members = Membership {
        version: ConfigVersion(0x2_0000_0007),
        ..ensemble.initial_membership()
    };
    let config = build(
        &ensemble,
        &members,
        3,
        &ClaimSettings::from_spec(&ensemble),
        &ConfigHashes::default(),
        &zones_of(&ensemble, &ZkEnsembleStatus::default(), &observed),
    )
    .config;
    let digest = &ensemble.operator_digest;
    let expected = expected.replace("DIGEST", digest);
    let expected = expected.replace("REVISION", &settings_revision(&ensemble));
    assert_eq!(config.data.unwrap()["zoo.cfg"], expected);
}

#[test]
fn membership_and_replica_changes_leave_the_pod_template_unchanged() {
    let ensemble = valid(3);
    let members = ensemble
        .initial_membership()
        .with_voters([1, 2, 3, 4].into());
    let before = build_of(&ensemble);
    // An existing StatefulSet keeps its original claim templates, which are immutable.
    let claims = ClaimSettings {
        size: Quantity("512Mi".to_owned()),
        log_size: None,
        classes: BTreeMap::new(),
    };
    let observed = healthy(&ensemble, 1);
    let zones = zones_of(&ensemble, &ZkEnsembleStatus::default(), &observed);
    let after = build(
        &ensemble,
        &members,
        5,
        &claims,
        &ConfigHashes::default(),
        &zones,
    );
    assert_ne!(before.config.data, after.config.data);
    assert_eq!(at(&after.voters, "/spec/replicas"), json!(5));
    let template = |resources: &DesiredObjects| at(&resources.voters, "/spec/template");
    assert_eq!(template(&before), template(&after));
    let claim = "/spec/volumeClaimTemplates/0/spec/resources/requests/storage";
    assert_eq!(at(&after.voters, claim), json!("512Mi"));
    let mut restarted = valid(3);
    restarted.restarted_at = Some("now".to_owned());
    assert_ne!(template(&before), template(&build_of(&restarted)));
}

#[test]
fn pods_meet_the_restricted_pod_security_standard() {
    let voters = built(3).voters;
    let pod = "/spec/template/spec";
    for (pointer, expected) in [
        ("/automountServiceAccountToken", json!(false)),
        ("/securityContext/runAsNonRoot", json!(true)),
        ("/securityContext/runAsUser", json!(65532)),
        ("/securityContext/runAsGroup", json!(65532)),
        ("/securityContext/fsGroup", json!(65532)),
        (
            "/securityContext/seccompProfile",
            json!({"type": "RuntimeDefault"}),
        ),
        (
            "/containers/0/securityContext/allowPrivilegeEscalation",
            json!(false),
        ),
        (
            "/containers/0/securityContext/readOnlyRootFilesystem",
            json!(true),
        ),
        (
            "/containers/0/securityContext/capabilities",
            json!({"drop": ["ALL"]}),
        ),
        ("/terminationGracePeriodSeconds", json!(30)),
    ] {
        assert_eq!(
            at(&voters, &format!("{pod}{pointer}")),
            expected,
            "{pointer}"
        );
    }
}

#[test]
fn server_learns_its_id_from_the_name_of_its_pod() {
    let voters = built(3).voters;
    let container = "/spec/template/spec/containers/0";
    assert_eq!(
        at(&voters, &format!("{container}/args")),
        json!([
            "serve",
            "/conf/$(QUORATE_POD_NAMESPACE)/zoo.cfg",
            "--pod-name",
            "$(POD_NAME)",
            "--id-base",
            "1",
            "--pod-host",
            "$(POD_NAME).demo-peers.default.svc.cluster.local"
        ])
    );
    assert_eq!(
        at(
            &voters,
            &format!("{container}/env/0/valueFrom/fieldRef/fieldPath")
        ),
        json!("metadata.name")
    );
}

#[test]
fn voter_stateful_set_uses_parallel_pod_management_and_on_delete_updates() {
    let voters = built(5).voters;
    for (pointer, expected) in [
        ("/metadata/ownerReferences/0/uid", json!("uid-of-demo")),
        ("/metadata/ownerReferences/0/controller", json!(true)),
        ("/spec/replicas", json!(5)),
        ("/spec/podManagementPolicy", json!("Parallel")),
        ("/spec/updateStrategy", json!({"type": "OnDelete"})),
        ("/spec/serviceName", json!("demo-peers")),
        (
            "/spec/persistentVolumeClaimRetentionPolicy/whenDeleted",
            json!("Retain"),
        ),
        (
            "/spec/volumeClaimTemplates/0/spec/resources/requests/storage",
            json!("1Gi"),
        ),
        (
            "/spec/volumeClaimTemplates/0/spec/storageClassName",
            Value::Null,
        ),
    ] {
        assert_eq!(at(&voters, pointer), expected, "{pointer}");
    }
}

#[test]
fn only_the_headless_peers_service_publishes_unready_pods() {
    let built = built(3);
    assert_eq!(at(&built.peers, "/spec/clusterIP"), json!("None"));
    assert_eq!(
        at(&built.peers, "/spec/publishNotReadyAddresses"),
        json!(true)
    );
    assert_eq!(
        at(&built.client, "/spec/publishNotReadyAddresses"),
        Value::Null
    );
    assert_eq!(at(&built.client, "/spec/ports/0/port"), json!(2181));
    let selector = at(&built.voters, "/spec/selector/matchLabels");
    assert_eq!(at(&built.client, "/spec/selector"), selector);
    let labels = at(&built.voters, "/spec/template/metadata/labels");
    for (key, value) in selector.as_object().unwrap() {
        assert_eq!(labels.get(key), Some(value));
    }
}

#[test]
fn disruption_budget_allows_one_unavailable_voter_and_is_omitted_for_a_single_voter() {
    let budget = built(3).disruption_budget.unwrap();
    assert_eq!(at(&budget, "/spec/maxUnavailable"), json!(1));
    assert!(built(1).disruption_budget.is_none());
}

#[test]
fn each_observer_zone_gets_its_own_stateful_set_service_and_server_ids() {
    let built = build_of(&valid_with_observers(7));
    let counts = |pointer: &str| -> Vec<Value> {
        built.observers.iter().map(|set| at(set, pointer)).collect()
    };
    assert_eq!(counts("/spec/replicas"), [3, 2, 2]);
    assert_eq!(
        counts("/metadata/name"),
        ["demo-observer-a", "demo-observer-b", "demo-observer-c"]
    );
    let pod = "/spec/template/spec";
    let of_b = |pointer: &str| at(&built.observers[1], &format!("{pod}{pointer}"));
    assert_eq!(
        of_b("/nodeSelector"),
        json!({"topology.kubernetes.io/zone": "b"})
    );
    let args = of_b("/containers/0/args");
    let args: Vec<&str> = args
        .as_array()
        .unwrap()
        .iter()
        .filter_map(Value::as_str)
        .collect();
    assert!(
        args.contains(&"--observer") && args.contains(&"64"),
        "{args:?}"
    );
    let data = of_b("/volumes/1");
    assert_eq!(data, json!({"name": "data", "emptyDir": {}}));
    assert_eq!(
        counts("/spec/volumeClaimTemplates"),
        [Value::Null, Value::Null, Value::Null]
    );
    let selector = at(&built.zones[1], "/spec/selector");
    assert_eq!(
        selector,
        json!({"quorate.dev/ensemble": "demo", "quorate.dev/role": "observer", "quorate.dev/zone": "b"})
    );
    let budget = built.observer_budget.unwrap();
    assert_eq!(at(&budget, "/spec/maxUnavailable"), json!("25%"));
    // The main client Service selects only voters, so that its clients never reach an observer in another zone.
    assert_eq!(
        at(&built.client, "/spec/selector"),
        json!({"quorate.dev/ensemble": "demo", "quorate.dev/role": "voter"})
    );
    assert_eq!(
        at(&built.peers, "/spec/selector"),
        json!({"quorate.dev/ensemble": "demo"})
    );
    let voter = at(&built.voters, "/spec/template/spec/containers/0/args");
    assert!(!voter.to_string().contains("observer"));
}

#[test]
fn changing_the_observer_count_leaves_the_pod_templates_unchanged() {
    let template = |replicas: i32| {
        let sets = build_of(&valid_with_observers(replicas)).observers;
        sets.iter()
            .map(|set| at(set, "/spec/template"))
            .collect::<Vec<_>>()
    };
    assert_eq!(template(3), template(30));
}

#[test]
fn template_fingerprint_changes_for_restart_settings_but_not_reloadable_ones() {
    let ensemble = valid(3);
    let fingerprint = |ensemble: &ValidatedEnsemble, config_hashes: &ConfigHashes| {
        template_fingerprint(ensemble, ServerGroup::Voters, config_hashes)
    };
    let wanted = ConfigHashes::default();
    let before = fingerprint(&ensemble, &wanted);
    assert_eq!(before, fingerprint(&valid(3), &wanted));
    let with = |key: &str| {
        let mut other = valid(3);
        other.config.insert(key.to_owned(), "200".to_owned());
        other
    };
    assert_ne!(fingerprint(&with("snapCount"), &wanted), before);
    let noted = at(
        &build_of(&with("snapCount")).voters,
        "/metadata/annotations",
    );
    let expected = fingerprint(&with("snapCount"), &wanted);
    assert_eq!(noted[TEMPLATE_ANNOTATION], json!(expected));
    // Settings that servers reload at runtime change only `zoo.cfg`, and leave the pod template as it is.
    let config_hash = wanted.for_group(&ensemble, ServerGroup::Voters);
    let kept = ConfigHashes::from(BTreeMap::from([("demo-voter".to_owned(), config_hash)]));
    for key in ["maxClientCnxns", "zookeeper.maxCnxns"] {
        assert_eq!(fingerprint(&with(key), &kept), before, "{key}");
        assert_ne!(settings_revision(&with(key)), settings_revision(&ensemble));
    }
    assert_ne!(fingerprint(&with("maxCnxns"), &wanted), before);
}

#[test]
fn longest_name_fits_into_dns_labels() {
    let mut ensemble = valid(7);
    ensemble.name = "a".repeat(30);
    for pod in ensemble
        .desired_voter_ids()
        .into_iter()
        .map(|id| ensemble.pod_of(id))
    {
        assert!(pod.len() <= 63, "{pod}");
    }
    for name in [
        ensemble.peers_name(),
        ensemble.client_name(),
        ensemble.voter_set_name(),
        ensemble.observer_set_name(&"z".repeat(12)),
    ] {
        // The controller appends a hash of 10 characters and a hyphen to the name of a revision,
        // which becomes a label of the pod.
        assert!(name.len() + 11 <= 63, "{name}");
    }
}

/// The creator of an ensemble chooses its image, and so can read everything that its pods can. The operator must therefore give the
/// pods no access beyond what the servers need.
#[test]
fn default_pods_have_no_extra_volume_types_env_containers_or_host_access() {
    let mut ensemble = valid_with_observers(3);
    ensemble.tls = valid_with_tls(Some("given")).tls;
    let built = build_of(&ensemble);
    for set in std::iter::once(&built.voters).chain(&built.observers) {
        let pod = at(set, "/spec/template/spec");
        let sources = pod["volumes"].as_array().unwrap().iter();
        let sources: Vec<Vec<&str>> = sources
            .map(|volume| {
                volume
                    .as_object()
                    .unwrap()
                    .keys()
                    .map(String::as_str)
                    .collect()
            })
            .collect();
        for source in &sources {
            let known = [
                ["configMap", "name"],
                ["emptyDir", "name"],
                ["name", "secret"],
            ];
            assert!(
                known.iter().any(|known| known == source.as_slice()),
                "{source:?}"
            );
        }
        let env = pod.pointer("/containers/0/env").unwrap();
        assert_eq!(env.as_array().unwrap().len(), 2, "{env}");
        assert!(env[1]["valueFrom"]["fieldRef"].is_object(), "{env}");
        assert!(env[0]["valueFrom"]["fieldRef"].is_object(), "{env}");
        for field in [
            "serviceAccountName",
            "hostNetwork",
            "hostPID",
            "initContainers",
        ] {
            assert_eq!(pod[field], Value::Null, "{field}");
        }
        assert_eq!(pod["containers"].as_array().unwrap().len(), 1);
        assert_eq!(pod["containers"][0]["envFrom"], Value::Null);
        assert_eq!(pod["automountServiceAccountToken"], json!(false));
    }
}

/// Pins the template fingerprints of the previous release, so that an operator upgrade restarts no server.
#[test]
fn template_fingerprints_of_the_previous_release_are_unchanged() {
    let mut with_settings = valid_with_tls(Some("from-elsewhere"));
    for (key, value) in [
        ("DigestAuthenticationProvider.superDigest", "super:x"),
        ("maxCnxns", "7"),
        ("snapCount", "7"),
    ] {
        let (key, value) = (key.to_owned(), value.to_owned());
        with_settings.config.insert(key, value);
    }
    let mut spread = valid(3);
    spread.spread = quorate_crd::Spread::Required;
    let found = [valid(3), valid_with_tls(None), with_settings, spread].map(|mut ensemble| {
        ensemble.operator_digest = "operator:made-up=".to_owned();
        if ensemble.tls.peer.is_none() {
            ensemble.tls.peer_phase = quorate_crd::PeerTlsPhase::Disabled;
            ensemble.tls.awaits_rollout = true;
        }
        template_fingerprint(&ensemble, ServerGroup::Voters, &ConfigHashes::default())
    });
    assert_eq!(
        found,
        [
            "f884e41922a1e3db",
            "02cc942dafb8aae4",
            "482ed87316ec7d87",
            "c65fb54e98f3b3c9"
        ]
    );
}

#[test]
fn required_topology_spread_honors_node_taints() {
    let mut ensemble = valid(3);
    let policies = |ensemble: &ValidatedEnsemble| {
        let spread = "/spec/template/spec/topologySpreadConstraints";
        let spread = at(&build_of(ensemble).voters, spread);
        let spread = spread.as_array().unwrap().iter();
        let policies: Vec<Value> = spread.map(|c| c["nodeTaintsPolicy"].clone()).collect();
        policies
    };
    assert_eq!(policies(&ensemble), [Value::Null, Value::Null]);
    ensemble.spread = quorate_crd::Spread::Required;
    assert_eq!(policies(&ensemble), ["Honor", "Honor"]);
}

#[test]
fn voters_prefer_separate_nodes_and_are_never_required_to() {
    let affinity = "/spec/template/spec/affinity/podAntiAffinity";
    let built = build_of(&valid(3));
    let term = json!({
        "topologyKey": "kubernetes.io/hostname",
        "labelSelector": at(&built.voters, "/spec/selector"),
    });
    let preferred = json!([{ "weight": 100, "podAffinityTerm": term }]);
    assert_eq!(
        at(&built.voters, affinity),
        json!({ "preferredDuringSchedulingIgnoredDuringExecution": preferred })
    );
}

#[test]
fn voter_stateful_set_pvc_retention_policy_is_retain_even_if_the_spec_says_delete() {
    let mut ensemble = valid(3);
    ensemble.volumes.when_deleted = quorate_crd::Retention::Delete;
    ensemble.volumes.when_scaled = quorate_crd::Retention::Delete;
    let policy = at(
        &build_of(&ensemble).voters,
        "/spec/persistentVolumeClaimRetentionPolicy",
    );
    assert_eq!(
        policy,
        json!({"whenDeleted": "Retain", "whenScaled": "Retain"})
    );
}

#[test]
fn zoo_cfg_path_resolves_only_in_the_namespace_of_the_ensemble() {
    let pod = at(&built(3).voters, "/spec/template/spec");
    assert_eq!(
        at(&pod, "/containers/0/args/1"),
        "/conf/$(QUORATE_POD_NAMESPACE)/zoo.cfg"
    );
    assert_eq!(
        at(&pod, "/containers/0/env/1/valueFrom/fieldRef/fieldPath"),
        "metadata.namespace"
    );
    assert_eq!(
        at(&pod, "/volumes/0/configMap/items/0/path"),
        "default/zoo.cfg"
    );
}

#[test]
fn the_backup_volume_is_never_smaller_than_those_of_the_voters() {
    let ensemble = crate::fixtures::valid_with_backup();
    let claims = ClaimSettings {
        size: Quantity("10Gi".to_owned()),
        log_size: None,
        classes: BTreeMap::new(),
    };
    let (members, hashes) = (ensemble.initial_membership(), ConfigHashes::default());
    let built = build(&ensemble, &members, 3, &claims, &hashes, &Zones::default());
    let size = "/spec/volumeClaimTemplates/0/spec/resources/requests/storage";
    assert_eq!(at(&built.backup, size), "10Gi");
}
