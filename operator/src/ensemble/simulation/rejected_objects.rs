//! Tests objects that the API server rejects. The status still reports the observed state, and names the object, the
//! cause and the remedy until the cause is gone.

use serde_json::{Value, json};

use super::process::{ProcessExit, run_operator};
use super::scenario::{OPERATIONS, converge, lease_runs_out};
use crate::calls::ApiCall;
use crate::ensemble::model::World;
use crate::ensemble::model::admission::{AdmissionRule, refusal};
use crate::ensemble::model::cluster::Cluster;
use crate::ensemble::model::store::text;
use crate::failpoints::Failpoints;

/// Number of reconciles within which the status must report a rejection.
const SOON: u32 = 5;

fn is(target: &ApiCall, verb: &str, resource: &str) -> bool {
    target.verb == verb && target.resource == resource
}

/// Rejects a StatefulSet with an invalid label in its pod template, as newer API servers do.
fn bad_label(target: &ApiCall, body: &Value) -> Option<Value> {
    let label = body.pointer("/spec/template/metadata/labels/team")?;
    let bad = is(target, "apply", "statefulsets") && label == "infra/core";
    let why =
        "Invalid value: \"infra/core\": a valid label must consist of alphanumeric characters";
    let message =
        format!("StatefulSet.apps \"demo-voter\" is invalid: spec.template.labels: {why}");
    bad.then(|| refusal(422, "Invalid", &message, &[["spec.template.labels", why]]))
}

fn exhausted_quota(target: &ApiCall, body: &Value) -> Option<Value> {
    let wanted = target.resource == "services" && text(body, "/metadata/name") == "demo-client";
    let message = "services \"demo-client\" is forbidden: exceeded quota: small, requested: services=1, used: \
                   services=1, limited: services=1";
    (wanted && target.verb == "apply").then(|| refusal(403, "Forbidden", message, &[]))
}

fn forbidden_secret(target: &ApiCall, body: &Value) -> Option<Value> {
    let message = "secrets \"demo-ca\" is forbidden: exceeded quota: small, requested: secrets=1, used: \
                   secrets=1, limited: secrets=1";
    let made = is(target, "create", "secrets") && text(body, "/metadata/name") == "demo-ca";
    made.then(|| refusal(403, "Forbidden", message, &[]))
}

fn absent_webhook(target: &ApiCall, _: &Value) -> Option<Value> {
    let message = "Internal error occurred: failed calling webhook \"check.corp.example\": connection refused";
    is(target, "apply", "configmaps").then(|| refusal(500, "InternalError", message, &[]))
}

/// Runs an operator for a few reconciles with the admission rule `rule`, then lets its Lease expire.
async fn work(world: &World, rule: Option<AdmissionRule>) {
    world.cluster().admission.refuses = rule;
    let end = run_operator(world, "operator", &Failpoints::default(), SOON).await;
    assert!(
        matches!(end, ProcessExit::Exhausted | ProcessExit::Converged),
        "{end:?}"
    );
    lease_runs_out(world);
}

/// Returns the status, reason and message of the ensemble's condition of type `kind`.
pub(super) fn condition(world: &World, kind: &str) -> [String; 3] {
    let cluster = world.cluster();
    let status = &cluster.ensemble()["status"];
    let conditions = status["conditions"].as_array().into_iter().flatten();
    let found = conditions.into_iter().find(|c| c["type"] == kind);
    let found = found.unwrap_or_else(|| panic!("no {kind} in {status:#}"));
    ["/status", "/reason", "/message"].map(|field| text(found, field).to_owned())
}

/// Counts the Kubernetes Events whose note contains `about`.
pub(super) fn events(world: &World, about: &str) -> usize {
    world.zab().journal.count(&["event: ", about])
}

fn edit_spec(world: &World, change: impl FnOnce(&mut Value)) {
    world.cluster().edit_spec(change);
}

fn label(spec: &mut Value) {
    spec["voters"]["template"] = json!({"labels": {"team": "infra/core"}});
}

#[tokio::test]
async fn rejected_stateful_set_is_reported_until_the_spec_is_corrected() {
    let world = World::new(Cluster::new(1));
    edit_spec(&world, label);
    work(&world, Some(bad_label)).await;
    let [status, reason, message] = condition(&world, "Degraded");
    assert_eq!(
        [status.as_str(), reason.as_str()],
        ["True", "ObjectInvalid"]
    );
    for word in [
        "StatefulSet demo-voter",
        "infra/core",
        "correct voters.template.labels",
    ] {
        assert!(message.contains(word), "{message}");
    }
    let [ready, reason, _] = condition(&world, "Ready");
    assert_eq!(
        [ready.as_str(), reason.as_str()],
        ["False", "ObjectInvalid"]
    );
    assert_eq!(condition(&world, "Progressing")[0], "False");
    assert!(events(&world, "infra/core") > 0);
    edit_spec(&world, |spec| spec["voters"]["template"] = Value::Null);
    converge(&world, |_| Vec::new()).await.unwrap();
    assert_eq!(condition(&world, "Degraded")[0], "False");
    assert_eq!(condition(&world, "Ready")[0], "True");
}

