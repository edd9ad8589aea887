//! Failover: limits the time without a leader during drills, in which only one fault happens at a time.
//!
//! The limits follow docs/internals/safety.md: a failed server is detected within `quorate.heartbeat.timeoutMs`, a shorter
//! pause causes no failover, and a planned restart costs only the messages that establish a new epoch. Runs with
//! concurrent faults have no such limits.

use super::{CheckResult, ensure};
use crate::queue::Us;

const NAME: &str = "failover";

/// The leadership behavior that the current drill expects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum FailoverExpectation {
    /// Leader changes and outages of any length are allowed.
    #[default]
    Anything,
    /// The leader must not change, and no server may leave its role.
    Steady,
    /// A leader must be serving again within this many microseconds of the leader's loss.
    Within(Us),
}

/// Tracks the current leader and the time at which it was lost.
#[derive(Debug, Default)]
pub(crate) struct Failover {
    expected: FailoverExpectation,
    leader: Option<u8>,
    lost_at: Option<Us>,
}

impl Failover {
    /// Sets the expectation that applies from now on, and discards any outage being timed.
    pub(crate) fn expect(&mut self, expected: FailoverExpectation) {
        self.expected = expected;
        self.lost_at = None;
    }

    /// Records that server `sid` starts to serve as leader, and checks the change against the expectation.
    pub(crate) fn on_leading(&mut self, sid: u8, now: Us) -> CheckResult {
        self.check(now)?;
        self.lost_at = None;
        let before = self.leader.replace(sid);
        ensure(self.expected != FailoverExpectation::Steady, NAME, || {
            format!("server {sid} leads in place of {before:?}, which was not lost")
        })
    }

    /// Starts timing an outage if `sid` is the leader. Called when a server fails or is asked to transfer its
    /// leadership.
    pub(crate) fn on_server_lost(&mut self, sid: u8, now: Us) {
        if self.leader == Some(sid) {
            self.lost_at.get_or_insert(now);
        }
    }

    /// Records that server `sid` left its role, which is a violation if the leadership must stay stable.
    pub(crate) fn on_role_lost(&mut self, sid: u8, why: &str, now: Us) -> CheckResult {
        self.on_server_lost(sid, now);
        ensure(self.expected != FailoverExpectation::Steady, NAME, || {
            format!("server {sid} gives up though nobody was lost: {why}")
        })
    }

    /// Checks that the current outage has not exceeded its limit.
    pub(crate) fn check(&self, now: Us) -> CheckResult {
        let (FailoverExpectation::Within(max), Some(lost_at)) = (self.expected, self.lost_at)
        else {
            return Ok(());
        };
        ensure(now <= lost_at + max, NAME, || {
            format!(
                "no leader for {} ms after {:?}, where {} are enough",
                (now - lost_at) / 1_000,
                self.leader,
                max / 1_000
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_a_failover_that_exceeds_its_deadline() {
        let mut failover = Failover::default();
        failover.on_leading(1, 0).unwrap();
        failover.expect(FailoverExpectation::Within(100));
        failover.on_server_lost(2, 10);
        assert!(failover.check(1_000).is_ok(), "2 did not lead");
        failover.on_server_lost(1, 1_000);
        failover.on_server_lost(1, 1_050);
        assert!(failover.check(1_100).is_ok());
        assert!(failover.check(1_101).is_err());
        assert!(failover.on_leading(2, 1_101).is_err());
        failover.expect(FailoverExpectation::Anything);
        assert!(failover.on_leading(2, 9_000).is_ok());
    }

    #[test]
    fn detects_a_role_change_while_the_ensemble_should_be_steady() {
        let mut failover = Failover::default();
        failover.on_leading(1, 0).unwrap();
        failover.expect(FailoverExpectation::Steady);
        assert!(failover.check(9_000).is_ok());
        assert!(failover.on_role_lost(2, "silence", 9_000).is_err());
        assert!(failover.on_leading(2, 9_000).is_err());
    }
}
