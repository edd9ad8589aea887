//! Writes the objects by server-side apply, and only what is not as it was written last.
//!
//! Objects are destructured field by field, so that a new kind of object cannot be forgotten.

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
use super::build::{Resources, fingerprint_of};
use super::delete::{Deletion, delete};
use super::error::{Called, ReconcileError};
use super::observe::{Observed, Prunable, PrunableKind};
use super::refusals::Refusal;
use super::undone::{Undone, contested, removed};

/// What was written last, and the version that it had then: an object of that version is as it was
/// written. Lost when the operator ends, and then everything is written once more.
#[derive(Debug, Default)]
pub struct Ledger {
    entries: Mutex<BTreeMap<String, Entry>>,
    /// Pods that are missing: since when, and when that was seen last.
    missing: Mutex<BTreeMap<String, [Timestamp; 2]>>,
    /// Revisions of StatefulSets of which a pod was tried, and nothing was in its way.
    tried: Mutex<BTreeMap<String, String>>,
}

/// A pod that was not missed for so long has come meanwhile, s.
const MISSED_S: i64 = 60;

/// One object.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Entry {
    /// Of what was wanted.
    fingerprint: String,
    /// Of what came of it.
    resource_version: Option<String>,
}

impl Ledger {
    fn entries(&self) -> MutexGuard<'_, BTreeMap<String, Entry>> {
        // A map of texts is whole after any panic.
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether a pod of this revision could be made when one was tried.
    pub(super) fn is_tried(&self, set: &str, revision: &str) -> bool {
        let tried = self.tried.lock().unwrap_or_else(PoisonError::into_inner);
        tried.get(set).is_some_and(|found| found == revision)
    }

    /// A pod of this revision can be made.
    pub(super) fn tried(&self, set: String, revision: String) {
        let mut tried = self.tried.lock().unwrap_or_else(PoisonError::into_inner);
        tried.insert(set, revision);
    }

    /// For how long a pod has been missing that is missing now, s.
    pub(super) fn missing_for(&self, pod: &str, now: Timestamp) -> i64 {
        let missing = self.missing.lock();
        let mut missing = missing.unwrap_or_else(PoisonError::into_inner);
        missing.retain(|_, [_, seen]| now.as_second() - seen.as_second() < MISSED_S);
        let [since, seen] = missing.entry(pod.to_owned()).or_insert([now; 2]);
        *seen = now;
        now.as_second() - since.as_second()
    }

    /// Whether this was written last, whatever became of it since.
    fn wrote(&self, key: &str, fingerprint: &str) -> bool {
        let entries = self.entries();
        entries
            .get(key)
            .is_some_and(|entry| entry.fingerprint == fingerprint)
    }

    fn has(&self, key: &str, fingerprint: &str, seen: Option<&String>) -> bool {
        self.entries().get(key).is_some_and(|entry| {
            entry.fingerprint == fingerprint
                && seen.is_some()
                && entry.resource_version.as_ref() == seen
        })
    }
}

/// What came of the objects.
#[derive(Debug, Default)]
pub struct Applied {
    /// Those that the API server did not take.
    pub refusals: Vec<Refusal>,
    /// What others had changed, and is as it was.
    pub undone: Vec<Undone>,
    /// Whether something was refused without which servers must not start.
    pub is_held: bool,
}

