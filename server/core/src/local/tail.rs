//! The uncommitted tail: transactions that are logged but not known to be committed, while no leader is established.
//! They are applied, with their replies and notifications, once a leader is established.

use std::collections::VecDeque;

use zk_wire::Zxid;

use crate::db::LogEntry;

/// Maximum size of the uncommitted tail in bytes. A larger tail is applied to the tree early.
const BYTES_MAX: u64 = 64 << 20;

/// The logged transactions that are not known to be committed, oldest first.
#[derive(Debug, Default)]
pub(super) struct Tail {
    entries: VecDeque<LogEntry>,
    bytes: u64,
}

impl Tail {
    pub(super) fn push(&mut self, entry: LogEntry) {
        self.bytes += entry.raw.len() as u64;
        self.entries.push_back(entry);
    }

    pub(super) fn exceeds_limit(&self) -> bool {
        self.bytes > BYTES_MAX
    }

    /// Removes and returns all transactions.
    pub(super) fn take(&mut self) -> VecDeque<LogEntry> {
        self.bytes = 0;
        std::mem::take(&mut self.entries)
    }

    /// Removes the transactions after `to`.
    pub(super) fn truncate(&mut self, to: Zxid) {
        while let Some(last) = self.entries.pop_back_if(|entry| entry.zxid() > to) {
            self.bytes -= last.raw.len() as u64;
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &LogEntry> {
        self.entries.iter()
    }

    /// The zxid of the newest transaction in the tail.
    pub(super) fn last(&self) -> Option<Zxid> {
        self.entries.back().map(LogEntry::zxid)
    }
}
