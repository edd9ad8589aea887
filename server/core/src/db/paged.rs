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
//! - A shared page is never modified: every write goes through `Arc::make_mut` or builds a new page.
//!
//! # Differences from a textbook B+ tree
//!
//! - Pages split by size in bytes, but an inner page only once it has [`SPLIT_MIN`] children. The height is therefore
//!   logarithmic in the number of insertions, however long the keys are and in whichever order they come.
//! - There is no minimum occupancy. A removal drops an empty child and merges sparse neighboring leaves, but never
//!   merges inner pages.
//! - Leaves have no sibling links, which would defeat copy-on-write. An iterator keeps a stack of inner pages instead.

mod fill;
mod iter;
mod page;

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;

pub(crate) use fill::Filling;
pub(crate) use iter::Iter;
pub(crate) use page::Entry;
use page::Page;

/// Maximum number of children of an inner page. Copying an inner page clones the pointer to each child.
const FAN_OUT: usize = 128;

/// An inner page with fewer children is not split, however long its separator keys are.
const SPLIT_MIN: usize = 8;

/// An ordered map from byte strings to byte strings, stored as a copy-on-write B+ tree.
#[derive(Clone, Default)]
pub(crate) struct PagedMap {
    root: Arc<Tree>,
    len: u64,
}

#[derive(Clone)]
enum Tree {
    Leaf(Page),
    Inner(Inner),
}

impl Default for Tree {
    fn default() -> Self {
        Self::Leaf(Page::default())
    }
}

#[derive(Clone)]
struct Inner {
    /// The separator keys: entry `i` is the inclusive lower bound of child `i + 1`.
    bounds: Page,
    parts: Vec<Part>,
}

#[derive(Clone)]
struct Part {
    tree: Arc<Tree>,
    /// Number of entries in this child's subtree.
    len: u64,
}

/// An edit that replaces the first bytes of an entry's value.
pub(crate) struct Begin {
    /// Number of leading bytes of the value to replace.
    pub(crate) old_len: usize,
    /// The replacement bytes.
    pub(crate) new: Vec<u8>,
}

/// The right half of a page that was split, and its separator key.
struct Rest {
    bound: Vec<u8>,
    part: Part,
}

impl fmt::Debug for PagedMap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} entries", self.len)
    }
}

impl PagedMap {
    pub(crate) fn len(&self) -> u64 {
        self.len
    }

