//! Enforces hard quotas on create and setData. Mirrors Apache's `ZooKeeperServer.checkQuota`.
//!
//! As in Apache, writes in flight can exceed an ordinary quota together. The quota of a tenant counts them too. Soft
//! limits are not checked here.

use zk_wire::client::ErrorCode;

use super::outstanding::UsageChange;
use crate::capacity::signed;
use crate::db::{Database, Node, QuotaValues};

impl UsageChange {
    /// The change from `before` to `after` bytes of data, in `nodes` more nodes.
    pub(super) fn new(nodes: i64, before: usize, after: usize) -> Self {
        Self {
            nodes,
            bytes: signed(after) - signed(before),
        }
    }
}

/// Checks that `change` at `path`, on top of the `pending` changes, exceeds no hard quota.
pub(super) fn check(
    db: &Database,
    path: &str,
    change: UsageChange,
    pending: UsageChange,
) -> Result<(), ErrorCode> {
    let UsageChange {
        nodes: count,
        bytes,
    } = change;
    let Some((limits, usage)) = db.quota(path) else {
        return Ok(());
    };
    // A quota node that does not parse makes every create and setData in its subtree fail with `MarshallingError`.
    let parse = |node: Node<'_>| QuotaValues::parse(node.data()).ok_or(ErrorCode::MarshallingError);
    let limits = parse(limits)?;
    let counts = count != 0 && limits.count().max(limits.count_hard()) > -1;
    let measures = bytes != 0 && limits.bytes().max(limits.bytes_hard()) > -1;
    let Some(usage) = usage.filter(|_| counts || measures) else {
        return Ok(());
    };
    let usage = parse(usage)?;
    let exceeds = |used: i64, more: i64, hard: i64| hard > -1 && used.wrapping_add(more) > hard;
    if (counts && exceeds(usage.count(), pending.nodes + count, limits.count_hard()))
        || (measures && exceeds(usage.bytes(), pending.bytes + bytes, limits.bytes_hard()))
    {
        return Err(ErrorCode::QuotaExceeded);
    }
    Ok(())
}
