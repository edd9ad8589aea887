//! Estimates of the work and the transaction size of a request, made before any of that work is done.
//!
//! The unit of cost is the time to copy one byte, roughly a nanosecond. Costs decide only about the order of requests
//! (`clients/fairness.rs`). Sizes are upper bounds, and decide whether a write is refused.

use bytes::Bytes;
use zk_wire::client::{CreateRequest, MultiOp, ReadOp, Request};
use zk_wire::{Acl, Id, SessionId};

use super::acl::authenticated;
use crate::config::AuthSettings;
use crate::db::{Database, acl_weight, parent_of};

/// A request up to this cost is executed when it arrives.
pub(crate) const CHEAP_MAX: u64 = 64 << 10;

/// A listing of a higher cost is executed outside of the lock.
pub(crate) const LOCKED_READ_MAX: u64 = 256 << 10;

/// One input starts no further queued work once it has spent this much.
pub(crate) const INPUT_BUDGET: u64 = 1 << 20;

/// Preparing and applying the change of one node.
pub(crate) const CHANGE: u64 = 2048;

/// Looking up a node, or setting a watch.
pub(crate) const LOOKUP: u64 = 512;

/// Visiting one entry of a list.
pub(crate) const ENTRY: u64 = 64;

/// Comparing one identity with one ACL entry.
const COMPARISON: u64 = 8;

/// The most ephemerals that a closeSession lists.
pub(crate) const EPHEMERALS_LISTED_MAX: usize = 10_000;

/// Bytes of a transaction's header and digest, and of the count of a list.
pub(crate) const TXN_FRAME_BYTES: u64 = 48;

/// The cost of checking `identities` against an ACL.
pub(crate) fn acl_check(acl: Option<&[Acl]>, identities: &[Id]) -> u64 {
    acl.map_or(0, acl_weight) * identities.len() as u64 * COMPARISON
}

/// Encoded bytes of identities.
pub(crate) fn identities_bytes<'a>(identities: impl IntoIterator<Item = &'a Id>) -> u64 {
    let len = |text: &Option<String>| 4 + text.as_ref().map_or(0, String::len) as u64;
    let ids = identities.into_iter();
    ids.map(|id| len(&id.scheme) + len(&id.id)).sum()
}

/// Estimates the requests of one client.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Estimator<'a> {
    pub(crate) db: &'a Database,
    pub(crate) session: SessionId,
    pub(crate) identities: &'a [Id],
    pub(crate) settings: &'a AuthSettings,
}

