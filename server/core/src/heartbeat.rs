//! Heartbeat-based failure detection between Quorate servers.
//!
//! Quorate servers exchange heartbeats at short intervals. A peer that sends nothing for `quorate.heartbeat.timeoutMs`
//! is suspected. Time during which this process was itself paused does not count, because it could not have received
//! anything. After a pause, timeouts are deferred for one interval so that queued input is read first. If roles keep
//! ending for missing heartbeats, the timeout doubles, until only `syncLimit` has an effect. It stays doubled until
//! a leader has lasted long enough to expire any session.

use zk_wire::quorum::Heartbeat;

use crate::time::Mono;

/// The number of heartbeat intervals per timeout, so that a few late heartbeats are tolerated.
const INTERVALS: u64 = 10;

/// Maximum time between heartbeats, in ms.
const INTERVAL_MAX_MS: u64 = 200;

/// Minimum number of a peer's own heartbeat intervals to wait before it is considered lost, even if the local timeout
/// is shorter.
const MISSED_MIN: u64 = 5;

/// The timeout in the heartbeats of a leader that has heard no quorum for half of its real timeout.
pub(crate) const NO_QUORUM: u32 = 0;

/// Maximum number of times that the timeout doubles.
const DOUBLINGS_MAX: u32 = 10;

/// Returns the time between heartbeats, in ms. If heartbeats are disabled (`timeout_ms` is 0), the result is only used
/// as the interval at which the server wakes up.
fn interval_ms(timeout_ms: u64) -> u64 {
    match timeout_ms {
        0 => INTERVAL_MAX_MS,
        timeout_ms => (timeout_ms / INTERVALS).clamp(1, INTERVAL_MAX_MS),
    }
}

fn ms(from: Mono, to: Mono) -> u64 {
    to.as_ms().saturating_sub(from.as_ms())
}

/// A clock for failure detection that excludes the time during which this process was paused.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LivenessClock {
    /// Silence after which a peer is considered lost, in ms; 0 disables heartbeats.
    timeout_ms: u64,
    interval_ms: u64,
    /// The time of the last call to `advance`.
    at: Mono,
    ran_ms: u64,
    /// Whether the last call to `advance` detected a pause of this process.
    late: bool,
    /// No peer times out before this time, so that input that arrived during a pause is read first.
    grace_until: Mono,
    /// The number of times that the timeout is doubled until `backoff_until`.
    doublings: u32,
    backoff_until: Mono,
}

impl LivenessClock {
    pub(crate) fn new(timeout_ms: u64, now: Mono) -> Self {
        Self {
            timeout_ms,
            interval_ms: interval_ms(timeout_ms),
            at: now,
            ran_ms: 0,
            late: false,
            grace_until: now,
            doublings: 0,
            backoff_until: now,
        }
    }

    /// Advances the clock to `now`. The process wakes at least once per heartbeat interval, so a gap of more than two
    /// intervals means that it was paused. Such a gap counts as only one interval of running time.
    pub(crate) fn advance(&mut self, now: Mono) {
        let gap_ms = ms(self.at, now);
        self.at = now;
        let late = gap_ms > 2 * self.interval_ms;
        self.ran_ms += if late { self.interval_ms } else { gap_ms };
        // After a pause of this process, defer peer timeouts for one interval. Do not repeat that for consecutive
        // pauses: the process reads input between them, and must time out peers eventually.
        if late && !self.late {
            self.grace_until = now.plus(self.interval_ms);
        }
        self.late = late;
    }

    /// Whether peers may time out now. False during the grace period after a pause of this process.
    pub(crate) fn may_time_out(&self) -> bool {
        self.grace_until <= self.at
    }

    /// Returns the timeout deadline `at`, postponed if necessary to the end of the grace period after a pause.
    pub(crate) fn defer_timeout(&self, at: Mono) -> Mono {
        at.max(self.grace_until)
    }

    /// Returns the time of the last call to `advance`.
    pub(crate) fn now(&self) -> Mono {
        self.at
    }

    /// Returns the time by which this process must wake again: one heartbeat interval from now.
    pub(crate) fn next_wakeup(&self) -> Mono {
        self.at.plus(self.interval_ms)
    }

    /// Whether this server sends and expects heartbeats.
    pub(crate) fn has_heartbeats(&self) -> bool {
        self.timeout_ms > 0
    }

    /// Returns the current timeout, including its backoff.
    pub(crate) fn timeout_ms(&self) -> u64 {
        match self.at < self.backoff_until {
            true => self.timeout_ms.saturating_mul(1 << self.doublings),
            false => self.timeout_ms,
        }
    }

    /// Records that a role ended for missing heartbeats. The timeout doubles if the previous loss was less than
    /// `memory_ms`, or twice the timeout, ago.
    pub(crate) fn back_off(&mut self, memory_ms: u64) {
        self.doublings = match self.at < self.backoff_until {
            true => DOUBLINGS_MAX.min(self.doublings + 1),
            false => 0,
        };
        let twice_ms = self.timeout_ms.saturating_mul(2 << self.doublings);
        self.backoff_until = self.at.plus(twice_ms.max(memory_ms));
    }

    /// Builds a heartbeat that announces this server's heartbeat interval and `timeout_ms`.
    pub(crate) fn heartbeat(&self, stamp: u64, timeout_ms: u64) -> Heartbeat {
        let narrow = |ms: u64| u32::try_from(ms).unwrap_or(u32::MAX);
        Heartbeat {
            stamp,
            interval_ms: narrow(self.interval_ms),
            timeout_ms: narrow(timeout_ms),
        }
    }
}

