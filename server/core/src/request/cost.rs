//! Estimates the CPU cost of a request, and the size of its transaction or reply, before it is executed.
//!
//! The unit of cost is the time to copy one byte, roughly a nanosecond. Estimated costs affect only the scheduling of
//! requests (`clients/fairness.rs`). Estimated transaction sizes are upper bounds, and decide whether a write is refused.

use bytes::Bytes;
use zk_wire::client::keeper::{KeeperRead, KeeperWrite, ListFilter, ReadKind};
use zk_wire::client::{CreateRequest, MultiOp, ReadOp, Request};
use zk_wire::{Acl, Id, SessionId};

use super::acl::authenticated;
use super::guard;
use crate::config::{AuthSettings, ClientLimits};
use crate::db::{Database, Node, acl_weight, parent_of};
use crate::reply_frame::OVERHEAD_BYTES;

/// A request up to this cost is cheap: it is executed on arrival instead of being deferred.
pub(crate) const CHEAP_MAX: u64 = 64 << 10;

/// A read that returns a list, such as multiRead, is executed outside the core's lock if it costs more than this.
const LOCKED_READ_MAX: u64 = 256 << 10;

/// The cost budget for queued work in one call to `Peer::handle`. Once it is spent, the remaining work waits for a
/// later call.
pub(crate) const INPUT_BUDGET: u64 = 1 << 20;

/// The cost of preparing and applying a change to one node.
pub(crate) const CHANGE: u64 = 2048;

/// The cost of looking up a node or setting a watch.
pub(crate) const LOOKUP: u64 = 512;

/// The cost of visiting one entry of a list, such as a child name.
pub(crate) const ENTRY: u64 = 64;

/// The cost of comparing one identity with one ACL entry.
const COMPARISON: u64 = 8;

/// Maximum number of ephemeral paths that a closeSession transaction lists. Beyond that, it lists none.
pub(crate) const EPHEMERALS_LISTED_MAX: usize = 10_000;

/// The fixed size of a transaction: its header, its digest and one list length.
pub(crate) const TXN_FRAME_BYTES: u64 = 48;

/// Returns the cost above which `request` is executed outside the core's lock, if it returns a list.
pub(crate) fn locked_cost_max(request: &Request, limits: &ClientLimits) -> u64 {
    match matches!(
        request,
        Request::GetChildren { .. } | Request::GetChildren2 { .. }
    ) {
        true => (limits.locked_listing_cost)
            .clamp(LOCKED_READ_MAX, ClientLimits::LOCKED_LISTING_COST_MAX),
        false => LOCKED_READ_MAX,
    }
}

/// The cost of checking `identities` against an ACL.
pub(crate) fn acl_check(acl: Option<&[Acl]>, identities: &[Id]) -> u64 {
    acl.map_or(0, acl_weight) * identities.len() as u64 * COMPARISON
}

/// Returns the encoded size of `identities`.
pub(crate) fn identities_bytes<'a>(identities: impl IntoIterator<Item = &'a Id>) -> u64 {
    let len = |text: &Option<String>| 4 + text.as_ref().map_or(0, String::len) as u64;
    let ids = identities.into_iter();
    ids.map(|id| len(&id.scheme) + len(&id.id)).sum()
}

/// Estimates the cost and transaction size of one client's requests against the current tree.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Estimator<'a> {
    pub(crate) db: &'a Database,
    pub(crate) session: SessionId,
    pub(crate) identities: &'a [Id],
    pub(crate) settings: &'a AuthSettings,
}

