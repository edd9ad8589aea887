//! Plans the transactions that restore a subtree to an earlier state.
//!
//! They are ordinary transactions, so Apache ZooKeeper servers can replicate them and read the logs. Ephemeral nodes
//! belong to their sessions: those of the earlier state are not recreated, and the current ones are kept. A sequence
//! counter never decreases, or a new waiter could sort ahead of the holder of a lock. A tenant's root that was
//! deleted or replaced becomes the tenant's again.

use std::collections::BTreeSet;

use zk_wire::Acl;
use zk_wire::txn::{CreateKind, CreateTxn, TxnBody};

use super::node::Node;
use super::site_registry::is_site_registry;
use super::tenants::{is_open_root, is_tenant_registry};
use super::{BUILT_IN, Database, container_owner, is_valid, parent_of, quota, ttl_of};

/// Name of a temporary child that one multi creates and deletes, in order to raise the parent's counter for sequential
/// node names. Only a create can raise that counter.
const TEMPORARY_CHILD: &str = "quorate-restore-counter";

/// The effect of a subtree restore on one znode.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RestoreEffect {
    /// The node is created.
    Added,
    /// The node gets different data, a different ACL, different versions or a higher sequence counter.
    Changed,
    /// The node is deleted.
    Removed,
    /// The node is left in place, because it is ephemeral or has an ephemeral descendant.
    Kept,
}

/// One step in the plan of a subtree restore.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RestoreStep {
    /// Reports the effect on the node at this path. Each node is reported at most once.
    Node(RestoreEffect, String),
    /// A transaction for the node at this path. The transactions must be applied in order.
    Write(String, TxnBody),
}

impl Database {
    /// Returns a copy that has only the subtree at `path`, its ancestors, the built-in nodes and the records of the
    /// tenants' roots.
    #[must_use]
    pub fn only_subtree(&self, path: &str) -> Self {
        if path == "/" {
            return self.clone();
        }
        let mut only = Self::new();
        let above = ancestors(path).filter_map(|path| Some((path.to_owned(), self.node(path)?)));
        for (path, node) in above
            .chain(self.tree.subtree(path))
            .chain(self.root_records())
        {
            let acl_id = only.acls.acquire(self.acl_ref(&node));
            if only
                .add(&path, node.data(), acl_id, node.header.stat)
                .is_none()
            {
                only.acls.release(acl_id);
            } else if let Some((parent, _)) = parent_of(&path) {
                only.tree.edit(parent, |head| head.children += 1);
            }
        }
        only.last_applied = self.last_applied;
        only.load_tenant_roots();
        only
    }

    /// Checks that the subtree at `path` can be restored from `earlier`.
    ///
    /// # Errors
    /// Fails if `path` is invalid, was absent or ephemeral in `earlier`, now lacks a persistent ancestor, or would lose
    /// the protection of a tenant's root. The message tells the user what to do.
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
                "{path} was an ephemeral znode; only its client can create it again"
            ));
        }
        let own = Some(path).filter(|path| earlier.is_tenant_root(path));
        let roots = (earlier.tenant_root_above(path).into_iter().chain(own))
            .chain(earlier.tenant_roots_below(path));
        let mut closed = roots.filter(|root| {
            earlier
                .znode(root)
                .is_some_and(|(_, acl, _)| !is_open_root(acl))
        });
        if let Some(root) = closed.find(|root| !self.is_tenant_root(root)) {
            return Err(format!(
                "{root} was the root of a tenant, and its znodes would be open to everybody here; create its ZkTenant first, \
                 or restore into a new ensemble with quorate restore --to"
            ));
        }
        match ancestors(path).find(|path| self.node(path).is_none_or(|node| is_ephemeral(&node))) {
            Some(missing) => Err(format!(
                "{missing} does not exist as a persistent znode; create it first, or restore {missing}"
            )),
            None => Ok(()),
        }
    }

    /// Passes to `emit` the steps that restore the subtree at `path` to its state in `earlier`. Deletions come last, so
    /// a restore that fails has deleted as little as possible.
    ///
    /// # Errors
    /// Fails with the first error that `emit` returns.
    pub fn plan_restore<E>(
        &self,
        earlier: &Self,
        path: &str,
        emit: &mut dyn FnMut(RestoreStep) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut plan = RestorePlanner {
            present: self,
            earlier,
            emit,
        };
        if let Some(node) = earlier.node(path) {
            plan.restore_node(path, &node, 0)?;
        }
        // Paths now occupied by ephemeral nodes, and their descendants, which cannot be restored.
        let mut taken = BTreeSet::new();
        for (path, node) in earlier.tree.subtree(path) {
            let is_below = parent_of(&path).is_some_and(|(parent, _)| taken.contains(parent));
            if is_below || self.node(&path).is_some_and(|node| is_ephemeral(&node)) {
                taken.insert(path);
            } else if node.header.children > 0 || node.header.stat.cversion > 0 {
                plan.restore_children(&path, node.header.stat.cversion)?;
            }
        }
        plan.remove_extra_nodes(path)
    }
}

struct RestorePlanner<'a, E> {
    present: &'a Database,
    earlier: &'a Database,
    emit: &'a mut dyn FnMut(RestoreStep) -> Result<(), E>,
}

