//! The follower's side of early commits: applies the transactions that both it and the leader have on disk, without
//! waiting for their COMMIT. `leader/early_commit.rs` explains the protocol.

use zk_wire::Zxid;

use super::Learner;
use crate::db::LogEntry;
use crate::io::Outputs;
use crate::local::Local;
use crate::time::Now;
use crate::zab::OUTPUTS_MAX;
use crate::zab::leader::RoleOver;

/// How far the leader and this follower have flushed their logs. Transactions up to the smaller zxid are committed.
#[derive(Debug, Default)]
pub(super) struct Flushed {
    /// The last zxid that the leader has offered with `CommitIfLogged`.
    pub(super) by_leader: Zxid,
    /// The last zxid that this follower has acknowledged.
    pub(super) here: Zxid,
}

impl Learner {
    /// Whether this server asks its leader for offers. An observer master does not, because its observers would get ahead
    /// of the leader too, and may reconnect to any server.
    pub(super) fn wants_early_commits(&self, local: &Local) -> bool {
        let cfg = &local.cfg;
        cfg.early_commit && !cfg.like_apache && !cfg.observer_masters && !self.observer
    }

    /// Applies the proposals that are on both disks. Those beyond the limit of work wait for their COMMIT.
    ///
    /// Nothing is applied while a sync is in flight: its reply must precede the later writes of its connection.
    pub(super) fn commit_early(
        &mut self,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        let decided = self.flushed.by_leader.min(self.flushed.here);
        let outputs_max = out.len() + OUTPUTS_MAX;
        while self.syncs.is_empty()
            && out.len() < outputs_max
            && let Some(zxid) = self.pending.front().map(LogEntry::zxid)
            && zxid <= decided
        {
            self.commit(zxid, None, local, now, out)?;
        }
        Ok(())
    }
}
