//! The replicated state: the znode tree and the session table.
//!
//! Changed only by [`Database::apply`], in zxid order; everything else reads. Recovery, a snapshot
//! from the leader and live traffic all go through it, so that every member computes the same.
//!
//! A clone is the state of one moment and costs nothing: both have the same memory until one of them changes.
//! Snapshots are made from clones, by whoever has the time.

mod acl;
mod apply;
mod config_node;
mod digest;
mod load;
mod node;
mod owners;
mod paged;
mod path;
mod quota;
mod recovery;
mod restored;
mod snapshot;
mod subtree;
mod tree;
mod varint;

use std::sync::Arc;

use zk_wire::{Acl, SessionId, StatPersisted, Zxid};

pub use acl::AclList;
pub use apply::{Change, TxnOutcome};
pub use recovery::{Entry, HistoryState, Recent, Recovery, RecoveryBuilder};

pub(crate) use acl::acl_weight;
pub(crate) use config_node::{config_in, config_of, parse_config};
pub(crate) use digest::{node_digest, restated_digest};
pub(crate) use node::{Node, container_owner, ttl_of, ttl_owner};
pub(crate) use path::{is_valid, parent_of};
pub use quota::QuotaTotals;
pub(crate) use quota::{Figures, recounted_by};
pub(crate) use recovery::keep_recent;
pub(crate) use restored::RestoredState;
pub use restored::restored_epoch;
pub use snapshot::SnapshotPieces;
pub use subtree::{Effect, RestoreStep};

use acl::AclTable;
use owners::Owners;
use paged::PagedMap;
use quota::QuotaPaths;
use tree::Tree;

/// The node that shows the membership.
pub const CONFIG_PATH: &str = "/zookeeper/config";

/// Nodes that every tree has and nobody may delete.
pub(crate) const BUILT_IN: [&str; 4] = ["/", "/zookeeper", "/zookeeper/quota", CONFIG_PATH];

/// Tree, sessions and the zxid up to which they are applied.
#[derive(Debug, Clone)]
pub struct Database {
    tree: Tree,
    acls: AclTable,
    owners: Owners,
    /// Containers and nodes with a time to live.
    containers_and_ttls: PagedMap,
    quotas: QuotaPaths,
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
    /// A tree of the built-in nodes only, nothing applied.
    #[must_use]
    pub fn new() -> Self {
        let mut db = Self::bare();
        db.insert("", &None, StatPersisted::default());
        db.insert("/zookeeper", &None, StatPersisted::default());
        let read_only: AclList = Some(Arc::from([Acl::world(zk_wire::data::perms::READ)]));
        let config = StatPersisted {
            aversion: -1,
            ..StatPersisted::default()
        };
        db.insert(CONFIG_PATH, &read_only, config);
        db.insert("/zookeeper/quota", &None, StatPersisted::default());
        db
    }

    fn bare() -> Self {
        Self {
            tree: Tree::default(),
            acls: AclTable::default(),
            owners: Owners::default(),
            containers_and_ttls: PagedMap::default(),
            quotas: QuotaPaths::default(),
            digest: 0,
            approximate_data_bytes: 0,
            last_applied: Zxid::ZERO,
        }
    }

    /// The last transaction in this state.
    #[must_use]
    pub fn last_applied(&self) -> Zxid {
        self.last_applied
    }

    /// Declares that an epoch begins: the state is that of `zxid`, which has no transaction.
    pub(crate) fn begin_epoch(&mut self, zxid: Zxid) {
        self.last_applied = self.last_applied.max(zxid);
    }

    /// Digest of the tree: the wrapping sum of the node digests outside of `/zookeeper/`.
    #[must_use]
    pub fn digest(&self) -> u64 {
        self.digest
    }

    /// The node at `path`; the empty path is the root too.
    pub(crate) fn node(&self, path: &str) -> Option<Node<'_>> {
        self.tree.node(path)
    }

    /// Names of the children of `path`, in byte order.
    pub(crate) fn children(&self, path: &str) -> impl Iterator<Item = String> {
        self.tree.children(path)
    }

    /// The lengths of those names.
    pub(crate) fn child_name_lens(&self, path: &str) -> impl Iterator<Item = usize> {
        self.tree.child_name_lens(path)
    }

    /// Number of nodes below `path`.
    pub(crate) fn descendants(&self, path: &str) -> u64 {
        self.tree.count_below(path)
    }

    /// ACL of a node; `None`: open to everyone.
    pub(crate) fn acl_of(&self, node: &Node<'_>) -> AclList {
        self.acls.list(node.head.acl_id)
    }

    /// The same without counting a reference, which threads that read at once would all write to.
    pub(crate) fn acl_in_place(&self, node: &Node<'_>) -> Option<&[Acl]> {
        self.acls.in_place(node.head.acl_id)
    }

    /// An upper bound of the [`acl_weight`] of every ACL.
    pub(crate) fn acl_weight_max(&self) -> u64 {
        self.acls.weight_max()
    }

    /// The session table: id and time-out in ms.
    pub fn sessions(&self) -> impl Iterator<Item = (SessionId, i32)> {
        self.owners.sessions_from(SessionId(i64::MIN))
    }

    /// Number of sessions.
    #[must_use]
    pub fn session_count(&self) -> u64 {
        self.owners.len()
    }

    /// Time-out of a session, ms; `None` when there is no such session.
    #[must_use]
    pub fn session_timeout_ms(&self, session: SessionId) -> Option<i32> {
        self.owners.timeout_ms(session)
    }

    /// Paths of the ephemerals of a session, in byte order.
    pub(crate) fn ephemerals_of(&self, session: SessionId) -> impl Iterator<Item = String> {
        self.owners.owned_by(session)
    }

    /// The lengths of those paths.
    pub(crate) fn ephemeral_path_lens(&self, session: SessionId) -> impl Iterator<Item = usize> {
        self.owners.path_lens(session)
    }

    /// All ephemerals with their owners.
    pub fn ephemerals(&self) -> impl Iterator<Item = (SessionId, String)> {
        self.owners.owned()
    }

    /// Paths of containers and of nodes with a time to live, in byte order from `first` on.
    pub(crate) fn containers_and_ttls(&self, first: &str) -> impl Iterator<Item = String> {
        self.containers_and_ttls
            .iter_from(first.as_bytes())
            .map(|entry| entry.text_from(0))
    }

    /// Number of nodes as Apache counts them: the root under both of its names.
    #[must_use]
    pub fn node_count(&self) -> u64 {
        self.tree.len() + 1
    }

    /// Number of ephemerals.
    #[must_use]
    pub fn ephemeral_count(&self) -> u64 {
        self.owners.owned_len()
    }

    /// Sum of the lengths of all paths and data, bytes.
    #[must_use]
    pub fn approximate_data_bytes(&self) -> u64 {
        self.approximate_data_bytes
    }

    /// Shows `text` in the config node, as of config version `version`; not a transaction.
    pub(crate) fn set_config(&mut self, text: &str, version: i64, wall_ms: i64) {
        self.write(CONFIG_PATH, Some(text.as_bytes()), |stat| {
            stat.version = -1;
            stat.mzxid = version;
            stat.mtime = wall_ms;
        });
    }
}
