//! The evidence on which a server gives up a silent leader, and keeps its clients while it has none.

use super::Local;
use crate::time::Mono;

/// The time for which a server keeps its clients without any sign of a leader change, in ms.
pub(crate) const ISOLATION_MS: u64 = 1_000;

/// The time beyond a session's timeout until a new leader has expired it: the election, and the rounding up to a tick.
const EXPIRY_MARGIN_TICKS: u64 = 3;

impl Local {
    /// Whether this server and the voters that have looked for a leader since `at` are a quorum.
    pub(crate) fn is_quorum_looking_since(&self, at: Mono) -> bool {
        self.ensemble
            .is_quorum_of(|sid| sid == self.cfg.sid || self.election.has_looked_since(sid, at))
    }

    /// Records that the role ends because of missing heartbeats. The clients may wait for the rest of `syncLimit`, as
    /// they would on an Apache server.
    pub(crate) fn record_early_timeout(&mut self) {
        let sync_ms = self.ticks(self.cfg.sync_limit);
        let rest_ms = sync_ms.saturating_sub(self.awake.timeout_ms());
        self.resuming.isolation_check_at = Some(self.awake.now().plus(rest_ms.max(ISOLATION_MS)));
        // Each leader restarts all session timeouts, so early elections that recur sooner would keep a dead client's locks.
        let longest_ms = self.db.sessions().map(|(_, timeout_ms)| timeout_ms).max();
        let expiry_ms = |ms: i32| u64::from(ms.unsigned_abs()) + self.ticks(EXPIRY_MARGIN_TICKS);
        self.awake.back_off(longest_ms.map_or(0, expiry_ms));
    }
}
