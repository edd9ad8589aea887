//! A pending change between follower and observer; `peer/role_change.rs` carries it out.

use crate::time::{Mono, Now};

/// Ticks for which the old role is kept at most.
const TICKS_MAX: u64 = 2;

/// The end of the old role.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RoleChange {
    until: Mono,
    /// Whether clients are held by now.
    pub(crate) holds: bool,
}

impl RoleChange {
    /// Begins; the new role comes after two ticks at the latest.
    pub(crate) fn begin(now: Now, tick_ms: u64) -> Self {
        Self {
            until: now.mono.plus(TICKS_MAX * tick_ms),
            holds: false,
        }
    }

    /// When the old role ends at the latest.
    pub(crate) fn until(self) -> Mono {
        self.until
    }
}
