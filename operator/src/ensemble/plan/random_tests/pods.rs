//! Simulated pods for the planner's random tests.

use crate::ensemble::model::pod::PodState;

/// A simulated pod, whose template is only a number.
#[derive(Clone, Debug)]
pub(super) struct Pod {
    pub(super) uid: u64,
    pub(super) template: u32,
    pub(super) state: PodState,
}

impl Pod {
    pub(super) fn new(uid: u64, template: u32, now: i64) -> Self {
        let state = PodState::new(now);
        Self {
            uid,
            template,
            state,
        }
    }
}
