//! Tests that the operator reverts manual edits and deletions of its objects, and reports them in events.

use serde_json::{Value, json};

use super::rejected_objects::events;
use super::scenario::{OPERATIONS, converge, lease_runs_out};
use super::two_operators::{operator, work};

#[tokio::test]
async fn manual_edit_is_reverted_and_reported_with_its_field_and_field_manager() {
    let world = OPERATIONS[1].prepare().await;
    {
        let mut cluster = world.cluster();
        cluster.pending_edits.clear();
        let cluster = &mut *cluster;
        let selector = ("/spec/selector", &json!({"app": "other"}));
        let service = ("services", "demo-client");
        cluster
            .admission
            .edit(&mut cluster.store, service, selector, "kubectl-edit");
    }
    lease_runs_out(&world);
    converge(&world, |_| Vec::new()).await.unwrap();
    let cluster = world.cluster();
    let selector = &cluster.store.get("services", "demo-client").unwrap()["spec"]["selector"];
    assert_ne!(selector, &json!({"app": "other"}));
    drop(cluster);
    assert_eq!(events(&world, "Service demo-client"), 1);
    assert_eq!(events(&world, ".spec.selector"), 1);
    assert_eq!(events(&world, "kubectl-edit"), 1);
}

#[tokio::test]
async fn deleted_field_or_object_is_restored_and_reported_once() {
    let world = OPERATIONS[0].prepare().await;
    let operator = operator(&world, "quorate-operator", "registry.example/quorate:1").await;
    work(&world, &[&operator], 50).await;
    assert_eq!(events(&world, "and was restored"), 0);
    let selector =
        |object: &mut Value| drop(object["spec"].as_object_mut().unwrap().remove("selector"));
    world
        .cluster()
        .store
        .change("services", "demo-client", selector);
    world
        .cluster()
        .store
        .remove("poddisruptionbudgets", "demo-voter");
    work(&world, &[&operator], 3).await;
    assert_eq!(events(&world, "Service demo-client"), 1);
    assert_eq!(events(&world, ".spec.selector (it was removed)"), 1);
    assert_eq!(events(&world, "PodDisruptionBudget demo-voter"), 1);
    assert_eq!(events(&world, "it was deleted"), 1);
    let cluster = world.cluster();
    assert!(
        cluster
            .store
            .get("poddisruptionbudgets", "demo-voter")
            .is_some()
    );
    assert!(cluster.store.get("services", "demo-client").unwrap()["spec"]["selector"].is_object());
}
