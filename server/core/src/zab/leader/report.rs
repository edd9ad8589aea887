//! The leader's part of the server's status: its queues, and the lag of its learners.

use super::Leading;
use super::broadcast::Broadcast;
use super::lag::LagReport;
use super::link::{Link, LinkState};
use crate::local::Local;
use crate::status::{DiskLag, LearnerStatus, instance_hash};

impl Leading {
    pub(crate) fn proposals_outstanding(&self) -> u64 {
        self.stage.broadcast().map_or(0, Broadcast::proposals_len)
    }

    /// Returns the number of `sync` requests, local or forwarded, that wait for a leadership confirmation or a commit.
    pub(crate) fn pending_syncs(&self) -> u64 {
        self.confirmations.syncs_len() + self.stage.broadcast().map_or(0, Broadcast::syncs_len)
    }

    /// Returns the proposals that are not durable on this server yet.
    pub(crate) fn disk_lag(&self) -> DiskLag {
        let lag = (self.stage.broadcast()).map(|b| b.disk_lag.of_follower(b.last()));
        lag.map_or_else(DiskLag::default, |lag| DiskLag {
            txns: lag.txns,
            since: lag.since,
        })
    }

    fn lag_report(&self, link: &Link, local: &Local) -> LagReport {
        match self.stage.broadcast() {
            Some(b) if link.state == LinkState::Serving && link.observer => {
                link.lag.of_observer(b.committed())
            }
            Some(b) if link.state == LinkState::Serving => link.lag.of_follower(b.last()),
            Some(b) => link.lag.during_sync(b.last()),
            None => link.lag.during_sync(local.history_last()),
        }
    }

    pub(crate) fn learners(&self, local: &Local) -> Vec<LearnerStatus> {
        let lag = |link: &Link| match (self.stage.broadcast(), link.sid) {
            (Some(b), Some(sid)) if !link.observer => b.lag_of(sid),
            _ => 0,
        };
        let status = |link: &Link| {
            let sid = link.sid?;
            let behind = self.lag_report(link, local);
            Some(LearnerStatus {
                sid,
                instance_hash: link.instance.map(instance_hash),
                address: link.connection.address,
                voter: !link.observer && local.ensemble.is_voter(sid),
                observer: link.observer,
                synced: link.is_responsive(),
                lag: lag(link),
                lag_txns: behind.txns,
                late_ms: behind.late_ms,
                waits_since: behind.since,
                sync: link.sync_stats,
            })
        };
        self.links.values().filter_map(status).collect()
    }
}
