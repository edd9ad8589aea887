//! An in-memory, copy-on-write B+ tree with prefix-compressed keys: an ordered map from bytes to bytes.
//!
//! Pages are reference-counted. Cloning the map is O(1), and a write copies only those pages on its path from the root
//! that are still shared with a clone. A clone is therefore a snapshot, which another thread can read for as long as it
//! needs. Each page stores the common prefix of its keys once (`paged/page.rs`). Inner pages record the number of
//! entries under each child, so `rank` is logarithmic, too.
//!
//! # Invariants
//!
//! - All entries are in leaves, all leaves have the same depth, and keys are unique and in byte order.
//! - An inner page has between 1 and [`FAN_OUT`] children, and one separator key fewer than children.
//! - Child `i` holds the keys `k` with `separators[i - 1] <= k < separators[i]`. A separator need not be a key of the
//!   map.
//! - `Child::len` and `PagedMap::len` equal the number of entries below them.
//! - `PagedMap::bytes` equals the memory of all pages of the map, shared or not.
//! - A shared page is never modified: every write goes through `Arc::make_mut` or builds a new page.
//!
//! # Differences from a textbook B+ tree
//!
//! - Pages split by size in bytes, but an inner page only once it has [`SPLIT_MIN`] children. The height is therefore
//!   logarithmic in the number of insertions, however long the keys are and in whichever order they come.
//! - There is no minimum occupancy. A removal drops an empty child and merges sparse neighboring leaves, but never
//!   merges inner pages.
//! - Leaves have no sibling links, which would defeat copy-on-write. An iterator keeps a stack of inner pages instead.

mod bulk_load;
mod iter;
mod page;
mod relocate;

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;

use super::heap::block_len;
pub(crate) use bulk_load::BulkLoader;
pub(crate) use iter::Iter;
use page::Page;
pub(crate) use page::{Entry, EntryMut};

/// Maximum number of children of an inner page. Copying an inner page clones the pointer to each child.
const FAN_OUT: usize = 128;

/// An inner page with fewer children is not split, however long its separator keys are.
const SPLIT_MIN: usize = 8;

/// An ordered map from byte strings to byte strings, stored as a copy-on-write B+ tree.
#[derive(Clone)]
pub(crate) struct PagedMap {
    root: Arc<Subtree>,
    len: u64,
    bytes: usize,
}

impl Default for PagedMap {
    fn default() -> Self {
        Self::with_root(Arc::default(), 0)
    }
}

#[derive(Clone)]
enum Subtree {
    Leaf(Page),
    Inner(InnerPage),
}

impl Default for Subtree {
    fn default() -> Self {
        Self::Leaf(Page::default())
    }
}

#[derive(Clone)]
struct InnerPage {
    /// The separator keys: entry `i` is the inclusive lower bound of child `i + 1`.
    separators: Page,
    children: Vec<Child>,
}

#[derive(Clone)]
struct Child {
    tree: Arc<Subtree>,
    /// Number of entries in this child's subtree.
    len: u64,
}

/// The right half of a page that was split, and its separator key.
struct Split {
    separator: Vec<u8>,
    right: Child,
}

impl fmt::Debug for PagedMap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} entries", self.len)
    }
}

impl PagedMap {
    fn with_root(root: Arc<Subtree>, len: u64) -> Self {
        let bytes = root.total_bytes();
        Self { root, len, bytes }
    }

    /// The memory of the pages and attachments, in bytes.
    pub(crate) fn memory(&self) -> usize {
        self.bytes
    }

    pub(crate) fn len(&self) -> u64 {
        self.len
    }

