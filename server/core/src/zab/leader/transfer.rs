//! Leadership transfer without waiting for anybody to miss this leader.
//!
//! ```text
//! leader                                   successor             other learners that know this
//!   | proposes nothing new, holds what comes
//!   | all committed, successor has it durably
//!   |-- OFFER last zxid ------------------->|
//!   |<- ACCEPTED ---------------------------| leaves its role, leads
//!   |-- FOLLOW successor ------------------------------------------->| leave, follow it
//!   | leaves its role, follows it too
//! ```
//! Who leads next is no matter of safety: the promise of the epoch and the comparison of histories
//! decide that, as after any election. So a leadership transfer that goes wrong costs time and nothing else.
//! The same with this server as its own successor begins a new epoch when the zxids of one are used
//! up. Where the servers that know this are no quorum, the next election is steered instead: this
//! server votes for its successor with a history longer than any real one (section 12.4).

use zk_wire::quorum::{Packet, Transfer as Step};
use zk_wire::{Sid, Zxid};

use super::backlog::Backlog;
use super::link::LinkState;
use super::{Leading, RoleOver, Stage};
use crate::io::{LinkId, Output, Outputs};
use crate::local::Local;
use crate::local::ballot::Next;
use crate::status::{ElectionCause, PeerEvent};
use crate::time::{Mono, Now};

/// Requests that wait for the outcome at most; with more the leadership transfer is given up.
const HELD_MAX: usize = 20_000;

/// How far it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Progress {
    /// Not everything that was proposed is committed, or the successor does not have it.
    Finishing,
    /// The successor was asked.
    Offered(LinkId),
}

/// A leadership transfer under way.
#[derive(Debug)]
pub(super) struct Transfer {
    to: Sid,
    cause: ElectionCause,
    deadline: Mono,
    progress: Progress,
}

impl Transfer {
    pub(super) fn deadline(&self) -> Mono {
        self.deadline
    }
}