impl Estimator<'_> {
    /// The cost of a request. Its own time is linear in the size of the request.
    pub(crate) fn cost(self, request: &Request) -> u64 {
        match request {
            Request::Create { create, .. } => self.write(request, self.parent_check(&create.path)),
            Request::Delete { path, .. } => self.write(request, self.parent_check(path)),
            Request::SetData { path, .. } | Request::SetAcl { path, .. } => {
                self.write(request, self.check(path))
            }
            Request::Multi(ops) => {
                let each = ops.iter().map(|op| match op {
                    MultiOp::Create { create, .. } => self.parent_check(&create.path),
                    MultiOp::Delete { path, .. } => self.parent_check(path),
                    MultiOp::SetData { path, .. } | MultiOp::Check { path, .. } => self.check(path),
                });
                let checks = capped_sum(each, INPUT_BUDGET * 64);
                self.write(request, ops.len() as u64 * CHANGE + checks)
            }
            Request::Reconfig(_) | Request::Restore(_) => INPUT_BUDGET,
            Request::CloseSession => {
                let paths = self.db.ephemeral_path_lens(self.session);
                CHANGE + capped_sum(paths.map(|len| CHANGE + len as u64), INPUT_BUDGET * 8)
            }
            Request::Exists { path, .. } | Request::GetAllChildrenNumber { path } => {
                path.len() as u64 + self.check(path)
            }
            Request::GetData { path, .. } => self.data(path),
            Request::GetChildren { path, .. } | Request::GetChildren2 { path, .. } => {
                self.children(path)
            }
            Request::GetAcl { path } => {
                let acl = self.db.node(path).and_then(|n| self.db.acl_in_place(&n));
                acl.map_or(0, acl_weight) * LOOKUP + acl_check(acl, self.identities)
            }
            Request::MultiRead(ops) => {
                let each = ops.iter().map(|op| match op {
                    ReadOp::GetData { path } => self.data(path),
                    ReadOp::GetChildren { path } => self.children(path),
                });
                ops.len() as u64 * LOOKUP + capped_sum(each, LOCKED_READ_MAX)
            }
            Request::GetEphemerals { .. } => {
                let paths = self.db.ephemeral_path_lens(self.session);
                capped_sum(paths.map(|len| ENTRY + len as u64), LOCKED_READ_MAX)
            }
            Request::SetWatches(carried) => {
                let lasting = carried
                    .persistent
                    .iter()
                    .flat_map(|p| [&p.exact, &p.recursive]);
                let lists = lasting.chain([&carried.data, &carried.exist, &carried.child]);
                lists.flatten().map(|path| LOOKUP + path.len() as u64).sum()
            }
            Request::Auth { auth, .. } => {
                4 * auth.as_ref().map_or(0, Bytes::len) as u64 + identities_bytes(self.identities)
            }
            Request::Sasl { token } => 4 * token.len() as u64,
            Request::WhoAmI => identities_bytes(self.identities),
            Request::CheckWatches { path, .. }
            | Request::RemoveWatches { path, .. }
            | Request::AddWatch { path, .. } => path.len() as u64,
            Request::Sync { path } => {
                path.as_ref().map_or(0, String::len) as u64 + identities_bytes(self.identities)
            }
            Request::Ping => 0,
        }
    }

    /// An upper bound of the bytes of a request's transaction. Those of a reconfiguration, a restore and a closeSession
    /// are bounded where they are prepared.
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "the others have no such bound"
    )]
    pub(crate) fn txn_bytes(self, request: &Request) -> u64 {
        let body = match request {
            Request::Create { create, .. } => self.create_bytes(create),
            Request::Delete { path, .. } => node_bytes(path, None),
            Request::SetData { path, data, .. } => node_bytes(path, data.as_ref()),
            Request::SetAcl { path, acl, .. } => {
                node_bytes(path, None) + self.acl_bytes(acl.as_deref())
            }
            Request::Multi(ops) => {
                let each = ops.iter().map(|op| match op {
                    MultiOp::Create { create, .. } => self.create_bytes(create),
                    MultiOp::SetData { path, data, .. } => node_bytes(path, data.as_ref()),
                    MultiOp::Delete { path, .. } | MultiOp::Check { path, .. } => {
                        node_bytes(path, None)
                    }
                });
                each.map(|bytes| 8 + bytes).sum()
            }
            _ => 0,
        };
        TXN_FRAME_BYTES + body
    }

    fn create_bytes(self, create: &CreateRequest) -> u64 {
        // A sequence number, the count of the ACL, and the kind of node.
        const ADDED: u64 = 11 + 4 + 8;
        node_bytes(&create.path, create.data.as_ref())
            + self.acl_bytes(create.acl.as_deref())
            + ADDED
    }

    /// Each entry of the scheme `auth` becomes one entry for each authenticated identity.
    fn acl_bytes(self, acl: Option<&[Acl]>) -> u64 {
        let mut expanded = None;
        let entries = acl.unwrap_or_default().iter().map(|entry| {
            if entry.id.scheme.as_deref() != Some("auth") {
                return 4 + identities_bytes([&entry.id]);
            }
            *expanded.get_or_insert_with(|| {
                let ids = authenticated(self.identities, self.settings);
                ids.map(|id| 4 + identities_bytes([id])).sum()
            })
        });
        entries.sum()
    }

    /// A learner forwards the identities with each write.
    fn write(self, request: &Request, work: u64) -> u64 {
        CHANGE + work + self.txn_bytes(request) + identities_bytes(self.identities)
    }

    /// The ACL check of a node. Usually no ACL is long enough to be worth a lookup.
    pub(crate) fn check(self, path: &str) -> u64 {
        if self.db.acl_weight_max() * self.identities.len() as u64 * COMPARISON <= CHANGE {
            return 0;
        }
        let acl = self.db.node(path).and_then(|n| self.db.acl_in_place(&n));
        acl_check(acl, self.identities)
    }

    fn parent_check(self, path: &str) -> u64 {
        parent_of(path).map_or(0, |(parent, _)| self.check(parent))
    }

    fn data(self, path: &str) -> u64 {
        self.check(path) + self.db.node(path).map_or(0, |node| node.data_len())
    }

    fn children(self, path: &str) -> u64 {
        let count = self.db.node(path).map_or(0, |node| node.head.children);
        let entries = u64::from(count) * ENTRY;
        let names = match entries {
            1..=LOCKED_READ_MAX => self.db.child_name_lens(path).sum::<usize>() as u64,
            _ => 0,
        };
        self.check(path) + entries + names
    }
}

/// Bytes of a path, data, and one number.
fn node_bytes(path: &str, data: Option<&Bytes>) -> u64 {
    (12 + path.len() + data.map_or(0, Bytes::len)) as u64
}

/// The sum, but no further term is computed once it exceeds `cap`.
pub(crate) fn capped_sum(mut terms: impl Iterator<Item = u64>, cap: u64) -> u64 {
    let mut sum = 0;
    while sum <= cap
        && let Some(term) = terms.next()
    {
        sum += term;
    }
    sum
}
