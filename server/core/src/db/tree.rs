//! The znode tree: one copy-on-write ordered map per depth, from full paths to encoded znodes.
//!
//! # The problem
//!
//! Every server keeps the whole tree in memory. It must find a node by path, list its children, and count its
//! descendants. It must also serialize the tree for snapshots and for learners, which can take seconds, while writes
//! continue. Apache's `DataTree` is a hash map from paths to node objects, each with a set of child names. It is
//! serialized while it changes, so its snapshots are fuzzy: they are correct only after the log is replayed over them.
//! Quorate instead makes the tree cheap to clone, so that a snapshot is the exact state at one zxid.
//!
//! # The algorithm
//!
//! `levels[d]` holds the nodes whose path has `d` components, sorted by path. The root has the empty key:
//!
//! ```text
//! levels[0]   ""
//! levels[1]   /a                /b     /zookeeper
//! levels[2]   /a/x     /a/y     /b/x   /zookeeper/config   /zookeeper/quota
//! levels[3]   /a/x/1   /a/x/2
//! ```
//!
//! Each level is a `PagedMap`, a copy-on-write B+ tree (`db/paged.rs`). Nodes have no pointers to parents or children.
//! The hierarchy follows from the key order, because all keys that start with `/a/` are adjacent within a level:
//!
//! - **Lookup** counts the slashes in the path and searches one map, however deep the node is.
//! - **Listing** the children of `/a` scans the prefix `/a/` in the next level, and yields the names in byte order.
//! - **Counting** the descendants of `/a` takes two rank queries per deeper level, and does not visit the nodes.
//! - **Traversal** goes level by level, so parents come before their children, as the snapshot format requires.
//! - **Cloning** copies one root pointer per level. A later write copies the pages on its path that are still shared,
//!   and a snapshot releases the pages that it has serialized, so that they need not be copied.
//! - **Loading** a snapshot bulk-loads each level from nodes in any order, and then derives the child counts.
//!
//! Full paths repeat their ancestors' names, but a page stores the common prefix of its keys only once (up to 512
//! bytes). A node is not a separate allocation: its metadata is varint-encoded into the page, followed by its data
//! (`db/node.rs`). Only data over 1 KiB has a buffer of its own, which clones share.
//!
//! # Invariants
//!
//! 1. A key in `levels[d]` contains exactly `d` slashes.
//! 2. The parent of every node except the root exists.
//! 3. `NodeHeader::children` is the number of the node's children, so a Stat needs no scan.
//! 4. A change to one clone is never visible in another.
//!
//! `Tree` itself guarantees 1 and 4, and `TreeBuilder::finish` establishes 2 and 3. After that, `add` and `remove` rely
//! on `Database` to check the parent or children and to update the parent's count. `release_before` deliberately breaks
//! 2 and 3, and is only for a clone that is read once and dropped.
//!
//! # What is left out
//!
//! - ZooKeeper's semantics. Versions, digests, ACLs, ephemeral owners and quotas are maintained by `Database`. Paths
//!   and permissions are checked before a transaction is proposed, and watches belong to connections.
//! - Locking. A writer needs `&mut Tree`; readers borrow the tree or own a clone.
//! - Disk storage. Pages exist only in memory. Durability comes from the transaction log and snapshots.
//! - Moving a subtree, which would rewrite all of its keys. ZooKeeper has no such operation.

use super::child_list::{ChildList, ChildListCache};
use super::node::{EncodedNode, Node, NodeHeader};
use super::paged::{BulkLoader, Entry, Iter, PagedMap};

/// After a bulk load, a node's children are counted one by one up to this number. A larger count is computed from the
/// B+ tree positions (ranks) at which the children begin and end.
const LINEAR_COUNT_MAX: u32 = 32;

/// All znodes, in one ordered map per depth.
#[derive(Debug, Clone, Default)]
pub(crate) struct Tree {
    levels: Vec<PagedMap>,
    totals: Totals,
    /// The level and entry number at which defragmentation continues.
    relocate_at: (usize, u64),
    child_lists: ChildListCache,
}

/// Sums over all levels, of which a client can create many thousands.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Totals {
    len: u64,
    bytes: usize,
}

impl Totals {
    fn of(levels: &[PagedMap]) -> Self {
        Self {
            len: levels.iter().map(PagedMap::len).sum(),
            bytes: levels.iter().map(PagedMap::memory).sum(),
        }
    }

