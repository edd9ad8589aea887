//! Detects a learner that gets segments of the log (`segments.rs`) too slowly to catch up with the writes.

use crate::time::Mono;

/// A learner must get more than the leader logs meanwhile, by at least this fraction. That bounds its total time.
const GAIN_DIVISOR: u64 = 8;

/// Compares the bytes that a learner gets with those that the leader logs, in consecutive windows of time.
#[derive(Debug, Default)]
pub(crate) struct CatchUp {
    /// The start of the current window, and the bytes that the leader had logged by then.
    window: Option<(Mono, u64)>,
    sent_bytes: u64,
}

impl CatchUp {
    /// Counts a segment of `bytes`. `logged` is the leader's running total. Returns false if a window of `window_ms` has
    /// ended in which the learner has gained too little.
    pub(super) fn record(&mut self, bytes: u64, logged: u64, window_ms: u64, now: Mono) -> bool {
        let (start, logged_before) = *self.window.get_or_insert((now, logged));
        self.sent_bytes += bytes;
        if now < start.plus(window_ms) {
            return true;
        }
        self.window = Some((now, logged));
        let written = logged - logged_before;
        std::mem::take(&mut self.sent_bytes) > written + written / GAIN_DIVISOR
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn learner_must_outpace_the_writes_in_each_window() {
        let mut catch_up = CatchUp::default();
        let mut record = |bytes, logged, ms| catch_up.record(bytes, logged, 10, Mono::from_ms(ms));
        assert!(record(100, 5_000, 0));
        assert!(record(100, 5_800, 9), "a burst within a window");
        assert!(record(701, 5_800, 10));
        assert!(!record(900, 6_600, 20));
    }
}
