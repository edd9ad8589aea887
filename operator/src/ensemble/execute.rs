//! The write stage of a reconcile: issues certificates, applies objects and executes at most one step.
//!
//! Objects are written with their observed `resourceVersion` as a precondition. Rejections by the API server are
//! collected instead of returned as errors, so that the status can report them.

mod addresses;
mod adopt;
mod apply;
mod certificate;
mod claims;
mod config_refresh;
mod copies;
mod delete;
mod drift;
mod dry_run;
mod events;
mod merge_patch;
mod old_services;
mod pod_checks;
mod pod_retry;
mod sessions;
mod site;
mod step;
mod step_guard;

pub(super) use self::copies::stop_copies;
use self::drift::RevertedChange;
use super::certificates;
use super::context::Context;
use super::persist::PersistedPlan;
use super::rejection::Rejection;
use crate::error::ReconcileError;
use crate::members::Members;

/// The writes that a reconcile made, skipped or had rejected.
#[derive(Debug, Default)]
pub(super) struct Outcome {
    /// Whether a new certificate or an adoption has made the observed state stale. The reconcile then stops and requeues.
    pub(super) is_stale: bool,
    /// Objects that the API server rejected. The cause, such as a full quota, can disappear without a watch event, so
    /// the operator has to poll.
    pub(super) rejections: Vec<Rejection>,
    /// Rejected objects that are only a convenience. They hold nothing back.
    pub(super) omitted: Vec<Rejection>,
    /// Whether the first restart of a rollout has to wait, so that the voters' StatefulSet keeps its proven template.
    pub(super) is_postponed: bool,
    /// Whether no claim has the `ZkEnsemble` as an owner any more.
    pub(super) are_volumes_released: bool,
    /// Whether the plan's single disruptive step, such as a pod restart, was attempted.
    pub(super) step_attempted: bool,
    /// Error message from a server or the API server, if the plan's step or a write to the sites' registry failed.
    pub(super) step_failure: Option<String>,
    /// The error that interrupted the writes, if it is of a kind that still allows the status to be updated.
    pub(super) error: Option<ReconcileError>,
    /// Whether the step has used up the observed version of the sites' registry.
    registry_written: bool,
    /// Changes by other writers that the apply reverted.
    reverted: Vec<RevertedChange>,
    /// Whether an object that servers need in order to start was rejected: the ConfigMap, the peer Service or the
    /// NetworkPolicy.
    blocks_servers: bool,
    /// Whether the API server rejected recording the current decisions on a volume claim.
    claim_annotation_failed: bool,
}

/// Executes a plan whose decisions are already saved in the status, and publishes Events for reverted changes and
/// rejected objects.
///
/// # Errors
///
/// Fails only on errors that also rule out the status update: an object changed since it was observed, the Lease is
/// lost, or the namespace is being deleted. Any other error is returned in the `Outcome`.
pub(super) async fn execute<M: Members>(
    context: &Context<M>,
    persisted: &PersistedPlan<'_>,
) -> Result<Outcome, ReconcileError> {
    let mut outcome = Outcome::default();
    match write(context, persisted, &mut outcome).await {
        Ok(()) if outcome.is_stale => return Ok(outcome),
        Ok(()) => {}
        Err(error) if error.allows_status_write() => outcome.error = Some(error),
        Err(error) => return Err(error),
    }
    site::update_registry(context, persisted, &mut outcome).await;
    sessions::apply_protection(context, persisted, &mut outcome).await;
    events::publish_outcome(context, persisted, &outcome).await;
    Ok(outcome)
}

/// Adopts orphans, issues a due certificate, annotates the claims, applies the objects and executes the plan's step, in
/// that order. Results recorded in `outcome` before an error are kept.
async fn write<M: Members>(
    context: &Context<M>,
    persisted: &PersistedPlan<'_>,
    outcome: &mut Outcome,
) -> Result<(), ReconcileError> {
    let (ensemble, observed) = (&persisted.ensemble, persisted.observed);
    if ensemble.suspend {
        return claims::release(&context.client, persisted, outcome).await;
    }
    Box::pin(adopt::orphans(&context.client, ensemble, observed, outcome)).await?;
    if !outcome.is_stale {
        certificate::issue_if_due(context, persisted, outcome).await?;
    }
    if outcome.is_stale {
        return Ok(());
    }
    claims::update(&context.client, persisted, outcome).await?;
    // New pods could not start without these keys.
    if !Box::pin(certificate::update_peer_keys(context, persisted, outcome)).await? {
        return Ok(());
    }
    let postponing = step_guard::postponing_pins(context, persisted, outcome).await?;
    outcome.is_postponed = postponing.is_some();
    // Apply nothing while the TLS Secret is unusable: new pods could not start.
    if certificates::usable(ensemble, observed.certificates.as_ref()) {
        let pins = postponing.unwrap_or(&persisted.plan.pins);
        apply::apply_and_prune(context, persisted, pins, outcome).await?;
    }
    if outcome.blocks_servers {
        return Ok(());
    }
    config_refresh::refresh_waiting_pods(&context.client, persisted).await?;
    pod_checks::check_missing(context, persisted, outcome).await?;
    if outcome.is_postponed {
        return Ok(());
    }
    pod_checks::check_new_templates(context, persisted, outcome).await?;
    step_guard::try_step(context, persisted, outcome).await
}
