//! Defines what a trial measures, the noise margin of each measure, and when Quorate counts as repeatably worse than Apache.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::schedule::Schedule;

/// Number of consecutive runs of a fault schedule in which Quorate must measure worse than Apache for the difference to count.
pub(super) const ROUNDS: usize = 3;

/// A quantity that a trial measures: a count, or a time in milliseconds. Lower is better.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Measure {
    LostWrites,
    LockOverlap,
    /// Servers that do not serve even after all faults and the load have ended.
    StuckServers,
    Disconnects,
    ExpiredSessions,
    LongestWait,
    WithoutWrites,
    Recovery,
    /// The median time from a write to its watch notification, on the slowest server.
    WatchDelay,
    /// Number of disconnects, counting only the clients that hold no lock.
    LocklessDisconnects,
    /// The longest wait for a connection or a successful reply, counting only the clients that hold no lock.
    LocklessWait,
}

impl Measure {
    /// The measures on which Quorate is compared with Apache, and whose totals are printed.
    pub(super) const ALL: [Self; 9] = [
        Self::LostWrites,
        Self::LockOverlap,
        Self::StuckServers,
        Self::Disconnects,
        Self::ExpiredSessions,
        Self::LongestWait,
        Self::WithoutWrites,
        Self::Recovery,
        Self::WatchDelay,
    ];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::LostWrites => "lost writes",
            Self::LockOverlap => "ms of lock overlap",
            Self::StuckServers => "stuck servers",
            Self::Disconnects => "disconnects",
            Self::ExpiredSessions => "expired sessions",
            Self::LongestWait => "ms of longest wait",
            Self::WithoutWrites => "ms without writes",
            Self::Recovery => "ms to recover",
            Self::WatchDelay => "ms until watches fire",
            Self::LocklessDisconnects => "disconnects without a lock",
            Self::LocklessWait => "ms of longest wait without a lock",
        }
    }

    /// The highest value of this measure that does not count as worse than Apache's value `apache`, allowing for noise.
    fn tolerated(self, apache: u64) -> u64 {
        let margin = match self {
            Self::LostWrites | Self::StuckServers => return apache,
            Self::LockOverlap => 0,
            Self::Disconnects | Self::LocklessDisconnects => 2,
            Self::ExpiredSessions => 1,
            Self::WithoutWrites => 1000,
            Self::WatchDelay => 10,
            // Allow 1.5 s of noise, because client libraries sleep for one to two seconds between connection attempts.
            Self::LongestWait | Self::LocklessWait | Self::Recovery => 1500,
        };
        apache + apache / 10 + margin
    }
}

/// The result of one trial.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Measurements {
    pub(super) values: BTreeMap<Measure, u64>,
    /// The longest delay of the workload's timer. A high value shows that the machine was overloaded.
    pub(super) harness_lag_ms: u64,
}

impl Measurements {
    pub(super) fn get(&self, measure: Measure) -> u64 {
        self.values.get(&measure).copied().unwrap_or_default()
    }
}

impl fmt::Display for Measurements {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (measure, value) in self.values.iter().filter(|(_, value)| **value > 0) {
            write!(f, "{value} {}, ", measure.name())?;
        }
        write!(f, "harness lag {} ms", self.harness_lag_ms)
    }
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Passed,
    /// There is no verdict yet: the schedule must run again on both ensembles.
    Undecided,
    /// These measures were worse than Apache's in every round.
    Worse(Vec<Measure>),
    /// These measures were worse than Apache's, but acceptably so: they were worse only for lock holders, by at most
    /// [`lease_cost`], and Apache was unsafe, because it kept serving clients that had lost their locks.
    Excused(Vec<Measure>),
    /// Quorate had a lost write, a doubly held lock or a stuck server in some run. That fails the test
    /// regardless of Apache's result.
    Broken(Measure),
}

/// The most by which Quorate's `measure` may exceed Apache's because of session leases. A Quorate server closes a connection
/// whose lease it cannot renew, so that the client stops relying on its locks before its session can expire.
///
/// A lease ends a connection no sooner than 13/20 of the session timeout after the server's last frame. So each holder is
/// disconnected at most once in each such period, from the start of the faults until Apache has recovered. A holder whose
/// lease is not renewed is disconnected within its session timeout, and then waits like any other client.
fn lease_cost(schedule: &Schedule, apache: &Measurements, measure: Measure) -> u64 {
    let holders = schedule.clients.iter().filter(|c| c.behavior.holds_lock());
    let timeouts = holders.map(|holder| holder.timeout);
    if measure == Measure::Disconnects {
        let disturbed = schedule.healed_at() + apache.get(Measure::Recovery);
        timeouts
            .map(|timeout| disturbed.div_ceil(timeout * 13 / 20))
            .sum()
    } else if measure == Measure::LongestWait {
        timeouts.max().unwrap_or_default()
    } else {
        0
    }
}

