//! The change in each tenant's usage that the outstanding proposals will make. With it, neither a multi nor pipelined
//! writes can exceed a tenant's quota.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use zk_wire::Zxid;

/// A change in the number of znodes and in their bytes of data.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct UsageChange {
    pub(crate) nodes: i64,
    pub(crate) bytes: i64,
}

#[derive(Debug, Default)]
pub(crate) struct PendingUsage {
    /// The changes with their tenants' roots, in zxid order.
    changes: VecDeque<(Zxid, Arc<str>, UsageChange)>,
    /// Invariant: the sum of `changes` by root, without sums of zero.
    totals: BTreeMap<Arc<str>, UsageChange>,
}

impl PendingUsage {
    pub(crate) fn of(&self, root: &str) -> UsageChange {
        self.totals.get(root).copied().unwrap_or_default()
    }

    pub(crate) fn record(&mut self, zxid: Zxid, root: &str, change: UsageChange) {
        let root = Arc::<str>::from(root);
        self.add(Arc::clone(&root), change, 1);
        self.changes.push_back((zxid, root, change));
    }

    pub(super) fn len(&self) -> usize {
        self.changes.len()
    }

    /// Drops the changes up to and including `through`, which the committed usage now includes.
    pub(super) fn applied(&mut self, through: Zxid) {
        while let Some((_, root, change)) = self.changes.pop_front_if(|(zxid, ..)| *zxid <= through)
        {
            self.add(root, change, -1);
        }
    }

    /// Undoes all changes but the first `len`.
    pub(super) fn truncate(&mut self, len: usize) {
        for (_, root, change) in self.changes.split_off(len) {
            self.add(root, change, -1);
        }
    }

    fn add(&mut self, root: Arc<str>, change: UsageChange, sign: i64) {
        let mut total = match self.totals.entry(root) {
            Entry::Occupied(total) => total,
            Entry::Vacant(missing) => missing.insert_entry(UsageChange::default()),
        };
        total.get_mut().nodes += sign * change.nodes;
        total.get_mut().bytes += sign * change.bytes;
        if *total.get() == UsageChange::default() {
            total.remove();
        }
    }
}
