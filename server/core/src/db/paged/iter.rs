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
}

impl<'a> Iterator for Iter<'a> {
    type Item = Entry<'a>;

    fn next(&mut self) -> Option<Entry<'a>> {
        loop {
            if let Some(entry) = self.page.entry(self.at) {
                self.at += 1;
                return Some(entry);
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
