//! The shape of the tree: an ordered map for each depth, from whole paths to nodes.
//!
//! So one search finds a node however deep it is, the children of a node lie side by side, a walk from the root
//! down meets parents first, and a copy of the tree costs nothing.

use super::node::{Encoded, Head, Node};
use super::paged::{Begin, Entry, Filling, Iter, PagedMap};

/// More siblings than this are counted by a search for the last one.
const COUNTED_ONE_BY_ONE: u32 = 32;

/// The nodes.
#[derive(Debug, Clone, Default)]
pub(crate) struct Tree {
    levels: Vec<PagedMap>,
}

/// In which map a path is, and under which key; `None` for what no node can have.
fn place(path: &str) -> Option<(usize, &str)> {
    match path {
        "" | "/" => Some((0, "")),
        _ if !path.starts_with('/') => None,
        _ => Some((path.bytes().filter(|b| *b == b'/').count(), path)),
    }
}

/// Says how many children a node has; false when it is not there. `prefix` is what their paths begin with.
fn set_children(parents: &mut PagedMap, prefix: &[u8], children: u32) -> bool {
    let Some((_slash, parent)) = prefix.split_last() else {
        return children == 0;
    };
    let mut is_there = false;
    parents.update(parent, |entry| {
        is_there = true;
        let (mut node, old_len) = Node::decode(&entry);
        node.head.children = children;
        let new = node.head.encode(node.data.is_some());
        Some(Begin { old_len, new })
    });
    is_there
}

/// A tree from all of its nodes at once, in any order.
#[derive(Debug, Default)]
pub(super) struct Planting {
    levels: Vec<Filling>,
}

impl Planting {
    /// Number of nodes so far.
    pub(super) fn len(&self) -> u64 {
        self.levels.iter().map(Filling::len).sum()
    }

    /// Adds a node; false for a path that none can have.
    pub(super) fn add(&mut self, path: &str, head: &Head, data: Option<&[u8]>) -> bool {
        let Some((level, key)) = place(path) else {
            return false;
        };
        if self.levels.len() <= level {
            self.levels.resize_with(level + 1, Filling::default);
        }
        if let Some(filling) = self.levels.get_mut(level) {
            filling.push(key.as_bytes(), |to| Encoded::write(head, data, to));
        }
        true
    }

    /// The tree, in which each node knows how many children it has.
    ///
    /// # Errors
    /// A node that came twice, or whose parent did not come.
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
        Ok(tree)
    }
}

impl Tree {
    /// Number of nodes.
    pub(super) fn len(&self) -> u64 {
        self.levels.iter().map(PagedMap::len).sum()
    }

