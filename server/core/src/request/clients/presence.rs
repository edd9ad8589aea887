//! Whether a client has been at the other end of its connection all the time.
//!
//! A client library sends something at least each third of its session's time-out, a ping if there is nothing
//! else, and leaves a connection on which it hears nothing for two thirds of it. Who is heard without a longer break
//! than half of the time-out has been answered as often, and has had no reason to leave; had it left all the same,
//! the end of the connection would have come right behind. After a longer break the network may bring what it held
//! back, from a client that went to another server meanwhile.

use crate::time::Mono;

/// A frame is recent for this part of the timeout.
const RECENT_PER_TIMEOUT: u64 = 20;

/// What the frames of a connection tell about that.
#[derive(Debug, Default)]
pub(super) struct Presence {
    /// When the last one came.
    heard: Option<Mono>,
    /// Whether there was a break after which nobody can tell.
    was_away: bool,
}

impl Presence {
    /// Something comes from the client.
    pub(super) fn hears(&mut self, now: Mono, timeout_ms: i32) {
        self.was_away |= self.heard.is_some_and(|at| is_break(at, now, timeout_ms));
        self.heard = Some(now);
    }

    /// Whether it is certain that the client has been there until now.
    pub(super) fn lasts(&self, now: Mono, timeout_ms: i32) -> bool {
        let is_heard = |at| !is_break(at, now, timeout_ms);
        !self.was_away && self.heard.is_some_and(is_heard)
    }

    /// Whether a frame at `now` may go unnoted. That makes the next silence look longer, by so little that a client's
    /// pings still come in time.
    pub(super) fn is_recent(&self, now: Mono, timeout_ms: i32) -> bool {
        let recent_ms = u64::try_from(timeout_ms).unwrap_or(0) / RECENT_PER_TIMEOUT;
        self.heard.is_some_and(|at| now <= at.plus(recent_ms))
    }

    /// What was before does not matter any more.
    pub(super) fn forget_breaks(&mut self) {
        self.was_away = false;
    }
}

fn is_break(from: Mono, to: Mono, timeout_ms: i32) -> bool {
    let half_ms = u64::try_from(timeout_ms).unwrap_or(0) / 2;
    from.plus(half_ms) < to
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT_MS: i32 = 6000;

    /// Hears the client at these times.
    fn heard(at_ms: &[u64]) -> Presence {
        let mut presence = Presence::default();
        for ms in at_ms {
            presence.hears(Mono::from_ms(*ms), TIMEOUT_MS);
        }
        presence
    }

    #[test]
    fn who_pings_in_time_has_been_there() {
        for (at_ms, now_ms, expected) in [
            (&[][..], 0, false),
            (&[0, 2000, 4000], 6500, true),
            (&[0, 2000, 4000], 7000, true),
            (&[0, 2000, 4000], 7001, false),
            // What comes after the break may have been sent long ago.
            (&[0, 3001, 3002], 3003, false),
        ] {
            let lasts = heard(at_ms).lasts(Mono::from_ms(now_ms), TIMEOUT_MS);
            assert_eq!(lasts, expected, "{at_ms:?} at {now_ms}");
        }
    }

    #[test]
    fn a_break_counts_until_it_does_not_matter() {
        let mut presence = heard(&[0, 5000]);
        assert!(!presence.lasts(Mono::from_ms(5001), TIMEOUT_MS));
        presence.forget_breaks();
        assert!(presence.lasts(Mono::from_ms(5001), TIMEOUT_MS));
    }
}
