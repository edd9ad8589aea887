//! Publishes Kubernetes Events on the `ZkEnsemble`. Identical Events are merged into a series. A failure to publish is
//! only logged.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};

use k8s_openapi::api::core::v1::ObjectReference;
use k8s_openapi::api::events::v1::Event as EventObject;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{MicroTime, ObjectMeta};
use k8s_openapi::jiff::Timestamp;
use kube::api::{Api, PostParams};
use kube::runtime::events::{Event, EventType, Recorder};
use kube::{Client, Resource, ResourceExt};
use quorate_crd::{Recovery, ZkEnsemble};

use super::status::{Incident, LeaderChange};
use crate::error::{ApiResultExt, ReconcileError};

/// The source of the Events that bypass the `Recorder`.
const REPORTER: &str = "quorate-operator";

/// Kind of the related object of most Events.
pub(super) const POD: &str = "Pod";

/// Maximum length of an Event note that the API server accepts, in bytes.
const NOTE_LEN_MAX: usize = 1024;

/// Publishes a warning Event for each server incident, such as a crash or an eviction.
pub(super) async fn publish_incidents(
    recorder: &Recorder,
    object: &ZkEnsemble,
    incidents: &[Incident],
) {
    for incident in incidents {
        let event = Event {
            type_: EventType::Warning,
            reason: incident.reason.to_owned(),
            note: Some(incident.text.clone()),
            action: "Observe".to_owned(),
            secondary: Some(related_object(object, POD, &incident.pod)),
        };
        publish(recorder, object, event).await;
    }
}

/// Publishes an Event for each of the `changes` whose Event is not `known`, and returns the names of those that now exist.
///
/// The Event has the time of the change, and a name derived from its epoch. A later reconcile or another operator process
/// can therefore publish it late, but not twice.
pub(super) async fn publish_leader_changes(
    client: &Client,
    object: &ZkEnsemble,
    changes: &[LeaderChange],
    known: &BTreeSet<String>,
) -> BTreeSet<String> {
    let (ensemble, uid) = (object.name_any(), object.uid().unwrap_or_default());
    let mut published = BTreeSet::new();
    for change in changes {
        let name = format!("{ensemble}.{uid}.{}", change.epoch);
        if !known.contains(&name) {
            let type_ = if change.is_planned {
                "Normal"
            } else {
                "Warning"
            };
            let mut note = change.text.clone();
            note.truncate(note.floor_char_boundary(NOTE_LEN_MAX));
            let event = EventObject {
                type_: Some(type_.to_owned()),
                note: Some(note),
                ..event_object(object, name.clone(), "LeaderChanged", change.at)
            };
            // A conflict means that the Event exists.
            if let Err(error) = create(client, &event, &PostParams::default()).await
                && !error.is_conflict()
            {
                tracing::warn!(reason = event.reason, %error, "cannot write an event");
                continue;
            }
        }
        published.insert(name);
    }
    published
}

/// Finds out with the dry run of an Event whether the namespace is being deleted. Such a namespace refuses every new object,
/// so the operator needs no permission to read it.
///
/// # Errors
///
/// Fails only if the namespace is being deleted.
pub(super) async fn check_namespace(
    client: &Client,
    object: &ZkEnsemble,
    now: Timestamp,
) -> Result<(), ReconcileError> {
    let name = format!("{}.dry-run", object.name_any());
    let params = PostParams {
        dry_run: true,
        ..PostParams::default()
    };
    match create(client, &event_object(object, name, "DryRun", now), &params).await {
        Err(error) if !error.is_namespace_terminating() => {
            tracing::warn!(%error, "cannot check whether the namespace is being deleted");
            Ok(())
        }
        checked => checked,
    }
}