/// Returns the verdict for `rounds`, the repeated runs of one schedule. Each has the measurements of Apache and of the compared
/// ensemble. `is_pure` is true if that ensemble has only Quorate servers. Rounds after the first [`ROUNDS`] ran a harsher
/// schedule ([`Schedule::escalated`]), and count only for lost writes, lock overlaps and stuck servers.
pub(super) fn judge(schedule: &Schedule, rounds: &[[Measurements; 2]], is_pure: bool) -> Verdict {
    for measure in [
        Measure::LostWrites,
        Measure::LockOverlap,
        Measure::StuckServers,
    ] {
        if is_pure && rounds.iter().any(|[_, other]| other.get(measure) > 0) {
            return Verdict::Broken(measure);
        }
    }
    let compared = || rounds.iter().take(ROUNDS);
    let excess = |[apache, other]: &[Measurements; 2], measure: Measure| {
        other
            .get(measure)
            .saturating_sub(measure.tolerated(apache.get(measure)))
    };
    let is_worse = |measure| compared().all(|round| excess(round, measure) > 0);
    let exceeds_lease_cost = |measure: &Measure| {
        compared().all(|round @ [apache, _]| {
            excess(round, *measure) > lease_cost(schedule, apache, *measure)
        })
    };
    let worse: Vec<_> = Measure::ALL.into_iter().filter(|m| is_worse(*m)).collect();
    let only_hits_holders = |measure: &Measure| {
        *measure == Measure::Disconnects && !is_worse(Measure::LocklessDisconnects)
            || *measure == Measure::LongestWait && !is_worse(Measure::LocklessWait)
    };
    let apache_overlaps = rounds
        .iter()
        .any(|[apache, _]| apache.get(Measure::LockOverlap) > 0);
    if worse.is_empty() {
        Verdict::Passed
    } else if rounds.len() < ROUNDS {
        Verdict::Undecided
    } else if !worse.iter().all(only_hits_holders) || worse.iter().any(exceeds_lease_cost) {
        Verdict::Worse(worse)
    } else if apache_overlaps {
        Verdict::Excused(worse)
    } else if rounds.len() < 2 * ROUNDS {
        Verdict::Undecided
    } else {
        Verdict::Worse(worse)
    }
}

#[cfg(test)]
mod tests {
    use super::Measure::{Disconnects, LockOverlap, LongestWait, LostWrites, Recovery};
    use super::*;

    /// The seed of a schedule that saturates the links of the leader and a follower. That delays the renewal of session leases,
    /// so Quorate disconnects clients to protect their locks.
    const SATURATED_LINKS: u64 = 25;

    fn judge(rounds: &[[Measurements; 2]], is_pure: bool) -> Verdict {
        super::judge(&Schedule::generate(SATURATED_LINKS), rounds, is_pure)
    }

    /// Builds test results in which Apache let a client keep a released lock, and `measure` is 0 on Apache
    /// and `value` on Quorate.
    fn overlapping_rounds(measure: Measure, value: u64) -> Vec<[Measurements; 2]> {
        let mut round = round(measure, [0, value]);
        round[0].values.insert(LockOverlap, 500);
        vec![round; ROUNDS]
    }

    /// Builds a schedule with one fault of 9 s and five lock holders: four with a session timeout of 4 s, and one with 10 s.
    fn five_holders() -> Schedule {
        let mut schedule = Schedule::generate(SATURATED_LINKS);
        schedule.faults.truncate(1);
        schedule.faults[0].time = 0..9000;
        let holders = schedule
            .clients
            .iter_mut()
            .filter(|c| c.behavior.holds_lock());
        for (n, holder) in holders.enumerate() {
            holder.timeout = [4000, 4000, 4000, 4000, 10_000]
                .get(n)
                .copied()
                .unwrap_or(0);
        }
        schedule.clients.retain(|client| client.timeout > 0);
        schedule
    }

