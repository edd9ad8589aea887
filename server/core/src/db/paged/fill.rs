//! Bulk loading of a `PagedMap` from entries in any order.
//!
//! Entries that arrive sorted are packed into leaves without any search. Unsorted entries go through a merge sort: they
//! are sorted in chunks, and the resulting runs are merged at the end. The inner pages are then built bottom-up.

use std::cmp::Ordering;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::page::{self, Entry, Page};
use super::{FAN_OUT, Inner, PagedMap, Part, Tree};

/// Bytes of sorted entries that are buffered before they are packed into pages; small enough to stay in the CPU cache.
const IN_ORDER_MAX: usize = 128 << 10;

/// Bytes of unsorted entries that are buffered before they are sorted; large, so that there are few runs to merge.
const OUT_OF_ORDER_MAX: usize = 16 << 20;

/// Builds a `PagedMap` from entries in any order.
#[derive(Debug, Default)]
pub(crate) struct Filling {
    waiting: Waiting,
    /// The sorted runs. Each is a sequence of leaves with ascending keys.
    runs: Vec<Vec<Page>>,
    len: u64,
    twice: Option<Twice>,
}

/// Buffered entries that have not been packed into pages yet.
#[derive(Debug, Default)]
struct Waiting {
    /// The entries back to back, each as its key followed by its value.
    bytes: Vec<u8>,
    places: Vec<Place>,
    attached: Vec<Bytes>,
    out_of_order: bool,
}

#[derive(Debug, Clone, Copy)]
struct Place {
    start: u32,
    value_at: u32,
    end: u32,
    /// Index of the entry's attachment in `EntryBuffer::attached`.
    attached: Option<u32>,
}

/// The error for a key that was pushed more than once.
#[derive(Debug)]
pub(crate) struct Twice(pub(crate) Vec<u8>);

impl Filling {
    /// Number of entries pushed so far.
    pub(crate) fn len(&self) -> u64 {
        self.len
    }

    /// Adds an entry. The `value` closure appends the value to the buffer and returns the attachment, if any.
    pub(crate) fn push(&mut self, key: &[u8], value: impl FnOnce(&mut Vec<u8>) -> Option<Bytes>) {
        self.len += 1;
        let waiting = &mut self.waiting;
        waiting.push(key, value);
        let max = match waiting.out_of_order {
            true => OUT_OF_ORDER_MAX,
            false => IN_ORDER_MAX,
        };
        if waiting.bytes.len() >= max {
            self.pack();
        }
    }

    /// Sorts the buffered entries and packs them into leaves, which extend the last run or start a new one.
    fn pack(&mut self) {
        let waiting = &mut self.waiting;
        let twice = waiting.sort();
        self.twice = self.twice.take().or(twice);
        let Some(first) = waiting.places.first().map(|place| waiting.entry(place)) else {
            return;
        };
        let last = self.runs.last().and_then(|run| run.last()?.last());
        // An equal key also starts a new run, so that the merge detects the duplicate.
        if last.is_none_or(|last| last.key() >= first.key()) {
            self.runs.push(Vec::new());
        }
        if let Some(run) = self.runs.last_mut() {
            let mut from = 0;
            while from < waiting.places.len() {
                let range = waiting.page_from(from);
                from = range.end;
                run.push(waiting.page(range));
            }
        }
        waiting.clear();
    }

    /// Merges the runs and builds the map.
    ///
    /// # Errors
    /// Fails if a key was pushed more than once.
    pub(crate) fn finish(mut self) -> Result<PagedMap, Twice> {
        self.pack();
        if self.runs.len() > 1 && self.twice.is_none() {
            self = merge(std::mem::take(&mut self.runs));
        }
        if let Some(twice) = self.twice {
            return Err(twice);
        }
        let pages = self.runs.pop().unwrap_or_default();
        let mut parts: Vec<(Vec<u8>, Part)> = Vec::with_capacity(pages.len());
        let mut bound = Vec::new();
        let mut pages = pages.into_iter().peekable();
        while let Some(page) = pages.next() {
            let next = pages.peek().and_then(|next| next.entry(0));
            let next = page.last().zip(next).map(|(a, b)| page::bound(a, b));
            let part = Part {
                len: page.len() as u64,
                tree: Arc::new(Tree::Leaf(page)),
            };
            let before = std::mem::replace(&mut bound, next.unwrap_or_default());
            parts.push((before, part));
        }
        Ok(PagedMap {
            root: raise(parts),
            len: self.len,
        })
    }
}

/// Builds the inner pages bottom-up and returns the root. Each leaf comes with the separator key that precedes it.
fn raise(mut parts: Vec<(Vec<u8>, Part)>) -> Arc<Tree> {
    while parts.len() > 1 {
        let mut above = Vec::new();
        let mut below = parts.into_iter().peekable();
        while let Some((bound, first)) = below.next() {
            let mut inner = Inner {
                bounds: Page::default(),
                parts: vec![first],
            };
            while inner.parts.len() < FAN_OUT
                && !inner.is_overfull()
                && let Some((bound, part)) = below.next()
            {
                let at = inner.bounds.len();
                inner.bounds.insert(at, &bound, &[], None);
                inner.parts.push(part);
            }
            let part = Part {
                len: inner.parts.iter().map(|part| part.len).sum(),
                tree: Arc::new(Tree::Inner(inner)),
            };
            above.push((bound, part));
        }
        parts = above;
    }
    parts.pop().map(|(_, part)| part.tree).unwrap_or_default()
}