    pub(crate) fn get(&self, key: &[u8]) -> Option<Entry<'_>> {
        let mut tree = &*self.root;
        loop {
            match tree {
                Subtree::Leaf(page) => return page.entry(page.search(key).ok()?),
                Subtree::Inner(inner) => tree = &inner.children.get(inner.child_index(key))?.tree,
            }
        }
    }

    /// Inserts an entry. Returns false and keeps the old value if the key already exists.
    pub(crate) fn insert(&mut self, key: &[u8], value: &[u8], attached: Option<Bytes>) -> bool {
        let Some(rest) = self.modify_root(|tree, bytes| tree.insert(key, value, attached, bytes))
        else {
            return false;
        };
        self.len += 1;
        self.grow_root(rest);
        true
    }

    /// Edits the entry of `key` in place. `edit` is not called if the key is absent.
    pub(crate) fn update(&mut self, key: &[u8], edit: impl FnOnce(&mut EntryMut<'_>)) {
        let rest = self.modify_root(|tree, bytes| tree.update(key, edit, bytes));
        self.grow_root(rest);
    }

    /// Removes an entry. Returns false if the key is absent.
    pub(crate) fn remove(&mut self, key: &[u8]) -> bool {
        self.remove_in_leaf(key, 1) == 1
    }

    /// Removes the first `count` entries whose key is at least `from`, a leaf at a time.
    pub(crate) fn remove_run(&mut self, from: &[u8], mut count: usize) {
        count -= self.remove_in_leaf(from, count);
        while count > 0
            && let Some(next) = self.iter_from(from).next().map(|entry| entry.key())
        {
            count -= self.remove_in_leaf(&next, count);
        }
    }

    /// Removes up to `count_max` consecutive entries of one leaf, starting at `key`. Returns their number, which is 0
    /// if the key is absent.
    fn remove_in_leaf(&mut self, key: &[u8], count_max: usize) -> usize {
        let count = self.modify_root(|tree, bytes| tree.remove(key, count_max, bytes));
        self.len -= count as u64;
        while let Subtree::Inner(inner) = &*self.root
            && let [only] = inner.children.as_slice()
        {
            self.bytes -= self.root.page_bytes();
            self.root = only.tree.clone();
        }
        count
    }

    /// Drops all leaves before the leaf that `key` belongs in, together with their entries.
    pub(crate) fn release_before(&mut self, key: &[u8]) {
        self.len -= release_before(&mut self.root, key, &mut self.bytes);
    }

    fn modify_root<T>(&mut self, change: impl FnOnce(&mut Subtree, &mut usize) -> T) -> T {
        modify(&mut self.root, &mut self.bytes, change)
    }

    /// Adds a new root above the two halves if the old root was split.
    fn grow_root(&mut self, rest: Option<Split>) {
        let Some(rest) = rest else {
            return;
        };
        let first = Child {
            tree: std::mem::take(&mut self.root),
            len: self.len - rest.right.len,
        };
        self.bytes += rest.right.tree.page_bytes();
        let mut bounds = Page::default();
        bounds.insert(0, &rest.separator, &[], None);
        self.root = Arc::new(Subtree::Inner(InnerPage {
            separators: bounds,
            children: vec![first, rest.right],
        }));
        self.bytes += self.root.page_bytes();
    }

    /// Returns the number of keys less than `key`, which need not be in the map.
    pub(crate) fn rank(&self, key: &[u8]) -> u64 {
        let (mut tree, mut before) = (&*self.root, 0);
        loop {
            match tree {
                Subtree::Leaf(page) => {
                    let (Ok(at) | Err(at)) = page.search(key);
                    return before + at as u64;
                }
                Subtree::Inner(inner) => {
                    let at = inner.child_index(key);
                    before += inner.children.iter().take(at).map(|p| p.len).sum::<u64>();
                    let Some(part) = inner.children.get(at) else {
                        return before;
                    };
                    tree = &part.tree;
                }
            }
        }
    }

    /// Iterates over all entries in key order.
    pub(crate) fn iter(&self) -> Iter<'_> {
        self.iter_from(&[])
    }

    /// Iterates in key order over the entries whose key is at least `key`.
    pub(crate) fn iter_from(&self, key: &[u8]) -> Iter<'_> {
        Iter::new(&self.root, key)
    }

    /// Iterates in key order over the entries whose key starts with `prefix`.
    pub(crate) fn iter_prefix(&self, prefix: impl AsRef<[u8]>) -> impl Iterator<Item = Entry<'_>> {
        self.iter_from(prefix.as_ref())
            .take_while(move |entry| entry.starts_with(prefix.as_ref()))
    }
}

