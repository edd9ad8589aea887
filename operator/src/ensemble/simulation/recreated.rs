//! Tests that an ensemble that is deleted and recreated keeps its data, by adopting the retained volumes.

use quorate_crd::condition_type::DEGRADED;
use serde_json::{Value, json};

use crate::ensemble::model::cluster::Cluster;

use super::scenario::{converge, lease_runs_out};
use super::seeds::sample;
use crate::ensemble::model::store::text;
use crate::ensemble::model::{NAME, World};
use crate::ensemble::simulation::rejected_objects::condition;
use crate::failpoints::{Action, FailpointRule};

/// Bootstraps an ensemble of three voters and commits a write. Returns the cluster and the `ZkEnsemble`'s UID.
async fn formed() -> (World, String) {
    let world = World::new(Cluster::new(3));
    converge(&world, |_| Vec::new()).await.unwrap();
    assert!(world.zab().write());
    let uid = text(world.cluster().ensemble(), "/metadata/uid").to_owned();
    lease_runs_out(&world);
    (world, uid)
}

/// Deletes the `ZkEnsemble` with its pods and owned objects but keeps the volumes, then creates it again with `change`
/// applied.
fn recreate(world: &World, change: impl FnOnce(&mut Value)) {
    let mut object = world.cluster().ensemble().clone();
    assert!(
        world
            .cluster()
            .delete_as_user("zkensembles", NAME, "Background")
    );
    (0..5).for_each(|_| world.pass(4));
    assert!(world.cluster().pods.is_empty());
    (object["metadata"], object["status"]) = (Value::Null, Value::Null);
    change(&mut object);
    assert!(world.cluster().create_admitted("zkensembles", NAME, object));
}

#[tokio::test]
async fn recreated_ensemble_keeps_its_data_with_a_lost_volume_or_other_replicas() {
    for (replicas, lost) in [(3, None), (3, Some(2)), (5, None), (1, None)] {
        let (world, uid) = formed().await;
        let before = world.zab().acknowledged.clone();
        recreate(&world, |object| {
            object["spec"]["voters"]["replicas"] = json!(replicas);
        });
        if let Some(id) = lost {
            world.with(|cluster, zab| cluster.lose_volume(zab, id));
        }
        converge(&world, |_| Vec::new()).await.unwrap();
        let cluster = world.cluster();
        let id = cluster.pod(1).unwrap().setting("quorate.ensembleId");
        assert_eq!(id, Some(uid.as_str()), "{replicas} {lost:?}");
        assert_eq!(text(cluster.ensemble(), "/status/ensembleId"), uid);
        drop(cluster);
        let acknowledged = world.zab().acknowledged.clone();
        assert!(acknowledged.starts_with(&before), "{replicas} {lost:?}");
    }
}

#[tokio::test]
async fn recreated_ensemble_keeps_its_data_after_deletion_at_any_step_of_scaling() {
    let (start, uid) = formed().await;
    for (replicas, rounds) in [5, 1]
        .into_iter()
        .flat_map(|n| (1..25).map(move |r| (n, r)))
    {
        let world = start.fork();
        world.cluster().store.change("zkensembles", NAME, |object| {
            object["spec"]["voters"]["replicas"] = json!(replicas);
        });
        let operator = super::two_operators::operator(&world, "quorate-operator", "image:1").await;
        super::two_operators::work(&world, &[&operator], rounds).await;
        let before = world.zab().acknowledged.clone();
        recreate(&world, |_| {});
        for _ in 0..100 {
            if !world.with(|cluster, zab| cluster.is_converged(zab)) {
                super::two_operators::work(&world, &[&operator], 1).await;
            }
        }
        let case = format!("{replicas} voters, deleted after {rounds} reconciles");
        let ready = condition(&world, "Ready");
        assert_eq!(ready[0], "True", "{case}: {ready:?}");
        let cluster = world.cluster();
        assert_eq!(
            text(cluster.ensemble(), "/status/ensembleId"),
            uid,
            "{case}"
        );
        drop(cluster);
        assert_eq!(world.zab().journal.violation, None, "{case}");
        assert!(world.zab().acknowledged.starts_with(&before), "{case}");
    }
}

#[tokio::test]
async fn no_stateful_set_is_created_while_volumes_belong_to_different_ensembles() {
    let (world, mine) = formed().await;
    recreate(&world, |_| {});
    let claim = ("persistentvolumeclaims", "data-demo-voter-1");
    let annotate = |id: &str| {
        let mut cluster = world.cluster();
        cluster.store.change(claim.0, claim.1, |claim| {
            claim["metadata"]["annotations"]["quorate.dev/ensemble-id"] = json!(id);
        });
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

/// Returns two worlds whose `ZkEnsemble` was deleted with `--cascade=orphan` and recreated, so that its objects have no owner.
/// One uses the operator's own CA, and the other an `issuerRef`.
pub(super) async fn orphaned() -> Vec<World> {
    let mut worlds = Vec::new();
    for issuer in [Value::Null, json!({"name": "corp"})] {
        let world = World::new(Cluster::new(3));
        world.cluster().edit_spec(|spec| {
            spec["tls"] = json!({"client": {"mode": "Allow"}, "issuerRef": issuer});
            spec["networkPolicy"] = json!({});
            spec["volumes"] = json!({"whenDeleted": "Delete"});
        });
        converge(&world, |_| Vec::new()).await.unwrap();
        lease_runs_out(&world);
        world.with(Cluster::orphan_and_recreate);
        worlds.push(world);
    }
    worlds
}

#[tokio::test]
async fn orphaned_objects_are_adopted_without_pod_restarts_after_an_operator_crash_at_any_write() {
    for start in orphaned().await {
        let reached = converge(&start.fork(), |_| Vec::new())
            .await
            .unwrap()
            .into_keys();
        let writes = reached
            .filter(|site| site.call.starts_with("patch-") || site.call.starts_with("apply-"));
        for site in sample(writes) {
            let (world, rule) = (
                start.fork(),
                FailpointRule {
                    site,
                    nth: 1,
                    action: Action::Unwind,
                },
            );
            let mut rules = vec![rule];
            assert_eq!(
                converge(&world, |_| std::mem::take(&mut rules)).await.err(),
                None,
                "{site}"
            );
            assert_eq!(
                world.cluster().pod_uids(),
                start.cluster().pod_uids(),
                "{site}"
            );
        }
    }
}