/// Writes all objects that are not as wanted, the ones that pods depend on first, each over the
/// version that was seen: an operator that was stopped in between must not undo what the next one did
/// meanwhile. One that is refused keeps back only what depends on it.
///
/// # Errors
///
/// When the API server does not answer, or something has changed; what was written stays, and the next
/// reconcile goes on.
pub async fn objects(
    client: &Client,
    namespace: &str,
    ledger: &Ledger,
    wanted: Resources,
    seen: &Observed,
    applied: &mut Applied,
) -> Result<(), ReconcileError> {
    let Resources {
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
    let mut to = Target {
        client,
        namespace,
        ledger,
        seen,
        applied,
    };
    to.apply(config, "apply the ConfigMap").await?;
    to.apply(peers, "apply the Service of the servers").await?;
    if let Some(policy) = network_policy {
        to.apply(policy, "apply the NetworkPolicy").await?;
    }
    to.applied.is_held = !to.applied.refusals.is_empty();
    let is_held = to.applied.is_held;
    to.apply(clients, "apply the Service for clients").await?;
    for slice in old_services {
        to.apply(slice, "apply the EndpointSlice of an old Service")
            .await?;
    }
    if let Some(budget) = disruption_budget {
        to.apply(budget, "apply the PodDisruptionBudget").await?;
    }
    // One that is on its way out is made again when it is gone.
    if !is_held && !seen.voter_set.as_ref().is_some_and(|set| set.terminating) {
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
    for set in observers.into_iter().filter(|_| !is_held) {
        to.apply(set, "apply the StatefulSet of a zone").await?;
    }
    // One that is to go is made again when it is gone.
    let goes = |name: &str| seen.to_prune.iter().any(|object| object.name == name);
    let stays = |set: &StatefulSet| !goes(&set.name_any());
    let ends = seen.backup.set.as_ref().is_some_and(|set| set.terminating);
    if let Some(set) = backup.filter(|set| !is_held && !ends && stays(set)) {
        to.apply(set, "apply the StatefulSet of the backup").await?;
    }
    Ok(())
}

/// Deletes what is not wanted any more; pods go with their StatefulSet.
///
/// # Errors
///
/// When the API server refuses or does not answer. That it is gone already is no error.
pub async fn remove(
    client: &Client,
    namespace: &str,
    ledger: &Ledger,
    object: &Prunable,
) -> Result<(), ReconcileError> {
    let key = format!("{:?} {namespace}/{}", object.kind, object.name);
    ledger.entries().remove(&key);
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
        Deletion::Overtaken => tracing::info!(namespace, ?kind, name, "already deleted"),
        // The next look finds it again if it is there.
        Deletion::Late => tracing::warn!(namespace, ?kind, name, "not deleted in time"),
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
        .called("delete an object that is not needed")
}

/// Where objects are written.
struct Target<'a> {
    client: &'a Client,
    namespace: &'a str,
    ledger: &'a Ledger,
    seen: &'a Observed,
    applied: &'a mut Applied,
}

impl Target<'_> {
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
        if self.ledger.has(&key, &fingerprint, seen) {
            return Ok(());
        }
        object.meta_mut().resource_version = seen.cloned();
        let api: Api<K> = Api::namespaced(self.client.clone(), self.namespace);
        let before = match seen {
            Some(_) if self.ledger.wrote(&key, &fingerprint) => {
                api.get_opt(&name).await.called(call)?
            }
            _ => None,
        };
        let (params, patch) = (PatchParams::apply(FIELD_MANAGER), Patch::Apply(&object));
        let mut written = api.patch(&name, &params, &patch).await;
        let mut fields = match &written {
            Err(kube::Error::Api(status)) => contested(status),
            _ => Vec::new(),
        };
        if !fields.is_empty() {
            // A field that someone else has changed by hand goes back to what the spec says.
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
            fields.extend(removed(&value(&object), &value(&before), &value(&written)));
        }
        if seen.is_none() && self.ledger.wrote(&key, &fingerprint) {
            fields.push(("the whole object".to_owned(), "it was deleted".to_owned()));
        }
        if !fields.is_empty() {
            let (kind, name) = (kind.to_string(), name.clone());
            self.applied.undone.push(Undone { kind, name, fields });
        }
        let entry = Entry {
            fingerprint,
            resource_version: written.resource_version(),
        };
        self.ledger.entries().insert(key, entry);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_was_written_last_counts_as_written() {
        let ledger = Ledger::default();
        let version = Some("7".to_owned());
        assert!(!ledger.has("a", "x", version.as_ref()));
        let entry = Entry {
            fingerprint: "x".to_owned(),
            resource_version: version.clone(),
        };
        ledger.entries().insert("a".to_owned(), entry);
        assert!(ledger.has("a", "x", version.as_ref()));
        assert!(
            !ledger.has("a", "y", version.as_ref()),
            "something else is wanted"
        );
        assert!(
            !ledger.has("a", "x", Some(&"8".to_owned())),
            "somebody changed it"
        );
        assert!(!ledger.has("a", "x", None), "somebody deleted it");
    }
}
