//! Leadership transfer: the leader passes its role to a chosen successor without waiting for a timeout.
//!
//! ```text
//! leader                                   successor             other learners that support it
//!   | finds a successor that a quorum can reach (`successor.rs`)
//!   | stops proposing, queues new requests
//!   | waits until all is committed and durable on the successor
//!   |-- OFFER last zxid ------------------->|
//!   |<- ACCEPTED ---------------------------| ends its role, leads
//!   |-- FOLLOW successor ------------------------------------------->| end their role, follow it
//!   | ends its role, follows the successor
//! ```
//!
//! The transfer replaces only the election. The successor still runs discovery and synchronization, so a failed
//! transfer costs time but never safety. A transfer from the leader to itself starts a new epoch before the zxids run
//! out.
//!
//! If the successor does not support transfers, or the servers that do are not a quorum, the leader steps down and
//! votes for its successor with a zxid above any real one.

use zk_wire::quorum::{Packet, TransferPacket as Step};
use zk_wire::{Sid, Zxid};

use super::successor::SuccessorSearch;
use super::{Leading, RoleOver, Stage};
use crate::election::{ElectionMemory, Successor};
use crate::ensemble::Ensemble;
use crate::io::{LinkId, Output, Outputs};
use crate::local::Local;
use crate::status::{ElectionCause, PeerEvent, TransferRefusal};
use crate::time::{Mono, Now};

/// Maximum number of requests that the leader queues during a leadership transfer. The transfer is aborted if more
/// arrive.
const TRANSFER_BACKLOG_MAX: usize = 20_000;

/// The stage of a leadership transfer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Progress {
    /// Waiting for all proposals to commit and for the successor to acknowledge them.
    Draining,
    /// The leadership was offered to the successor on this link; waiting for its reply.
    Offered(LinkId),
}

/// A leadership transfer in progress.
#[derive(Debug)]
pub(super) struct Transfer {
    to: Sid,
    cause: ElectionCause,
    deadline: Mono,
    progress: Progress,
}

impl Transfer {
    fn new(to: Sid, cause: ElectionCause, deadline: Mono) -> Self {
        Self {
            to,
            cause,
            deadline,
            progress: Progress::Draining,
        }
    }

    pub(super) fn deadline(&self) -> Mono {
        self.deadline
    }
}

