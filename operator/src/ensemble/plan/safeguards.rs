//! The last word on every plan: a bad change reaches at most one voter, and healthy means restartable.

use k8s_openapi::jiff::Timestamp;
use quorate_crd::condition_type::{DEGRADED, DISRUPTION_SAFE, PROGRESSING, READY};
use quorate_crd::operation_type;
use quorate_zoo_cfg::UnknownKey;

use super::startup::{self, Obstacle};
use super::wording::join_truncated;
use super::{Plan, REQUEUE_PROGRESSING, RestartReason, Step, config_files, templates, volumes};
use crate::ensemble::build::FileSettings;
use crate::ensemble::condition::Condition;
use crate::ensemble::condition::ConditionStatus::{self, False, True};
use crate::ensemble::observe::Observed;
use crate::ensemble::validate::ValidatedEnsemble;

/// Condition reasons that describe only a consequence of an obstacle, and give way to it.
const SYMPTOMS: [&str; 8] = [
    "ChangingSettings",
    "Creating",
    "DeadlineExceeded",
    "Forming",
    "ObserversUnavailable",
    "SettingsNotTaken",
    "UpdatingObjects",
    "VotersUnavailable",
];

/// Pins templates and files, withholds a restart that a server would not survive, and corrects the conditions.
pub(super) fn apply(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    mut plan: Plan,
    now: Timestamp,
) -> Plan {
    plan.pins.proven = templates::proven(observed, now);
    let settings = FileSettings::of(ensemble);
    let parsed = settings.check();
    plan.pins.files =
        config_files::plan(ensemble, observed, &plan.pins, (&settings, parsed.is_ok()));
    let of_spec = startup::check_spec(ensemble, observed, parsed.as_ref().err()).err();
    let of_restart = startup::check_restartable(ensemble, observed, of_spec.is_some()).err();
    match &of_spec {
        None => templates::confine(ensemble, observed, &mut plan, now),
        Some(obstacle) => {
            templates::freeze(ensemble, observed, &mut plan.pins);
            refuse_spec(ensemble, &mut plan, obstacle, of_restart.is_none());
        }
    }
    let of_template = templates::exposed_failure(observed, &plan.pins)
        .or_else(|| templates::exposed_trial(ensemble, observed, &plan.pins));
    if let Some(obstacle) = of_restart.as_ref().or(of_template.as_ref()) {
        report(&mut plan, DISRUPTION_SAFE, False, obstacle);
    }
    for obstacle in of_restart.iter().chain(&of_spec) {
        report(&mut plan, DEGRADED, True, obstacle);
        plan.is_converged = false;
        // Secrets and claims are not watched.
        plan.requeue_after = plan.requeue_after.min(REQUEUE_PROGRESSING);
    }
    if let Ok(unknown) = &parsed
        && let Some((reason, message)) = notice(ensemble, observed, unknown)
        && let Some(degraded) = plan.condition_mut(DEGRADED).filter(|c| c.status == False)
    {
        *degraded = Condition::new(DEGRADED, False, reason, message);
    }
    plan
}

/// Stops the steps that would use the spec's template. A forced recovery can do with the frozen one.
fn refuse_spec(
    ensemble: &ValidatedEnsemble,
    plan: &mut Plan,
    obstacle: &Obstacle,
    is_restartable: bool,
) {
    plan.step.take_if(|step| {
        if let Step::Restart { reason, .. } = step {
            return *reason != RestartReason::Recovering || !is_restartable;
        }
        matches!(step, Step::RecreateSet { .. })
    });
    plan.operation
        .take_if(|operation| operation.kind == operation_type::CHANGING_SETTINGS);
    if ensemble.suspend {
        return;
    }
    report(plan, READY, False, obstacle);
    if plan.step.is_none()
        && let Some(progressing) = plan.condition_mut(PROGRESSING)
    {
        *progressing = Condition::new(PROGRESSING, False, obstacle.reason, &obstacle.message);
    }
}

/// Gives the condition `kind` the status `bad`. If it already reports another cause, only extends the message.
fn report(plan: &mut Plan, kind: &'static str, bad: ConditionStatus, obstacle: &Obstacle) {
    let Some(condition) = plan.condition_mut(kind) else {
        return;
    };
    if condition.status != bad || SYMPTOMS.contains(&condition.reason) {
        *condition = Condition::new(kind, bad, obstacle.reason, &obstacle.message);
    } else if condition.reason != obstacle.reason {
        condition.message = format!("{}; {}", condition.message, obstacle.message);
    }
}

/// Describes a part of the spec that is harmless but has no effect, as a condition reason and a message.
fn notice(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    unknown: &[UnknownKey],
) -> Option<(&'static str, String)> {
    if unknown.is_empty() {
        return Some(("VolumesLarger", volumes::oversize(ensemble, observed)?));
    }
    let keys = join_truncated(unknown.iter().map(ToString::to_string).collect());
    Some(("UnknownSettings", format!("spec.config: {keys}")))
}

#[cfg(test)]
mod tests;
