//! Writes an ensemble's objects with server-side apply, skipping those that are unchanged since the last write.
//!
//! `DesiredObjects` is destructured without `..`, so that a new kind of object cannot be forgotten.

use std::collections::BTreeSet;
use std::fmt::Debug;

use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::api::{Api, ApiResource, DeleteParams, DynamicObject, Patch, PatchParams};
use kube::{Client, Resource, ResourceExt};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::delete::{Deletion, delete};
use super::drift::{RevertedChange, conflicting_fields, removed_fields};
use super::{Outcome, addresses, old_services};
use crate::ensemble::build::{
    self, DesiredObjects, FIELD_MANAGER, Pins, export_resource, fingerprint_of,
};
use crate::ensemble::context::{Context, ReconcileCache};
use crate::ensemble::observe::{Observed, Prunable, PrunableKind, ServerSet, zones_of};
use crate::ensemble::persist::PersistedPlan;
use crate::ensemble::plan::protected_sets;
use crate::ensemble::rejection::Rejection;
use crate::ensemble::routing;
use crate::ensemble::validate::ValidatedEnsemble;
use crate::error::{ApiResultExt, ReconcileError};
use crate::members::Members;

/// Builds and applies the desired objects, then prunes obsolete objects unless anything was rejected.
pub(super) async fn apply_and_prune<M: Members>(
    context: &Context<M>,
    persisted: &PersistedPlan<'_>,
    pins: &Pins,
    outcome: &mut Outcome,
) -> Result<(), ReconcileError> {
    let (ensemble, observed, plan) = (&persisted.ensemble, persisted.observed, &persisted.plan);
    let (client, namespace, cache) = (&context.client, &ensemble.namespace, &context.cache);
    let protected = protected_sets(observed);
    let mut wanted = desired_objects(persisted, pins);
    (wanted.observers).retain(|set| !protected.contains(set.name_any().as_str()));
    let unlabelled = addresses::label_pods(client, ensemble, observed).await?;
    if unlabelled.is_some() {
        // The Services might select no pod, and their connect string is published as soon as they exist.
        wanted.addresses.clear();
    }
    let record = plan.migration.as_ref();
    let rejections = old_services::patch_selectors(client, ensemble, observed, record).await?;
    let rejected: Vec<&str> = rejections.iter().map(|r| r.name.as_str()).collect();
    wanted.old_services = old_services::endpoint_slices(ensemble, observed, record, &rejected);
    let to = Applier {
        client,
        namespace,
        cache,
        seen: observed,
        withheld: &pins.withheld,
        outcome,
    };
    Box::pin(objects(to, wanted, &export_resource(ensemble))).await?;
    let is_convenience =
        |r: &mut Rejection| ensemble.is_convenience(&format!("{} {}", r.kind, r.name));
    outcome.omitted = outcome.rejections.extract_if(.., is_convenience).collect();
    outcome
        .rejections
        .extend(rejections.into_iter().chain(unlabelled));
    if !outcome.rejections.is_empty() {
        return Ok(());
    }
    for object in &observed.to_prune {
        // A StatefulSet that the spec still wants could not be recreated from a refused spec.
        let is_frozen = object.kind == PrunableKind::StatefulSet
            && pins.templates.contains_key(&object.name)
            && ensemble.backup.is_some();
        if is_frozen || protected.contains(object.name.as_str()) {
            continue;
        }
        context.leadership.confirm().await?;
        remove(client, ensemble, cache, object).await?;
    }
    Ok(())
}

/// Builds the objects, with the parts that depend on the plan and on the observed pods.
fn desired_objects(persisted: &PersistedPlan<'_>, pins: &Pins) -> DesiredObjects {
    let (ensemble, observed, plan) = (&persisted.ensemble, persisted.observed, &persisted.plan);
    let zones = zones_of(ensemble, &persisted.status, observed);
    let mut wanted = build::build(
        ensemble,
        &plan.members,
        plan.voter_replicas,
        &plan.claims,
        &plan.config_hashes,
        &zones,
    );
    pins.apply_to(&mut wanted, ensemble, &plan.members, &zones);
    if let Some(budget) = &mut wanted.disruption_budget {
        let is_ready = |id| (observed.voters.get(&id)).is_some_and(|pod| pod.ready_since.is_some());
        let (members, replicas) = (&plan.members, plan.voter_replicas);
        match &plan.eviction_limit {
            Some(limit) => limit.apply_to(budget),
            None => build::pdb::exclude_replaced(budget, ensemble, members, replicas, is_ready),
        }
    }
    for (set, group) in wanted.observers.iter_mut().zip(&ensemble.observers.groups) {
        let replicas = ensemble.startable_observers(observed, group);
        set.spec.get_or_insert_default().replicas = Some(replicas.into());
    }
    for (service, group) in wanted.zones.iter_mut().zip(&ensemble.observers.groups) {
        if !routing::has_lasting_observer(group, observed, plan.step.as_ref()) {
            service.spec.get_or_insert_default().selector = Some(build::voter_labels(ensemble));
        }
    }
    if let Some((set, found)) = wanted.backup.as_mut().zip(observed.backup.set.as_ref()) {
        keep_claim_templates(set, found);
    }
    let strings = routing::connect_strings(ensemble, observed);
    wanted.connect = strings.map(|strings| build::connect_map(ensemble, strings));
    if plan.is_stopped {
        let sets = wanted.observers.iter_mut().chain(&mut wanted.backup);
        for set in sets.chain([&mut wanted.voters]) {
            set.spec.get_or_insert_default().replicas = Some(0);
        }
    }
    wanted
}

