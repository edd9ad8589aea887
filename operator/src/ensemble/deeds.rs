//! The write phase of a reconcile: issues certificates, applies objects and executes at most one step.
//!
//! Rejections by the API server are collected instead of returned as errors, so that the status can report them.

use k8s_openapi::api::core::v1::Service;
use kube::Api;
use quorate_crd::{ZkEnsemble, ZkEnsembleStatus, condition_type};

use super::apply::ApplyOutcome;
use super::carry_out::{StepOutcome, execute_step};
use super::certificates::CertificateAction;
use super::condition::{Condition, ConditionStatus};
use super::context::Context;
use super::error::ReconcileError;
use super::merge_patch::merge_patch;
use super::observe::Observed;
use super::plan::{Plan, Step};
use super::refusals::Refusal;
use super::rehearsal::{
    DryRunTarget, dry_run_pod, missing_claim_refusal, missing_pods, outdated_pods,
};
use super::retry::retry_pods;
use super::validate::ValidatedEnsemble;
use super::zones::zones_of;
use super::{apply, build, certificates, events, migration, refusals, retained};
use crate::members::Members;

/// Seconds that a pod may be missing before the StatefulSet controller is assumed to have failed. It normally creates
/// the pod and its claim almost immediately.
const MISSING_S: i64 = 5;

/// Inputs of the write phase: the ensemble, its observed state and the plan.
pub(super) struct ReconcileInput<'a> {
    pub(super) object: &'a ZkEnsemble,
    pub(super) ensemble: &'a ValidatedEnsemble,
    pub(super) observed: &'a Observed,
    pub(super) plan: &'a Plan,
    /// The status as already written with the plan's decisions.
    pub(super) persisted: &'a ZkEnsembleStatus,
}

/// Accumulates what the write phase of a reconcile did, skipped or had rejected.
#[derive(Debug, Default)]
pub(super) struct ReconcileOutcome {
    /// Whether a certificate was issued. The observed state is then stale, so the reconcile stops and requeues.
    pub(super) certificate_issued: bool,
    applied: ApplyOutcome,
    /// The ensemble (`namespace/name`) whose rollout must finish before this ensemble may restart a pod.
    waiting_for: Option<String>,
    /// Error message from a server or the API server, if the plan's step failed.
    pub(super) step_failure: Option<String>,
    /// Whether the plan's step was attempted.
    pub(super) step_attempted: bool,
    /// Whether the API server rejected recording the current membership on a volume claim.
    claim_annotation_failed: bool,
}

