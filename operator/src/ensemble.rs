//! One reconcile of a `ZkEnsemble`, as a pipeline of stages. `run_stages` calls them in this order:
//!
//! 1. `ownership` reads the object and checks that this operator manages it.
//! 2. `validate` converts the spec into a `ValidatedEnsemble`.
//! 3. `observe` reads the cluster and queries the servers. The reports of servers that serve another ensemble are discarded.
//! 4. `precheck` stops at name conflicts and at copied volumes, and rebuilds a lost status. With that status, a
//!    site is validated once more, and its new observer zones get ids that no other member uses.
//! 5. `upgrade` chooses the image: a new default one only when it is the ensemble's turn.
//! 6. `plan` computes the conditions and at most one disruptive step.
//! 7. `persist` writes the decisions to the status.
//! 8. `execute` issues certificates, applies the objects from `build`, and takes the step.
//! 9. `report` publishes the status, Events and metrics.
//!
//! `validate`, `precheck`, `plan`, `routing` and `build` are pure. The other modules serve several stages. The operator may be
//! killed between any two API calls: the next reconcile starts from the state that it then observes.
//!
//! `tenant` and `balance` are controllers of their own, which share the `Context`. They act only through the servers'
//! admin ports, and never change the ensemble's objects or membership.

pub mod backup;
mod balance;
pub mod build;
pub mod certificates;
pub mod condition;
mod context;
pub mod controller;
mod events;
mod execute;
mod lag_poll;
pub mod membership;
#[cfg(test)]
mod model;
pub mod observe;
mod ownership;
mod persist;
pub mod plan;
mod precheck;
mod quotas;
mod record;
mod rejection;
pub(crate) mod report;
mod requeue;
mod routing;
#[cfg(test)]
mod simulation;
#[cfg(test)]
mod site_tests;
pub mod status;
mod tenant;
mod upgrade;
pub mod validate;

use kube::runtime::controller::Action;

pub use self::context::{Context, Fleet, OwnershipTracker, ReconcileCache};
use self::ownership::Ownership;
use self::precheck::Verdict;
use crate::error::ReconcileError;
use crate::members::Members;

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
    let result = match Box::pin(run_stages(context, namespace, name)).await {
        Err(error) if error.is_namespace_terminating() => {
            Box::pin(report::namespace_terminating(context, namespace, name)).await
        }
        result => result,
    };
    match result {
        Ok(next) => {
            let now = (context.clock)();
            context.metrics.reconcile_succeeded(namespace, name, now);
            Ok(next)
        }
        // An object changed after it was read. Retry soon with fresh state, without counting a failure.
        Err(error) if error.is_conflict() => Ok(Action::requeue(requeue::CONFLICT)),
        Err(error) => Err(error),
    }
}

/// Runs the stages of a reconcile in order, until one of them ends it.
async fn run_stages<M: Members>(
    context: &Context<M>,
    namespace: &str,
    name: &str,
) -> Result<Action, ReconcileError> {
    let object = match ownership::resolve(context, namespace, name).await? {
        Ownership::Owned(object) => *object,
        Ownership::Unmanaged(next) => {
            context.forget(namespace, name);
            return Ok(next);
        }
    };
    context.defaults.key.reload(&context.client).await;
    let ensemble = match validate::validate(&object, &context.defaults)? {
        Ok(ensemble) => ensemble,
        Err(invalid) => return report::blocked(context, &object, invalid.into()).await,
    };
    let earlier_commits = context.cache.commits(&ensemble.home(), (context.clock)());
    let mut observed = observe::cluster(&context.client, &context.members, &ensemble).await?;
    // Kubernetes deletes the pods of a namespace first, and the `ZkEnsemble` only when the last pod has stopped.
    let wants_voters = (observed.voter_set.as_ref()).is_some_and(|set| set.replicas > 0);
    if wants_voters && observed.voters.values().all(|voter| voter.terminating) {
        events::check_namespace(&context.client, &object, (context.clock)()).await?;
    }
    observed.earlier_commits = earlier_commits;
    observed.remembered_files = context.cache.files(&ensemble.home());
    let credential = context.defaults.key.credential(&ensemble.owner.uid);
    let survey = observe::site::add_survey(&context.members, &credential, &ensemble, &mut observed);
    Box::pin(survey).await;
    plan::discard_foreign_reports(&ensemble, &mut observed);
    #[cfg(test)]
    let ensemble = model::tap::after_observation(ensemble, &mut observed);
    let ensemble = upgrade::keep_image(context, &object, ensemble, &observed);
    match precheck::check(&object, &ensemble, &observed) {
        Verdict::Proceed => {}
        Verdict::Rebuild(status) => {
            context::write_status(context, object, &status).await?;
            return Ok(Action::requeue(requeue::CONFLICT));
        }
        Verdict::Blocked(blocked) => return report::blocked(context, &object, blocked).await,
        Verdict::Copied(mut blocked) => {
            if let Some(why) = execute::stop_copies(context, &ensemble, &observed).await? {
                blocked.message = format!("{}; {why}", blocked.message);
            }
            return report::blocked(context, &object, blocked).await;
        }
    }
    if let Err(invalid) = ensemble.check_new_site(&object) {
        return report::blocked(context, &object, invalid.into()).await;
    }
    let ensemble = ensemble.with_free_observer_ids(&observed);
    let mut ensemble = backup::with_held_pruning(ensemble, &object, &observed);
    let upgrade = Box::pin(upgrade::decide(context, &object, &mut ensemble, &observed)).await?;
    let now = (context.clock)();
    let plan = plan::plan(&ensemble, &observed, now);
    #[cfg(test)]
    let plan = model::tap::after_plan(&ensemble, &observed, plan);
    let persisted = persist::decisions(context, object, ensemble, &observed, (upgrade, plan), now);
    let persisted = Box::pin(persisted).await?;
    let outcome = Box::pin(execute::execute(context, &persisted)).await?;
    Box::pin(report::outcome(context, persisted, outcome)).await
}
