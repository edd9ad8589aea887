//! Describes the differences from the spec that remain once the servers and members match it.

use quorate_crd::Reason;

use super::{ConditionInputs, counted, join_truncated, wait_message};
use crate::ensemble::condition::{Difference, Finding};
use crate::ensemble::plan::VolumeExpansion;
use crate::ensemble::plan::peer_tls::{Pending, pending};
use crate::ensemble::plan::settings::{APPLY_DEADLINE_S, SettingsState};
use crate::ensemble::plan::startup::refused_settings;

impl ConditionInputs<'_> {
    /// Lists the differences in the order in which they are reported.
    pub(super) fn differences(&self) -> impl Iterator<Item = Difference> {
        let class = self.class_change.cloned();
        let all = [self.site_change(), self.peer_tls(), self.settings(), class];
        all.into_iter().chain([self.growth()]).flatten()
    }

    fn site_change(&self) -> Option<Difference> {
        let site = self.site?;
        let pending = site.pending.as_ref();
        let pending = pending.map(|why| Finding::new(Reason::ChangingMembers, why));
        (site.fault.clone().map(Difference::Stuck)).or(pending.map(Difference::Converging))
    }

    fn peer_tls(&self) -> Option<Difference> {
        let Pending::Converging(message) = pending(self.ensemble, self.observed)? else {
            return None;
        };
        let finding = Finding::new(Reason::EnablingPeerTls, message);
        Some(Difference::Converging(finding))
    }

    fn settings(&self) -> Option<Difference> {
        let list = |pods: &[String]| join_truncated(pods.to_vec()).replace("; ", ", ");
        Some(match &self.safeguards.settings {
            SettingsState::Applied => return None,
            SettingsState::Refused(who) => Difference::Stuck(refused_settings(who.clone())),
            SettingsState::Pending { pods, late: false } => {
                let message = format!("waiting for {} to apply its settings", list(pods));
                Difference::Converging(Finding::new(Reason::ChangingSettings, message))
            }
            SettingsState::Pending { pods, late: true } => {
                let message = format!(
                    "{} has not applied its settings within {} min; check the kubelet of its node, or restart \
                     the pod",
                    list(pods),
                    APPLY_DEADLINE_S / 60
                );
                Difference::Stuck(Finding::new(Reason::SettingsNotTaken, message))
            }
        })
    }

    fn growth(&self) -> Option<Difference> {
        let size = match (&self.ensemble.storage.size, &self.ensemble.log_storage) {
            (data, None) => data.to_string(),
            (data, Some(log)) => format!("{data} for data and {} for the log", log.size),
        };
        Some(match self.growth {
            VolumeExpansion::Done => return None,
            VolumeExpansion::Refused(why) => {
                Difference::Stuck(Finding::new(Reason::VolumesCannotGrow, why))
            }
            VolumeExpansion::InProgress { left, wait } => {
                let wait = wait_message(wait.as_ref());
                let message = match left {
                    0 => format!("all volumes have {size}, and the StatefulSet is next; {wait}"),
                    left => format!("{} to grow to {size}; {wait}", counted(*left, "volume")),
                };
                Difference::Converging(Finding::new(Reason::GrowingVolumes, message))
            }
        })
    }
}
