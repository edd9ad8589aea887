//! Bounded in-memory history of recent elections and fsync latencies.
//!
//! The admin port shows this history for troubleshooting. Metrics show how often something happened; the history shows
//! when.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use quorate_admin::status::{LeaderChangePage, VoterPage};
use serde::Serialize;
use zk_core::Mono;
use zk_core::status::{ElectionCause, ElectionStatus};
use zk_wire::{Epoch, Sid, Zxid};

use crate::election::election_page;

/// Number of recent elections to keep.
const ELECTIONS_MAX: usize = 100;

/// Number of recent leader changes to keep. Every status response contains them.
const LEADER_CHANGES_MAX: usize = 20;

/// Number of recent slow fsyncs to keep.
const SLOW_FSYNCS_MAX: usize = 50;

/// Number of per-minute fsync summaries to keep.
const MINUTES_MAX: usize = 60;

const MINUTE_MS: i64 = 60_000;

/// A ring buffer that keeps the most recent `len_max` items.
#[derive(Debug)]
struct Ring<T> {
    items: VecDeque<T>,
    len_max: usize,
}

impl<T: Clone> Ring<T> {
    fn new(len_max: usize) -> Self {
        Self {
            items: VecDeque::new(),
            len_max,
        }
    }

    fn push(&mut self, item: T) {
        if self.items.len() >= self.len_max {
            self.items.pop_front();
        }
        self.items.push_back(item);
    }

    fn newest_first(&self) -> Vec<T> {
        self.items.iter().rev().cloned().collect()
    }
}

/// An election that this server took part in, or a leadership transfer.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Election {
    /// End time of the election, in ms since the Unix epoch.
    pub at_ms: i64,
    /// Server id of the elected leader.
    pub leader: i64,
    /// The cause of the election, such as `leader_lost`.
    pub cause: &'static str,
    /// Time that this server spent looking for a leader, in ms.
    pub took_ms: u64,
    /// The deciding election round, or `None` for a leadership transfer without votes.
    pub round: Option<i64>,
    /// The last known vote of each voter.
    pub voters: Vec<VoterPage>,
}

impl Election {
    /// Creates the record of an election that ended at `at_ms` (ms since the Unix epoch).
    #[must_use]
    pub fn new(
        at_ms: i64,
        leader: Sid,
        cause: ElectionCause,
        took_ms: u64,
        votes: Option<&ElectionStatus>,
    ) -> Self {
        let votes = votes.map(|votes| {
            let at = Mono::from_ms(votes.since.as_ms().saturating_add(took_ms));
            election_page(votes, at)
        });
        Self {
            at_ms,
            leader: leader.0,
            cause: cause.name(),
            took_ms,
            round: votes.as_ref().map(|votes| votes.round),
            voters: votes.map(|votes| votes.voters).unwrap_or_default(),
        }
    }
}

/// A slow fsync of the transaction log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct SlowFsync {
    /// End time of the fsync, in ms since the Unix epoch.
    pub at_ms: i64,
    /// Duration of the fsync, in ms.
    pub took_ms: u64,
}

/// Summary of the transaction log fsyncs in one wall-clock minute.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct FsyncMinute {
    /// Start of the minute, in ms since the Unix epoch.
    pub at_ms: i64,
    /// Duration of the slowest fsync in this minute, in µs.
    pub max_us: u64,
    /// Number of fsyncs in this minute.
    pub count: u64,
}

#[derive(Debug)]
struct Fsyncs {
    slow: Ring<SlowFsync>,
    minutes: Ring<FsyncMinute>,
}

impl Fsyncs {
    fn record(&mut self, at_ms: i64, took: Duration, is_slow: bool) {
        if is_slow {
            let took_ms = u64::try_from(took.as_millis()).unwrap_or(u64::MAX);
            self.slow.push(SlowFsync { at_ms, took_ms });
        }
        let began_ms = at_ms - at_ms.rem_euclid(MINUTE_MS);
        let took_us = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        match self.minutes.items.back_mut() {
            // If the wall clock stepped backwards, count the fsync in the latest recorded minute.
            Some(minute) if minute.at_ms >= began_ms => {
                minute.max_us = minute.max_us.max(took_us);
                minute.count += 1;
            }
            _ => self.minutes.push(FsyncMinute {
                at_ms: began_ms,
                max_us: took_us,
                count: 1,
            }),
        }
    }
}

/// This server's recent elections and fsync latencies, and its last snapshot, for the admin port.
#[derive(Debug)]
pub struct History {
    elections: Mutex<Ring<Election>>,
    leader_changes: Mutex<Ring<LeaderChangePage>>,
    fsyncs: Mutex<Fsyncs>,
    last_snapshot: Mutex<(Zxid, i64)>,
}

impl Default for History {
    fn default() -> Self {
        Self {
            elections: Mutex::new(Ring::new(ELECTIONS_MAX)),
            leader_changes: Mutex::new(Ring::new(LEADER_CHANGES_MAX)),
            last_snapshot: Mutex::default(),
            fsyncs: Mutex::new(Fsyncs {
                slow: Ring::new(SLOW_FSYNCS_MAX),
                minutes: Ring::new(MINUTES_MAX),
            }),
        }
    }
}

impl History {
    /// Records a completed election.
    pub fn record_election(&self, election: Election) {
        locked(&self.elections).push(election);
    }

