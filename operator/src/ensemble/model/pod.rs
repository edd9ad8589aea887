//! The lifecycle of a simulated pod, as the kubelet sees it.

/// The state of a simulated pod. Times are in Unix seconds.
#[derive(Clone, Debug)]
pub(in crate::ensemble) struct PodState {
    pub(in crate::ensemble) created: i64,
    pub(in crate::ensemble) running: bool,
    pub(in crate::ensemble) ready_since: Option<i64>,
    pub(in crate::ensemble) unready_since: i64,
    /// The time at which a terminating pod disappears.
    pub(in crate::ensemble) ends_at: Option<i64>,
}

impl PodState {
    /// Returns the state of a pod that is created at `now`.
    pub(in crate::ensemble) fn new(now: i64) -> Self {
        Self {
            created: now,
            running: false,
            ready_since: None,
            unready_since: now,
            ends_at: None,
        }
    }

    /// Simulates the readiness probe. The pod becomes unready as soon as its server stops serving. It becomes ready
    /// only if `is_prompt` is set too, which lets tests delay readiness.
    pub(in crate::ensemble) fn probe(&mut self, serves: bool, now: i64, is_prompt: bool) {
        match self.ready_since {
            None if serves && is_prompt => self.ready_since = Some(now),
            Some(_) if !serves => {
                self.ready_since = None;
                self.unready_since = now;
            }
            _ => {}
        }
    }
}
