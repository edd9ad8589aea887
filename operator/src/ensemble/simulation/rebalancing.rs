//! Tests `spec.rebalance`: when the operator closes client connections, and when it stops.

use std::collections::BTreeSet;

use serde_json::json;

use super::two_operators::{Operator, operator_with, work};
use crate::ensemble::balance::{Runs, step};
use crate::ensemble::model::cluster::Cluster;
use crate::ensemble::model::{NAME, NAMESPACE, World};
use crate::failpoints::{Failpoints, Site};

/// A running ensemble of three voters whose client connections are as unbalanced as after a rolling restart.
struct Uneven {
    world: World,
    operator: Operator,
    runs: Runs,
}

impl Uneven {
    async fn start(failpoints: &Failpoints, is_enabled: bool) -> Self {
        let world = World::new(Cluster::new(3));
        if is_enabled {
            world
                .cluster()
                .edit_spec(|spec| spec["rebalance"] = json!({}));
        }
        let operator = operator_with(&world, "operator", failpoints).await;
        work(&world, &[&operator], 20).await;
        assert!(world.cluster().is_ready());
        let uneven = Self {
            world,
            operator,
            runs: Runs::new(),
        };
        uneven.skew();
        uneven
    }

    fn skew(&self) {
        self.world.zab().clients.connections = [(1, 191), (2, 109), (3, 0)].into();
    }

    /// Runs the balancer for `count` steps of 3 s, and returns the number of connections that it has closed.
    async fn balance(&mut self, count: u32, reconciles: bool) -> u64 {
        for _ in 0..count {
            step(&self.operator, (NAMESPACE, NAME), &mut self.runs)
                .await
                .unwrap();
            if reconciles {
                work(&self.world, &[&self.operator], 1).await;
            }
        }
        std::mem::take(&mut self.world.zab().clients.closed)
    }

    fn is_even(&self) -> bool {
        self.world
            .zab()
            .clients
            .connections
            .values()
            .all(|count| count.abs_diff(100) <= 10)
    }
}

pub(super) async fn calls_of_rebalancing() -> BTreeSet<Site> {
    let failpoints = Failpoints::default();
    Uneven::start(&failpoints, true)
        .await
        .balance(1, true)
        .await;
    failpoints.reached().into_keys().collect()
}

#[tokio::test]
async fn operator_rebalances_once_and_again_only_after_a_server_has_restarted() {
    let mut uneven = Uneven::start(&Failpoints::default(), true).await;
    uneven.balance(30, true).await;
    assert!(uneven.is_even());
    assert_eq!(
        uneven
            .world
            .zab()
            .journal
            .count(&["event: closed", "demo-client", "are even"]),
        1
    );
    uneven.skew();
    assert_eq!(uneven.balance(10, true).await, 0);
    uneven
        .world
        .with(|cluster, zab| cluster.lose_pod(zab, "demo-voter-2"));
    // No connection is closed after the loss of a pod. The stale status still says `Ready` at first, and then the replacement pod
    // has not been up for long enough.
    assert_eq!(uneven.balance(5, true).await, 0);
    uneven.balance(40, true).await;
    assert!(uneven.is_even());
}

#[tokio::test]
async fn operator_closes_no_connection_without_the_field_or_while_suspended() {
    let mut uneven = Uneven::start(&Failpoints::default(), false).await;
    assert_eq!(uneven.balance(5, true).await, 0);
    uneven
        .world
        .cluster()
        .edit_spec(|spec| (spec["rebalance"], spec["suspend"]) = (json!({}), json!(true)));
    assert_eq!(uneven.balance(5, true).await, 0);
}

#[tokio::test]
async fn operator_stops_a_run_while_a_voter_is_missing_although_the_status_says_ready() {
    let mut uneven = Uneven::start(&Failpoints::default(), true).await;
    assert!(uneven.balance(1, true).await > 0);
    uneven
        .world
        .with(|cluster, zab| cluster.lose_pod(zab, "demo-voter-2"));
    assert_eq!(uneven.balance(3, false).await, 0);
}

#[tokio::test]
async fn operator_gives_up_with_a_warning_if_clients_return_to_their_server() {
    let mut uneven = Uneven::start(&Failpoints::default(), true).await;
    uneven.world.zab().clients.are_pinned = true;
    let closed = uneven.balance(30, true).await;
    assert!((1..=30).contains(&closed), "{closed}");
    assert_eq!(
        uneven
            .world
            .zab()
            .journal
            .count(&["event: closed", "do not arrive"]),
        1
    );
}
