//! A map from many entries at once, in whichever order they come: what is in order already goes from one page
//! to the next without a search, and the rest is sorted piece by piece, and merged.

use std::cmp::Ordering;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::page::{self, Entry, Page};
use super::{FAN_OUT, Inner, PagedMap, Part, Tree};

/// Entries in order go into pages when they have so many bytes: while the processor still has them at hand.
const IN_ORDER_MAX: usize = 128 << 10;

/// Others wait for more, so that there is less to merge.
const OUT_OF_ORDER_MAX: usize = 16 << 20;

/// A map under construction.
#[derive(Debug, Default)]
pub(crate) struct Filling {
    waiting: Waiting,
    /// Pages whose entries are all in order.
    runs: Vec<Vec<Page>>,
    len: u64,
    twice: Option<Twice>,
}

/// Entries that are in no page yet.
#[derive(Debug, Default)]
struct Waiting {
    /// Keys, each with its value behind it.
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
    /// Its number in `attached`.
    attached: Option<u32>,
}

/// A key that came twice.
#[derive(Debug)]
pub(crate) struct Twice(pub(crate) Vec<u8>);

impl Filling {
    /// Number of entries so far.
    pub(crate) fn len(&self) -> u64 {
        self.len
    }

    /// Adds an entry: `value` writes its value, and gives what is to be attached.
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

    /// Puts what waits into pages.
    fn pack(&mut self) {
        let waiting = &mut self.waiting;
        let twice = waiting.sort();
        self.twice = self.twice.take().or(twice);
        let Some(first) = waiting.places.first().map(|place| waiting.entry(place)) else {
            return;
        };
        let last = self.runs.last().and_then(|run| run.last()?.last());
        // The same key again begins a run, too: it is found when they are merged.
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

    /// The map.
    ///
    /// # Errors
    /// A key that came twice.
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

/// Puts inner pages above parts that come with the bounds before them, until there is one.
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

    /// Puts the entries in order; gives a key that two of them have.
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

    /// The entries from `from` on that have room in one page: at least one.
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

/// A run that is merged: each page goes as soon as it is used up.
struct Source {
    pages: std::vec::IntoIter<Page>,
    page: Page,
    at: usize,
    /// The key of the entry there.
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

    /// Goes to the entry at `at`, or to the first of the next page; false at the end.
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

/// The one with the lowest key is the greatest, which a heap gives first.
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

/// One run of several.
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
    // What is merged makes one run, unless a key came twice.
    let second = all.runs.get(1).and_then(|run| run.first()?.entry(0));
    all.twice = all.twice.or_else(|| second.map(|entry| Twice(entry.key())));
    all
}