impl Leading {
    /// Begins a leadership transfer to the voter `to`, or to the most up-to-date follower if `to` is `None`. Unless it
    /// is refused, returns the result of its first step, which may end the role at once.
    pub(crate) fn begin_transfer(
        &mut self,
        to: Option<Sid>,
        cause: ElectionCause,
        timeout_ms: u64,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<Result<(), RoleOver>, TransferRefusal> {
        if self.stage.broadcast().is_none() {
            return Err(TransferRefusal::NotEstablished);
        }
        if self.standalone {
            return Err(TransferRefusal::Standalone);
        }
        if !local.cfg.transfer {
            return Err(TransferRefusal::Disabled);
        }
        if self.is_transferring() {
            return Err(TransferRefusal::InProgress);
        }
        let best = match to {
            Some(sid) if sid == self.me => sid,
            _ => *(self.candidates(to, local).first()).ok_or(to.map_or(
                TransferRefusal::NoSuccessor,
                TransferRefusal::UnfitSuccessor,
            ))?,
        };
        // A quorum already reaches this server. A leader with wrong data must stop proposing, wherever the role goes.
        if best == self.me || local.integrity.is_outvoted() {
            self.transfer = Some(Transfer::new(best, cause, now.mono.plus(timeout_ms)));
            return Ok(self.continue_transfer(local, out));
        }
        self.search = Some(SuccessorSearch::new(to, cause, timeout_ms, now.mono));
        Ok(self.continue_search(local, now, out))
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
        search.record(from, candidate);
        self.continue_search(local, now, out)
    }

    /// Advances the search for a successor, and starts the handover once one is found.
    pub(super) fn continue_search(
        &mut self,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        let Some(mut search) = self.search.take() else {
            return Ok(());
        };
        match self.find_successor(&mut search, local, now, out) {
            Ok(Some(to)) => {
                let deadline = now.mono.plus(search.timeout_ms);
                self.transfer = Some(Transfer::new(to, search.cause, deadline));
                return self.continue_transfer(local, out);
            }
            Ok(None) => self.search = Some(search),
            Err(reason) => out.push(Output::Event(PeerEvent::TransferRefused { reason })),
        }
        Ok(())
    }

    pub(super) fn is_transferring(&self) -> bool {
        self.search.is_some() || self.transfer.is_some()
    }

    /// Advances a leadership transfer: once all proposals are committed and the successor has them, offers it the
    /// leadership.
    pub(super) fn continue_transfer(
        &mut self,
        local: &mut Local,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        let (Some(transfer), Stage::Broadcast(b)) = (&mut self.transfer, &self.stage) else {
            return Ok(());
        };
        // Do nothing if the offer was already sent, or if a reconfiguration has deposed this leader and chosen a
        // successor.
        if transfer.progress != Progress::Draining || b.deposed_until().is_some() {
            return Ok(());
        }
        let (to, me) = (transfer.to, self.me);
        let has_all = to == me || b.acked_by(to) >= b.last() || b.last().counter() == 0;
        let ready = b.proposals_len() == 0 && has_all;
        // The last commit may be a reconfiguration that has taken the successor's vote. `check_transfer` then aborts.
        if !ready || !local.ensemble.is_voter(to) {
            return Ok(());
        }
        let supporting = self
            .links
            .values()
            .filter(|link| link.is_responsive() && link.capabilities.transfer && !link.observer)
            .filter_map(|link| link.sid)
            .chain([me]);
        let directly = local.ensemble.is_quorum(supporting);
        if to == me && directly {
            return self.complete_transfer(&mut local.election, out);
        }
        let link = self
            .links
            .iter()
            .find(|(_, link)| {
                link.sid == Some(to) && link.capabilities.transfer && link.is_serving()
            })
            .map(|(id, _)| *id);
        match link.filter(|_| directly) {
            Some(link) => {
                transfer.progress = Progress::Offered(link);
                let step = Step::Offer(local.log.last());
                let packet = Packet::Transfer(step);
                out.push(Output::ToLink { link, packet });
                Ok(())
            }
            None => {
                let cause = transfer.cause;
                local.election.transfer(Successor::VoteFor { to, cause });
                out.push(Output::Event(PeerEvent::Transferred { to }));
                Err(RoleOver(format!("server {to} is to win the next election")))
            }
        }
    }

    /// Handles a learner's reply to a leadership offer, or its announcement that it is shutting down.
    pub(super) fn transfer_packet(
        &mut self,
        id: LinkId,
        step: Step,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        let was_offered = self
            .transfer
            .as_ref()
            .is_some_and(|h| h.progress == Progress::Offered(id));
        match step {
            Step::Accepted if was_offered => self.complete_transfer(&mut local.election, out),
            Step::Refused if was_offered => {
                self.abort_transfer("the chosen server refused", local, now, out)
            }
            Step::Leaves => {
                if let Some(link) = self.links.get_mut(&id) {
                    link.is_leaving = true;
                }
                self.permit_shutdowns(&local.ensemble, out);
                Ok(())
            }
            Step::Reached(candidate) => match self.links.get(&id).and_then(|link| link.sid) {
                Some(from) => self.reached(from, candidate, local, now, out),
                None => Ok(()),
            },
            Step::Probe(..)
            | Step::Accepted
            | Step::Refused
            | Step::Offer(_)
            | Step::Follow(_)
            | Step::MayLeave => Ok(()),
        }
    }

    /// Permits the learners that are waiting to shut down to do so, once the remaining servers are a quorum. This keeps
    /// a former leader from breaking the quorum by stopping right after its transfer.
    pub(super) fn permit_shutdowns(&mut self, ensemble: &Ensemble, out: &mut Outputs) {
        let waits = |link: &super::Link| link.is_leaving && !link.may_leave_sent;
        if !self.links.values().any(waits) {
            return;
        }
        let stays =
            |link: &&super::Link| link.is_responsive() && !link.observer && !link.is_leaving;
        let staying = self.links.values().filter(stays).filter_map(|l| l.sid);
        if !ensemble.is_quorum(staying.chain([self.me])) {
            return;
        }
        for (id, link) in self.links.iter_mut().filter(|(_, link)| waits(link)) {
            link.may_leave_sent = true;
            let packet = Packet::Transfer(Step::MayLeave);
            out.push(Output::ToLink { link: *id, packet });
        }
    }

    /// Completes a leadership transfer: tells the learners that support it to follow the successor, and ends this role.
    fn complete_transfer(
        &mut self,
        election: &mut ElectionMemory,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        let Some(transfer) = self.transfer.take() else {
            return Ok(());
        };
        let (to, cause) = (transfer.to, transfer.cause);
        for (id, link) in &self.links {
            if link.capabilities.transfer && link.stream_open() && link.sid != Some(to) {
                let packet = Packet::Transfer(Step::Follow(to));
                out.push(Output::ToLink { link: *id, packet });
            }
        }
        out.push(Output::Event(PeerEvent::Transferred { to }));
        election.transfer(Successor::Direct { leader: to, cause });
        Err(RoleOver(format!("leadership transferred to server {to}")))
    }

    /// Aborts the leadership transfer and resumes proposing the queued requests. A leader whose tree digest differs
    /// from a quorum's steps down instead.
    pub(super) fn abort_transfer(
        &mut self,
        why: &'static str,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        if self.transfer.take().is_none() {
            return Ok(());
        }
        out.push(Output::Event(PeerEvent::TransferFailed { reason: why }));
        if local.integrity.is_outvoted() {
            return Err(RoleOver("its data differs from that of a quorum".into()));
        }
        self.drain_backlog(local, now, out)
    }

    /// Aborts the leadership transfer if it has timed out, the successor has disconnected or lost its vote, or too many
    /// requests are queued.
    pub(super) fn check_transfer(
        &mut self,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        let Some(transfer) = &self.transfer else {
            return Ok(());
        };
        let gone = match transfer.progress {
            Progress::Offered(link) => !self.links.contains_key(&link),
            Progress::Draining => {
                let to = transfer.to;
                to != self.me && !self.links.values().any(|link| link.sid == Some(to))
            }
        };
        let why = if gone {
            "the chosen server disconnected"
        } else if !local.ensemble.is_voter(transfer.to) {
            "the chosen server is no longer a voter"
        } else if transfer.deadline <= now.mono {
            "it takes too long"
        } else if self.backlog.len() > TRANSFER_BACKLOG_MAX {
            "too many requests are waiting for it"
        } else {
            return Ok(());
        };
        self.abort_transfer(why, local, now, out)
    }

    /// Starts a new epoch, by a leadership transfer to this same server, once the counter of `zxid` reaches
    /// `roll_over_at`.
    pub(super) fn roll_over_if_due(
        &mut self,
        zxid: Zxid,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        if zxid.counter() < local.cfg.roll_over_at || self.standalone || self.is_transferring() {
            return Ok(());
        }
        let timeout_ms = local.ticks(local.cfg.sync_limit);
        let (to, cause) = (Some(self.me), ElectionCause::RollOver);
        self.begin_transfer(to, cause, timeout_ms, local, now, out)
            .unwrap_or(Ok(()))
    }
}
