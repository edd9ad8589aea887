//! Applies `spec.tenants.protectSessions`. Without that field, the servers keep the state that they have.

use quorate_admin::Role;

use super::Outcome;
use crate::ensemble::context::Context;
use crate::ensemble::persist::PersistedPlan;
use crate::members::Members;

/// Turns the protection of new sessions on or off if a serving voter reports the other state.
pub(super) async fn apply_protection<M: Members>(
    context: &Context<M>,
    persisted: &PersistedPlan<'_>,
    outcome: &mut Outcome,
) {
    let ensemble = &persisted.ensemble;
    let Some(declared) = ensemble.protects_sessions.filter(|_| !ensemble.suspend) else {
        return;
    };
    let wanted = declared && ensemble.migrating().is_none();
    let serving = persisted.observed.voters.values().filter_map(|pod| {
        let report = pod.report.as_ref().filter(|report| report.serving)?;
        Some((&pod.pod, pod.ip?, report))
    });
    let newest = serving.max_by_key(|(.., report)| report.role == Role::Leader);
    let Some((pod, ip, _)) =
        newest.filter(|(.., report)| report.protects_sessions == Some(!wanted))
    else {
        return;
    };
    let credential = context.defaults.key.credential(&ensemble.owner.uid);
    if let Err(error) = context
        .members
        .protect_sessions(ip, &credential, wanted)
        .await
    {
        let why = format!("{pod} did not apply spec.tenants.protectSessions: {error}");
        tracing::warn!(ensemble = %ensemble.name, namespace = %ensemble.namespace, "{why}");
        outcome.step_failure.get_or_insert(why);
    }
}
