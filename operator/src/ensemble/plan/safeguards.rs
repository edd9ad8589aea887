//! The gate that every proposed step passes. It keeps a bad spec from the servers, holds back the restarts that must
//! wait, and finds out whether the servers could start again.

use k8s_openapi::jiff::Timestamp;
use quorate_crd::Reason;
use quorate_crd::condition_type::{DEGRADED, DISRUPTION_SAFE, PROGRESSING};
use quorate_zoo_cfg::UnknownKey;

use super::peer_tls::{self, Pending};
use super::wording::join_truncated;
use super::{
    DeletionReason, Quorum, RestartReason, Rollout, SettingsState, Step, classes, config_files,
    limits, settings, startup, templates, volumes,
};
use crate::ensemble::build::{ConfigHashes, FileSettings, Pins};
use crate::ensemble::certificates;
use crate::ensemble::condition::ConditionStatus::{False, True};
use crate::ensemble::condition::{Condition, Finding};
use crate::ensemble::observe::Observed;
use crate::ensemble::validate::ValidatedEnsemble;

/// The facts by which steps are admitted.
pub(super) struct Safeguards<'a> {
    ensemble: &'a ValidatedEnsemble,
    observed: &'a Observed,
    quorum: &'a Quorum,
    now: Timestamp,
    pub(super) settings: SettingsState,
    /// The reason why healthy servers are not restarted now.
    pub(super) hold: Option<Finding>,
    /// The reason why no server could start or work with the spec.
    pub(super) spec_refusal: Option<Finding>,
    /// The reason why a running server could not start again.
    pub(super) restart_obstacle: Option<Finding>,
    /// A part of the spec that is harmless but has no effect.
    notice: Option<Finding>,
    pins: Pins,
    /// Pod template overrides that limit the voters' new template to one canary pod until it has run successfully.
    trial_pins: Option<Pins>,
}

/// The step of a reconcile, and the pod templates that go with it.
#[derive(Default)]
pub(super) struct Decision {
    pub(super) step: Option<Step>,
    /// Describes a voter's restart that waits for the end of a trial.
    pub(super) withheld: Option<String>,
    /// Whether the withheld restart follows as soon as the StatefulSet has the desired template.
    pub(super) is_restart_next: bool,
    pub(super) pins: Pins,
    pub(super) if_postponed: Option<(Step, Pins)>,
}

impl<'a> Safeguards<'a> {
    pub(super) fn new(
        ensemble: &'a ValidatedEnsemble,
        observed: &'a Observed,
        quorum: &'a Quorum,
        config_hashes: &ConfigHashes,
        now: Timestamp,
    ) -> Self {
        let desired = FileSettings::of(ensemble);
        let parsed = desired.check();
        let mut pins = Pins {
            proven: templates::proven(observed, now),
            ..Pins::default()
        };
        pins.files = config_files::plan(ensemble, observed, &pins, (&desired, parsed.is_ok()));
        let spec_refusal = startup::check_spec(ensemble, observed, parsed.as_ref().err())
            .and_then(|()| limits::check(ensemble, observed, pins.proven.as_ref()))
            .err();
        let is_refused = spec_refusal.is_some();
        let trial_pins = if is_refused {
            templates::freeze(ensemble, observed, &mut pins);
            None
        } else {
            templates::trial_pins(ensemble, observed, config_hashes, &mut pins, now)
        };
        let settings = settings::plan(ensemble, observed, now);
        let why = "waiting until no server refuses its settings";
        let hold = (settings.are_refused()).then(|| Finding::new(Reason::SettingsRefused, why));
        Self {
            hold: hold.or_else(|| ensemble.updates.restart_hold(now)),
            restart_obstacle: startup::check_restartable(ensemble, observed, quorum, is_refused)
                .err(),
            notice: notice(ensemble, observed, &parsed.unwrap_or_default()),
            ensemble,
            observed,
            quorum,
            now,
            settings,
            spec_refusal,
            pins,
            trial_pins,
        }
    }

    /// Whether the operator may take steps at all. Without a usable certificate, no new pod could start.
    pub(super) fn may_act(&self) -> bool {
        !self.ensemble.suspend
            && certificates::usable(self.ensemble, self.observed.certificates.as_ref())
    }

    /// Whether `step` may be taken now.
    pub(super) fn admits(&self, step: &Step) -> bool {
        let is_spec_usable = self.spec_refusal.is_none();
        if let Step::Restart { reason, .. } = step {
            // A forced recovery can do with the frozen template.
            let recovers = *reason == RestartReason::Recovering && self.restart_obstacle.is_none();
            return (is_spec_usable || recovers)
                && !is_held(*reason, &self.settings, self.hold.is_some())
                && !self.drops_needed_volume(step);
        }
        if let Step::DeleteVolume { reason, .. } = step
            && *reason == DeletionReason::OtherClass
        {
            // The restart that completes this deletion must be able to follow.
            return is_spec_usable && self.hold.is_none() && self.restart_obstacle.is_none();
        }
        is_spec_usable || !matches!(step, Step::RecreateSet { .. })
    }

    /// Whether `step` is a restart that would complete the deletion of a claim whose data no quorum of others has logged.
    pub(super) fn drops_needed_volume(&self, step: &Step) -> bool {
        let Step::Restart { server_id, pod, .. } = step else {
            return false;
        };
        let is_spare = startup::is_redundant(self.observed, self.quorum, *server_id)
            && self.quorum.is_logged_without(*server_id);
        !is_spare && !startup::deleted_claims(self.ensemble, self.observed, pod).is_empty()
    }

