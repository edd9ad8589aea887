//! Synchronizes a learner from the log on disk in *segments*, so that a backup of that learner's log gets no gap.
//!
//! An ordinary DIFF is in memory as a whole, so a learner that is far behind gets a snapshot. A learner with a backup
//! agent asks for the log instead, and gets it with stop-and-wait flow control:
//!
//! ```text
//! learner  --ACKEPOCH(last zxid)-->                      leader: reads one segment
//!          <--DIFF or TRUNC, INFORM.., SegmentEnd--
//! logs and applies the segment, and repeats its ACKEPOCH
//! ```
//!
//! The round that reaches the history in memory is an ordinary synchronization. Each round is planned anew, so the
//! learner still gets a snapshot if the log is purged meanwhile, or if it cannot outpace the writes (`catch_up.rs`).
//!
//! # Invariants
//! - A segment has only committed transactions. The learner keeps its `currentEpoch` and counts for no quorum, as if it
//!   had crashed while logging a DIFF.
//! - The timeline proves each transaction of a segment. The log alone does not: before the snapshot that this server has
//!   recovered, Apache may have left a hole or abandoned proposals.
//! - A follower's segment has no reconfiguration, because its config changes only with NEWLEADER. It could otherwise win
//!   an election with a log that is newer than its config.
//! - A voter gets segments only while the leader has a quorum without it.

use zk_wire::quorum::Packet;
use zk_wire::timeline::Presence;
use zk_wire::txn::TxnBody;
use zk_wire::{Epoch, Zxid};

use super::Leading;
use super::link::{Link, LinkState};
use crate::db::LogEntry;
use crate::io::{DiskOp, LinkId, Output, Outputs};
use crate::local::Local;
use crate::local::disk::append_cost;
use crate::local::history::SyncPlan;
use crate::status::{PeerEvent, Synchronization};
use crate::zab::synchronize;

/// The largest segment in bytes. The leader's appends wait while it is read.
const SEGMENT_BYTES_MAX: u64 = 4 << 20;

fn is_reconfig(entry: &LogEntry) -> bool {
    matches!(entry.txn.body, TxnBody::SetData { reconfig: true, .. })
}

impl Leading {
    /// Reads the next segment for a learner that would otherwise get a snapshot, or lets it wait for the broadcast phase.
    /// Returns false if it needs an ordinary synchronization.
    pub(super) fn request_segment(
        &mut self,
        id: LinkId,
        last_zxid: Zxid,
        local: &mut Local,
        out: &mut Outputs,
    ) -> bool {
        let is_established = self.stage.broadcast().is_some();
        let can_spare_voter =
            is_established && self.is_quorum_connected(&local.ensemble) && !local.is_disk_stalled();
        let common = self.last_common(last_zxid, local);
        let Some(link) = self.links.get_mut(&id).filter(|link| link.wants_log) else {
            return false;
        };
        let Some(after) = common else {
            refuse(link, "the leader's timeline does not cover its data", out);
            return false;
        };
        if !link.waits_for_log(&local.ensemble) && !can_spare_voter {
            refuse(link, "the leader needs it for a quorum", out);
            return false;
        }
        if !is_established {
            link.state = LinkState::AwaitBroadcast { last_zxid };
            return true;
        }
        link.state = LinkState::AwaitLog { last_zxid };
        // The transactions will be in memory as read, decoded, and encoded as packets.
        let affordable = (local.cfg.history.bytes as u64 / 2).min(local.pressure.queue_bytes / 6);
        let op = DiskOp::ReadLog {
            after,
            bytes_max: affordable.min(SEGMENT_BYTES_MAX),
            is_segment: true,
            link: id,
        };
        local.submit_to_disk(op, None, out);
        true
    }

