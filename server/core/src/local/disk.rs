//! Tracks the disk operations in flight, and the acknowledgements that must wait until they are durable.

use std::collections::VecDeque;

use zk_wire::Zxid;

use crate::io::{DiskOp, DiskSeq, LinkId, Output, Outputs};
use crate::time::Mono;

/// Estimated memory overhead in bytes of a transaction that waits for the disk.
const APPEND_OVERHEAD: u64 = 256;

/// Estimates the cost in bytes of logging the transaction `raw`.
pub(crate) fn append_cost(raw: &[u8]) -> u64 {
    raw.len() as u64 + APPEND_OVERHEAD
}

/// An action to take once a disk operation, and hence every earlier one, is durable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OnDurable {
    /// The leader counts its own acknowledgement of this proposal.
    SelfAck(Zxid),
    /// The leader's `acceptedEpoch` is durable, so its own promise counts.
    EpochPromised,
    /// The leader's `currentEpoch` and initial history are durable.
    EpochBegun,
    /// The learner acknowledges this zxid to its leader.
    Ack(LinkId, Zxid),
    /// The learner's `acceptedEpoch` is durable, so it answers LEADERINFO with ACKEPOCH.
    AckEpoch(LinkId),
}

impl OnDurable {
    /// If both `self` and `later` acknowledge proposals, replaces `self` with `later` and returns true. Such
    /// acknowledgements are cumulative, so only the later one is needed.
    pub(crate) fn absorb(&mut self, later: Self) -> bool {
        let both = self.acks_a_proposal() && later.acks_a_proposal();
        if both {
            *self = later;
        }
        both
    }

    /// Whether this acknowledges a proposal, as opposed to NEWLEADER, whose zxid has counter 0.
    fn acks_a_proposal(self) -> bool {
        matches!(self, Self::SelfAck(zxid) | Self::Ack(_, zxid) if zxid.counter() != 0)
    }
}

/// The disk operations that the core has issued, and how many of them are durable.
#[derive(Debug, Default)]
pub(crate) struct DiskTracker {
    issued: u64,
    done: u64,
    /// Actions that wait for a disk operation, as (operation's sequence number, `Local::role_generation`, action).
    /// Actions queued under an earlier role are dropped.
    waiting: VecDeque<(u64, u64, OnDurable)>,
    /// Log appends that are not yet durable, as (sequence number, zxid, memory in bytes).
    appends: VecDeque<(u64, Zxid, u64)>,
    /// Invariant: the sum of the memory of all `appends`.
    backlog_bytes: u64,
    /// The sum of the [`append_cost`] of all appends so far.
    appended_bytes: u64,
    /// The time since which the disk has had work without completing any. Invariant: `None` exactly while it is idle.
    busy_since: Option<Mono>,
}

impl DiskTracker {
    /// Emits a disk operation as an output and returns its sequence number.
    pub(crate) fn submit(
        &mut self,
        op: DiskOp,
        after: Option<(u64, OnDurable)>,
        now: Mono,
        out: &mut Outputs,
    ) -> DiskSeq {
        self.issued += 1;
        self.busy_since.get_or_insert(now);
        if let DiskOp::Append { zxid, raw } = &op {
            let bytes = append_cost(raw);
            self.appends.push_back((self.issued, *zxid, bytes));
            self.backlog_bytes += bytes;
            self.appended_bytes += bytes;
        }
        if let Some((role, after)) = after {
            self.waiting.push_back((self.issued, role, after));
        }
        let seq = DiskSeq(self.issued);
        out.push(Output::Disk { seq, op });
        seq
    }

    /// Marks all operations up to `through` as durable. Returns the actions that are now due for the current `role`.
    pub(crate) fn done(&mut self, through: DiskSeq, role: u64, now: Mono) -> Vec<OnDurable> {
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

    /// Memory in bytes of the logged transactions that are not yet durable.
    pub(crate) fn backlog_bytes(&self) -> u64 {
        self.backlog_bytes
    }

    pub(crate) fn appended_bytes(&self) -> u64 {
        self.appended_bytes
    }

    /// The zxid of the oldest logged transaction that is not yet durable.
    pub(crate) fn oldest_append(&self) -> Option<Zxid> {
        self.appends.front().map(|(_, zxid, _)| *zxid)
    }

    /// The time since which the disk has had work without completing any; `None` while it is idle.
    pub(crate) fn busy_since(&self) -> Option<Mono> {
        self.busy_since
    }

    pub(crate) fn issued(&self) -> DiskSeq {
        DiskSeq(self.issued)
    }

    pub(crate) fn durable(&self) -> DiskSeq {
        DiskSeq(self.done)
    }

    /// Whether all issued disk operations are durable.
    pub(crate) fn is_idle(&self) -> bool {
        self.done == self.issued
    }
}
