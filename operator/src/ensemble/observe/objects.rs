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

use crate::ensemble::build::{ensemble_selector, pdb};
use crate::ensemble::quotas;
use crate::ensemble::validate::ValidatedEnsemble;
use crate::error::{ApiResultExt, ReconcileError};

/// Lists the StatefulSets with the ensemble's labels, plus any other StatefulSet that has a name the ensemble needs.
pub(super) async fn server_sets(
    client: &Client,
    ensemble: &ValidatedEnsemble,
) -> Result<Vec<StatefulSet>, ReconcileError> {
    let groups = ensemble.observers.groups.iter();
    let names = (groups.map(|group| ensemble.observer_set_name(&group.zone)))
        .chain([ensemble.voter_set_name()])
        .chain(ensemble.backup.iter().map(|_| ensemble.backup_set_name()));
    let names = names.map(|name| (name, true)).collect();
    Ok(find(client, ensemble, names, "list the StatefulSets")
        .await?
        .objects)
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

/// The objects of one kind that have the ensemble's labels or a name that it needs.
struct Found<K> {
    objects: Vec<K>,
    /// The metadata of the objects whose names the ensemble uses, keyed by "Kind name".
    named: Vec<(String, Option<ObjectMeta>)>,
}

/// Lists the objects of kind `K` with the ensemble's labels. Each of the `names` says whether the ensemble needs it now,
/// and is then fetched if the list lacks it.
async fn find<K>(
    client: &Client,
    ensemble: &ValidatedEnsemble,
    names: Vec<(String, bool)>,
    call: &'static str,
) -> Result<Found<K>, ReconcileError>
where
    K: Resource<DynamicType = (), Scope = k8s_openapi::NamespaceResourceScope>,
    K: Clone + DeserializeOwned + std::fmt::Debug,
{
    let api: Api<K> = Api::namespaced(client.clone(), &ensemble.namespace);
    let mut objects = list::<K>(client, ensemble, call).await?;
    let metadata = |objects: &[K], name: &String| {
        let object = objects.iter().find(|object| object.name_any() == *name);
        object.map(|object| object.meta().clone())
    };
    let mut missing = Vec::new();
    for (name, is_needed) in &names {
        if *is_needed && metadata(&objects, name).is_none() {
            missing.push(api.get_opt(name));
        }
    }
    let others = try_join_all(missing).await;
    objects.extend(
        others
            .api_context("look for an object of the ensemble")?
            .into_iter()
            .flatten(),
    );
    let named = names
        .iter()
        .map(|(name, _)| (format!("{} {name}", K::kind(&())), metadata(&objects, name)));
    let named = named.collect();
    Ok(Found { objects, named })
}

/// The ensemble's objects other than StatefulSets, pods, claims and Secrets.
pub(super) struct OtherObjects {
    /// The ConfigMap with `zoo.cfg`.
    pub(super) config: Option<ConfigMap>,
    pub(super) budgets: Vec<PodDisruptionBudget>,
    pub(super) services: Vec<Service>,
    pub(super) policies: Vec<NetworkPolicy>,
    /// The metadata of the objects whose names the ensemble uses, keyed by "Kind name".
    pub(super) named: Vec<(String, Option<ObjectMeta>)>,
}

pub(super) async fn other_objects(
    client: &Client,
    ensemble: &ValidatedEnsemble,
) -> Result<OtherObjects, ReconcileError> {
    let mut services = ensemble.service_names();
    services.extend(ensemble.pod_service_names(ensemble.own_ids()));
    let services = services.into_iter().map(|name| (name, true)).collect();
    let maps = vec![
        (ensemble.config_name(), true),
        (ensemble.connect_name(), true),
    ];
    let has_budget = pdb::voters_need_budget(ensemble, ensemble.recorded_voter_count());
    let budgets = vec![
        (ensemble.voter_set_name(), has_budget),
        (
            ensemble.observer_budget_name(),
            !ensemble.observers.groups.is_empty(),
        ),
    ];
    let policies = vec![(ensemble.network_policy_name(), ensemble.network.is_some())];
    let (maps, budgets, services, policies) = futures::try_join!(
        find(client, ensemble, maps, "list the ConfigMaps"),
        find(client, ensemble, budgets, "list the PodDisruptionBudgets"),
        find(client, ensemble, services, "list the Services"),
        find(client, ensemble, policies, "list the NetworkPolicies"),
    )?;
    let is_config = |map: &ConfigMap| map.name_any() == ensemble.config_name();
    Ok(OtherObjects {
        named: [maps.named, budgets.named, services.named, policies.named].concat(),
        config: maps.objects.into_iter().find(is_config),
        budgets: budgets.objects,
        services: services.objects,
        policies: policies.objects,
    })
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
