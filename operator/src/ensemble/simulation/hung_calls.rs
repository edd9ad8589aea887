//! Tests overlapping operators: a call by one operator hangs, and returns only after that operator's Lease has expired
//! and a second operator has taken over.

use std::sync::Arc;

use super::process::{ProcessExit, run_operator};
use super::scenario::{OPERATIONS, Operation, converge, lease_runs_out, outcome};
use super::seeds::sample;
use crate::ensemble::model::World;
use crate::ensemble::model::tap::is_time_limited;
use crate::failpoints::{Action, Barrier, FailpointRule, Failpoints, Site, When};

/// Number of reconciles that the second operator runs while the first hangs.
const MEANWHILE: u32 = 3;

/// Maximum number of reconciles of the first operator.
const MAX: u32 = 600;

/// Runs an operator that hangs at the `nth` hit of `site`, and resumes it after a second operator has taken over.
async fn hang(world: &World, site: Site, nth: u32) {
    let barrier = Arc::new(Barrier::default());
    let action = Action::Hang(barrier.clone());
    let failpoints = Failpoints::new(vec![FailpointRule { site, nth, action }]);
    let first = run_operator(world, "first", &failpoints, MAX);
    tokio::pin!(first);
    tokio::select! {
        end = &mut first => panic!("it does not hang: {end:?}"),
        () = barrier.reached.notified() => {}
    }
    lease_runs_out(world);
    let second = run_operator(world, "second", &Failpoints::default(), MEANWHILE).await;
    assert!(
        matches!(second, ProcessExit::Exhausted | ProcessExit::Converged),
        "{second:?}"
    );
    barrier.open.notify_one();
    let end = first.await;
    assert!(
        matches!(end, ProcessExit::LostLease | ProcessExit::Converged),
        "{end:?}"
    );
    lease_runs_out(world);
}

async fn operators_take_turns(operation: &Operation) {
    let start = operation.prepare().await;
    let world = start.fork();
    let reached = converge(&world, |_| Vec::new()).await.unwrap();
    let expected = outcome(&world);
    let may_hang = |site: &Site| site.when == When::After || !is_time_limited(site.call);
    for (site, hits) in sample(reached.into_iter().filter(|(site, _)| may_hang(site))) {
        let world = start.fork();
        hang(&world, site, hits / 2 + 1).await;
        let reported = converge(&world, |_| Vec::new()).await;
        let reported = reported.map_err(|why| format!("{} at {site}: {why}", operation.name));
        assert_eq!(reported.err(), None);
        assert_eq!(outcome(&world), expected, "{} at {site}", operation.name);
    }
}

#[tokio::test]
async fn operation_converges_safely_after_an_operator_hangs_past_its_lease() {
    for operation in sample(&OPERATIONS) {
        operators_take_turns(operation).await;
    }
}
