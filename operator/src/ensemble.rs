//! One reconcile of a `ZkEnsemble`.
//!
//! 1. Read the object and check that this operator manages it.
//! 2. Validate the spec, then observe the cluster and the servers.
//! 3. Plan, and persist the plan's decisions in the status.
//! 4. Execute: issue certificates, build and apply objects, and take at most one disruptive step.
//! 5. Publish events, the status and metrics.
//!
//! `validate`, `plan` and `build` are pure. Many other modules call the API server, for example to annotate volume
//! claims, dry-run pods or execute a step. The operator may be killed between any two calls: the next reconcile starts
//! from the state that it then observes.

pub mod apply;
pub mod backup;
pub mod build;
mod carry_out;
pub mod certificates;
pub mod condition;
mod context;
pub mod controller;
mod deeds;
mod delete;
mod endpoints;
pub mod error;
mod events;
pub mod membership;
mod merge_patch;
pub mod migration;
mod neighbours;
pub mod observe;
mod ownership;
pub mod plan;
pub mod refusals;
mod rehearsal;
pub mod retained;
mod retry;
#[cfg(test)]
mod simulation;
pub mod status;
mod turns;
pub mod undone;
pub mod validate;
pub mod zones;

use kube::runtime::controller::Action;
use quorate_crd::{ZkEnsemble, ZkEnsembleStatus};

pub use self::context::Context;
use self::context::{name_of, write_status};
use self::deeds::{ReconcileInput, ReconcileOutcome};
use self::error::ReconcileError;
pub use self::neighbours::OwnershipTracker;
use self::observe::Observed;
use self::ownership::Ownership;
use self::plan::Plan;
use self::retained::AdoptionBlocker;
pub use self::turns::RolloutGate;
use self::validate::ValidatedEnsemble;
use crate::members::Members;
use crate::metrics::MetricInputs;

/// Requeue interval for an ensemble that cannot be reconciled, e.g. with an invalid spec. A spec change triggers a
/// reconcile immediately.
const REQUEUE_INVALID: std::time::Duration = std::time::Duration::from_secs(60);

/// Requeue interval after the API server rejected an object or the ensemble to migrate from was not found. No watch
/// event signals that the cause is gone.
const REQUEUE_REFUSED: std::time::Duration = std::time::Duration::from_secs(10);

/// Condition reason while a new ensemble waits for the objects of a deleted ensemble of the same name to disappear.
const REASON_EARLIER_ENSEMBLE: &str = "EarlierEnsembleLeaving";

/// Requeue interval while the objects of an earlier ensemble of the same name are being deleted. Their deletion may not
/// trigger a reconcile.
const REQUEUE_DELETING: std::time::Duration = std::time::Duration::from_secs(3);

/// Requeue interval after the observed state became stale: a write conflict, or a newly issued certificate.
const REQUEUE_CONFLICT: std::time::Duration = std::time::Duration::from_millis(300);

/// Moves one ensemble a step closer to its spec and updates its status.
///
/// # Errors
///
/// Fails if an API server call fails, the Lease is lost or a certificate cannot be issued. Unhealthy servers and
/// objects rejected by the API server are reported as conditions instead, and a write conflict only requeues.
pub async fn reconcile<M: Members>(
    context: &Context<M>,
    namespace: &str,
    name: &str,
) -> Result<Action, ReconcileError> {
    // The large reconcile futures are boxed: inline, they would overflow the thread's stack.
    let result = Box::pin(try_reconcile(context, namespace, name)).await;
    match result {
        Ok(next) => {
            let now = (context.clock)();
            context.metrics.reconcile_succeeded(namespace, name, now);
            Ok(next)
        }
        // An object changed after it was read. Retry soon with fresh state, without counting a failure.
        Err(error) if error.is_conflict() => Ok(Action::requeue(REQUEUE_CONFLICT)),
        Err(error) if error.is_namespace_terminating() => {
            tracing::info!(namespace, ensemble = name, "the namespace is being deleted");
            Ok(Action::requeue(REQUEUE_INVALID))
        }
        Err(error) => Err(error),
    }
}

