//! Measures how far each server is behind the quorum.
//!
//! A server's *lag* is the time for which writes would pause if the quorum came to depend on it. The leader reports, for
//! each server and for its own disk, the age of the oldest proposal that is not logged there. The lag is that age minus
//! the age at the slowest voter that a commit needs anyway. So neither the write rate nor a latency that all voters share
//! makes a server lag.
//!
//! An Apache leader reports no such ages. A server's lag is then the age of the oldest earlier commit that it lacks.

use std::collections::{BTreeMap, BTreeSet};

use zk_wire::Zxid;

use crate::ensemble::observe::commits::EarlierCommit;
use crate::members::MemberReport;

/// The lag above which a server is not in sync.
const LAG_MAX_MS: u64 = 1_000;

/// Maximum age of an earlier observation whose commit may stand for the current one. While clients write, the slowest voter
/// always lacks the very last commit.
const COMMIT_AGE_MAX_MS: u64 = 3_000;

/// The progress of the servers, compared with their leader.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Replication {
    /// The leader's last commit; `None` without a leader.
    pub committed: Option<Zxid>,
    /// The servers that lag by more than `LAG_MAX_MS`, each with its lag in ms.
    pub lagging: BTreeMap<u8, u64>,
    /// The servers that have logged everything that was committed at this observation, or at the one just before it.
    pub have_commits: BTreeSet<u8>,
}

/// One server's last logged zxid, and its lag in ms.
type Position = (Zxid, u64);

impl Replication {
    /// Compares the servers with a leader that has `committed`. `leader` is its report if that has ages. `logged` has the
    /// zxids that servers report themselves, which count only where the leader reports nothing.
    pub(super) fn measure(
        committed: Zxid,
        leader: Option<&MemberReport>,
        logged: impl Iterator<Item = (u8, Zxid)>,
        earlier: &[EarlierCommit],
    ) -> Self {
        // A server that serves has everything from before the leader's epoch.
        let epoch_start = Zxid::from_u64(committed.as_u64() >> 32 << 32);
        let is_of_epoch =
            |commit: &&EarlierCommit| (epoch_start..=committed).contains(&commit.zxid);
        let earlier = || earlier.iter().filter(is_of_epoch);
        let infer = |(id, zxid): (u8, Zxid)| {
            let zxid = zxid.max(epoch_start);
            let lacking = earlier().filter(|commit| commit.zxid > zxid);
            (
                id,
                (zxid, lacking.map(|commit| commit.age_ms).max().unwrap_or(0)),
            )
        };
        let mut positions: BTreeMap<u8, Position> = logged.map(infer).collect();
        positions.extend(leader.into_iter().flat_map(reported_positions));

        let previous = earlier()
            .next()
            .filter(|commit| commit.age_ms <= COMMIT_AGE_MAX_MS);
        let needed = previous.map_or(committed, |commit| commit.zxid);
        let lagging = positions.iter().map(|(id, (_, lag_ms))| (*id, *lag_ms));
        let have_commits = positions.iter().filter(|(_, (zxid, _))| *zxid >= needed);
        Self {
            committed: Some(committed),
            lagging: lagging.filter(|(_, lag_ms)| *lag_ms > LAG_MAX_MS).collect(),
            have_commits: have_commits.map(|(id, _)| *id).collect(),
        }
    }
}

/// Returns the position of `leader` and of each of its learners.
fn reported_positions(leader: &MemberReport) -> impl Iterator<Item = (u8, Position)> {
    let voters = leader.learners.iter().filter(|l| l.voter && l.synced);
    let mut ages: Vec<u64> = voters
        .map(|l| l.lag_ms)
        .chain([leader.disk_lag_ms])
        .collect();
    ages.sort_unstable();
    ages.truncate(leader.config.voters.len() / 2 + 1);
    let commit_ms = ages.pop().unwrap_or(0);
    let learners = leader
        .learners
        .iter()
        .map(|l| (l.server_id, l.lag_txns, l.lag_ms));
    let own = (leader.server_id, leader.disk_lag_txns, leader.disk_lag_ms);
    let last = leader.zxid_logged.max(leader.zxid_committed).as_u64();
    learners.chain([own]).map(move |(id, txns, age_ms)| {
        let logged = Zxid::from_u64(last.saturating_sub(txns));
        (id, (logged, age_ms.saturating_sub(commit_ms)))
    })
}

/// Whether `leader` leads, and reports every voter as synchronized and without lag.
pub(in crate::ensemble) fn reports_all_in_sync(leader: &MemberReport) -> bool {
    let lagging =
        Replication::measure(leader.zxid_committed, Some(leader), [].into_iter(), &[]).lagging;
    let is_in_sync = |id: &u8| leader.confirms(*id) && !lagging.contains_key(id);
    leader.leads() && leader.config.voters.iter().all(is_in_sync)
}

#[cfg(test)]
mod tests;
