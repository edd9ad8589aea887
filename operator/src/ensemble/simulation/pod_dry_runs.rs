//! Tests the dry run of pod templates: the operator deletes no working pod if the API server would reject its
//! replacement.

use serde_json::{Value, json};

use super::process::{ProcessExit, run_operator};
use super::rejected_objects::condition;
use super::scenario::{OPERATIONS, converge, lease_runs_out};
use super::two_operators::uids;
use crate::calls::ApiCall;
use crate::ensemble::model::World;
use crate::ensemble::model::admission::{AdmissionControl, AdmissionRule, refusal};
use crate::ensemble::model::cluster::Cluster;
use crate::failpoints::Failpoints;

/// Number of reconciles within which a rolling restart would have deleted its first pod.
const RECONCILES: u32 = 15;

fn tries(target: &ApiCall) -> bool {
    target.verb == "create" && target.resource == "pods"
}

fn invalid(target: &ApiCall, _: &Value) -> Option<Value> {
    let why = "Invalid value: \"Equals\": supported values: \"Equal\", \"Exists\"";
    let cause = ["spec.tolerations[0].operator", why];
    tries(target).then(|| refusal(422, "Invalid", "Pod is invalid", &[cause]))
}

fn not_permitted(target: &ApiCall, _: &Value) -> Option<Value> {
    let message = "pods is forbidden: User \"system:serviceaccount:a:b\" cannot create resource \"pods\" in API \
                   group \"\" in the namespace \"default\"";
    tries(target).then(|| refusal(403, "Forbidden", message, &[]))
}

fn no_dry_run(target: &ApiCall, _: &Value) -> Option<Value> {
    let message = "admission webhook \"x.corp.example\" does not support dry run";
    tries(target).then(|| refusal(400, "BadRequest", message, &[]))
}

/// Rejects pod dry runs because the quota is exactly full. Deleting the old pod would make room for its replacement.
fn full_quota(target: &ApiCall, _: &Value) -> Option<Value> {
    let message = "pods \"demo\" is forbidden: exceeded quota: q, requested: pods=1, used: pods=3, limited: pods=3";
    tries(target).then(|| refusal(403, "Forbidden", message, &[]))
}

fn shrunk_quota(target: &ApiCall, _: &Value) -> Option<Value> {
    let message = "pods \"demo\" is forbidden: exceeded quota: q, requested: pods=1, used: pods=3, limited: pods=1";
    tries(target).then(|| refusal(403, "Forbidden", message, &[]))
}

/// Runs an operator while the admission rule `rule` checks its pod dry runs, and returns how many pods were restarted.
async fn restarted(world: &World, rule: AdmissionRule) -> usize {
    let before = uids(world);
    world.cluster().admission.refuses = Some(rule);
    let end = run_operator(world, "operator", &Failpoints::default(), RECONCILES).await;
    assert!(
        matches!(end, ProcessExit::Exhausted | ProcessExit::Converged),
        "{end:?}"
    );
    lease_runs_out(world);
    before.difference(&uids(world)).count()
}

/// Builds a converged ensemble whose spec has just been edited in a way that needs a rolling restart.
async fn changed() -> World {
    let world = OPERATIONS[1].prepare().await;
    world.with(Cluster::apply_next_edit);
    world
}

#[tokio::test]
async fn pod_is_not_deleted_if_the_dry_run_rejects_its_replacement() {
    for (rule, reason) in [
        (invalid as AdmissionRule, "ObjectInvalid"),
        (shrunk_quota, "QuotaExceeded"),
    ] {
        let world = changed().await;
        assert_eq!(restarted(&world, rule).await, 0, "{reason}");
        let [status, found, message] = condition(&world, "Degraded");
        assert_eq!(
            [status.as_str(), found.as_str()],
            ["True", reason],
            "{message}"
        );
        assert!(message.contains("Pod demo-voter-"), "{message}");
        assert_eq!(condition(&world, "QuorumAvailable")[0], "True");
        world.cluster().admission.refuses = None;
        converge(&world, |_| Vec::new()).await.unwrap();
        assert_eq!(condition(&world, "Degraded")[0], "False");
    }
}

#[tokio::test]
async fn restarts_proceed_if_the_pod_dry_run_is_unavailable_or_inconclusive() {
    for rule in [not_permitted as AdmissionRule, no_dry_run, full_quota] {
        let world = changed().await;
        assert!(restarted(&world, rule).await > 0);
        converge(&world, |_| Vec::new()).await.unwrap();
    }
}

#[tokio::test]
async fn dry_run_pod_matches_the_stateful_set_pod_except_for_its_name() {
    let world = changed().await;
    converge(&world, |_| Vec::new()).await.unwrap();
    let cluster = world.cluster();
    let tried = cluster.admission.tried.first().expect("a pod was tried");
    let set = cluster.store.get("statefulsets", "demo-voter").unwrap();
    let spec = &tried["spec"];
    assert_eq!(
        spec["containers"],
        set["spec"]["template"]["spec"]["containers"]
    );
    assert_eq!(spec["subdomain"], "demo-peers");
    let pod = spec["hostname"].as_str().unwrap();
    assert!(cluster.pods.contains_key(pod), "{pod}");
    assert!(
        !cluster
            .pods
            .contains_key(tried["metadata"]["name"].as_str().unwrap())
    );
    let volumes = spec["volumes"].as_array().unwrap();
    let data = volumes
        .iter()
        .find(|volume| volume["name"] == "data")
        .unwrap();
    let claim = json!({"claimName": format!("data-{pod}")});
    assert_eq!(data["persistentVolumeClaim"], claim);
    assert_eq!(
        tried["metadata"]["ownerReferences"][0]["kind"],
        "StatefulSet"
    );
}

#[tokio::test]
async fn new_ensemble_without_pods_reports_the_dry_run_error_or_the_missing_claim() {
    let world = World::new(Cluster::new(1));
    world.cluster().admission.keeps_pods_away = true;
    assert_eq!(restarted(&world, invalid).await, 0);
    let [status, reason, message] = condition(&world, "Degraded");
    assert_eq!(
        [status.as_str(), reason.as_str()],
        ["True", "ObjectInvalid"]
    );
    assert!(message.contains("Pod demo-voter-0"), "{message}");
    assert!(
        message.contains("correct voters.template.tolerations"),
        "{message}"
    );
    // If the dry run finds no fault in the pod itself, the status reports the missing volume claim instead.
    assert_eq!(restarted(&world, no_dry_run).await, 0);
    let [_, reason, message] = condition(&world, "Degraded");
    assert_eq!(reason, "VolumeClaimMissing", "{message}");
    assert!(message.contains("data-demo-voter-0"), "{message}");
    world.cluster().admission = AdmissionControl::default();
    converge(&world, |_| Vec::new()).await.unwrap();
    assert_eq!(condition(&world, "Degraded")[0], "False");
}

#[tokio::test]
async fn pods_are_created_although_the_stateful_set_controller_backs_off() {
    let world = World::new(Cluster::new(3));
    world.cluster().admission.backs_off = true;
    converge(&world, |_| Vec::new()).await.unwrap();
    assert_eq!(uids(&world).len(), 3);
    assert_eq!(condition(&world, "Ready")[0], "True");
}