    /// A node; a path that no node can have (`a`, `/a/`, `//`) is simply absent.
    pub(super) fn node(&self, path: &str) -> Option<Node<'_>> {
        let (level, key) = place(path)?;
        let entry = self.levels.get(level)?.get(key.as_bytes())?;
        Some(Node::decode(&entry).0)
    }

    /// Adds a node; false when it is there already. Its parent has to be there and to count it.
    pub(super) fn add(&mut self, path: &str, head: &Head, data: Option<&[u8]>) -> bool {
        let Some((level, key)) = place(path) else {
            return false;
        };
        if self.levels.len() <= level {
            self.levels.resize_with(level + 1, PagedMap::default);
        }
        let Encoded { value, attached } = Encoded::new(head, data);
        self.levels
            .get_mut(level)
            .is_some_and(|map| map.insert(key.as_bytes(), &value, attached))
    }

    /// Changes what is kept of a node beside its data.
    pub(super) fn edit(&mut self, path: &str, edit: impl FnOnce(&mut Head)) {
        let Some((map, key)) = self.map_of(path) else {
            return;
        };
        map.update(key, |entry| {
            let (Node { mut head, data }, old_len) = Node::decode(&entry);
            edit(&mut head);
            let new = head.encode(data.is_some());
            Some(Begin { old_len, new })
        });
    }

    /// Gives a node that is there other data; `edit` changes the rest, and gets to see how long the data was.
    pub(super) fn write(
        &mut self,
        path: &str,
        data: Option<&[u8]>,
        edit: impl FnOnce(&mut Head, u64),
    ) {
        let Some((map, key)) = self.map_of(path) else {
            return;
        };
        let mut moved = None;
        map.update(key, |entry| {
            let (node, _) = Node::decode(&entry);
            let mut head = node.head;
            edit(&mut head, node.data_len());
            let new = Encoded::new(&head, data);
            if new.attached.is_some() || entry.attached.is_some() {
                moved = Some(new);
                return None;
            }
            let (old_len, new) = (entry.value.len(), new.value);
            Some(Begin { old_len, new })
        });
        if let Some(Encoded { value, attached }) = moved {
            map.remove(key);
            map.insert(key, &value, attached);
        }
    }

    /// Removes a node without children; false when it is not there. Its parent has to count one less.
    pub(super) fn remove(&mut self, path: &str) -> bool {
        self.map_of(path).is_some_and(|(map, key)| map.remove(key))
    }

    fn map_of<'a>(&mut self, path: &'a str) -> Option<(&mut PagedMap, &'a [u8])> {
        let (level, key) = place(path)?;
        Some((self.levels.get_mut(level)?, key.as_bytes()))
    }

    /// Tells each node how many children it has, when all were added without that.
    ///
    /// # Errors
    /// Children without a parent.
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
                if children == 0 || !entry.begins_with(&prefix) {
                    if !set_children(parents, &prefix, children) {
                        return Err(orphans(&prefix));
                    }
                    entry.key_into(&mut prefix);
                    let name_at = prefix.iter().rposition(|byte| *byte == b'/');
                    prefix.truncate(name_at.map_or(0, |at| at + 1));
                    children = 0;
                }
                children += 1;
                if children == COUNTED_ONE_BY_ONE {
                    // No path has this byte, so it is behind all siblings.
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
            .map(|(entry, at)| entry.text_from(at))
    }

    /// The lengths of those names.
    pub(super) fn child_name_lens(&self, path: &str) -> impl Iterator<Item = usize> {
        self.child_entries(path)
            .map(|(entry, at)| entry.key_len() - at)
    }

    /// The entries of the children, each with the offset of the name in its key.
    fn child_entries(&self, path: &str) -> impl Iterator<Item = (Entry<'_>, usize)> {
        let below = place(path).and_then(|(level, key)| {
            let prefix = format!("{key}/");
            let len = prefix.len();
            let entries = self.levels.get(level + 1)?.iter_prefix(prefix);
            Some(entries.map(move |entry| (entry, len)))
        });
        below.into_iter().flatten()
    }

    /// Number of nodes below a path.
    pub(super) fn count_below(&self, path: &str) -> u64 {
        let Some((level, key)) = place(path) else {
            return 0;
        };
        let first = format!("{key}/");
        // The first text that is behind all that begins so.
        let behind = format!("{key}0");
        let below = self.levels.iter().skip(level + 1);
        below
            .map(|map| map.rank(behind.as_bytes()) - map.rank(first.as_bytes()))
            .sum()
    }

    /// A node and everything below it, parents first.
    pub(super) fn subtree(&self, path: &str) -> impl Iterator<Item = (String, Node<'_>)> {
        self.subtree_levels(path).flatten()
    }

    /// The same, children first.
    pub(super) fn subtree_upwards(&self, path: &str) -> impl Iterator<Item = (String, Node<'_>)> {
        self.subtree_levels(path).rev().flatten()
    }

    /// The nodes of a subtree for each depth.
    fn subtree_levels(
        &self,
        path: &str,
    ) -> impl DoubleEndedIterator<Item = impl Iterator<Item = (String, Node<'_>)>> {
        let (top, key) = place(path).unwrap_or((self.levels.len(), ""));
        let maps = self.levels.iter().enumerate().skip(top);
        maps.map(move |(level, map)| {
            let own = (level == top).then(|| map.get(key.as_bytes())).flatten();
            let below = (level > top).then(|| map.iter_prefix(format!("{key}/")));
            let entries = own.into_iter().chain(below.into_iter().flatten());
            entries.map(|entry| (entry.text_from(0), Node::decode(&entry).0))
        })
    }

    /// Drops the pages before `path` of this depth, and all nearer to the root. For a copy that is read once.
    pub(super) fn release_before(&mut self, level: usize, path: &[u8]) {
        let above = self.levels.iter_mut().take(level);
        for map in above.filter(|map| map.len() > 0) {
            *map = PagedMap::default();
        }
        if let Some(map) = self.levels.get_mut(level) {
            map.release_before(path);
        }
    }

    /// The nodes of one depth from `path` on; `None` when there are none so deep.
    pub(super) fn level(&self, level: usize, path: &[u8]) -> Option<Iter<'_>> {
        Some(self.levels.get(level)?.iter_from(path))
    }
}

#[cfg(test)]
mod tests {
    use zk_wire::StatPersisted;

    use super::*;

    #[test]
    fn a_loaded_tree_counts_few_and_many_children() {
        let mut planting = Planting::default();
        let head = Head::new("", None, 1, StatPersisted::default());
        let counts = (0..70).chain([5_000]);
        assert!(planting.add("", &head, None));
        for count in counts.clone() {
            assert!(planting.add(&format!("/{count}"), &head, None));
            for child in 0..count {
                assert!(planting.add(&format!("/{count}/\u{10ffff}{child}"), &head, None));
            }
        }
        let tree = planting.finish().unwrap();
        let children = |path: &str| tree.node(path).unwrap().head.children;
        assert_eq!(children("/"), 71);
        for count in counts {
            assert_eq!(children(&format!("/{count}")), count);
        }
    }
}
