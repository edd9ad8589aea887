//! Tests that an ensemble counts as stopped while Kubernetes deletes the pods of its namespace.

use serde_json::{Value, json};

use super::process::{context, leadership};
use super::rejected_objects::condition;
use super::scenario::{converge, lease_runs_out};
use crate::calls::ApiCall;
use crate::ensemble::model::admission::{AdmissionRule, refusal};
use crate::ensemble::model::cluster::Cluster;
use crate::ensemble::model::{NAME, NAMESPACE, World};
use crate::ensemble::reconcile;
use crate::failpoints::Failpoints;
use crate::fixtures::defaults;

const STOPPED: &str =
    r#"zke_operation_in_progress{ensemble="demo",namespace="default",operation="Stopped"} 1"#;

fn terminating(target: &ApiCall, _: &Value) -> Option<Value> {
    let message =
        "unable to create new content in namespace default because it is being terminated";
    let mut status = refusal(403, "Forbidden", message, &[]);
    status["details"]["causes"] = json!([{"reason": "NamespaceTerminating"}]);
    (target.verb == "create").then_some(status)
}

fn forbidden_events(target: &ApiCall, _: &Value) -> Option<Value> {
    (target.resource == "events").then(|| refusal(403, "Forbidden", "no events", &[]))
}

/// Deletes all pods of an ensemble with the edited spec, and reconciles with the admission rule `rule`. Returns the gauges.
async fn delete_pods(world: &World, edit: fn(&mut Value), rule: AdmissionRule) -> Vec<String> {
    converge(world, |_| Vec::new()).await.unwrap();
    lease_runs_out(world);
    world.cluster().edit_spec(edit);
    let failpoints = Failpoints::default();
    let leadership = leadership(world, "operator", &failpoints);
    leadership.acquire().await;
    let operator = context(world, "operator", &failpoints, leadership, defaults().key);
    reconcile(&operator, NAMESPACE, NAME).await.unwrap();
    world.cluster().admission.refuses = Some(rule);
    for pod in ["demo-voter-0", "demo-voter-1", "demo-voter-2"] {
        assert!(world.cluster().delete_as_user("pods", pod, "Background"));
    }
    for _ in 0..2 {
        reconcile(&operator, NAMESPACE, NAME).await.unwrap();
    }
    let text = operator.metrics.text().unwrap();
    let gauges = text.lines().filter(|line| line.starts_with("zke_"));
    gauges.map(str::to_owned).collect()
}

#[tokio::test]
async fn ensemble_in_a_terminating_namespace_is_reported_as_stopped() {
    let edits: [fn(&mut Value); 3] = [
        |_| (),
        |spec| spec["suspend"] = json!(true),
        |spec| spec["config"] = json!({"tickTime": "invalid"}),
    ];
    for edit in edits {
        let world = World::new(Cluster::new(3));
        assert_eq!(delete_pods(&world, edit, terminating).await, [STOPPED]);
        let ready = ["False", "Stopped", "the namespace is being deleted"];
        assert_eq!(condition(&world, "Ready"), ready);
    }
}

#[tokio::test]
async fn deleting_all_pods_of_a_live_namespace_is_no_stop() {
    let rules: [AdmissionRule; 2] = [|_, _| None, forbidden_events];
    for rule in rules {
        let world = World::new(Cluster::new(3));
        let gauges = delete_pods(&world, |_| (), rule).await;
        assert!(gauges.iter().all(|line| line != STOPPED), "{gauges:?}");
        let [status, reason, _] = condition(&world, "QuorumAvailable");
        assert!(status != "True" && reason != "Stopped", "{status} {reason}");
    }
}
