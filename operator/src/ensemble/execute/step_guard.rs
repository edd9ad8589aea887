//! Postpones the plan's step for reasons that the planner cannot see: rejected writes and dry runs.

use k8s_openapi::api::core::v1::PodTemplateSpec;

use super::dry_run::{DryRunTarget, dry_run_template};
use super::step::{StepOutcome, execute_step};
use super::{Outcome, events, site};
use crate::ensemble::build::{Pins, serving_templates};
use crate::ensemble::context::Context;
use crate::ensemble::persist::PersistedPlan;
use crate::ensemble::plan::Step;
use crate::ensemble::validate::ValidatedEnsemble;
use crate::error::ReconcileError;
use crate::members::Members;

/// Executes the plan's step, unless a write that the API server rejected makes it unsafe, the pod to restart could
/// not be recreated, or the sites' lease cannot be acquired.
pub(super) async fn try_step<M: Members>(
    context: &Context<M>,
    persisted: &PersistedPlan<'_>,
    outcome: &mut Outcome,
) -> Result<(), ReconcileError> {
    let (ensemble, step) = (&persisted.ensemble, persisted.plan.step.as_ref());
    let Some(step) = step.filter(|step| !is_blocked_by_rejection(step, outcome)) else {
        return Ok(());
    };
    // The pod may have seemed outdated only because of an edit that this reconcile has undone.
    if let Step::Restart { pod, .. } = step
        && (outcome.reverted.iter()).any(|r| r.kind == "StatefulSet" && r.name == set_of(pod))
    {
        return Ok(());
    }
    if !is_admitted(context, ensemble, step, None, outcome).await? {
        return Ok(());
    }
    if !site::acquire_lease(context, persisted, outcome).await {
        return Ok(());
    }
    outcome.step_attempted = true;
    let result = execute_step(context, ensemble, &persisted.plan, step).await?;
    site::release_if_refused(context, persisted, &result).await;
    events::publish_step(&context.recorder, &persisted.object, step, &result).await;
    match result {
        StepOutcome::Done => context.metrics.count_step(step.reason().as_str()),
        StepOutcome::Stale => {}
        StepOutcome::Refused(why) | StepOutcome::Failed(why) => {
            context.metrics.count_refusal(step.reason().as_str());
            outcome.step_failure = Some(why);
        }
    }
    Ok(())
}

/// Returns the pins that keep an unproven template from the voters' StatefulSet, if its first restart has to wait.
pub(super) async fn postponing_pins<'a, M: Members>(
    context: &Context<M>,
    persisted: &'a PersistedPlan<'_>,
    outcome: &mut Outcome,
) -> Result<Option<&'a Pins>, ReconcileError> {
    let Some((step, pins)) = &persisted.plan.if_postponed else {
        return Ok(None);
    };
    let desired = serving_templates(&persisted.ensemble).into_iter().next();
    let goes_ahead = is_admitted(context, &persisted.ensemble, step, desired, outcome).await?;
    Ok((!goes_ahead).then_some(pins))
}

/// Dry-runs the pod of a restart, from `template` or else from its StatefulSet's. Records a refusal in `outcome`.
async fn is_admitted<M: Members>(
    context: &Context<M>,
    ensemble: &ValidatedEnsemble,
    step: &Step,
    template: Option<PodTemplateSpec>,
    outcome: &mut Outcome,
) -> Result<bool, ReconcileError> {
    let Step::Restart { pod, .. } = step else {
        return Ok(true);
    };
    let wanted = DryRunTarget {
        set: set_of(pod).to_owned(),
        pod: pod.clone(),
        claim: None,
    };
    let tried = dry_run_template(
        &context.client,
        &ensemble.namespace,
        &wanted,
        true,
        template,
    );
    let Some(rejection) = Box::pin(tried).await? else {
        return Ok(true);
    };
    outcome.rejections.push(rejection);
    Ok(false)
}

/// Whether `step` restarts a pod of a StatefulSet whose dry-run pod was rejected, or changes the membership while the
/// annotations of the volume claims do not record the current membership.
///
/// A recreated `ZkEnsemble` starts from those annotations, so they may lag by at most one reconfiguration: only quorums
/// of consecutive configs are certain to intersect.
fn is_blocked_by_rejection(step: &Step, outcome: &Outcome) -> bool {
    if let Step::Restart { pod, .. } = step {
        let mut rejections = outcome.rejections.iter();
        return rejections.any(|r| r.kind == "Pod" && set_of(&r.name) == set_of(pod));
    }
    let changes_members = matches!(
        step,
        Step::AddVoter { .. }
            | Step::ReplaceVoter { .. }
            | Step::RemoveVoter { .. }
            | Step::ChangeMember { .. }
            | Step::MoveVote { .. }
            | Step::FinishMigration { .. }
    );
    changes_members && outcome.claim_annotation_failed
}

/// Returns the name of the StatefulSet that `pod` belongs to.
fn set_of(pod: &str) -> &str {
    pod.rsplit_once('-').map_or(pod, |(set, _)| set)
}
