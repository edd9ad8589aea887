//! Chooses the successor for a leadership transfer, among the voters that a quorum can reach.
//!
//! A follower's link shows only that the follower can dial the leader. Its own name may still resolve to an old address,
//! for as long as DNS caches it. So each voter first opens a connection to the candidates, and reports success. The
//! leader keeps proposing meanwhile.

use std::collections::BTreeSet;

use zk_wire::Sid;
use zk_wire::quorum::{Packet, TransferPacket as Step};

use super::Leading;
use super::link::Link;
use crate::io::{Output, Outputs, probe_answer};
use crate::local::Local;
use crate::status::{ElectionCause, TransferRefusal};
use crate::time::{Mono, Now};

/// Time in ms between two rounds of probes. In the first round, only the best candidate is accepted.
const PROBE_INTERVAL_MS: u64 = 300;

/// A search for a successor in progress.
#[derive(Debug)]
pub(super) struct SuccessorSearch {
    /// The only acceptable successor, if the request names one.
    wanted: Option<Sid>,
    pub(super) cause: ElectionCause,
    pub(super) timeout_ms: u64,
    began_at: Mono,
    probe_at: Mono,
    /// Each voter, with a candidate that it has reached.
    reached: BTreeSet<(Sid, Sid)>,
}

impl SuccessorSearch {
    pub(super) fn new(
        wanted: Option<Sid>,
        cause: ElectionCause,
        timeout_ms: u64,
        now: Mono,
    ) -> Self {
        Self {
            wanted,
            cause,
            timeout_ms,
            began_at: now,
            probe_at: now,
            reached: BTreeSet::new(),
        }
    }

    /// Records that `voter` has opened a connection to `candidate`.
    pub(super) fn record(&mut self, voter: Sid, candidate: Sid) {
        self.reached.insert((voter, candidate));
    }

    fn fails_at(&self) -> Mono {
        self.began_at.plus(self.timeout_ms)
    }

    pub(super) fn deadline(&self) -> Mono {
        self.probe_at.min(self.fails_at())
    }
}

impl Leading {
    fn voter_links(&self, local: &Local) -> impl Iterator<Item = (Sid, &Link)> {
        let links = self.links.values();
        let links = links.filter(|link| !link.observer && link.is_responsive());
        links.filter_map(|link| Some((link.sid.filter(|sid| local.ensemble.is_voter(*sid))?, link)))
    }

    /// Returns the synchronized voters, or only `wanted`. The best is first: it supports transfers, and has acknowledged
    /// the highest zxid.
    pub(super) fn candidates(&self, wanted: Option<Sid>, local: &Local) -> Vec<Sid> {
        let acked = |sid| self.stage.broadcast().map(|b| b.acked_by(sid));
        let ranked: BTreeSet<_> = (self.voter_links(local))
            .filter(|(sid, _)| wanted.is_none_or(|wanted| wanted == *sid))
            .map(|(sid, link)| (link.capabilities.transfer, acked(sid), sid))
            .collect();
        ranked.into_iter().rev().map(|(.., sid)| sid).collect()
    }

    fn supports_probes(&self, sid: Sid, local: &Local) -> bool {
        let mut links = self.voter_links(local);
        sid == self.me || links.any(|(voter, link)| voter == sid && link.capabilities.quorate)
    }

    /// Whether a quorum of voters has reached `candidate`. Apache servers cannot send or answer a probe, so
    /// they count as having reached it.
    ///
    /// A request without a target may come from this server's shutdown. This server is then left out of the quorum,
    /// unless the followers alone are too few.
    fn is_reachable(&self, candidate: Sid, search: &SuccessorSearch, local: &Local) -> bool {
        let mut voters: Vec<Sid> = self.voter_links(local).map(|(sid, _)| sid).collect();
        if search.wanted.is_some() || !local.ensemble.is_quorum(voters.iter().copied()) {
            voters.push(self.me);
        }
        voters.retain(|voter| {
            *voter == candidate
                || search.reached.contains(&(*voter, candidate))
                || !self.supports_probes(*voter, local)
                || !self.supports_probes(candidate, local)
        });
        local.ensemble.is_quorum(voters)
    }

    /// Returns a successor that a quorum has reached. If there is none yet, repeats the probes when they are due.
    pub(super) fn find_successor(
        &self,
        search: &mut SuccessorSearch,
        local: &Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<Option<Sid>, TransferRefusal> {
        let candidates = self.candidates(search.wanted, local);
        let is_over = search.fails_at() <= now.mono;
        let accepts_any = is_over || search.began_at.plus(PROBE_INTERVAL_MS) <= now.mono;
        let accepted = if accepts_any { candidates.len() } else { 1 };
        let mut accepted = candidates.iter().copied().take(accepted);
        let found = accepted.find(|sid| self.is_reachable(*sid, search, local));
        if found.is_some() {
            return Ok(found);
        }
        if is_over {
            return Err(TransferRefusal::NoReachableSuccessor);
        }
        if search.probe_at <= now.mono {
            search.probe_at = now.mono.plus(PROBE_INTERVAL_MS);
            self.send_probes(&candidates, search, local, out);
        }
        Ok(None)
    }

    fn send_probes(
        &self,
        candidates: &[Sid],
        search: &SuccessorSearch,
        local: &Local,
        out: &mut Outputs,
    ) {
        let targets = self
            .voter_links(local)
            .filter(|(sid, link)| candidates.contains(sid) && link.capabilities.quorate);
        for (sid, answer) in
            targets.filter_map(|(sid, link)| Some((sid, probe_answer(link.instance?))))
        {
            let must_probe = |voter: Sid| {
                voter != sid
                    && self.supports_probes(voter, local)
                    && !search.reached.contains(&(voter, sid))
            };
            out.extend(must_probe(self.me).then_some(Output::Probe { sid, answer }));
            for link in
                self.links_where(|_, link| link.is_serving() && link.sid.is_some_and(must_probe))
            {
                let packet = Packet::Transfer(Step::Probe(sid, answer));
                out.push(Output::ToLink { link, packet });
            }
        }
    }
}