impl Estimator<'_> {
    /// Estimates the cost of a request, in time linear in the size of the request.
    #[expect(clippy::too_many_lines, reason = "one arm per operation")]
    pub(crate) fn cost(self, request: &Request) -> u64 {
        match request {
            Request::Create { create, .. } => {
                self.write_cost(request, self.parent_acl_cost(&create.path))
            }
            Request::Delete { path, .. } => self.write_cost(request, self.parent_acl_cost(path)),
            Request::SetData { path, .. } | Request::SetAcl { path, .. } => {
                self.write_cost(request, self.acl_cost(path))
            }
            Request::Multi(ops) => {
                let each = ops.iter().map(|op| self.multi_op_cost(op));
                let checks = capped_sum(each, INPUT_BUDGET * 64);
                self.write_cost(request, ops.len() as u64 * CHANGE + checks)
            }
            Request::KeeperWrite(batch) => {
                let each = batch
                    .parts()
                    .iter()
                    .map(|part| CHANGE + self.keeper_write_cost(part));
                self.write_cost(request, capped_sum(each, INPUT_BUDGET * 64))
            }
            Request::KeeperRead(batch) => {
                // Reads of missing nodes add nothing to the sum, so its cap does not limit their lookups.
                let lookups = batch.parts().len() as u64 * LOOKUP;
                let each = batch.parts().iter().map(|part| self.keeper_read_cost(part));
                match lookups > LOCKED_READ_MAX {
                    true => lookups,
                    false => lookups + capped_sum(each, LOCKED_READ_MAX),
                }
            }
            Request::Reconfig(_) | Request::Restore(_) => INPUT_BUDGET,
            Request::CloseSession => {
                let paths = self.db.ephemeral_path_lens(self.session);
                CHANGE + capped_sum(paths.map(|len| CHANGE + len as u64), INPUT_BUDGET * 8)
            }
            Request::Exists { path, .. } => path.len() as u64 + self.acl_cost(path),
            Request::GetAllChildrenNumber { path } => {
                let roots = self.db.tenant_roots_below(path);
                let each = roots.map(|root| CHANGE + self.acl_cost(root));
                path.len() as u64 + self.acl_cost(path) + capped_sum(each, INPUT_BUDGET)
            }
            Request::GetData { path, .. } => self.data_cost(path),
            Request::GetChildren { path, .. } | Request::GetChildren2 { path, .. } => {
                self.children_cost(path)
            }
            Request::GetAcl { path } => {
                let acl = self.db.node(path).and_then(|n| self.db.acl_ref(&n));
                acl.map_or(0, acl_weight) * LOOKUP + self.acl_cost(path)
            }
            Request::MultiRead(ops) => {
                let each = ops.iter().map(|op| match op {
                    ReadOp::GetData { path } => self.data_cost(path),
                    ReadOp::GetChildren { path } => self.children_cost(path),
                });
                ops.len() as u64 * LOOKUP + capped_sum(each, LOCKED_READ_MAX)
            }
            Request::GetEphemerals { .. } => {
                let paths = self.db.ephemeral_path_lens(self.session);
                capped_sum(paths.map(|len| ENTRY + len as u64), LOCKED_READ_MAX)
            }
            Request::SetWatches(carried) => {
                let persistent = carried
                    .persistent
                    .iter()
                    .flat_map(|p| [&p.exact, &p.recursive]);
                let lists = persistent.chain([&carried.data, &carried.exist, &carried.child]);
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

    /// Estimates the size of the reply to a request that needs no transaction. Lists are counted up to [`CHEAP_MAX`].
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "the cost includes copying the reply"
    )]
    pub(crate) fn reply_bytes(self, request: &Request) -> u64 {
        OVERHEAD_BYTES as u64
            + match request {
                Request::GetData { path, .. } => {
                    self.db.node(path).map_or(0, |node| node.data_len())
                }
                Request::GetChildren { path, .. } | Request::GetChildren2 { path, .. } => {
                    capped_sum(
                        self.db.child_name_lens(path).map(|len| 4 + len as u64),
                        CHEAP_MAX,
                    )
                }
                Request::Exists { .. } | Request::GetAllChildrenNumber { .. } => 0,
                _ => self.cost(request),
            }
    }

    /// Returns an upper bound on the size of a request's transaction. Does not cover reconfig, restore,
    /// closeSession and the deletes of a removeRecursive, whose sizes are checked when the leader prepares them.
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
            Request::Multi(ops) => ops.iter().map(|op| 8 + self.multi_op_bytes(op)).sum(),
            Request::KeeperWrite(batch) => {
                let each = batch.parts().iter().map(|part| match part {
                    KeeperWrite::Standard(op) => self.multi_op_bytes(op),
                    KeeperWrite::CreateIfNotExists(create) => self.create_bytes(create),
                    _ => node_bytes(part.path(), None),
                });
                each.map(|bytes| 8 + bytes).sum()
            }
            _ => 0,
        };
        TXN_FRAME_BYTES + body
    }

    fn multi_op_bytes(self, op: &MultiOp) -> u64 {
        match op {
            MultiOp::Create { create, .. } => self.create_bytes(create),
            MultiOp::SetData { path, data, .. } => node_bytes(path, data.as_ref()),
            MultiOp::Delete { path, .. } | MultiOp::Check { path, .. } => node_bytes(path, None),
        }
    }

    fn create_bytes(self, create: &CreateRequest) -> u64 {
        // Bytes for the sequence suffix, the ACL's length field and the node type.
        const ADDED: u64 = 11 + 4 + 8;
        node_bytes(&create.path, create.data.as_ref())
            + self.acl_bytes(create.acl.as_deref())
            + ADDED
    }

    /// Returns the encoded size of an ACL after each `auth` entry is expanded to the client's authenticated identities.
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

    /// Returns the cost of a write, where `work` is the part that depends on the operation, such as its ACL checks.
    /// Includes the client's identities, which a learner forwards with each write.
    fn write_cost(self, request: &Request, work: u64) -> u64 {
        CHANGE + work + self.txn_bytes(request) + identities_bytes(self.identities)
    }

    /// Returns the cost of the ACL checks for `path`. Skips the lookup and returns 0 if no ACL in the tree is long
    /// enough to matter.
    pub(crate) fn acl_cost(self, path: &str) -> u64 {
        if self.acl_cost_max() <= CHANGE {
            return 0;
        }
        let acl = self.db.node(path).and_then(|n| self.db.acl_ref(&n));
        acl_check(acl, self.identities) + acl_check(guard::root_acl(self.db, path), self.identities)
    }

    fn multi_op_cost(self, op: &MultiOp) -> u64 {
        match op {
            MultiOp::Create { .. } | MultiOp::Delete { .. } => self.parent_acl_cost(op.path()),
            MultiOp::SetData { .. } | MultiOp::Check { .. } => self.acl_cost(op.path()),
        }
    }

    fn keeper_write_cost(self, part: &KeeperWrite) -> u64 {
        let path = part.path();
        match part {
            KeeperWrite::Standard(op) => self.multi_op_cost(op),
            KeeperWrite::CheckNotExists { .. } | KeeperWrite::CheckStat { .. } => {
                self.acl_cost(path)
            }
            KeeperWrite::CreateIfNotExists(_) | KeeperWrite::TryRemove { .. } => {
                self.parent_acl_cost(path)
            }
            KeeperWrite::RemoveRecursive { .. } => {
                let nodes = 1 + self.db.descendant_count(path);
                let each = CHANGE + self.acl_cost_max() + path.len() as u64;
                nodes.saturating_mul(each).min(INPUT_BUDGET * 64)
            }
        }
    }

    fn keeper_read_cost(self, read: &KeeperRead) -> u64 {
        let path = &read.path;
        let visit = |(name, node): (String, Node<'_>), with_data: bool| {
            let data = if with_data { node.data_len() } else { 0 };
            LOOKUP + self.acl_cost_max() + name.len() as u64 + data
        };
        let children = |with_data| {
            let each = self
                .db
                .child_nodes(path)
                .map(|child| visit(child, with_data));
            self.acl_cost(path) + capped_sum(each, LOCKED_READ_MAX)
        };
        match read.kind {
            ReadKind::Exists => path.len() as u64 + self.acl_cost(path),
            ReadKind::GetData => self.data_cost(path),
            ReadKind::GetChildren
            | ReadKind::GetChildren2
            | ReadKind::FilteredList(ListFilter::All) => self.children_cost(path),
            ReadKind::FilteredList(_) => children(false),
            ReadKind::DetailedList { with_data, .. } => children(with_data),
            ReadKind::ListRecursive { .. } => {
                let each = self.db.descendants(path).map(|node| visit(node, false));
                self.acl_cost(path) + capped_sum(each, LOCKED_READ_MAX)
            }
        }
    }

    /// Returns an upper bound on the cost of the ACL check for any node.
    fn acl_cost_max(self) -> u64 {
        self.db.acl_weight_max() * self.identities.len() as u64 * COMPARISON
    }

    fn parent_acl_cost(self, path: &str) -> u64 {
        parent_of(path).map_or(0, |(parent, _)| self.acl_cost(parent))
    }

    fn data_cost(self, path: &str) -> u64 {
        self.acl_cost(path) + self.db.node(path).map_or(0, |node| node.data_len())
    }

    fn children_cost(self, path: &str) -> u64 {
        let count = self.db.node(path).map_or(0, |node| node.header.children);
        let entries = u64::from(count) * ENTRY;
        let names = match entries {
            1..=ClientLimits::LOCKED_LISTING_COST_MAX => {
                self.db.cached_child_list(path).map_or_else(
                    || self.db.child_name_lens(path).sum(),
                    |list| list.name_bytes(),
                )
            }
            _ => 0,
        };
        self.acl_cost(path) + entries + names as u64
    }
}

/// Returns the encoded size of a path, its data and one 32-bit field.
fn node_bytes(path: &str, data: Option<&Bytes>) -> u64 {
    (12 + path.len() + data.map_or(0, Bytes::len)) as u64
}

/// Sums `terms`, but stops as soon as the sum exceeds `cap`. The result may be greater than `cap`.
pub(crate) fn capped_sum(mut terms: impl Iterator<Item = u64>, cap: u64) -> u64 {
    let mut sum = 0;
    while sum <= cap
        && let Some(term) = terms.next()
    {
        sum += term;
    }
    sum
}
