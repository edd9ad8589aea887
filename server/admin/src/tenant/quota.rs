//! Reads and plans the quota znodes of a tenant's root.

use super::Tree;
use super::changes::{Changes, ancestors, read_only};

/// The names of the znodes that hold a quota's limits and usage.
pub(super) const LIMITS: &str = "zookeeper_limits";
pub(super) const USAGE: &str = "zookeeper_stats";

/// The hard limits on the number of znodes and on their bytes.
pub(super) type Limits = [Option<u64>; 2];

/// The limits that precede a deletion, one after the other. The first keeps clients from creating nodes. Once the
/// second is applied, so is every create that the leader had admitted before it applied the first.
pub(super) const FENCES: [Limits; 2] = [[Some(0), None], [Some(0), Some(0)]];

/// Returns the parent of the quota znodes of `path`.
pub(super) fn quota_path(path: &str) -> String {
    format!("/zookeeper/quota{path}")
}

fn text(limits: Limits) -> String {
    let [nodes, bytes] =
        limits.map(|limit| limit.map_or(-1, |limit| i64::try_from(limit).unwrap_or(i64::MAX)));
    format!("count=-1,bytes=-1=;byteHardLimit={bytes};countHardLimit={nodes}")
}

/// Whether exactly these limits are in force for `root`.
pub(super) fn has_limits(tree: &impl Tree, root: &str, limits: Limits) -> bool {
    let [found, usage] =
        [LIMITS, USAGE].map(|name| tree.znode(&format!("{}/{name}", quota_path(root))));
    usage.is_some() && found.is_some_and(|(data, ..)| data == text(limits))
}

/// A tenant without limits gets a quota too. Its read-only znodes keep others from setting one.
pub(super) fn ensure_quota(tree: &impl Tree, root: &str, limits: Limits, changes: &mut Changes) {
    for parent in ancestors(root).map(quota_path) {
        if tree.znode(&parent).is_none() {
            changes.create(&parent, b"", read_only());
        }
    }
    let own = quota_path(root);
    changes.ensure(tree, &own, None, read_only());
    changes.ensure(
        tree,
        &format!("{own}/{LIMITS}"),
        Some(text(limits).as_bytes()),
        read_only(),
    );
    let usage = format!("{own}/{USAGE}");
    if !changes.keeps(tree, &usage) {
        // This creation counts the subtree, which exceeds the work limit of a multi if an adopted root is large.
        changes.create_separately(&usage, b"count=0,bytes=0", read_only());
    }
}