impl Waiting {
    fn push(&mut self, key: &[u8], value: impl FnOnce(&mut Vec<u8>) -> Option<Bytes>) {
        let last = self.places.last().map(|last| self.entry(last));
        let in_order = last.is_none_or(|last| last.loose_key() < key);
        self.out_of_order |= !in_order;
        let start = page::narrow(self.bytes.len());
        self.bytes.extend_from_slice(key);
        let value_at = page::narrow(self.bytes.len());
        let number = value(&mut self.bytes).map(|attached| {
            self.attached.push(attached);
            page::narrow(self.attached.len() - 1)
        });
        self.places.push(Place {
            start,
            value_at,
            end: page::narrow(self.bytes.len()),
            attached: number,
        });
    }

    fn entry(&self, place: &Place) -> Entry<'_> {
        let part = |from: u32, to: u32| self.bytes.get(from as usize..to as usize);
        let attached = place.attached.and_then(|at| self.attached.get(at as usize));
        Entry::new(
            part(place.start, place.value_at).unwrap_or_default(),
            part(place.value_at, place.end).unwrap_or_default(),
            attached,
        )
    }

    /// Sorts the buffered entries by key. Returns a duplicate key if there is one.
    fn sort(&mut self) -> Option<Twice> {
        if !self.out_of_order {
            return None;
        }
        let mut places = std::mem::take(&mut self.places);
        let key = |place: &Place| self.entry(place).loose_key();
        places.sort_unstable_by(|a, b| key(a).cmp(key(b)));
        let mut pairs = places.iter().zip(places.iter().skip(1));
        let twice = pairs.find(|(a, b)| key(a) == key(b));
        let twice = twice.map(|(a, _)| Twice(key(a).to_vec()));
        self.places = places;
        twice
    }

    /// Returns the range of entries, starting at `from`, that fit into one page; at least one entry.
    fn page_from(&self, from: usize) -> Range<usize> {
        let entries = self.places.iter().skip(from).map(|place| self.entry(place));
        from..from + page::fitting(entries)
    }

    fn page(&self, range: Range<usize>) -> Page {
        let places = self.places.get(range).unwrap_or_default();
        Page::of(places.iter().map(|place| self.entry(place)))
    }

    fn clear(&mut self) {
        self.bytes.clear();
        self.places.clear();
        self.attached.clear();
        self.out_of_order = false;
    }
}

/// A cursor over one sorted run during the merge. Each page is freed as soon as it has been consumed.
struct Source {
    pages: std::vec::IntoIter<Page>,
    page: Page,
    at: usize,
    /// The full key of the current entry.
    key: Vec<u8>,
}

impl Source {
    fn new(run: Vec<Page>) -> Option<Self> {
        let mut source = Self {
            pages: run.into_iter(),
            page: Page::default(),
            at: 0,
            key: Vec::new(),
        };
        source.find().then_some(source)
    }

    /// Loads the key of the entry at `at`, moving to the next page if needed. Returns false at the end of the run.
    fn find(&mut self) -> bool {
        loop {
            if let Some(entry) = self.page.entry(self.at) {
                entry.key_into(&mut self.key);
                return true;
            }
            let Some(page) = self.pages.next() else {
                return false;
            };
            (self.page, self.at) = (page, 0);
        }
    }
}

/// Reverses the key order, so that `BinaryHeap` yields the cursor with the lowest key first.
impl Ord for Source {
    fn cmp(&self, other: &Self) -> Ordering {
        other.key.cmp(&self.key)
    }
}

impl PartialOrd for Source {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Source {
    fn eq(&self, other: &Self) -> bool {
        self.key == other.key
    }
}

impl Eq for Source {}

/// Merges sorted runs into a single run (a k-way merge with a heap).
fn merge(runs: Vec<Vec<Page>>) -> Filling {
    let mut sources: BinaryHeap<Source> = runs.into_iter().filter_map(Source::new).collect();
    let mut all = Filling::default();
    while let Some(mut source) = sources.peek_mut() {
        if let Some(entry) = source.page.entry(source.at) {
            all.push(&source.key, |to| {
                to.extend_from_slice(entry.value);
                entry.attached.cloned()
            });
        }
        source.at += 1;
        if !source.find() {
            PeekMut::pop(source);
        }
    }
    all.pack();
    // The merge produces a second run only if there is a duplicate key.
    let second = all.runs.get(1).and_then(|run| run.first()?.entry(0));
    all.twice = all.twice.or_else(|| second.map(|entry| Twice(entry.key())));
    all
}