    pub(crate) fn get(&self, key: &[u8]) -> Option<Entry<'_>> {
        let mut tree = &*self.root;
        loop {
            match tree {
                Tree::Leaf(page) => return page.entry(page.search(key).ok()?),
                Tree::Inner(inner) => tree = &inner.parts.get(inner.place(key))?.tree,
            }
        }
    }

    /// Inserts an entry. Returns false and keeps the old value if the key already exists.
    pub(crate) fn insert(&mut self, key: &[u8], value: &[u8], attached: Option<Bytes>) -> bool {
        let Some(rest) = self.change(|tree| tree.insert(key, value, attached)) else {
            return false;
        };
        self.len += 1;
        self.grow(rest);
        true
    }

    /// Replaces the first bytes of the value of `key` with the patch that `edit` returns, if any. `edit` is not called
    /// if the key is absent.
    pub(crate) fn update(&mut self, key: &[u8], edit: impl FnOnce(Entry<'_>) -> Option<Begin>) {
        let mut edit = Some(edit);
        let mut once = |entry: Entry<'_>| edit.take().and_then(|edit| edit(entry));
        let rest = self.change(|tree| tree.update(key, &mut once));
        self.grow(rest);
    }

    /// Removes an entry. Returns false if the key is absent.
    pub(crate) fn remove(&mut self, key: &[u8]) -> bool {
        if !self.change(|tree| tree.remove(key)) {
            return false;
        }
        self.len -= 1;
        while let Tree::Inner(inner) = &*self.root
            && let [only] = inner.parts.as_slice()
        {
            self.root = only.tree.clone();
        }
        true
    }

    /// Drops all leaves before the leaf that `key` belongs in, together with their entries.
    pub(crate) fn release_before(&mut self, key: &[u8]) {
        self.len -= release_before(&mut self.root, key);
    }

    /// Runs `change` on the root page, after copying that page if it is shared with a clone.
    fn change<T>(&mut self, change: impl FnOnce(&mut Tree) -> T) -> T {
        change(Arc::make_mut(&mut self.root))
    }

    /// Adds a new root above the two halves if the old root was split.
    fn grow(&mut self, rest: Option<Rest>) {
        let Some(rest) = rest else {
            return;
        };
        let first = Part {
            tree: std::mem::take(&mut self.root),
            len: self.len - rest.part.len,
        };
        let mut bounds = Page::default();
        bounds.insert(0, &rest.bound, &[], None);
        self.root = Arc::new(Tree::Inner(Inner {
            bounds,
            parts: vec![first, rest.part],
        }));
    }

    /// Returns the number of keys less than `key`, which need not be in the map.
    pub(crate) fn rank(&self, key: &[u8]) -> u64 {
        let (mut tree, mut before) = (&*self.root, 0);
        loop {
            match tree {
                Tree::Leaf(page) => {
                    let (Ok(at) | Err(at)) = page.search(key);
                    return before + at as u64;
                }
                Tree::Inner(inner) => {
                    let at = inner.place(key);
                    before += inner.parts.iter().take(at).map(|p| p.len).sum::<u64>();
                    let Some(part) = inner.parts.get(at) else {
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
            .take_while(move |entry| entry.begins_with(prefix.as_ref()))
    }
}

impl Tree {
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
    ) -> Option<Option<Rest>> {
        match self {
            Self::Leaf(page) => {
                let at = page.search(key).err()?;
                page.insert(at, key, value, attached);
                Some(split(page, true))
            }
            Self::Inner(inner) => {
                let at = inner.place(key);
                let part = inner.parts.get_mut(at)?;
                let rest = Arc::make_mut(&mut part.tree).insert(key, value, attached)?;
                part.len += 1;
                Some(inner.take_in(at, rest))
            }
        }
    }

    fn update(
        &mut self,
        key: &[u8],
        edit: &mut dyn FnMut(Entry<'_>) -> Option<Begin>,
    ) -> Option<Rest> {
        match self {
            Self::Leaf(page) => {
                let at = page.search(key).ok()?;
                let Begin { old_len, new } = edit(page.entry(at)?)?;
                page.replace(at, old_len, &new);
                split(page, false)
            }
            Self::Inner(inner) => {
                let at = inner.place(key);
                let part = inner.parts.get_mut(at)?;
                let rest = Arc::make_mut(&mut part.tree).update(key, edit);
                inner.take_in(at, rest)
            }
        }
    }

    fn remove(&mut self, key: &[u8]) -> bool {
        match self {
            Self::Leaf(page) => page.search(key).map(|at| page.remove(at)).is_ok(),
            Self::Inner(inner) => {
                let at = inner.place(key);
                let Some(part) = inner.parts.get_mut(at) else {
                    return false;
                };
                if !Arc::make_mut(&mut part.tree).remove(key) {
                    return false;
                }
                part.len -= 1;
                inner.tidy(at);
                true
            }
        }
    }
}

/// Drops the leaves of `tree` before the leaf that `key` belongs in. Returns the number of entries dropped.
fn release_before(tree: &mut Arc<Tree>, key: &[u8]) -> u64 {
    if matches!(**tree, Tree::Leaf(_)) {
        return 0;
    }
    let Tree::Inner(inner) = Arc::make_mut(tree) else {
        return 0;
    };
    let at = inner.place(key);
    let dropped: u64 = inner.parts.drain(..at).map(|part| part.len).sum();
    if at > 0 {
        inner.bounds = inner.bounds.part(at..inner.bounds.len());
    }
    let Some(first) = inner.parts.first_mut() else {
        return dropped;
    };
    let below = release_before(&mut first.tree, key);
    first.len -= below;
    dropped + below
}

/// Splits a leaf if it is overfull. `added` is true after an insertion and false after an update.
fn split(page: &mut Page, added: bool) -> Option<Rest> {
    if !page.is_overfull(added) {
        return None;
    }
    let middle = page.middle();
    let bound = page::bound(page.entry(middle - 1)?, page.entry(middle)?);
    let later = page.part(middle..page.len());
    *page = page.part(0..middle);
    let part = Part {
        len: later.len() as u64,
        tree: Arc::new(Tree::Leaf(later)),
    };
    Some(Rest { bound, part })
}

impl Inner {
    /// Whether the separator keys take too many bytes, and there are enough of them for a split.
    fn is_overfull(&self) -> bool {
        self.parts.len() >= SPLIT_MIN && self.bounds.is_overfull(true)
    }

    /// Returns the index of the child whose key range contains `key`.
    fn place(&self, key: &[u8]) -> usize {
        match self.bounds.search(key) {
            Ok(at) => at + 1,
            Err(at) => at,
        }
    }

    /// Inserts the page that was split off child `at`, if any. Splits this inner page in turn if it overflows.
    fn take_in(&mut self, at: usize, rest: Option<Rest>) -> Option<Rest> {
        let Rest { bound, part } = rest?;
        if let Some(before) = self.parts.get_mut(at) {
            before.len -= part.len;
        }
        self.bounds.insert(at, &bound, &[], None);
        self.parts.insert(at + 1, part);
        if self.parts.len() <= FAN_OUT && !self.is_overfull() {
            return None;
        }
        let middle = self.bounds.run_end().unwrap_or(self.bounds.len() / 2);
        let mut bound = Vec::new();
        self.bounds.entry(middle)?.key_into(&mut bound);
        let later = Self {
            bounds: self.bounds.part(middle + 1..self.bounds.len()),
            parts: self.parts.split_off(middle + 1),
        };
        self.bounds = self.bounds.part(0..middle);
        let part = Part {
            len: later.parts.iter().map(|part| part.len).sum(),
            tree: Arc::new(Tree::Inner(later)),
        };
        Some(Rest { bound, part })
    }

    /// Cleans up after a removal from child `at`: drops the child if it is empty, or merges it with a neighbor if it is
    /// a sparse leaf and both fit into one page.
    fn tidy(&mut self, at: usize) {
        let Some(part) = self.parts.get(at) else {
            return;
        };
        if part.len == 0 && self.parts.len() > 1 {
            self.parts.remove(at);
            self.bounds.remove(at.saturating_sub(1));
            return;
        }
        if !matches!(&*part.tree, Tree::Leaf(page) if page.is_sparse()) {
            return;
        }
        let first = if at + 1 < self.parts.len() {
            at
        } else {
            at.saturating_sub(1)
        };
        let Some([a, b]) = self.parts.get(first..first + 2) else {
            return;
        };
        let (Tree::Leaf(before), Tree::Leaf(after)) = (&*a.tree, &*b.tree) else {
            return;
        };
        if !before.has_room_for(after) {
            return;
        }
        let both = Part {
            tree: Arc::new(Tree::Leaf(before.join(after))),
            len: a.len + b.len,
        };
        self.parts.splice(first..first + 2, [both]);
        self.bounds.remove(first);
    }
}

#[cfg(test)]
mod tests;
