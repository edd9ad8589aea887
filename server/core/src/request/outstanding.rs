//! An overlay on the tree with the changes that are proposed but not yet applied. Mirrors Apache's
//! `ZooKeeperServer.outstandingChanges`.
//!
//! The leader prepares each write against the tree as it will be once all earlier proposals are applied. The overlay
//! holds the nodes that will differ, and the digest of that future tree, which goes into each transaction.

mod tenant_usage;

use std::collections::hash_map::Entry;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use zk_wire::{SessionId, Stat, StatPersisted, Zxid};

use self::tenant_usage::PendingUsage;
pub(crate) use self::tenant_usage::UsageChange;
use crate::capacity::GrowthLedger;
use crate::db::{AclList, Database, NodeHeader, client_stat, digest_with_new_stat, node_digest};
use crate::namespaces::namespace_of;
use crate::status::PeerEvent;

/// Maximum capacity that the overlay keeps while it is empty.
const CHANGES_KEPT: usize = 1024;

/// The state of a node once all outstanding proposals are applied.
#[derive(Debug, Clone)]
pub(crate) struct FutureNode {
    pub(crate) data_len: usize,
    pub(crate) acl: AclList,
    pub(crate) stat: StatPersisted,
    pub(crate) children: i32,
    pub(crate) is_ephemeral: bool,
    /// The sequence number for the next sequential child. Equals `cversion`, but wraps around when `cversion` stops at
    /// `i32::MAX`.
    pub(crate) next_sequence: i32,
    digest: u32,
}

impl FutureNode {
    /// Builds the state of a node that is about to be created.
    pub(crate) fn new(data_len: usize, acl: AclList, stat: StatPersisted) -> Self {
        Self {
            data_len,
            acl,
            next_sequence: stat.cversion,
            stat,
            children: 0,
            is_ephemeral: false,
            digest: 0,
        }
    }

    /// Returns the `Stat` that clients will see.
    pub(crate) fn client_stat(&self) -> Stat {
        let header = NodeHeader {
            stat: self.stat,
            acl_id: 0,
            digest: self.digest,
            children: self.children.cast_unsigned(),
            is_ephemeral: self.is_ephemeral,
        };
        client_stat(&header, self.data_len as u64)
    }
}

#[derive(Debug, Clone)]
struct Change {
    /// The node's future state; `None` if it will be deleted.
    node: Option<FutureNode>,
    /// The last proposal that changed the node. This entry is dropped once that proposal is applied.
    zxid: Zxid,
}

impl Change {
    /// Returns the session that will own the node, if it is ephemeral.
    fn owner(&self) -> Option<SessionId> {
        let node = self.node.as_ref().filter(|node| node.is_ephemeral)?;
        Some(SessionId(node.stat.ephemeral_owner))
    }
}

/// The changes that the leader has proposed but not yet applied, as an overlay on the database.
#[derive(Debug)]
pub(crate) struct Outstanding {
    /// Never iterated, so its random order cannot affect an output.
    changes: foldhash::HashMap<Arc<str>, Change>,
    /// The keys of `changes` in order. Only a recursive deletion needs this index, and builds it. It is maintained until
    /// the overlay is empty.
    sorted: Option<BTreeSet<Arc<str>>>,
    /// An index by owner session. Invariant: contains exactly the ephemeral nodes in `changes`.
    ephemerals: BTreeSet<(SessionId, Arc<str>)>,
    touched: VecDeque<(Zxid, Arc<str>)>,
    digest: u64,
    journal: Option<Journal>,
    pub(crate) ledger: GrowthLedger,
    pub(crate) tenant_usage: PendingUsage,
    /// The namespace (top-level znode) of each write that exceeded a quota and has not been reported yet.
    over_quota: Vec<Arc<str>>,
    /// The event for a refused request that has not been reported yet.
    refused: Option<PeerEvent>,
}

/// The undo log for the changes since the savepoint, used to roll back a failed multi.
#[derive(Debug)]
struct Journal {
    before: Vec<(Arc<str>, Option<Change>)>,
    touched: usize,
    tenant_changes: usize,
    digest: u64,
}

impl Outstanding {
    /// Creates an empty overlay on a tree with the given digest.
    pub(crate) fn new(digest: u64) -> Self {
        Self {
            changes: foldhash::HashMap::default(),
            sorted: None,
            ephemerals: BTreeSet::new(),
            touched: VecDeque::new(),
            digest,
            journal: None,
            ledger: GrowthLedger::default(),
            tenant_usage: PendingUsage::default(),
            over_quota: Vec::new(),
            refused: None,
        }
    }

