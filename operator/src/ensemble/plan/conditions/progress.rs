//! Computes the `Progressing` condition and `status.operation`.

use quorate_crd::condition_type::PROGRESSING;
use quorate_crd::{Operation, Reason, operation_type};

use super::{ConditionInputs, Difference, counted, wait_message};
use crate::ensemble::condition::{Condition, Finding};
use crate::ensemble::plan::stop::Stop;
use crate::ensemble::plan::{
    BootstrapState, PROGRESS_DEADLINE_S, Rollout, Scaling, SettingsState, VolumeExpansion, Wait,
};

impl ConditionInputs<'_> {
    pub(super) fn progressing(&self) -> Condition {
        let decided = self.safeguards.progressing(self.decision);
        decided.unwrap_or_else(|| Condition::of(PROGRESSING, self.awaited()))
    }

    /// Returns `Ok` with the pending work, or `Err` if the ensemble has converged or cannot make progress.
    fn awaited(&self) -> Result<Finding, Finding> {
        let site = self.site.filter(|_| self.quorum.leader().is_none());
        let halt = (site.and_then(|site| site.standstill.clone()))
            .or_else(|| self.data_lost())
            .or_else(|| self.past_deadline());
        if let Some(halt) = halt {
            return Err(halt);
        }
        let pending = (self.withheld_step())
            .or_else(|| self.voters_progressing())
            .or_else(|| self.waiting_bootstrap())
            .or_else(|| self.servers_awaited());
        match pending
            .map(Difference::Converging)
            .or_else(|| self.differences().next())
        {
            Some(Difference::Converging(finding)) => Ok(finding),
            Some(Difference::Stuck(finding)) => Err(finding),
            None => Err(Finding::new(Reason::Converged, "nothing to do")),
        }
    }

    fn past_deadline(&self) -> Option<Finding> {
        let message = format!(
            "{} has not been ready for more than {} min, so the operator restarts nothing else; {}",
            self.stalled()?.pod,
            PROGRESS_DEADLINE_S / 60,
            self.advice()
        );
        Some(Finding::new(Reason::DeadlineExceeded, message))
    }

    /// Describes the voters that are being created, updated, added, replaced or removed.
    fn voters_progressing(&self) -> Option<Finding> {
        let (reason, number, change, wait) = match (self.rollout, self.scaling) {
            (Rollout::ObjectsPending, _) if self.observed.is_new() => {
                let voters = counted(self.ensemble.formation.voters.into(), "voter");
                return Some(Finding::new(Reason::Creating, format!("creating {voters}")));
            }
            (Rollout::ObjectsPending, _) => {
                let message = "writing the new spec to the StatefulSet and other objects";
                return Some(Finding::new(Reason::UpdatingObjects, message));
            }
            (Rollout::Outdated { ids, wait }, scaling) if !self.scales_first() => {
                let mut found = self.waiting_rollout(&counted(ids.len(), "voter"), wait.as_ref());
                if let Scaling::Up { missing, .. } = scaling {
                    found.message += &format!("; then {} to add", counted(*missing, "voter"));
                }
                return Some(found);
            }
            (_, Scaling::Done) => return None,
            (_, Scaling::Up { missing, wait }) => (Reason::ScalingUp, missing, "add", wait),
            (_, Scaling::Down { to_prune, wait }) => {
                (Reason::ScalingDown, to_prune, "remove", wait)
            }
            (_, Scaling::Replacing { number, wait }) => {
                (Reason::ReplacingVoter, number, "be replaced", wait)
            }
        };
        let (voters, wait) = (counted(*number, "voter"), wait_message(wait.as_ref()));
        Some(Finding::new(
            reason,
            format!("{voters} to {change}; {wait}"),
        ))
    }

    /// Whether the voters are being scaled while their rollout waits for its window.
    fn scales_first(&self) -> bool {
        *self.scaling != Scaling::Done && self.safeguards.is_waiting_for_window(self.rollout)
    }

    /// Describes a rollout that waits. A hold on restarts takes precedence over the rollout's own `wait`.
    fn waiting_rollout(&self, servers: &str, wait: Option<&Wait>) -> Finding {
        let may_force = self.quorum.leader().is_none()
            && self.observed.terminating_claims.is_empty()
            && matches!(wait, Some(Wait::NewSpecRuns(_)));
        let mut why = wait_message(wait);
        if may_force {
            why += "; if it fails for a reason of its own, delete the crashing pods to give them the new spec";
        }
        let hold = self.safeguards.hold.clone();
        let Finding { reason, message } = hold.unwrap_or(Finding::new(Reason::RollingOut, why));
        Finding::new(reason, format!("{servers} to restart; {message}"))
    }

    /// Describes the voters, the leader or the observers that the operator waits for.
    fn servers_awaited(&self) -> Option<Finding> {
        let observers = self.observers;
        Some(if self.serving_count() < self.members().count() {
            Finding::new(Reason::WaitingForVoters, self.unhealthy_message())
        } else if self.quorum.leader().is_none() {
            Finding::new(Reason::WaitingForLeader, Wait::Leader)
        } else if observers.outdated > 0 && !observers.objects_pending {
            let outdated = counted(observers.outdated, "observer");
            self.waiting_rollout(&outdated, observers.wait.as_ref())
        } else if observers.serving < observers.wanted && !observers.objects_pending {
            Finding::new(Reason::WaitingForObservers, self.unhealthy_message())
        } else {
            self.unconverged_observers()?
        })
    }

    /// Whether servers have yet to apply changed runtime settings, which the ConfigMap and all pod templates have.
    pub(in crate::ensemble::plan) fn changes_settings(&self) -> bool {
        matches!(self.safeguards.settings, SettingsState::Pending { .. })
            && self.safeguards.spec_refusal.is_none()
            && *self.rollout == Rollout::Done
            && !self.observers.objects_pending
    }

    /// Returns the operation in progress. `started_at` is left empty, and is filled in when the status is built.
    pub(in crate::ensemble::plan) fn operation(&self) -> Option<Operation> {
        let kind = match (self.forming, self.rollout, self.scaling) {
            _ if *self.stop == Stop::Stopped => operation_type::STOPPED,
            (BootstrapState::Waiting(_) | BootstrapState::InProgress, _, _) => {
                operation_type::FORMING
            }
            _ if *self.stop == Stop::Starting => operation_type::STARTING,
            (_, Rollout::Outdated { .. }, _) if !self.scales_first() => {
                operation_type::ROLLING_UPDATE
            }
            _ if self.observers.outdated > 0 && !self.scales_first() => {
                operation_type::ROLLING_UPDATE
            }
            (_, _, Scaling::Up { .. }) => operation_type::SCALING_UP,
            (_, _, Scaling::Replacing { .. }) => operation_type::REPLACING,
            (_, _, Scaling::Down { .. }) => operation_type::SCALING_DOWN,
            _ if self.changes_settings() => operation_type::CHANGING_SETTINGS,
            _ if matches!(self.class_change, Some(Difference::Converging(_))) => {
                operation_type::REPLACING_VOLUMES
            }
            _ if matches!(self.growth, VolumeExpansion::InProgress { .. }) => {
                operation_type::GROWING_VOLUMES
            }
            (_, _, Scaling::Done) => return None,
        };
        Some(Operation {
            kind: kind.to_owned(),
            step: self
                .stopped()
                .map_or_else(|| self.progressing().message, |stop| stop.message),
            started_at: None,
        })
    }
}
