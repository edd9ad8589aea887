//! Disk operations under way, and what may be said once they are durable.

use std::collections::VecDeque;

use zk_wire::{Epoch, Zxid};

use crate::io::{DiskOp, DiskSeq, LinkId, Output, Outputs};
use crate::time::Mono;

/// Memory of a transaction that waits for the disk, beside its bytes.
const APPEND_OVERHEAD: u64 = 256;

/// What to do once an operation, and so all before it, is durable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum After {
    /// Leader: count itself for this proposal.
    SelfAck(Zxid),
    /// Leader: the epoch is promised; tell the learners.
    EpochPromised(Epoch),
    /// Leader: its own epoch and history are durable.
    EpochBegun,
    /// Learner: acknowledge this zxid to the leader.
    Ack(LinkId, Zxid),
    /// Learner: its promise is durable; answer LEADERINFO.
    AckEpoch(LinkId),
}

impl After {
    /// Becomes `later` if both acknowledge proposals: the later one says what both say.
    pub(crate) fn absorb(&mut self, later: Self) -> bool {
        let both = self.acks_a_proposal() && later.acks_a_proposal();
        if both {
            *self = later;
        }
        both
    }

    /// The acknowledgement of NEWLEADER has the counter 0.
    fn acks_a_proposal(self) -> bool {
        matches!(self, Self::SelfAck(zxid) | Self::Ack(_, zxid) if zxid.counter() != 0)
    }
}

/// The operations given out, in order.
#[derive(Debug, Default)]
pub(crate) struct Disk {
    issued: u64,
    done: u64,
    /// What waits, with the role that it is for: what a past role wanted to say is not said.
    waiting: VecDeque<(u64, u64, After)>,
    /// The appends that are not durable: number, zxid and memory.
    appends: VecDeque<(u64, Zxid, u64)>,
    /// Invariant: the sum of that memory.
    backlog_bytes: u64,
    /// Since when the disk has had work and completed none. Invariant: `None` exactly while it is idle.
    busy_since: Option<Mono>,
}

impl Disk {
    /// Gives an operation out.
    pub(crate) fn submit(
        &mut self,
        op: DiskOp,
        after: Option<(u64, After)>,
        now: Mono,
        out: &mut Outputs,
    ) -> DiskSeq {
        self.issued += 1;
        self.busy_since.get_or_insert(now);
        if let DiskOp::Append { zxid, raw } = &op {
            let bytes = raw.len() as u64 + APPEND_OVERHEAD;
            self.appends.push_back((self.issued, *zxid, bytes));
            self.backlog_bytes += bytes;
        }
        if let Some((role, after)) = after {
            self.waiting.push_back((self.issued, role, after));
        }
        let seq = DiskSeq(self.issued);
        out.push(Output::Disk { seq, op });
        seq
    }

    /// Everything up to `through` is durable; gives what the present role waited for.
    pub(crate) fn done(&mut self, through: DiskSeq, role: u64, now: Mono) -> Vec<After> {
        self.done = self.done.max(through.0);
        self.busy_since = (!self.is_idle()).then_some(now);
        while let Some((.., bytes)) = self.appends.pop_front_if(|(seq, ..)| *seq <= through.0) {
            self.backlog_bytes -= bytes;
        }
        let mut due = Vec::new();
        while let Some((seq, for_role, after)) = self.waiting.front().copied()
            && seq <= self.done
        {
            self.waiting.pop_front();
            if for_role == role {
                due.push(after);
            }
        }
        due
    }

    /// The memory of the transactions that are not durable.
    pub(crate) fn backlog_bytes(&self) -> u64 {
        self.backlog_bytes
    }

    /// The oldest transaction that is not durable.
    pub(crate) fn oldest_append(&self) -> Option<Zxid> {
        self.appends.front().map(|(_, zxid, _)| *zxid)
    }

    /// Since when the disk has had work and completed none.
    pub(crate) fn busy_since(&self) -> Option<Mono> {
        self.busy_since
    }

    pub(crate) fn issued(&self) -> DiskSeq {
        DiskSeq(self.issued)
    }

    pub(crate) fn durable(&self) -> DiskSeq {
        DiskSeq(self.done)
    }

    /// Whether everything that was given out is durable.
    pub(crate) fn is_idle(&self) -> bool {
        self.done == self.issued
    }
}
