//! Leadership confirmation: proves that no later epoch was established when a request arrived.
//!
//! This is Raft's ReadIndex. The leader sends a numbered PING, a probe, after the request has arrived. A follower that
//! answers has not promised a later epoch, and a later leader needs the promise of at least one member of any quorum.
//! One round is in flight at a time, and the requests that arrive meanwhile share the next. The commit of a later
//! proposal proves the same. No clock is involved.

use std::collections::VecDeque;

use zk_wire::quorum::{Packet, probe_zxid};
use zk_wire::{Sid, Zxid};

use super::broadcast::{Broadcast, Syncing};
use super::link::Link;
use super::{Leading, Stage};
use crate::io::{LinkId, Output, Outputs};
use crate::local::Local;
use crate::time::Now;
use crate::zab::Renewer;

/// The action that waits for a confirmation.
#[derive(Debug, Clone, Copy)]
pub(super) enum Confirmed {
    /// A sync, which then waits for the commit of all earlier proposals.
    Sync(Syncing),
    /// A lease renewal.
    Renewal { renewer: Renewer, all_alive: bool },
    /// The rejection of a learner whose data is from a later epoch.
    ForeignHistory(LinkId),
}

#[derive(Debug)]
pub(super) struct Waiter {
    /// The first round that starts after its arrival.
    round: u64,
    /// The last proposal at its arrival.
    after: Zxid,
    action: Confirmed,
}

impl Waiter {
    pub(super) fn run(self, b: &mut Broadcast, local: &mut Local, now: Now, out: &mut Outputs) {
        match self.action {
            Confirmed::Sync(who) => b.sync_behind(self.after, who, local, now, out),
            Confirmed::Renewal { renewer, all_alive } => renewer.complete(all_alive, local, out),
            Confirmed::ForeignHistory(link) => {
                let packet = Packet::ForeignHistory;
                out.push(Output::ToLink { link, packet });
            }
        }
    }
}

/// The rounds of one leadership.
#[derive(Debug, Default)]
pub(super) struct Confirmations {
    /// The last round that was started. Invariant: `confirmed` or `confirmed + 1`.
    started: u64,
    /// The last round that a quorum has answered.
    confirmed: u64,
    /// In order of arrival, which is also the order of their rounds and of the replies on each link.
    waiters: VecDeque<Waiter>,
}

impl Confirmations {
    /// The number of syncs among the waiters.
    pub(super) fn syncs_len(&self) -> u64 {
        let is_sync = |waiter: &&Waiter| matches!(waiter.action, Confirmed::Sync(_));
        self.waiters.iter().filter(is_sync).count() as u64
    }

    /// Takes the oldest waiter if it arrived before `zxid` was proposed, which a quorum has now acknowledged.
    pub(super) fn confirmed_by(&mut self, zxid: Zxid) -> Option<Waiter> {
        self.waiters.pop_front_if(|waiter| waiter.after < zxid)
    }

    /// Sends the probe of the round in flight, if there is one, to a follower.
    pub(super) fn probe(&self, id: LinkId, link: &Link, out: &mut Outputs) {
        if self.started > self.confirmed && link.is_serving() && !link.observer {
            let packet = Packet::Ping {
                zxid: probe_zxid(self.started),
            };
            out.push(Output::ToLink { link: id, packet });
        }
    }
}

impl Leading {
    /// Runs `action` once the leadership is confirmed. The learner on the link `from` sent the request, so it followed
    /// this leader after the request was made, and counts without a probe.
    pub(super) fn confirm(
        &mut self,
        action: Confirmed,
        from: Option<LinkId>,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) {
        let is_proven = self.confirmations.waiters.is_empty()
            && self.has_quorum(local, |id, _| Some(id) == from);
        let is_skipped = local.cfg.like_apache && from.is_some()
            || local.cfg.bugs.sync_without_round_trip()
                && matches!(action, Confirmed::Sync(_))
                && self.confirmations.syncs_len() == 0
                && self.has_quorum(local, |_, link| {
                    now.mono < link.heard_at.plus(local.ticks(3))
                });
        let Stage::Broadcast(b) = &mut self.stage else {
            return;
        };
        let waiter = Waiter {
            round: self.confirmations.started + 1,
            after: b.last(),
            action,
        };
        if is_proven || is_skipped {
            waiter.run(b, local, now, out);
        } else {
            self.confirmations.waiters.push_back(waiter);
            self.advance_confirmations(local, now, out);
        }
    }

    /// A learner has answered the probe of `round`.
    pub(super) fn probe_answered(
        &mut self,
        id: LinkId,
        round: u64,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) {
        let link = self.links.get_mut(&id);
        if let Some(link) = link.filter(|_| round <= self.confirmations.started) {
            link.answered_round = link.answered_round.max(round);
        }
        self.advance_confirmations(local, now, out);
    }

    /// Completes the round in flight if a quorum has answered it, and starts the next one if a request waits for it.
    pub(super) fn advance_confirmations(&mut self, local: &mut Local, now: Now, out: &mut Outputs) {
        while !self.serves_nobody() {
            let Confirmations {
                started, confirmed, ..
            } = self.confirmations;
            if started == confirmed {
                if self.confirmations.waiters.is_empty() {
                    return;
                }
                self.confirmations.started += 1;
                for (id, link) in &self.links {
                    self.confirmations.probe(*id, link, out);
                }
                continue;
            }
            if !self.has_quorum(local, |_, link| link.answered_round == started) {
                return;
            }
            self.confirmations.confirmed = started;
            let waiters = &mut self.confirmations.waiters;
            while let Some(waiter) = waiters.pop_front_if(|waiter| waiter.round <= started)
                && let Stage::Broadcast(b) = &mut self.stage
            {
                waiter.run(b, local, now, out);
            }
        }
    }

    /// Whether this server and the serving followers for which `counts` is true are a quorum.
    fn has_quorum(&self, local: &Local, counts: impl Fn(LinkId, &Link) -> bool) -> bool {
        let follows = |sid: Sid| {
            let mut links = self.links.iter();
            links.any(|(id, link)| {
                link.sid == Some(sid) && link.is_serving() && !link.observer && counts(*id, link)
            })
        };
        local
            .ensemble
            .is_quorum_of(|sid| sid == self.me || follows(sid))
    }
}
