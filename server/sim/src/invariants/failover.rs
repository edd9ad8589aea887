//! Failover: how long an ensemble is without a leader, where only one thing happens at a time.
//!
//! docs/ARCHITECTURE.md: the loss of a server is noticed within `quorate.heartbeat.timeoutMs`, who stands still for
//! less is not lost, and a planned restart costs no more than the messages of a new epoch take. In runs with many
//! faults at once nothing of this can be said.

use super::{CheckResult, ensure};
use crate::queue::Us;

const NAME: &str = "failover";

/// What may become of the leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Expected {
    /// Anything.
    #[default]
    Anything,
    /// It leads on, and nobody leaves it.
    Steady,
    /// There is one again within this time, us.
    Within(Us),
}

/// Who leads, and since when nobody does.
#[derive(Debug, Default)]
pub(crate) struct Failover {
    expected: Expected,
    leader: Option<u8>,
    lost_at: Option<Us>,
}

impl Failover {
    /// From here on.
    pub(crate) fn expect(&mut self, expected: Expected) {
        self.expected = expected;
        self.lost_at = None;
    }

    /// A server begins to serve as leader.
    pub(crate) fn leads(&mut self, sid: u8, now: Us) -> CheckResult {
        self.check(now)?;
        self.lost_at = None;
        let before = self.leader.replace(sid);
        ensure(self.expected != Expected::Steady, NAME, || {
            format!("server {sid} leads in place of {before:?}, which was not lost")
        })
    }

    /// A server is lost, or asked to transfer the leadership.
    pub(crate) fn goes(&mut self, sid: u8, now: Us) {
        if self.leader == Some(sid) {
            self.lost_at.get_or_insert(now);
        }
    }

    /// A server leaves its role.
    pub(crate) fn leaves_role(&mut self, sid: u8, why: &str, now: Us) -> CheckResult {
        self.goes(sid, now);
        ensure(self.expected != Expected::Steady, NAME, || {
            format!("server {sid} gives up though nobody was lost: {why}")
        })
    }

    /// Time goes on.
    pub(crate) fn check(&self, now: Us) -> CheckResult {
        let (Expected::Within(max), Some(lost_at)) = (self.expected, self.lost_at) else {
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
    fn a_gap_that_is_too_long_is_found_before_and_when_it_ends() {
        let mut failover = Failover::default();
        failover.leads(1, 0).unwrap();
        failover.expect(Expected::Within(100));
        failover.goes(2, 10);
        assert!(failover.check(1_000).is_ok(), "2 did not lead");
        failover.goes(1, 1_000);
        failover.goes(1, 1_050);
        assert!(failover.check(1_100).is_ok());
        assert!(failover.check(1_101).is_err());
        assert!(failover.leads(2, 1_101).is_err());
        failover.expect(Expected::Anything);
        assert!(failover.leads(2, 9_000).is_ok());
    }

    #[test]
    fn a_change_without_a_loss_is_found() {
        let mut failover = Failover::default();
        failover.leads(1, 0).unwrap();
        failover.expect(Expected::Steady);
        assert!(failover.check(9_000).is_ok());
        assert!(failover.leaves_role(2, "silence", 9_000).is_err());
        assert!(failover.leads(2, 9_000).is_err());
    }
}
