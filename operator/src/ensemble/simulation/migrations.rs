//! Tests a migration, its rollback and a second migration, with the operator crashing at the migration's external
//! calls.

use serde_json::{Value, json};

use super::process::run_operator;
use super::scenario::{FailpointCounts, lease_runs_out};
use super::seeds::sample;
use super::two_operators::{operator_with, work};
use crate::ensemble::model::admission::refusal;
use crate::ensemble::model::cluster::Cluster;
use crate::ensemble::model::old_ensemble::{OLD, OLD_CLIENTS};

use crate::ensemble::model::{NAME, World};
use crate::failpoints::{Action, FailpointRule, Failpoints};

/// Number of reconciles of one operator process.
const RECONCILES: u32 = 4;

/// Number of operator processes that is enough to move three votes between the old and the new servers.
const PROCESSES_MAX: u32 = 12;

const CALLS: [&str; 5] = [
    "patch-services",
    "patch-statefulsets",
    "move-vote",
    "apply-endpointslices",
    "reconfigure-server",
];

fn world() -> World {
    World::new(Cluster::new(3).with_old_ensemble())
}

fn want(world: &World, stage: &str) {
    let want = |object: &mut Value| object["spec"]["migration"] = json!({"stage": stage});
    world.cluster().store.change("zkensembles", NAME, want);
}

fn client_selector(world: &World) -> Value {
    world.cluster().store.get("services", OLD_CLIENTS).unwrap()["spec"]["selector"].clone()
}

/// Restarts the operator, at most `PROCESSES_MAX` times, until the migration is in `state` after two consecutive runs.
async fn operate(world: &World, state: &str, failpoints: &Failpoints) {
    let mut was_there = false;
    for _ in 0..PROCESSES_MAX {
        run_operator(world, "operator", failpoints, RECONCILES).await;
        lease_runs_out(world);
        let is_there = world.cluster().ensemble()["status"]["migration"]["state"] == state;
        if std::mem::replace(&mut was_there, is_there) && is_there {
            break;
        }
    }
    let journal = &world.zab().journal;
    assert_eq!(journal.violation, None, "{}", journal.text());
}

/// Runs a migration, its rollback and a second migration, with the failpoint rules `rules` active in each stage.
pub(super) async fn migrate(rules: &[FailpointRule]) -> FailpointCounts {
    let (world, mut reached) = (world(), FailpointCounts::new());
    // The default would restart servers as soon as the migration is finished.
    let plaintext =
        |object: &mut Value| object["spec"]["tls"] = json!({"peer": {"mode": "Disabled"}});
    world.cluster().store.change("zkensembles", NAME, plaintext);
    let mut operate = async |state: &str, rules: &[FailpointRule]| {
        let failpoints = Failpoints::new(rules.to_vec());
        operate(&world, state, &failpoints).await;
        reached.extend(failpoints.reached());
    };
    for (stage, state, old, published) in [
        ("Follow", "Following", 3, None),
        ("Switch", "Switched", 0, Some(3)),
        ("Follow", "Following", 3, Some(0)),
        ("Finish", "Finished", 0, Some(3)),
    ] {
        want(&world, stage);
        operate(state, rules).await;
        assert_eq!(
            world.cluster().old_endpoints(OLD),
            published,
            "{stage} {rules:?}"
        );
        assert_eq!(
            world.cluster().old_endpoints(OLD_CLIENTS),
            None,
            "{stage} {rules:?}"
        );
        let selector = match old {
            0 => json!({"quorate.dev/ensemble": NAME, "quorate.dev/role": "voter"}),
            _ => json!({"app": OLD}),
        };
        assert_eq!(client_selector(&world), selector, "{stage} {rules:?}");
        let cluster = world.cluster();
        let status = &cluster.ensemble()["status"];
        assert_eq!(status["migration"]["state"], state, "{rules:?}: {status:#}");
        assert_eq!(cluster.old_pod_count(), old);
    }
    world.with(Cluster::orphan_and_recreate);
    operate("Finished", &[]).await;
    assert_eq!(world.cluster().moved_votes().len(), 3);
    world.cluster().store.remove("services", OLD);
    operate("Finished", &[]).await;
    assert_eq!(
        world.cluster().old_endpoints(OLD),
        None,
        "the slice goes with its Service"
    );
    reached
}

