//! The replicated state: the znode tree and the session table.
//!
//! Transactions change the state through [`Database::apply`], in zxid order. Log replay, synchronization and live
//! traffic all use that function, so every member computes the same state.
//!
//! Cloning a [`Database`] is cheap: the clone shares memory with the original, copy-on-write, and does not see later
//! changes. Snapshots are serialized from clones, outside of the core's lock. `db/tree.rs` explains the data structure.

mod acl;
mod apply;
mod child_list;
mod config_node;
mod digest;
mod footprint;
mod heap;
mod load;
mod log_entry;
mod node;
mod outline;
mod paged;
mod path;
mod quota;
mod recovery;
mod restored;
mod session_key;
mod session_table;
mod site_registry;
mod snapshot;
mod stored_members;
mod subtree;
mod tenants;
mod tree;
mod usage;
mod varint;

use std::sync::Arc;

use zk_wire::tenant::REGISTRY_PATH;
use zk_wire::{Acl, SessionId, StatPersisted, Zxid};

pub use acl::AclList;
pub use apply::{Change, TxnOutcome};
pub use load::{PartLoader, SnapshotPart};
pub use log_entry::LogEntry;
pub use recovery::{HistoryState, RecentTxn, Recovery, RecoveryBuilder, VoteAfterLoss};

pub(crate) use acl::{acl_bytes, acl_weight};
pub(crate) use child_list::ChildList;
pub(crate) use config_node::{config_from_tree, config_from_txn, parse_config};
pub(crate) use digest::{digest_with_new_stat, node_digest};
pub(crate) use footprint::node_bytes;
pub(crate) use node::{Node, NodeHeader, client_stat};
pub use node::{container_owner, ttl_of, ttl_owner};
pub use path::is_valid;
pub(crate) use path::parent_of;
pub use quota::QuotaTotals;
pub(crate) use quota::{QuotaValues, recounted_by};
pub(crate) use recovery::keep_recent;
pub(crate) use restored::RestoredState;
pub use restored::restored_epoch;
pub(crate) use site_registry::is_site_registry;
pub use site_registry::{SITE_REGISTRY_PATH, StoredRegistry};
pub use snapshot::SnapshotChunks;
pub use stored_members::with_known_addresses;
pub(crate) use stored_members::{config_after, is_dialable, member_without_address};
pub use subtree::{RestoreEffect, RestoreStep};
pub(crate) use tenants::{is_open_root, is_tenant_registry};
pub use usage::{LargestSubtrees, SubtreeScan, SubtreeUsage};

use acl::AclTable;
use paged::PagedMap;
use quota::QuotaPaths;
use session_table::SessionTable;
use tenants::TenantRoots;
use tree::Tree;

use crate::reply_frame::SharedValue;

/// Path of the znode that exposes the ensemble's membership to clients.
pub const CONFIG_PATH: &str = "/zookeeper/config";

/// Znodes that exist in every tree and cannot be deleted.
pub(crate) const BUILT_IN: [&str; 4] = ["/", "/zookeeper", "/zookeeper/quota", CONFIG_PATH];

/// The znode tree and the session table, as of the last applied zxid.
#[derive(Debug, Clone)]
pub struct Database {
    tree: Tree,
    acls: AclTable,
    session_table: SessionTable,
    /// The paths of all container and TTL nodes, as a set.
    containers_and_ttls: PagedMap,
    quotas: QuotaPaths,
    tenant_roots: TenantRoots,
    digest: u64,
    approximate_data_bytes: u64,
    last_applied: Zxid,
}

impl Default for Database {
    fn default() -> Self {
        Self::new()
    }
}