/// Runs `change` on the top page of `tree`, after copying that page if it is shared with a clone. Updates the account
/// `bytes` for this page; `change` does so for the pages that it adds or drops.
fn modify<T>(
    tree: &mut Arc<Subtree>,
    bytes: &mut usize,
    change: impl FnOnce(&mut Subtree, &mut usize) -> T,
) -> T {
    *bytes -= tree.page_bytes();
    let result = change(Arc::make_mut(tree), bytes);
    *bytes += tree.page_bytes();
    result
}

impl Subtree {
    /// The memory of the top page, with its `Arc`.
    fn page_bytes(&self) -> usize {
        let buffers = match self {
            Self::Leaf(page) => page.memory(),
            Self::Inner(inner) => {
                inner.separators.memory() + inner.children.capacity() * size_of::<Child>()
            }
        };
        block_len(size_of::<Self>() + 2 * size_of::<usize>()) + buffers
    }

    /// Sums the memory of all pages.
    fn total_bytes(&self) -> usize {
        let below = match self {
            Self::Leaf(_) => 0,
            Self::Inner(inner) => inner
                .children
                .iter()
                .map(|part| part.tree.total_bytes())
                .sum(),
        };
        self.page_bytes() + below
    }

    /// Returns `None` if the key already exists, and `Some(Some(_))` if the insertion split this page.
    #[expect(
        clippy::option_option,
        reason = "whether it was added, and what was split off by it"
    )]
    fn insert(
        &mut self,
        key: &[u8],
        value: &[u8],
        attached: Option<Bytes>,
        bytes: &mut usize,
    ) -> Option<Option<Split>> {
        match self {
            Self::Leaf(page) => {
                let at = page.search(key).err()?;
                page.insert(at, key, value, attached);
                Some(split_leaf(page, true))
            }
            Self::Inner(inner) => {
                let at = inner.child_index(key);
                let part = inner.children.get_mut(at)?;
                let rest = modify(&mut part.tree, bytes, |tree, bytes| {
                    tree.insert(key, value, attached, bytes)
                })?;
                part.len += 1;
                Some(inner.insert_split(at, rest, bytes))
            }
        }
    }

    fn update(
        &mut self,
        key: &[u8],
        edit: impl FnOnce(&mut EntryMut<'_>),
        bytes: &mut usize,
    ) -> Option<Split> {
        match self {
            Self::Leaf(page) => {
                edit(&mut page.find_mut(key)?);
                split_leaf(page, false)
            }
            Self::Inner(inner) => {
                let at = inner.child_index(key);
                let part = inner.children.get_mut(at)?;
                let rest = modify(&mut part.tree, bytes, |tree, bytes| {
                    tree.update(key, edit, bytes)
                });
                inner.insert_split(at, rest, bytes)
            }
        }
    }

    fn remove(&mut self, key: &[u8], count_max: usize, bytes: &mut usize) -> usize {
        match self {
            Self::Leaf(page) => page.search(key).map_or(0, |at| {
                let count = count_max.min(page.len() - at);
                page.remove(at, count);
                count
            }),
            Self::Inner(inner) => {
                let at = inner.child_index(key);
                let Some(part) = inner.children.get_mut(at) else {
                    return 0;
                };
                let count = modify(&mut part.tree, bytes, |tree, bytes| {
                    tree.remove(key, count_max, bytes)
                });
                if count > 0 {
                    part.len -= count as u64;
                    inner.compact_child(at, bytes);
                }
                count
            }
        }
    }
}

/// Drops the leaves of `tree` before the leaf that `key` belongs in. Returns the number of entries dropped.
fn release_before(tree: &mut Arc<Subtree>, key: &[u8], bytes: &mut usize) -> u64 {
    if matches!(**tree, Subtree::Leaf(_)) {
        return 0;
    }
    modify(tree, bytes, |tree, bytes| {
        let Subtree::Inner(inner) = tree else {
            return 0;
        };
        let at = inner.child_index(key);
        let mut dropped = 0;
        for part in inner.children.drain(..at) {
            dropped += part.len;
            *bytes -= part.tree.total_bytes();
        }
        if at > 0 {
            inner.separators = inner.separators.copy_range(at..inner.separators.len());
        }
        let Some(first) = inner.children.first_mut() else {
            return dropped;
        };
        let below = release_before(&mut first.tree, key, bytes);
        first.len -= below;
        dropped + below
    })
}

