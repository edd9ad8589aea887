//! Effects that are proposed but not applied yet (`ZooKeeperServer.outstandingChanges`).
//!
//! The leader prepares each write against the tree as it will be once everything proposed before is
//! applied. This layer holds the nodes that differ, and the digest of that future tree, which goes
//! into each transaction.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use zk_wire::{SessionId, StatPersisted, Zxid};

use crate::db::{AclList, Database, node_digest};
use crate::namespaces::first_part;
use crate::status::PeerEvent;

/// A node as it will be.
#[derive(Debug, Clone)]
pub(crate) struct FutureNode {
    pub(crate) data: Option<Bytes>,
    pub(crate) acl: AclList,
    pub(crate) stat: StatPersisted,
    pub(crate) children: i32,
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

/// The layer.
#[derive(Debug)]
pub(crate) struct Outstanding {
    changes: BTreeMap<Arc<str>, Change>,
    touched: VecDeque<(Zxid, Arc<str>)>,
    digest: u64,
    journal: Option<Journal>,
    /// Namespaces of writes that a quota refused, until they are reported.
    over_quota: Vec<Arc<str>>,
    /// That a reconfiguration was refused, until it is reported.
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

    /// A reconfiguration was refused, as `event` tells.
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
            counter: node.head.stat.cversion,
            digest: node.head.digest,
        })
    }

    /// Notes that `path` will be `node` after `zxid`.
    pub(crate) fn set(&mut self, path: &str, zxid: Zxid, mut node: FutureNode) {
        let key = if path == "/" { "" } else { path };
        let after = node_digest(key, node.data.as_deref(), &node.stat);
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
        let before = self.changes.insert(Arc::clone(&key), Change { node, zxid });
        if let Some(journal) = &mut self.journal {
            journal.before.push((Arc::clone(&key), before));
        }
        self.touched.push_back((zxid, key));
    }

    /// Forgets what is applied by now.
    pub(crate) fn applied(&mut self, through: Zxid) {
        while let Some((zxid, path)) = self.touched.pop_front_if(|(zxid, _)| *zxid <= through) {
            if let Entry::Occupied(change) = self.changes.entry(path)
                && change.get().zxid == zxid
            {
                change.remove();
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
            match change {
                Some(change) => self.changes.insert(path, change),
                None => self.changes.remove(&path),
            };
        }
    }

    /// Ephemerals that a session will own, in byte order.
    pub(crate) fn ephemerals_of(&self, db: &Database, session: SessionId) -> Vec<String> {
        let mut paths: Vec<String> = db
            .ephemerals_of(session)
            .filter(|path| !self.changes.contains_key(path.as_str()))
            .collect();
        for (path, change) in &self.changes {
            let owner = change.node.as_ref().map(|node| node.stat.ephemeral_owner);
            if owner == Some(session.0) {
                paths.push(path.to_string());
            }
        }
        paths.sort_unstable();
        paths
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
