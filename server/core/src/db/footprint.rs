//! Accounts for the memory that the database takes.

use zk_wire::Acl;

use super::Database;

/// Estimates the bytes that a new node takes in memory or in a snapshot, whichever is more. Ephemeral, container and
/// TTL nodes are indexed by their path.
pub(crate) fn node_bytes(path_len: usize, data_len: usize, is_indexed: bool) -> usize {
    100 + (path_len << usize::from(is_indexed)) + data_len
}

/// Estimates the memory of an entry in the ACL table.
pub(crate) fn acl_bytes(list: &[Acl]) -> usize {
    let text = |text: &Option<String>| {
        text.as_ref()
            .map_or(0, |text| text.len().next_multiple_of(16))
    };
    160 + list
        .iter()
        .map(|acl| size_of::<Acl>() + text(&acl.id.scheme) + text(&acl.id.id))
        .sum::<usize>()
}

impl Database {
    /// The memory of the nodes, ACLs and sessions, in bytes.
    #[must_use]
    pub fn memory_bytes(&self) -> u64 {
        self.snapshot_len()
    }

    /// Number of nodes that have the ACL `list`.
    pub(crate) fn nodes_with_acl(&self, list: &[Acl]) -> i64 {
        self.acls.ref_count(list)
    }
}