    /// Runs `change` on a level, and updates the sums.
    fn track<T>(&mut self, map: &mut PagedMap, change: impl FnOnce(&mut PagedMap) -> T) -> T {
        let (len, bytes) = (self.len - map.len(), self.bytes - map.memory());
        let result = change(map);
        (self.len, self.bytes) = (len + map.len(), bytes + map.memory());
        result
    }
}

/// Returns the depth of `path` and its key in the map of that depth; `None` if the path is not absolute.
fn level_and_key(path: &str) -> Option<(usize, &str)> {
    match path {
        "" | "/" => Some((0, "")),
        _ if !path.starts_with('/') => None,
        _ => Some((count_slashes(path), path)),
    }
}

/// Counts in 8-bit sums, of which one vector instruction adds 16.
fn count_slashes(path: &str) -> usize {
    let count = |part: &[u8]| part.iter().map(|byte| u8::from(*byte == b'/')).sum::<u8>();
    path.as_bytes()
        .chunks(128)
        .map(count)
        .map(usize::from)
        .sum()
}

/// Stores the child count of the node whose path is `prefix` without its trailing slash. Returns false if that node is
/// missing.
fn set_children(parents: &mut PagedMap, prefix: &[u8], children: u32) -> bool {
    let Some((_slash, parent)) = prefix.split_last() else {
        return children == 0;
    };
    let mut is_there = false;
    parents.update(parent, |entry| {
        is_there = true;
        NodeHeader::edit(entry, |head| head.children = children);
    });
    is_there
}

/// Bulk-loads a tree from znodes in any order.
#[derive(Debug, Default)]
pub(super) struct TreeBuilder {
    levels: Vec<BulkLoader>,
}

impl TreeBuilder {
    /// Number of znodes added so far.
    pub(super) fn len(&self) -> u64 {
        self.levels.iter().map(BulkLoader::len).sum()
    }

    /// Adds a znode. Returns false if the path is not absolute.
    pub(super) fn add(&mut self, path: &str, head: &NodeHeader, data: Option<&[u8]>) -> bool {
        let Some((level, key)) = level_and_key(path) else {
            return false;
        };
        self.level(level)
            .push(key.as_bytes(), |to| EncodedNode::write(head, data, to));
        true
    }

    /// Packs the znodes that have arrived in order, so that [`TreeBuilder::append`] has little left to do.
    pub(super) fn pack_sorted(&mut self) {
        self.levels.iter_mut().for_each(BulkLoader::pack_sorted);
    }

    /// Adds the znodes of `later`.
    pub(super) fn append(&mut self, later: Self) {
        for (level, nodes) in later.levels.into_iter().enumerate() {
            if nodes.len() > 0 {
                self.level(level).append(nodes);
            }
        }
    }

    fn level(&mut self, level: usize) -> &mut BulkLoader {
        if self.levels.len() <= level {
            // The buffers of all levels of a deep tree would take more memory than the tree.
            if let Some(above) = self.levels.last_mut() {
                above.release_buffer();
            }
            self.levels.resize_with(level + 1, BulkLoader::default);
        }
        self.levels.get_mut(level).expect("the level exists now")
    }

    /// Builds the tree and computes each node's child count.
    ///
    /// # Errors
    /// Fails if a node was added twice or has no parent.
    pub(super) fn finish(self) -> Result<Tree, String> {
        let mut tree = Tree::default();
        for filling in self.levels {
            let map = filling.finish().map_err(|twice| {
                let path = String::from_utf8_lossy(&twice.0).into_owned();
                format!("node {path:?} is there twice")
            })?;
            tree.levels.push(map);
        }
        tree.count_children()?;
        tree.totals = Totals::of(&tree.levels);
        Ok(tree)
    }
}

impl Tree {
    /// Number of znodes, counting the root once.
    pub(super) fn len(&self) -> u64 {
        self.totals.len
    }

    /// The memory of the znodes, in bytes.
    pub(super) fn memory(&self) -> usize {
        self.totals.bytes + size_of_val(self.levels.as_slice())
    }

    /// Moves the next leaves to new allocations, up to about `bytes_max` or the end of the tree. Returns the memory of
    /// these leaves.
    pub(super) fn defragment(&mut self, bytes_max: usize) -> usize {
        let mut moved = 0;
        while moved < bytes_max {
            let (level, rank) = std::mem::take(&mut self.relocate_at);
            let Some(map) = self.levels.get_mut(level) else {
                break;
            };
            self.relocate_at = match self.totals.track(map, |map| map.relocate_leaf(rank)) {
                Some((bytes, entries)) => {
                    moved += bytes;
                    (level, rank + entries)
                }
                None => (level + 1, 0),
            };
        }
        moved
    }

