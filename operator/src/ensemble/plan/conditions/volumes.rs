//! Reports the progress of a volume expansion in the conditions.

use quorate_crd::condition_type;

use super::{ConditionInputs, counted, wait_message};
use crate::ensemble::condition::{Condition, ConditionStatus};
use crate::ensemble::plan::VolumeExpansion;

impl ConditionInputs<'_> {
    /// Returns the condition of type `kind` as determined by a volume expansion; `None` if the volumes do not affect
    /// it.
    pub(super) fn volumes(&self, kind: &'static str) -> Option<Condition> {
        let size = match (&self.ensemble.storage.size, &self.ensemble.log_storage) {
            (data, None) => data.to_string(),
            (data, Some(log)) => format!("{data} for data and {} for the log", log.size),
        };
        match self.growth {
            VolumeExpansion::Done => None,
            VolumeExpansion::Refused(why) => {
                let status = ConditionStatus::from(kind == condition_type::DEGRADED);
                Some(Condition::new(kind, status, "VolumesCannotGrow", why))
            }
            VolumeExpansion::InProgress { .. } if kind == condition_type::DEGRADED => None,
            VolumeExpansion::InProgress { left, wait } => {
                let status = ConditionStatus::from(kind == condition_type::PROGRESSING);
                let wait = wait_message(wait.as_ref());
                let message = match left {
                    0 => format!("all volumes have {size}, and the StatefulSet is next; {wait}"),
                    left => format!("{} to grow to {size}; {wait}", counted(*left, "volume")),
                };
                Some(Condition::new(kind, status, "GrowingVolumes", message))
            }
        }
    }
}
