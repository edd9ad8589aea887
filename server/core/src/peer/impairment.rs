//! Decides whether new clients should avoid a server although it serves.
//!
//! A load balancer must not lose all of its servers to a fault that they share, while Apache's servers would still
//! accept clients. So each condition either cannot hold on a whole quorum, or means that no handshake can succeed.

use super::{Peer, Role};
use crate::status::Impairment;

/// Maximum tolerated replication delay in ms, for ensembles whose `maxSessionTimeout` is effectively unlimited.
const DELAY_MAX_MS: u64 = 60_000;

impl Peer {
    pub(super) fn impairment(&self) -> Option<Impairment> {
        let suspects = self.role.suspects_leader();
        let impairment = self
            .outpaced_disk()
            .or_else(|| self.excessive_delay())
            .or(suspects.then_some(Impairment::SilentLeader));
        impairment.filter(|_| self.local.serving)
    }

    /// A voter's disk is stalled on a transaction that a quorum of other voters has written. A server without a vote
    /// never waits for its disk, and cannot tell whether the other servers of its zone do better.
    fn outpaced_disk(&self) -> Option<Impairment> {
        let local = &self.local;
        let is_outpaced = local.disk.oldest_append()? <= local.db.last_applied()
            && local.ensemble.is_voter(local.cfg.sid)
            && local.is_disk_stalled();
        is_outpaced.then_some(Impairment::StalledDisk)
    }

    /// The leader's reply to a handshake would arrive after the session timeout. A local session needs no such reply.
    fn excessive_delay(&self) -> Option<Impairment> {
        let (Role::Learner(learner), cfg) = (&self.role, &self.local.cfg) else {
            return None;
        };
        let limit_ms = DELAY_MAX_MS.min(cfg.session_timeout_max_ms.unsigned_abs().into());
        let delay_ms = learner.delay_ms(self.local.awake.now());
        (delay_ms > limit_ms && !cfg.session_modes.local).then_some(Impairment::Behind { delay_ms })
    }
}
