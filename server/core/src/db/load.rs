//! Builds a `Database` from the items of a snapshot.
//!
//! Znodes are loaded in *parts*. Loading a part only reads the sessions and ACLs, which precede all znodes, so a shell can
//! load several parts at once. The parts are then appended in their order.

use zk_wire::snapshot::{NodeRecord, NodeRecords, SnapshotItem};
use zk_wire::{StatPersisted, Zxid};

use super::acl::AclList;
use super::node::NodeHeader;
use super::tree::TreeBuilder;
use super::{Database, parent_of};

/// Consecutive znodes of a snapshot, encoded for the tree, with their effects on the rest of the database.
#[derive(Debug, Default)]
pub struct SnapshotPart {
    tree: TreeBuilder,
    effects: Effects,
}

/// The additions of a [`SnapshotPart`] to the database besides the tree: ACL references, digest, size and owner indexes.
#[derive(Debug, Default)]
struct Effects {
    /// Each ACL id with the number of consecutive nodes that use it.
    acl_runs: Vec<(i64, u32)>,
    digest: u64,
    data_bytes: u64,
    /// The ephemeral, container and TTL nodes.
    owned: Vec<(String, NodeHeader)>,
}

/// Loads parts of one snapshot, on any thread.
#[derive(Debug, Clone)]
pub struct PartLoader(pub(super) Database);

impl PartLoader {
    /// Loads `records` as a part, for [`super::RecoveryBuilder::append_part`].
    ///
    /// # Errors
    /// Fails if a znode has an invalid path or an unknown ACL.
    pub fn load(&self, records: &NodeRecords) -> Result<SnapshotPart, String> {
        let mut part = SnapshotPart::default();
        records
            .iter()
            .try_for_each(|node| part.add(&self.0, &node))?;
        part.tree.pack_sorted();
        Ok(part)
    }
}

impl SnapshotPart {
    /// Number of znodes loaded so far.
    pub(super) fn node_count(&self) -> u64 {
        self.tree.len()
    }

    fn add(&mut self, db: &Database, node: &NodeRecord<'_>) -> Result<(), String> {
        let (path, data, acl_id) = (&*node.path, node.data, node.acl_id);
        let effects = &mut self.effects;
        match effects.acl_runs.last_mut() {
            Some((id, len)) if *id == acl_id => *len += 1,
            _ if db.acls.contains(acl_id) => effects.acl_runs.push((acl_id, 1)),
            _ => return Err(format!("node {path:?} has an unknown ACL {acl_id}")),
        }
        let head = db.new_header(path, data, acl_id, node.stat);
        if path.ends_with('/') || !self.tree.add(path, &head, data) {
            return Err(format!("{path:?} is not the path of a node"));
        }
        effects.digest = effects.digest.wrapping_add(head.digest.into());
        effects.data_bytes += (path.len() + data.map_or(0, <[u8]>::len)) as u64;
        if head.stat.ephemeral_owner != 0 {
            effects.owned.push((path.to_owned(), head));
        }
        Ok(())
    }
}

impl Database {
    /// Loads one snapshot item. `loaded` holds all znodes so far. An error describes why the item is invalid; the file reader
    /// adds the position.
    pub(super) fn load(
        &mut self,
        loaded: &mut SnapshotPart,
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
                let (path, data) = (path.into(), data.as_deref());
                return self.load_nodes(
                    loaded,
                    [NodeRecord {
                        path,
                        data,
                        acl_id,
                        stat,
                    }],
                );
            }
        }
        Ok(())
    }

    /// Loads znodes directly behind those in `loaded`.
    pub(super) fn load_nodes<'a>(
        &mut self,
        loaded: &mut SnapshotPart,
        nodes: impl IntoIterator<Item = NodeRecord<'a>>,
    ) -> Result<(), String> {
        nodes
            .into_iter()
            .try_for_each(|node| loaded.add(self, &node))?;
        self.apply_effects(std::mem::take(&mut loaded.effects));
        Ok(())
    }

    /// Appends a part that was loaded separately.
    pub(super) fn append_part(&mut self, loaded: &mut SnapshotPart, part: SnapshotPart) {
        loaded.tree.append(part.tree);
        self.apply_effects(part.effects);
    }

    fn apply_effects(&mut self, effects: Effects) {
        for (id, nodes) in effects.acl_runs {
            self.acls.retain(id, nodes);
        }
        self.digest = self.digest.wrapping_add(effects.digest);
        self.approximate_data_bytes += effects.data_bytes;
        for (path, head) in effects.owned {
            self.index_owner(&path, &head);
        }
    }

    /// Builds and validates the tree, and sets the database's zxid to `zxid`.
    pub(super) fn finish_load(&mut self, loaded: SnapshotPart, zxid: Zxid) -> Result<(), String> {
        self.tree = loaded.tree.finish()?;
        for path in ["", "/zookeeper"] {
            if self.tree.node(path).is_none() {
                return Err(format!("the node {path:?} is missing"));
            }
        }
        self.acls.finish_load();
        self.load_quotas();
        self.load_tenant_roots();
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
