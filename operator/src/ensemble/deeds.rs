//! The write phase of a reconcile: issues certificates, applies objects and executes at most one step.
//!
//! Rejections by the API server are collected instead of returned as errors, so that the status can report them.

use k8s_openapi::api::core::v1::Service;
use kube::Api;
use quorate_crd::{ZkEnsemble, ZkEnsembleStatus, condition_type};

use super::apply::Applied;
use super::carry_out::{Outcome, carry_out};
use super::certificates::Due;
use super::condition::{Condition, ConditionStatus};
use super::context::Context;
use super::error::ReconcileError;
use super::merge_patch::merge_patch;
use super::observe::Observed;
use super::plan::{Plan, Step};
use super::refusals::Refusal;
use super::rehearsal::{Wanted, missing, outdated, rehearse, unclaimed};
use super::retry::retry_pods;
use super::validate::ValidatedEnsemble;
use super::zones::zones_of;
use super::{apply, build, certificates, events, migration, refusals, retained};
use crate::members::Members;

/// Seconds that a pod may be missing before the StatefulSet controller is assumed to have failed. It normally creates
/// the pod and its claim almost immediately.
const MISSING_S: i64 = 5;

/// Inputs of the write phase: the ensemble, its observed state and the plan.
pub(super) struct Found<'a> {
    pub(super) object: &'a ZkEnsemble,
    pub(super) ensemble: &'a ValidatedEnsemble,
    pub(super) observed: &'a Observed,
    pub(super) plan: &'a Plan,
    /// The status as already written with the plan's decisions.
    pub(super) latched: &'a ZkEnsembleStatus,
}

/// Accumulates what the write phase of a reconcile did, skipped or had rejected.
#[derive(Debug, Default)]
pub(super) struct Deeds {
    /// Whether a certificate was issued. The observed state is then stale, so the reconcile stops and requeues.
    pub(super) issued: bool,
    applied: Applied,
    /// The ensemble (`namespace/name`) whose rollout must finish before this ensemble may restart a pod.
    after: Option<String>,
    /// Error message from a server or the API server, if the plan's step failed.
    pub(super) failed: Option<String>,
    /// Whether the plan's step was attempted.
    pub(super) stepped: bool,
    /// Whether the API server rejected recording the current membership on a volume claim.
    is_unnoted: bool,
}