    /// Whether the totals equal a recount.
    #[cfg(test)]
    pub(super) fn is_accounted(&self) -> bool {
        self.totals == Totals::of(&self.levels)
    }

    /// Looks up a znode. A malformed path (`a`, `/a/`, `//`) is simply not found.
    pub(super) fn node(&self, path: &str) -> Option<Node<'_>> {
        let (level, key) = level_and_key(path)?;
        let entry = self.levels.get(level)?.get(key.as_bytes())?;
        Some(Node::decode(&entry).0)
    }

    /// Adds a znode; returns false if it already exists. The parent must exist, and the caller updates its child count.
    pub(super) fn add(&mut self, path: &str, head: &NodeHeader, data: Option<&[u8]>) -> bool {
        let Some((level, key)) = level_and_key(path) else {
            return false;
        };
        while self.levels.len() <= level {
            let map = PagedMap::default();
            self.totals.bytes += map.memory();
            self.levels.push(map);
        }
        self.child_lists.invalidate(path);
        let EncodedNode { value, attached } = EncodedNode::new(head, data);
        self.levels.get_mut(level).is_some_and(|map| {
            self.totals
                .track(map, |map| map.insert(key.as_bytes(), &value, attached))
        })
    }

    /// Edits a znode's header in place. Does nothing if the node does not exist.
    pub(super) fn edit(&mut self, path: &str, edit: impl FnOnce(&mut NodeHeader)) {
        self.modify_level(path, |map, key| {
            map.update(key, |entry| NodeHeader::edit(entry, edit))
        });
    }

    /// Replaces a znode's data, if the node exists. `edit` updates the header and receives the old data length.
    pub(super) fn write(
        &mut self,
        path: &str,
        data: Option<&[u8]>,
        edit: impl FnOnce(&mut NodeHeader, u64),
    ) {
        self.modify_level(path, |map, key| {
            map.update(key, |entry| EncodedNode::overwrite(entry, data, edit));
        });
    }

    /// Removes a znode, which must have no children; returns false if it does not exist. The caller updates the
    /// parent's child count.
    pub(super) fn remove(&mut self, path: &str) -> bool {
        self.child_lists.invalidate(path);
        self.modify_level(path, PagedMap::remove)
    }

    /// Removes znodes of one parent, given in byte order, and passes each to `removed`. Stops at the first path that is
    /// missing, is at another depth or has children. Returns the number removed, which the caller subtracts from the
    /// parent's child count.
    pub(super) fn remove_siblings(
        &mut self,
        paths: &[String],
        mut removed: impl FnMut(&Node<'_>),
    ) -> usize {
        let Some(first) = paths.first() else {
            return 0;
        };
        self.child_lists.invalidate(first);
        self.modify_level(first, |map, _| {
            let mut count = 0;
            while let Some(rest @ [next, ..]) = paths.get(count..) {
                let mut adjacent = 0;
                for (path, entry) in rest.iter().zip(map.iter_from(next.as_bytes())) {
                    let (node, _) = Node::decode(&entry);
                    if !entry.has_key(path.as_bytes()) || node.header.children > 0 {
                        break;
                    }
                    removed(&node);
                    adjacent += 1;
                }
                if adjacent == 0 {
                    break;
                }
                map.remove_run(next.as_bytes(), adjacent);
                count += adjacent;
            }
            count
        })
    }

    /// Runs `change` with the level and key of `path`, if that level exists. Drops the deepest level once it is empty.
    fn modify_level<T: Default>(
        &mut self,
        path: &str,
        change: impl FnOnce(&mut PagedMap, &[u8]) -> T,
    ) -> T {
        let result = level_and_key(path).and_then(|(level, key)| {
            let map = self.levels.get_mut(level)?;
            Some(self.totals.track(map, |map| change(map, key.as_bytes())))
        });
        if let Some(empty) = self.levels.pop_if(|map| map.len() == 0) {
            self.totals.bytes -= empty.memory();
        }
        result.unwrap_or_default()
    }

    /// Computes the child count of every node after a bulk load.
    ///
    /// # Errors
    /// Fails if a node has no parent.
    fn count_children(&mut self) -> Result<(), String> {
        let orphans = |prefix: &[u8]| {
            let prefix = String::from_utf8_lossy(prefix);
            format!("nodes that begin with {prefix:?} have no parent")
        };
        for level in 1..self.levels.len() {
            let (above, below) = self.levels.split_at_mut(level);
            let (Some(parents), Some(nodes)) = (above.last_mut(), below.first()) else {
                return Ok(());
            };
            let (mut prefix, mut children) = (Vec::new(), 0);
            let mut entries = nodes.iter();
            while let Some(entry) = entries.next() {
                if children == 0 || !entry.starts_with(&prefix) {
                    if !set_children(parents, &prefix, children) {
                        return Err(orphans(&prefix));
                    }
                    entry.key_into(&mut prefix);
                    let name_at = prefix.iter().rposition(|byte| *byte == b'/');
                    prefix.truncate(name_at.map_or(0, |at| at + 1));
                    children = 0;
                }
                children += 1;
                if children == LINEAR_COUNT_MAX {
                    // UTF-8 never contains 0xff, so this key sorts after all of the siblings.
                    let behind = [prefix.as_slice(), &[u8::MAX]].concat();
                    let all = nodes.rank(&behind) - nodes.rank(&prefix);
                    children = u32::try_from(all).unwrap_or(u32::MAX);
                    entries = nodes.iter_from(&behind);
                }
            }
            if !set_children(parents, &prefix, children) {
                return Err(orphans(&prefix));
            }
        }
        Ok(())
    }

    /// Names of the children of a node, in byte order.
    pub(super) fn children(&self, path: &str) -> impl Iterator<Item = String> {
        self.child_entries(path)
            .map(|(entry, at)| entry.key_string_from(at))
    }

    /// The children of a node with their names, in byte order.
    pub(super) fn child_nodes(
        &self,
        path: &str,
    ) -> impl Iterator<Item = (String, Node<'_>)> + use<'_> {
        self.child_entries(path)
            .map(|(entry, at)| (entry.key_string_from(at), Node::decode(&entry).0))
    }

    /// Lengths of the names of a node's children, without allocating the names.
    pub(super) fn child_name_lens(&self, path: &str) -> impl Iterator<Item = usize> {
        self.child_names(path).map(|[a, b]| a.len() + b.len())
    }

    /// The encoded names of a node's children.
    pub(super) fn child_list(&self, path: &str) -> ChildList {
        self.cached_child_list(path).unwrap_or_else(|| {
            let list = ChildList::encode(self.child_names(path));
            if let Some((_, key)) = level_and_key(path) {
                self.child_lists.offer(key, &list);
            }
            list
        })
    }

    /// The encoded names of a node's children, if they are cached.
    pub(super) fn cached_child_list(&self, path: &str) -> Option<ChildList> {
        self.child_lists.get(level_and_key(path)?.1)
    }

    /// Names of the children of a node, each in two pieces. The node's child count ends the scan (invariant 3), so no
    /// key is compared.
    fn child_names(&self, path: &str) -> impl Iterator<Item = [&[u8]; 2]> + Clone + use<'_> {
        let below = level_and_key(path).and_then(|(level, key)| {
            let count = self.node(path)?.header.children as usize;
            let prefix = [key.as_bytes(), b"/"].concat();
            let entries = self.levels.get(level + 1)?.iter_from(&prefix);
            Some(entries.keys_from(prefix.len()).take(count))
        });
        below.into_iter().flatten()
    }

    /// The entries of the children, each with the offset of the name in its key.
    fn child_entries(&self, path: &str) -> impl Iterator<Item = (Entry<'_>, usize)> + use<'_> {
        let below = level_and_key(path).and_then(|(level, key)| {
            let prefix = format!("{key}/");
            let len = prefix.len();
            let entries = self.levels.get(level + 1)?.iter_prefix(prefix);
            Some(entries.map(move |entry| (entry, len)))
        });
        below.into_iter().flatten()
    }

    /// Number of descendants of `path`, at any depth.
    pub(super) fn count_below(&self, path: &str) -> u64 {
        let Some((level, key)) = level_and_key(path) else {
            return 0;
        };
        let first = format!("{key}/");
        // '0' is the byte after '/', so this is the smallest key greater than the paths of all descendants.
        let behind = format!("{key}0");
        let below = self.levels.iter().skip(level + 1);
        below
            .map(|map| map.rank(behind.as_bytes()) - map.rank(first.as_bytes()))
            .take_while(|count| *count > 0)
            .sum()
    }

    /// Iterates over the descendants of `path` with their full paths, level by level. Visits no level below the
    /// deepest descendant.
    pub(super) fn descendants(&self, path: &str) -> impl Iterator<Item = (String, Node<'_>)> {
        let levels = self.subtree_levels(path).skip(1);
        let levels =
            levels.map_while(|mut level| Some(std::iter::once(level.next()?).chain(level)));
        levels.flatten()
    }

    /// Iterates over the node at `path` and its descendants, parents before children.
    pub(super) fn subtree(&self, path: &str) -> impl Iterator<Item = (String, Node<'_>)> {
        self.subtree_levels(path).flatten()
    }

    /// Iterates over the node at `path` and its descendants, children before parents.
    pub(super) fn subtree_upwards(&self, path: &str) -> impl Iterator<Item = (String, Node<'_>)> {
        self.subtree_levels(path).rev().flatten()
    }

    /// Returns one iterator per depth over the nodes of the subtree at `path`.
    fn subtree_levels(
        &self,
        path: &str,
    ) -> impl DoubleEndedIterator<Item = impl Iterator<Item = (String, Node<'_>)>> {
        let (top, key) = level_and_key(path).unwrap_or((self.levels.len(), ""));
        let maps = self.levels.iter().enumerate().skip(top);
        maps.map(move |(level, map)| {
            let own = (level == top).then(|| map.get(key.as_bytes())).flatten();
            let below = (level > top).then(|| map.iter_prefix(format!("{key}/")));
            let entries = own.into_iter().chain(below.into_iter().flatten());
            entries.map(|entry| (entry.key_string_from(0), Node::decode(&entry).0))
        })
    }

    /// Drops all nodes at depths less than `level`, and the pages at depth `level` that precede `path`. Only for a
    /// clone of the tree that is read once, in order.
    pub(super) fn release_before(&mut self, level: usize, path: &[u8]) {
        let above = self.levels.iter_mut().take(level);
        for map in above.filter(|map| map.len() > 0) {
            self.totals.track(map, std::mem::take);
        }
        if let Some(map) = self.levels.get_mut(level) {
            self.totals.track(map, |map| map.release_before(path));
        }
    }

    /// Iterates over the nodes at depth `level`, starting at `path`; `None` if the tree has no such level.
    pub(super) fn level(&self, level: usize, path: &[u8]) -> Option<Iter<'_>> {
        Some(self.levels.get(level)?.iter_from(path))
    }
}