impl Leading {
    /// Begins a leadership transfer, to the voter `to` or to whichever has most.
    ///
    /// # Errors
    /// Why it cannot be.
    pub(crate) fn transfer(
        &mut self,
        to: Option<Sid>,
        cause: ElectionCause,
        patience_ms: u64,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<Result<(), RoleOver>, String> {
        let Stage::Broadcast(b) = &self.stage else {
            return Err("this server does not serve as the leader yet".into());
        };
        if self.standalone {
            return Err("there is no other server".into());
        }
        if !local.cfg.transfer {
            return Err(
                "leadership transfer is turned off on this server; set quorate.handOver=true"
                    .into(),
            );
        }
        if self.transfer.is_some() {
            return Err("a leadership transfer is already in progress".into());
        }
        let fit = |sid: Sid| {
            let serves = |link: &&super::Link| {
                link.sid == Some(sid) && !link.observer && link.state == LinkState::Serving
            };
            local.ensemble.is_voter(sid) && self.links.values().any(|link| serves(&link))
        };
        let to = match to {
            Some(sid) if sid == self.me || fit(sid) => sid,
            Some(sid) => {
                return Err(format!(
                    "server {sid} is not a voter in sync with the leader"
                ));
            }
            None => {
                let best = self
                    .links
                    .values()
                    .filter(|link| link.sid.is_some_and(fit))
                    // Who knows this goes first, then who has most.
                    .map(|link| {
                        (
                            link.supports_transfer,
                            link.sid.map(|sid| b.acked_by(sid)),
                            link.sid,
                        )
                    })
                    .max();
                match best.and_then(|(_, _, sid)| sid) {
                    Some(sid) => sid,
                    None => return Err("no other voter is in sync".into()),
                }
            }
        };
        self.transfer = Some(Transfer {
            to,
            cause,
            deadline: now.mono.plus(patience_ms),
            progress: Progress::Finishing,
        });
        Ok(self.continue_transfer(local, out))
    }

    /// Something was committed or acknowledged: is it time to offer?
    pub(super) fn continue_transfer(
        &mut self,
        local: &mut Local,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        let (Some(transfer), Stage::Broadcast(b)) = (&mut self.transfer, &self.stage) else {
            return Ok(());
        };
        // A reconfiguration that deposed this leader has designated a successor already.
        if transfer.progress != Progress::Finishing || b.deposed_until().is_some() {
            return Ok(());
        }
        let (to, me) = (transfer.to, self.me);
        let has_all = to == me || b.acked_by(to) >= b.last() || b.last().counter() == 0;
        let ready = b.proposals_len() == 0 && has_all;
        if !ready && !local.cfg.bugs.transfers_too_early() {
            return Ok(());
        }
        let knowing = self
            .links
            .values()
            .filter(|link| {
                link.state == LinkState::Serving && link.supports_transfer && !link.observer
            })
            .filter_map(|link| link.sid)
            .chain([me]);
        let directly = local.ensemble.is_quorum(knowing);
        if to == me && directly {
            return self.transferred(local, out);
        }
        let link = self
            .links
            .iter()
            .find(|(_, link)| link.sid == Some(to) && link.supports_transfer && link.is_serving())
            .map(|(id, _)| *id);
        match link.filter(|_| directly) {
            Some(link) => {
                transfer.progress = Progress::Offered(link);
                let step = Step::Offer(local.last_logged);
                let packet = Packet::Transfer(step);
                out.push(Output::ToLink { link, packet });
                Ok(())
            }
            None => {
                let cause = transfer.cause;
                local.ballot.next = Some(Next::VoteFor { to, cause });
                out.push(Output::Event(PeerEvent::Transferred { to }));
                Err(RoleOver(format!("server {to} is to win the next election")))
            }
        }
    }

    /// A learner says something about the leadership transfer.
    pub(super) fn transfer_packet(
        &mut self,
        id: LinkId,
        step: Step,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        let asked = self
            .transfer
            .as_ref()
            .is_some_and(|h| h.progress == Progress::Offered(id));
        match step {
            Step::Accepted if asked => self.transferred(local, out),
            Step::Refused if asked => {
                self.keep_the_lead("the chosen server refused", local, now, out)
            }
            Step::Leaves => {
                if let Some(link) = self.links.get_mut(&id) {
                    link.leaves = true;
                }
                self.let_go(local, out);
                Ok(())
            }
            Step::Accepted
            | Step::Refused
            | Step::Offer(_)
            | Step::Follow(_)
            | Step::MayLeave
            | Step::Moved(_) => Ok(()),
        }
    }

    /// Tells learners that are about to stop when a quorum follows without them: a leader that
    /// transferred the leadership must not take the quorum with it.
    pub(super) fn let_go(&mut self, local: &Local, out: &mut Outputs) {
        let waits = |link: &super::Link| link.leaves && !link.let_go;
        if !self.links.values().any(waits) {
            return;
        }
        let stays = |link: &&super::Link| {
            link.state == LinkState::Serving && !link.observer && !link.leaves
        };
        let staying = self.links.values().filter(stays).filter_map(|l| l.sid);
        if !local.ensemble.is_quorum(staying.chain([self.me])) {
            return;
        }
        for (id, link) in self.links.iter_mut().filter(|(_, link)| waits(link)) {
            link.let_go = true;
            let packet = Packet::Transfer(Step::MayLeave);
            out.push(Output::ToLink { link: *id, packet });
        }
    }

    /// The successor leads: everybody who knows this follows it at once.
    fn transferred(&mut self, local: &mut Local, out: &mut Outputs) -> Result<(), RoleOver> {
        let Some(transfer) = self.transfer.take() else {
            return Ok(());
        };
        let (to, cause) = (transfer.to, transfer.cause);
        for (id, link) in &self.links {
            if link.supports_transfer && link.stream_open() && link.sid != Some(to) {
                let packet = Packet::Transfer(Step::Follow(to));
                out.push(Output::ToLink { link: *id, packet });
            }
        }
        out.push(Output::Event(PeerEvent::Transferred { to }));
        // #[gamma::skip(relational.ne_to_eq, reason = "the same unless the simulator turns this bug on")]
        if to != self.me && local.cfg.bugs.leads_after_transfer() {
            return Ok(());
        }
        local.ballot.next = Some(Next::Designated { leader: to, cause });
        Err(RoleOver(format!("leadership transferred to server {to}")))
    }

    /// Gives the leadership transfer up and goes on with what was held.
    pub(super) fn keep_the_lead(
        &mut self,
        why: &'static str,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        if self.transfer.take().is_none() {
            return Ok(());
        }
        out.push(Output::Event(PeerEvent::TransferFailed { why }));
        if local.worth.outvoted {
            return Err(RoleOver("its data differs from that of a quorum".into()));
        }
        if local.cfg.bugs.failed_transfer_drops_requests() {
            self.backlog = Backlog::default();
        }
        self.work_off(local, now, out)
    }

    /// Gives up a leadership transfer that takes too long, whose successor is gone, or for which too much
    /// waits.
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
            Progress::Finishing => {
                let to = transfer.to;
                to != self.me && !self.links.values().any(|link| link.sid == Some(to))
            }
        };
        let why = if gone {
            "the chosen server disconnected"
        } else if transfer.deadline <= now.mono {
            "it takes too long"
        } else if self.backlog.len() > HELD_MAX {
            "too many requests are waiting for it"
        } else {
            return Ok(());
        };
        self.keep_the_lead(why, local, now, out)
    }

    /// Begins a new epoch in place when this one is used up.
    pub(super) fn roll_over_if_due(
        &mut self,
        zxid: Zxid,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        if zxid.counter() < local.cfg.roll_over_at || self.standalone || self.transfer.is_some() {
            return Ok(());
        }
        let patience_ms = local.ticks(local.cfg.sync_limit);
        let (to, cause) = (Some(self.me), ElectionCause::RollOver);
        match self.transfer(to, cause, patience_ms, local, now, out) {
            Ok(outcome) => outcome,
            Err(_) => Ok(()),
        }
    }
}
