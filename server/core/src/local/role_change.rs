//! A pending change between follower and observer; `peer/role_change.rs` carries it out.

use crate::time::{Mono, Now};

/// Maximum number of ticks for which the old role continues after a reconfiguration changed it.
const TICKS_MAX: u64 = 2;

/// A pending switch between follower and observer, with the deadline for ending the old role.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RoleChange {
    until: Mono,
    /// Whether the client connections have already been suspended for this role change.
    pub(crate) clients_suspended: bool,
}

impl RoleChange {
    /// Starts a role change whose deadline is two ticks from `now`.
    pub(crate) fn begin(now: Now, tick_ms: u64) -> Self {
        Self {
            until: now.mono.plus(TICKS_MAX * tick_ms),
            clients_suspended: false,
        }
    }

    /// The deadline for ending the old role.
    pub(crate) fn until(self) -> Mono {
        self.until
    }
}
