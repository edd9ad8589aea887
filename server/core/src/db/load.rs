//! Builds a `Database` from the items of a snapshot.

use zk_wire::snapshot::SnapshotItem;
use zk_wire::{StatPersisted, Zxid};

use super::acl::AclList;
use super::tree::TreeBuilder;
use super::{Database, parent_of};

/// State of a snapshot load in progress. The tree is built at the end, when all nodes are known.
#[derive(Debug, Default)]
pub(super) struct SnapshotLoad {
    tree: TreeBuilder,
    acl_id: i64,
    /// Number of consecutively loaded nodes that use the ACL `acl_id`. They are added to that ACL's reference count in
    /// one update.
    acl_run_len: u32,
}

impl SnapshotLoad {
    /// Number of znodes loaded so far.
    pub(super) fn node_count(&self) -> u64 {
        self.tree.len()
    }
}

impl Database {
    /// Loads one snapshot item. An error describes why the item is invalid; the file reader adds the position.
    pub(super) fn load(
        &mut self,
        loading: &mut SnapshotLoad,
        item: SnapshotItem,
    ) -> Result<(), String> {
        match item {
            SnapshotItem::Session { id, timeout_ms } => self.session_table.insert(id, timeout_ms),
            SnapshotItem::AclEntry { id, acl } => {
                if id <= 0 {
                    return Err(format!("ACL number {id} is not positive"));
                }
                self.acls.load(id, acl.into());
            }
            SnapshotItem::Node {
                path,
                data,
                acl_id,
                stat,
            } => {
                if loading.acl_run_len == 0 || loading.acl_id != acl_id {
                    if !self.acls.contains(acl_id) {
                        return Err(format!("node {path:?} has an unknown ACL {acl_id}"));
                    }
                    self.flush_acl_run(loading);
                    loading.acl_id = acl_id;
                }
                loading.acl_run_len += 1;
                let data = data.as_deref();
                let head = self.new_header(&path, data, acl_id, stat);
                if path.ends_with('/') || !loading.tree.add(&path, &head, data) {
                    return Err(format!("{path:?} is not the path of a node"));
                }
                self.index_node(&path, data, &head);
            }
        }
        Ok(())
    }

    fn flush_acl_run(&mut self, loading: &mut SnapshotLoad) {
        let nodes = std::mem::take(&mut loading.acl_run_len);
        self.acls.retain(loading.acl_id, nodes);
    }

    /// Builds and validates the tree, and sets the database's zxid to `zxid`.
    pub(super) fn finish_load(
        &mut self,
        mut loading: SnapshotLoad,
        zxid: Zxid,
    ) -> Result<(), String> {
        self.flush_acl_run(&mut loading);
        self.tree = loading.tree.finish()?;
        for path in ["", "/zookeeper"] {
            if self.tree.node(path).is_none() {
                return Err(format!("the node {path:?} is missing"));
            }
        }
        self.acls.finish_load();
        self.load_quotas();
        self.set_last_applied(zxid);
        Ok(())
    }

    /// Adds a built-in znode with empty data. Its parent must have been added before.
    pub(super) fn insert_built_in(&mut self, path: &str, acl: &AclList, stat: StatPersisted) {
        let acl_id = self.acls.acquire(acl.as_deref());
        if let Some((parent, _)) = parent_of(path) {
            self.tree.edit(parent, |head| head.children += 1);
        }
        self.add(path, Some(b""), acl_id, stat);
    }
}