impl Database {
    /// Creates a database that has only the built-in znodes.
    #[must_use]
    pub fn new() -> Self {
        let mut db = Self::without_nodes();
        db.insert_built_in("", &None, StatPersisted::default());
        db.insert_built_in("/zookeeper", &None, StatPersisted::default());
        let read_only: AclList = Some(Arc::from([Acl::world(zk_wire::data::perms::READ)]));
        let config = StatPersisted {
            aversion: -1,
            ..StatPersisted::default()
        };
        db.insert_built_in(CONFIG_PATH, &read_only, config);
        db.insert_built_in("/zookeeper/quota", &None, StatPersisted::default());
        db
    }

    fn without_nodes() -> Self {
        Self {
            tree: Tree::default(),
            acls: AclTable::default(),
            session_table: SessionTable::default(),
            containers_and_ttls: PagedMap::default(),
            quotas: QuotaPaths::default(),
            tenant_roots: TenantRoots::default(),
            digest: 0,
            approximate_data_bytes: 0,
            last_applied: Zxid::ZERO,
        }
    }

    /// The zxid that this state reflects: that of the last applied transaction, or of the start of a later epoch.
    #[must_use]
    pub fn last_applied(&self) -> Zxid {
        self.last_applied
    }

    /// Advances `last_applied` to `zxid`, the first zxid of a new epoch, which has no transaction.
    pub(crate) fn begin_epoch(&mut self, zxid: Zxid) {
        self.last_applied = self.last_applied.max(zxid);
    }

    /// Digest of the tree: the wrapping sum of the node digests outside of `/zookeeper/`.
    #[must_use]
    pub fn digest(&self) -> u64 {
        self.digest
    }

    /// Whether no client has ever changed the tree. Sessions and their key may have existed.
    #[must_use]
    pub fn is_unused(&self) -> bool {
        let registered = self.node(REGISTRY_PATH).map(|node| node.stat().czxid);
        let changes = |db: &Self, path| {
            let stat = db.node(path)?.stat();
            // A config without a transaction has a version with counter 0.
            let modified = Zxid::from_wire(stat.mzxid).counter();
            let has_had_children = stat.pzxid != 0 && Some(stat.pzxid) != registered;
            Some((has_had_children, stat.aversion, modified))
        };
        let new = Self::new();
        self.client_node_count() == 0
            && (BUILT_IN.into_iter()).all(|path| changes(self, path) == changes(&new, path))
    }

