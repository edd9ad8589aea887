//! One page: entries in the order of their keys, in one piece of memory.
//!
//! ```text
//! entry:  varint 2 * length of the rest of the key, + 1 if something is attached
//!         rest of the key, behind what all keys of the page begin with
//!         value
//! ```
#![expect(
    clippy::indexing_slicing,
    reason = "places come from `slots`, which nothing outside of this file can change"
)]

use std::ops::Range;

use bytes::Bytes;

use super::super::varint;

/// A page with more bytes is split before something is added to it.
const FULL: usize = 4096;

/// An entry may grow in its place up to here, so that pages that were filled one behind the other are not all
/// split by the first change of each entry.
const OVERFULL: usize = FULL + FULL / 4;

/// After so many entries that came one right behind the other, the next ones are taken to follow there.
const RUN: u32 = 8;

/// The longest prefix that a page stores once. A key without it makes the page store it in each entry, so this bounds
/// the work of one insertion.
const SHARED_MAX: usize = 512;

/// Entries in the order of their keys.
#[derive(Debug, Clone, Default)]
pub(super) struct Page {
    /// What all keys begin with.
    shared: Box<[u8]>,
    slots: Vec<Slot>,
    entries: Vec<u8>,
    /// What is attached to entries, in their order.
    attached: Vec<Bytes>,
    /// Where an entry was added last, and how many came before it, each right behind the other.
    added_at: u32,
    run: u32,
}

/// Where an entry is, and enough of its key to find it mostly without a look at it.
#[derive(Debug, Clone, Copy)]
struct Slot {
    start: u32,
    /// The first bytes of the rest of the key, as a number that sorts like them.
    head: u32,
}

/// An entry as it lies in its page.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Entry<'a> {
    shared: &'a [u8],
    rest: &'a [u8],
    /// The value.
    pub(crate) value: &'a [u8],
    /// What was attached to it.
    pub(crate) attached: Option<&'a Bytes>,
}

impl<'a> Entry<'a> {
    /// One that lies in no page.
    pub(super) fn new(key: &'a [u8], value: &'a [u8], attached: Option<&'a Bytes>) -> Self {
        Self {
            shared: &[],
            rest: key,
            value,
            attached,
        }
    }

    /// The key of one that lies in no page.
    pub(super) fn loose_key(&self) -> &'a [u8] {
        self.rest
    }

    /// The key.
    pub(super) fn key(&self) -> Vec<u8> {
        [self.shared, self.rest].concat()
    }

    /// The length of the key.
    pub(crate) fn key_len(&self) -> usize {
        self.shared.len() + self.rest.len()
    }

    /// Writes the key into `to`, in place of what is there.
    pub(crate) fn key_into(&self, to: &mut Vec<u8>) {
        to.clear();
        to.extend_from_slice(self.shared);
        to.extend_from_slice(self.rest);
    }

    /// The key without its first `from` bytes, as text.
    ///
    /// # Panics
    /// When it is none.
    pub(crate) fn text_from(&self, from: usize) -> String {
        let mut text = Vec::with_capacity(self.shared.len() + self.rest.len() - from);
        text.extend_from_slice(self.shared.get(from..).unwrap_or_default());
        text.extend_from_slice(&self.rest[from.saturating_sub(self.shared.len())..]);
        String::from_utf8(text).expect("a key that was made of text")
    }

    /// Whether the key begins so.
    pub(crate) fn begins_with(&self, prefix: &[u8]) -> bool {
        match prefix.strip_prefix(self.shared) {
            Some(rest) => self.rest.starts_with(rest),
            None => self.shared.starts_with(prefix),
        }
    }
}

impl Page {
    /// Number of entries.
    pub(super) fn len(&self) -> usize {
        self.slots.len()
    }

