//! Reports the writes of a reconcile as Events, and logs and counts issued certificates and new rejections.

use kube::runtime::events::{Event, EventType, Recorder};
use quorate_crd::ZkEnsemble;

use super::Outcome;
use super::drift::RevertedChange;
use super::step::StepOutcome;
use crate::ensemble::certificates::CertificateAction;
use crate::ensemble::context::Context;
use crate::ensemble::events::{POD, publish, related_object};
use crate::ensemble::persist::PersistedPlan;
use crate::ensemble::plan::Step;
use crate::ensemble::rejection::Rejection;
use crate::members::Members;

/// Publishes Events for reverted changes and rejected objects. Also logs and counts each rejection that the previous
/// reconcile did not have.
pub(super) async fn publish_outcome<M: Members>(
    context: &Context<M>,
    persisted: &PersistedPlan<'_>,
    outcome: &Outcome,
) {
    let (namespace, name) = (&persisted.ensemble.namespace, &persisted.ensemble.name);
    for reverted in &outcome.reverted {
        publish_revert(&context.recorder, &persisted.object, reverted).await;
    }
    let known = context
        .cache
        .replace_rejections(namespace, name, outcome.rejections.clone());
    for rejection in &outcome.rejections {
        if !known.contains(rejection) {
            let Rejection {
                reason, message, ..
            } = rejection;
            let reason = reason.as_str();
            tracing::warn!(ensemble = name, namespace, reason, "{message}");
            context.metrics.count_refusal(reason);
        }
        publish_rejection(&context.recorder, &persisted.object, rejection).await;
    }
}

/// Publishes an Event for a step that succeeded or failed; none for a step skipped as stale.
pub(super) async fn publish_step(
    recorder: &Recorder,
    object: &ZkEnsemble,
    step: &Step,
    outcome: &StepOutcome,
) {
    let (type_, note) = match outcome {
        StepOutcome::Done => (EventType::Normal, step.text()),
        StepOutcome::Refused(why) | StepOutcome::Failed(why) => {
            (EventType::Warning, format!("{}: {why}", step.text()))
        }
        StepOutcome::Stale => return,
    };
    let event = Event {
        type_,
        reason: step.reason().to_string(),
        note: Some(note),
        action: action(step),
        secondary: step.pod().map(|pod| related_object(object, POD, pod)),
    };
    publish(recorder, object, event).await;
}

/// Returns the Event `action` for a step.
fn action(step: &Step) -> String {
    let action = match step {
        Step::Bootstrap { .. } => "Form",
        Step::Restart { .. } => "Restart",
        Step::AddVoter { .. }
        | Step::ReplaceVoter { .. }
        | Step::RemoveVoter { .. }
        | Step::ChangeClientAddresses { .. }
        | Step::FinishMigration { .. } => "Reconfigure",
        Step::ChangeMember { server_id, .. } => return format!("Reconfigure {server_id}"),
        Step::TransferLeadership { target, .. } => return format!("Transfer to {target}"),
        Step::GrowVolume { .. } => "Grow",
        Step::DeleteVolume { .. } => "Delete",
        Step::RecreateSet { .. } => "Recreate",
        Step::ScaleOldSet { ids, .. } => return format!("Scale to {ids:?}"),
        Step::MoveVote { action, .. } => return format!("{action:?}"),
    };
    action.to_owned()
}

/// Logs, counts and publishes an Event for a CA or certificate that was created, renewed or requested.
pub(super) async fn publish_certificate<M: Members>(
    context: &Context<M>,
    persisted: &PersistedPlan<'_>,
    due: CertificateAction,
) {
    let (ensemble, object) = (&persisted.ensemble, &persisted.object);
    tracing::info!(ensemble = %ensemble.name, namespace = %ensemble.namespace,
        reason = due.reason(), "{}", due.text());
    context.metrics.count_step(due.reason());
    let event = Event {
        type_: EventType::Normal,
        reason: due.reason().to_owned(),
        note: Some(due.text()),
        action: "Issue".to_owned(),
        secondary: None,
    };
    publish(&context.recorder, object, event).await;
}

/// Publishes a warning Event for an object that the API server rejected.
async fn publish_rejection(recorder: &Recorder, object: &ZkEnsemble, rejection: &Rejection) {
    let event = Event {
        type_: EventType::Warning,
        reason: rejection.reason.to_string(),
        note: Some(rejection.message.clone()),
        action: "Apply".to_owned(),
        secondary: Some(related_object(object, &rejection.kind, &rejection.name)),
    };
    publish(recorder, object, event).await;
}

/// Publishes a warning Event when the operator reverted another writer's change to an object.
async fn publish_revert(recorder: &Recorder, object: &ZkEnsemble, reverted: &RevertedChange) {
    let RevertedChange { kind, name, fields } = reverted;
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
