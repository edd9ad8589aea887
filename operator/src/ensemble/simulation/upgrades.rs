//! Tests operator upgrades: servers are restarted only if their image changes, and only one ensemble at a time.

use serde_json::json;

use super::rejected_objects::condition;
use super::scenario::OPERATIONS;
use super::two_operators::{operator, uids, work};
use crate::ensemble::model::{NAME, World};
use crate::ensemble::plan::{RestartReason, Step};
use crate::ensemble::validate::ValidatedEnsemble;
use crate::fixtures::valid;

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
async fn operator_upgrade_restarts_the_pods_of_one_ensemble_at_a_time() {
    let world = made().await;
    let before = uids(&world);
    let other = operator(&world, "quorate-operator", AFTER).await;
    let another = ValidatedEnsemble {
        name: "other".to_owned(),
        ..valid(3)
    };
    let step = Step::Restart {
        server_id: 1,
        pod: "other-voter-0".to_owned(),
        uid: "uid".to_owned(),
        reason: RestartReason::OutdatedFollower,
        changes: Vec::new(),
    };
    other
        .rollout_gate
        .observe(&another, another.generation, false);
    other.rollout_gate.try_acquire(&another, &step).unwrap();
    work(&world, &[&other], ROUNDS).await;
    assert_eq!(uids(&world), before);
    let [status, reason, message] = condition(&world, "Progressing");
    assert_eq!(
        [status.as_str(), reason.as_str()],
        ["True", "WaitingForTurn"]
    );
    assert!(message.contains("default/other"), "{message}");
    other
        .rollout_gate
        .observe(&another, another.generation, true);
    work(&world, &[&other], ROUNDS).await;
    assert!(before.is_disjoint(&uids(&world)));
    assert_eq!(condition(&world, "Ready")[0], "True");
    assert_eq!(world.zab().journal.violation, None);
}

/// Returns, for each member line, whether it lists a client address.
fn client_addresses(world: &World) -> Vec<bool> {
    let config = world.zab().config();
    config.server_lines().map(|l| l.has_client_port()).collect()
}

#[tokio::test]
async fn member_lines_list_client_addresses_only_while_a_server_needs_them() {
    let world = made().await;
    assert_eq!(client_addresses(&world), [false; 3]);
    let earlier = "registry.example/quorate:0";
    world.cluster().earlier_images.insert(earlier.to_owned());
    let running = operator(&world, "quorate-operator", BEFORE).await;
    for (image, voters, are_listed) in [
        (earlier, 3, true),
        (earlier, 5, true),
        (BEFORE, 3, false),
        (BEFORE, 5, false),
    ] {
        world.cluster().store.change("zkensembles", NAME, |object| {
            object["spec"]["image"] = json!(image);
            object["spec"]["voters"]["replicas"] = json!(voters);
        });
        for _ in 0..2 * ROUNDS {
            work(&world, &[&running], 1).await;
            let forms = client_addresses(&world);
            assert!(forms.iter().all(|form| *form == forms[0]), "{forms:?}");
        }
        assert_eq!(client_addresses(&world), vec![are_listed; voters]);
        assert_eq!(condition(&world, "Ready")[0], "True");
    }
    assert_eq!(world.zab().journal.violation, None);
}
