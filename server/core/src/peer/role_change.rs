//! Switches a server between follower and observer after a reconfiguration that keeps the leader. The switch waits
//! until the in-flight writes of the server's clients have been answered.
//!
//! Otherwise the leader could execute a write from the old quorum connection after the new one was synchronized. The
//! server could not answer that write, and its client would be disconnected by a reconfiguration that it need not
//! notice.

use super::{Peer, Role};
use crate::io::Outputs;
use crate::time::Now;

impl Peer {
    /// Advances a pending role change: suspends the clients, and ends the old role once no write is in flight or the
    /// deadline has passed.
    pub(super) fn advance_role_change(&mut self, now: Now, out: &mut Outputs) {
        let Some(mut role_change) = self.local.role_change else {
            return;
        };
        if !matches!(self.role, Role::Learner(_)) {
            self.local.role_change = None;
            return;
        }
        if !role_change.clients_suspended {
            role_change.clients_suspended = true;
            self.local.role_change = Some(role_change);
            self.suspend_clients(now, out);
        }
        if role_change.until() <= now.mono || !self.local.clients.waits_for_writes() {
            self.end_role("the members changed", true, now, out);
        }
    }
}