#[tokio::test]
async fn migration_resumes_after_an_operator_crash() {
    let sites = migrate(&[]).await.into_keys();
    for site in sample(sites.filter(|site| CALLS.contains(&site.call))) {
        let (nth, action) = (
            1 + u32::from(site.call != "reconfigure-server"),
            Action::Unwind,
        );
        migrate(&[FailpointRule { site, nth, action }]).await;
    }
}

async fn run_to(world: &World, stage: &str) {
    want(world, stage);
    let state = if stage == "Follow" {
        "Following"
    } else {
        "Switched"
    };
    operate(world, state, &Failpoints::default()).await;
}

#[tokio::test]
async fn manually_reverted_selector_is_kept_and_an_endpoint_slice_routes_to_the_new_servers() {
    let world = world();
    run_to(&world, "Follow").await;
    run_to(&world, "Switch").await;
    // Revert the selector as `kubectl apply` would: the original keys come back, and the operator's keys stay.
    let revert = |service: &mut Value| service["spec"]["selector"]["app"] = json!(OLD);
    world
        .cluster()
        .store
        .change("services", OLD_CLIENTS, revert);
    let reverted = client_selector(&world);
    run_to(&world, "Switch").await;
    assert_eq!(client_selector(&world), reverted);
    assert_eq!(world.cluster().old_endpoints(OLD_CLIENTS), Some(3));
    run_to(&world, "Follow").await;
    assert_eq!(client_selector(&world), json!({"app": OLD}));
    assert_eq!(world.cluster().old_endpoints(OLD_CLIENTS), Some(0));
}

#[tokio::test]
async fn rejected_selector_patch_is_reported_and_an_endpoint_slice_routes_to_the_new_servers() {
    let world = world();
    world.cluster().admission.refuses = Some(|target, _| {
        let is_it = target.verb == "patch" && target.resource == "services";
        is_it.then(|| refusal(403, "Forbidden", "selectors are frozen", &[]))
    });
    run_to(&world, "Follow").await;
    run_to(&world, "Switch").await;
    assert_eq!(world.cluster().old_endpoints(OLD_CLIENTS), Some(3));
    let status = world.cluster().ensemble()["status"].clone();
    assert_eq!(status["migration"]["state"], "Switched", "{status:#}");
    let conditions = status["conditions"].to_string();
    assert!(conditions.contains("selectors are frozen"), "{status:#}");
}

#[tokio::test]
async fn rollback_restores_the_selector_without_the_service_annotation() {
    let world = world();
    run_to(&world, "Follow").await;
    run_to(&world, "Switch").await;
    let erase = |service: &mut Value| service["metadata"]["annotations"] = json!({});
    world.cluster().store.change("services", OLD_CLIENTS, erase);
    run_to(&world, "Switch").await;
    run_to(&world, "Follow").await;
    assert_eq!(client_selector(&world), json!({"app": OLD}));
}

#[tokio::test]
async fn missing_admission_policy_keeps_old_servers_running_until_the_risk_is_accepted() {
    let world = world();
    world.cluster().admission.lacks_admission_policy = true;
    run_to(&world, "Follow").await;
    run_to(&world, "Switch").await;
    let old_servers = || world.cluster().old_pod_count();
    assert_eq!(old_servers(), 3);
    let conditions = world.cluster().ensemble()["status"]["conditions"].to_string();
    assert!(
        conditions.contains("MigrationBlocked") && conditions.contains("migrationPolicy.enabled"),
        "{conditions}"
    );
    let accept =
        |object: &mut Value| object["spec"]["migration"]["acceptRisks"] = json!(["Unfenced"]);
    world.cluster().store.change("zkensembles", NAME, accept);
    operate(&world, "Switched", &Failpoints::default()).await;
    assert_eq!(old_servers(), 0);
}

/// Empties the operator's EndpointSlice by hand, and checks that the operator fills it again.
pub(super) async fn repair_slice() -> FailpointCounts {
    let (world, failpoints) = (world(), Failpoints::default());
    run_to(&world, "Switch").await;
    let operator = operator_with(&world, "quorate-operator", &failpoints).await;
    work(&world, &[&operator], 1).await;
    let empty = |slice: &mut Value| slice["endpoints"] = json!([]);
    world
        .cluster()
        .store
        .change("endpointslices", &format!("{OLD}-quorate-{NAME}"), empty);
    work(&world, &[&operator], 1).await;
    assert_eq!(world.cluster().old_endpoints(OLD), Some(3));
    failpoints.reached()
}
