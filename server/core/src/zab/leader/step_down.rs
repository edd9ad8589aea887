//! Steps down a leader that has failed or whose disk is too slow, so that another server can lead.

use zk_wire::Sid;
use zk_wire::election::ServerState;

use super::link::{Link, LinkState};
use super::{Leading, RoleOver, Stage};
use crate::ensemble::Ensemble;
use crate::io::{Output, Outputs};
use crate::local::Local;
use crate::status::{ElectionCause, PeerEvent};
use crate::time::{Mono, Now};

/// Maximum timeout of a leadership transfer caused by a slow disk, in ms.
const TRANSFER_MAX_MS: u64 = 1_000;

/// Ends a leadership that has failed. If the other voters are a quorum, this server briefly stays out of the next
/// election so that one of them can win.
pub(crate) fn fail(why: String, local: &mut Local, out: &mut Outputs) -> RoleOver {
    let me = local.cfg.sid;
    if local.ensemble.is_quorum_of(|sid| sid != me) {
        local.election.abstain();
        out.push(Output::Event(PeerEvent::Abstains));
    }
    RoleOver(why)
}

impl Leading {
    /// Steps down in discovery or synchronization, unless a quorum is connected and one of its servers is still at
    /// work. As in Apache, each step may take `initLimit`.
    pub(super) fn check_progress(
        &mut self,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        let step_ms = local.election.backoff_ms(local.ticks(local.cfg.init_limit));
        let is_recent = |at: Mono| now.mono < at.plus(step_ms);
        // Followers that hear nothing from this server keep connecting again, which is no progress.
        let is_first_attempt = |link: &Link| {
            link.sid
                .is_some_and(|sid| !self.disconnected.contains_key(&sid))
        };
        let is_working = |link: &Link| {
            let is_promising = link.state == LinkState::ExpectAckEpoch && is_first_attempt(link);
            (is_promising || link.state == LinkState::ExpectNewLeaderAck)
                && is_recent(link.last_contact_at)
        };

        let has_progress = local
            .ensemble
            .is_quorum(self.followers(|_| true).chain([self.me]))
            && (self
                .followers(is_working)
                .any(|sid| local.ensemble.is_voter(sid))
                || local.disk.busy_since().is_some_and(is_recent));

        if has_progress {
            self.stage_deadline = local.awake.next_wakeup();
            return Ok(());
        }
        let why = format!(
            "no quorum of followers in time, in phase {:?}",
            self.phase()
        );
        Err(fail(why, local, out))
    }

    /// Whether the voter `sid` has left the synchronization, and the remaining voters are no quorum. It cannot return,
    /// because it joins only a leader that a quorum follows.
    pub(crate) fn is_stranded_without(&self, sid: Sid, ensemble: &Ensemble) -> bool {
        matches!(self.stage, Stage::Synchronization { .. })
            && self.disconnected.contains_key(&sid)
            && !ensemble.is_quorum(self.followers(|_| true).chain([self.me]))
    }

    /// Steps down if the leader's slow disk blocks the ensemble, and a quorum of followers has long been ahead of it.
    /// Tries a leadership transfer once, and otherwise ends the role immediately.
    pub(super) fn check_disk(
        &mut self,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        self.outpaced_since = self
            .is_outpaced(local)
            .then(|| self.outpaced_since.unwrap_or(now.mono));
        if !self.is_disk_slow(local, now) {
            self.is_stepping_down = false;
            return Ok(());
        }
        let lead_ms = local.election.backoff_ms(local.disk_stall_ms());
        let is_far_behind = self
            .outpaced_since
            .is_some_and(|at| at.plus(lead_ms) <= now.mono);
        // The followers commit without an established leader's disk, until its backlog stops the proposals.
        let blocks = self.stage.broadcast().is_none() || Self::is_disk_backlog_full(local);
        if self.is_transferring() || !is_far_behind || !blocks {
            return Ok(());
        }
        if !std::mem::replace(&mut self.is_stepping_down, true) {
            let state = ServerState::Leading;
            out.push(Output::Event(PeerEvent::DiskTooSlow { state }));
            let timeout_ms = TRANSFER_MAX_MS.min(local.disk_stall_ms());
            let cause = ElectionCause::Transfer;
            if let Ok(role) = self.begin_transfer(None, cause, timeout_ms, local, now, out) {
                return role;
            }
        }
        Err(fail("its disk is too slow".into(), local, out))
    }

    /// Whether the current disk operation has taken long enough to justify a change of leader. With a full backlog,
    /// every flush pauses all writes, so an established leader does not wait for a stall.
    fn is_disk_slow(&self, local: &Local, now: Now) -> bool {
        if self.stage.broadcast().is_none() {
            return local.is_disk_stalled();
        }
        let is_overdue = |at: Mono| at.plus(local.cfg.tick_ms / 2) <= now.mono;
        local.awake.may_time_out() && local.disk.busy_since().is_some_and(is_overdue)
    }

    /// Whether a quorum of followers has completed a write that the leader's disk has not.
    fn is_outpaced(&self, local: &Local) -> bool {
        let is_ahead = |link: &Link| match &self.stage {
            Stage::Discovery { .. } | Stage::EpochAcks(_) => link.has_acked_epoch(),
            Stage::Synchronization { .. } => link.state == LinkState::AwaitActivation,
            Stage::Broadcast(b) => link
                .sid
                .zip(local.disk.oldest_append())
                .is_some_and(|(sid, zxid)| b.acked_by(sid) >= zxid),
        };
        !local.disk.is_idle() && local.ensemble.is_quorum(self.followers(is_ahead))
    }
}
