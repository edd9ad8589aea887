//! Computes the `Progressing` condition and `status.operation`.

use quorate_crd::{Operation, condition_type, operation_type};

use super::{ConditionInputs, DATA_LOST, counted, forming_reason, wait_message};
use crate::ensemble::condition::{Condition, ConditionStatus};
use crate::ensemble::plan::{
    BootstrapState, PROGRESS_DEADLINE_S, Rollout, Scaling, SettingsState, Step, VolumeExpansion,
    Wait,
};

impl ConditionInputs<'_> {
    pub(super) fn progressing(&self, step: Option<&Step>) -> Condition {
        let condition = |status, reason, message: String| {
            Condition::new(condition_type::PROGRESSING, status, reason, message)
        };
        if self.ensemble.suspend {
            let message = "spec.suspend is set, so the operator changes nothing".to_owned();
            return condition(ConditionStatus::False, "Suspended", message);
        }
        if let Some(step) = step {
            return condition(ConditionStatus::True, step.reason(), step.text());
        }
        if let Some(standstill) = self.standstill(condition_type::PROGRESSING) {
            return standstill;
        }
        if let Some(lost) = self.data_lost() {
            return condition(ConditionStatus::False, DATA_LOST, lost);
        }
        if let Some(pod) = self.stalled() {
            let message = format!(
                "{} has not been ready for more than {} min; {}; the operator restarts nothing else until you \
                 correct or revert the spec",
                pod.pod,
                PROGRESS_DEADLINE_S / 60,
                self.unhealthy_message()
            );
            return condition(ConditionStatus::False, "DeadlineExceeded", message);
        }
        if let Some(why) = self.withheld_step() {
            return condition(ConditionStatus::True, "WaitingForSites", why);
        }
        let moves = self.pods_progressing(&condition);
        if let Some(progressing) = moves.or_else(|| self.members_progressing(&condition)) {
            return progressing;
        }
        if let BootstrapState::Waiting(why) = self.forming {
            return condition(
                ConditionStatus::True,
                forming_reason(why),
                self.with_faults(&why.to_string()),
            );
        }
        if self.serving_count() < self.voter_count() {
            return condition(
                ConditionStatus::True,
                "WaitingForVoters",
                self.unhealthy_message(),
            );
        }
        if self.quorum.leader.is_none() {
            let message = Wait::Leader.to_string();
            return condition(ConditionStatus::True, "WaitingForLeader", message);
        }
        let moves = self.observers_progressing(&condition);
        let moves = moves
            .or_else(|| self.site_change(condition_type::PROGRESSING))
            .or_else(|| self.peer_tls(condition_type::PROGRESSING))
            .or_else(|| self.settings(condition_type::PROGRESSING))
            .or_else(|| self.volumes(condition_type::PROGRESSING));
        if let Some(progressing) = moves {
            return progressing;
        }
        condition(
            ConditionStatus::False,
            "Converged",
            "nothing to do".to_owned(),
        )
    }

    /// Returns the `Progressing` condition while the voter pods are being created or updated.
    fn pods_progressing(
        &self,
        condition: &impl Fn(ConditionStatus, &'static str, String) -> Condition,
    ) -> Option<Condition> {
        match self.rollout {
            Rollout::ObjectsPending if self.observed.is_new() => {
                let voters = usize::from(self.ensemble.formation.voters);
                let message = format!("creating {}", counted(voters, "voter"));
                Some(condition(ConditionStatus::True, "Creating", message))
            }
            Rollout::ObjectsPending => {
                let message =
                    "writing the new spec to the StatefulSet and other objects".to_owned();
                Some(condition(ConditionStatus::True, "UpdatingObjects", message))
            }
            Rollout::Outdated { ids, wait } => {
                let (reason, wait) = self.rollout_wait_reason(wait.as_ref());
                let message = format!("{} to restart; {wait}", counted(ids.len(), "voter"));
                Some(condition(ConditionStatus::True, reason, message))
            }
            Rollout::Done => None,
        }
    }

    /// Returns the reason and the message of a waiting rollout. Paused updates, a closed update window or rejected
    /// settings take precedence over the rollout's own `wait`.
    fn rollout_wait_reason(&self, wait: Option<&Wait>) -> (&'static str, String) {
        match self.restart_hold {
            Some((reason, why)) => (*reason, why.clone()),
            None if self.quorum.leader.is_none()
                && self.observed.terminating_claims.is_empty()
                && matches!(wait, Some(Wait::NewSpecRuns(_))) =>
            {
                let remedy = "if it fails for a reason of its own, delete the crashing pods to give them the new spec";
                ("RollingOut", format!("{}; {remedy}", wait_message(wait)))
            }
            None => ("RollingOut", wait_message(wait)),
        }
    }

    /// Returns the `Progressing` condition while voters are being added, replaced or removed.
    fn members_progressing(
        &self,
        condition: &impl Fn(ConditionStatus, &'static str, String) -> Condition,
    ) -> Option<Condition> {
        match self.scaling {
            Scaling::Up { missing, wait } => {
                let wait = wait_message(wait.as_ref());
                let message = format!("{} to add; {wait}", counted(*missing, "voter"));
                Some(condition(ConditionStatus::True, "ScalingUp", message))
            }
            Scaling::Replacing { number, wait } => {
                let wait = wait_message(wait.as_ref());
                let message = format!("{} to be replaced; {wait}", counted(*number, "voter"));
                Some(condition(ConditionStatus::True, "ReplacingVoter", message))
            }
            Scaling::Down { to_prune, wait } => {
                let wait = wait_message(wait.as_ref());
                let message = format!("{} to remove; {wait}", counted(*to_prune, "voter"));
                Some(condition(ConditionStatus::True, "ScalingDown", message))
            }
            Scaling::Done => None,
        }
    }

    /// Returns the `Progressing` condition while the observers do not match the spec.
    fn observers_progressing(
        &self,
        condition: &impl Fn(ConditionStatus, &'static str, String) -> Condition,
    ) -> Option<Condition> {
        let observers = self.observers;
        if observers.objects_pending {
            let message = "writing the StatefulSets of observers".to_owned();
            return Some(condition(ConditionStatus::True, "UpdatingObjects", message));
        }
        if observers.outdated > 0 {
            let (reason, wait) = self.rollout_wait_reason(observers.wait.as_ref());
            let message = format!(
                "{} to restart; {wait}",
                counted(observers.outdated, "observer")
            );
            return Some(condition(ConditionStatus::True, reason, message));
        }
        if observers.serving < observers.wanted {
            let message = self.unhealthy_message();
            return Some(condition(
                ConditionStatus::True,
                "WaitingForObservers",
                message,
            ));
        }
        (observers.to_prune > 0).then(|| {
            let message = format!("{} to remove", counted(observers.to_prune, "observer"));
            condition(ConditionStatus::True, "ScalingDown", message)
        })
    }

    /// Whether servers have yet to apply changed runtime settings, and no update of the observers' StatefulSets is
    /// pending.
    fn changes_settings(&self) -> bool {
        let waits = matches!(self.settings, SettingsState::Pending { .. });
        waits && !self.observers.objects_pending
    }

    /// Returns the operation in progress. `started_at` is left empty, and is filled in when the status is built.
    pub(in crate::ensemble::plan) fn operation(&self, step: Option<&Step>) -> Option<Operation> {
        let condition = self.progressing(step);
        let kind = match (self.forming, self.rollout, self.scaling) {
            (BootstrapState::Waiting(_) | BootstrapState::InProgress, _, _) => {
                operation_type::FORMING
            }
            (_, Rollout::Outdated { .. }, _) => operation_type::ROLLING_UPDATE,
            _ if self.observers.outdated > 0 => operation_type::ROLLING_UPDATE,
            (_, _, Scaling::Up { .. }) => operation_type::SCALING_UP,
            (_, _, Scaling::Replacing { .. }) => operation_type::REPLACING,
            (_, _, Scaling::Down { .. }) => operation_type::SCALING_DOWN,
            (_, Rollout::Done, _) if self.changes_settings() => operation_type::CHANGING_SETTINGS,
            _ if matches!(self.growth, VolumeExpansion::InProgress { .. }) => {
                operation_type::GROWING_VOLUMES
            }
            (_, Rollout::ObjectsPending | Rollout::Done, Scaling::Done) => return None,
        };
        Some(Operation {
            kind: kind.to_owned(),
            step: condition.message,
            started_at: None,
        })
    }
}
