//! Tests a migration, its rollback and a second migration, with the operator crashing at the migration's external
//! calls.

use serde_json::{Value, json};

use super::admission::refusal;
use super::cluster::Cluster;
use super::old_ensemble::{Migration, OLD};
use super::process::{ProcessExit, live};
use super::scenario::{FailpointCounts, lease_runs_out};
use super::store::target;
use super::{NAME, World, clock};
use crate::failpoints::{Action, FailpointRule, Failpoints};

/// Number of reconciles that is enough to move three votes between the old and the new servers.
const RECONCILES: u32 = 14;

const CALLS: [&str; 5] = [
    "patch-services",
    "patch-statefulsets",
    "move-vote",
    "apply-endpointslices",
    "reconfigure-server",
];

/// Name of the old client Service. The old headless Service has the name of the StatefulSet.
const CLIENTS: &str = "clients";

fn world() -> World {
    let mut cluster = Cluster::new(1, 3);
    cluster.migration = Some(Migration::new());
    let from = json!({"fromEnsemble": {"statefulSet": OLD}});
    let begin = |object: &mut Value| object["spec"]["bootstrap"] = from;
    cluster.store.change("zkensembles", NAME, begin);
    for (name, address) in [(OLD, "None"), (CLIENTS, "10.96.0.9")] {
        let spec =
            json!({"clusterIP": address, "selector": {"app": OLD}, "ports": [{"port": 2181}]});
        let service = json!({"metadata": {"name": name}, "spec": spec});
        let create = target("create", "services", name);
        cluster.store.create(&create, service, clock()).unwrap();
    }
    World::new(cluster)
}

fn want(world: &World, stage: &str) {
    let want = |object: &mut Value| object["spec"]["migration"] = json!({"stage": stage});
    world.cluster().store.change("zkensembles", NAME, want);
}

/// Counts the endpoints in the operator's EndpointSlice for `service`; `None` if there is no such slice.
fn endpoints(world: &World, service: &str) -> Option<usize> {
    let cluster = world.cluster();
    let slice = cluster
        .store
        .get("endpointslices", &format!("{service}-quorate-{NAME}"))?;
    Some(slice["endpoints"].as_array().map_or(0, Vec::len))
}

fn client_selector(world: &World) -> Value {
    world.cluster().store.get("services", CLIENTS).unwrap()["spec"]["selector"].clone()
}

/// Runs a migration, its rollback and a second migration. Each stage starts an operator with the failpoints `switches`;
/// if that operator is killed, a second one finishes the stage.
pub(super) async fn migrate(switches: &[FailpointRule]) -> FailpointCounts {
    let (world, mut reached) = (world(), FailpointCounts::new());
    let mut operate = async |switches: &[FailpointRule]| {
        let failpoints = Failpoints::new(switches.to_vec());
        let end = live(&world, "operator", &failpoints, RECONCILES).await;
        reached.extend(failpoints.reached());
        lease_runs_out(&world);
        end
    };
    for (stage, state, old, published) in [
        ("Follow", "Following", 3, None),
        ("Switch", "Switched", 0, Some(3)),
        ("Follow", "Following", 3, Some(0)),
        ("Finish", "Finished", 0, Some(3)),
    ] {
        want(&world, stage);
        if operate(switches).await == ProcessExit::Killed {
            operate(&[]).await;
        }
        assert_eq!(endpoints(&world, OLD), published, "{stage} {switches:?}");
        assert_eq!(endpoints(&world, CLIENTS), None, "{stage} {switches:?}");
        let selector = match old {
            0 => json!({"quorate.dev/ensemble": NAME, "quorate.dev/role": "voter"}),
            _ => json!({"app": OLD}),
        };
        assert_eq!(client_selector(&world), selector, "{stage} {switches:?}");
        let cluster = world.cluster();
        let status = &cluster.ensemble()["status"];
        assert_eq!(
            status["migration"]["state"], state,
            "{switches:?}: {status:#}"
        );
        assert_eq!(cluster.migration.as_ref().unwrap().old.len(), old);
    }
    world.cluster().store.remove("services", OLD);
    operate(&[]).await;
    assert_eq!(
        endpoints(&world, OLD),
        None,
        "the slice goes with its Service"
    );
    reached
}