/// Gives the claim templates of `set` the sizes and classes of the existing StatefulSet, because they are immutable.
fn keep_claim_templates(set: &mut StatefulSet, found: &ServerSet) {
    let templates = set
        .spec
        .iter_mut()
        .flat_map(|spec| &mut spec.volume_claim_templates);
    for claim in templates.flatten() {
        let (name, spec) = (claim.name_any(), claim.spec.get_or_insert_default());
        spec.storage_class_name = found.claim_classes.get(&name).cloned();
        let requests = spec
            .resources
            .get_or_insert_default()
            .requests
            .get_or_insert_default();
        requests.extend(
            found
                .size_of(&name)
                .map(|size| ("storage".to_owned(), size.quantity().clone())),
        );
    }
}

/// Applies all objects that differ from the desired state, starting with those that pods depend on. A rejected object
/// blocks only the objects that depend on it.
///
/// Each write has the observed `resourceVersion` as a precondition, so that a paused operator cannot undo its
/// successor's changes.
///
/// # Errors
///
/// Fails if the API server is unavailable or an object changed since it was observed. Earlier writes remain, and the
/// next reconcile continues from there.
async fn objects(
    mut to: Applier<'_>,
    wanted: DesiredObjects,
    export_kind: &ApiResource,
) -> Result<(), ReconcileError> {
    let DesiredObjects {
        config,
        peers,
        pod_services,
        exports,
        client: clients,
        addresses,
        connect,
        disruption_budget,
        network_policy,
        voters,
        observer_budget,
        zones,
        listeners,
        observers,
        backup,
        old_services,
    } = wanted;
    let (seen, earlier_rejections) = (to.seen, to.outcome.rejections.len());
    // An empty ConfigMap would take the file from the pods that still have one.
    if config.data.as_ref().is_some_and(|files| !files.is_empty()) {
        to.apply(config, "apply the ConfigMap").await?;
    }
    to.apply(peers, "apply the Service of the servers").await?;
    if let Some(policy) = network_policy {
        to.apply(policy, "apply the NetworkPolicy").await?;
    }
    to.outcome.blocks_servers = to.outcome.rejections.len() > earlier_rejections;
    let blocks_servers = to.outcome.blocks_servers;
    to.apply_all(pod_services, "apply the Service of a pod")
        .await?;
    to.apply_exports(exports, export_kind).await?;
    to.apply(clients, "apply the Service for clients").await?;
    for slice in old_services {
        to.apply(slice, "apply the EndpointSlice of an old Service")
            .await?;
    }
    if let Some(budget) = disruption_budget {
        to.apply(budget, "apply the PodDisruptionBudget").await?;
    }
    // A terminating StatefulSet is recreated only after its deletion has completed.
    if !blocks_servers && !seen.voter_set.as_ref().is_some_and(|set| set.terminating) {
        to.apply_set(voters, "apply the StatefulSet").await?;
    }
    if let Some(budget) = observer_budget {
        let call = "apply the PodDisruptionBudget of the observers";
        to.apply(budget, call).await?;
    }
    to.apply_all(zones, "apply the Service of a zone").await?;
    to.apply_all(listeners, "apply the Service of a listener")
        .await?;
    for set in observers.into_iter().filter(|_| !blocks_servers) {
        to.apply_set(set, "apply the StatefulSet of a zone").await?;
    }
    // A backup StatefulSet that is terminating or about to be pruned is recreated only after its deletion.
    let is_pruned = |name: &str| seen.to_prune.iter().any(|object| object.name == name);
    let stays = |set: &StatefulSet| !is_pruned(&set.name_any());
    let is_terminating = seen.backup.set.as_ref().is_some_and(|set| set.terminating);
    if let Some(set) = backup.filter(|set| !blocks_servers && !is_terminating && stays(set)) {
        to.apply_set(set, "apply the StatefulSet of the backup")
            .await?;
    }
    // The conveniences come last, so that they take no room in a quota from the other objects.
    to.apply_all(addresses, "apply a Service of the connect string")
        .await?;
    if let Some(map) = connect {
        to.apply(map, "apply the ConfigMap with the connect string")
            .await?;
    }
    Ok(())
}

