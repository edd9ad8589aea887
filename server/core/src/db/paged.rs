//! A copy-on-write B+ tree with prefix-compressed keys. Cloning is O(1); a write copies the pages on its path, once. So a
//! clone is a snapshot, which another thread may read for as long as it likes.
//!
//! Pages split by size, but an inner page only once it has [`SPLIT_MIN`] children. The height is therefore logarithmic
//! in the number of insertions, however long the keys are and in whichever order they come.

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

/// Pages below one inner page at most: all pointers to them are copied with it.
const FAN_OUT: usize = 128;

/// An inner page with fewer children is not split, however long its separator keys are.
const SPLIT_MIN: usize = 8;

/// The map.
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
    /// Where each part but the first begins.
    bounds: Page,
    parts: Vec<Part>,
}

#[derive(Clone)]
struct Part {
    tree: Arc<Tree>,
    /// Number of entries in it.
    len: u64,
}

/// What comes in place of the first bytes of a value.
pub(crate) struct Begin {
    /// How many bytes go.
    pub(crate) old_len: usize,
    /// What comes.
    pub(crate) new: Vec<u8>,
}

/// What did not fit any more, and from which key on.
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
    /// Number of entries.
    pub(crate) fn len(&self) -> u64 {
        self.len
    }

    /// The entry with this key.
    pub(crate) fn get(&self, key: &[u8]) -> Option<Entry<'_>> {
        let mut tree = &*self.root;
        loop {
            match tree {
                Tree::Leaf(page) => return page.entry(page.search(key).ok()?),
                Tree::Inner(inner) => tree = &inner.parts.get(inner.place(key))?.tree,
            }
        }
    }

    /// Adds an entry; false when the key is there already.
    pub(crate) fn insert(&mut self, key: &[u8], value: &[u8], attached: Option<Bytes>) -> bool {
        let Some(rest) = self.change(|tree| tree.insert(key, value, attached)) else {
            return false;
        };
        self.len += 1;
        self.grow(rest);
        true
    }

    /// Changes the begin of a value: `edit` sees the entry, if it is there, and says how many bytes go and what
    /// comes in their place.
    pub(crate) fn update(&mut self, key: &[u8], edit: impl FnOnce(Entry<'_>) -> Option<Begin>) {
        let mut edit = Some(edit);
        let mut once = |entry: Entry<'_>| edit.take().and_then(|edit| edit(entry));
        let rest = self.change(|tree| tree.update(key, &mut once));
        self.grow(rest);
    }

    /// Removes an entry; false when it is not there.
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

    /// Drops the pages that lie before the page of this key.
    pub(crate) fn release_before(&mut self, key: &[u8]) {
        self.len -= release_before(&mut self.root, key);
    }

    /// Changes the root, after copying it if a copy of the map has it, too.
    fn change<T>(&mut self, change: impl FnOnce(&mut Tree) -> T) -> T {
        change(Arc::make_mut(&mut self.root))
    }

    /// Puts a root above what was split.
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

    /// Number of keys before this one, whether it is there or not.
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

    /// All entries, in the order of their keys.
    pub(crate) fn iter(&self) -> Iter<'_> {
        self.iter_from(&[])
    }

    /// The entries from this key on.
    pub(crate) fn iter_from(&self, key: &[u8]) -> Iter<'_> {
        Iter::new(&self.root, key)
    }

    /// The entries whose keys begin so.
    pub(crate) fn iter_prefix(&self, prefix: impl AsRef<[u8]>) -> impl Iterator<Item = Entry<'_>> {
        self.iter_from(prefix.as_ref())
            .take_while(move |entry| entry.begins_with(prefix.as_ref()))
    }
}

impl Tree {
    /// `None`: the key is there already.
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

/// Returns the number of entries that were dropped.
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

/// Splits a page that has too much.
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

    /// In which part a key is, if it is there.
    fn place(&self, key: &[u8]) -> usize {
        match self.bounds.search(key) {
            Ok(at) => at + 1,
            Err(at) => at,
        }
    }

    /// Takes in what was split off part `at`, and splits itself if that is too much.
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

    /// After something was removed from part `at`: drops it if it is empty, and joins it with a neighbour if
    /// both have little.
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
