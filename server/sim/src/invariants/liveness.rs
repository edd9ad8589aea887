//! Liveness: once the faults are over, a leader is there and writes succeed within a bound. The same holds during a gray
//! failure, while a healthy quorum can communicate.
//!
//! Zab, "liveness" needs a stable leader and a quorum (DSN 2011, section 4); the bound is generous:
//! clients reconnect, elections repeat and a learner may need a snapshot.

use super::{CheckResult, ensure};
use crate::queue::Us;

const NAME: &str = "liveness";

/// From the end of the faults to a write that succeeds, us: some ten rounds of initLimit.
pub(crate) const RECOVERY_MAX_US: Us = 10_000_000;

/// When the faults ended and the first write succeeded after that.
#[derive(Debug, Default)]
pub(crate) struct Liveness {
    healed_at: Option<Us>,
    wrote_at: Option<Us>,
    expected: Option<ExpectedWrites>,
}

/// A period in which writes must not pause for long.
#[derive(Debug, Clone, Copy)]
struct ExpectedWrites {
    last_at: Us,
    gap_max: Us,
    until: Us,
}

impl Liveness {
    /// The faults are over.
    pub(crate) fn healed(&mut self, now: Us) {
        self.healed_at = Some(now);
        self.expected = None;
    }

    /// From `now` to `until`, a write must succeed at least every `gap_max`.
    pub(crate) fn expect_writes(&mut self, now: Us, gap_max: Us, until: Us) {
        self.expected = Some(ExpectedWrites {
            last_at: now,
            gap_max,
            until,
        });
    }

    /// A write was acknowledged.
    pub(crate) fn wrote(&mut self, now: Us) {
        if let Some(expected) = &mut self.expected {
            expected.last_at = now;
        }
        if self.healed_at.is_some() {
            self.wrote_at.get_or_insert(now);
        }
    }

    /// Whether the ensemble works again.
    pub(crate) fn recovered(&self) -> bool {
        self.wrote_at.is_some()
    }

    /// Time goes on.
    pub(crate) fn check(&self, now: Us, picture: impl FnOnce() -> String) -> CheckResult {
        if let Some(expected) = self.expected
            && now.min(expected.until) > expected.last_at + expected.gap_max
        {
            let seconds = expected.gap_max / 1_000_000;
            return ensure(false, NAME, || {
                format!(
                    "no write succeeded for {seconds} s, with a healthy quorum: {}",
                    picture()
                )
            });
        }
        let late = self.healed_at.is_some_and(|at| now > at + RECOVERY_MAX_US);
        ensure(!late || self.recovered(), NAME, || {
            format!(
                "no write succeeded within {} s after the faults ended: {}",
                RECOVERY_MAX_US / 1_000_000,
                picture()
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_pause_of_writes_is_found_while_they_are_expected() {
        let mut liveness = Liveness::default();
        liveness.expect_writes(0, 10, 100);
        liveness.wrote(5);
        assert!(liveness.check(15, String::new).is_ok());
        assert!(liveness.check(16, String::new).is_err());
        liveness.wrote(95);
        assert!(liveness.check(500, String::new).is_ok());
    }

    #[test]
    fn an_ensemble_that_stays_down_is_found() {
        let mut liveness = Liveness::default();
        liveness.wrote(1);
        liveness.healed(5);
        assert!(liveness.check(RECOVERY_MAX_US, String::new).is_ok());
        assert!(liveness.check(RECOVERY_MAX_US + 6, String::new).is_err());
        liveness.wrote(RECOVERY_MAX_US);
        assert!(liveness.check(RECOVERY_MAX_US + 6, String::new).is_ok());
    }
}