    /// Whether `rollout` restarts no healthy voter now, because updates are paused or their window is closed.
    pub(super) fn is_waiting_for_window(&self, rollout: &Rollout) -> bool {
        matches!(rollout, Rollout::Outdated { .. })
            && self.ensemble.updates.restart_hold(self.now).is_some()
    }

    /// Proposes to return a voter to the proven template.
    pub(super) fn fallback(&self) -> Option<Step> {
        self.trial_pins.as_ref()?;
        templates::surplus_failure(self.observed, self.quorum.members())
    }

    /// Chooses the templates for the admitted `step`. A voter gets a template that is on trial in two reconciles: the
    /// first gives it to the StatefulSet, and the second restarts the voter.
    pub(super) fn decide(&self, step: Option<Step>) -> Decision {
        let is_on_trial = (self.observed.voter_set.as_ref()).is_some_and(|set| set.trial.is_some());
        let trial_pins = self.trial_pins.clone();
        let pinned = || trial_pins.clone().unwrap_or_else(|| self.pins.clone());
        // A voter that lags far behind is unready too.
        let is_lagging =
            matches!(step, Some(Step::Restart { server_id, .. }) if self.quorum.lags(server_id));
        let mut decision = Decision::default();
        match templates::voter_to_update(self.observed, step.as_ref()) {
            None => (decision.step, decision.pins) = (step, pinned()),
            Some(voter)
                if is_on_trial
                    && trial_pins.is_some()
                    && !is_lagging
                    && templates::is_starting(voter, self.now) =>
            {
                let why = format!("waiting for {} to start with its previous spec", voter.pod);
                (decision.withheld, decision.pins) = (Some(why), pinned());
            }
            Some(voter) => {
                decision.pins = self.pins.clone();
                decision.if_postponed = step.clone().zip(trial_pins);
                decision.is_restart_next = is_on_trial;
                decision.withheld =
                    is_on_trial.then(|| format!("{} is next to get the new spec", voter.pod));
                decision.step = step.filter(|_| !is_on_trial);
            }
        }
        decision
    }

    /// Returns `Progressing` if the decision or the spec determines it.
    pub(super) fn progressing(&self, decision: &Decision) -> Option<Condition> {
        if self.ensemble.suspend {
            let message = "spec.suspend is set, so the operator changes nothing";
            return Some(Finding::new(Reason::Suspended, message).condition(PROGRESSING, False));
        }
        let step = decision.step.as_ref();
        let step = step.map(|step| Finding::new(step.reason(), step.text()));
        let withheld = decision.withheld.as_ref();
        match step.or(withheld.map(|why| Finding::new(Reason::RollingOut, why))) {
            Some(next) => Some(next.condition(PROGRESSING, True)),
            None => Some(self.spec_refusal.clone()?.condition(PROGRESSING, False)),
        }
    }

    /// Returns `Degraded` for the most urgent `problem`.
    pub(super) fn degraded(&self, problem: Option<Finding>) -> Condition {
        let healthy = || Finding::new(Reason::AsExpected, "nothing is wrong");
        match problem {
            Some(problem) => problem.condition(DEGRADED, True),
            None => (self.notice.clone().unwrap_or_else(healthy)).condition(DEGRADED, False),
        }
    }

    /// Returns `DisruptionSafe`, given whether the quorum can spare a voter.
    pub(super) fn disruption_safe(
        &self,
        spare: Result<Finding, Finding>,
        pins: &Pins,
    ) -> Condition {
        let obstacle = (self.restart_obstacle.clone())
            .or_else(|| templates::exposed_failure(self.observed, pins))
            .or_else(|| templates::exposed_trial(self.ensemble, self.observed, pins));
        let verdict = spare.and_then(|safe| obstacle.map_or(Ok(safe), Err));
        Condition::of(DISRUPTION_SAFE, verdict)
    }

    /// Returns the reason why no voter may stop once the decision's restart has begun.
    pub(super) fn restart_risk(&self, decision: &Decision) -> Option<Finding> {
        let Some(Step::Restart { server_id, pod, .. }) = &decision.step else {
            return None;
        };
        let quorum = self.quorum;
        if quorum.pod_votes(*server_id)
            && quorum.synced_besides(*server_id) <= quorum.members().quorum()
        {
            let message = format!("no voter may stop until {pod} follows the leader again");
            return Some(Finding::new(Reason::NoVoterMayLeave, message));
        }
        (decision.if_postponed.is_some()).then(|| templates::untried(pod))
    }
}

/// Whether a restart must wait. A server that is down can always be restarted. Other restarts that are not routine
/// updates wait only while the settings are rejected, because the server would not start again.
pub(super) fn is_held(reason: RestartReason, settings: &SettingsState, has_hold: bool) -> bool {
    if reason.is_routine() {
        return has_hold;
    }
    let is_down = matches!(
        reason,
        RestartReason::OutdatedAndAbsent | RestartReason::FallingBack
    );
    !is_down && settings.are_refused()
}

/// Describes a part of the spec that is harmless but has no effect.
fn notice(
    ensemble: &ValidatedEnsemble,
    observed: &Observed,
    unknown: &[UnknownKey],
) -> Option<Finding> {
    if unknown.is_empty() {
        return volumes::oversize(ensemble, observed)
            .or_else(|| classes::retained(ensemble, observed))
            .or_else(|| match peer_tls::pending(ensemble, observed)? {
                Pending::Elsewhere(message) => Some(Finding::new(Reason::PeerTlsWaiting, message)),
                Pending::Converging(_) => None,
            });
    }
    let keys = join_truncated(unknown.iter().map(ToString::to_string).collect());
    let message = format!("spec.config: {keys}");
    Some(Finding::new(Reason::UnknownSettings, message))
}

#[cfg(test)]
mod tests;
