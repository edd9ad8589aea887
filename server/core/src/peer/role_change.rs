//! A config gave this server another role under the same leader: it turns to it when the writes of
//! its clients that are under way have their answers.
//!
//! The leader may still have to do what it was asked over the old connection after the new one was
//! synchronized: what came of such a write could not be answered, and its client would lose its
//! connection for a change of the members that it need not notice.

use super::{Peer, Role};
use crate::io::Outputs;
use crate::time::Now;

impl Peer {
    /// Holds what clients ask from here on, and ends the old role when nothing is under way.
    pub(super) fn turn(&mut self, now: Now, out: &mut Outputs) {
        let Some(mut role_change) = self.local.role_change else {
            return;
        };
        if !matches!(self.role, Role::Learner(_)) {
            self.local.role_change = None;
            return;
        }
        if !role_change.holds {
            role_change.holds = true;
            self.local.role_change = Some(role_change);
            self.suspend_clients(now, out);
        }
        if role_change.until() <= now.mono || !self.local.clients.waits_for_writes() {
            self.end_role("the members changed", true, now, out);
        }
    }
}
