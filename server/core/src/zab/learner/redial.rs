//! Redials a leader whose connection closed before its first packet.
//!
//! A follower may finish the election before the winner has opened its quorum port. The shell retries a refused
//! connection, but a TCP proxy accepts the connection and then closes it. A follower that returned to the election at
//! that point would leave the winner without a quorum until `initLimit`.

use super::{Learner, Stage};
use crate::io::{Output, Outputs};
use crate::local::Local;
use crate::time::Now;

/// Pauses before each new attempt to dial the leader. Their sum matches the time for which the IO shell retries a
/// refused connection.
const PAUSES_MS: [u64; 7] = [10, 20, 40, 80, 160, 320, 320];

/// Timeout of one repeated attempt to dial the leader. The earlier attempt was accepted and a proxy accepts at once, so
/// a port that now refuses connections means that the leader is gone.
const TIMEOUT_MS: u64 = 200;

impl Learner {
    /// Schedules another attempt to dial the leader, if the link closed before the leader's first packet. Returns false
    /// if this server must stop following or observing instead.
    pub(crate) fn schedule_redial(&mut self, now: Now) -> bool {
        let unanswered = matches!(self.stage, Stage::LeaderInfo) && self.last_contact_at.is_none();
        match PAUSES_MS.get(self.redials) {
            Some(&pause_ms) if unanswered && !self.via_master => {
                self.redials += 1;
                self.redial_at = Some(now.mono.plus(pause_ms));
                self.stage = Stage::Connecting;
                true
            }
            _ => false,
        }
    }

    /// Dials the leader again on a new link, once the scheduled retry time has come.
    pub(super) fn redial_if_due(&mut self, local: &mut Local, now: Now, out: &mut Outputs) {
        if self.redial_at.take_if(|at| *at <= now.mono).is_some() {
            self.link = local.new_link();
            out.push(Output::DialLeader {
                link: self.link,
                leader: self.leader,
                via_master: false,
                timeout_ms: TIMEOUT_MS,
            });
        }
    }
}
