//! Tests that an ensemble that is deleted and recreated keeps its data, by adopting the retained volumes.

use quorate_crd::condition_type::DEGRADED;
use serde_json::{Value, json};

use super::cluster::Cluster;
use super::invariants::InvariantChecker;
use super::scenario::{lease_runs_out, tell};
use super::store::{target, text};
use super::{NAME, World, clock};
use crate::ensemble::simulation::rejected_objects::condition;

/// The resource types that Kubernetes garbage-collects when an ensemble is deleted.
const OWNED: [&str; 4] = [
    "statefulsets",
    "services",
    "configmaps",
    "poddisruptionbudgets",
];

/// Bootstraps an ensemble of three voters and commits a write. Returns the cluster and the `ZkEnsemble`'s UID.
async fn formed() -> (World, String) {
    let world = World::new(Cluster::new(1, 3));
    tell(&world, |_| Vec::new()).await.unwrap();
    let mut cluster = world.cluster();
    let Cluster { servers, dice, .. } = &mut *cluster;
    assert!(servers.write_to_all(dice));
    let uid = text(cluster.ensemble(), "/metadata/uid").to_owned();
    drop(cluster);
    lease_runs_out(&world);
    (world, uid)
}

/// Deletes the `ZkEnsemble` with its pods and owned objects but keeps the volumes, then creates it again with `change`
/// applied.
fn recreate(world: &World, change: impl FnOnce(&mut Value)) {
    let mut cluster = world.cluster();
    let mut object = cluster.ensemble().clone();
    for resource in OWNED.into_iter().chain(["zkensembles"]) {
        let all = cluster.store.all(resource);
        let names: Vec<String> = all.map(|o| text(o, "/metadata/name").to_owned()).collect();
        for name in names {
            cluster.store.remove(resource, &name);
        }
    }
    cluster.pods.clear();
    for id in cluster.servers.up.clone() {
        cluster.servers.stop(id);
    }
    cluster.witness = InvariantChecker::default();
    object["metadata"] = json!({ "name": NAME, "namespace": super::NAMESPACE });
    object["status"] = Value::Null;
    change(&mut object);
    let target = target("create", "zkensembles", NAME);
    cluster.store.create(&target, object, clock()).unwrap();
}

fn lose(world: &World, id: u8) {
    let mut cluster = world.cluster();
    let claim = format!("data-{NAME}-voter-{}", id - 1);
    cluster.store.remove("persistentvolumeclaims", &claim);
    cluster.servers.disks.remove(&id);
}

#[tokio::test]
async fn it_has_its_data_with_fewer_volumes_and_other_numbers_of_voters() {
    for (replicas, lost) in [(3, None), (3, Some(2)), (5, None), (1, None)] {
        let (world, uid) = formed().await;
        let before = world.cluster().servers.acknowledged.clone();
        recreate(&world, |object| {
            object["spec"]["voters"]["replicas"] = json!(replicas);
        });
        if let Some(id) = lost {
            lose(&world, id);
        }
        tell(&world, |_| Vec::new()).await.unwrap();
        let cluster = world.cluster();
        let id = cluster.setting("quorate.ensembleId");
        assert_eq!(id.as_ref(), Some(&uid), "{replicas} {lost:?}");
        assert_eq!(text(cluster.ensemble(), "/status/ensembleId"), uid);
        let acknowledged = &cluster.servers.acknowledged;
        assert!(acknowledged.starts_with(&before), "{replicas} {lost:?}");
    }
}

#[tokio::test]
async fn it_has_its_data_if_it_was_deleted_at_any_step_of_scaling() {
    for (replicas, rounds) in [5, 1]
        .into_iter()
        .flat_map(|n| (1..25).map(move |r| (n, r)))
    {
        let (world, uid) = formed().await;
        world.cluster().store.change("zkensembles", NAME, |object| {
            object["spec"]["voters"]["replicas"] = json!(replicas);
        });
        let operator = super::two_operators::operator(&world, "quorate-operator", "image:1").await;
        super::two_operators::work(&world, &[&operator], rounds).await;
        let before = world.cluster().servers.acknowledged.clone();
        recreate(&world, |_| {});
        super::two_operators::work(&world, &[&operator], 100).await;
        let case = format!("{replicas} voters, deleted after {rounds} reconciles");
        let ready = condition(&world, "Ready");
        assert_eq!(ready[0], "True", "{case}: {ready:?}");
        let cluster = world.cluster();
        assert_eq!(
            text(cluster.ensemble(), "/status/ensembleId"),
            uid,
            "{case}"
        );
        assert!(cluster.servers.acknowledged.starts_with(&before), "{case}");
    }
}

#[tokio::test]
async fn nothing_is_created_while_the_volumes_are_of_several_ensembles() {
    let (world, _) = formed().await;
    recreate(&world, |_| {});
    let claim = ("persistentvolumeclaims", "data-demo-voter-1");
    let annotate = |id: &str| {
        let mut cluster = world.cluster();
        cluster.store.change(claim.0, claim.1, |claim| {
            claim["metadata"]["annotations"]["quorate.dev/ensemble-id"] = json!(id);
        });
    };
    let mine = {
        let cluster = world.cluster();
        let object = cluster.store.get(claim.0, claim.1).unwrap();
        let pointer = "/metadata/annotations/quorate.dev~1ensemble-id";
        text(object, pointer).to_owned()
    };
    annotate("another");
    let operator = super::two_operators::operator(&world, "quorate-operator", "image:1").await;
    super::two_operators::work(&world, &[&operator], 3).await;
    let [_, reason, message] = condition(&world, DEGRADED);
    assert_eq!(reason, "VolumesUnclear");
    assert!(message.contains("is from ensemble another"), "{message}");
    assert_eq!(world.cluster().store.all("statefulsets").count(), 0);
    annotate(&mine);
    super::two_operators::work(&world, &[&operator], 50).await;
    assert_eq!(condition(&world, "Ready")[0], "True");
}
