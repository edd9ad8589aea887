//! Tests that each leader change that the servers have recorded becomes one Event.

use quorate_admin::status::LeaderChangePage;
use serde_json::Value;

use super::process::run_operator;
use super::rejected_objects::events;
use super::scenario::{converge, lease_runs_out};
use crate::calls::ApiCall;
use crate::ensemble::model::admission::refusal;
use crate::ensemble::model::cluster::Cluster;
use crate::ensemble::model::store::text;
use crate::ensemble::model::{World, clock};
use crate::failpoints::Failpoints;

/// Builds an ensemble whose leader has changed three times since the last reconcile. Server 2 has won twice in a row.
async fn after_three_elections() -> World {
    let world = World::new(Cluster::new(3));
    converge(&world, |_| Vec::new()).await.unwrap();
    lease_runs_out(&world);
    let change = |(epoch, leader, cause): (u32, i64, &str)| LeaderChangePage {
        epoch,
        leader,
        cause: cause.to_owned(),
        at_ms: clock().as_millisecond(),
    };
    let changes = [
        (4, 1, "hand_over"),
        (3, 2, "quorum_lost"),
        (2, 2, "leader_lost"),
    ];
    world.cluster().leader_changes = changes.map(change).into();
    world
}

fn events_by_epoch(world: &World) -> [usize; 3] {
    [
        "demo-voter-1 became the leader in epoch 2: the voters lost contact",
        "demo-voter-1 became the leader in epoch 3: the previous leader lost contact",
        "demo-voter-0 became the leader in epoch 4: the leadership was transferred",
    ]
    .map(|note| events(world, note))
}

#[tokio::test]
async fn each_leader_change_between_two_reconciles_is_one_event() {
    let world = after_three_elections().await;
    run_operator(&world, "operator", &Failpoints::default(), 3).await;
    assert_eq!(events_by_epoch(&world), [1, 1, 1]);
}

#[tokio::test]
async fn refused_event_is_retried_and_existing_event_is_not() {
    fn rule(target: &ApiCall, body: &Value) -> Option<Value> {
        let name = Some(text(body, "/metadata/name")).filter(|_| target.resource == "events")?;
        match name.rsplit('.').next()? {
            "2" => Some(refusal(409, "AlreadyExists", "the event exists", &[])),
            "3" => Some(refusal(403, "Forbidden", "the event is refused", &[])),
            _ => None,
        }
    }
    let world = after_three_elections().await;
    world.cluster().admission.refuses = Some(rule);
    run_operator(&world, "operator", &Failpoints::default(), 2).await;
    let attempts = ["the event exists", "the event is refused"];
    let attempts = attempts.map(|answer| world.zab().journal.count(&[answer]));
    assert_eq!(attempts, [1, 2]);
    assert_eq!(events_by_epoch(&world), [0, 0, 1]);
}
