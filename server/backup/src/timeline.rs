//! Maps a wall-clock time to a zxid, for point-in-time restores. Does no I/O.
//!
//! The state at a given time is the state just before the first transaction with a later timestamp. Transaction
//! timestamps come from the leader's clock, and checkpoints from the agent's. A time is rejected if:
//! - timestamps are out of order around it: a transaction from before that time follows one from after it;
//! - the two clocks disagreed around that time, or the agent's clock jumped back across it;
//! - nothing shows that the state lasted until that time: no linked log follows, and no later checkpoint has its zxid.
//!
//! The exact time of a checkpoint always selects that checkpoint's zxid.

use std::ops::RangeInclusive;

use jiff::{SignedDuration, Timestamp};
use zk_wire::Zxid;

use crate::catalog::Catalog;
use crate::error::BackupError;
use crate::format::Log;

/// The maximum tolerated clock skew. It also covers the delay from a proposal until the agent sees it committed.
const SKEW_MAX: SignedDuration = SignedDuration::from_secs(60);

/// The position of a wall-clock time among the backup's transactions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TimePosition<'a> {
    /// The time falls inside this log. Scan its transactions with a [`TimeSplit`] to find the zxid.
    Within(&'a Log),
    /// The time maps to the state just after this zxid.
    After(Zxid),
}

fn exceeds_skew(later: Timestamp, earlier: Timestamp) -> bool {
    later.duration_since(earlier) > SKEW_MAX
}

/// Scans transactions in zxid order to find where their timestamps cross a target time.
#[derive(Debug, Default)]
pub(crate) struct TimeSplit {
    /// The last transaction before the timestamps first exceed the target time.
    pub(crate) before: Option<Zxid>,
    /// The first transaction whose timestamp is later than the target time.
    pub(crate) after: Option<Zxid>,
    /// The last transaction that follows `after` but is not later than the target time, which means that a clock went
    /// back.
    out_of_order: Option<Zxid>,
}

impl TimeSplit {
    pub(crate) fn push(&mut self, zxid: Zxid, is_later: bool) {
        match (is_later, self.after) {
            (true, None) => self.after = Some(zxid),
            (true, Some(_)) => {}
            (false, None) => self.before = Some(zxid),
            (false, Some(_)) => self.out_of_order = Some(zxid),
        }
    }

    pub(crate) fn check_order(&self, at: Timestamp) -> Result<(), BackupError> {
        match (self.before.or(self.after), self.out_of_order) {
            (Some(first), Some(last)) => Err(BackupError::AmbiguousTime { at, first, last }),
            _ => Ok(()),
        }
    }
}

impl Catalog {
    /// Locates a wall-clock time in the backup. Checkpoints dated well after `now`, the caller's current time, do not
    /// count as evidence that a state lasted.
    pub(crate) fn locate_time(
        &self,
        url: &str,
        at: Timestamp,
        now: Timestamp,
    ) -> Result<TimePosition<'_>, BackupError> {
        let oldest = self.snapshots.first();
        let oldest = oldest.ok_or_else(|| BackupError::Empty(url.to_owned()))?;
        if let Some(reported) = self.checkpoints.iter().rfind(|c| c.time == at) {
            return Ok(TimePosition::After(reported.zxid));
        }
        let later = self.logs.iter().find(|log| log.latest > at);
        let earlier = self.logs.iter().rfind(|log| log.earliest <= at);
        let [earlier_at, later_at] = [earlier, later].map(|log| log.map(|l| l.piece.first_zxid));
        let is_reversed = later.is_some() && earlier_at > later_at;
        if is_reversed || self.ambiguous_intervals().any(|doubt| doubt.contains(&at)) {
            return Err(self.ambiguous(at, earlier, later));
        }
        if let Some(log) = later.filter(|_| earlier_at == later_at) {
            return Ok(TimePosition::Within(log));
        }
        let passed = self.checkpoints.iter().filter(|c| c.time <= at);
        let passed = passed.filter(|c| later_at.is_none_or(|first| c.zxid < first));
        let of_log = earlier.map(|log| log.piece.last_zxid);
        let zxid = passed.map(|c| c.zxid).max().max(of_log);
        let zxid = zxid.ok_or(BackupError::TooEarly {
            first: oldest.piece.last_zxid,
        })?;
        let mut coming =
            (self.checkpoints.iter()).filter(|c| c.time >= at && !exceeds_skew(c.time, now));
        let has_lasted = later.is_some_and(|log| log.after == zxid)
            || earlier.is_some_and(|log| log.time == at && of_log == Some(zxid))
            || coming.any(|c| c.zxid == zxid);
        match has_lasted {
            true => Ok(TimePosition::After(zxid)),
            false => Err(self.missing_after(zxid)),
        }
    }

    /// Returns the time intervals in which the leader's or the agent's clock may have been wrong.
    fn ambiguous_intervals(&self) -> impl Iterator<Item = RangeInclusive<Timestamp>> {
        let of_logs = self.logs.iter().filter_map(|log| {
            let observed = log.observed?;
            let before = self.checkpoints.partition_point(|c| c.zxid <= log.after);
            let before = self.checkpoints.get(before.wrapping_sub(1));
            let since = before.map_or(log.earliest, |checkpoint| checkpoint.time);
            (exceeds_skew(since, log.earliest) || exceeds_skew(log.latest, observed)).then(|| {
                log.earliest.min(since).min(observed)..=log.latest.max(since).max(observed)
            })
        });
        of_logs.chain(self.clock_jump_intervals())
    }

    /// Returns an interval for each backward jump of the agent's clock. Either the times before the jump or those after
    /// it are wrong, so the interval runs from the last checkpoint earlier than both to the first checkpoint later than
    /// both.
    fn clock_jump_intervals(&self) -> Vec<RangeInclusive<Timestamp>> {
        let mut doubts = Vec::new();
        let (mut highest, mut open) = (Timestamp::MIN, None::<Timestamp>);
        for (at, checkpoint) in self.checkpoints.iter().enumerate() {
            let time = checkpoint.time;
            if !exceeds_skew(highest, time) {
                highest = highest.max(time);
                doubts.extend(open.take().map(|from| from..=highest));
            } else if open.is_none_or(|from| time < from) {
                let before = self.checkpoints.iter().take(at).map(|c| c.time);
                open = Some(before.filter(|t| *t <= time).max().unwrap_or(time));
            }
        }
        doubts.extend(open.map(|from| from..=highest));
        doubts
    }

    /// Builds the `AmbiguousTime` error, with the range of zxids that the agent's and the leader's clocks suggest.
    fn ambiguous(&self, at: Timestamp, earlier: Option<&Log>, later: Option<&Log>) -> BackupError {
        let by_agent = [
            self.checkpoints.iter().rfind(|c| c.time <= at),
            self.checkpoints.iter().find(|c| c.time >= at),
        ];
        let by_leader = [
            earlier.map(|log| log.piece.last_zxid),
            later.map(|log| log.after),
        ];
        let candidates = by_agent.into_iter().flatten().map(|c| c.zxid);
        let candidates = candidates.chain(by_leader.into_iter().flatten());
        BackupError::AmbiguousTime {
            at,
            first: candidates.clone().min().unwrap_or_default(),
            last: candidates.max().unwrap_or_default(),
        }
    }
}
