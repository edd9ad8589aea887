//! Enforces hard quotas on create and setData. Mirrors Apache's `ZooKeeperServer.checkQuota`.
//!
//! The check uses the committed usage, so concurrent writes in flight can exceed a quota together. Soft limits are not
//! checked here.

use bytes::Bytes;
use zk_wire::client::ErrorCode;

use crate::db::{Database, Node, QuotaValues};

/// Checks that creating a node with `data` at `path` exceeds no hard quota.
pub(super) fn check_create(
    db: &Database,
    path: &str,
    data: Option<&Bytes>,
) -> Result<(), ErrorCode> {
    check(db, path, 1, len(data))
}

/// Checks that changing the data of `path` from `before` to `after` exceeds no hard quota.
pub(super) fn check_set(
    db: &Database,
    path: &str,
    before: Option<&Bytes>,
    after: Option<&Bytes>,
) -> Result<(), ErrorCode> {
    check(db, path, 0, len(after) - len(before))
}

fn len(data: Option<&Bytes>) -> i64 {
    data.map_or(0, |d| i64::try_from(d.len()).unwrap_or(i64::MAX))
}

fn check(db: &Database, path: &str, count: i64, bytes: i64) -> Result<(), ErrorCode> {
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
    if (counts && exceeds(usage.count(), count, limits.count_hard()))
        || (measures && exceeds(usage.bytes(), bytes, limits.bytes_hard()))
    {
        return Err(ErrorCode::QuotaExceeded);
    }
    Ok(())
}