impl Deeds {
    /// Runs the write phase of a reconcile. Results recorded in `self` before an error are kept.
    ///
    /// # Errors
    ///
    /// Fails if an API server call fails, an object changed since it was observed, the Lease is lost or a certificate
    /// cannot be issued.
    pub(super) async fn carry_out<M: Members>(
        &mut self,
        context: &Context<M>,
        found: &Found<'_>,
    ) -> Result<(), ReconcileError> {
        let (ensemble, observed) = (found.ensemble, found.observed);
        let now = (context.clock)();
        if let Some(due) = certificates::due(ensemble, observed.certificates.as_ref(), now) {
            match issue(context, found, due).await {
                Ok(()) => {
                    self.issued = true;
                    return Ok(());
                }
                Err(error) => {
                    let (kind, name) = issued_as(ensemble, due);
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
            self.write(context, found).await?;
        }
        self.note_origins(context, found).await?;
        if self.applied.is_held {
            return Ok(());
        }
        for wanted in missing(ensemble, observed) {
            let refusal = bring_back(context, &ensemble.namespace, &wanted).await?;
            self.applied.refusals.extend(refusal);
        }
        // Dry-run each new pod template now, to report a rejection before the first restart is due.
        for (wanted, revision) in outdated(ensemble, observed) {
            let set = format!("{}/{}", ensemble.namespace, wanted.set);
            if context.ledger.is_tried(&set, &revision) {
                continue;
            }
            match rehearse(&context.client, &ensemble.namespace, &wanted, true).await? {
                Some(refusal) => self.applied.refusals.push(refusal),
                None => context.ledger.tried(set, revision),
            }
        }
        match &found.plan.step {
            Some(step) if !self.waits_for_notes(step) => self.step(context, found, step).await,
            Some(_) | None => Ok(()),
        }
    }

    /// Builds and applies the desired objects, then prunes obsolete objects unless anything was rejected.
    async fn write<M: Members>(
        &mut self,
        context: &Context<M>,
        found: &Found<'_>,
    ) -> Result<(), ReconcileError> {
        let (ensemble, observed, plan) = (found.ensemble, found.observed, found.plan);
        let (client, namespace) = (&context.client, &ensemble.namespace);
        let mut wanted = build::build(
            ensemble,
            &plan.members,
            plan.voter_replicas,
            &plan.claims,
            &plan.config_hashes,
            &zones_of(ensemble, found.latched, observed),
        );
        let refusals = Self::select_pods(context, found).await?;
        let refused: Vec<&str> = refusals.iter().map(|r| r.name.as_str()).collect();
        wanted.old_services =
            migration::endpoint_slices(ensemble, observed, plan.migration.as_ref(), &refused);
        let (ledger, applied) = (&context.ledger, &mut self.applied);
        let written = apply::objects(client, namespace, ledger, wanted, observed, applied);
        Box::pin(written).await?;
        // Added only after the apply, so that a rejected selector patch does not block the servers from starting.
        self.applied.refusals.extend(refusals);
        if !self.applied.refusals.is_empty() {
            return Ok(());
        }
        for object in &observed.to_prune {
            context.leadership.confirm().await?;
            apply::remove(client, namespace, ledger, object).await?;
        }
        Ok(())
    }

    /// During a migration, patches the selectors of the old client Services. Returns the rejected patches.
    async fn select_pods<M: Members>(
        context: &Context<M>,
        found: &Found<'_>,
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
    async fn note_origins<M: Members>(
        &mut self,
        context: &Context<M>,
        found: &Found<'_>,
    ) -> Result<(), ReconcileError> {
        let (ensemble, plan) = (found.ensemble, found.plan);
        let is_formed = plan.formation.complete;
        for due in retained::due(ensemble, found.observed, &plan.members, is_formed) {
            let refusal = retained::note(&context.client, &ensemble.namespace, &due).await?;
            self.is_unnoted |= refusal.is_some();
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
    fn waits_for_notes(&self, step: &Step) -> bool {
        let changes_members = matches!(
            step,
            Step::AddVoter { .. } | Step::ReplaceVoter { .. } | Step::RemoveVoter { .. }
        );
        self.is_unnoted && changes_members
    }

    /// Executes the plan's step, unless another ensemble's rollout goes first or the pod to restart could not be
    /// recreated.
    async fn step<M: Members>(
        &mut self,
        context: &Context<M>,
        found: &Found<'_>,
        step: &Step,
    ) -> Result<(), ReconcileError> {
        let ensemble = found.ensemble;
        if let Step::Restart { pod, .. } = step
            && self.is_refused_for(pod)
        {
            return Ok(());
        }
        if let Err(other) = context.turns.take(ensemble, step, (context.clock)()) {
            self.after = Some(other);
            return Ok(());
        }
        if let Step::Restart { pod, .. } = step {
            let set = pod.rsplit_once('-').map_or(pod.as_str(), |(set, _)| set);
            let wanted = Wanted {
                set: set.to_owned(),
                pod: pod.clone(),
                claim: None,
            };
            let refusal = rehearse(&context.client, &ensemble.namespace, &wanted, true).await?;
            if let Some(refusal) = refusal {
                context.turns.give_back(ensemble);
                self.applied.refusals.push(refusal);
                return Ok(());
            }
        }
        self.stepped = true;
        let outcome = carry_out(context, ensemble, step).await?;
        events::stepped(&context.recorder, found.object, step, &outcome).await;
        match outcome {
            Outcome::Done => context.metrics.stepped(step.reason()),
            Outcome::Overtaken => {}
            Outcome::Refused(why) => {
                context.metrics.refused(step.reason());
                self.failed = Some(why);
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
    pub(super) fn is_refused(&self) -> bool {
        !self.applied.refusals.is_empty()
    }

    /// Updates the plan's conditions to report rejected objects and any wait for another ensemble's rollout.
    pub(super) fn show(&self, plan: &mut Plan) {
        let mut conditions = plan.conditions.iter_mut();
        let progressing = conditions.find(|c| c.kind == condition_type::PROGRESSING);
        if let (Some(other), Some(progressing)) = (&self.after, progressing) {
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
        refusals::show(&self.applied.refusals, &mut plan.conditions);
    }

    /// Publishes Events for reverted changes and rejected objects. Also logs and counts each rejection that the
    /// previous status, `before`, did not mention.
    pub(super) async fn tell<M: Members>(
        &self,
        context: &Context<M>,
        object: &ZkEnsemble,
        before: Option<&ZkEnsembleStatus>,
    ) {
        for undone in &self.applied.undone {
            events::undone(&context.recorder, object, undone).await;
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
                context.metrics.refused(refusal.reason);
            }
            events::not_taken(&context.recorder, object, refusal).await;
        }
    }
}

/// Diagnoses a missing pod with a dry-run create. If the dry run passes but the pod stays missing, makes the
/// StatefulSet controller retry.
async fn bring_back<M: Members>(
    context: &Context<M>,
    namespace: &str,
    wanted: &Wanted,
) -> Result<Option<Refusal>, ReconcileError> {
    let (client, now) = (&context.client, (context.clock)());
    let refusal = rehearse(client, namespace, wanted, false).await?;
    let pod = format!("{namespace}/{}", wanted.pod);
    let lasts = context.ledger.missing_for(&pod, now) >= MISSING_S;
    if refusal.is_some() || !lasts {
        return Ok(refusal);
    }
    let refusal = retry_pods(client, namespace, &wanted.set, now).await?;
    Ok(refusal.or_else(|| unclaimed(wanted)))
}

/// Creates, renews or requests the CA or certificate that is due.
async fn issue<M: Members>(
    context: &Context<M>,
    found: &Found<'_>,
    due: Due,
) -> Result<(), ReconcileError> {
    context.leadership.confirm().await?;
    let (client, now) = (&context.client, (context.clock)());
    let (ensemble, versions) = (found.ensemble, &found.observed.versions);
    if certificates::write(client, ensemble, versions, due, now).await? {
        tracing::info!(ensemble = %ensemble.name, namespace = %ensemble.namespace,
            reason = due.reason(), "{}", due.text());
        context.metrics.stepped(due.reason());
        events::issued(&context.recorder, found.object, due).await;
    }
    Ok(())
}

/// Returns the kind and name of the object that is written for the certificate action `due`.
fn issued_as(ensemble: &ValidatedEnsemble, due: Due) -> (&'static str, String) {
    match due {
        Due::Authority(_) => ("Secret", ensemble.authority_secret_name()),
        Due::Trust | Due::Certificate(_) => ("Secret", ensemble.tls_secret_name()),
        Due::Request => ("Certificate", ensemble.tls_secret_name()),
    }
}
