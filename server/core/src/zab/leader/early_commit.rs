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
//! - The history that synchronizes a returning follower includes everything that it was offered, as if that were committed.
//!   TRUNC or SNAP would otherwise remove one of the two copies of an acknowledged write. The follower serves only after
//!   it has flushed this history, and by then the two servers have decided those transactions.
//! - A digest comparison stops the offers and waits for their commit, so that all servers answer for the same zxid.
//!
//! Every offered transaction still gets its COMMIT, so a follower may ignore any offer.

use zk_wire::Zxid;
use zk_wire::quorum::Packet;

use super::broadcast::Broadcast;
use super::{Leading, Stage};
use crate::db::LogEntry;
use crate::io::{LinkId, Output, Outputs};
use crate::local::Local;
use crate::local::history::SyncPlan;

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
                && link.capabilities.early_commit
                && link.is_serving()
                && local
                    .ensemble
                    .is_quorum_of(|voter| voter == self.me || voter == sid)
            {
                b.offers.record(sid, durable);
                let packet = Packet::CommitIfLogged(durable);
                out.push(Output::ToLink { link: *id, packet });
            }
        }
    }

    /// Returns the uncommitted proposals that the learner of the link `id` was offered on an earlier link.
    pub(super) fn offered_to(&self, id: LinkId) -> Vec<LogEntry> {
        let Some((b, offered)) = self.open_offer(id) else {
            return Vec::new();
        };
        b.proposals()
            .take_while(|entry| entry.zxid() <= offered)
            .cloned()
            .collect()
    }

    /// Plans the synchronization of a learner whose log ends with an uncommitted proposal, so that it keeps the offered
    /// ones. `None` if it has no such proposal or no such offer.
    pub(super) fn plan_for_offered(&self, id: LinkId, last_zxid: Zxid) -> Option<SyncPlan> {
        let (b, offered) = self.open_offer(id)?;
        let is_proposal = b.proposals().any(|entry| entry.zxid() == last_zxid);
        is_proposal.then_some(match last_zxid <= offered {
            true => SyncPlan::Diff,
            false => SyncPlan::Trunc { keep: offered },
        })
    }

    /// Returns the last zxid that was offered to the server id of a link, unless it is committed.
    fn open_offer(&self, id: LinkId) -> Option<(&Broadcast, Zxid)> {
        let b = self.stage.broadcast()?;
        let offered = b.offers.made_to(self.links.get(&id)?.sid?);
        (offered > b.committed()).then_some((b, offered))
    }
}