#[cfg(test)]
mod tests {
    use zk_wire::StatPersisted;

    use super::*;

    #[test]
    fn tree_builder_computes_child_counts_for_small_and_large_parents() {
        let mut planting = TreeBuilder::default();
        let head = NodeHeader::new("", None, 1, StatPersisted::default());
        let counts = (0..70).chain([5_000]);
        assert!(planting.add("", &head, None));
        for count in counts.clone() {
            assert!(planting.add(&format!("/{count}"), &head, None));
            for child in 0..count {
                assert!(planting.add(&format!("/{count}/\u{10ffff}{child}"), &head, None));
            }
        }
        let tree = planting.finish().unwrap();
        let children = |path: &str| tree.node(path).unwrap().header.children;
        assert_eq!(children("/"), 71);
        for count in counts {
            assert_eq!(children(&format!("/{count}")), count);
        }
    }

    #[test]
    fn rewritten_data_moves_between_page_and_attachment_without_affecting_other_nodes() {
        let head = NodeHeader::new("", None, 1, StatPersisted::default());
        let (mut tree, mut expected) = (Tree::default(), vec![Vec::new(); 40]);
        for index in 0..expected.len() {
            assert!(tree.add(&format!("/{index}"), &head, Some(&[])));
        }
        let lens = [2000; 40]
            .into_iter()
            .chain([0, 1025, 1024, 3000, 1500, 7, 1025].repeat(30));
        for (step, len) in (0..u8::MAX).zip(lens) {
            let index = usize::from(step) * 7 % expected.len();
            let old = std::mem::replace(&mut expected[index], vec![step; len]);
            let (path, clone) = (format!("/{index}"), tree.clone());
            tree.write(&path, Some(&expected[index]), |_, len| {
                assert_eq!(len, old.len() as u64)
            });
            assert_eq!(clone.node(&path).unwrap().data().unwrap(), old);
            for (index, data) in expected.iter().enumerate() {
                assert_eq!(
                    tree.node(&format!("/{index}")).unwrap().data().unwrap(),
                    data
                );
            }
        }
    }

    #[test]
    fn depth_is_exact_beyond_the_range_of_a_byte() {
        for depth in [1, 64, 255, 256, 1000] {
            assert_eq!(count_slashes(&"/".repeat(depth)), depth);
            assert_eq!(count_slashes(&"/ab".repeat(depth)), depth);
        }
    }
}
