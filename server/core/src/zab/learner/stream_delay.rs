//! Estimates how long the leader's packets wait before this learner handles them. No guarantee depends on it.
//!
//! Heartbeats queue behind transactions and carry the sender's monotonic time, so the delay is the growth of the
//! difference between the two clocks since its minimum. Clock drift has the same effect. The estimate is therefore
//! limited to the age of the last transaction by the wall clocks, and is too high only if both kinds of clock are off.

use crate::time::{Mono, Now};

/// The delay of one replication stream.
#[derive(Debug, Default)]
pub(super) struct StreamDelay {
    /// The local time at which the last heartbeat would have arrived with the smallest delay seen, and its stamp.
    last_heartbeat: Option<(Mono, u64)>,
    /// The age of the last transaction when it was applied.
    txn_age_ms: u64,
}

impl StreamDelay {
    pub(super) fn record_heartbeat(&mut self, stamp: u64, now: Mono) {
        let (due, last) = self.last_heartbeat.unwrap_or((now, stamp));
        let elapsed_ms = now.as_ms().saturating_sub(due.as_ms());
        let advance_ms = stamp.saturating_sub(last).min(elapsed_ms);
        self.last_heartbeat = Some((due.plus(advance_ms), stamp.max(last)));
    }

    /// Records that a transaction that the leader proposed at the wall time `time_ms` was applied.
    pub(super) fn record_txn(&mut self, time_ms: i64, now: Now) {
        self.txn_age_ms = u64::try_from(now.wall_ms.saturating_sub(time_ms)).unwrap_or(0);
    }

    /// The current delay in ms; 0 without heartbeats.
    pub(super) fn ms(&self, now: Mono) -> u64 {
        let due = self.last_heartbeat.map_or(now, |(due, _)| due);
        now.as_ms().saturating_sub(due.as_ms()).min(self.txn_age_ms)
    }
}