    /// Records that a write to `path` exceeded a quota.
    pub(crate) fn note_over_quota(&mut self, path: &str) {
        self.over_quota.extend(namespace_of(path).map(Arc::from));
    }

    /// Returns the namespace (top-level znode) of each write that has exceeded a quota since the last call.
    pub(crate) fn take_over_quota(&mut self) -> Vec<Arc<str>> {
        std::mem::take(&mut self.over_quota)
    }

    /// Number of outstanding changes. A node counts once for each time that it is changed.
    pub(crate) fn len(&self) -> u64 {
        self.touched.len() as u64
    }

    /// Stores the event for a refused request, for [`Outstanding::take_refused`].
    pub(crate) fn note_refused(&mut self, event: PeerEvent) {
        self.refused = Some(event);
    }

    /// Returns the event for the request that was refused since the last call, if any.
    pub(crate) fn take_refused(&mut self) -> Option<PeerEvent> {
        self.refused.take()
    }

    /// Returns the digest of the tree once all outstanding changes are applied.
    pub(crate) fn digest(&self) -> u64 {
        self.digest
    }

    /// Returns a node's state once all outstanding changes are applied; `None` if it will not exist.
    pub(crate) fn node(&self, db: &Database, path: &str) -> Option<FutureNode> {
        let key = if path == "/" { "" } else { path };
        if let Some(change) = self.changes.get(key) {
            return change.node.clone();
        }
        db.node(key).map(|node| FutureNode {
            data_len: node.data().map_or(0, <[u8]>::len),
            acl: db.acl_of(&node),
            stat: node.header.stat,
            children: node.header.child_count(),
            is_ephemeral: node.header.is_ephemeral,
            next_sequence: node.header.stat.cversion,
            digest: node.header.digest,
        })
    }

    /// Visits the applied and the proposed descendants of `path`, which is not the root. Yields the path of each node
    /// that will exist, once and in no particular order, and `None` for every other entry, so that the caller can bound
    /// its work.
    pub(crate) fn descendants(
        &mut self,
        db: &Database,
        path: &str,
    ) -> impl Iterator<Item = Option<String>> {
        let all_paths = || {
            self.touched
                .iter()
                .map(|(_, path)| Arc::clone(path))
                .collect()
        };
        let (sorted, changes) = (self.sorted.get_or_insert_with(all_paths), &self.changes);
        let applied = db.descendants(path).map(|(path, _)| {
            let is_changed = changes.contains_key(path.as_str());
            (!is_changed).then_some(path)
        });
        // '0' is the byte after '/'.
        let below = Arc::<str>::from(format!("{path}/"))..Arc::<str>::from(format!("{path}0"));
        let proposed = sorted.range(below);
        applied
            .chain(proposed.map(|path| changes.get(path)?.node.as_ref().map(|_| path.to_string())))
    }

    /// Records that the transaction `zxid` sets `path` to `node` with `data`.
    pub(crate) fn set(
        &mut self,
        path: &str,
        zxid: Zxid,
        mut node: FutureNode,
        data: Option<&[u8]>,
    ) {
        node.data_len = data.map_or(0, <[u8]>::len);
        let after = node_digest(path, data, &node.stat);
        self.set_with_digest(path, zxid, node, after);
    }

    /// Records a change that leaves the node's data as it is, and updates the digest without rehashing the data.
    /// `before` is the node's previous stat.
    pub(crate) fn set_stat(
        &mut self,
        path: &str,
        zxid: Zxid,
        node: FutureNode,
        before: &StatPersisted,
    ) {
        let after = digest_with_new_stat(path, node.digest, before, &node.stat);
        self.set_with_digest(path, zxid, node, after);
    }

    fn set_with_digest(&mut self, path: &str, zxid: Zxid, mut node: FutureNode, after: u32) {
        let key = if path == "/" { "" } else { path };
        self.digest = self
            .digest
            .wrapping_sub(u64::from(node.digest))
            .wrapping_add(u64::from(after));
        node.digest = after;
        self.put(key, zxid, Some(node));
    }

    /// Records that the transaction `zxid` deletes `path`, whose current state is `node`.
    pub(crate) fn remove(&mut self, path: &str, zxid: Zxid, node: &FutureNode) {
        self.digest = self.digest.wrapping_sub(u64::from(node.digest));
        self.put(path, zxid, None);
    }

    fn put(&mut self, key: &str, zxid: Zxid, node: Option<FutureNode>) {
        let key: Arc<str> = key.into();
        let before = self.replace(&key, Some(Change { node, zxid }));
        if let Some(journal) = &mut self.journal {
            journal.before.push((Arc::clone(&key), before));
        }
        self.touched.push_back((zxid, key));
    }