/// Deletes an object that the ensemble no longer needs. Deleting a StatefulSet also deletes its pods.
///
/// # Errors
///
/// Fails if the API server rejects the request or is unreachable. An object that is already gone is not an error.
async fn remove(
    client: &Client,
    ensemble: &ValidatedEnsemble,
    cache: &ReconcileCache,
    object: &Prunable,
) -> Result<(), ReconcileError> {
    let namespace = ensemble.namespace.as_str();
    let key = format!("{:?} {namespace}/{}", object.kind, object.name);
    cache.forget_apply(&key);
    let deletion = match object.kind {
        PrunableKind::StatefulSet => remove_one::<StatefulSet>(client, namespace, object).await?,
        PrunableKind::Service => remove_one::<Service>(client, namespace, object).await?,
        PrunableKind::ServiceExport => {
            let api = Api::namespaced_with(client.clone(), namespace, &export_resource(ensemble));
            remove_from::<DynamicObject>(&api, object).await?
        }
        PrunableKind::PodDisruptionBudget => {
            remove_one::<PodDisruptionBudget>(client, namespace, object).await?
        }
        PrunableKind::EndpointSlice => {
            remove_one::<EndpointSlice>(client, namespace, object).await?
        }
        PrunableKind::NetworkPolicy => {
            remove_one::<NetworkPolicy>(client, namespace, object).await?
        }
    };
    let (kind, name) = (object.kind, &object.name);
    match deletion {
        Deletion::Done => tracing::info!(
            namespace,
            ?kind,
            name,
            "deleted, because the ensemble does not need it"
        ),
        Deletion::Stale => tracing::info!(namespace, ?kind, name, "already deleted"),
        // If the object still exists, the next reconcile retries the deletion.
        Deletion::TimedOut => tracing::warn!(namespace, ?kind, name, "not deleted in time"),
    }
    Ok(())
}

async fn remove_one<K>(
    client: &Client,
    namespace: &str,
    object: &Prunable,
) -> Result<Deletion, ReconcileError>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
    K: Clone + Debug + DeserializeOwned,
{
    remove_from::<K>(&Api::namespaced(client.clone(), namespace), object).await
}

async fn remove_from<K>(api: &Api<K>, object: &Prunable) -> Result<Deletion, ReconcileError>
where
    K: Resource + Clone + Debug + DeserializeOwned,
{
    delete(api, &object.name, &object.uid, DeleteParams::background())
        .await
        .api_context("delete an object that is not needed")
}

/// Applies objects in one namespace and collects the results.
struct Applier<'a> {
    client: &'a Client,
    namespace: &'a str,
    cache: &'a ReconcileCache,
    seen: &'a Observed,
    /// Names of the StatefulSets that must not be created.
    withheld: &'a BTreeSet<String>,
    outcome: &'a mut Outcome,
}