/// Reads, validates and observes an ensemble, then plans and executes unless something blocks the reconcile.
async fn try_reconcile<M: Members>(
    context: &Context<M>,
    namespace: &str,
    name: &str,
) -> Result<Action, ReconcileError> {
    let client = &context.client;
    let Some(object) = observe::object(client, namespace, name).await? else {
        // The ZkEnsemble was deleted. Kubernetes garbage-collects its objects through their owner references.
        forget(context, namespace, name);
        return Ok(Action::await_change());
    };
    context
        .metrics
        .reconcile_started(namespace, name, (context.clock)());
    let object = match ownership::resolve(context, object).await? {
        Ownership::Owned(object) => *object,
        Ownership::Foreign(again) => {
            forget(context, namespace, name);
            return Ok(Action::requeue(again));
        }
    };
    context.defaults.key.reload(client).await;
    let ensemble = match validate::validate(&object, &context.defaults)? {
        Ok(ensemble) => ensemble,
        Err(invalid) => return refuse(context, &object, "InvalidSpec", &invalid.to_string()).await,
    };
    let observed = observe::cluster(client, &context.members, &ensemble).await?;
    if !observed.foreign.is_empty() {
        let message = format!(
            "{} exists and does not belong to this ensemble; delete it, or give the ensemble another name",
            observed.foreign.join(", ")
        );
        return refuse(context, &object, "NameTaken", &message).await;
    }
    if !observed.owned_by_predecessor.is_empty() {
        let message = format!(
            "waiting until Kubernetes has deleted {}, which belongs to an earlier ensemble of this name",
            observed.owned_by_predecessor.join(", ")
        );
        refuse(context, &object, REASON_EARLIER_ENSEMBLE, &message).await?;
        return Ok(Action::requeue(REQUEUE_DELETING));
    }
    let is_new = object
        .status
        .as_ref()
        .is_none_or(|s| s.ensemble_id.is_none());
    let ensemble = match is_new {
        true => retained::adopt(ensemble, &observed),
        false => Ok(ensemble),
    };
    match ensemble {
        Ok(ensemble) => match observed.old.discovery_error(&ensemble) {
            Some(message) => {
                refuse(context, &object, "OldEnsembleNotFound", &message).await?;
                Ok(Action::requeue(REQUEUE_REFUSED))
            }
            None => Box::pin(plan_and_execute(context, object, &ensemble, &observed)).await,
        },
        Err(AdoptionBlocker::Terminating(message)) => {
            refuse(context, &object, REASON_EARLIER_ENSEMBLE, &message).await?;
            Ok(Action::requeue(REQUEUE_DELETING))
        }
        Err(AdoptionBlocker::AmbiguousVolumes(message)) => {
            refuse(context, &object, "VolumesUnclear", &message).await
        }
    }
}

/// Drops the metrics and rollout state of an ensemble that was deleted or is managed by another operator.
fn forget<M>(context: &Context<M>, namespace: &str, name: &str) {
    context.metrics.forget(namespace, name);
    context.rollout_gate.forget(namespace, name);
}

