//! Fetches the objects that have the ensemble's labels, or a name that it needs, and the quotas that limit them.

use futures::future::try_join_all;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{ConfigMap, Pod, ResourceQuota, Service};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::api::{Api, ListParams};
use kube::{Client, Resource, ResourceExt};
use serde::de::DeserializeOwned;

use crate::ensemble::build::ensemble_selector;
use crate::ensemble::quotas;
use crate::ensemble::validate::ValidatedEnsemble;
use crate::error::{ApiResultExt, ReconcileError};

/// Lists the StatefulSets with the ensemble's labels, plus any other StatefulSet that has a name the ensemble needs.
pub(super) async fn server_sets(
    client: &Client,
    ensemble: &ValidatedEnsemble,
) -> Result<Vec<StatefulSet>, ReconcileError> {
    let api: Api<StatefulSet> = Api::namespaced(client.clone(), &ensemble.namespace);
    let mut sets = list::<StatefulSet>(client, ensemble, "list the StatefulSets").await?;
    let groups = ensemble.observers.groups.iter();
    let groups = groups.map(|group| ensemble.observer_set_name(&group.zone));
    let names: Vec<String> = groups
        .chain([ensemble.voter_set_name()])
        .chain(ensemble.backup.iter().map(|_| ensemble.backup_set_name()))
        .filter(|name| {
            sets.iter()
                .all(|set| set.metadata.name.as_ref() != Some(name))
        })
        .collect();
    let missing = names.iter().map(|name| api.get_opt(name));
    let others = try_join_all(missing)
        .await
        .api_context("get a StatefulSet")?;
    sets.extend(others.into_iter().flatten());
    Ok(sets)
}

/// Lists the objects of kind `K` that carry the ensemble's labels.
pub(super) async fn list<K>(
    client: &Client,
    ensemble: &ValidatedEnsemble,
    call: &'static str,
) -> Result<Vec<K>, ReconcileError>
where
    K: Resource<DynamicType = (), Scope = k8s_openapi::NamespaceResourceScope>,
    K: Clone + DeserializeOwned + std::fmt::Debug,
{
    let api: Api<K> = Api::namespaced(client.clone(), &ensemble.namespace);
    let params = ListParams::default().labels(&ensemble_selector(&ensemble.name));
    Ok(api.list(&params).await.api_context(call)?.items)
}

/// Fetches the metadata of the ensemble's ConfigMaps, PodDisruptionBudgets, Services and NetworkPolicy, keyed by "Kind
/// name", and the whole ConfigMap with `zoo.cfg`.
pub(super) async fn other_objects(
    client: &Client,
    ensemble: &ValidatedEnsemble,
) -> Result<(Vec<(String, Option<ObjectMeta>)>, Option<ConfigMap>), ReconcileError> {
    let mut services = ensemble.service_names();
    services.extend(ensemble.pod_service_names(ensemble.own_ids()));
    let budgets = [ensemble.voter_set_name(), ensemble.observer_budget_name()];
    let name = ensemble.config_name();
    let maps: Api<ConfigMap> = Api::namespaced(client.clone(), &ensemble.namespace);
    let policy = ensemble.network_policy_name();
    let connect = ensemble.connect_name();
    let (connect, services, budgets, config, policy) = futures::try_join!(
        metadata_by_name::<ConfigMap>(client, ensemble, std::slice::from_ref(&connect)),
        metadata_by_name::<Service>(client, ensemble, &services),
        metadata_by_name::<PodDisruptionBudget>(client, ensemble, &budgets),
        async { maps.get_opt(&name).await.api_context("get the ConfigMap") },
        metadata_by_name::<NetworkPolicy>(client, ensemble, std::slice::from_ref(&policy)),
    )?;
    let of_config = config.as_ref().map(|map| map.metadata.clone());
    let of_config = vec![(format!("ConfigMap {name}"), of_config)];
    Ok((
        [of_config, connect, budgets, services, policy].concat(),
        config,
    ))
}

/// Fetches the metadata of each named object, keyed by "Kind name". A missing object yields `None`.
async fn metadata_by_name<K>(
    client: &Client,
    ensemble: &ValidatedEnsemble,
    names: &[String],
) -> Result<Vec<(String, Option<ObjectMeta>)>, ReconcileError>
where
    K: Resource<DynamicType = (), Scope = k8s_openapi::NamespaceResourceScope>,
    K: Clone + DeserializeOwned + std::fmt::Debug,
{
    let look = async |name: &String| {
        let found = metadata::<K>(client, ensemble, name).await?;
        Ok((format!("{} {name}", K::kind(&())), found))
    };
    try_join_all(names.iter().map(look)).await
}

async fn metadata<K>(
    client: &Client,
    ensemble: &ValidatedEnsemble,
    name: &str,
) -> Result<Option<ObjectMeta>, ReconcileError>
where
    K: Resource<DynamicType = (), Scope = k8s_openapi::NamespaceResourceScope>,
    K: Clone + DeserializeOwned + std::fmt::Debug,
{
    let api: Api<K> = Api::namespaced(client.clone(), &ensemble.namespace);
    let found = api
        .get_metadata_opt(name)
        .await
        .api_context("look for an object of the ensemble")?;
    Ok(found.map(|object| object.metadata))
}

/// Describes the first quota that has no room for a voter's pod, even after that pod is deleted.
pub(super) async fn exceeded_quota(
    client: &Client,
    ensemble: &ValidatedEnsemble,
    pods: &[Pod],
) -> Result<Option<String>, ReconcileError> {
    let api: Api<ResourceQuota> = Api::namespaced(client.clone(), &ensemble.namespace);
    let listed = api.list(&ListParams::default()).await;
    let all = listed.api_context("list the ResourceQuotas")?.items;
    let set = ensemble.voter_set_name();
    let mut voters = pods.iter().filter(|pod| pod.name_any().starts_with(&set));
    Ok(voters.find_map(|pod| Some(quotas::first_exceeded(&all, pod, pod)?.message)))
}
