//! The transactions that bring a subtree back to an earlier state.
//!
//! They are ordinary ones, so that Apache's servers can follow and read the logs. Ephemeral nodes belong to sessions:
//! those of the earlier state stay away, and the present ones stay. A sequence counter never goes back, or a lock
//! could get a second first in its queue.

use std::collections::BTreeSet;

use zk_wire::Acl;
use zk_wire::txn::{CreateKind, CreateTxn, TxnBody};

use super::node::Node;
use super::{BUILT_IN, Database, container_owner, is_valid, parent_of, quota, ttl_of};

/// Only the creation of a child raises a sequence counter. This child is deleted in the same transaction.
const TEMPORARY_CHILD: &str = "quorate-restore-counter";

/// What a restore does to a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Effect {
    /// It is created.
    Added,
    /// It gets other data, another ACL, other versions or a higher sequence counter.
    Changed,
    /// It is deleted.
    Removed,
    /// It stays as it is: it is ephemeral, or has an ephemeral node below it.
    Kept,
}

/// A part of a restore.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RestoreStep {
    /// What happens to a node. Each is named once.
    Node(Effect, String),
    /// A change of this node. Changes must be made in their order.
    Write(String, TxnBody),
}

impl Database {
    /// A state with only this subtree, its ancestors and the built-in nodes.
    #[must_use]
    pub fn only_subtree(&self, path: &str) -> Self {
        if path == "/" {
            return self.clone();
        }
        let mut only = Self::new();
        let above = ancestors(path).filter_map(|path| Some((path.to_owned(), self.node(path)?)));
        for (path, node) in above.chain(self.tree.subtree(path)) {
            let acl_id = only.acls.take(self.acl_in_place(&node));
            if only
                .add(&path, node.data(), acl_id, node.head.stat)
                .is_none()
            {
                only.acls.release(acl_id);
            } else if let Some((parent, _)) = parent_of(&path) {
                only.tree.edit(parent, |head| head.children += 1);
            }
        }
        only.last_applied = self.last_applied;
        only
    }

    /// Checks that the subtree at `path` can be restored from `earlier`.
    ///
    /// # Errors
    /// Why not, and what to do.
    pub fn check_restore(&self, earlier: &Self, path: &str) -> Result<(), String> {
        if !is_valid(path) {
            return Err(format!("{path:?} is not a path; write for example /orders"));
        }
        let zxid = earlier.last_applied();
        let Some(node) = earlier.node(path) else {
            return Err(format!(
                "{path} did not exist at zxid {zxid}; check the path, or choose another time"
            ));
        };
        if is_ephemeral(&node) {
            return Err(format!(
                "{path} was an ephemeral node; only its client can create it again"
            ));
        }
        match ancestors(path).find(|path| self.node(path).is_none_or(|node| is_ephemeral(&node))) {
            Some(missing) => Err(format!(
                "{missing} does not exist as a persistent node; create it first, or restore {missing}"
            )),
            None => Ok(()),
        }
    }

    /// Gives the steps that make the subtree at `path` as it is in `earlier`. Deletions come last, so a restore that
    /// fails has deleted as little as possible.
    ///
    /// # Errors
    /// The first one of `take`.
    pub fn plan_restore<E>(
        &self,
        earlier: &Self,
        path: &str,
        take: &mut dyn FnMut(RestoreStep) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut plan = Plan {
            present: self,
            earlier,
            take,
        };
        if let Some(node) = earlier.node(path) {
            plan.node(path, &node, 0)?;
        }
        // The paths that ephemeral nodes have taken, and all below them.
        let mut taken = BTreeSet::new();
        for (path, node) in earlier.tree.subtree(path) {
            let is_below = parent_of(&path).is_some_and(|(parent, _)| taken.contains(parent));
            if is_below || self.node(&path).is_some_and(|node| is_ephemeral(&node)) {
                taken.insert(path);
            } else if node.head.children > 0 || node.head.stat.cversion > 0 {
                plan.children(&path, node.head.stat.cversion)?;
            }
        }
        plan.removals(path)
    }
}

struct Plan<'a, E> {
    present: &'a Database,
    earlier: &'a Database,
    take: &'a mut dyn FnMut(RestoreStep) -> Result<(), E>,
}