    /// Returns the znode at `path`. Both `""` and `"/"` name the root.
    pub(crate) fn node(&self, path: &str) -> Option<Node<'_>> {
        self.tree.node(path)
    }

    /// Names of the children of `path`, in byte order.
    pub(crate) fn children(&self, path: &str) -> impl Iterator<Item = String> {
        self.tree.children(path)
    }

    /// The encoded names of the children of `path`.
    pub(crate) fn child_list(&self, path: &str) -> ChildList {
        self.tree.child_list(path)
    }

    /// The encoded names of the children of `path`, if they are cached.
    pub(crate) fn cached_child_list(&self, path: &str) -> Option<ChildList> {
        self.tree.cached_child_list(path)
    }

    /// Whether the tree still has the allocation of `value`.
    #[must_use]
    pub fn holds(&self, value: &SharedValue) -> bool {
        let (path, is_it) = (value.path(), |bytes: &[u8]| {
            bytes.as_ptr().addr() == value.address()
        });
        self.node(path)
            .is_some_and(|node| node.data().is_some_and(is_it))
            || self
                .cached_child_list(path)
                .is_some_and(|list| is_it(&list.encoded))
    }

    /// The children of `path` with their names, in byte order.
    pub(crate) fn child_nodes(
        &self,
        path: &str,
    ) -> impl Iterator<Item = (String, Node<'_>)> + use<'_> {
        self.tree.child_nodes(path)
    }

    /// The descendants of `path` with their full paths, parents before children.
    pub(crate) fn descendants(&self, path: &str) -> impl Iterator<Item = (String, Node<'_>)> {
        self.tree.descendants(path)
    }

    /// Lengths of the names of the children of `path`, without allocating the names.
    pub(crate) fn child_name_lens(&self, path: &str) -> impl Iterator<Item = usize> {
        self.tree.child_name_lens(path)
    }

    /// Number of descendants of `path`, at any depth.
    pub(crate) fn descendant_count(&self, path: &str) -> u64 {
        self.tree.count_below(path)
    }

    /// Returns the ACL of `node`; `None` means open to everyone.
    pub(crate) fn acl_of(&self, node: &Node<'_>) -> AclList {
        self.acls.list(node.header.acl_id)
    }

    /// Borrows the ACL of `node`. Unlike `acl_of` it leaves the reference count alone, on which concurrent readers
    /// would contend.
    pub(crate) fn acl_ref(&self, node: &Node<'_>) -> Option<&[Acl]> {
        self.acls.list_ref(node.header.acl_id)
    }

    /// An upper bound on the [`acl_weight`] of any ACL in this database.
    pub(crate) fn acl_weight_max(&self) -> u64 {
        self.acls.weight_max()
    }

    /// Iterates over all sessions, with their timeouts in ms.
    pub fn sessions(&self) -> impl Iterator<Item = (SessionId, i32)> {
        self.session_table.sessions_from(SessionId(i64::MIN))
    }

    /// Number of sessions.
    #[must_use]
    pub fn session_count(&self) -> u64 {
        self.session_table.len()
    }

    /// Returns the timeout of `session` in ms; `None` if the session does not exist.
    #[must_use]
    pub fn session_timeout_ms(&self, session: SessionId) -> Option<i32> {
        self.session_table.timeout_ms(session)
    }

    /// Paths of the ephemerals of a session, in byte order.
    pub(crate) fn ephemerals_of(&self, session: SessionId) -> impl Iterator<Item = String> {
        self.session_table.ephemerals_of(session)
    }

    /// Whether the session owns an ephemeral znode, and so may hold a lock.
    pub(crate) fn owns_ephemerals(&self, session: SessionId) -> bool {
        self.ephemerals_of(session).next().is_some()
    }

    /// Lengths of the paths of a session's ephemeral nodes, without allocating the paths.
    pub(crate) fn ephemeral_path_lens(&self, session: SessionId) -> impl Iterator<Item = usize> {
        self.session_table.path_lens(session)
    }

    /// Iterates over the paths of all ephemeral nodes, with their sessions.
    pub fn ephemerals(&self) -> impl Iterator<Item = (SessionId, String)> {
        self.session_table.ephemerals()
    }

    /// Paths of container and TTL nodes in byte order, starting at `first`.
    pub(crate) fn containers_and_ttls(&self, first: &str) -> impl Iterator<Item = String> {
        self.containers_and_ttls
            .iter_from(first.as_bytes())
            .map(|entry| entry.key_string_from(0))
    }

    /// Number of znodes as Apache ZooKeeper reports it: the root counts twice, as `""` and as `"/"`.
    #[must_use]
    pub fn node_count(&self) -> u64 {
        self.tree.len() + 1
    }

    /// Number of znodes that are neither built in nor in the registry of tenants.
    pub(crate) fn client_node_count(&self) -> u64 {
        let own = BUILT_IN.len() as u64 + self.tenant_registry_len();
        self.tree.len().saturating_sub(own)
    }

    /// Number of ephemerals.
    #[must_use]
    pub fn ephemeral_count(&self) -> u64 {
        self.session_table.ephemeral_count()
    }

    /// Total length of all paths and data, in bytes.
    #[must_use]
    pub fn approximate_data_bytes(&self) -> u64 {
        self.approximate_data_bytes
    }

    /// Writes `text` to `/zookeeper/config` with the config `version` as its mzxid. The change is local, not a
    /// transaction.
    pub(crate) fn set_config(&mut self, text: &str, version: i64, wall_ms: i64) {
        self.write(CONFIG_PATH, Some(text.as_bytes()), |stat| {
            stat.version = -1;
            stat.mzxid = version;
            stat.mtime = wall_ms;
        });
    }
}
