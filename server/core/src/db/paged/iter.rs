//! In-order iteration over a `PagedMap`.

use super::{Entry, InnerPage, Page, Subtree};

/// Iterates over the entries of a `PagedMap` in key order, from a start key.
#[derive(Clone)]
pub(crate) struct Iter<'a> {
    /// The inner pages from the root to the current leaf, each with the index of its next child to visit.
    stack: Vec<(&'a InnerPage, usize)>,
    page: &'a Page,
    at: usize,
}

impl<'a> Iter<'a> {
    pub(super) fn new(root: &'a Subtree, key: &[u8]) -> Self {
        let (mut above, mut tree) = (Vec::new(), root);
        loop {
            match tree {
                Subtree::Leaf(page) => {
                    let (Ok(at) | Err(at)) = page.search(key);
                    return Self {
                        stack: above,
                        page,
                        at,
                    };
                }
                Subtree::Inner(inner) => {
                    let at = inner.child_index(key);
                    above.push((inner, at + 1));
                    let part = inner.children.get(at).expect("one part more than bounds");
                    tree = &part.tree;
                }
            }
        }
    }

    /// Iterates over the remaining keys without their first `skip` bytes, each in two pieces.
    pub(crate) fn keys_from(mut self, skip: usize) -> impl Iterator<Item = [&'a [u8]; 2]> + Clone {
        std::iter::from_fn(move || self.advance().map(|(page, at)| page.key_from(at, skip)))
    }

    /// Returns the page and index of the next entry.
    #[inline]
    fn advance(&mut self) -> Option<(&'a Page, usize)> {
        loop {
            if self.at < self.page.len() {
                self.at += 1;
                return Some((self.page, self.at - 1));
            }
            let (inner, next) = self.stack.last_mut()?;
            let Some(part) = inner.children.get(*next) else {
                self.stack.pop();
                continue;
            };
            *next += 1;
            let mut tree = &*part.tree;
            while let Subtree::Inner(inner) = tree {
                self.stack.push((inner, 1));
                tree = &inner.children.first().expect("a part at least").tree;
            }
            if let Subtree::Leaf(page) = tree {
                (self.page, self.at) = (page, 0);
            }
        }
    }
}

impl<'a> Iterator for Iter<'a> {
    type Item = Entry<'a>;

    fn next(&mut self) -> Option<Entry<'a>> {
        let (page, at) = self.advance()?;
        page.entry(at)
    }
}
