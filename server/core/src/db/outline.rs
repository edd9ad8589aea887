//! Builds a small stand-in for a database that a leader's snapshot is about to replace.

use super::{CONFIG_PATH, Database, Node, SITE_REGISTRY_PATH};

/// An outline takes no further top-level nodes beyond this many bytes.
const TREE_BYTES_MAX: usize = 1 << 20;

impl Database {
    /// Returns the parts by which a state is compared with others: its zxid, digest, sessions, config and registry of
    /// sites, and the first top-level nodes without their data. The result must never be served or saved.
    pub(crate) fn outline(&self) -> Self {
        let mut outline = Self::without_nodes();
        for path in ["", "/zookeeper"] {
            outline.insert_built_in(path, &None, zk_wire::StatPersisted::default());
        }
        for (name, node) in self
            .child_nodes("/")
            .filter(|(name, _)| name != "zookeeper")
        {
            if outline.tree.memory() > TREE_BYTES_MAX {
                break;
            }
            outline.insert_built_in(&format!("/{name}"), &None, node.header.stat);
        }
        for path in [CONFIG_PATH, SITE_REGISTRY_PATH] {
            if let Some(node @ Node { header, .. }) = self.node(path) {
                outline.insert_built_in(path, &self.acl_of(&node), header.stat);
                outline.write(path, node.data(), |_| {});
            }
        }
        for (session, timeout_ms) in self.sessions() {
            outline.session_table.insert(session, timeout_ms);
        }
        (outline.digest, outline.last_applied) = (self.digest, self.last_applied);
        outline
    }
}
