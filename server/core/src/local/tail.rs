//! The uncommitted tail: logged transactions that are not known to be committed while no leader is established.
//! They are applied, answered and notified when one is.

use std::collections::VecDeque;

use zk_wire::Zxid;

use crate::db::Entry;

/// Bytes of history that wait for a leader to be established at most.
const BYTES_MAX: u64 = 64 << 20;

/// The transactions, oldest first.
#[derive(Debug, Default)]
pub(super) struct Tail {
    entries: VecDeque<Entry>,
    bytes: u64,
}

impl Tail {
    /// One more waits.
    pub(super) fn push(&mut self, entry: Entry) {
        self.bytes += entry.raw.len() as u64;
        self.entries.push_back(entry);
    }

    /// Whether they are too much to wait with.
    pub(super) fn is_too_much(&self) -> bool {
        self.bytes > BYTES_MAX
    }

    /// All of them, which do not wait any more.
    pub(super) fn take(&mut self) -> VecDeque<Entry> {
        self.bytes = 0;
        std::mem::take(&mut self.entries)
    }

    /// Forgets what is behind `to`.
    pub(super) fn cut(&mut self, to: Zxid) {
        while let Some(last) = self.entries.pop_back_if(|entry| entry.zxid() > to) {
            self.bytes -= last.raw.len() as u64;
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Entry> {
        self.entries.iter()
    }

    /// The last of them.
    pub(super) fn last(&self) -> Option<Zxid> {
        self.entries.back().map(Entry::zxid)
    }
}
