//! Finds the largest subtrees, to show who uses the capacity.
//!
//! The scan is a depth-first traversal that keeps one total per ancestor and the largest results. It runs in short
//! steps, and each step may get a newer clone of the database. A clone that lived for the whole scan would retain all
//! data that clients overwrite meanwhile, on a server that may be short of memory.

use std::collections::BTreeMap;

use super::{Database, Node, acl_bytes, node_bytes};

/// Number of subtrees in a result.
const LISTED_MAX: usize = 20;

/// Longer paths are truncated in a result.
const PATH_LEN_MAX: usize = 1024;

/// The bytes of a path or an ACL that take as long to process as one node.
const BYTES_PER_WORK: usize = 256;

/// The size of a znode and all its descendants.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SubtreeUsage {
    /// Estimated bytes of data, paths, ACLs and metadata.
    pub bytes: u64,
    /// Number of znodes.
    pub nodes: u64,
    /// Number of ephemeral znodes.
    pub ephemerals: u64,
    /// Bytes of data.
    pub data_bytes: u64,
    /// Bytes of full paths.
    pub path_bytes: u64,
    /// Bytes of ACLs. An ACL is stored once, so its size is divided among the znodes that have it.
    pub acl_bytes: u64,
}

impl SubtreeUsage {
    fn of_node(path_len: usize, node: &Node<'_>, acl_bytes: u64) -> Self {
        let data_len = node.data().map_or(0, <[u8]>::len);
        let is_indexed = node.header.stat.ephemeral_owner != 0;
        Self {
            bytes: node_bytes(path_len, data_len, is_indexed) as u64 + acl_bytes,
            nodes: 1,
            ephemerals: node.header.is_ephemeral.into(),
            data_bytes: data_len as u64,
            path_bytes: path_len as u64,
            acl_bytes,
        }
    }

    fn add(&mut self, other: Self) {
        self.bytes += other.bytes;
        self.nodes += other.nodes;
        self.ephemerals += other.ephemerals;
        self.data_bytes += other.data_bytes;
        self.path_bytes += other.path_bytes;
        self.acl_bytes += other.acl_bytes;
    }
}

/// The result of a [`SubtreeScan`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LargestSubtrees {
    /// The size of the scanned subtree.
    pub total: SubtreeUsage,
    /// The largest subtrees at any depth below it, largest first. A subtree is omitted if a listed descendant has
    /// 90 % of its bytes. A truncated path ends with an ellipsis.
    pub largest: Vec<(String, SubtreeUsage)>,
}

/// A subtree whose traversal has begun.
#[derive(Debug)]
struct Frame {
    path_len: usize,
    usage: SubtreeUsage,
    /// The bytes of the largest descendant that qualified for the list.
    candidate_bytes: u64,
}

impl Frame {
    fn new(path_len: usize, node: &Node<'_>, acl_bytes: u64) -> Self {
        Self {
            path_len,
            usage: SubtreeUsage::of_node(path_len, node, acl_bytes),
            candidate_bytes: 0,
        }
    }
}

/// A resumable search for the largest subtrees.
#[derive(Debug)]
pub struct SubtreeScan {
    /// The znode whose children are being visited.
    current: Frame,
    /// The ancestors of `current`, from the root of the scan.
    ancestors: Vec<Frame>,
    /// Depth of the root of the scan.
    root_level: usize,
    /// The lower bound of the next child's path. Invariant: it starts with the path of `current` and a slash.
    cursor: Vec<u8>,
    largest: Vec<(String, SubtreeUsage)>,
}

impl SubtreeScan {
    /// Starts a scan below `path`. Returns `None` if there is no such znode.
    #[must_use]
    pub fn new(db: &Database, path: &str) -> Option<Self> {
        let node = db.node(path)?;
        let key = path.trim_end_matches('/');
        Some(Self {
            current: Frame::new(key.len(), &node, acl_size_and_share(db, &node).1),
            ancestors: Vec::new(),
            root_level: key.matches('/').count(),
            cursor: format!("{key}/").into_bytes(),
            largest: Vec::new(),
        })
    }

    /// Visits up to `work` znodes, and returns the result if the scan is complete.
    pub fn step(&mut self, db: &Database, mut work: usize) -> Option<LargestSubtrees> {
        let mut acl_shares = BTreeMap::new();
        'seek: while work > 0 {
            let level = self.root_level + self.ancestors.len() + 1;
            for entry in db.tree.level(level, &self.cursor).into_iter().flatten() {
                self.cursor.truncate(self.current.path_len + 1);
                if !entry.starts_with(&self.cursor) {
                    break;
                }
                entry.key_into(&mut self.cursor);
                let (node, _) = Node::decode(&entry);
                let acl_share = *acl_shares.entry(node.header.acl_id).or_insert_with(|| {
                    let (size, share) = acl_size_and_share(db, &node);
                    work = work.saturating_sub(size / BYTES_PER_WORK);
                    share
                });
                work = work.saturating_sub(1 + self.cursor.len() / BYTES_PER_WORK);
                let child = Frame::new(self.cursor.len(), &node, acl_share);
                if node.header.children > 0 {
                    self.ancestors
                        .push(std::mem::replace(&mut self.current, child));
                    self.cursor.push(b'/');
                    continue 'seek;
                }
                self.finish_child(&child);
                if work == 0 {
                    return None;
                }
            }
            let Some(parent) = self.ancestors.pop() else {
                return Some(LargestSubtrees {
                    total: self.current.usage,
                    largest: std::mem::take(&mut self.largest),
                });
            };
            let child = std::mem::replace(&mut self.current, parent);
            self.finish_child(&child);
        }
        None
    }

    /// Adds a completed child to `current` and to the list, and moves the cursor behind the child.
    fn finish_child(&mut self, child: &Frame) {
        self.cursor.truncate(child.path_len);
        let (bytes, mut candidate_bytes) = (child.usage.bytes, child.candidate_bytes);
        if candidate_bytes < bytes - bytes / 10 {
            candidate_bytes = bytes;
            let rank = self
                .largest
                .partition_point(|(_, other)| other.bytes >= bytes);
            if rank < LISTED_MAX {
                self.largest
                    .insert(rank, (shown_path(&self.cursor), child.usage));
                self.largest.truncate(LISTED_MAX);
            }
        }
        self.current.usage.add(child.usage);
        self.current.candidate_bytes = self.current.candidate_bytes.max(candidate_bytes);
        self.cursor.push(0);
    }
}

/// Returns the bytes of a node's ACL, and the node's share of them.
fn acl_size_and_share(db: &Database, node: &Node<'_>) -> (usize, u64) {
    db.acl_ref(node).map_or((0, 0), |acl| {
        let size = acl_bytes(acl);
        (
            size,
            size as u64 / db.nodes_with_acl(acl).max(1).cast_unsigned(),
        )
    })
}

fn shown_path(path: &[u8]) -> String {
    match path.split_at_checked(PATH_LEN_MAX) {
        Some((start, [_, ..])) => format!("{}…", String::from_utf8_lossy(start)),
        Some(_) | None => String::from_utf8_lossy(path).into_owned(),
    }
}

#[cfg(test)]
mod tests;
