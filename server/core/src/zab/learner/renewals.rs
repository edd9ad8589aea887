//! The learner's lease renewals under a Quorate leader, and its end of the lease link (`zab/leader/lease_links.rs`).
//!
//! Each renewal is sent on both the replication link and the lease link. Each link answers in order, and the first
//! answer counts. So a lease link that is slow, broken or missing needs no retransmission.

use std::collections::VecDeque;

use zk_wire::quorum::{Packet, SessionPacket};
use zk_wire::{SessionId, Sid};

use crate::io::{LinkId, Output, Outputs};
use crate::local::Local;
use crate::time::Mono;
use crate::zab::Renewer;
use crate::zab::sessions::send_sessions;

/// The pause before the lease link is dialed again doubles at most this often.
const BACKOFF_DOUBLINGS_MAX: u32 = 6;

#[derive(Debug)]
struct LeaseLink {
    id: LinkId,
    /// The number of the renewal that the next answer on this link is for; `None` while connecting.
    next_answer: Option<u64>,
    last_contact_at: Mono,
}

/// The renewals in flight to a Quorate leader. They are numbered from 0.
#[derive(Debug, Default)]
pub(crate) struct Renewals {
    /// The token from [`SessionPacket::LeaseLinkOffer`]; `None` if the leader has no lease links.
    pub(crate) token: Option<u64>,
    /// The unanswered renewals, oldest first. The first has the number `completed`.
    pending: VecDeque<(Renewer, Vec<(SessionId, i32)>)>,
    completed: u64,
    /// The number of the renewal that the next answer on the replication link is for.
    next_answer: u64,
    link: Option<LeaseLink>,
    next_dial_at: Option<Mono>,
    failed_dials: u32,
}

impl Renewals {
    /// Sends a renewal on the `replication` link and on the lease link.
    pub(super) fn send(
        &mut self,
        replication: LinkId,
        renewer: Renewer,
        touched: Vec<(SessionId, i32)>,
        out: &mut Outputs,
    ) {
        let attached = self.link.iter().filter(|link| link.next_answer.is_some());
        for link in attached.map(|link| link.id).chain([replication]) {
            send_sessions(link, SessionPacket::Renew(touched.clone()), out);
        }
        self.pending.push_back((renewer, touched));
    }

    /// Handles an answer on the replication link.
    pub(super) fn answered(&mut self, all_alive: bool, local: &mut Local, out: &mut Outputs) {
        self.complete(self.next_answer, all_alive, local, out);
        self.next_answer = self.completed.min(self.next_answer + 1);
    }

    fn complete(&mut self, number: u64, all_alive: bool, local: &mut Local, out: &mut Outputs) {
        if number == self.completed
            && let Some((renewer, _)) = self.pending.pop_front()
        {
            self.completed += 1;
            renewer.complete(all_alive, local, out);
        }
    }

    /// Closes a lease link that has been silent for `syncLimit`, and dials a missing one.
    pub(super) fn maintain_link(&mut self, leader: Sid, local: &mut Local, out: &mut Outputs) {
        let (now, timeout_ms) = (local.awake.now(), local.ticks(local.cfg.sync_limit));
        let is_silent = |link: &LeaseLink| link.last_contact_at.plus(timeout_ms) <= now;
        if local.awake.may_time_out() && self.link.as_ref().is_some_and(is_silent) {
            self.close_link("the lease link was silent for too long", out);
        }
        if self.token.is_none() || self.link.is_some() || self.next_dial_at > Some(now) {
            return;
        }
        self.next_dial_at = Some(now.plus(local.cfg.tick_ms << self.failed_dials));
        self.failed_dials = BACKOFF_DOUBLINGS_MAX.min(self.failed_dials + 1);
        let link = local.new_link();
        self.link = Some(LeaseLink {
            id: link,
            next_answer: None,
            last_contact_at: now,
        });
        out.push(Output::DialLeader {
            link,
            leader,
            via_master: false,
            timeout_ms,
        });
    }

    pub(super) fn close_link(&mut self, why: &str, out: &mut Outputs) {
        out.extend(self.link.take().map(|link| Output::CloseLink {
            link: link.id,
            reason: why.to_owned(),
        }));
    }

    /// Attaches the new connection `id`, if it is the lease link, and repeats the pending renewals on it.
    pub(crate) fn link_connected(&mut self, id: LinkId, local: &Local, out: &mut Outputs) {
        let (Some(link), Some(token)) = (self.link.as_mut().filter(|l| l.id == id), self.token)
        else {
            return;
        };
        link.next_answer = Some(self.completed);
        link.last_contact_at = local.awake.now();
        let (sid, instance) = (local.cfg.sid, local.cfg.seed);
        send_sessions(
            id,
            SessionPacket::AttachLeaseLink {
                token,
                sid,
                instance,
            },
            out,
        );
        for (_, touched) in &self.pending {
            send_sessions(id, SessionPacket::Renew(touched.clone()), out);
        }
    }

    /// Handles a packet on the connection `id`, if it is the lease link.
    pub(crate) fn link_packet(
        &mut self,
        id: LinkId,
        packet: &Packet,
        local: &mut Local,
        out: &mut Outputs,
    ) {
        let Some(link) = self.link.as_mut().filter(|link| link.id == id) else {
            return;
        };
        link.last_contact_at = local.awake.now();
        (self.failed_dials, self.next_dial_at) = (0, None);
        if let Packet::Ping { zxid } = *packet {
            let packet = Packet::PingReply {
                zxid,
                touched: Vec::new(),
            };
            out.push(Output::ToLink { link: id, packet });
        } else if let Packet::Sessions(SessionPacket::Renewed { all_alive }) = *packet
            && let Some(number) = link.next_answer
        {
            link.next_answer = Some(number + 1);
            self.complete(number, all_alive, local, out);
        }
    }

    pub(crate) fn link_closed(&mut self, id: LinkId) {
        self.link.take_if(|link| link.id == id);
    }
}
