//! Tests the Kubernetes objects built for a site: the part of a multi-cluster ensemble that runs in one Kubernetes cluster.

use super::*;
use crate::fixtures::sites::{objects_of, valid_new_site};

fn zoo_cfg(site: &ValidatedEnsemble, members: &Membership) -> String {
    objects_of(site, members).config.data.unwrap()["zoo.cfg"].clone()
}

fn with_voters(ids: &[u8]) -> Membership {
    Membership::default().with_voters(ids.iter().copied().collect())
}

fn port_numbers(ports: &Value) -> Vec<u64> {
    let ports = ports.as_array().unwrap().iter();
    ports.map(|port| port["port"].as_u64().unwrap()).collect()
}

#[test]
fn multi_cluster_pods_get_the_server_ids_host_names_and_secret_from_spec_site() {
    let objects = build_of(&valid_new_site(json!({
        "site": {"host": "{pod}.{id}.{namespace}.example", "firstObserverId": 128},
        "observers": {"zones": [{"name": "a"}]},
        "backup": crate::fixtures::backup(),
    })));
    let backup = objects.backup.unwrap();
    for (set, start, id_base) in [
        (&objects.voters, json!(8), "1"),
        (&objects.observers[0], Value::Null, "128"),
        (&backup, Value::Null, "16"),
    ] {
        assert_eq!(at(set, "/spec/ordinals/start"), start);
        let pod = at(set, "/spec/template/spec");
        let args = &pod["containers"][0]["args"];
        assert_eq!(args[5], id_base);
        assert_eq!(args[7], "$(POD_NAME).{id}.default.example");
        let secret = &pod["volumes"].as_array().unwrap().last().unwrap()["secret"];
        assert_eq!(secret["secretName"], "sites-quorate-files");
        assert_eq!(
            secret["items"],
            json!([{"key": "password", "path": "password"}])
        );
    }
    let first = build_of(&valid_new_site(json!({"site": {"firstId": 1}})));
    assert_eq!(at(&first.voters, "/spec/ordinals"), Value::Null);
}

#[test]
fn multi_cluster_zoo_cfg_lists_servers_only_after_joining_or_if_bootstrap_is_allowed() {
    let seeds = json!({"seeds": ["a", "b:2182"], "host": "zk-{id}.example"});
    let mut site = valid_new_site(json!({"site": seeds}));
    let lists = |site: &ValidatedEnsemble, members: &Membership| {
        let text = zoo_cfg(site, members);
        text.contains("\nserver.") || text.contains("quorate.members.version")
    };
    let founders = site.initial_membership();
    assert!(!lists(&site, &founders));
    let text = zoo_cfg(&site, &founders);
    assert!(text.contains("\nquorate.site.seeds=a,b:2182\n"), "{text}");
    assert!(text.contains("\nquorate.site.secretFile=/quorate-auth/site/password\n"));

    site.site.as_mut().unwrap().may_found = true;
    assert!(zoo_cfg(&site, &founders).contains("\nserver.9=zk-9.example:2888:3888:"));
    assert!(!lists(&site, &Membership::default()));
    assert!(!lists(&site, &with_voters(&[1, 9])));

    site.site.as_mut().unwrap().may_found = false;
    let joined = Membership {
        lines: vec!["server.1=10.0.0.1:2889:3889:participant;2182".to_owned()],
        ..with_voters(&[1])
    };
    site.recorded_membership = Some(joined.clone());
    assert!(zoo_cfg(&site, &joined).ends_with(&format!("=0\n{}\n", joined.lines[0])));
}

#[test]
fn changing_the_multi_cluster_role_or_replicas_leaves_the_pod_template_unchanged() {
    let template = |fields: Value| at(&build_of(&valid_new_site(fields)).voters, "/spec/template");
    let before = template(json!({"voters": {"spread": "Required"}}));
    let site = json!({
        "role": "Standby", "preferLeader": true, "seeds": ["a"], "removedSites": ["west"],
        "externalServers": {"ids": [1], "role": "Removed"}, "podServices": {}, "serviceExport": true,
    });
    for replicas in [1, 2] {
        let voters = json!({"spread": "Required", "replicas": replicas});
        assert_eq!(template(json!({"voters": voters, "site": site})), before);
    }
}

#[test]
fn peer_tls_config_verifies_the_dialed_host_name_and_not_the_source_address() {
    let tls = json!({"peer": {"mode": "Require"}, "secretName": "shared"});
    let text = zoo_cfg(&valid_new_site(json!({"tls": tls})), &Membership::default());
    assert!(text.contains("\nssl.quorum.hostnameVerification=true\n"));
    assert!(text.contains("\nssl.quorum.clientHostnameVerification=false\n"));
}

