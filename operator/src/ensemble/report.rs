//! The last stage of a reconcile: publishes its result as the status, Events, log lines and metrics.

use std::collections::BTreeSet;

use k8s_openapi::jiff::Timestamp;
use kube::runtime::controller::Action;
use quorate_crd::{Reason, ZkEnsemble, ZkEnsembleStatus, condition_type};

use super::certificates::SecretState;
use super::condition::{Condition, ConditionStatus, Finding};
use super::context::{Context, name_of, write_status};
use super::execute::Outcome;
use super::observe::Observed;
use super::persist::PersistedPlan;
use super::plan::Plan;
use super::precheck::Blocked;
use super::validate::ValidatedEnsemble;
use super::{events, observe, rejection, requeue, status, upgrade};
use crate::error::ReconcileError;
use crate::members::Members;
use crate::metrics::{MetricInputs, ObserverInfo};

/// Reports an executed plan, and returns when to reconcile again.
///
/// # Errors
///
/// Fails with the error that interrupted the execution, or else if the status write fails.
pub(super) async fn outcome<M: Members>(
    context: &Context<M>,
    persisted: PersistedPlan<'_>,
    outcome: Outcome,
) -> Result<Action, ReconcileError> {
    if outcome.is_stale {
        return Ok(Action::requeue(requeue::CONFLICT));
    }
    let (ensemble, observed) = (&persisted.ensemble, persisted.observed);
    let (mut plan, now) = (persisted.plan, persisted.planned_at);
    if let Some(wait) = persisted.upgrade_wait {
        add_upgrade_wait(wait, &mut plan.conditions);
    }
    if let Some(risk) = plan.restart_risk.take().filter(|_| outcome.step_attempted) {
        add_restart_risk(risk, &mut plan.conditions);
    }
    rejection::add_notice(&outcome.omitted, &mut plan.conditions);
    rejection::update_conditions(&outcome.rejections, &mut plan.conditions);
    if outcome.is_postponed {
        plan.requeue_after = requeue::REJECTED;
    }
    // A step that a site repeats at once would keep the other sites from acquiring the lease.
    if plan.site.is_some() && outcome.step_attempted && outcome.step_failure.is_some() {
        plan.requeue_after = requeue::REJECTED;
    }
    let mut status = status::compose(
        Some(&persisted.status),
        ensemble,
        observed,
        &plan,
        outcome.step_failure,
        now,
    );
    status.owns_volumes &= !outcome.are_volumes_released;
    let incidents = status::incidents(observed, now);
    let known =
        context
            .cache
            .replace_incidents(&ensemble.namespace, &ensemble.name, incidents.clone());
    let incidents = status::new_incidents(&known, incidents);
    events::publish_incidents(&context.recorder, &persisted.object, &incidents).await;
    if let Some(notice) = new_notice(persisted.previous.as_ref(), &plan) {
        events::publish_blocked(
            &context.recorder,
            &persisted.object,
            notice.reason.as_str(),
            &notice.message,
        )
        .await;
    }
    log_changes(ensemble, persisted.previous.as_ref(), &plan);
    let inputs = metric_inputs(ensemble, observed, outcome.step_attempted);
    let published = publish_status(context, &persisted.object, &status, &inputs).await;
    publish_leader_changes(context, &persisted.object, ensemble, observed).await;
    outcome.error.map_or(published, Err)?;
    Ok(Action::requeue(match outcome.rejections.is_empty() {
        true => plan.requeue_after,
        false => plan.requeue_after.min(requeue::REJECTED),
    }))
}

/// Reports why the ensemble is left unchanged, and returns when to reconcile again.
///
/// # Errors
///
/// Fails if the namespace is being deleted, or the status write fails.
pub(super) async fn blocked<M: Members>(
    context: &Context<M>,
    object: &ZkEnsemble,
    blocked: Blocked,
) -> Result<Action, ReconcileError> {
    let (namespace, name) = name_of(object)?;
    events::check_namespace(&context.client, object, (context.clock)()).await?;
    let (reason, message) = (blocked.reason.as_str(), blocked.message.as_str());
    tracing::warn!(
        ensemble = name,
        namespace,
        reason,
        message,
        "the ensemble is not changed"
    );
    let status = ZkEnsembleStatus {
        upgrade: upgrade::skip(context, object, blocked.reason)?,
        ..status::compose_blocked(object, blocked.reason, message, (context.clock)())
    };
    if object.status.as_ref() != Some(&status) {
        events::publish_blocked(&context.recorder, object, reason, message).await;
        context.metrics.count_refusal(reason);
    }
    publish_status(context, object, &status, &MetricInputs::default()).await?;
    Ok(Action::requeue(blocked.requeue_after))
}