#[tokio::test]
async fn a_migration_goes_on_where_an_operator_ended() {
    let sites = migrate(&[]).await.into_keys();
    for site in sites.filter(|site| CALLS.contains(&site.call)) {
        let (nth, action) = (
            1 + u32::from(site.call != "reconfigure-server"),
            Action::Unwind,
        );
        migrate(&[FailpointRule { site, nth, action }]).await;
    }
}

async fn run_to(world: &World, stage: &str) {
    want(world, stage);
    live(world, "operator", &Failpoints::new(Vec::new()), RECONCILES).await;
    lease_runs_out(world);
}

#[tokio::test]
async fn a_selector_that_somebody_reverts_stays_and_a_slice_leads_to_the_new_servers() {
    let world = world();
    run_to(&world, "Follow").await;
    run_to(&world, "Switch").await;
    // Revert the selector as `kubectl apply` would: the original keys come back, and the operator's keys stay.
    let revert = |service: &mut Value| service["spec"]["selector"]["app"] = json!(OLD);
    world.cluster().store.change("services", CLIENTS, revert);
    let reverted = client_selector(&world);
    run_to(&world, "Switch").await;
    assert_eq!(client_selector(&world), reverted);
    assert_eq!(endpoints(&world, CLIENTS), Some(3));
    run_to(&world, "Follow").await;
    assert_eq!(client_selector(&world), json!({"app": OLD}));
    assert_eq!(endpoints(&world, CLIENTS), Some(0));
}

#[tokio::test]
async fn a_refused_selector_is_reported_and_a_slice_leads_to_the_new_servers() {
    let world = world();
    world.cluster().laws.refuses = Some(|target, _| {
        let is_it = target.verb == "patch" && target.resource == "services";
        is_it.then(|| refusal(403, "Forbidden", "selectors are frozen", &[]))
    });
    run_to(&world, "Follow").await;
    run_to(&world, "Switch").await;
    assert_eq!(endpoints(&world, CLIENTS), Some(3));
    let status = world.cluster().ensemble()["status"].clone();
    assert_eq!(status["migration"]["state"], "Switched", "{status:#}");
    let conditions = status["conditions"].to_string();
    assert!(conditions.contains("selectors are frozen"), "{status:#}");
}

#[tokio::test]
async fn the_way_back_needs_no_annotation_on_the_service() {
    let world = world();
    run_to(&world, "Follow").await;
    run_to(&world, "Switch").await;
    let erase = |service: &mut Value| service["metadata"]["annotations"] = json!({});
    world.cluster().store.change("services", CLIENTS, erase);
    run_to(&world, "Switch").await;
    run_to(&world, "Follow").await;
    assert_eq!(client_selector(&world), json!({"app": OLD}));
}

#[tokio::test]
async fn without_the_fence_no_old_server_stops_until_the_risk_is_accepted() {
    let world = world();
    world.cluster().laws.lacks_fence = true;
    run_to(&world, "Follow").await;
    run_to(&world, "Switch").await;
    let old_servers = || world.cluster().migration.as_ref().unwrap().old.len();
    assert_eq!(old_servers(), 3);
    let conditions = world.cluster().ensemble()["status"]["conditions"].to_string();
    assert!(
        conditions.contains("MigrationBlocked") && conditions.contains("migrationPolicy.enabled"),
        "{conditions}"
    );
    let accept =
        |object: &mut Value| object["spec"]["migration"]["acceptRisks"] = json!(["Unfenced"]);
    world.cluster().store.change("zkensembles", NAME, accept);
    live(&world, "operator", &Failpoints::new(Vec::new()), RECONCILES).await;
    assert_eq!(old_servers(), 0);
}
