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
pub mod status;
#[cfg(test)]
mod trials;
mod turns;
pub mod undone;
pub mod validate;
pub mod zones;

use kube::runtime::controller::Action;
use quorate_crd::{ZkEnsemble, ZkEnsembleStatus};

pub use self::context::Context;
use self::context::{name_of, write};
use self::deeds::{Deeds, Found};
use self::error::ReconcileError;
pub use self::neighbours::Neighbours;
use self::observe::Observed;
use self::ownership::Whose;
use self::plan::Plan;
use self::retained::Hindrance;
pub use self::turns::Turns;
use self::validate::ValidatedEnsemble;
use crate::members::Members;
use crate::metrics::View;

/// Requeue interval for an ensemble that cannot be reconciled, e.g. with an invalid spec. A spec change triggers a
/// reconcile immediately.
const REQUEUE_INVALID: std::time::Duration = std::time::Duration::from_secs(60);

/// Requeue interval after the API server rejected an object or the ensemble to migrate from was not found. No watch
/// event signals that the cause is gone.
const REQUEUE_REFUSED: std::time::Duration = std::time::Duration::from_secs(10);

/// Condition reason while a new ensemble waits for the objects of a deleted ensemble of the same name to disappear.
const LEAVING: &str = "EarlierEnsembleLeaving";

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
    let looked = Box::pin(look(context, namespace, name)).await;
    match looked {
        Ok(next) => {
            let now = (context.clock)();
            context.metrics.looked(namespace, name, now);
            Ok(next)
        }
        // An object changed after it was read. Retry soon with fresh state, without counting a failure.
        Err(error) if error.is_conflict() => Ok(Action::requeue(REQUEUE_CONFLICT)),
        Err(error) if error.is_of_terminating_namespace() => {
            tracing::info!(namespace, ensemble = name, "the namespace is being deleted");
            Ok(Action::requeue(REQUEUE_INVALID))
        }
        Err(error) => Err(error),
    }
}

/// Reads, validates and observes an ensemble, then plans and executes unless something blocks the reconcile.
async fn look<M: Members>(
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
    context.metrics.looks(namespace, name, (context.clock)());
    let object = match ownership::whose(context, object).await? {
        Whose::Mine(object) => *object,
        Whose::Another(again) => {
            forget(context, namespace, name);
            return Ok(Action::requeue(again));
        }
    };
    context.defaults.key.renew(client).await;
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
    if !observed.of_earlier.is_empty() {
        let message = format!(
            "waiting until Kubernetes has deleted {}, which belongs to an earlier ensemble of this name",
            observed.of_earlier.join(", ")
        );
        refuse(context, &object, LEAVING, &message).await?;
        return Ok(Action::requeue(REQUEUE_DELETING));
    }
    let is_new = object
        .status
        .as_ref()
        .is_none_or(|s| s.ensemble_id.is_none());
    let ensemble = match is_new {
        true => retained::take_over(ensemble, &observed),
        false => Ok(ensemble),
    };
    match ensemble {
        Ok(ensemble) => match observed.old.not_found(&ensemble) {
            Some(message) => {
                refuse(context, &object, "OldEnsembleNotFound", &message).await?;
                Ok(Action::requeue(REQUEUE_REFUSED))
            }
            None => Box::pin(go_on(context, object, &ensemble, &observed)).await,
        },
        Err(Hindrance::Leaving(message)) => {
            refuse(context, &object, LEAVING, &message).await?;
            Ok(Action::requeue(REQUEUE_DELETING))
        }
        Err(Hindrance::Unclear(message)) => {
            refuse(context, &object, "VolumesUnclear", &message).await
        }
    }
}

/// Drops the metrics and rollout state of an ensemble that was deleted or is managed by another operator.
fn forget<M>(context: &Context<M>, namespace: &str, name: &str) {
    context.metrics.forget(namespace, name);
    context.turns.forget(namespace, name);
}

/// Plans from the observed state, executes the plan and publishes the resulting status. Objects are written with their
/// observed `resourceVersion` as a precondition.
async fn go_on<M: Members>(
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
    context.turns.sees(ensemble, reported, plan.rests);
    // Use the plan's bootstrap state and peer TLS phase for the rest of this reconcile.
    let mut planned = ensemble.clone();
    (planned.formation, planned.tls.peer_phase) = (plan.formation.clone(), plan.peer_tls);
    let ensemble = &planned;
    // Persist the plan's decisions first, so that an operator that restarts acts on the same ones.
    let latched = status::latch(before.as_ref(), ensemble, &plan);
    let object = write(context, object, namespace, name, &latched).await?;
    let decided = latched.recovery.as_ref();
    let known = before.as_ref().and_then(|status| status.recovery.as_ref());
    if let Some(decided) = decided.filter(|_| decided != known) {
        events::recovered(&context.recorder, &object, decided).await;
    }
    let found = Found {
        object: &object,
        ensemble,
        observed,
        plan: &plan,
        latched: &latched,
    };
    let mut deeds = Deeds::default();
    let done = Box::pin(deeds.carry_out(context, &found)).await;
    let failed = match done {
        Ok(()) if deeds.issued => return Ok(Action::requeue(REQUEUE_CONFLICT)),
        Ok(()) => None,
        Err(error) if error.leaves_status() => Some(error),
        Err(error) => return Err(error),
    };
    deeds.show(&mut plan);
    deeds.tell(context, &object, before.as_ref()).await;
    let said = deeds.failed.clone();
    let status = status::report(Some(&latched), ensemble, observed, &plan, said, now);
    let news = status::news(before.as_ref(), &status, observed);
    events::happened(&context.recorder, &object, &news).await;
    log_changes(ensemble, before.as_ref(), &plan);
    let view = View {
        steps: deeds.stepped,
        found: Some((ensemble, observed)),
    };
    let published = publish(context, object, &status, &view).await;
    if let Some(error) = failed {
        return Err(error);
    }
    published?;
    let again = match deeds.is_refused() {
        true => plan.look_again.min(REQUEUE_REFUSED),
        false => plan.look_again,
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
    let status = status::refusal(object, reason, message, (context.clock)());
    if object.status.as_ref() != Some(&status) {
        events::refused(&context.recorder, object, reason, message).await;
        context.metrics.refused(reason);
    }
    publish(context, object.clone(), &status, &View::default()).await?;
    Ok(Action::requeue(REQUEUE_INVALID))
}

/// Writes the status and updates the ensemble's metrics to match it.
async fn publish<M: Members>(
    context: &Context<M>,
    object: ZkEnsemble,
    status: &ZkEnsembleStatus,
    view: &View<'_>,
) -> Result<(), ReconcileError> {
    let (namespace, name) = name_of(&object)?;
    let (namespace, name) = (namespace.to_owned(), name.to_owned());
    let before = object.clone();
    write(context, object, &namespace, &name, status).await?;
    let now = (context.clock)();
    context.metrics.shows(&before, status, view, now);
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