#[tokio::test]
async fn status_still_tracks_the_voters_while_an_object_is_rejected() {
    let world = OPERATIONS[1].prepare().await;
    world.cluster().pending_edits.clear();
    assert_eq!(condition(&world, "QuorumAvailable")[0], "True");
    edit_spec(&world, label);
    let scale = |object: &mut Value| object["spec"]["replicas"] = json!(0);
    world
        .cluster()
        .store
        .change("statefulsets", "demo-voter", scale);
    lease_runs_out(&world);
    assert!(world.cluster().pods.is_empty());
    work(&world, Some(bad_label)).await;
    let summary = world.cluster().ensemble()["status"]["voters"]["summary"].clone();
    assert_eq!(summary, "0/3");
    assert_eq!(condition(&world, "QuorumAvailable")[0], "False");
    assert_eq!(condition(&world, "Degraded")[1], "ObjectInvalid");
}

#[tokio::test]
async fn rejected_client_service_is_reported_and_the_quorum_still_forms() {
    let world = World::new(Cluster::new(1));
    for _ in 0..4 {
        work(&world, Some(exhausted_quota)).await;
    }
    assert_eq!(condition(&world, "QuorumAvailable")[0], "True");
    let [status, reason, message] = condition(&world, "Degraded");
    assert_eq!(
        [status.as_str(), reason.as_str()],
        ["True", "QuotaExceeded"]
    );
    assert!(message.contains("Service demo-client"), "{message}");
    assert!(message.contains("ResourceQuota small"), "{message}");
    assert_eq!(condition(&world, "Ready")[1], "QuotaExceeded");
    world.cluster().admission.refuses = None;
    converge(&world, |_| Vec::new()).await.unwrap();
    assert_eq!(condition(&world, "Degraded")[0], "False");
}

#[tokio::test]
async fn rejected_ca_secret_and_unavailable_admission_webhook_are_reported_in_degraded() {
    let world = World::new(Cluster::new(1));
    edit_spec(&world, |spec| {
        spec["tls"] = json!({"client": {"mode": "Allow"}})
    });
    work(&world, Some(forbidden_secret)).await;
    let [_, reason, message] = condition(&world, "Degraded");
    assert_eq!(reason, "QuotaExceeded", "{message}");
    assert!(message.contains("Secret demo-ca"), "{message}");
    edit_spec(&world, |spec| spec["tls"] = Value::Null);
    work(&world, Some(absent_webhook)).await;
    let [_, reason, message] = condition(&world, "Degraded");
    assert_eq!(reason, "WebhookUnavailable", "{message}");
    assert!(message.contains("check.corp.example"), "{message}");
    // The ConfigMap was rejected, so no StatefulSet is created: no pod may start without its settings.
    assert_eq!(world.cluster().store.all("statefulsets").count(), 0);
    world.cluster().admission.refuses = None;
    converge(&world, |_| Vec::new()).await.unwrap();
}

fn no_more_services(target: &ApiCall, body: &Value) -> Option<Value> {
    let is_new =
        target.resource == "services" && text(body, "/metadata/name").contains("-connect-");
    let message = "services is forbidden: exceeded quota: small, requested: services=1, used: services=2, \
                   limited: services=2";
    is_new.then(|| refusal(403, "Forbidden", message, &[]))
}

async fn assert_is_managed(world: &World, notice: &str) {
    run_operator(world, "operator", &Failpoints::default(), 6 * SOON).await;
    assert_eq!(condition(world, "Ready")[0], "True");
    assert_eq!(condition(world, "Degraded")[..2], ["False", notice]);
    assert_eq!(world.zab().config().voters.len(), 3);
}

#[tokio::test]
async fn foreign_object_with_the_name_of_a_convenience_is_reported_and_left_alone() {
    for (resource, name) in [
        ("configmaps", "demo-connect"),
        ("services", "demo-connect-1"),
    ] {
        let world = World::new(Cluster::new(3));
        let foreign = json!({"metadata": {"labels": {"app": "kafka-connect"}}});
        assert!(world.cluster().create_admitted(resource, name, foreign));
        let stored = |world: &World| world.cluster().store.get(resource, name).cloned();
        let before = stored(&world);
        assert_is_managed(&world, "NameTaken").await;
        assert_eq!(stored(&world), before);
        assert!(events(&world, name) > 0);
    }
}

#[tokio::test]
async fn quota_that_refuses_a_convenience_is_reported_and_blocks_nothing() {
    let world = World::new(Cluster::new(3));
    world.cluster().admission.refuses = Some(no_more_services);
    assert_is_managed(&world, "QuotaExceeded").await;
}