    /// The last entry.
    pub(super) fn last(&self) -> Option<Entry<'_>> {
        self.entry(self.len().checked_sub(1)?)
    }

    /// A page of entries that lie in none, and are in order.
    pub(super) fn of<'a>(
        entries: impl DoubleEndedIterator<Item = Entry<'a>> + ExactSizeIterator + Clone,
    ) -> Self {
        let mut ends = entries.clone();
        let Some(first) = ends.next().map(|first| first.rest) else {
            return Self::default();
        };
        let last = ends.next_back().map_or(first, |last| last.rest);
        let shared = &first[..common(first, last).min(SHARED_MAX)];
        let mut page = Self {
            shared: shared.into(),
            ..Self::default()
        };
        page.slots.reserve_exact(entries.len());
        page.extend(entries);
        page
    }

    /// Bytes of the entries.
    #[cfg(test)]
    pub(super) fn size(&self) -> usize {
        self.entries.len()
    }

    /// Allocated bytes, without attachments.
    #[cfg(test)]
    pub(super) fn memory(&self) -> usize {
        self.shared.len() + self.entries.capacity() + self.slots.capacity() * size_of::<Slot>()
    }

    /// Whether so little is left that it should join a neighbour, if that has room.
    pub(super) fn is_sparse(&self) -> bool {
        self.entries.len() < FULL / 4
    }

    /// Whether the entries of both have room in one page.
    pub(super) fn has_room_for(&self, other: &Self) -> bool {
        let shared = common(&self.shared, &other.shared);
        let joined = |page: &Self| page.entries.len() + page.len() * (page.shared.len() - shared);
        joined(self) + joined(other) < FULL * 3 / 4
    }

    /// Where a key is, or where it would be.
    pub(super) fn search(&self, key: &[u8]) -> Result<usize, usize> {
        let Some(rest) = key.strip_prefix(&*self.shared) else {
            return Err(if *key < *self.shared { 0 } else { self.len() });
        };
        let head = sorting(rest);
        self.slots.binary_search_by(|slot| {
            let full = || self.parts(slot.start as usize).0.cmp(rest);
            slot.head.cmp(&head).then_with(full)
        })
    }

    /// The rest of the key, whether something is attached, and where the value begins.
    fn parts(&self, start: usize) -> (&[u8], bool, usize) {
        let mut from = &self.entries[start..];
        let before = from.len();
        let head = varint::take(&mut from);
        let len = usize::try_from(head >> 1).unwrap_or(usize::MAX);
        let key_at = start + before - from.len();
        (&from[..len], head & 1 == 1, key_at + len)
    }

    /// An entry.
    pub(super) fn entry(&self, at: usize) -> Option<Entry<'_>> {
        let start = self.slots.get(at)?.start as usize;
        let (rest, has_attached, value_at) = self.parts(start);
        Some(Entry {
            shared: &self.shared,
            rest,
            value: &self.entries[value_at..self.end(at)],
            attached: has_attached
                .then(|| self.attached.get(self.attached_before(at)))
                .flatten(),
        })
    }

    /// Where an entry begins, or all end.
    fn start(&self, at: usize) -> usize {
        self.slots
            .get(at)
            .map_or(self.entries.len(), |slot| slot.start as usize)
    }

    /// Where an entry ends.
    fn end(&self, at: usize) -> usize {
        self.start(at + 1)
    }

    /// How many entries before this one have something attached.
    fn attached_before(&self, at: usize) -> usize {
        if self.attached.is_empty() {
            return 0;
        }
        let has_attached = |slot: &&Slot| self.parts(slot.start as usize).1;
        self.slots[..at].iter().filter(has_attached).count()
    }

    /// Adds an entry at the place that [`Page::search`] gave.
    pub(super) fn insert(&mut self, at: usize, key: &[u8], value: &[u8], attached: Option<Bytes>) {
        if self.slots.is_empty() {
            self.shared = key[..key.len().min(SHARED_MAX)].into();
        } else if !key.starts_with(&self.shared) {
            *self = Self {
                added_at: self.added_at,
                run: self.run,
                ..self.with_shared(common(&self.shared, key), 0..self.len())
            };
        }
        let rest = &key[self.shared.len()..];
        let mut head = Vec::with_capacity(varint::MAX);
        varint::put(&mut head, head_of(rest.len(), attached.is_some()));
        let start = self.start(at);
        let len = head.len() + rest.len() + value.len();
        make_room(&mut self.entries, start, len);
        let mut to = start;
        for part in [&head, rest, value] {
            self.entries[to..to + part.len()].copy_from_slice(part);
            to += part.len();
        }
        for later in &mut self.slots[at..] {
            later.start += narrow(len);
        }
        if let Some(attached) = attached {
            let before = self.attached_before(at);
            self.attached.insert(before, attached);
        }
        if self.slots.len() == self.slots.capacity() {
            self.slots.reserve_exact(8);
        }
        let slot = Slot {
            start: narrow(start),
            head: sorting(rest),
        };
        self.slots.insert(at, slot);
        let at = narrow(at);
        self.run = if at == self.added_at + 1 {
            self.run + 1
        } else {
            0
        };
        self.added_at = at;
    }

    /// Puts `head` in place of the first `old_len` bytes of a value.
    pub(super) fn replace(&mut self, at: usize, old_len: usize, head: &[u8]) {
        let value_at = self.parts(self.start(at)).2;
        let (old_end, new_end) = (value_at + old_len, value_at + head.len());
        if head.len() > old_len {
            make_room(&mut self.entries, old_end, new_end - old_end);
            for later in &mut self.slots[at + 1..] {
                later.start += narrow(new_end - old_end);
            }
        } else if head.len() < old_len {
            self.entries.drain(new_end..old_end);
            for later in &mut self.slots[at + 1..] {
                later.start -= narrow(old_end - new_end);
            }
        }
        self.entries[value_at..new_end].copy_from_slice(head);
    }

    /// Removes an entry.
    pub(super) fn remove(&mut self, at: usize) {
        let (start, end) = (self.start(at), self.end(at));
        if self.parts(start).1 {
            let before = self.attached_before(at);
            self.attached.remove(before);
        }
        self.entries.drain(start..end);
        self.slots.remove(at);
        for later in &mut self.slots[at..] {
            later.start -= narrow(end - start);
        }
        if self.entries.capacity() > 2 * self.entries.len() + 64 {
            self.entries.shrink_to(self.entries.len() + 64);
        }
        self.run = 0;
    }

    /// Whether an entry was added to a page that has no room for it, or others grew too much.
    pub(super) fn is_overfull(&self, added: bool) -> bool {
        self.len() > 1 && self.entries.len() > if added { FULL } else { OVERFULL }
    }

    /// Where to split a page: in the middle, or where entries come one behind the other, so that these pages
    /// stay full.
    pub(super) fn middle(&self) -> usize {
        let at = self.run_end().unwrap_or_else(|| {
            let half = self.entries.len() / 2;
            self.slots
                .partition_point(|slot| (slot.start as usize) < half)
        });
        at.clamp(1, self.len() - 1)
    }

    /// The position of the last insertion, if it continued a run of ascending keys.
    pub(super) fn run_end(&self) -> Option<usize> {
        (self.run >= RUN).then_some(self.added_at as usize)
    }

    /// A page of these entries alone.
    pub(super) fn part(&self, range: Range<usize>) -> Self {
        let ends = [range.start, range.end.saturating_sub(1)];
        let [Some(first), Some(last)] = ends.map(|at| self.entry(at)) else {
            return Self::default();
        };
        let len = self.shared.len() + common(first.rest, last.rest);
        self.with_shared(len, range)
    }

    /// The entries of both; those of `later` are all behind those of `self`.
    pub(super) fn join(&self, later: &Self) -> Self {
        let len = common(&self.shared, &later.shared);
        let mut both = self.with_shared(len, 0..self.len());
        both.append(later, 0..later.len());
        both
    }

    /// A page of these entries, in which the first `len` bytes of all keys are kept once.
    fn with_shared(&self, len: usize, range: Range<usize>) -> Self {
        let Some(first) = self.entry(range.start) else {
            return Self::default();
        };
        let mut shared = Vec::new();
        first.key_into(&mut shared);
        shared.truncate(len.min(SHARED_MAX));
        let mut page = Self {
            shared: shared.into(),
            ..Self::default()
        };
        page.append(self, range);
        page
    }

    /// Adds entries of another page at the end.
    fn append(&mut self, from: &Self, range: Range<usize>) {
        self.slots.reserve_exact(range.len());
        self.extend(range.filter_map(|at| from.entry(at)));
    }

    /// Adds entries at the end.
    fn extend<'a>(&mut self, entries: impl Iterator<Item = Entry<'a>> + Clone) {
        let skip = self.shared.len();
        let len = |e: Entry<'_>| e.shared.len() + e.rest.len() - skip + e.value.len() + 2;
        reserve(&mut self.entries, entries.clone().map(len).sum());
        for entry in entries {
            // Behind what all keys of this page begin with.
            let begin = entry.shared.get(skip..).unwrap_or_default();
            let rest = &entry.rest[skip.saturating_sub(entry.shared.len())..];
            let start = self.entries.len();
            let head = head_of(begin.len() + rest.len(), entry.attached.is_some());
            varint::put(&mut self.entries, head);
            let key_at = self.entries.len();
            self.entries.extend_from_slice(begin);
            self.entries.extend_from_slice(rest);
            self.slots.push(Slot {
                start: narrow(start),
                head: sorting(&self.entries[key_at..]),
            });
            self.entries.extend_from_slice(entry.value);
            self.attached.extend(entry.attached.cloned());
        }
    }
}