    /// Sets or removes the outstanding change for a path, keeps the indexes in step, and returns the
    /// previous change.
    fn replace(&mut self, key: &Arc<str>, change: Option<Change>) -> Option<Change> {
        let owner = change.as_ref().and_then(Change::owner);
        if let Some(sorted) = &mut self.sorted {
            match change {
                Some(_) => sorted.insert(Arc::clone(key)),
                None => sorted.remove(key),
            };
        }
        let before = match change {
            Some(change) => self.changes.insert(Arc::clone(key), change),
            None => self.changes.remove(key),
        };
        if let Some(owner) = before.as_ref().and_then(Change::owner) {
            self.ephemerals.remove(&(owner, Arc::clone(key)));
        }
        self.ephemerals
            .extend(owner.map(|owner| (owner, Arc::clone(key))));
        before
    }

    /// Drops the changes of all transactions up to and including `through`, which the database has applied.
    pub(crate) fn applied(&mut self, through: Zxid) {
        self.ledger.applied(through);
        self.tenant_usage.applied(through);
        while let Some((zxid, path)) = self.touched.pop_front_if(|(zxid, _)| *zxid <= through) {
            if let Entry::Occupied(change) = self.changes.entry(path)
                && change.get().zxid == zxid
            {
                let (path, change) = change.remove_entry();
                if let Some(sorted) = &mut self.sorted {
                    sorted.remove(&path);
                }
                if let Some(owner) = change.owner() {
                    self.ephemerals.remove(&(owner, path));
                }
            }
        }
        if self.changes.is_empty() {
            self.changes.shrink_to(CHANGES_KEPT);
            self.sorted = None;
        }
    }

    /// Sets the savepoint to which [`Outstanding::roll_back`] returns.
    pub(crate) fn set_savepoint(&mut self) {
        self.journal = Some(Journal {
            before: Vec::new(),
            touched: self.touched.len(),
            tenant_changes: self.tenant_usage.len(),
            digest: self.digest,
        });
    }

    /// Keeps the changes made since the savepoint, and discards the undo log.
    pub(crate) fn release_savepoint(&mut self) {
        self.journal = None;
    }

    /// Undoes the changes made since the savepoint, if one is set.
    pub(crate) fn roll_back(&mut self) {
        let Some(journal) = self.journal.take() else {
            return;
        };
        self.touched.truncate(journal.touched);
        self.tenant_usage.truncate(journal.tenant_changes);
        self.digest = journal.digest;
        for (path, change) in journal.before.into_iter().rev() {
            self.replace(&path, change);
        }
    }

    /// Returns the paths of the ephemeral nodes that a session will own once all outstanding changes are applied,
    /// unsorted.
    pub(crate) fn ephemerals_of(
        &self,
        db: &Database,
        session: SessionId,
    ) -> impl Iterator<Item = String> {
        let applied = db.ephemerals_of(session);
        let applied = applied.filter(|path| !self.changes.contains_key(path.as_str()));
        let proposed = self.ephemerals.range((session, Arc::from(""))..);
        let proposed = proposed.take_while(move |(owner, _)| *owner == session);
        applied.chain(proposed.map(|(_, path)| path.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use zk_wire::Epoch;

    use super::*;

    #[test]
    fn rollback_keeps_changes_of_a_released_savepoint() {
        let db = Database::new();
        let mut out = Outstanding::new(db.digest());
        let node = || FutureNode::new(0, None, StatPersisted::default());
        out.set_savepoint();
        out.set("/kept", Zxid::new(Epoch(1), 1), node(), None);
        out.release_savepoint();
        let digest = out.digest();
        out.roll_back();
        assert!(out.node(&db, "/kept").is_some());
        assert_eq!(out.digest(), digest);
    }

    #[test]
    fn descendants_follow_the_changes_made_after_the_first_listing() {
        let db = Database::new();
        let mut out = Outstanding::new(db.digest());
        let create = |out: &mut Outstanding, path, counter| {
            let node = FutureNode::new(0, None, StatPersisted::default());
            out.set(path, Zxid::new(Epoch(1), counter), node, None);
        };
        let list = |out: &mut Outstanding| out.descendants(&db, "/a").collect::<Vec<_>>();
        create(&mut out, "/a/first", 1);
        create(&mut out, "/ab", 2);
        assert_eq!(list(&mut out), [Some("/a/first".to_owned())]);
        create(&mut out, "/a/second", 3);
        out.set_savepoint();
        create(&mut out, "/a/undone", 4);
        out.roll_back();
        out.applied(Zxid::new(Epoch(1), 1));
        assert_eq!(list(&mut out), [Some("/a/second".to_owned())]);
    }
}
