//! The end of the transaction log, and the part of the log that is also in memory.
//!
//! A transaction is appended, and later either committed or moved to the *uncommitted tail*. The tail holds the
//! transactions that are logged but not known to be committed while no leader is established. They are applied, with
//! their replies and notifications, once a leader is established.

use std::collections::{BTreeSet, VecDeque};

use zk_wire::txn::TxnBody;
use zk_wire::{SessionId, Zxid};

use super::history::History;
use crate::db::{LogEntry, RecentTxn};

/// Maximum size of the uncommitted tail in bytes. A larger tail is applied to the tree early.
const TAIL_BYTES_MAX: u64 = 64 << 20;

/// The log position, the recent transactions and the uncommitted tail.
#[derive(Debug)]
pub(crate) struct Log {
    /// Invariant: each append raises it, and only TRUNC and SNAP lower it.
    last: Zxid,
    recent: History,
    /// Invariant: in zxid order, not beyond `last`, and empty while transactions are being committed.
    tail: VecDeque<LogEntry>,
    /// Invariant: the sum of the sizes in `tail`.
    tail_bytes: u64,
}

impl Log {
    /// Continues a log whose transactions up to `last` are all applied.
    pub(super) fn new(last: Zxid, recent: History) -> Self {
        Self {
            last,
            recent,
            tail: VecDeque::new(),
            tail_bytes: 0,
        }
    }

    pub(super) fn check_invariants(&self) {
        let zxids = || self.tail.iter().map(LogEntry::zxid);
        assert!(
            zxids().is_sorted_by(|a, b| a < b),
            "the tail is out of order"
        );
        let (end, last) = (zxids().next_back(), self.last);
        assert!(
            end <= Some(last),
            "the tail ends with {end:?}, beyond the log's end {last}"
        );
        let bytes: u64 = self.tail.iter().map(|entry| entry.raw.len() as u64).sum();
        assert_eq!(bytes, self.tail_bytes, "the tail's size is miscounted");
        self.recent.check_invariants(last);
    }

    /// The last zxid submitted to the disk, durable or not.
    pub(crate) fn last(&self) -> Zxid {
        self.last
    }

    pub(crate) fn recent(&self) -> &History {
        &self.recent
    }

    pub(super) fn tail(&self) -> &VecDeque<LogEntry> {
        &self.tail
    }

    /// The sessions created by transactions in the tail.
    pub(crate) fn sessions_in_tail(&self) -> BTreeSet<SessionId> {
        let creates = |entry: &&LogEntry| matches!(entry.txn.body, TxnBody::CreateSession { .. });
        let created = self.tail.iter().filter(creates);
        created.map(|entry| entry.txn.header.session).collect()
    }

    /// Advances the end of the log. A learner must have checked the leader's zxid against [`Log::last`].
    pub(super) fn append(&mut self, zxid: Zxid) {
        assert!(zxid > self.last, "{zxid} is logged after {}", self.last);
        self.last = zxid;
    }

    /// Adds an appended transaction that is now committed to the recent ones.
    pub(super) fn record_committed(&mut self, entry: &LogEntry) {
        assert!(
            self.tail.is_empty(),
            "{} is committed before the tail is applied",
            entry.zxid()
        );
        self.record(entry);
    }

    /// Adds an appended transaction to the tail and to the recent ones.
    pub(super) fn push_tail(&mut self, entry: LogEntry) {
        let (zxid, previous) = (entry.zxid(), self.tail.back().map(LogEntry::zxid));
        assert!(
            previous < Some(zxid),
            "{zxid} joins the tail after {previous:?}"
        );
        self.record(&entry);
        self.tail_bytes += entry.raw.len() as u64;
        self.tail.push_back(entry);
    }

    fn record(&mut self, entry: &LogEntry) {
        let (zxid, last) = (entry.zxid(), self.last);
        assert!(zxid <= last, "{zxid} is beyond the log's end {last}");
        self.recent.record(entry);
    }

    pub(super) fn tail_exceeds_limit(&self) -> bool {
        self.tail_bytes > TAIL_BYTES_MAX
    }

    /// Empties the tail, and returns its transactions to be applied.
    pub(super) fn take_tail(&mut self) -> VecDeque<LogEntry> {
        self.tail_bytes = 0;
        std::mem::take(&mut self.tail)
    }

    /// Removes and returns the recent transactions.
    pub(super) fn take_recent(&mut self) -> VecDeque<RecentTxn> {
        self.recent.take()
    }

    /// Ends the log at `to`, which recovery has found on disk after a truncation.
    pub(super) fn truncate(&mut self, to: Zxid) {
        while let Some(last) = self.tail.pop_back_if(|entry| entry.zxid() > to) {
            self.tail_bytes -= last.raw.len() as u64;
        }
        self.recent.truncate(to);
        self.last = to;
    }
}