/// Reports an ensemble whose namespace is being deleted as stopped, so that the end of its pods fires no alert.
///
/// # Errors
///
/// Fails if the `ZkEnsemble` cannot be read, or the status write fails.
pub(super) async fn namespace_terminating<M: Members>(
    context: &Context<M>,
    namespace: &str,
    name: &str,
) -> Result<Action, ReconcileError> {
    tracing::info!(namespace, ensemble = name, "the namespace is being deleted");
    context.forget(namespace, name);
    context.metrics.mark_stopped(namespace, name);
    if let Some(object) = observe::object(&context.client, namespace, name).await? {
        let status = status::compose_terminating(&object, (context.clock)());
        write_status(context, object, &status).await?;
    }
    Ok(Action::requeue(requeue::INVALID))
}

/// Publishes the leader changes that have no Event yet.
async fn publish_leader_changes<M: Members>(
    context: &Context<M>,
    object: &ZkEnsemble,
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
) {
    let (cache, namespace, name) = (&context.cache, &ensemble.namespace, &ensemble.name);
    let changes = status::leader_changes(observed, (context.clock)());
    let known = cache.replace_leader_changes(namespace, name, BTreeSet::new());
    let published = events::publish_leader_changes(&context.client, object, &changes, &known).await;
    cache.replace_leader_changes(namespace, name, published);
}

/// Returns the `Degraded` condition if it is false, but has begun to name a part of the spec that has no effect.
fn new_notice<'a>(previous: Option<&ZkEnsembleStatus>, plan: &'a Plan) -> Option<&'a Condition> {
    let degraded = plan
        .conditions
        .iter()
        .find(|c| c.kind == condition_type::DEGRADED)?;
    let mut before = previous.iter().flat_map(|status| &status.conditions);
    let is_notice =
        degraded.status == ConditionStatus::False && degraded.reason != Reason::AsExpected;
    (is_notice && before.all(|old| old.message != degraded.message)).then_some(degraded)
}

/// Makes `DisruptionSafe` account for the restart that this reconcile has begun.
fn add_restart_risk(risk: Finding, conditions: &mut [Condition]) {
    let kind = condition_type::DISRUPTION_SAFE;
    let is_safe = |c: &&mut Condition| c.kind == kind && c.status == ConditionStatus::True;
    if let Some(safe) = conditions.iter_mut().find(is_safe) {
        *safe = risk.condition(kind, ConditionStatus::False);
    }
}

/// Makes `Progressing` of an idle ensemble say why it lacks the default image.
fn add_upgrade_wait(wait: Finding, conditions: &mut [Condition]) {
    let kind = condition_type::PROGRESSING;
    let is_idle = |c: &&mut Condition| c.kind == kind && c.reason == Reason::Converged;
    if let Some(idle) = conditions.iter_mut().find(is_idle) {
        let message = format!("the operator has a new default image; {}", wait.message);
        *idle = Condition::new(kind, ConditionStatus::False, wait.reason, message);
    }
}

/// Writes the status and updates the ensemble's metrics to match it.
async fn publish_status<M: Members>(
    context: &Context<M>,
    object: &ZkEnsemble,
    status: &ZkEnsembleStatus,
    inputs: &MetricInputs<'_>,
) -> Result<(), ReconcileError> {
    write_status(context, object.clone(), status).await?;
    let now = (context.clock)();
    context.metrics.update_ensemble(object, status, inputs, now);
    Ok(())
}

/// Extracts the values that the metrics need and the status lacks.
pub(crate) fn metric_inputs<'a>(
    ensemble: &'a ValidatedEnsemble,
    observed: &'a Observed,
    step_attempted: bool,
) -> MetricInputs<'a> {
    let observers = ensemble.observers.groups.iter().flat_map(|group| {
        let found = observed.observers.get(&group.zone);
        let pods = found.into_iter().flat_map(|found| &found.pods);
        pods.map(|(id, server)| ObserverInfo {
            id: *id,
            pod: &server.pod,
            zone: &group.zone,
        })
    });
    let time = |seconds| Timestamp::from_second(seconds).ok();
    let path = match observed.certificates.as_ref().map(|seen| &seen.leaf) {
        Some(SecretState::Usable(leaf)) => Some(&leaf.path),
        Some(SecretState::Absent | SecretState::Unusable(_)) | None => None,
    };
    let backup = &observed.backup;
    MetricInputs {
        step_attempted,
        observers: observers.collect(),
        certificate_validity: path.and_then(|path| time(path.not_before).zip(time(path.not_after))),
        backup_archived_at: backup.report.as_ref().and_then(|r| r.archived_at),
        backup_created_at: backup.set.as_ref().and_then(|set| set.created),
    }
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
                reason = condition.reason.as_str(), message = %condition.message, "condition changed");
        }
    }
}
