//! Digest comparison: when a server's tree diverges, finds the correct digest by quorum so that the others can repair
//! themselves.
//!
//! ```text
//! learner --DIFFERS--> leader --ASK--> all learners that support it --DIGEST--> leader
//!                      leader --OUTVOTED--> learners whose digest differs from the quorum's
//! ```
//!
//! All servers are queried between the same two transactions, so their trees must be equal. An outvoted server stops
//! serving until a leader's snapshot has replaced its state; an outvoted leader transfers the leadership first. If no
//! quorum agrees on a digest, no server is repaired, because the correct state is unknown.

use std::collections::BTreeMap;

use zk_wire::quorum::{ComparisonPacket as Step, Packet};
use zk_wire::{Sid, Zxid};

use super::link::LinkState;
use super::{Leading, RoleOver};
use crate::ensemble::Ensemble;
use crate::io::{LinkId, Output, Outputs};
use crate::local::Local;
use crate::status::{ElectionCause, PeerEvent};
use crate::time::{Mono, Now};

/// One round of collecting and comparing the servers' tree digests.
#[derive(Debug)]
pub(super) struct DigestComparison {
    /// The last applied zxid when the digests were requested. Digests for any other zxid are ignored.
    zxid: Zxid,
    /// The deadline of this comparison. No new comparison starts before it.
    until: Mono,
    /// The tree digest that each server has reported.
    digests: BTreeMap<Sid, u64>,
    /// Whether a quorum has agreed on a digest, or the lack of agreement has been reported.
    is_over: bool,
}

impl DigestComparison {
    /// Returns the digest that a quorum of voters has reported, if any.
    fn quorum_digest(&self, ensemble: &Ensemble) -> Option<u64> {
        let with = |digest: u64| {
            let same = self.digests.iter().filter(move |(_, d)| **d == digest);
            same.map(|(sid, _)| *sid)
        };
        let mut all = self.digests.values();
        all.find(|d| ensemble.is_quorum(with(**d))).copied()
    }
}

impl Leading {
    /// Requests the tree digest of every learner that supports digest comparison, unless a comparison started within
    /// the last `syncLimit` ticks. While a follower may be ahead through an early commit, the request is postponed.
    pub(super) fn start_comparison(&mut self, local: &Local, now: Now, out: &mut Outputs) {
        let in_progress = self.comparison.as_ref().is_some_and(|c| now.mono < c.until);
        let Some(b) = self
            .stage
            .broadcast()
            .filter(|_| !in_progress && !self.standalone)
        else {
            return;
        };
        self.is_comparison_due = b.offers.any_after(b.committed());
        if self.is_comparison_due {
            return;
        }
        for (id, link) in &self.links {
            if link.state == LinkState::Serving && link.capabilities.transfer {
                let packet = Packet::Comparison(Step::Ask);
                out.push(Output::ToLink { link: *id, packet });
            }
        }
        self.comparison = Some(DigestComparison {
            zxid: local.db.last_applied(),
            until: now.mono.plus(local.ticks(local.cfg.sync_limit)),
            digests: [(self.me, local.db.digest())].into(),
            is_over: false,
        });
    }

    /// Handles a learner's report of a digest mismatch, or its reply to a digest request.
    pub(super) fn comparison_packet(
        &mut self,
        id: LinkId,
        step: Step,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        match step {
            Step::Differs => self.start_comparison(local, now, out),
            Step::Digest { zxid, digest } => {
                let sid = self.links.get(&id).and_then(|link| link.sid);
                let asked = self.comparison.as_mut().filter(|c| c.zxid == zxid);
                if let (Some(sid), Some(comparison)) = (sid, asked) {
                    comparison.digests.insert(sid, digest);
                    return self.resolve_comparison(local, now, out);
                }
            }
            Step::Ask | Step::Outvoted => {}
        }
        Ok(())
    }

    /// Once a quorum agrees on a digest, notifies every server that reported a different one.
    fn resolve_comparison(
        &mut self,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        let Some(comparison) = &mut self.comparison else {
            return Ok(());
        };
        let Some(right) = comparison.quorum_digest(&local.ensemble) else {
            return Ok(());
        };
        comparison.is_over = true;
        let outvoted = comparison.digests.extract_if(.., |_, d| *d != right);
        let outvoted: Vec<Sid> = outvoted.map(|(sid, _)| sid).collect();
        if outvoted.contains(&self.me) {
            return self.step_down_outvoted(local, now, out);
        }
        for (id, link) in &self.links {
            if let Some(sid) = link.sid.filter(|sid| outvoted.contains(sid)) {
                out.push(Output::Event(PeerEvent::Outvoted { sid }));
                let packet = Packet::Comparison(Step::Outvoted);
                out.push(Output::ToLink { link: *id, packet });
            }
        }
        Ok(())
    }

    /// Handles a quorum disagreeing with this leader's own digest: transfers the leadership to a voter of that quorum.
    fn step_down_outvoted(
        &mut self,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        local.mark_outvoted(out);
        let agree = |c: &DigestComparison| c.digests.keys().copied().collect::<Vec<_>>();
        let agree = self.comparison.as_ref().map(agree).unwrap_or_default();
        let voters = agree
            .into_iter()
            .filter(|sid| local.ensemble.is_voter(*sid));
        let b = self.stage.broadcast();
        let to = voters.max_by_key(|sid| b.map(|b| b.acked_by(*sid)));
        let timeout_ms = local.ticks(local.cfg.sync_limit);
        self.begin_transfer(to, ElectionCause::Transfer, timeout_ms, local, now, out)
            .map_err(|why| RoleOver(format!("its data differs from that of a quorum, and {why}")))?
    }

    /// Reports a digest comparison that has reached its deadline without a quorum agreeing.
    pub(super) fn check_comparison_timeout(&mut self, now: Now, out: &mut Outputs) {
        if let Some(comparison) = &mut self.comparison
            && comparison.until <= now.mono
            && !std::mem::replace(&mut comparison.is_over, true)
        {
            let digests = comparison.digests.clone().into_iter().collect();
            out.push(Output::Event(PeerEvent::NoDigestQuorum { digests }));
        }
    }
}
