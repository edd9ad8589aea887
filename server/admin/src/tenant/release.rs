//! Plans the end of a tenant: revokes its passwords, removes its quota, and on request deletes its data.

use super::changes::Changes;
use super::quota::{FENCES, ensure_quota, has_limits, quota_path};
use super::records::{RootRecord, write_passwords};
use super::{Refusal, TenantRequest, Tree};

/// Maximum size of the paths that one plan deletes. The rest is left to the next plan.
const DELETED_BYTES_MAX: usize = 2 << 20;

pub(super) fn changes(
    tree: &impl Tree,
    request: &TenantRequest,
    deletes_data: bool,
) -> Result<Changes, Refusal> {
    let (root, mut changes) = (request.root.as_str(), Changes::default());
    let is_own = |record: &RootRecord| record.is_held_by(&request.tenant);
    let Some(mut record) = RootRecord::read(tree, root).filter(is_own) else {
        return Ok(changes);
    };
    write_passwords(tree, request, (&record.user(), None), &mut changes);
    record.sites.retain(|site| request.is_foreign(site));
    let is_replaced = RootRecord::is_root_replaced(tree, root);
    if !is_replaced && !record.is_released() {
        record.write(tree, root, &mut changes);
    } else if !is_replaced && deletes_data && tree.znode(root).is_some() {
        // The record stays until the data is gone, so that no other tenant gets the root meanwhile.
        let (deletions, [first, second]) = (next_deletions(tree, root)?, FENCES);
        if has_limits(tree, root, second) {
            // No node can appear any more, so the subtree stays free of ephemeral nodes.
            changes.bulk_deletions = deletions;
        } else {
            let next = if has_limits(tree, root, first) {
                second
            } else {
                first
            };
            ensure_quota(tree, root, next, &mut changes);
        }
    } else {
        tree.subtree(&quota_path(root))
            .for_each(|(path, ..)| changes.delete(path));
        record.subject = None;
        match deletes_data || is_replaced {
            true => RootRecord::delete(tree, root, &mut changes),
            false => record.write(tree, root, &mut changes),
        }
    }
    Ok(changes)
}

/// Returns the next paths to delete. Refuses while the subtree has an ephemeral node: its client still runs, and
/// deleting its lock would admit a second holder.
fn next_deletions(tree: &impl Tree, root: &str) -> Result<Vec<String>, Refusal> {
    let (mut paths, mut bytes) = (Vec::new(), 0);
    for (path, _, stat) in tree.subtree(root) {
        if stat.ephemeral_owner != 0 {
            let why = format!(
                "the session {:#x} owns the ephemeral znode {path:.300}. The data is deleted as soon as no such znode is \
                 left; to keep it, set whenDeleted to Retain",
                stat.ephemeral_owner
            );
            return Err(Refusal::new("ClientsConnected", why));
        }
        if bytes < DELETED_BYTES_MAX {
            bytes += path.len() + size_of::<String>();
            paths.push(path);
        }
    }
    Ok(paths)
}