impl<E> Plan<'_, E> {
    fn name(&mut self, effect: Effect, path: &str) -> Result<(), E> {
        (self.take)(RestoreStep::Node(effect, path.to_owned()))
    }

    fn write(&mut self, path: &str, body: TxnBody) -> Result<(), E> {
        (self.take)(RestoreStep::Write(path.to_owned(), body))
    }

    /// Restores one node. If it is created, its parent's counter becomes `parent_counter` at least.
    fn node(&mut self, path: &str, then: &Node<'_>, parent_counter: i32) -> Result<(), E> {
        let (stat, acl) = (then.head.stat, self.earlier.acl_of(then));
        let list = || acl.as_deref().map(<[Acl]>::to_vec);
        let (sets_data, sets_acl) = match self.present.node(path) {
            Some(now) if is_ephemeral(&now) || is_servers_own(path) => return Ok(()),
            Some(now) => {
                let data = now.data() != then.data() || now.head.stat.version != stat.version;
                let acl =
                    self.present.acl_of(&now) != acl || now.head.stat.aversion != stat.aversion;
                if data || acl || now.head.stat.cversion < stat.cversion {
                    self.name(Effect::Changed, path)?;
                }
                (data, acl)
            }
            None => {
                self.name(Effect::Added, path)?;
                let create = CreateTxn {
                    data: then.to_bytes(),
                    acl: list(),
                    kind: kind_of(stat.ephemeral_owner),
                    ..empty_node(path, parent_counter)
                };
                self.write(path, TxnBody::Create(create))?;
                (stat.version != 0, stat.aversion != 0)
            }
        };
        if sets_acl {
            let body = TxnBody::SetAcl {
                path: path.to_owned(),
                acl: list(),
                version: stat.aversion,
            };
            self.write(path, body)?;
        }
        if sets_data {
            let body = TxnBody::SetData {
                path: path.to_owned(),
                data: then.to_bytes(),
                version: stat.version,
                reconfig: false,
            };
            self.write(path, body)?;
        }
        Ok(())
    }

    /// Restores the children of a node, and with them its sequence counter. The root is the empty path here.
    fn children(&mut self, parent: &str, counter: i32) -> Result<(), E> {
        let (present, earlier) = (self.present, self.earlier);
        let children = || {
            earlier.children(parent).filter_map(|name| {
                let path = format!("{parent}/{name}");
                let node = earlier.node(&path).filter(|node| !is_ephemeral(node))?;
                Some((path, node))
            })
        };
        let missing = children()
            .filter(|(path, _)| present.node(path).is_none())
            .count();
        // Each creation must raise the counter, or `pzxid` stands still and clients that reconnect miss the change.
        let later = i32::try_from(missing.saturating_sub(1)).unwrap_or(i32::MAX);
        for (path, node) in children() {
            self.node(&path, &node, counter.saturating_sub(later))?;
        }
        let has = present
            .node(parent)
            .map_or(0, |node| node.head.stat.cversion);
        if missing > 0 || has >= counter || is_servers_own(parent) {
            return Ok(());
        }
        let mut path = format!("{parent}/{TEMPORARY_CHILD}");
        while present.node(&path).is_some() {
            path.push('-');
        }
        let both = vec![TxnBody::Create(empty_node(&path, counter)), deletion(&path)];
        self.write(&path, TxnBody::Multi(both))
    }

    fn removals(&mut self, root: &str) -> Result<(), E> {
        let mut parents_of_kept = BTreeSet::new();
        let present = self.present;
        for (path, node) in present.tree.subtree_upwards(root) {
            let then = self.earlier.node(&path);
            let has_kept_child = parents_of_kept.remove(&path);
            if !is_ephemeral(&node)
                && (then.is_some_and(|then| !is_ephemeral(&then))
                    || BUILT_IN.contains(&path.as_str()))
            {
                continue;
            }
            if is_ephemeral(&node) || has_kept_child {
                parents_of_kept.extend(parent_of(&path).map(|(parent, _)| parent.to_owned()));
                self.name(Effect::Kept, &path)?;
            } else {
                self.name(Effect::Removed, &path)?;
                self.write(&path, deletion(&path))?;
            }
        }
        Ok(())
    }
}

/// The nodes above a path, from the top and without the root.
fn ancestors(path: &str) -> impl Iterator<Item = &str> {
    path.match_indices('/')
        .skip(1)
        .filter_map(|(at, _)| path.get(..at))
}

fn is_ephemeral(node: &Node<'_>) -> bool {
    node.head.is_ephemeral
}

/// Whether the servers say what is in this node.
fn is_servers_own(path: &str) -> bool {
    path != "/" && BUILT_IN.contains(&path) || quota::is_usage(path)
}

fn kind_of(owner: i64) -> CreateKind {
    match ttl_of(owner) {
        Some(ms) => CreateKind::Ttl(ms),
        None if owner == container_owner() => CreateKind::Container,
        None => CreateKind::Persistent,
    }
}

fn empty_node(path: &str, parent_cversion: i32) -> CreateTxn {
    CreateTxn {
        path: path.to_owned(),
        data: None,
        acl: None,
        kind: CreateKind::Persistent,
        parent_cversion,
        create2: false,
    }
}

fn deletion(path: &str) -> TxnBody {
    TxnBody::Delete {
        path: path.to_owned(),
        container: false,
    }
}
