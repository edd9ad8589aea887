//! Tests operator upgrades: servers are restarted only if their image changes. `fleet` has several ensembles.

use serde_json::json;

use super::rejected_objects::condition;
use super::scenario::OPERATIONS;
use super::two_operators::{operator, uids, work};
use crate::ensemble::model::{NAME, World};

const BEFORE: &str = "registry.example/quorate:1";
const AFTER: &str = "registry.example/quorate:2";

/// Number of reconcile rounds that is enough for a rolling restart of three voters.
const ROUNDS: u32 = 60;

/// Builds a converged ensemble that was created by an operator with the pre-upgrade default server image.
async fn made() -> World {
    let world = OPERATIONS[0].prepare().await;
    let first = operator(&world, "quorate-operator", BEFORE).await;
    work(&world, &[&first], ROUNDS).await;
    assert_eq!(condition(&world, "Ready")[0], "True");
    world
}

#[tokio::test]
async fn operator_upgrade_restarts_no_pod_whose_image_is_unchanged() {
    let world = made().await;
    let before = uids(&world);
    let same = operator(&world, "quorate-operator", BEFORE).await;
    work(&world, &[&same], ROUNDS).await;
    assert_eq!(uids(&world), before);
    // With `spec.image` set, the operator's new default image does not apply, so no pod restarts.
    let name = |object: &mut serde_json::Value| object["spec"]["image"] = json!(BEFORE);
    world.cluster().store.change("zkensembles", NAME, name);
    let other = operator(&world, "quorate-operator", AFTER).await;
    work(&world, &[&other], ROUNDS).await;
    assert_eq!(uids(&world), before);
    assert_eq!(world.zab().journal.violation, None);
}

#[tokio::test]
async fn operator_that_meets_an_outdated_server_names_the_step_and_changes_nothing() {
    let world = made().await;
    (world.cluster().outdated_images).insert(BEFORE.to_owned(), "0.3.0".to_owned());
    let objects = || {
        let kinds = [
            "statefulsets",
            "configmaps",
            "services",
            "poddisruptionbudgets",
        ];
        (
            uids(&world),
            kinds.map(|kind| Vec::from_iter(world.cluster().store.all(kind).cloned())),
        )
    };
    let before = objects();
    let upgraded = operator(&world, "quorate-operator", AFTER).await;
    work(&world, &[&upgraded], ROUNDS).await;
    assert_eq!(objects(), before);
    let [status, reason, message] = condition(&world, "Degraded");
    assert_eq!([status, reason], ["True", "ServersOutdated"]);
    assert!(
        message.contains("demo-voter-0 runs 0.3.0")
            && message.contains("run 0.4.0 everywhere first"),
        "{message}"
    );
    world.cluster().outdated_images.clear();
    work(&world, &[&upgraded], ROUNDS).await;
    assert!(before.0.is_disjoint(&uids(&world)));
    assert_eq!(condition(&world, "Ready")[0], "True");
    assert_eq!(world.zab().journal.violation, None);
}

#[tokio::test]
async fn mistaken_change_to_an_outdated_image_reaches_one_voter_and_can_be_reverted() {
    const OUTDATED: &str = "registry.example/quorate:0";
    let world = made().await;
    (world.cluster().outdated_images).insert(OUTDATED.to_owned(), "0.3.0".to_owned());
    let (before, running) = (
        uids(&world),
        operator(&world, "quorate-operator", BEFORE).await,
    );
    for (image, is_degraded) in [(OUTDATED, true), (BEFORE, false)] {
        let name = |object: &mut serde_json::Value| object["spec"]["image"] = json!(image);
        world.cluster().store.change("zkensembles", NAME, name);
        work(&world, &[&running], ROUNDS).await;
        assert_eq!(
            condition(&world, "Degraded")[1] == "ServersOutdated",
            is_degraded
        );
        assert_eq!(before.intersection(&uids(&world)).count(), 2);
    }
    let degraded = condition(&world, "Degraded");
    assert_eq!(degraded[0], "False", "{degraded:?}");
    assert_eq!(condition(&world, "Ready")[0], "True");
    assert_eq!(world.zab().journal.violation, None);
}
