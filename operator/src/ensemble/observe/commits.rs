//! Remembers the leader's last commit of recent observations. A server that has logged such a commit has made progress,
//! which two zxids that were read at the same time cannot show while clients write.

use std::collections::VecDeque;

use k8s_openapi::jiff::Timestamp;
use zk_wire::Zxid;

/// Number of observations that are kept. Reconciles of one ensemble are at least 200 ms apart.
const OBSERVATIONS_MAX: usize = 16;

/// A zxid that was committed before the current observation began.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EarlierCommit {
    /// A lower bound of the time between the commit and any report of the current observation.
    pub age_ms: u64,
    /// The committed zxid.
    pub zxid: Zxid,
}

/// The commits of one ensemble's recent observations, each with the time at which its observation ended, newest first.
#[derive(Debug, Default)]
pub(in crate::ensemble) struct CommitHistory(VecDeque<(Timestamp, Zxid)>);

impl CommitHistory {
    pub(in crate::ensemble) fn record(&mut self, at: Timestamp, zxid: Zxid) {
        self.0.push_front((at, zxid));
        self.0.truncate(OBSERVATIONS_MAX);
    }

    /// Returns the commits for an observation that began at `start`, newest first.
    pub(in crate::ensemble) fn before(&self, start: Timestamp) -> Vec<EarlierCommit> {
        let commits = self.0.iter().filter_map(|(at, zxid)| {
            let age_ms = u64::try_from(start.duration_since(*at).as_millis()).ok()?;
            Some(EarlierCommit {
                age_ms,
                zxid: *zxid,
            })
        });
        commits.collect()
    }
}