impl ReconcileOutcome {
    /// Runs the write phase of a reconcile. Results recorded in `self` before an error are kept.
    ///
    /// # Errors
    ///
    /// Fails if an API server call fails, an object changed since it was observed, the Lease is lost or a certificate
    /// cannot be issued.
    pub(super) async fn execute<M: Members>(
        &mut self,
        context: &Context<M>,
        found: &ReconcileInput<'_>,
    ) -> Result<(), ReconcileError> {
        let (ensemble, observed) = (found.ensemble, found.observed);
        let now = (context.clock)();
        if let Some(due) = certificates::next_action(ensemble, observed.certificates.as_ref(), now)
        {
            match issue(context, found, due).await {
                Ok(()) => {
                    self.certificate_issued = true;
                    return Ok(());
                }
                Err(error) => {
                    let (kind, name) = certificate_object(ensemble, due);
                    let refusal = Refusal::from_error(error, kind, &name)?;
                    self.applied.refusals.push(refusal);
                }
            }
        }
        if ensemble.suspend {
            return Ok(());
        }
        // Apply nothing while the TLS Secret is unusable: new pods could not start.
        if certificates::usable(ensemble, observed.certificates.as_ref()) {
            self.apply_and_prune(context, found).await?;
        }
        self.annotate_claims(context, found).await?;
        if self.applied.blocks_servers {
            return Ok(());
        }
        for wanted in missing_pods(ensemble, observed) {
            let refusal = recover_missing_pod(context, &ensemble.namespace, &wanted).await?;
            self.applied.refusals.extend(refusal);
        }
        // Dry-run each new pod template now, to report a rejection before the first restart is due.
        for (wanted, revision) in outdated_pods(ensemble, observed) {
            let set = format!("{}/{}", ensemble.namespace, wanted.set);
            if context.cache.has_passed_dry_run(&set, &revision) {
                continue;
            }
            match dry_run_pod(&context.client, &ensemble.namespace, &wanted, true).await? {
                Some(refusal) => self.applied.refusals.push(refusal),
                None => context.cache.record_dry_run(set, revision),
            }
        }
        match &found.plan.step {
            Some(step) if !self.waits_for_annotations(step) => {
                self.try_step(context, found, step).await
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Builds and applies the desired objects, then prunes obsolete objects unless anything was rejected.
    async fn apply_and_prune<M: Members>(
        &mut self,
        context: &Context<M>,
        found: &ReconcileInput<'_>,
    ) -> Result<(), ReconcileError> {
        let (ensemble, observed, plan) = (found.ensemble, found.observed, found.plan);
        let (client, namespace) = (&context.client, &ensemble.namespace);
        let mut wanted = build::build(
            ensemble,
            &plan.members,
            plan.voter_replicas,
            &plan.claims,
            &plan.config_hashes,
            &zones_of(ensemble, found.persisted, observed),
        );
        let refusals = Self::patch_old_selectors(context, found).await?;
        let refused: Vec<&str> = refusals.iter().map(|r| r.name.as_str()).collect();
        wanted.old_services =
            migration::endpoint_slices(ensemble, observed, plan.migration.as_ref(), &refused);
        let (cache, applied) = (&context.cache, &mut self.applied);
        let written = apply::objects(client, namespace, cache, wanted, observed, applied);
        Box::pin(written).await?;
        // Added only after the apply, so that a rejected selector patch does not block the servers from starting.
        self.applied.refusals.extend(refusals);
        if !self.applied.refusals.is_empty() {
            return Ok(());
        }
        for object in &observed.to_prune {
            context.leadership.confirm().await?;
            apply::remove(client, namespace, cache, object).await?;
        }
        Ok(())
    }

    /// During a migration, patches the selectors of the old client Services. Returns the rejected patches.
    async fn patch_old_selectors<M: Members>(
        context: &Context<M>,
        found: &ReconcileInput<'_>,
    ) -> Result<Vec<Refusal>, ReconcileError> {
        let (ensemble, record) = (found.ensemble, found.plan.migration.as_ref());
        let api: Api<Service> = Api::namespaced(context.client.clone(), &ensemble.namespace);
        let mut refusals = Vec::new();
        for (name, patch) in migration::selector_patches(ensemble, found.observed, record) {
            let call = "change the selector of an old Service";
            refusals.extend(merge_patch(&api, name, patch, call).await?);
        }
        Ok(refusals)
    }

    /// Annotates the volume claims with the ensemble id and membership, so that a recreated `ZkEnsemble` can adopt
    /// them. Also adds missing labels and annotations from the spec.
    async fn annotate_claims<M: Members>(
        &mut self,
        context: &Context<M>,
        found: &ReconcileInput<'_>,
    ) -> Result<(), ReconcileError> {
        let (ensemble, plan) = (found.ensemble, found.plan);
        let is_formed = plan.formation.complete;
        for due in retained::pending_updates(ensemble, found.observed, &plan.members, is_formed) {
            let refusal = retained::annotate(&context.client, &ensemble.namespace, &due).await?;
            self.claim_annotation_failed |= refusal.is_some();
            self.applied.refusals.extend(refusal);
        }
        let volumes = found.observed.all_volumes(ensemble);
        let unlabelled: Vec<_> = volumes.filter(|(_, v, _)| v.lacks_metadata).collect();
        for (_, volume, spec) in unlabelled {
            let (client, namespace) = (&context.client, &ensemble.namespace);
            let refusal = retained::add_metadata(client, namespace, &volume.claim, spec).await?;
            self.applied.refusals.extend(refusal);
        }
        Ok(())
    }

    /// Whether `step` is a reconfiguration that must wait until the volume claims record the current membership.
    ///
    /// The annotations may lag by at most one config: only quorums of consecutive configs are certain to intersect.
    fn waits_for_annotations(&self, step: &Step) -> bool {
        let changes_members = matches!(
            step,
            Step::AddVoter { .. } | Step::ReplaceVoter { .. } | Step::RemoveVoter { .. }
        );
        self.claim_annotation_failed && changes_members
    }

    /// Executes the plan's step, unless another ensemble's rollout goes first or the pod to restart could not be
    /// recreated.
    async fn try_step<M: Members>(
        &mut self,
        context: &Context<M>,
        found: &ReconcileInput<'_>,
        step: &Step,
    ) -> Result<(), ReconcileError> {
        let ensemble = found.ensemble;
        if let Step::Restart { pod, .. } = step
            && self.is_refused_for(pod)
        {
            return Ok(());
        }
        if let Err(other) = context
            .rollout_gate
            .try_acquire(ensemble, step, (context.clock)())
        {
            self.waiting_for = Some(other);
            return Ok(());
        }
        if let Step::Restart { pod, .. } = step {
            let set = pod.rsplit_once('-').map_or(pod.as_str(), |(set, _)| set);
            let wanted = DryRunTarget {
                set: set.to_owned(),
                pod: pod.clone(),
                claim: None,
            };
            let refusal = dry_run_pod(&context.client, &ensemble.namespace, &wanted, true).await?;
            if let Some(refusal) = refusal {
                context.rollout_gate.release(ensemble);
                self.applied.refusals.push(refusal);
                return Ok(());
            }
        }
        self.step_attempted = true;
        let outcome = execute_step(context, ensemble, step).await?;
        events::publish_step(&context.recorder, found.object, step, &outcome).await;
        match outcome {
            StepOutcome::Done => context.metrics.count_step(step.reason()),
            StepOutcome::Stale => {}
            StepOutcome::Failed(why) => {
                context.metrics.count_refusal(step.reason());
                self.step_failure = Some(why);
            }
        }
        Ok(())
    }

    /// Whether the API server rejected a dry-run pod of the StatefulSet that `pod` belongs to.
    fn is_refused_for(&self, pod: &str) -> bool {
        let set = |name: &str| name.rsplit_once('-').map(|(set, _)| set.to_owned());
        let mut refusals = self.applied.refusals.iter();
        refusals.any(|refusal| refusal.kind == "Pod" && set(&refusal.name) == set(pod))
    }

    /// Whether the API server rejected any object. The cause can disappear without a watch event, so the caller must
    /// requeue.
    pub(super) fn has_refusals(&self) -> bool {
        !self.applied.refusals.is_empty()
    }

    /// Updates the plan's conditions to report rejected objects and any wait for another ensemble's rollout.
    pub(super) fn update_conditions(&self, plan: &mut Plan) {
        let mut conditions = plan.conditions.iter_mut();
        let progressing = conditions.find(|c| c.kind == condition_type::PROGRESSING);
        if let (Some(other), Some(progressing)) = (&self.waiting_for, progressing) {
            let message = format!(
                "{}; waiting until {other} is done, because changes by a new version of the operator reach one \
                 ensemble at a time",
                progressing.message
            );
            *progressing = Condition::new(
                progressing.kind,
                ConditionStatus::True,
                "WaitingForTurn",
                message,
            );
        }
        refusals::update_conditions(&self.applied.refusals, &mut plan.conditions);
    }

    /// Publishes Events for reverted changes and rejected objects. Also logs and counts each rejection that the
    /// previous status, `before`, did not mention.
    pub(super) async fn publish_events<M: Members>(
        &self,
        context: &Context<M>,
        object: &ZkEnsemble,
        before: Option<&ZkEnsembleStatus>,
    ) {
        for undone in &self.applied.reverted {
            events::publish_revert(&context.recorder, object, undone).await;
        }
        for refusal in &self.applied.refusals {
            let mut said = before.iter().flat_map(|status| &status.conditions);
            if !said.any(|condition| condition.message.contains(&refusal.message)) {
                tracing::warn!(
                    ensemble = object.metadata.name,
                    namespace = object.metadata.namespace,
                    reason = refusal.reason,
                    "{}",
                    refusal.message
                );
                context.metrics.count_refusal(refusal.reason);
            }
            events::publish_refusal(&context.recorder, object, refusal).await;
        }
    }
}

/// Diagnoses a missing pod with a dry-run create. If the dry run passes but the pod stays missing, makes the
/// StatefulSet controller retry.
async fn recover_missing_pod<M: Members>(
    context: &Context<M>,
    namespace: &str,
    wanted: &DryRunTarget,
) -> Result<Option<Refusal>, ReconcileError> {
    let (client, now) = (&context.client, (context.clock)());
    let refusal = dry_run_pod(client, namespace, wanted, false).await?;
    let pod = format!("{namespace}/{}", wanted.pod);
    let lasts = context.cache.missing_for(&pod, now) >= MISSING_S;
    if refusal.is_some() || !lasts {
        return Ok(refusal);
    }
    let refusal = retry_pods(client, namespace, &wanted.set, now).await?;
    Ok(refusal.or_else(|| missing_claim_refusal(wanted)))
}

/// Creates, renews or requests the CA or certificate that is due.
async fn issue<M: Members>(
    context: &Context<M>,
    found: &ReconcileInput<'_>,
    due: CertificateAction,
) -> Result<(), ReconcileError> {
    context.leadership.confirm().await?;
    let (client, now) = (&context.client, (context.clock)());
    let (ensemble, versions) = (found.ensemble, &found.observed.versions);
    if certificates::write(client, ensemble, versions, due, now).await? {
        tracing::info!(ensemble = %ensemble.name, namespace = %ensemble.namespace,
            reason = due.reason(), "{}", due.text());
        context.metrics.count_step(due.reason());
        events::publish_certificate(&context.recorder, found.object, due).await;
    }
    Ok(())
}

/// Returns the kind and name of the object that is written for the certificate action `due`.
fn certificate_object(
    ensemble: &ValidatedEnsemble,
    due: CertificateAction,
) -> (&'static str, String) {
    match due {
        CertificateAction::IssueCa(_) => ("Secret", ensemble.authority_secret_name()),
        CertificateAction::TrustCa | CertificateAction::IssueLeaf(_) => {
            ("Secret", ensemble.tls_secret_name())
        }
        CertificateAction::Request => ("Certificate", ensemble.tls_secret_name()),
    }
}
