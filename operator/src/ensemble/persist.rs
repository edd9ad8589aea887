//! Writes the plan's decisions to the status before they are acted on, so that an operator that restarts acts on the
//! same ones.

use k8s_openapi::jiff::Timestamp;
use quorate_crd::{ZkEnsemble, ZkEnsembleStatus};

use super::condition::Finding;
use super::context::{Context, write_status};
use super::observe::Observed;
use super::plan::{Plan, REQUEUE_IDLE};
use super::validate::ValidatedEnsemble;
use super::{events, status, upgrade};
use crate::error::ReconcileError;
use crate::members::Members;

/// A plan whose decisions are persisted, together with the state that it was made from.
pub(super) struct PersistedPlan<'a> {
    /// The `ZkEnsemble` as of the latest status write.
    pub(super) object: ZkEnsemble,
    /// The validated spec, with the plan's bootstrap state and TLS settings.
    pub(super) ensemble: ValidatedEnsemble,
    pub(super) observed: &'a Observed,
    pub(super) plan: Plan,
    /// The reason why no healthy server gets the default image now.
    pub(super) upgrade_wait: Option<Finding>,
    pub(super) planned_at: Timestamp,
    /// The status before the decisions were written; `None` for a new ensemble.
    pub(super) previous: Option<ZkEnsembleStatus>,
    /// The status with the decisions.
    pub(super) status: ZkEnsembleStatus,
}

/// Persists the plan's decisions, and publishes an Event if they accept or refuse a user's request to recover from
/// quorum loss.
///
/// # Errors
///
/// Fails if the status write fails, for example because the object changed after it was read.
pub(super) async fn decisions<'a, M: Members>(
    context: &Context<M>,
    object: ZkEnsemble,
    mut ensemble: ValidatedEnsemble,
    observed: &'a Observed,
    (upgrade, plan): (upgrade::Decision, Plan),
    planned_at: Timestamp,
) -> Result<PersistedPlan<'a>, ReconcileError> {
    let previous = object.status.clone();
    ensemble.tls = plan.tls.clone();
    ensemble.formation = plan.formation.clone();
    let status = ZkEnsembleStatus {
        image: Some(upgrade.image),
        upgrade: upgrade.status,
        ..status::with_decisions(previous.as_ref(), &ensemble, &plan)
    };
    let object = write_status(context, object, &status).await?;
    let cache = &context.cache;
    cache.record_files(ensemble.home(), plan.pins.files.clone());
    if let Some(zxid) = plan.committed {
        cache.record_commit(ensemble.home(), planned_at, zxid);
    }
    let leader = plan.leader.filter(|_| plan.requeue_after == REQUEUE_IDLE);
    let leader = leader.and_then(|id| observed.voters.get(&id)?.ip);
    cache.record_resting_leader(ensemble.home(), leader);
    let known = previous.as_ref().and_then(|s| s.recovery.as_ref());
    if let Some(decided) = status.recovery.as_ref().filter(|new| Some(*new) != known) {
        events::publish_recovery(&context.recorder, &object, decided).await;
    }
    Ok(PersistedPlan {
        object,
        ensemble,
        observed,
        plan,
        upgrade_wait: upgrade.wait,
        planned_at,
        previous,
        status,
    })
}
