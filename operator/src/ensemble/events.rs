//! Publishes Kubernetes Events on the `ZkEnsemble`. Repeated Events are merged into a series. A failure to publish is
//! only logged.

use k8s_openapi::api::core::v1::ObjectReference;
use kube::runtime::events::{Event, EventType, Recorder};
use kube::{Resource, ResourceExt};
use quorate_crd::{Recovery, ZkEnsemble};

use super::carry_out::StepOutcome;
use super::certificates::CertificateAction;
use super::plan::Step;
use super::refusals::Refusal;
use super::status::Incident;
use super::undone::RevertedChange;

/// Kind of the related object of most Events.
const POD: &str = "Pod";

/// Maximum length of an Event note that the API server accepts, in bytes.
const NOTE_LEN_MAX: usize = 1024;

/// Publishes an Event for a step that succeeded or failed; none for a step skipped as stale.
pub(super) async fn publish_step(
    recorder: &Recorder,
    object: &ZkEnsemble,
    step: &Step,
    outcome: &StepOutcome,
) {
    let (type_, note) = match outcome {
        StepOutcome::Done => (EventType::Normal, step.text()),
        StepOutcome::Failed(why) => (EventType::Warning, format!("{}: {why}", step.text())),
        StepOutcome::Stale => return,
    };
    let event = Event {
        type_,
        reason: step.reason().to_owned(),
        note: Some(note),
        action: action(step),
        // A series of repeated Events keeps its first note. Naming the pod gives each pod its own series.
        secondary: step.pod().map(|pod| related_object(object, POD, pod)),
    };
    publish(recorder, object, event).await;
}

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

/// Publishes an Event for a CA or certificate that was created, renewed or requested.
pub(super) async fn publish_certificate(
    recorder: &Recorder,
    object: &ZkEnsemble,
    due: CertificateAction,
) {
    let event = Event {
        type_: EventType::Normal,
        reason: due.reason().to_owned(),
        note: Some(due.text()),
        action: "Issue".to_owned(),
        secondary: None,
    };
    publish(recorder, object, event).await;
}

/// Publishes a warning Event that explains why the operator leaves the ensemble unchanged.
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

/// Publishes a warning Event for an object that the API server rejected.
pub(super) async fn publish_refusal(recorder: &Recorder, object: &ZkEnsemble, refusal: &Refusal) {
    let event = Event {
        type_: EventType::Warning,
        reason: refusal.reason.to_owned(),
        note: Some(refusal.message.clone()),
        // A series of repeated Events keeps its first note. Naming the field gives each field its own series.
        action: match &refusal.field {
            Some(field) => format!("Apply {field}"),
            None => "Apply".to_owned(),
        },
        secondary: Some(related_object(object, &refusal.kind, &refusal.name)),
    };
    publish(recorder, object, event).await;
}

/// Publishes a warning Event when the operator reverted another writer's change to an object.
pub(super) async fn publish_revert(
    recorder: &Recorder,
    object: &ZkEnsemble,
    undone: &RevertedChange,
) {
    let RevertedChange { kind, name, fields } = undone;
    let fields: Vec<String> = fields
        .iter()
        .map(|(field, who)| format!("{field} ({who})"))
        .collect();
    let event = Event {
        type_: EventType::Warning,
        reason: "ChangeUndone".to_owned(),
        note: Some(format!(
            "{kind} {name} differed from the ZkEnsemble and was restored: {}; change the ZkEnsemble instead",
            fields.join(", ")
        )),
        action: "Restore".to_owned(),
        secondary: Some(related_object(object, kind, name)),
    };
    publish(recorder, object, event).await;
}

/// Builds a reference to an object in the ensemble's namespace, for an Event's `related` field.
fn related_object(ensemble: &ZkEnsemble, kind: &str, name: &str) -> ObjectReference {
    ObjectReference {
        api_version: (kind == POD).then(|| "v1".to_owned()),
        kind: Some(kind.to_owned()),
        namespace: ensemble.namespace(),
        name: Some(name.to_owned()),
        ..ObjectReference::default()
    }
}

/// Returns the Event `action` for a step. A series of repeated Events keeps its first note, so steps with different
/// notes need different actions.
fn action(step: &Step) -> String {
    let action = match step {
        Step::Bootstrap { .. } => "Form",
        Step::Restart { .. } => "Restart",
        Step::AddVoter { .. }
        | Step::ReplaceVoter { .. }
        | Step::RemoveVoter { .. }
        | Step::FinishMigration { .. } => "Reconfigure",
        Step::GrowVolume { .. } => "Grow",
        Step::RecreateSet { .. } => "Recreate",
        Step::ScaleOldSet { ids, .. } => return format!("Scale to {ids:?}"),
        Step::MoveVote { action, .. } => return format!("{action:?}"),
    };
    action.to_owned()
}

async fn publish(recorder: &Recorder, object: &ZkEnsemble, mut event: Event) {
    if let Some(note) = &mut event.note {
        note.truncate(note.floor_char_boundary(NOTE_LEN_MAX));
    }
    let about: ObjectReference = object.object_ref(&());
    if let Err(error) = recorder.publish(&event, &about).await {
        tracing::warn!(reason = event.reason, %error, "cannot write an event");
    }
}
