//! The evidence on which a server gives up a silent leader, and keeps its clients while it has none.

use super::Local;
use crate::time::Mono;

/// The time for which a server keeps its clients without any sign of a leader change, in ms.
pub(crate) const ISOLATION_MS: u64 = 1_000;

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
        self.awake.back_off();
    }
}
