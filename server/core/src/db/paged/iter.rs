//! In-order iteration over a `PagedMap`.

use super::{Entry, Inner, Page, Tree};

/// Iterates over the entries of a `PagedMap` in key order, from a start key.
#[derive(Clone)]
pub(crate) struct Iter<'a> {
    /// The inner pages from the root to the current leaf, each with the index of its next child to visit.
    above: Vec<(&'a Inner, usize)>,
    page: &'a Page,
    at: usize,
}

impl<'a> Iter<'a> {
    pub(super) fn new(root: &'a Tree, key: &[u8]) -> Self {
        let (mut above, mut tree) = (Vec::new(), root);
        loop {
            match tree {
                Tree::Leaf(page) => {
                    let (Ok(at) | Err(at)) = page.search(key);
                    return Self { above, page, at };
                }
                Tree::Inner(inner) => {
                    let at = inner.place(key);
                    above.push((inner, at + 1));
                    let part = inner.parts.get(at).expect("one part more than bounds");
                    tree = &part.tree;
                }
            }
        }
    }
}

impl<'a> Iterator for Iter<'a> {
    type Item = Entry<'a>;

    fn next(&mut self) -> Option<Entry<'a>> {
        loop {
            if let Some(entry) = self.page.entry(self.at) {
                self.at += 1;
                return Some(entry);
            }
            let (inner, next) = self.above.last_mut()?;
            let Some(part) = inner.parts.get(*next) else {
                self.above.pop();
                continue;
            };
            *next += 1;
            let mut tree = &*part.tree;
            while let Tree::Inner(inner) = tree {
                self.above.push((inner, 1));
                tree = &inner.parts.first().expect("a part at least").tree;
            }
            if let Tree::Leaf(page) = tree {
                (self.page, self.at) = (page, 0);
            }
        }
    }
}
