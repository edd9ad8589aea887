//! Checks that every failpoint is reached, either by a simulated operation or by the list and watch calls of the
//! controller's caches.

use std::collections::BTreeSet;
use std::fmt::Debug;

use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{ConfigMap, Pod, Service};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::api::{Api, ListParams, WatchParams};
use kube::{Client, Resource};
use quorate_crd::{ZkEnsemble, ZkTenant};
use serde::de::DeserializeOwned;

use super::migrations::{migrate, repair_slice};
use super::rebalancing::calls_of_rebalancing;
use super::recreated::orphaned;
use super::scenario::{OPERATIONS, converge};
use super::sites::calls_of_sites;
use super::tenants::calls_of_tenants;
use crate::ensemble::model::World;
use crate::ensemble::model::api::client;
use crate::ensemble::model::cluster::Cluster;
use crate::failpoints::{Failpoints, Site};

/// Sends the list and watch requests that the controller's cache of kind `K` would send.
async fn cache<K>(client: &Client)
where
    K: Resource<DynamicType = ()> + Clone + Debug + DeserializeOwned,
{
    let api: Api<K> = Api::all(client.clone());
    api.list(&ListParams::default()).await.unwrap();
    let watch = api.watch(&WatchParams::default(), "0").await;
    assert!(watch.is_ok());
}

async fn caches() -> BTreeSet<Site> {
    let world = World::new(Cluster::new(1));
    let failpoints = Failpoints::default();
    let client = client(&world, "caches", &failpoints);
    cache::<ZkEnsemble>(&client).await;
    cache::<ZkTenant>(&client).await;
    cache::<StatefulSet>(&client).await;
    cache::<Service>(&client).await;
    cache::<ConfigMap>(&client).await;
    cache::<PodDisruptionBudget>(&client).await;
    cache::<NetworkPolicy>(&client).await;
    cache::<Pod>(&client).await;
    failpoints.reached().into_keys().collect()
}

#[tokio::test]
async fn every_failpoint_is_reached() {
    let mut reached = caches().await;
    reached.extend(migrate(&[]).await.into_keys());
    reached.extend(repair_slice().await.into_keys());
    reached.extend(calls_of_sites().await);
    reached.extend(calls_of_tenants().await);
    reached.extend(calls_of_rebalancing().await);
    let mut worlds = orphaned().await;
    for operation in &OPERATIONS {
        worlds.push(operation.prepare().await);
    }
    for world in worlds {
        reached.extend(converge(&world, |_| Vec::new()).await.unwrap().into_keys());
    }
    let all: BTreeSet<Site> = Site::all().collect();
    let never: Vec<String> = all.difference(&reached).map(Site::to_string).collect();
    assert!(never.is_empty(), "never reached: {never:?}");
}
