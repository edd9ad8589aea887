//! Whose data is right when that of a server differs: that of a quorum.
//!
//! ```text
//! learner --DIFFERS--> leader --ASK--> all learners that know this --DIGEST--> leader
//!                      leader --OUTVOTED--> learners that have another tree than a quorum
//! ```
//! Everybody is asked between the same two transactions, so the trees have to be the same. Who is outvoted serves
//! nobody until a leader's state has replaced its own; a leader transfers the leadership first. Without a quorum that
//! agrees nothing is done: nobody can tell who is right.

use std::collections::BTreeMap;

use zk_wire::quorum::{Comparison as Step, Packet};
use zk_wire::{Sid, Zxid};

use super::link::LinkState;
use super::{Leading, RoleOver};
use crate::io::{LinkId, Output, Outputs};
use crate::local::Local;
use crate::status::{ElectionCause, PeerEvent};
use crate::time::{Mono, Now};

/// One round of questions.
#[derive(Debug)]
pub(super) struct Comparison {
    /// The last transaction when everybody was asked.
    zxid: Zxid,
    /// Until then answers count, and no other round begins.
    until: Mono,
    /// The digest that each server has.
    digests: BTreeMap<Sid, u64>,
    /// Whether it is known who is right, or said that nobody can tell.
    is_over: bool,
}

impl Comparison {
    /// The digest that a quorum of the voters has.
    fn right(&self, local: &Local) -> Option<u64> {
        let with = |digest: u64| {
            let same = self.digests.iter().filter(move |(_, d)| **d == digest);
            same.map(|(sid, _)| *sid)
        };
        let mut all = self.digests.values();
        all.find(|d| local.ensemble.is_quorum(with(**d))).copied()
    }
}

impl Leading {
    /// Asks everybody for the digest of its tree, unless that was done just before.
    pub(super) fn compare(&mut self, local: &Local, now: Now, out: &mut Outputs) {
        let under_way = self.comparison.as_ref().is_some_and(|c| now.mono < c.until);
        if under_way || self.standalone || self.stage.broadcast().is_none() {
            return;
        }
        for (id, link) in &self.links {
            if link.state == LinkState::Serving && link.supports_transfer {
                let packet = Packet::Comparison(Step::Ask);
                out.push(Output::ToLink { link: *id, packet });
            }
        }
        self.comparison = Some(Comparison {
            zxid: local.db.last_applied(),
            until: now.mono.plus(local.ticks(local.cfg.sync_limit)),
            digests: [(self.me, local.db.digest())].into(),
            is_over: false,
        });
    }

    /// A learner says something about its tree.
    pub(super) fn comparison_packet(
        &mut self,
        id: LinkId,
        step: Step,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        match step {
            Step::Differs => self.compare(local, now, out),
            Step::Digest { zxid, digest } => {
                let sid = self.links.get(&id).and_then(|link| link.sid);
                let asked = self.comparison.as_mut().filter(|c| c.zxid == zxid);
                if let (Some(sid), Some(comparison)) = (sid, asked) {
                    comparison.digests.insert(sid, digest);
                    return self.judge(local, now, out);
                }
            }
            Step::Ask | Step::Outvoted => {}
        }
        Ok(())
    }

    /// Once a quorum has the same tree, whoever has another one is informed.
    fn judge(&mut self, local: &mut Local, now: Now, out: &mut Outputs) -> Result<(), RoleOver> {
        let Some(comparison) = &mut self.comparison else {
            return Ok(());
        };
        let Some(right) = comparison.right(local) else {
            return Ok(());
        };
        comparison.is_over = true;
        let outvoted = comparison.digests.extract_if(.., |_, d| *d != right);
        let outvoted: Vec<Sid> = outvoted.map(|(sid, _)| sid).collect();
        if outvoted.contains(&self.me) {
            return self.outvoted(local, now, out);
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

    /// A quorum has another tree than this leader: one of it leads on.
    fn outvoted(&mut self, local: &mut Local, now: Now, out: &mut Outputs) -> Result<(), RoleOver> {
        local.is_outvoted(out);
        let agree = |c: &Comparison| c.digests.keys().copied().collect::<Vec<_>>();
        let agree = self.comparison.as_ref().map(agree).unwrap_or_default();
        let voters = agree
            .into_iter()
            .filter(|sid| local.ensemble.is_voter(*sid));
        let b = self.stage.broadcast();
        let to = voters.max_by_key(|sid| b.map(|b| b.acked_by(*sid)));
        let patience_ms = local.ticks(local.cfg.sync_limit);
        self.transfer(to, ElectionCause::Transfer, patience_ms, local, now, out)
            .unwrap_or_else(|why| {
                Err(RoleOver(format!(
                    "its data differs from that of a quorum, and {why}"
                )))
            })
    }

    /// Says it when time is over and nobody can tell who is right.
    pub(super) fn end_comparison(&mut self, now: Now, out: &mut Outputs) {
        if let Some(comparison) = &mut self.comparison
            && comparison.until <= now.mono
            && !std::mem::replace(&mut comparison.is_over, true)
        {
            let digests = comparison.digests.clone().into_iter().collect();
            out.push(Output::Event(PeerEvent::NobodyIsRight { digests }));
        }
    }
}