impl<E> RestorePlanner<'_, E> {
    fn report(&mut self, effect: RestoreEffect, path: &str) -> Result<(), E> {
        (self.emit)(RestoreStep::Node(effect, path.to_owned()))
    }

    fn write(&mut self, path: &str, body: TxnBody) -> Result<(), E> {
        (self.emit)(RestoreStep::Write(path.to_owned(), body))
    }

    /// Restores one znode. If it has to be created, its parent's sequence counter is raised to at least
    /// `parent_counter`.
    fn restore_node(&mut self, path: &str, then: &Node<'_>, parent_counter: i32) -> Result<(), E> {
        let (stat, acl) = (then.header.stat, self.earlier.acl_of(then));
        let list = || acl.as_deref().map(<[Acl]>::to_vec);
        let mut renewal = self.present.root_record_renewal(self.earlier, path);
        let (sets_data, sets_acl) = match self.present.node(path) {
            _ if is_registry(path) => return Ok(()),
            Some(now) if is_ephemeral(&now) || is_server_managed(path) => return Ok(()),
            Some(now) => {
                let data = now.data() != then.data() || now.header.stat.version != stat.version;
                let acl =
                    self.present.acl_of(&now) != acl || now.header.stat.aversion != stat.aversion;
                if data || acl || renewal.is_some() || now.header.stat.cversion < stat.cversion {
                    self.report(RestoreEffect::Changed, path)?;
                }
                (data, acl)
            }
            None => {
                self.report(RestoreEffect::Added, path)?;
                let create = TxnBody::Create(CreateTxn {
                    data: then.to_bytes(),
                    acl: list(),
                    kind: kind_of(stat.ephemeral_owner),
                    ..empty_node(path, parent_counter)
                });
                // One transaction, so that the operator never sees the root as another client's.
                let body = match renewal.take() {
                    Some(renewal) => TxnBody::Multi(vec![create, renewal]),
                    None => create,
                };
                self.write(path, body)?;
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
        renewal.map_or(Ok(()), |renewal| self.write(path, renewal))
    }

    /// Restores the children of `parent` and its sequence counter. The root is passed as the empty path.
    fn restore_children(&mut self, parent: &str, counter: i32) -> Result<(), E> {
        let (present, earlier) = (self.present, self.earlier);
        let children = || {
            earlier.children(parent).filter_map(|name| {
                let path = format!("{parent}/{name}");
                let node = earlier.node(&path).filter(|node| !is_ephemeral(node))?;
                (!is_registry(&path)).then_some((path, node))
            })
        };
        let missing = children()
            .filter(|(path, _)| present.node(path).is_none())
            .count();
        // Leave room for each create to raise the parent's sequence counter (`cversion`) by one. Otherwise `pzxid`
        // would not advance, and reconnecting clients would miss the new children.
        let later = i32::try_from(missing.saturating_sub(1)).unwrap_or(i32::MAX);
        for (path, node) in children() {
            self.restore_node(&path, &node, counter.saturating_sub(later))?;
        }
        let has = present
            .node(parent)
            .map_or(0, |node| node.header.stat.cversion);
        if missing > 0 || has >= counter || is_server_managed(parent) {
            return Ok(());
        }
        let mut path = format!("{parent}/{TEMPORARY_CHILD}");
        while present.node(&path).is_some() {
            path.push('-');
        }
        let both = vec![TxnBody::Create(empty_node(&path, counter)), deletion(&path)];
        self.write(&path, TxnBody::Multi(both))
    }

    fn remove_extra_nodes(&mut self, root: &str) -> Result<(), E> {
        let mut parents_of_kept = BTreeSet::new();
        let present = self.present;
        for (path, node) in present.tree.subtree_upwards(root) {
            let then = self.earlier.node(&path);
            let has_kept_child = parents_of_kept.remove(&path);
            if !is_ephemeral(&node)
                && (then.is_some_and(|then| !is_ephemeral(&then))
                    || BUILT_IN.contains(&path.as_str())
                    || is_registry(&path))
            {
                continue;
            }
            if is_ephemeral(&node) || has_kept_child {
                parents_of_kept.extend(parent_of(&path).map(|(parent, _)| parent.to_owned()));
                self.report(RestoreEffect::Kept, &path)?;
            } else {
                self.report(RestoreEffect::Removed, &path)?;
                self.write(&path, deletion(&path))?;
            }
        }
        Ok(())
    }
}

/// Iterates over the ancestors of `path` from the top down, excluding the root.
fn ancestors(path: &str) -> impl Iterator<Item = &str> {
    path.match_indices('/')
        .skip(1)
        .filter_map(|(at, _)| path.get(..at))
}

fn is_ephemeral(node: &Node<'_>) -> bool {
    node.header.is_ephemeral
}

/// Whether `path` belongs to a registry of the operator, whose content a restore leaves alone. Earlier logins of
/// tenants would lock out their current passwords, and admit revoked ones.
fn is_registry(path: &str) -> bool {
    is_site_registry(path) || is_tenant_registry(path)
}

/// Whether the servers, not clients, maintain the content of the node at `path`.
fn is_server_managed(path: &str) -> bool {
    path != "/" && BUILT_IN.contains(&path) || quota::is_usage(path) || is_registry(path)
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
