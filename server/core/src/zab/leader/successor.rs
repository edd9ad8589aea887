//! Chooses the successor for a leadership transfer, among the voters that a quorum can reach.
//!
//! A follower's link shows only that the follower can dial the leader. Its own name may still resolve to an old address,
//! for as long as DNS caches it. So each voter first opens a connection to the candidates, and reports success. The
//! leader keeps proposing meanwhile.

use std::collections::BTreeSet;

use zk_wire::Sid;
use zk_wire::quorum::{Packet, TransferPacket as Step};

use super::link::Link;
use super::transfer::Transfer;
use super::{Leading, RoleOver};
use crate::io::{Output, Outputs, probe_answer};
use crate::local::Local;
use crate::status::{ElectionCause, NO_REACHABLE_SUCCESSOR, PeerEvent};
use crate::time::{Mono, Now};

/// Time in ms between two rounds of probes. In the first round, only the best candidate is accepted.
const PROBE_INTERVAL_MS: u64 = 300;

/// A search for a successor in progress.
#[derive(Debug)]
pub(super) struct SuccessorSearch {
    /// The only acceptable successor, if the request names one.
    wanted: Option<Sid>,
    cause: ElectionCause,
    timeout_ms: u64,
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
        sid == self.me || links.any(|(voter, link)| voter == sid && link.capabilities.probes)
    }

    /// Whether a quorum can follow `candidate`. A request without a target may precede this server's stop, so then it counts
    /// only if the followers are no quorum. Apache servers and earlier releases can neither send nor answer a probe.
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

    /// Records that the voter `from` has reached `candidate`.
    pub(crate) fn reached(
        &mut self,
        from: Sid,
        candidate: Sid,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        let are_voters = local.ensemble.is_voter(from) && local.ensemble.is_voter(candidate);
        let Some(search) = self.search.as_mut().filter(|_| are_voters) else {
            return Ok(());
        };
        search.reached.insert((from, candidate));
        self.continue_search(local, now, out)
    }

    /// Starts the transfer if a successor is found. Otherwise repeats the probes, or gives up when the time is over.
    pub(super) fn continue_search(
        &mut self,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        let Some(mut search) = self.search.take() else {
            return Ok(());
        };
        let candidates = self.candidates(search.wanted, local);
        let is_over = search.fails_at() <= now.mono;
        let accepts_any = is_over || search.began_at.plus(PROBE_INTERVAL_MS) <= now.mono;
        let accepted = if accepts_any { candidates.len() } else { 1 };
        let mut accepted = candidates.iter().copied().take(accepted);
        let found = accepted.find(|sid| self.is_reachable(*sid, &search, local));
        if let Some(to) = found {
            self.transfer = Some(Transfer::new(
                to,
                search.cause,
                now.mono.plus(search.timeout_ms),
            ));
            return self.continue_transfer(local, out);
        }
        if is_over {
            let reason = NO_REACHABLE_SUCCESSOR.to_owned();
            out.push(Output::Event(PeerEvent::TransferRefused { reason }));
            return Ok(());
        }
        if search.probe_at <= now.mono {
            search.probe_at = now.mono.plus(PROBE_INTERVAL_MS);
            self.send_probes(&candidates, &search, local, out);
        }
        self.search = Some(search);
        Ok(())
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
            .filter(|(sid, link)| candidates.contains(sid) && link.capabilities.probes);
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
