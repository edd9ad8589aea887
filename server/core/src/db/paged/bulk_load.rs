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
use super::{Child, FAN_OUT, InnerPage, PagedMap, Subtree};

/// Bytes of sorted entries that are buffered before they are packed into pages; small enough to stay in the CPU cache.
const IN_ORDER_MAX: usize = 128 << 10;

/// Bytes of unsorted entries that are buffered before they are sorted; large, so that there are few runs to merge.
const OUT_OF_ORDER_MAX: usize = 16 << 20;

/// Builds a `PagedMap` from entries in any order.
#[derive(Debug, Default)]
pub(crate) struct BulkLoader {
    buffer: EntryBuffer,
    /// The sorted runs. Each is a sequence of leaves with ascending keys.
    runs: Vec<Vec<Page>>,
    len: u64,
    duplicate: Option<DuplicateKey>,
}

/// Buffered entries that have not been packed into pages yet.
#[derive(Debug, Default)]
struct EntryBuffer {
    /// The entries back to back, each as its key followed by its value.
    bytes: Vec<u8>,
    spans: Vec<EntrySpan>,
    attached: Vec<Bytes>,
    out_of_order: bool,
}

#[derive(Debug, Clone, Copy)]
struct EntrySpan {
    start: u32,
    value_at: u32,
    end: u32,
    /// Index of the entry's attachment in `EntryBuffer::attached`.
    attached: Option<u32>,
}

/// The error for a key that was pushed more than once.
#[derive(Debug)]
pub(crate) struct DuplicateKey(pub(crate) Vec<u8>);

impl BulkLoader {
    /// Number of entries pushed so far.
    pub(crate) fn len(&self) -> u64 {
        self.len
    }

    /// Adds an entry. The `value` closure appends the value to the buffer and returns the attachment, if any.
    pub(crate) fn push(&mut self, key: &[u8], value: impl FnOnce(&mut Vec<u8>) -> Option<Bytes>) {
        self.len += 1;
        let waiting = &mut self.buffer;
        waiting.push(key, value);
        let max = match waiting.out_of_order {
            true => OUT_OF_ORDER_MAX,
            false => IN_ORDER_MAX,
        };
        if waiting.bytes.len() >= max {
            self.pack();
        }
    }

    /// Packs the buffered entries and frees the buffer.
    pub(crate) fn release_buffer(&mut self) {
        self.pack();
        self.buffer = EntryBuffer::default();
        self.runs.iter_mut().for_each(Vec::shrink_to_fit);
    }

    /// Packs the buffered entries if they are sorted and fill many pages. Others are better packed with later entries.
    pub(crate) fn pack_sorted(&mut self) {
        if !self.buffer.out_of_order && self.buffer.bytes.len() >= IN_ORDER_MAX / 4 {
            self.release_buffer();
        }
    }

    /// Adds the entries of `later`, and takes over its pages.
    pub(crate) fn append(&mut self, later: Self) {
        self.duplicate = self.duplicate.take().or(later.duplicate);
        for run in later.runs {
            self.pack();
            self.len += run.iter().map(|page| page.len() as u64).sum::<u64>();
            if let Some(first) = run.first().and_then(|page| page.entry(0)) {
                run_for(&mut self.runs, &first.key()).extend(run);
            }
        }
        for span in &later.buffer.spans {
            let entry = later.buffer.entry(span);
            self.push(entry.unprefixed_key(), |to| {
                to.extend_from_slice(entry.value);
                entry.attached.cloned()
            });
        }
    }

    /// Sorts the buffered entries and packs them into leaves, which extend the last run or start a new one.
    fn pack(&mut self) {
        let waiting = &mut self.buffer;
        let twice = waiting.sort();
        self.duplicate = self.duplicate.take().or(twice);
        let Some(first) = waiting.spans.first().map(|place| waiting.entry(place)) else {
            return;
        };
        let run = run_for(&mut self.runs, first.unprefixed_key());
        let mut from = 0;
        while from < waiting.spans.len() {
            let range = waiting.page_from(from);
            from = range.end;
            run.push(waiting.page(range));
        }
        waiting.clear();
    }

    /// Merges the runs and builds the map.
    ///
    /// # Errors
    /// Fails if a key was pushed more than once.
    pub(crate) fn finish(mut self) -> Result<PagedMap, DuplicateKey> {
        self.pack();
        if self.runs.len() > 1 && self.duplicate.is_none() {
            self = merge(std::mem::take(&mut self.runs));
        }
        if let Some(twice) = self.duplicate {
            return Err(twice);
        }
        let pages = self.runs.pop().unwrap_or_default();
        let mut parts: Vec<(Vec<u8>, Child)> = Vec::with_capacity(pages.len());
        let mut bound = Vec::new();
        let mut pages = pages.into_iter().peekable();
        while let Some(page) = pages.next() {
            let next = pages.peek().and_then(|next| next.entry(0));
            let next = page
                .last()
                .zip(next)
                .map(|(a, b)| page::shortest_separator(a, b));
            let part = Child {
                len: page.len() as u64,
                tree: Arc::new(Subtree::Leaf(page)),
            };
            let before = std::mem::replace(&mut bound, next.unwrap_or_default());
            parts.push((before, part));
        }
        Ok(PagedMap::with_root(build_inner_pages(parts), self.len))
    }
}

/// Returns the run that takes the keys from `first` on: the last run if they all follow it, and otherwise a new one. If
/// `first` equals that run's last key, the new run lets the merge detect the duplicate.
fn run_for<'a>(runs: &'a mut Vec<Vec<Page>>, first: &[u8]) -> &'a mut Vec<Page> {
    let last = runs.last().and_then(|run| run.last()?.last());
    if last.is_none_or(|last| *last.key() >= *first) {
        runs.push(Vec::new());
    }
    runs.last_mut().expect("there is a run now")
}

