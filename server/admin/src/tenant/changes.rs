//! Collects the writes of a plan, and orders them behind the compare-and-set of the registry.

use std::collections::BTreeSet;

use bytes::Bytes;
use zk_wire::Acl;
use zk_wire::client::request::NO_TTL;
use zk_wire::client::{CreateOp, CreateRequest, MultiOp, Request};
use zk_wire::data::perms;
use zk_wire::tenant::{REGISTRY_DIRECTORIES, REGISTRY_PATH};

use super::Tree;

/// Approximate size of one multi of deletions, far below the default `jute.maxbuffer`.
const BATCH_BYTES: usize = 32 * 1024;

/// Size of a deletion in a multi, without its path.
const DELETION_BYTES: usize = 32;

/// The version that matches any.
const ANY_VERSION: i32 = -1;

/// The writes that take the tree to a desired state.
#[derive(Debug, Default)]
pub(super) struct Changes {
    /// Applied atomically with the change of the registry's version.
    atomic: Vec<MultiOp>,
    /// The requests that a multi cannot contain.
    separate: Vec<Request>,
    /// Paths to delete in batches, children before parents.
    pub(super) bulk_deletions: Vec<String>,
    /// The paths that `atomic` deletes.
    deleted: BTreeSet<String>,
}

/// The ACL with which everyone may read, and only a superuser may write.
pub(super) fn read_only() -> Vec<Acl> {
    vec![Acl::world(perms::READ)]
}

/// The ACL with which only a superuser has access.
pub(super) fn private() -> Vec<Acl> {
    vec![Acl::world(0)]
}

/// Iterates over the ancestors of `path` below `/`, from the top.
pub(super) fn ancestors(path: &str) -> impl DoubleEndedIterator<Item = &str> {
    let slashes = path.match_indices('/').filter(|(at, _)| *at > 0);
    slashes.filter_map(|(at, _)| path.get(..at))
}

fn create_request(path: &str, data: &[u8], acl: Vec<Acl>) -> CreateRequest {
    CreateRequest {
        path: path.to_owned(),
        data: Some(Bytes::copy_from_slice(data)),
        acl: Some(acl),
        flags: 0,
        ttl_ms: NO_TTL,
    }
}

fn creation(path: &str, data: &[u8], acl: Vec<Acl>) -> MultiOp {
    MultiOp::Create {
        create: create_request(path, data, acl),
        op: CreateOp::Create,
    }
}

fn deletion(path: String) -> MultiOp {
    let version = ANY_VERSION;
    MultiOp::Delete { path, version }
}

impl Changes {
    pub(super) fn is_empty(&self) -> bool {
        self.atomic.is_empty() && self.separate.is_empty() && self.bulk_deletions.is_empty()
    }

    /// Whether the znode exists, and these changes have not deleted it.
    pub(super) fn keeps(&self, tree: &impl Tree, path: &str) -> bool {
        tree.znode(path).is_some() && !self.deleted.contains(path)
    }

    /// Whether these changes create the znode atomically.
    pub(super) fn creates(&self, path: &str) -> bool {
        self.atomic
            .iter()
            .any(|op| matches!(op, MultiOp::Create { create, .. } if create.path == path))
    }

    pub(super) fn create(&mut self, path: &str, data: &[u8], acl: Vec<Acl>) {
        self.atomic.push(creation(path, data, acl));
    }

    /// Creates a znode by a request of its own.
    pub(super) fn create_separately(&mut self, path: &str, data: &[u8], acl: Vec<Acl>) {
        self.separate.push(Request::Create {
            create: create_request(path, data, acl),
            op: CreateOp::Create,
        });
    }

    pub(super) fn delete(&mut self, path: String) {
        self.atomic.push(deletion(path.clone()));
        self.deleted.insert(path);
    }

    pub(super) fn delete_if_present(&mut self, tree: &impl Tree, path: String) {
        if self.keeps(tree, &path) {
            self.delete(path);
        }
    }

    /// Creates a znode, or corrects its ACL and data. `None` leaves the data of an existing znode alone.
    pub(super) fn ensure(
        &mut self,
        tree: &impl Tree,
        path: &str,
        data: Option<&[u8]>,
        acl: Vec<Acl>,
    ) {
        let found = tree.znode(path).filter(|_| !self.deleted.contains(path));
        let Some((found_data, found_acl, stat)) = found else {
            return self.create(path, data.unwrap_or_default(), acl);
        };
        if let Some(data) = data.filter(|data| found_data != *data) {
            self.atomic.push(MultiOp::SetData {
                path: path.to_owned(),
                data: Some(Bytes::copy_from_slice(data)),
                version: stat.version,
            });
        }
        if BTreeSet::from_iter(found_acl) != BTreeSet::from_iter(&acl) {
            self.separate.push(Request::SetAcl {
                path: path.to_owned(),
                acl: Some(acl),
                version: stat.aversion,
            });
        }
    }

    /// Returns the requests, for a registry that has `version`.
    pub(super) fn into_requests(self, version: Option<i32>) -> Vec<Request> {
        let path = || REGISTRY_PATH.to_owned();
        let mut first = match version {
            Some(version) => vec![MultiOp::SetData {
                path: path(),
                data: Some(Bytes::new()),
                version,
            }],
            None => REGISTRY_DIRECTORIES
                .map(|path| creation(path, b"", read_only()))
                .into(),
        };
        first.extend(self.atomic);
        let mut requests = vec![Request::Multi(first)];
        requests.extend(self.separate);
        let version = version.map_or(0, |version| version.wrapping_add(1));
        let mut paths = self.bulk_deletions.into_iter().peekable();
        while paths.peek().is_some() {
            let (mut batch, mut bytes) = (
                vec![MultiOp::Check {
                    path: path(),
                    version,
                }],
                0,
            );
            while let Some(path) = paths.next_if(|_| bytes < BATCH_BYTES) {
                bytes += path.len() + DELETION_BYTES;
                batch.push(deletion(path));
            }
            requests.push(Request::Multi(batch));
        }
        requests
    }
}
