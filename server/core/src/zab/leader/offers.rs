//! The leader's record of the early commits that it has offered (`early_commit.rs`).

use std::collections::BTreeMap;

use zk_wire::{Sid, Zxid};

/// The last zxid that each follower was offered in this epoch. An entry outlives the follower's link.
#[derive(Debug, Default)]
pub(super) struct Offers(BTreeMap<Sid, Zxid>);

impl Offers {
    pub(super) fn record(&mut self, sid: Sid, zxid: Zxid) {
        self.0.insert(sid, zxid);
    }

    /// Returns the last zxid that `sid` may have committed early, or zero.
    pub(super) fn made_to(&self, sid: Sid) -> Zxid {
        self.0.get(&sid).copied().unwrap_or_default()
    }

    /// Whether any follower may have committed a transaction after `zxid`.
    pub(super) fn any_after(&self, zxid: Zxid) -> bool {
        self.0.values().any(|offered| *offered > zxid)
    }
}
