//! When silence means that a server is lost.
//!
//! Our servers say at short intervals that they are there, and who hears nothing of another one for
//! `quorate.heartbeat.timeoutMs` gives up on it. Only time counts in which this process ran itself: while it stood
//! still it could hear nobody. After a late wake it reads first what has arrived meanwhile.

use zk_wire::quorum::Heartbeat;

use crate::bugs::Bugs;
use crate::time::Mono;

/// Intervals in a time-out: some heartbeats may be late.
const INTERVALS: u64 = 10;

/// Longest interval, ms.
const INTERVAL_MAX_MS: u64 = 200;

/// Intervals of another server's heartbeats that are waited for at least, whatever the time-out here is.
const MISSED_MIN: u64 = 5;

/// Time between heartbeats, ms; also the interval at which a server without any wakes up.
fn interval_ms(timeout_ms: u64) -> u64 {
    match timeout_ms {
        0 => INTERVAL_MAX_MS,
        timeout_ms => (timeout_ms / INTERVALS).clamp(1, INTERVAL_MAX_MS),
    }
}

fn ms(from: Mono, to: Mono) -> u64 {
    to.as_ms().saturating_sub(from.as_ms())
}

/// The time in which this process ran.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Awake {
    /// Time without a word after which the other one is lost, ms; 0: heartbeats are off.
    timeout_ms: u64,
    interval_ms: u64,
    /// The last turn.
    at: Mono,
    ran_ms: u64,
    /// Whether the last turn was late.
    late: bool,
    /// Nobody is given up on before: what arrived meanwhile is not read yet.
    judges_from: Mono,
}

impl Awake {
    pub(crate) fn new(timeout_ms: u64, now: Mono) -> Self {
        Self {
            timeout_ms,
            interval_ms: interval_ms(timeout_ms),
            at: now,
            ran_ms: 0,
            late: false,
            judges_from: now,
        }
    }

    /// This process does something. It means to do so in each interval: what is beyond, it stood still.
    pub(crate) fn turn(&mut self, now: Mono, bugs: Bugs) {
        let gap_ms = ms(self.at, now);
        self.at = now;
        let late = gap_ms > 2 * self.interval_ms && !bugs.own_pause_is_silence();
        self.ran_ms += if late { self.interval_ms } else { gap_ms };
        // A process that is late each time has read something in between, and judges at last.
        if late && !self.late {
            self.judges_from = now.plus(self.interval_ms);
        }
        self.late = late;
    }

    /// Whether silence may be judged, or there may be something to read first.
    pub(crate) fn judges(&self) -> bool {
        self.judges_from <= self.at
    }

    /// The moment, or the first after it in which silence may be judged.
    pub(crate) fn judgement(&self, at: Mono) -> Mono {
        at.max(self.judges_from)
    }

    /// The last turn.
    pub(crate) fn now(&self) -> Mono {
        self.at
    }

    /// When this process has to do something next.
    pub(crate) fn next_turn(&self) -> Mono {
        self.at.plus(self.interval_ms)
    }

    /// Whether this server says and expects heartbeats.
    pub(crate) fn has_heartbeats(&self) -> bool {
        self.timeout_ms > 0
    }

    pub(crate) fn timeout_ms(&self) -> u64 {
        self.timeout_ms
    }

    /// A heartbeat of this server.
    pub(crate) fn heartbeat(&self, stamp: u64, timeout_ms: u64) -> Heartbeat {
        let narrow = |ms: u64| u32::try_from(ms).unwrap_or(u32::MAX);
        Heartbeat {
            stamp,
            interval_ms: narrow(self.interval_ms),
            timeout_ms: narrow(timeout_ms),
        }
    }
}

/// What is heard over one connection.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Pulse {
    /// How long this process had run when something was heard last, ms.
    heard_at: u64,
    /// The last heartbeat; `None`: the other side says none, as Apache's servers.
    last: Option<Heartbeat>,
}

impl Pulse {
    pub(crate) fn new(awake: &Awake) -> Self {
        Self {
            heard_at: awake.ran_ms,
            last: None,
        }
    }