    /// Records that the latest election has led to serving in `epoch`. Rejoining the previous epoch is no leader change.
    pub fn record_epoch(&self, epoch: Epoch) {
        let change = locked(&self.elections)
            .items
            .back()
            .map(|election| LeaderChangePage {
                epoch: epoch.0,
                leader: election.leader,
                cause: election.cause.to_owned(),
                at_ms: election.at_ms,
            });
        let mut changes = locked(&self.leader_changes);
        let previous = changes.items.back().map(|change| change.epoch);
        if let Some(change) = change.filter(|_| previous != Some(epoch.0)) {
            changes.push(change);
        }
    }

    /// Records an fsync of the transaction log that ended at `at_ms` (ms since the Unix epoch).
    pub fn record_fsync(&self, at_ms: i64, took: Duration, is_slow: bool) {
        locked(&self.fsyncs).record(at_ms, took, is_slow);
    }

    /// Records a snapshot that is about to be written at `at_ms` (ms since the Unix epoch).
    pub fn record_snapshot(&self, zxid: Zxid, at_ms: i64) {
        *locked(&self.last_snapshot) = (zxid, at_ms);
    }

    /// Returns the zxid and Unix time in ms of the last snapshot, or those of the startup if no snapshot was taken
    /// since.
    #[must_use]
    pub fn last_snapshot(&self) -> (Zxid, i64) {
        *locked(&self.last_snapshot)
    }

    /// Returns the recent elections, newest first.
    #[must_use]
    pub fn elections(&self) -> Vec<Election> {
        locked(&self.elections).newest_first()
    }

    /// Returns the recent leader changes, newest first.
    #[must_use]
    pub fn leader_changes(&self) -> Vec<LeaderChangePage> {
        locked(&self.leader_changes).newest_first()
    }

    /// Returns the recent slow fsyncs, newest first.
    #[must_use]
    pub fn slow_fsyncs(&self) -> Vec<SlowFsync> {
        locked(&self.fsyncs).slow.newest_first()
    }

    /// Returns the per-minute fsync summaries, newest first. Minutes without an fsync are omitted.
    #[must_use]
    pub fn fsync_minutes(&self) -> Vec<FsyncMinute> {
        locked(&self.fsyncs).minutes.newest_first()
    }
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // Poisoning is safe to ignore: no code that holds these locks can panic in the middle of an update.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn election_history_keeps_most_recent_elections_newest_first() {
        let history = History::default();
        assert!(history.elections().is_empty());
        for n in 0..250_u64 {
            let at_ms = i64::try_from(n).unwrap();
            let cause = ElectionCause::Start;
            history.record_election(Election::new(at_ms, Sid(1), cause, n, None));
        }
        let took: Vec<u64> = history.elections().iter().map(|e| e.took_ms).collect();
        let expected: Vec<u64> = (150..250).rev().collect();
        assert_eq!(took, expected);
    }

    #[test]
    fn only_the_election_that_leads_to_a_new_epoch_is_a_leader_change() {
        let history = History::default();
        for (at_ms, leader, cause, epoch) in [
            (1, 3, ElectionCause::Start, Some(1)),
            (2, 3, ElectionCause::LeaderLost, Some(1)),
            (3, 2, ElectionCause::Transfer, None),
            (4, 3, ElectionCause::LeaderLost, Some(3)),
        ] {
            history.record_election(Election::new(at_ms, Sid(leader), cause, 0, None));
            if let Some(epoch) = epoch {
                history.record_epoch(Epoch(epoch));
            }
        }
        let changes = history.leader_changes();
        let changes: Vec<_> = changes
            .iter()
            .map(|c| (c.at_ms, c.epoch, c.leader, c.cause.as_str()))
            .collect();
        assert_eq!(changes, [(4, 3, 3, "leader_lost"), (1, 1, 3, "start")]);
    }

    #[test]
    fn slow_fsync_list_is_capped_newest_first_and_excludes_fast_fsyncs() {
        let history = History::default();
        history.record_fsync(5, MS, false);
        for n in 0..60 {
            history.record_fsync(10 + n, 70 * MS, true);
        }
        let slow = history.slow_fsyncs();
        assert_eq!(slow.len(), SLOW_FSYNCS_MAX);
        assert_eq!(
            slow[0],
            SlowFsync {
                at_ms: 69,
                took_ms: 70
            }
        );
    }

    #[test]
    fn fsync_history_keeps_maximum_and_count_per_minute() {
        let history = History::default();
        for (at_ms, took) in [
            (MINUTE_MS + 1, 3 * MS),
            (2 * MINUTE_MS - 1, MS),
            (3 * MINUTE_MS, 2 * MS),
            (MINUTE_MS, 9 * MS),
        ] {
            history.record_fsync(at_ms, took, false);
        }
        let minute = |n, max_us, count| FsyncMinute {
            at_ms: n * MINUTE_MS,
            max_us,
            count,
        };
        assert_eq!(
            history.fsync_minutes(),
            [minute(3, 9000, 2), minute(1, 3000, 2)]
        );
        for n in 4..200 {
            history.record_fsync(n * MINUTE_MS, MS, false);
        }
        assert_eq!(history.fsync_minutes().len(), MINUTES_MAX);
    }
}
