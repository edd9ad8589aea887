//! The leader's side of early commits, which save a write at a follower its second round trip.
//!
//! ```text
//! follower  --REQUEST-->  leader  --PROPOSAL-->  follower: flushes
//!                         flushes --CommitIfLogged--> follower: applies, replies, and sends its ACK
//! ```
//!
//! A transaction is decided once a quorum has it on disk, whichever server learns that first. If the leader and one follower
//! are a quorum, the leader *offers* that follower every transaction that it has flushed. The follower applies those that
//! it has flushed too (`learner/early_commit.rs`), and is then ahead of the leader. Three rules follow from that:
//!
//! - No offer is made while a reconfiguration is proposed, because the quorum is about to change.
//! - A follower that reconnects is synchronized only after the commit of everything that it was offered. TRUNC or SNAP
//!   would otherwise remove one of the two copies of an acknowledged write.
//! - A digest comparison stops the offers and waits for their commit, so that all servers answer for the same zxid.
//!
//! Every transaction still gets its COMMIT, so a follower may ignore any offer.

use std::collections::BTreeMap;

use zk_wire::quorum::Packet;
use zk_wire::{Sid, Zxid};

use super::link::LinkState;
use super::{Leading, RoleOver, Stage};
use crate::io::{LinkId, Output, Outputs};
use crate::local::Local;
use crate::time::Now;

/// The last zxid that each follower was offered in this epoch. An entry outlives the follower's link.
#[derive(Debug, Default)]
pub(super) struct Offers(BTreeMap<Sid, Zxid>);

impl Offers {
    /// Returns the last zxid that `sid` may have committed early, or zero.
    pub(super) fn made_to(&self, sid: Sid) -> Zxid {
        self.0.get(&sid).copied().unwrap_or_default()
    }

    /// Whether any follower may have committed a transaction after `zxid`.
    pub(super) fn any_after(&self, zxid: Zxid) -> bool {
        self.0.values().any(|offered| *offered > zxid)
    }
}

impl Leading {
    /// Offers the transactions up to `durable`, which this server has just flushed, to each follower that completes a
    /// quorum.
    pub(super) fn offer_early_commit(&mut self, durable: Zxid, local: &Local, out: &mut Outputs) {
        let Stage::Broadcast(b) = &mut self.stage else {
            return;
        };
        let is_stable = local.ensemble.proposed().is_none() && b.deposed_until().is_none();
        if durable <= b.committed() || !is_stable || self.is_comparison_due {
            return;
        }
        for (id, link) in &self.links {
            if let Some(sid) = link.sid
                && link.commits_early
                && link.is_serving()
                && local
                    .ensemble
                    .is_quorum_of(|voter| voter == self.me || voter == sid)
            {
                b.offers.0.insert(sid, durable);
                let packet = Packet::CommitIfLogged(durable);
                out.push(Output::ToLink { link: *id, packet });
            }
        }
    }

    /// Starts synchronizing a learner, or makes it wait if it may have committed more than this server has.
    pub(super) fn sync_after_early_commits(
        &mut self,
        id: LinkId,
        last_zxid: Zxid,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) {
        if let (Some(b), Some(link)) = (self.stage.broadcast(), self.links.get_mut(&id))
            && let Some(sid) = link.sid
            && b.offers.made_to(sid) > b.committed()
        {
            link.state = LinkState::AwaitCommit {
                last_zxid,
                progress_at: now.mono,
            };
            return;
        }
        self.start_sync(id, last_zxid, local, out);
    }

    /// Retries the synchronizations and the digest comparison that wait for the commit of offered transactions.
    pub(super) fn resume_after_commit(&mut self, local: &mut Local, now: Now, out: &mut Outputs) {
        let waiting = self.links.iter().filter_map(|(id, link)| {
            let LinkState::AwaitCommit { last_zxid, .. } = link.state else {
                return None;
            };
            Some((*id, last_zxid))
        });
        for (id, last_zxid) in waiting.collect::<Vec<_>>() {
            self.sync_after_early_commits(id, last_zxid, local, now, out);
        }
        if self.is_comparison_due {
            self.start_comparison(local, now, out);
        }
    }

    /// Ends the leadership if a follower has waited for half a tick without any commit. The commit then needs that
    /// follower's own copy, and only an election can count it.
    pub(super) fn check_waiting_voters(&self, local: &Local, now: Now) -> Result<(), RoleOver> {
        let mut stuck = self.followers(|link| {
            matches!(link.state, LinkState::AwaitCommit { progress_at, .. }
                if progress_at.plus(local.cfg.tick_ms / 2) <= now.mono)
        });
        match stuck.next().filter(|_| local.awake.may_time_out()) {
            Some(sid) => Err(RoleOver(format!(
                "server {sid} may have committed transactions early, and no other follower acknowledges them"
            ))),
            None => Ok(()),
        }
    }
}