impl Applier<'_> {
    async fn apply_set(
        &mut self,
        set: StatefulSet,
        call: &'static str,
    ) -> Result<(), ReconcileError> {
        if self.withheld.contains(&set.name_any()) {
            return Ok(());
        }
        self.apply(set, call).await
    }

    async fn apply_all(
        &mut self,
        services: Vec<Service>,
        call: &'static str,
    ) -> Result<(), ReconcileError> {
        for service in services {
            self.apply(service, call).await?;
        }
        Ok(())
    }

    /// Applies the exports. If the cluster lacks their CRD, records one rejection for all of them.
    async fn apply_exports(
        &mut self,
        exports: Vec<DynamicObject>,
        resource: &ApiResource,
    ) -> Result<(), ReconcileError> {
        let api = Api::namespaced_with(self.client.clone(), self.namespace, resource);
        for export in exports {
            let name = export.name_any();
            let call = "apply a ServiceExport";
            match self.apply_through(&api, &resource.kind, export, call).await {
                // An apply creates a missing object, so a 404 means that the kind is unknown.
                Err(error) if error.api_status().is_some_and(|status| status.code == 404) => {
                    self.outcome
                        .rejections
                        .push(Rejection::export_kind_missing(name, &resource.group));
                    break;
                }
                applied => applied?,
            }
        }
        Ok(())
    }

    async fn apply<K>(&mut self, object: K, call: &'static str) -> Result<(), ReconcileError>
    where
        K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
        K: Clone + Debug + Serialize + DeserializeOwned,
    {
        let api = Api::namespaced(self.client.clone(), self.namespace);
        self.apply_through(&api, &K::kind(&()), object, call).await
    }

    async fn apply_through<K>(
        &mut self,
        api: &Api<K>,
        kind: &str,
        mut object: K,
        call: &'static str,
    ) -> Result<(), ReconcileError>
    where
        K: Resource + Clone + Debug + Serialize + DeserializeOwned,
    {
        let name = object.name_any();
        let what = format!("{kind} {name}");
        if self.seen.foreign.contains(&what) {
            (self.outcome.rejections).push(Rejection::name_taken(kind, name));
            return Ok(());
        }
        let seen = self.seen.versions.get(&what);
        let fingerprint = fingerprint_of(&object);
        let key = format!("{kind} {}/{name}", self.namespace);
        if self.cache.is_up_to_date(&key, &fingerprint, seen) {
            return Ok(());
        }
        object.meta_mut().resource_version = seen.cloned();
        let before = match seen {
            Some(_) if self.cache.was_applied(&key, &fingerprint) => {
                api.get_opt(&name).await.api_context(call)?
            }
            _ => None,
        };
        let (params, patch) = (PatchParams::apply(FIELD_MANAGER), Patch::Apply(&object));
        let mut written = api.patch(&name, &params, &patch).await;
        let mut fields = match &written {
            Err(kube::Error::Api(status)) => conflicting_fields(status),
            _ => Vec::new(),
        };
        if !fields.is_empty() {
            // Another field manager changed some fields. Force the apply to restore the values from the spec.
            written = api.patch(&name, &params.force(), &patch).await;
        }
        let written = match written {
            Ok(written) => written,
            Err(error) => {
                let source = Box::new(error);
                let error = ReconcileError::Api { call, source };
                let rejection = Rejection::from_error(error, kind, &name)?;
                self.outcome.rejections.push(rejection);
                return Ok(());
            }
        };
        if let Some(before) = before {
            let value = |object: &K| serde_json::to_value(object).unwrap_or(Value::Null);
            fields.extend(removed_fields(
                &value(&object),
                &value(&before),
                &value(&written),
            ));
        }
        if seen.is_none() && self.cache.was_applied(&key, &fingerprint) {
            fields.push(("the whole object".to_owned(), "it was deleted".to_owned()));
        }
        if !fields.is_empty() {
            let (kind, name) = (kind.to_owned(), name.clone());
            self.outcome
                .reverted
                .push(RevertedChange { kind, name, fields });
        }
        self.cache
            .record_apply(key, fingerprint, written.resource_version());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use http_body_util::Full;
    use hyper::body::Bytes;
    use hyper::{Request, Response};
    use kube::client::Body;
    use serde_json::json;

    use super::*;
    use crate::fixtures::sites::{objects_of, valid_new_site};

    /// Answers like an API server without the `ServiceExport` CRD, and accepts every other object.
    async fn without_exports(request: Request<Body>) -> Result<Response<Full<Bytes>>, Infallible> {
        let (status, body) = match request.uri().path().contains("/serviceexports/") {
            true => (404, Bytes::from("404 page not found")),
            false => (200, request.into_body().collect_bytes().await.unwrap()),
        };
        Ok(Response::builder()
            .status(status)
            .body(Full::from(body))
            .unwrap())
    }

    #[tokio::test]
    async fn a_missing_export_crd_is_reported_once_and_the_servers_still_start() {
        let site = valid_new_site(json!({"site": {"podServices": {}, "serviceExport": true}}));
        let wanted = objects_of(&site, &site.initial_membership());
        let voters = fingerprint_of(&wanted.voters);
        let client = Client::new(tower::service_fn(without_exports), "default");
        let (cache, seen) = (ReconcileCache::default(), Observed::default());
        let mut outcome = Outcome::default();
        let to = Applier {
            client: &client,
            namespace: "default",
            cache: &cache,
            seen: &seen,
            withheld: &BTreeSet::new(),
            outcome: &mut outcome,
        };
        Box::pin(objects(to, wanted, &export_resource(&site)))
            .await
            .unwrap();
        let reasons: Vec<_> = outcome.rejections.iter().map(|r| r.reason).collect();
        assert_eq!(reasons, ["ServiceExportMissing"]);
        assert!(cache.was_applied("StatefulSet default/demo-voter", &voters));
    }
}