/// Detects the failure of the peer on one connection from missing heartbeats.
#[derive(Debug, Clone, Copy)]
pub(crate) struct FailureDetector {
    /// The running time of this process, excluding pauses, when the peer last sent anything, in ms.
    last_data_ms: u64,
    /// The value of `last_data_ms` from which the timeout counts. Frozen while the peer's heartbeats carry `NO_QUORUM`.
    last_activity_ms: u64,
    /// The peer's latest heartbeat; `None` if it has sent none. Apache servers never do.
    last: Option<Heartbeat>,
}

impl FailureDetector {
    pub(crate) fn new(clock: &LivenessClock) -> Self {
        Self {
            last_activity_ms: clock.ran_ms,
            last_data_ms: clock.ran_ms,
            last: None,
        }
    }

    /// Restarts the timeout because data of any kind has arrived from the peer. A leader without a quorum counts as
    /// silent since half a timeout before it first said so.
    pub(crate) fn record_activity(&mut self, clock: &LivenessClock) {
        if !self.lacks_quorum() {
            self.last_activity_ms = clock.ran_ms;
        }
        self.last_data_ms = clock.ran_ms;
    }

    /// Whether the peer is a leader that hears no quorum.
    pub(crate) fn lacks_quorum(&self) -> bool {
        self.last.is_some_and(|last| last.timeout_ms == NO_QUORUM)
    }

    /// Whether the peer sends heartbeats, and has been silent for half of the timeout.
    pub(crate) fn is_overdue(&self, clock: &LivenessClock) -> bool {
        self.lost_at(clock)
            .is_some_and(|at| at <= clock.at.plus(clock.timeout_ms() / 2))
    }

    /// Records a heartbeat from the peer. The first heartbeat arms the detector.
    pub(crate) fn record_heartbeat(&mut self, heartbeat: Heartbeat) {
        self.last = Some(heartbeat);
        if !self.lacks_quorum() {
            self.last_activity_ms = self.last_data_ms;
        }
    }

    /// Returns the peer's latest heartbeat, if it has sent any.
    pub(crate) fn last(&self) -> Option<Heartbeat> {
        self.last
    }

    /// Returns the time at which the peer counts as lost if it stays silent and this process does not pause. `None`
    /// unless both sides use heartbeats.
    pub(crate) fn lost_at(&self, clock: &LivenessClock) -> Option<Mono> {
        let last = self.last.filter(|_| clock.has_heartbeats())?;
        let promised_ms = MISSED_MIN * u64::from(last.interval_ms);
        let reported_ms = u64::from(self.lacks_quorum()) * clock.timeout_ms() / 2;
        let silent_ms = clock.ran_ms - self.last_activity_ms + reported_ms;
        let left_ms = clock
            .timeout_ms()
            .max(promised_ms)
            .saturating_sub(silent_ms);
        Some(clock.defer_timeout(clock.at.plus(left_ms)))
    }

    /// Whether the peer's heartbeat timeout has expired.
    pub(crate) fn is_lost(&self, clock: &LivenessClock) -> bool {
        self.lost_at(clock).is_some_and(|at| at <= clock.at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a clock with a 2 s timeout, and a detector that received one heartbeat at time 0.
    fn one_heartbeat() -> (LivenessClock, FailureDetector) {
        let awake = LivenessClock::new(2000, Mono::from_ms(0));
        let mut pulse = FailureDetector::new(&awake);
        pulse.record_heartbeat(awake.heartbeat(1, 2000));
        (awake, pulse)
    }

    fn turn(awake: &mut LivenessClock, at_ms: u64) {
        awake.advance(Mono::from_ms(at_ms));
    }

    #[test]
    fn peer_is_lost_after_silence_for_the_heartbeat_timeout() {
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
    fn peer_that_never_sent_a_heartbeat_never_times_out() {
        let mut awake = LivenessClock::new(2000, Mono::from_ms(0));
        let pulse = FailureDetector::new(&awake);
        for at in (0..60_000).step_by(100) {
            turn(&mut awake, at);
        }
        assert_eq!(pulse.lost_at(&awake), None);
    }

    #[test]
    fn peer_does_not_time_out_right_after_a_local_process_pause() {
        let (mut awake, mut pulse) = one_heartbeat();
        for at in (200..=1800).step_by(200) {
            turn(&mut awake, at);
        }
        turn(&mut awake, 30_000);
        assert!(!awake.may_time_out() && !pulse.is_lost(&awake));
        pulse.record_activity(&awake);
        for at in (30_200..32_000).step_by(200) {
            turn(&mut awake, at);
            assert!(awake.may_time_out() && !pulse.is_lost(&awake), "{at}");
        }
    }

    #[test]
    fn repeated_local_pauses_only_delay_the_peer_timeout() {
        let (mut awake, pulse) = one_heartbeat();
        let mut lost = Vec::new();
        for n in 1..=12 {
            turn(&mut awake, n * 1000);
            lost.extend(pulse.is_lost(&awake).then_some(n));
        }
        assert_eq!(lost, [10, 11, 12]);
    }

    #[test]
    fn timeout_is_extended_for_a_peer_with_a_longer_heartbeat_interval() {
        let (mut awake, mut pulse) = one_heartbeat();
        pulse.record_heartbeat(Heartbeat {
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
    fn repeated_peer_losses_double_the_timeout_and_a_quiet_period_resets_it() {
        let (mut awake, _) = one_heartbeat();
        let timeouts = [1000, 4000, 9000, 30_000].map(|at| {
            turn(&mut awake, at);
            awake.back_off(0);
            awake.timeout_ms()
        });
        assert_eq!(timeouts, [2000, 4000, 8000, 2000]);
    }

    #[test]
    fn heartbeat_interval_is_a_tenth_of_the_timeout_within_1_to_200_ms() {
        assert_eq!([0, 5, 500, 60_000].map(interval_ms), [200, 1, 50, 200]);
    }
}
