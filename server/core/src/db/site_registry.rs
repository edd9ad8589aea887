//! The znode in which the operators of an ensemble's sites keep their shared state.
//!
//! The registry describes the running ensemble, not its data, so restores leave it out. A restored copy that kept the
//! registry would claim the lineage of the original, and its higher epoch would fence the original's servers.

use bytes::Bytes;
use zk_wire::data::perms;
use zk_wire::txn::TxnBody;

use super::Database;

/// Path of the znode that holds the registry of sites.
pub const SITE_REGISTRY_PATH: &str = "/zookeeper/sites";

/// The unparsed registry of sites.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredRegistry {
    /// Data of the znode.
    pub data: Bytes,
    /// Data version of the znode.
    pub version: i32,
    /// Whether the ACL grants no permission other than to read.
    pub is_read_only: bool,
}

/// Whether `path` is the registry or one of its descendants.
pub(crate) fn is_site_registry(path: &str) -> bool {
    let rest = path.strip_prefix(SITE_REGISTRY_PATH);
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

impl Database {
    /// Returns the registry of sites, if it exists.
    #[must_use]
    pub fn site_registry(&self) -> Option<StoredRegistry> {
        let node = self.node(SITE_REGISTRY_PATH)?;
        let acl = self.acl_ref(&node).unwrap_or_default();
        Some(StoredRegistry {
            data: node.to_bytes().unwrap_or_default(),
            version: node.header.stat.version,
            is_read_only: !acl.is_empty() && acl.iter().all(|entry| entry.perms == perms::READ),
        })
    }

    /// Returns the transactions that delete the registry, children first.
    pub(super) fn site_registry_deletions(&self) -> Vec<TxnBody> {
        let Some(_) = self.node(SITE_REGISTRY_PATH) else {
            return Vec::new();
        };
        let below = self.descendants(SITE_REGISTRY_PATH).map(|(path, _)| path);
        let paths: Vec<String> = [SITE_REGISTRY_PATH.into()]
            .into_iter()
            .chain(below)
            .collect();
        let delete = |path| TxnBody::Delete {
            path,
            container: false,
        };
        paths.into_iter().rev().map(delete).collect()
    }
}

#[cfg(test)]
mod tests {
    use zk_wire::txn::{CreateKind, CreateTxn, Txn, TxnHeader};
    use zk_wire::{Acl, Epoch, SessionId, Xid, Zxid};

    use super::*;
    use crate::db::RestoreStep;

    fn with_registry(data: &'static str, granted: i32) -> Database {
        let mut db = Database::new();
        for (counter, path) in (1..).zip([SITE_REGISTRY_PATH, "/zookeeper/sites/pin"]) {
            let header = TxnHeader {
                session: SessionId(1),
                xid: Xid(1),
                zxid: Zxid::new(Epoch(1), counter),
                time_ms: 1,
            };
            let body = TxnBody::Create(CreateTxn {
                path: path.to_owned(),
                data: Some(Bytes::from_static(data.as_bytes())),
                acl: Some(vec![Acl::world(granted)]),
                kind: CreateKind::Persistent,
                parent_cversion: 1,
                create2: false,
            });
            let txn = Txn {
                header,
                body,
                digest: None,
            };
            db.apply(&txn, &mut Vec::new());
        }
        db
    }

    #[test]
    fn multi_cluster_registry_node_is_read_only_unless_its_acl_grants_writes() {
        let is_read_only = |granted| {
            with_registry("a", granted)
                .site_registry()
                .unwrap()
                .is_read_only
        };
        assert_eq!([perms::READ, perms::ALL].map(is_read_only), [true, false]);
    }

    #[test]
    fn backup_restore_removes_the_multi_cluster_registry_node() {
        let mut db = with_registry("a", perms::READ);
        for txn in db.restore_txns(Epoch(9), 1) {
            db.apply(&txn, &mut Vec::new());
        }
        assert_eq!(db.site_registry(), None);
        assert_eq!(db.node_count(), Database::new().node_count());
        assert!(db.restored_state().is_some());
    }

    #[test]
    fn restoring_the_root_never_writes_the_multi_cluster_registry_node() {
        let [a, b] = ["a", "b"].map(|data| with_registry(data, perms::READ));
        let none = Database::new();
        for (present, earlier) in [(&a, &b), (&a, &none), (&none, &a)] {
            let mut refuse_writes = |step| match step {
                RestoreStep::Write(path, _) if is_site_registry(&path) => Err(path),
                RestoreStep::Write(..) | RestoreStep::Node(..) => Ok(()),
            };
            assert_eq!(
                present.plan_restore(earlier, "/", &mut refuse_writes),
                Ok(())
            );
        }
    }
}