/// Plans from the observed state, executes the plan and publishes the resulting status. Objects are written with their
/// observed `resourceVersion` as a precondition.
async fn plan_and_execute<M: Members>(
    context: &Context<M>,
    object: ZkEnsemble,
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
) -> Result<Action, ReconcileError> {
    let (namespace, name) = (&ensemble.namespace, &ensemble.name);
    let now = (context.clock)();
    let mut plan = plan::plan(ensemble, observed, now);
    let before = object.status.clone();
    let reported = before.as_ref().and_then(|s| s.observed_generation);
    context
        .rollout_gate
        .observe(ensemble, reported, plan.is_converged);
    // Use the plan's bootstrap state and peer TLS phase for the rest of this reconcile.
    let mut planned = ensemble.clone();
    (planned.formation, planned.tls.peer_phase) = (plan.formation.clone(), plan.peer_tls);
    let ensemble = &planned;
    // Persist the plan's decisions first, so that an operator that restarts acts on the same ones.
    let persisted = status::with_decisions(before.as_ref(), ensemble, &plan);
    let object = write_status(context, object, namespace, name, &persisted).await?;
    let decided = persisted.recovery.as_ref();
    let known = before.as_ref().and_then(|status| status.recovery.as_ref());
    if let Some(decided) = decided.filter(|_| decided != known) {
        events::publish_recovery(&context.recorder, &object, decided).await;
    }
    let found = ReconcileInput {
        object: &object,
        ensemble,
        observed,
        plan: &plan,
        persisted: &persisted,
    };
    let mut outcome = ReconcileOutcome::default();
    let done = Box::pin(outcome.execute(context, &found)).await;
    let failed = match done {
        Ok(()) if outcome.certificate_issued => return Ok(Action::requeue(REQUEUE_CONFLICT)),
        Ok(()) => None,
        Err(error) if error.allows_status_write() => Some(error),
        Err(error) => return Err(error),
    };
    outcome.update_conditions(&mut plan);
    outcome
        .publish_events(context, &object, before.as_ref())
        .await;
    let step_failure = outcome.step_failure.clone();
    let status = status::compose(
        Some(&persisted),
        ensemble,
        observed,
        &plan,
        step_failure,
        now,
    );
    let incidents = status::new_incidents(before.as_ref(), &status, observed);
    events::publish_incidents(&context.recorder, &object, &incidents).await;
    log_changes(ensemble, before.as_ref(), &plan);
    let view = MetricInputs {
        step_attempted: outcome.step_attempted,
        found: Some((ensemble, observed)),
    };
    let published = publish_status(context, object, &status, &view).await;
    if let Some(error) = failed {
        return Err(error);
    }
    published?;
    let again = match outcome.has_refusals() {
        true => plan.requeue_after.min(REQUEUE_REFUSED),
        false => plan.requeue_after,
    };
    Ok(Action::requeue(again))
}

async fn refuse<M: Members>(
    context: &Context<M>,
    object: &ZkEnsemble,
    reason: &'static str,
    message: &str,
) -> Result<Action, ReconcileError> {
    let (namespace, name) = name_of(object)?;
    tracing::warn!(
        ensemble = name,
        namespace,
        reason,
        message,
        "the ensemble is not changed"
    );
    let status = status::compose_blocked(object, reason, message, (context.clock)());
    if object.status.as_ref() != Some(&status) {
        events::publish_blocked(&context.recorder, object, reason, message).await;
        context.metrics.count_refusal(reason);
    }
    publish_status(context, object.clone(), &status, &MetricInputs::default()).await?;
    Ok(Action::requeue(REQUEUE_INVALID))
}

/// Writes the status and updates the ensemble's metrics to match it.
async fn publish_status<M: Members>(
    context: &Context<M>,
    object: ZkEnsemble,
    status: &ZkEnsembleStatus,
    view: &MetricInputs<'_>,
) -> Result<(), ReconcileError> {
    let (namespace, name) = name_of(&object)?;
    let (namespace, name) = (namespace.to_owned(), name.to_owned());
    let before = object.clone();
    write_status(context, object, &namespace, &name, status).await?;
    let now = (context.clock)();
    context.metrics.update_ensemble(&before, status, view, now);
    Ok(())
}

/// Logs each condition that is new or whose status or reason changed.
fn log_changes(ensemble: &ValidatedEnsemble, previous: Option<&ZkEnsembleStatus>, plan: &Plan) {
    let before = previous
        .map(|status| status.conditions.as_slice())
        .unwrap_or_default();
    for condition in &plan.conditions {
        let same = before.iter().any(|old| {
            old.type_ == condition.kind
                && old.status == condition.status.as_str()
                && old.reason == condition.reason
        });
        if !same {
            tracing::info!(ensemble = %ensemble.name, namespace = %ensemble.namespace,
                condition = condition.kind, status = condition.status.as_str(),
                reason = condition.reason, message = %condition.message, "condition changed");
        }
    }
}
