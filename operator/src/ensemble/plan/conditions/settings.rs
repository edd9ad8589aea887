//! Reports pending and rejected runtime settings in the conditions.

use quorate_crd::condition_type;

use super::{ConditionInputs, join_truncated};
use crate::ensemble::condition::{Condition, ConditionStatus};
use crate::ensemble::plan::settings::{APPLY_DEADLINE_S, SettingsState};

impl ConditionInputs<'_> {
    /// Returns the condition of type `kind` as determined by pending or rejected settings; `None` if the settings do
    /// not affect it.
    pub(super) fn settings(&self, kind: &'static str) -> Option<Condition> {
        let status = |true_for: &str| ConditionStatus::from(kind == true_for);
        match self.settings {
            SettingsState::Applied => None,
            SettingsState::Refused(who) => {
                let message = format!(
                    "{}; the previous settings stay in force, and running servers are not restarted; correct \
                     spec.config or the file in this message",
                    join_truncated(who.clone())
                );
                let status = status(condition_type::DEGRADED);
                Some(Condition::new(kind, status, "SettingsRefused", message))
            }
            SettingsState::Pending { pods, late: false } => {
                let message = format!("waiting for {} to apply its settings", list(pods));
                let status = status(condition_type::PROGRESSING);
                let holds = kind != condition_type::DEGRADED;
                holds.then(|| Condition::new(kind, status, "ChangingSettings", message))
            }
            SettingsState::Pending { pods, late: true } => {
                let message = format!(
                    "{} has not applied its settings within {} min; check the kubelet of its node, or restart \
                     the pod",
                    list(pods),
                    APPLY_DEADLINE_S / 60
                );
                let status = status(condition_type::DEGRADED);
                Some(Condition::new(kind, status, "SettingsNotTaken", message))
            }
        }
    }
}

/// Joins pod names with commas, truncating a long list.
fn list(pods: &[String]) -> String {
    join_truncated(pods.to_vec()).replace("; ", ", ")
}
