//! Effects that are proposed but not applied yet (`ZooKeeperServer.outstandingChanges`).
//!
//! The leader prepares each write against the tree as it will be once everything proposed before is
//! applied. This layer holds the nodes that differ, and the digest of that future tree, which goes
//! into each transaction.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use zk_wire::{SessionId, StatPersisted, Zxid};

use crate::db::{AclList, Database, node_digest, restated_digest};
use crate::namespaces::first_part;
use crate::status::PeerEvent;

/// A node as it will be.
#[derive(Debug, Clone)]
pub(crate) struct FutureNode {
    pub(crate) data: Option<Bytes>,
    pub(crate) acl: AclList,
    pub(crate) stat: StatPersisted,
    pub(crate) children: i32,
    pub(crate) is_ephemeral: bool,
    /// What the next name takes: the `cversion`, but it goes on where that stands still.
    pub(crate) counter: i32,
    digest: u32,
}

impl FutureNode {
    /// A node that is about to be created.
    pub(crate) fn new(data: Option<Bytes>, acl: AclList, stat: StatPersisted) -> Self {
        Self {
            data,
            acl,
            counter: stat.cversion,
            stat,
            children: 0,
            is_ephemeral: false,
            digest: 0,
        }
    }
}

#[derive(Debug, Clone)]
struct Change {
    /// `None`: deleted.
    node: Option<FutureNode>,
    /// The last proposal that touched it; the change is obsolete once that is applied.
    zxid: Zxid,
}

impl Change {
    /// The session that will own the node.
    fn owner(&self) -> Option<SessionId> {
        let node = self.node.as_ref().filter(|node| node.is_ephemeral)?;
        Some(SessionId(node.stat.ephemeral_owner))
    }
}

/// The layer.
#[derive(Debug)]
pub(crate) struct Outstanding {
    changes: BTreeMap<Arc<str>, Change>,
    /// Invariant: the paths of `changes` that are ephemeral nodes, by their owner.
    ephemerals: BTreeSet<(SessionId, Arc<str>)>,
    touched: VecDeque<(Zxid, Arc<str>)>,
    digest: u64,
    journal: Option<Journal>,
    /// Namespaces of writes that a quota refused, until they are reported.
    over_quota: Vec<Arc<str>>,
    /// The event for a refused request, until it is reported.
    refused: Option<PeerEvent>,
}

/// How to undo what was noted since a multi began.
#[derive(Debug)]
struct Journal {
    before: Vec<(Arc<str>, Option<Change>)>,
    touched: usize,
    digest: u64,
}

impl Outstanding {
    /// Nothing outstanding over a tree of this digest.
    pub(crate) fn new(digest: u64) -> Self {
        Self {
            changes: BTreeMap::new(),
            ephemerals: BTreeSet::new(),
            touched: VecDeque::new(),
            digest,
            journal: None,
            over_quota: Vec::new(),
            refused: None,
        }
    }

    /// A quota refused a write to `path`.
    pub(crate) fn note_over_quota(&mut self, path: &str) {
        self.over_quota.extend(first_part(path).map(Arc::from));
    }

    /// Namespaces of the writes that a quota refused since this was asked last.
    pub(crate) fn take_over_quota(&mut self) -> Vec<Arc<str>> {
        std::mem::take(&mut self.over_quota)
    }

    /// Changes that are not applied; a node that several proposals touch counts for each.
    pub(crate) fn len(&self) -> u64 {
        self.touched.len() as u64
    }

    /// A request was refused, as `event` tells.
    pub(crate) fn note_refused(&mut self, event: PeerEvent) {
        self.refused = Some(event);
    }

    /// What tells that one was, since this was asked last.
    pub(crate) fn take_refused(&mut self) -> Option<PeerEvent> {
        self.refused.take()
    }

    /// Digest of the tree as it will be.
    pub(crate) fn digest(&self) -> u64 {
        self.digest
    }

    /// The node as it will be; `None` when it will not be there.
    pub(crate) fn node(&self, db: &Database, path: &str) -> Option<FutureNode> {
        let key = if path == "/" { "" } else { path };
        if let Some(change) = self.changes.get(key) {
            return change.node.clone();
        }
        db.node(key).map(|node| FutureNode {
            data: node.to_bytes(),
            acl: db.acl_of(&node),
            stat: node.head.stat,
            children: node.head.child_count(),
            is_ephemeral: node.head.is_ephemeral,
            counter: node.head.stat.cversion,
            digest: node.head.digest,
        })
    }

    /// Notes that `path` will be `node` after `zxid`.
    pub(crate) fn set(&mut self, path: &str, zxid: Zxid, node: FutureNode) {
        let after = node_digest(path, node.data.as_deref(), &node.stat);
        self.set_with_digest(path, zxid, node, after);
    }

    /// The same for a node whose data stays, in a time that does not depend on it. `before` is its previous stat.
    pub(crate) fn set_stat(
        &mut self,
        path: &str,
        zxid: Zxid,
        node: FutureNode,
        before: &StatPersisted,
    ) {
        let after = restated_digest(path, node.digest, before, &node.stat);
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

    /// Notes that `path`, now `node`, will be gone after `zxid`.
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

    /// Sets or removes the change of a path, and returns the previous one.
    fn replace(&mut self, key: &Arc<str>, change: Option<Change>) -> Option<Change> {
        let owner = change.as_ref().and_then(Change::owner);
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

    /// Forgets what is applied by now.
    pub(crate) fn applied(&mut self, through: Zxid) {
        while let Some((zxid, path)) = self.touched.pop_front_if(|(zxid, _)| *zxid <= through) {
            if let Entry::Occupied(change) = self.changes.entry(path)
                && change.get().zxid == zxid
            {
                let (path, change) = change.remove_entry();
                if let Some(owner) = change.owner() {
                    self.ephemerals.remove(&(owner, path));
                }
            }
        }
    }

    /// From here on, [`Outstanding::roll_back`] goes back to this moment.
    pub(crate) fn begin(&mut self) {
        self.journal = Some(Journal {
            before: Vec::new(),
            touched: self.touched.len(),
            digest: self.digest,
        });
    }

    /// What was noted since [`Outstanding::begin`] stays.
    pub(crate) fn keep(&mut self) {
        self.journal = None;
    }

    /// What was noted since [`Outstanding::begin`] never was.
    pub(crate) fn roll_back(&mut self) {
        let Some(journal) = self.journal.take() else {
            return;
        };
        self.touched.truncate(journal.touched);
        self.digest = journal.digest;
        for (path, change) in journal.before.into_iter().rev() {
            self.replace(&path, change);
        }
    }

    /// Ephemerals that a session will own, in no order.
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
    fn what_is_kept_is_not_taken_back_with_what_comes_later() {
        let db = Database::new();
        let mut out = Outstanding::new(db.digest());
        let node = || FutureNode::new(None, None, StatPersisted::default());
        out.begin();
        out.set("/kept", Zxid::new(Epoch(1), 1), node());
        out.keep();
        let digest = out.digest();
        out.roll_back();
        assert!(out.node(&db, "/kept").is_some());
        assert_eq!(out.digest(), digest);
    }
}
