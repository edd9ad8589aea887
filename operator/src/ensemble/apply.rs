//! Writes an ensemble's objects with server-side apply, skipping those that are unchanged since the last write.
//!
//! `Resources` is destructured without `..`, so that a new kind of object cannot be forgotten.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::{Mutex, MutexGuard, PoisonError};

use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::jiff::Timestamp;
use kube::api::{Api, DeleteParams, Patch, PatchParams};
use kube::{Client, Resource, ResourceExt};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::build::FIELD_MANAGER;
use super::build::{DesiredObjects, fingerprint_of};
use super::delete::{Deletion, delete};
use super::error::{ApiResultExt, ReconcileError};
use super::observe::{Observed, Prunable, PrunableKind};
use super::refusals::Refusal;
use super::undone::{RevertedChange, conflicting_fields, removed_fields};

/// In-memory state kept between reconciles, mainly the fingerprint and `resourceVersion` of each applied object, to
/// skip redundant writes. After an operator restart every object is applied once more.
#[derive(Debug, Default)]
pub struct ReconcileCache {
    entries: Mutex<BTreeMap<String, Entry>>,
    /// For each missing pod, the first and the latest time at which it was observed missing.
    missing: Mutex<BTreeMap<String, [Timestamp; 2]>>,
    /// For each StatefulSet, the latest revision whose pod passed a dry-run create.
    dry_runs_passed: Mutex<BTreeMap<String, String>>,
}

/// Seconds after which a pod that was not observed missing again is assumed to exist, and its entry is dropped.
const MISSING_EXPIRY_S: i64 = 60;

/// Record of the last successful apply of one object.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Entry {
    /// Fingerprint of the desired object that was applied.
    fingerprint: String,
    /// The `resourceVersion` that the API server returned for the apply.
    resource_version: Option<String>,
}

impl ReconcileCache {
    fn entries(&self) -> MutexGuard<'_, BTreeMap<String, Entry>> {
        // Ignore poisoning: a panic cannot leave the map inconsistent.
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether a pod of this StatefulSet revision has already passed a dry-run create.
    pub(super) fn has_passed_dry_run(&self, set: &str, revision: &str) -> bool {
        let tried = self
            .dry_runs_passed
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        tried.get(set).is_some_and(|found| found == revision)
    }

    /// Records that a pod of this StatefulSet revision passed a dry-run create.
    pub(super) fn record_dry_run(&self, set: String, revision: String) {
        let mut tried = self
            .dry_runs_passed
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        tried.insert(set, revision);
    }

    /// Records that `pod` is missing at `now`, and returns for how many seconds it has been missing.
    pub(super) fn missing_for(&self, pod: &str, now: Timestamp) -> i64 {
        let missing = self.missing.lock();
        let mut missing = missing.unwrap_or_else(PoisonError::into_inner);
        missing.retain(|_, [_, seen]| now.as_second() - seen.as_second() < MISSING_EXPIRY_S);
        let [since, seen] = missing.entry(pod.to_owned()).or_insert([now; 2]);
        *seen = now;
        now.as_second() - since.as_second()
    }

    /// Whether the last apply of the object had this fingerprint, even if the object was changed or deleted since.
    fn was_applied(&self, key: &str, fingerprint: &str) -> bool {
        let entries = self.entries();
        entries
            .get(key)
            .is_some_and(|entry| entry.fingerprint == fingerprint)
    }

    fn is_up_to_date(&self, key: &str, fingerprint: &str, seen: Option<&String>) -> bool {
        self.entries().get(key).is_some_and(|entry| {
            entry.fingerprint == fingerprint
                && seen.is_some()
                && entry.resource_version.as_ref() == seen
        })
    }
}