#[test]
fn each_pod_gets_a_service_that_publishes_it_while_unready() {
    let services = json!({"type": "LoadBalancer", "annotations": {"dns": "zk-{id}.example"}});
    let objects = build_of(&valid_new_site(json!({
        "voters": {"replicas": 2},
        "site": {"podServices": services, "serviceExport": true},
        "observers": {"zones": [{"name": "a"}]},
        "config": {"observerMasterPort": "2191"},
    })));
    let names = ["demo-voter-8", "demo-voter-9", "demo-observer-a-0"];
    assert_eq!((objects.pod_services.len(), objects.exports.len()), (3, 3));
    for (index, (name, id)) in names.into_iter().zip([9, 10, 32]).enumerate() {
        let service = json!(objects.pod_services[index]);
        assert_eq!(service["metadata"]["name"], name);
        assert_eq!(
            service["metadata"]["annotations"]["dns"],
            format!("zk-{id}.example")
        );
        let spec = &service["spec"];
        assert_eq!(spec["type"], "LoadBalancer");
        assert_eq!(spec["publishNotReadyAddresses"], true);
        assert_eq!(spec["selector"]["statefulset.kubernetes.io/pod-name"], name);
        assert_eq!(port_numbers(&spec["ports"]), [2181, 2888, 3888, 8080, 2191]);
        assert_eq!(at(&objects.exports[index], "/metadata/name"), name);
    }
}

#[test]
fn load_balancer_services_get_source_ranges_and_a_traffic_policy_only_if_configured() {
    let fields = |services: Value| {
        let objects = build_of(&valid_new_site(json!({"site": {"podServices": services}})));
        let spec = at(&objects.pod_services[0], "/spec");
        json!([
            spec["loadBalancerSourceRanges"],
            spec["externalTrafficPolicy"]
        ])
    };
    assert_eq!(fields(json!({"type": "LoadBalancer"})), json!([null, null]));
    let ranges = ["10.0.0.0/8"];
    let set =
        json!({"type": "LoadBalancer", "sourceRanges": ranges, "externalTrafficPolicy": "Local"});
    assert_eq!(fields(set), json!([ranges, "Local"]));
}

#[test]
fn service_export_targets_the_headless_service_if_there_are_no_per_pod_services() {
    let objects = build_of(&valid_new_site(json!({"site": {"serviceExport": true}})));
    let expected = json!([{
        "apiVersion": "multicluster.x-k8s.io/v1alpha1",
        "kind": "ServiceExport",
        "metadata": objects.peers.metadata,
    }]);
    assert_eq!(json!(objects.exports), expected);
    assert!(objects.pod_services.is_empty());
    let gke = json!({"site": {"serviceExport": true, "serviceExportGroup": "net.gke.io"}});
    let gke = valid_new_site(gke);
    assert_eq!(
        at(&build_of(&gke).exports[0], "/apiVersion"),
        "net.gke.io/v1"
    );
    assert_eq!(export_resource(&gke).plural, "serviceexports");
    assert!(build_of(&valid_new_site(json!({}))).exports.is_empty());
}

#[test]
fn network_policy_opens_the_server_ports_to_own_pods_and_to_the_other_clusters() {
    let west = json!({"ipBlock": {"cidr": "10.1.0.0/16"}});
    let objects = build_of(&valid_new_site(
        json!({"networkPolicy": {"sitesFrom": [west]}}),
    ));
    let rule = at(&objects.network_policy, "/spec/ingress/3");
    let own = json!({"podSelector": {"matchLabels": {"quorate.dev/ensemble": "demo"}}});
    assert_eq!(rule["from"], json!([own, west]));
    assert_eq!(port_numbers(&rule["ports"]), [2888, 3888, 8080, 2181, 2281]);
}

#[test]
fn multi_cluster_pod_disruption_budget_counts_only_local_voters() {
    for (replicas, voters, policy) in [
        (1, &[1, 9, 17][..], Some("AlwaysAllow")),
        (1, &[1, 9, 10], Some("IfHealthyBudget")),
        (2, &[1, 9, 10], Some("IfHealthyBudget")),
        (3, &[1, 2, 3], Some("AlwaysAllow")),
    ] {
        let site = valid_new_site(json!({"voters": {"replicas": replicas}}));
        let budget = objects_of(&site, &with_voters(voters)).disruption_budget;
        let found = at(&budget, "/spec/unhealthyPodEvictionPolicy");
        assert_eq!(found, json!(policy), "{replicas} of {voters:?}");
        assert_eq!(
            at(&budget, "/spec/maxUnavailable"),
            json!(policy.map(|_| 1))
        );
    }
}

#[test]
fn client_service_of_a_standby_cluster_selects_its_local_server_pods() {
    let objects = build_of(&valid_new_site(json!({"site": {"role": "Standby"}})));
    let pods = at(&objects.voters, "/spec/selector/matchLabels");
    assert_eq!(at(&objects.client, "/spec/selector"), pods);
}
