//! What this server's own data is worth: whether it is whole, and whether it is that of the others.

use std::collections::VecDeque;

use zk_wire::Zxid;

use crate::db::{Entry, HistoryState};
use crate::status::PeerEvent;

/// Digests that are remembered (`DataTree.DIGEST_LOG_LIMIT`).
const DIGESTS_MAX: usize = 1024;

/// A digest is remembered at each zxid that is a multiple of this (`DataTree.DIGEST_LOG_INTERVAL`).
const DIGEST_INTERVAL: u64 = 128;

/// What is known of it.
#[derive(Debug)]
pub(crate) struct Worth {
    /// Whether this server has all that it ever acknowledged; if not, it has no vote until a leader
    /// has synchronized it.
    pub(crate) history_state: HistoryState,
    /// What is on disk is not a history that a leader could continue: ask for its whole state.
    pub(crate) wants_snapshot: bool,
    /// Until here the state that a leader sent while it went on (Apache's do) has what came later in
    /// it by chance: its digests mean nothing before.
    pub(crate) fuzzy_until: Option<Zxid>,
    /// Transactions after which the tree was not that of the leader.
    pub(crate) mismatches: u64,
    /// Whether one was live, and the leader does not know of it yet.
    pub(crate) differs: bool,
    /// Whether a quorum has other data than this server, which gives up its own with its role.
    pub(crate) outvoted: bool,
    /// Digests at some transactions, oldest first.
    pub(crate) digests: VecDeque<(Zxid, u64)>,
}

impl Worth {
    /// Of what was found on disk.
    pub(super) fn new(history_state: HistoryState) -> Self {
        Self {
            history_state,
            wants_snapshot: history_state == HistoryState::Damaged,
            fuzzy_until: None,
            mismatches: 0,
            differs: false,
            outvoted: false,
            digests: VecDeque::new(),
        }
    }

    /// Compares the digest that the tree has after a transaction with the one that the leader put into it.
    pub(super) fn compare(
        &mut self,
        entry: &Entry,
        found: u64,
        is_live: bool,
    ) -> Option<PeerEvent> {
        let zxid = entry.zxid();
        self.fuzzy_until = self.fuzzy_until.filter(|until| zxid < *until);
        if self.fuzzy_until.is_some() {
            return None;
        }
        if zxid.as_u64().is_multiple_of(DIGEST_INTERVAL) {
            if self.digests.len() == DIGESTS_MAX {
                self.digests.pop_front();
            }
            self.digests.push_back((zxid, found));
        }
        let expected = entry.txn.digest.filter(|expected| *expected != found)?;
        self.mismatches += 1;
        self.differs |= is_live;
        Some(PeerEvent::DigestMismatch {
            zxid,
            expected,
            found,
        })
    }
}