/// How many of these entries have room in one page: at least one. They lie in none, and are in order.
pub(super) fn fitting<'a>(entries: impl Iterator<Item = Entry<'a>>) -> usize {
    let (mut shared, mut bytes, mut count) = (None::<&[u8]>, 0, 0);
    for entry in entries {
        let key = entry.rest;
        let begin = shared.unwrap_or(&key[..key.len().min(SHARED_MAX)]);
        let begin = if key.starts_with(begin) {
            begin
        } else {
            &begin[..common(begin, key)]
        };
        shared = Some(begin);
        // Two bytes for the length of the key, which mostly takes one.
        bytes += key.len() + entry.value.len() + 2;
        if count > 0 && bytes - (count + 1) * begin.len() > FULL {
            break;
        }
        count += 1;
    }
    count
}

/// The shortest key that is behind `before` and not behind `after`.
pub(super) fn bound(before: Entry<'_>, after: Entry<'_>) -> Vec<u8> {
    let (mut low, mut high) = (Vec::new(), Vec::new());
    before.key_into(&mut low);
    after.key_into(&mut high);
    high.truncate(common(&low, &high) + 1);
    high
}

/// The first four bytes as a number that sorts like them; those of a shorter key are taken for zeros.
fn sorting(rest: &[u8]) -> u32 {
    match rest.first_chunk() {
        Some(first) => u32::from_be_bytes(*first),
        None => rest
            .iter()
            .chain(&[0; 4])
            .take(4)
            .fold(0, |number, byte| number << 8 | u32::from(*byte)),
    }
}

