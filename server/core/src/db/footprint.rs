//! Accounts for the memory that the database takes.
//!
//! Each part keeps a running total of its allocations, including their slack. The total depends on the order of the
//! writes, so it differs somewhat between servers with the same data.

use zk_wire::Acl;

use super::Database;

/// Estimates the bytes that a new node takes in memory or in a snapshot, whichever is more. Ephemeral, container and
/// TTL nodes are indexed by their path.
pub(crate) fn node_bytes(path_len: usize, data_len: usize, is_indexed: bool) -> usize {
    100 + (path_len << usize::from(is_indexed)) + data_len
}

impl Database {
    /// The memory of the nodes, ACLs and sessions, in bytes.
    #[must_use]
    pub fn memory_bytes(&self) -> u64 {
        let indexes = self.containers_and_ttls.memory() + self.quotas.memory();
        (self.tree.memory() + self.acls.memory() + self.session_table.memory() + indexes) as u64
    }

    /// Does about a millisecond of defragmentation, and returns the bytes that it has covered.
    pub(crate) fn defragment(&mut self) -> u64 {
        self.tree.defragment(2 << 20) as u64
    }

    /// Number of nodes that have the ACL `list`.
    pub(crate) fn nodes_with_acl(&self, list: &[Acl]) -> i64 {
        self.acls.ref_count(list)
    }
}

#[cfg(test)]
mod tests;