/// Result of applying an ensemble's objects.
#[derive(Debug, Default)]
pub struct ApplyOutcome {
    /// Objects that the API server rejected.
    pub refusals: Vec<Refusal>,
    /// Changes by other writers that the apply reverted.
    pub reverted: Vec<RevertedChange>,
    /// Whether an object that servers need in order to start was rejected: the ConfigMap, the peer Service or the
    /// NetworkPolicy.
    pub blocks_servers: bool,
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
pub async fn objects(
    client: &Client,
    namespace: &str,
    cache: &ReconcileCache,
    wanted: DesiredObjects,
    seen: &Observed,
    applied: &mut ApplyOutcome,
) -> Result<(), ReconcileError> {
    let DesiredObjects {
        config,
        peers,
        client: clients,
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
    let mut to = Applier {
        client,
        namespace,
        cache,
        seen,
        applied,
    };
    to.apply(config, "apply the ConfigMap").await?;
    to.apply(peers, "apply the Service of the servers").await?;
    if let Some(policy) = network_policy {
        to.apply(policy, "apply the NetworkPolicy").await?;
    }
    to.applied.blocks_servers = !to.applied.refusals.is_empty();
    let blocks_servers = to.applied.blocks_servers;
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
        to.apply(voters, "apply the StatefulSet").await?;
    }
    if let Some(budget) = observer_budget {
        let call = "apply the PodDisruptionBudget of the observers";
        to.apply(budget, call).await?;
    }
    for zone in zones {
        to.apply(zone, "apply the Service of a zone").await?;
    }
    for listener in listeners {
        to.apply(listener, "apply the Service of a listener")
            .await?;
    }
    for set in observers.into_iter().filter(|_| !blocks_servers) {
        to.apply(set, "apply the StatefulSet of a zone").await?;
    }
    // A backup StatefulSet that is terminating or about to be pruned is recreated only after its deletion.
    let is_pruned = |name: &str| seen.to_prune.iter().any(|object| object.name == name);
    let stays = |set: &StatefulSet| !is_pruned(&set.name_any());
    let is_terminating = seen.backup.set.as_ref().is_some_and(|set| set.terminating);
    if let Some(set) = backup.filter(|set| !blocks_servers && !is_terminating && stays(set)) {
        to.apply(set, "apply the StatefulSet of the backup").await?;
    }
    Ok(())
}

/// Deletes an object that the ensemble no longer needs. Deleting a StatefulSet also deletes its pods.
///
/// # Errors
///
/// Fails if the API server rejects the request or is unreachable. An object that is already gone is not an error.
pub async fn remove(
    client: &Client,
    namespace: &str,
    cache: &ReconcileCache,
    object: &Prunable,
) -> Result<(), ReconcileError> {
    let key = format!("{:?} {namespace}/{}", object.kind, object.name);
    cache.entries().remove(&key);
    let deletion = match object.kind {
        PrunableKind::StatefulSet => remove_one::<StatefulSet>(client, namespace, object).await?,
        PrunableKind::Service => remove_one::<Service>(client, namespace, object).await?,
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
    let api: Api<K> = Api::namespaced(client.clone(), namespace);
    delete(&api, &object.name, &object.uid, DeleteParams::background())
        .await
        .api_context("delete an object that is not needed")
}

/// Applies objects in one namespace and collects the results.
struct Applier<'a> {
    client: &'a Client,
    namespace: &'a str,
    cache: &'a ReconcileCache,
    seen: &'a Observed,
    applied: &'a mut ApplyOutcome,
}

impl Applier<'_> {
    async fn apply<K>(&mut self, mut object: K, call: &'static str) -> Result<(), ReconcileError>
    where
        K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
        K: Clone + Debug + Serialize + DeserializeOwned,
    {
        let name = object.name_any();
        let kind = K::kind(&());
        let seen = self.seen.versions.get(&format!("{kind} {name}"));
        let fingerprint = fingerprint_of(&object);
        let key = format!("{kind} {}/{name}", self.namespace);
        if self.cache.is_up_to_date(&key, &fingerprint, seen) {
            return Ok(());
        }
        object.meta_mut().resource_version = seen.cloned();
        let api: Api<K> = Api::namespaced(self.client.clone(), self.namespace);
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
                let refusal = Refusal::from_error(error, &kind, &name)?;
                self.applied.refusals.push(refusal);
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
            let (kind, name) = (kind.to_string(), name.clone());
            self.applied
                .reverted
                .push(RevertedChange { kind, name, fields });
        }
        let entry = Entry {
            fingerprint,
            resource_version: written.resource_version(),
        };
        self.cache.entries().insert(key, entry);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_was_written_last_counts_as_written() {
        let cache = ReconcileCache::default();
        let version = Some("7".to_owned());
        assert!(!cache.is_up_to_date("a", "x", version.as_ref()));
        let entry = Entry {
            fingerprint: "x".to_owned(),
            resource_version: version.clone(),
        };
        cache.entries().insert("a".to_owned(), entry);
        assert!(cache.is_up_to_date("a", "x", version.as_ref()));
        assert!(
            !cache.is_up_to_date("a", "y", version.as_ref()),
            "something else is wanted"
        );
        assert!(
            !cache.is_up_to_date("a", "x", Some(&"8".to_owned())),
            "somebody changed it"
        );
        assert!(!cache.is_up_to_date("a", "x", None), "somebody deleted it");
    }
}