/// Splits a leaf if it is overfull. `added` is true after an insertion and false after an update.
fn split_leaf(page: &mut Page, added: bool) -> Option<Split> {
    if !page.is_overfull(added) {
        return None;
    }
    let middle = page.split_index();
    let bound = page::shortest_separator(page.entry(middle - 1)?, page.entry(middle)?);
    let later = page.copy_range(middle..page.len());
    *page = page.copy_range(0..middle);
    let part = Child {
        len: later.len() as u64,
        tree: Arc::new(Subtree::Leaf(later)),
    };
    Some(Split {
        separator: bound,
        right: part,
    })
}

impl InnerPage {
    /// Whether the separator keys take too many bytes, and there are enough of them for a split.
    fn is_overfull(&self) -> bool {
        self.children.len() >= SPLIT_MIN && self.separators.is_overfull(true)
    }

    /// Returns the index of the child whose key range contains `key`.
    fn child_index(&self, key: &[u8]) -> usize {
        match self.separators.search(key) {
            Ok(at) => at + 1,
            Err(at) => at,
        }
    }

    /// Inserts the page that was split off child `at`, if any. Splits this inner page in turn if it overflows.
    fn insert_split(&mut self, at: usize, rest: Option<Split>, bytes: &mut usize) -> Option<Split> {
        let Split {
            separator: bound,
            right: part,
        } = rest?;
        *bytes += part.tree.page_bytes();
        if let Some(before) = self.children.get_mut(at) {
            before.len -= part.len;
        }
        self.separators.insert(at, &bound, &[], None);
        self.children.insert(at + 1, part);
        if self.children.len() <= FAN_OUT && !self.is_overfull() {
            return None;
        }
        let middle = self
            .separators
            .run_end()
            .unwrap_or(self.separators.len() / 2);
        let mut bound = Vec::new();
        self.separators.entry(middle)?.key_into(&mut bound);
        let later = Self {
            separators: self
                .separators
                .copy_range(middle + 1..self.separators.len()),
            children: self.children.split_off(middle + 1),
        };
        self.separators = self.separators.copy_range(0..middle);
        let part = Child {
            len: later.children.iter().map(|part| part.len).sum(),
            tree: Arc::new(Subtree::Inner(later)),
        };
        Some(Split {
            separator: bound,
            right: part,
        })
    }

    /// Cleans up after a removal from child `at`: drops the child if it is empty, or merges it with a neighbor if it is
    /// a sparse leaf and both fit into one page.
    fn compact_child(&mut self, at: usize, bytes: &mut usize) {
        let Some(part) = self.children.get(at) else {
            return;
        };
        if part.len == 0 && self.children.len() > 1 {
            *bytes -= self.children.remove(at).tree.total_bytes();
            self.separators.remove(at.saturating_sub(1), 1);
            return;
        }
        if !matches!(&*part.tree, Subtree::Leaf(page) if page.is_sparse()) {
            return;
        }
        let first = if at + 1 < self.children.len() {
            at
        } else {
            at.saturating_sub(1)
        };
        let Some([a, b]) = self.children.get(first..first + 2) else {
            return;
        };
        let (Subtree::Leaf(before), Subtree::Leaf(after)) = (&*a.tree, &*b.tree) else {
            return;
        };
        if !before.has_room_for(after) {
            return;
        }
        let both = Child {
            tree: Arc::new(Subtree::Leaf(before.join(after))),
            len: a.len + b.len,
        };
        *bytes = *bytes + both.tree.page_bytes() - a.tree.page_bytes() - b.tree.page_bytes();
        self.children.splice(first..first + 2, [both]);
        self.separators.remove(first, 1);
    }
}

#[cfg(test)]
mod tests;