    /// Something was heard, whatever it was.
    pub(crate) fn hears(&mut self, awake: &Awake) {
        self.heard_at = awake.ran_ms;
    }

    /// It was a heartbeat: from here on more of them are expected.
    pub(crate) fn beats(&mut self, heartbeat: Heartbeat) {
        self.last = Some(heartbeat);
    }

    /// The last heartbeat.
    pub(crate) fn last(&self) -> Option<Heartbeat> {
        self.last
    }

    /// When the other side is lost, if nothing is heard and this process goes on running.
    pub(crate) fn lost_at(&self, awake: &Awake) -> Option<Mono> {
        let last = self.last.filter(|_| awake.has_heartbeats())?;
        let promised_ms = MISSED_MIN * u64::from(last.interval_ms);
        let silent_ms = awake.ran_ms - self.heard_at;
        let left_ms = awake.timeout_ms.max(promised_ms).saturating_sub(silent_ms);
        Some(awake.judgement(awake.at.plus(left_ms)))
    }

    /// Whether the other side is lost.
    pub(crate) fn is_lost(&self, awake: &Awake) -> bool {
        self.lost_at(awake).is_some_and(|at| at <= awake.at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A server that heard a heartbeat at 0, and then nothing.
    fn one_heartbeat() -> (Awake, Pulse) {
        let awake = Awake::new(2000, Mono::from_ms(0));
        let mut pulse = Pulse::new(&awake);
        pulse.beats(awake.heartbeat(1, 2000));
        (awake, pulse)
    }

    fn turn(awake: &mut Awake, at_ms: u64) {
        awake.turn(Mono::from_ms(at_ms), Bugs::default());
    }

    #[test]
    fn silence_for_the_timeout_is_a_loss() {
        let (mut awake, pulse) = one_heartbeat();
        for at in (200..2000).step_by(200) {
            turn(&mut awake, at);
            assert_eq!(pulse.lost_at(&awake), Some(Mono::from_ms(2000)));
            assert!(!pulse.is_lost(&awake));
        }
        turn(&mut awake, 2000);
        assert!(pulse.is_lost(&awake));
    }

    #[test]
    fn who_says_no_heartbeats_is_not_judged_by_them() {
        let mut awake = Awake::new(2000, Mono::from_ms(0));
        let pulse = Pulse::new(&awake);
        for at in (0..60_000).step_by(100) {
            turn(&mut awake, at);
        }
        assert_eq!(pulse.lost_at(&awake), None);
    }

    #[test]
    fn a_process_that_stood_still_reads_before_it_judges() {
        let (mut awake, mut pulse) = one_heartbeat();
        for at in (200..=1800).step_by(200) {
            turn(&mut awake, at);
        }
        turn(&mut awake, 30_000);
        assert!(!awake.judges() && !pulse.is_lost(&awake));
        pulse.hears(&awake);
        for at in (30_200..32_000).step_by(200) {
            turn(&mut awake, at);
            assert!(awake.judges() && !pulse.is_lost(&awake), "{at}");
        }
    }

    #[test]
    fn a_process_that_is_always_late_judges_at_last() {
        let (mut awake, pulse) = one_heartbeat();
        let mut lost = Vec::new();
        for n in 1..=12 {
            turn(&mut awake, n * 1000);
            lost.extend(pulse.is_lost(&awake).then_some(n));
        }
        assert_eq!(lost, [10, 11, 12]);
    }

    #[test]
    fn the_slow_heartbeats_of_another_server_are_waited_for() {
        let (mut awake, mut pulse) = one_heartbeat();
        pulse.beats(Heartbeat {
            interval_ms: 1000,
            ..awake.heartbeat(2, 2000)
        });
        for at in (0..5000).step_by(200) {
            turn(&mut awake, at);
            assert!(!pulse.is_lost(&awake), "{at}");
        }
        turn(&mut awake, 5000);
        assert!(pulse.is_lost(&awake));
    }

    #[test]
    fn a_short_timeout_has_short_intervals() {
        assert_eq!([0, 5, 500, 60_000].map(interval_ms), [200, 1, 50, 200]);
    }
}
