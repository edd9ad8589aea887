//! Defragments the heap by moving leaves to new allocations.
//!
//! The allocator fills the gaps of one of its slabs before it uses the next. Once all blocks have moved, the other slabs
//! are empty, and can serve any size class.

use std::sync::Arc;

use super::{PagedMap, Subtree, modify};

impl PagedMap {
    /// Moves the leaf with the entry number `rank`, unless a clone shares it. Returns the leaf's memory and the number of
    /// its entries from `rank` on, or `None` past the end.
    pub(crate) fn relocate_leaf(&mut self, rank: u64) -> Option<(usize, u64)> {
        let (mut tree, mut within, mut path, mut is_shared) = (&self.root, rank, Vec::new(), false);
        let left = loop {
            is_shared |= Arc::strong_count(tree) > 1;
            match &**tree {
                Subtree::Leaf(page) => {
                    break (page.len() as u64)
                        .checked_sub(within)
                        .filter(|left| *left > 0)?;
                }
                Subtree::Inner(inner) => {
                    let mut at = 0;
                    while let Some(rest) = within.checked_sub(inner.children.get(at)?.len) {
                        (within, at) = (rest, at + 1);
                    }
                    path.push(at);
                    tree = &inner.children.get(at)?.tree;
                }
            }
        };
        let memory = tree.page_bytes();
        if !is_shared {
            relocate(&mut self.root, &path, &mut self.bytes);
        }
        Some((memory, left))
    }
}

/// Moves the leaf to which the child indexes in `path` lead.
fn relocate(tree: &mut Arc<Subtree>, path: &[usize], bytes: &mut usize) {
    modify(tree, bytes, |tree, bytes| match tree {
        Subtree::Leaf(page) => page.relocate(),
        Subtree::Inner(inner) => {
            if let Some((at, below)) = path.split_first()
                && let Some(part) = inner.children.get_mut(*at)
            {
                relocate(&mut part.tree, below, bytes);
            }
        }
    });
}
