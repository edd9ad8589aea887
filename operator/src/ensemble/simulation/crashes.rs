//! Tests that each operation completes if the operator crashes or gets an error at any failpoint, early or midway.

use super::scenario::{FailpointCounts, OPERATIONS, Operation, converge, outcome, precedes_read};
use super::seeds::sample;
use crate::ensemble::model::World;
use crate::failpoints::{Action, FailpointRule, Site};

/// Runs the scenario without faults. Returns the final cluster, and how often each failpoint was reached.
async fn undisturbed(operation: &Operation) -> (World, FailpointCounts) {
    let world = operation.prepare().await;
    let reached = converge(&world, |_| Vec::new()).await.unwrap();
    (world, reached)
}

/// Returns the crash rule for operator process `number`. The first process dies at its first hit of `site`, the second
/// after half and the third after a third of `hits`, the hit count of a fault-free run.
fn kills(site: Site, hits: u32, number: u32) -> Vec<FailpointRule> {
    let nth = match number {
        1 => 1,
        2 => hits / 2 + 1,
        3 => hits / 3 + 1,
        _ => return Vec::new(),
    };
    let action = Action::Unwind;
    vec![FailpointRule { site, nth, action }]
}

/// Returns rules that give the first operator process errors at `site`: at the first two hits, and at two hits halfway
/// through `hits`, the hit count of a fault-free run.
fn errors(site: Site, hits: u32, number: u32) -> Vec<FailpointRule> {
    let times = [1, 2, hits / 2 + 1, hits / 2 + 2];
    let switch = |nth| FailpointRule {
        site,
        nth,
        action: Action::Error,
    };
    let first = number == 1;
    times.into_iter().filter(|_| first).map(switch).collect()
}

/// Runs the scenario once for each sampled failpoint, with the faults that `how` returns. Asserts that the end state equals
/// that of a fault-free run.
async fn disturb(operation: &Operation, how: impl Fn(Site, u32, u32) -> Vec<FailpointRule>) {
    let (world, reached) = undisturbed(operation).await;
    let expected = outcome(&world);
    let start = operation.prepare().await;
    let sites = reached
        .into_iter()
        .filter(|(site, _)| !precedes_read(*site));
    for (site, hits) in sample(sites) {
        let world = start.fork();
        let reported = converge(&world, |number| how(site, hits, number)).await;
        let reported = reported.map_err(|why| format!("{} at {site}: {why}", operation.name));
        assert_eq!(reported.err(), None);
        assert_eq!(outcome(&world), expected, "{} at {site}", operation.name);
    }
}

#[tokio::test]
async fn formation_resumes_after_an_operator_crash() {
    disturb(&OPERATIONS[0], kills).await;
}

#[tokio::test]
async fn rolling_restart_resumes_after_an_operator_crash() {
    disturb(&OPERATIONS[1], kills).await;
}

#[tokio::test]
async fn scaling_resumes_after_an_operator_crash() {
    disturb(&OPERATIONS[2], kills).await;
}

#[tokio::test]
async fn observer_changes_resume_after_an_operator_crash() {
    disturb(&OPERATIONS[3], kills).await;
}

#[tokio::test]
async fn volume_growth_resumes_after_an_operator_crash() {
    disturb(&OPERATIONS[4], kills).await;
}

#[tokio::test]
async fn certificate_issuance_resumes_after_an_operator_crash() {
    disturb(&OPERATIONS[5], kills).await;
}

#[tokio::test]
async fn backup_setup_resumes_after_an_operator_crash() {
    disturb(&OPERATIONS[6], kills).await;
}

#[tokio::test]
async fn restore_resumes_after_an_operator_crash() {
    disturb(&OPERATIONS[7], kills).await;
}

#[tokio::test]
async fn settings_change_resumes_after_an_operator_crash() {
    disturb(&OPERATIONS[8], kills).await;
}

#[tokio::test]
async fn formation_restart_and_scaling_converge_after_an_error_at_any_call() {
    for operation in sample(&OPERATIONS[..3]) {
        disturb(operation, errors).await;
    }
}

#[tokio::test]
async fn non_voter_operations_converge_after_an_error_at_any_call() {
    for operation in sample(&OPERATIONS[3..]) {
        disturb(operation, errors).await;
    }
}