/// Builds a normal Event about the ensemble, without a note.
fn event_object(object: &ZkEnsemble, name: String, reason: &str, at: Timestamp) -> EventObject {
    EventObject {
        metadata: ObjectMeta {
            name: Some(name),
            namespace: object.namespace(),
            ..ObjectMeta::default()
        },
        type_: Some("Normal".to_owned()),
        reason: Some(reason.to_owned()),
        action: Some("Observe".to_owned()),
        event_time: Some(MicroTime(at)),
        regarding: Some(object.object_ref(&())),
        reporting_controller: Some(REPORTER.to_owned()),
        reporting_instance: Some(REPORTER.to_owned()),
        ..EventObject::default()
    }
}

async fn create(
    client: &Client,
    event: &EventObject,
    params: &PostParams,
) -> Result<(), ReconcileError> {
    let api = Api::namespaced(client.clone(), &event.namespace().unwrap_or_default());
    let created = api.create(params, event).await;
    created.map(drop).api_context("create an Event")
}

/// Publishes a warning Event that explains why the operator does not carry out the spec, or a part of it.
pub(super) async fn publish_blocked(
    recorder: &Recorder,
    object: &ZkEnsemble,
    reason: &'static str,
    message: &str,
) {
    let event = Event {
        type_: EventType::Warning,
        reason: reason.to_owned(),
        note: Some(message.to_owned()),
        action: "Refuse".to_owned(),
        secondary: None,
    };
    publish(recorder, object, event).await;
}

/// Publishes a warning Event when a request to recover from quorum loss is accepted or refused.
pub(super) async fn publish_recovery(recorder: &Recorder, object: &ZkEnsemble, decided: &Recovery) {
    let (reason, note) = match (&decided.refused, &decided.from, &decided.zxid) {
        (Some(why), ..) => ("RecoveryRefused", why.clone()),
        (None, Some(from), Some(zxid)) => {
            let note = format!(
                "the ensemble continues with the data of {from} up to {zxid}; later writes are lost"
            );
            ("Recovering", note)
        }
        (None, ..) => return,
    };
    let event = Event {
        type_: EventType::Warning,
        reason: reason.to_owned(),
        note: Some(note),
        action: "Recover".to_owned(),
        secondary: None,
    };
    publish(recorder, object, event).await;
}

/// Builds a reference to an object in the ensemble's namespace, for an Event's `related` field.
pub(super) fn related_object(ensemble: &ZkEnsemble, kind: &str, name: &str) -> ObjectReference {
    ObjectReference {
        api_version: (kind == POD).then(|| "v1".to_owned()),
        kind: Some(kind.to_owned()),
        namespace: ensemble.namespace(),
        name: Some(name.to_owned()),
        ..ObjectReference::default()
    }
}

/// Publishes `event`, with its note truncated to the maximum length.
pub(super) async fn publish(recorder: &Recorder, object: &ZkEnsemble, event: Event) {
    let event = prepare(event);
    let about: ObjectReference = object.object_ref(&());
    if let Err(error) = recorder.publish(&event, &about).await {
        tracing::warn!(reason = event.reason, %error, "cannot write an event");
    }
}

/// Truncates the note, and appends its hash to the action. The recorder merges Events that differ only in their notes,
/// and the note of a series is immutable.
fn prepare(mut event: Event) -> Event {
    if let Some(note) = &mut event.note {
        note.truncate(note.floor_char_boundary(NOTE_LEN_MAX));
    }
    let mut hasher = DefaultHasher::new();
    event.note.hash(&mut hasher);
    event.action = format!("{} {:08x}", event.action, hasher.finish() >> 32);
    event
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kubernetes_events_share_a_deduplication_key_only_if_their_messages_are_equal() {
        let action = |note: &str| {
            let event = Event {
                type_: EventType::Normal,
                reason: "Restarting".to_owned(),
                note: Some(note.to_owned()),
                action: "Restart".to_owned(),
                secondary: None,
            };
            prepare(event).action
        };
        assert_eq!(action("image changed"), action("image changed"));
        assert_ne!(action("image changed"), action("tickTime changed"));
    }
}
