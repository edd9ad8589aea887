//! Reads and writes the ownership claim in `status.operator`, to determine whether this operator manages an ensemble.
//! The decision logic is in `context/ownership_tracker.rs`.

use std::time::Duration;

use kube::runtime::controller::Action;
use quorate_crd::{ManagingOperator, ZkEnsemble};

use super::context::ownership_tracker::{CHALLENGE_TIMEOUT_S, OwnershipAction, decide};
use super::context::{Context, write_status};
use super::{events, observe};
use crate::error::ReconcileError;
use crate::members::Members;

/// Reason used in Events, logs and metrics when another operator manages the ensemble.
const REASON: &str = "AnotherOperator";

/// Whether this operator manages an ensemble.
pub(super) enum Ownership {
    /// This operator manages the ensemble. Holds the object as of the latest status write.
    Owned(Box<ZkEnsemble>),
    /// The ensemble was deleted, or another operator manages it. Holds when to check again.
    Unmanaged(Action),
}

/// Reads the `ZkEnsemble` and determines which operator manages it. If needed, writes to `status.operator` to claim the
/// ensemble, or to ask its recorded owner to confirm that it is still running.
///
/// # Errors
///
/// Fails if the read or the status write fails, for example because another operator wrote first.
pub(super) async fn resolve<M: Members>(
    context: &Context<M>,
    namespace: &str,
    name: &str,
) -> Result<Ownership, ReconcileError> {
    let Some(object) = observe::object(&context.client, namespace, name).await? else {
        // Kubernetes garbage-collects the objects of a deleted ensemble through their owner references.
        return Ok(Ownership::Unmanaged(Action::await_change()));
    };
    context
        .metrics
        .reconcile_started(namespace, name, (context.clock)());
    let uid = object.metadata.uid.clone().unwrap_or_default();
    let me = context.leadership.lease_name();
    let mark = object.status.as_ref().and_then(|s| s.operator.clone());
    let action = {
        let mut known = context.ownership.lock();
        let mut seen = known.get(&uid).copied();
        let action = decide(&me, mark.as_ref(), &mut seen, (context.clock)());
        if let Some(seen) = seen {
            known.insert(uid, seen);
        } else {
            known.remove(&uid);
        }
        action
    };
    match action {
        OwnershipAction::Manage => Ok(Ownership::Owned(Box::new(object))),
        OwnershipAction::Claim(mark) => {
            let object = write_claim(context, object, mark).await?;
            Ok(Ownership::Owned(Box::new(object)))
        }
        OwnershipAction::Challenge(mark) => {
            tracing::info!(
                ensemble = name,
                namespace,
                lease = mark.lease,
                "asking whether the operators of another Lease manage this ensemble"
            );
            write_claim(context, object, mark).await?;
            Ok(check_again_after(CHALLENGE_TIMEOUT_S))
        }
        OwnershipAction::Wait { seconds, is_new } => {
            if let Some(ManagingOperator { lease, .. }) = mark.filter(|_| is_new) {
                let message = format!(
                    "the operator of the Lease {lease} manages this ensemble, so the operator of {me} does not change \
                     it: give each its own namespaces (watchNamespaces), or uninstall one"
                );
                tracing::warn!(
                    ensemble = name,
                    namespace,
                    reason = REASON,
                    message,
                    "not managing the ensemble"
                );
                context.metrics.count_refusal(REASON);
                events::publish_blocked(&context.recorder, &object, REASON, &message).await;
            }
            Ok(check_again_after(seconds))
        }
    }
}

/// Writes `claim` to `status.operator` and returns the updated object.
async fn write_claim<M: Members>(
    context: &Context<M>,
    object: ZkEnsemble,
    claim: ManagingOperator,
) -> Result<ZkEnsemble, ReconcileError> {
    let mut status = object.status.clone().unwrap_or_default();
    status.operator = Some(claim);
    write_status(context, object, &status).await
}

fn check_again_after(seconds: i64) -> Ownership {
    let delay = Duration::from_secs(u64::try_from(seconds).unwrap_or(0));
    Ownership::Unmanaged(Action::requeue(delay))
}