    fn round(measure: Measure, values: [u64; 2]) -> [Measurements; 2] {
        values.map(|value| Measurements {
            values: [(measure, value)].into(),
            harness_lag_ms: 0,
        })
    }

    #[test]
    fn only_difference_beyond_margin_requires_another_round() {
        assert_eq!(judge(&[], true), Verdict::Undecided);
        assert_eq!(
            judge(&[round(Disconnects, [20, 24])], true),
            Verdict::Passed
        );
        assert_eq!(
            judge(&[round(Disconnects, [20, 25])], true),
            Verdict::Undecided
        );
    }

    #[test]
    fn verdict_is_worse_only_if_same_measure_is_worse_in_every_round() {
        let mut rounds = vec![round(Recovery, [0, 9000]); ROUNDS];
        assert_eq!(judge(&rounds, true), Verdict::Worse(vec![Recovery]));
        rounds[2] = round(Disconnects, [0, 9]);
        assert_eq!(judge(&rounds, true), Verdict::Passed);
    }

    #[test]
    fn lock_overlap_on_apache_excuses_extra_disconnects_of_lock_holders_only() {
        let mut rounds = vec![round(Disconnects, [0, 9]); ROUNDS];
        assert_eq!(judge(&rounds, true), Verdict::Undecided);
        rounds.extend(vec![round(LockOverlap, [0, 0]); ROUNDS]);
        assert_eq!(judge(&rounds, true), Verdict::Worse(vec![Disconnects]));
        rounds[ROUNDS][0].values.insert(LockOverlap, 500);
        assert_eq!(judge(&rounds, true), Verdict::Excused(vec![Disconnects]));
        for [_, other] in &mut rounds {
            other.values.insert(Measure::LocklessDisconnects, 3);
        }
        assert_eq!(judge(&rounds, true), Verdict::Worse(vec![Disconnects]));
    }

    #[test]
    fn excuse_ends_at_one_disconnect_per_holder_and_lease_and_at_one_session_timeout_of_waiting() {
        for (measure, bound) in [(Disconnects, 2 + 4 * 4 + 2), (LongestWait, 1500 + 10_000)] {
            let verdict =
                |value| super::judge(&five_holders(), &overlapping_rounds(measure, value), true);
            assert_eq!(verdict(bound), Verdict::Excused(vec![measure]));
            assert_eq!(verdict(bound + 1), Verdict::Worse(vec![measure]));
        }
    }

    #[test]
    fn excess_over_lease_cost_fails_only_if_it_repeats_and_needs_no_escalated_rounds() {
        let mut rounds = vec![round(Disconnects, [0, 1000]); ROUNDS];
        assert_eq!(judge(&rounds, true), Verdict::Worse(vec![Disconnects]));
        rounds[1] = round(Disconnects, [0, 9]);
        assert_eq!(judge(&rounds, true), Verdict::Undecided);
    }

    #[test]
    fn lease_cost_includes_apaches_time_to_recover_but_not_quorates() {
        let verdict = |recovery: [u64; 2]| {
            let mut rounds = overlapping_rounds(Disconnects, 2 + 4 * 5 + 2);
            for (side, ms) in rounds
                .iter_mut()
                .flat_map(|round| round.iter_mut().zip(recovery))
            {
                side.values.insert(Recovery, ms);
            }
            super::judge(&five_holders(), &rounds, true)
        };
        assert_eq!(verdict([1500, 0]), Verdict::Excused(vec![Disconnects]));
        assert_eq!(verdict([0, 1500]), Verdict::Worse(vec![Disconnects]));
    }

    #[test]
    fn saturated_links_may_disconnect_every_holder_twice() {
        let clients = Schedule::generate(SATURATED_LINKS).clients;
        let holders = clients.iter().filter(|c| c.behavior.holds_lock()).count();
        let rounds = overlapping_rounds(Disconnects, 2 * holders as u64);
        assert_eq!(judge(&rounds, true), Verdict::Excused(vec![Disconnects]));
    }

    #[test]
    fn lost_write_or_lock_overlap_fails_comparison_in_first_round_even_if_apache_is_worse() {
        for measure in [LostWrites, LockOverlap] {
            let rounds = [round(measure, [50, 1])];
            assert_eq!(judge(&rounds, true), Verdict::Broken(measure));
            assert_eq!(judge(&rounds, false), Verdict::Passed);
        }
    }
}
