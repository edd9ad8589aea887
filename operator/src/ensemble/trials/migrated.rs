//! An ensemble is migrated there, back and there again, while operators end at the calls of a migration.

use serde_json::{Value, json};

use super::cluster::Cluster;
use super::life::{End, live};
use super::old::{Migration, OLD};
use super::store::target;
use super::story::{Reached, lease_runs_out};
use super::{NAME, World, clock};
use crate::failpoints::{Action, Failpoints, Switch};

/// Enough for three votes to move.
const RECONCILES: u32 = 14;

const CALLS: [&str; 4] = [
    "patch-statefulsets",
    "move-vote",
    "apply-endpointslices",
    "reconfigure-server",
];

fn world() -> World {
    let mut cluster = Cluster::new(1, 3);
    cluster.migration = Some(Migration::new());
    let from = json!({"fromEnsemble": {"statefulSet": OLD}});
    let begin = |object: &mut Value| object["spec"]["bootstrap"] = from;
    cluster.store.change("zkensembles", NAME, begin);
    let spec = json!({"selector": {"app": OLD}, "ports": [{"port": 2181}]});
    let service = json!({"metadata": {"name": OLD}, "spec": spec});
    let created = cluster
        .store
        .create(&target("create", "services", OLD), service, clock());
    created.unwrap();
    World::new(cluster)
}

/// Runs all stages. In each, the first operator has these failpoints, and another one goes on if it ends there.
pub(super) async fn migrate(switches: &[Switch]) -> Reached {
    let (world, mut reached) = (world(), Reached::new());
    let mut operate = async |switches: &[Switch]| {
        let failpoints = Failpoints::new(switches.to_vec());
        let end = live(&world, "operator", &failpoints, RECONCILES).await;
        reached.extend(failpoints.reached());
        lease_runs_out(&world);
        end
    };
    let endpoints = || {
        let cluster = world.cluster();
        let slice = cluster.store.all("endpointslices").next();
        slice.map(|slice| slice["endpoints"].as_array().map_or(0, Vec::len))
    };
    for (stage, state, old, published) in [
        ("Follow", "Following", 3, None),
        ("Switch", "Switched", 0, Some(3)),
        ("Follow", "Following", 3, Some(0)),
        ("Finish", "Finished", 0, Some(3)),
    ] {
        let want = |object: &mut Value| object["spec"]["migration"] = json!({"stage": stage});
        world.cluster().store.change("zkensembles", NAME, want);
        if operate(switches).await == End::Killed {
            operate(&[]).await;
        }
        assert_eq!(endpoints(), published, "{stage} {switches:?}");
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
    assert_eq!(endpoints(), None, "the slice goes with its Service");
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
        migrate(&[Switch { site, nth, action }]).await;
    }
}