fn head_of(len: usize, has_attached: bool) -> u64 {
    (len as u64) << 1 | u64::from(has_attached)
}

/// How many bytes both begin with.
fn common(a: &[u8], b: &[u8]) -> usize {
    a.iter().zip(b).take_while(|(a, b)| a == b).count()
}

/// Places in a page: one has some kilobytes, or two entries.
pub(super) fn narrow(place: usize) -> u32 {
    u32::try_from(place).expect("a page is smaller than 4 GiB")
}

/// Makes room for `more` bytes. Pages grow little and are many, so they do not double. The allocator has four block
/// sizes between two powers of two: a page takes the smallest that fits, and uses all of it before it moves.
fn reserve(bytes: &mut Vec<u8>, more: usize) {
    let needed = bytes.len() + more;
    if needed > bytes.capacity() {
        let step = (needed.next_power_of_two() / 8).max(16);
        bytes.reserve_exact(needed.next_multiple_of(step) - bytes.len());
    }
}

/// Moves what is behind `at` by `len` bytes.
fn make_room(bytes: &mut Vec<u8>, at: usize, len: usize) {
    let before = bytes.len();
    reserve(bytes, len);
    bytes.resize(before + len, 0);
    bytes.copy_within(at..before, at + len);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_takes_the_smallest_block_and_grows_inside_it() {
        let keys: Vec<[u8; 1]> = (0..20).map(|key| [key]).collect();
        let mut page = Page::of(keys.iter().map(|key| Entry::new(key, &[0; 197], None)));
        for at in 0..page.len() {
            page.replace(at, 0, &[1; 5]);
        }
        assert_eq!(page.entries.capacity(), FULL);
        assert_eq!(page.part(0..9).entries.capacity(), FULL / 2);
    }
}