    /// Returns the last transaction that this history shares with a log that ends at `last_zxid`, if the timeline proves it.
    fn last_common(&self, last_zxid: Zxid, local: &Local) -> Option<Zxid> {
        let timeline = &self.timeline;
        let next_epoch = Zxid::new(Epoch(last_zxid.epoch().0.checked_add(1)?), 0);
        let common = (timeline.last_txn(last_zxid)).min(timeline.last_txn(next_epoch));
        let presence = timeline.includes(local.history_last(), timeline, common);
        (presence == Presence::Proven).then_some(common)
    }

    /// Continues with the transactions that the log has after `common`: sends them as a segment, or completes the
    /// synchronization if they reach the history in memory.
    pub(super) fn segment_read(
        &mut self,
        id: LinkId,
        last_zxid: Zxid,
        (common, read): (Zxid, Vec<LogEntry>),
        local: &mut Local,
        out: &mut Outputs,
    ) {
        let (timeline, end) = (&self.timeline, local.history_last());
        let in_memory = local.log.recent().first();
        let (mut segment, mut last) = (Vec::new(), common);
        for entry in read {
            let zxid = entry.zxid();
            if in_memory.is_some_and(|first| first <= zxid) || !timeline.is_next(end, last, zxid) {
                break;
            }
            segment.push(entry);
            last = zxid;
        }
        let is_complete = last == timeline.last_txn(end)
            || in_memory.is_some_and(|first| timeline.is_next(end, last, first));
        let plan = match common == timeline.last_txn(last_zxid) {
            true => SyncPlan::Diff,
            false => SyncPlan::Trunc { keep: common },
        };
        let Some(link) = self.links.get_mut(&id) else {
            return;
        };
        let supports_plan = plan == SyncPlan::Diff || link.capabilities.transfer;
        let keeps_up = link.catch_up.record(
            segment.iter().map(|entry| append_cost(&entry.raw)).sum(),
            local.disk.appended_bytes(),
            local.ticks(local.cfg.init_limit),
            local.awake.now(),
        );
        let obstacle = if !supports_plan {
            Some("it cannot drop its uncommitted transactions")
        } else if segment.is_empty() {
            Some("the leader has purged that log, or has itself received a snapshot")
        } else if !link.observer && segment.iter().any(is_reconfig) {
            Some("it is a voter, and the members have changed")
        } else {
            (!keeps_up).then_some("it catches up hardly faster than clients write")
        };
        if supports_plan && is_complete {
            self.send_sync(id, last_zxid, plan, &segment, local, out);
        } else if let Some(reason) = obstacle {
            refuse(link, reason, out);
            self.start_sync(id, last_zxid, local, out);
        } else {
            link.state = LinkState::ExpectAckEpoch;
            let sync = send_segment(id, plan, segment, last, out);
            if let Some(sid) = link.sid {
                synchronize::report(sid, sync, out);
            }
        }
    }
}

/// Ends the learner's claim to segments, and reports why.
fn refuse(link: &mut Link, reason: &'static str, out: &mut Outputs) {
    link.wants_log = false;
    let refused = link.sid.map(|sid| PeerEvent::LogRefused { sid, reason });
    out.extend(refused.map(Output::Event));
}

/// Queues the packets of a segment that ends with `last`.
fn send_segment(
    link: LinkId,
    plan: SyncPlan,
    segment: Vec<LogEntry>,
    last: Zxid,
    out: &mut Outputs,
) -> Synchronization {
    let sync = Synchronization {
        method: "a segment of the log",
        txns: segment.len() as u64,
        bytes: segment.iter().map(|entry| entry.raw.len() as u64).sum(),
    };
    let mut send = |packet| out.push(Output::ToLink { link, packet });
    send(if let SyncPlan::Trunc { keep } = plan {
        Packet::Trunc(keep)
    } else {
        Packet::Diff(last)
    });
    for entry in segment {
        let (zxid, txn) = (entry.zxid(), entry.raw);
        send(Packet::Inform { zxid, txn });
    }
    send(Packet::SegmentEnd(last));
    sync
}