/// Builds the inner pages bottom-up and returns the root. Each leaf comes with the separator key that precedes it.
fn build_inner_pages(mut parts: Vec<(Vec<u8>, Child)>) -> Arc<Subtree> {
    while parts.len() > 1 {
        let mut above = Vec::new();
        let mut below = parts.into_iter().peekable();
        while let Some((bound, first)) = below.next() {
            let mut inner = InnerPage {
                separators: Page::default(),
                children: vec![first],
            };
            while inner.children.len() < FAN_OUT
                && !inner.is_overfull()
                && let Some((bound, part)) = below.next()
            {
                let at = inner.separators.len();
                inner.separators.insert(at, &bound, &[], None);
                inner.children.push(part);
            }
            let part = Child {
                len: inner.children.iter().map(|part| part.len).sum(),
                tree: Arc::new(Subtree::Inner(inner)),
            };
            above.push((bound, part));
        }
        parts = above;
    }
    parts.pop().map(|(_, part)| part.tree).unwrap_or_default()
}

impl EntryBuffer {
    fn push(&mut self, key: &[u8], value: impl FnOnce(&mut Vec<u8>) -> Option<Bytes>) {
        let last = self.spans.last().map(|last| self.entry(last));
        let in_order = last.is_none_or(|last| last.unprefixed_key() < key);
        self.out_of_order |= !in_order;
        let start = page::to_u32(self.bytes.len());
        self.bytes.extend_from_slice(key);
        let value_at = page::to_u32(self.bytes.len());
        let number = value(&mut self.bytes).map(|attached| {
            self.attached.push(attached);
            page::to_u32(self.attached.len() - 1)
        });
        self.spans.push(EntrySpan {
            start,
            value_at,
            end: page::to_u32(self.bytes.len()),
            attached: number,
        });
    }

    fn entry(&self, place: &EntrySpan) -> Entry<'_> {
        let part = |from: u32, to: u32| self.bytes.get(from as usize..to as usize);
        let attached = place.attached.and_then(|at| self.attached.get(at as usize));
        Entry::new(
            part(place.start, place.value_at).unwrap_or_default(),
            part(place.value_at, place.end).unwrap_or_default(),
            attached,
        )
    }

    /// Sorts the buffered entries by key. Returns a duplicate key if there is one.
    fn sort(&mut self) -> Option<DuplicateKey> {
        if !self.out_of_order {
            return None;
        }
        let mut places = std::mem::take(&mut self.spans);
        let key = |place: &EntrySpan| self.entry(place).unprefixed_key();
        places.sort_unstable_by(|a, b| key(a).cmp(key(b)));
        let mut pairs = places.iter().zip(places.iter().skip(1));
        let twice = pairs.find(|(a, b)| key(a) == key(b));
        let twice = twice.map(|(a, _)| DuplicateKey(key(a).to_vec()));
        self.spans = places;
        twice
    }

    /// Returns the range of entries, starting at `from`, that fit into one page; at least one entry.
    fn page_from(&self, from: usize) -> Range<usize> {
        let entries = self.spans.iter().skip(from).map(|place| self.entry(place));
        from..from + page::count_fitting(entries)
    }

    fn page(&self, range: Range<usize>) -> Page {
        let places = self.spans.get(range).unwrap_or_default();
        Page::from_sorted(places.iter().map(|place| self.entry(place)))
    }

    fn clear(&mut self) {
        self.bytes.clear();
        self.spans.clear();
        self.attached.clear();
        self.out_of_order = false;
    }
}

/// A cursor over one sorted run during the merge. Each page is freed as soon as it has been consumed.
struct RunCursor {
    pages: std::vec::IntoIter<Page>,
    page: Page,
    at: usize,
    /// The full key of the current entry.
    key: Vec<u8>,
}

impl RunCursor {
    fn new(run: Vec<Page>) -> Option<Self> {
        let mut source = Self {
            pages: run.into_iter(),
            page: Page::default(),
            at: 0,
            key: Vec::new(),
        };
        source.load_key().then_some(source)
    }

    /// Loads the key of the entry at `at`, moving to the next page if needed. Returns false at the end of the run.
    fn load_key(&mut self) -> bool {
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
impl Ord for RunCursor {
    fn cmp(&self, other: &Self) -> Ordering {
        other.key.cmp(&self.key)
    }
}

impl PartialOrd for RunCursor {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for RunCursor {
    fn eq(&self, other: &Self) -> bool {
        self.key == other.key
    }
}

impl Eq for RunCursor {}

/// Merges sorted runs into a single run (a k-way merge with a heap).
fn merge(runs: Vec<Vec<Page>>) -> BulkLoader {
    let mut sources: BinaryHeap<RunCursor> = runs.into_iter().filter_map(RunCursor::new).collect();
    let mut all = BulkLoader::default();
    while let Some(mut source) = sources.peek_mut() {
        if let Some(entry) = source.page.entry(source.at) {
            all.push(&source.key, |to| {
                to.extend_from_slice(entry.value);
                entry.attached.cloned()
            });
        }
        source.at += 1;
        if !source.load_key() {
            PeekMut::pop(source);
        }
    }
    all.pack();
    // The merged keys ascend, so they form a single sorted run. A second run can only begin with a duplicate key.
    let second = all.runs.get(1).and_then(|run| run.first()?.entry(0));
    all.duplicate = all
        .duplicate
        .or_else(|| second.map(|entry| DuplicateKey(entry.key())));
    all
}
