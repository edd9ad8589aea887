//! Tests that the permission to create a `ZkEnsemble` does not escalate privileges: it gives no access to Secrets that
//! are not meant for servers, or to certificates that the administrator's rules forbid.

use serde_json::{Value, json};

use super::process::{ProcessExit, run_operator};
use super::scenario::{converge, lease_runs_out};
use crate::ensemble::model::cluster::Cluster;
use crate::ensemble::model::issuer::sign;
use crate::ensemble::model::store::text;
use crate::ensemble::model::{NAME, World};
use crate::ensemble::validate::issuing::IssuingRules;
use crate::failpoints::Failpoints;

/// Number of reconciles after which an ensemble with a refused spec has settled.
const RECONCILES: u32 = 12;

/// Builds a cluster with a new single-voter ensemble whose `spec.tls` is `tls`.
fn with_tls(tls: Value) -> World {
    let mut cluster = Cluster::new(1);
    let ask = |object: &mut Value| object["spec"]["tls"] = tls;
    cluster.store.change("zkensembles", NAME, ask);
    World::new(cluster)
}

/// Creates the Secret `name` with the given metadata, a certificate, its key and an unrelated `password` entry.
fn keep(world: &World, name: &str, metadata: &Value) {
    let names = ["demo-client", "*.demo-peers.default.svc.cluster.local"];
    let mut secret = sign(name, &json!(names));
    for (field, value) in metadata.as_object().into_iter().flatten() {
        secret["metadata"][field] = value.clone();
    }
    secret["data"]["password"] = json!("c2VjcmV0");
    let created = world.cluster().store.create("secrets", secret);
    created.unwrap();
}

/// Runs an operator, asserts that the `CertificatesValid` condition is false, and returns its "reason: message".
async fn said(world: &World) -> String {
    let end = run_operator(world, "operator", &Failpoints::default(), RECONCILES).await;
    assert!(
        matches!(end, ProcessExit::Exhausted | ProcessExit::Converged),
        "{end:?}"
    );
    lease_runs_out(world);
    let cluster = world.cluster();
    let conditions = cluster.ensemble()["status"]["conditions"].as_array();
    let mut conditions = conditions.into_iter().flatten();
    let found = conditions.find(|condition| condition["type"] == "CertificatesValid");
    let found = found.unwrap();
    assert_eq!(found["status"], "False");
    format!("{}: {}", text(found, "/reason"), text(found, "/message"))
}

#[tokio::test]
async fn tls_secret_of_another_ensemble_is_refused_and_no_pod_is_created() {
    let request = json!({"annotations": {"cert-manager.io/certificate-name": "other-tls-issued"}});
    for (name, metadata) in [("other-ca", None), ("other-tls-issued", Some(&request))] {
        let world = with_tls(json!({"client": {"mode": "Allow"}, "secretName": name}));
        let other = json!({"metadata": {"name": "other"}});
        let other = world.cluster().store.create("zkensembles", other).unwrap();
        let owner = json!({"ownerReferences": [{
            "apiVersion": "quorate.dev/v1alpha1", "kind": "ZkEnsemble", "name": "other", "uid": other.uid(),
        }]});
        keep(&world, name, metadata.unwrap_or(&owner));
        let mut asked = owner.clone();
        asked["name"] = json!("other-tls-issued");
        let asked =
            json!({"metadata": asked, "spec": {"secretName": "another", "dnsNames": ["a"]}});
        let created = world.cluster().store.create("certificates", asked);
        created.unwrap();
        let said = said(&world).await;
        assert!(said.starts_with("SecretRefused: "), "{said}");
        assert!(said.contains("belongs to ensemble other"), "{said}");
        let cluster = world.cluster();
        assert_eq!(cluster.store.all("statefulsets").count(), 0);
        assert!(cluster.pods.is_empty());
    }
}

#[tokio::test]
async fn pods_mount_only_the_certificate_and_key_of_a_tls_secret() {
    let world = with_tls(json!({"client": {"mode": "Allow"}, "secretName": "given"}));
    keep(&world, "given", &Value::Null);
    converge(&world, |_| Vec::new()).await.unwrap();
    let cluster = world.cluster();
    let set = cluster.store.all("statefulsets").next().unwrap();
    let volumes = set.pointer("/spec/template/spec/volumes").unwrap();
    let mut volumes = volumes.as_array().unwrap().iter();
    let tls = volumes.find(|volume| volume["name"] == "tls").unwrap();
    let items = tls["secret"]["items"].as_array().unwrap();
    let keys: Vec<&str> = items.iter().map(|item| text(item, "/key")).collect();
    assert_eq!(keys, ["tls.crt", "tls.key"]);
}

#[tokio::test]
async fn certificates_are_requested_only_for_allowed_issuers_and_host_names() {
    let issuer = |kind: &str| json!({"client": {"mode": "Allow"}, "issuerRef": {"name": "corp", "kind": kind}});
    let world = with_tls(issuer("ClusterIssuer"));
    world.cluster().rules = IssuingRules {
        issuers: vec!["Issuer/*".parse().unwrap()],
        host_names: vec!["*.shop.example.com".parse().unwrap()],
    };
    let refused = said(&world).await;
    let why = "IssuerNotAllowed: tls.issuerRef names ClusterIssuer/corp";
    assert!(refused.starts_with(why), "{refused}");
    let edit_spec = |change: &dyn Fn(&mut Value)| {
        let mut cluster = world.cluster();
        let change = |object: &mut Value| change(&mut object["spec"]);
        cluster.store.change("zkensembles", NAME, change);
    };
    let listener = |name: &str| json!([{"name": "edge", "type": "ClusterIP", "hostNames": [name]}]);
    edit_spec(&|spec| {
        spec["tls"] = issuer("Issuer");
        spec["listeners"] = listener("bank.example.com");
    });
    let refused = said(&world).await;
    let why = "HostNameNotAllowed: listeners.hostNames has bank.example.com";
    assert!(refused.starts_with(why), "{refused}");
    assert_eq!(world.cluster().store.all("certificates").count(), 0);
    edit_spec(&|spec| spec["listeners"] = listener("zk.shop.example.com"));
    converge(&world, |_| Vec::new()).await.unwrap();
    // A forbidden host name that is added later is not requested, and the server keeps its current certificate.
    let names = |world: &World| {
        let cluster = world.cluster();
        let request = cluster.store.all("certificates").next().unwrap();
        request["spec"]["dnsNames"].to_string()
    };
    let before = names(&world);
    assert!(before.contains("zk.shop.example.com"), "{before}");
    lease_runs_out(&world);
    edit_spec(&|spec| spec["listeners"] = listener("bank.example.com"));
    let refused = said(&world).await;
    assert!(refused.starts_with(why), "{refused}");
    assert_eq!(names(&world), before);
    assert_eq!(world.cluster().pods.len(), 1);
}
