//! A slotted page of the B+ tree: entries in key order in one contiguous buffer, with their common key prefix stored
//! once.
//!
//! ```text
//! entry:  varint  2 * length of the key suffix, + 1 if the entry has an attachment
//!         bytes   key suffix: the key without the page's prefix
//!         bytes   value
//! ```
//!
//! An attachment is a reference-counted buffer outside of the page, so copying the page does not copy its bytes.

#![expect(
    clippy::indexing_slicing,
    reason = "places come from `slots`, which nothing outside of this module can change"
)]

mod entry_mut;

use std::ops::Range;

use bytes::Bytes;

use super::super::heap::block_len;
use super::super::varint;
pub(crate) use entry_mut::EntryMut;

/// A page is split when an insertion takes its entries beyond this many bytes.
const INSERT_SPLIT_BYTES: usize = 4096;

/// A page is split when an update takes its entries beyond this many bytes. The slack keeps tightly packed pages from
/// all splitting as soon as their values grow a little.
const UPDATE_SPLIT_BYTES: usize = INSERT_SPLIT_BYTES + INSERT_SPLIT_BYTES / 4;

/// After this many insertions at consecutive positions, a page assumes that sequential insertion will continue.
const SEQUENTIAL_RUN_MIN: u32 = 8;

/// Maximum length of a page's common prefix. Inserting a key that lacks the prefix copies the prefix into every entry,
/// so this limits the work of one insertion.
const PREFIX_LEN_MAX: usize = 512;

/// A B+ tree page: entries in key order, with a common key prefix.
#[derive(Debug, Clone, Default)]
pub(super) struct Page {
    /// A prefix common to all keys of the page, which the entries omit.
    prefix: Box<[u8]>,
    slots: Vec<Slot>,
    entries: Vec<u8>,
    /// The attachments (buffers stored outside the page) of those entries that have one, in entry order.
    attached: Vec<Bytes>,
    /// Invariant: the sum of [`attachment_bytes`] over `attached`.
    attached_bytes: usize,
    /// Index of the last insertion. `run` counts the insertions at consecutive positions that led up to it.
    added_at: u32,
    run: u32,
}

/// The offset of an entry, and enough of its key that a binary search rarely has to read the entry itself.
#[derive(Debug, Clone, Copy)]
struct Slot {
    start: u32,
    /// The first four bytes of the key suffix, as a big-endian integer that sorts like them.
    hint: u32,
}

/// A key-value entry, borrowed from its page.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Entry<'a> {
    prefix: &'a [u8],
    suffix: &'a [u8],
    pub(crate) value: &'a [u8],
    /// The entry's out-of-line buffer, if it has one.
    pub(crate) attached: Option<&'a Bytes>,
}

impl<'a> Entry<'a> {
    /// Creates an entry that belongs to no page, so its key has no separate prefix.
    pub(super) fn new(key: &'a [u8], value: &'a [u8], attached: Option<&'a Bytes>) -> Self {
        Self {
            prefix: &[],
            suffix: key,
            value,
            attached,
        }
    }

    /// Returns the key of an entry made by `Entry::new`. For an entry in a page, this is only the key's suffix.
    pub(super) fn unprefixed_key(&self) -> &'a [u8] {
        self.suffix
    }

    /// Returns a copy of the full key.
    pub(super) fn key(&self) -> Vec<u8> {
        [self.prefix, self.suffix].concat()
    }

    /// Length of the full key, including the page's prefix.
    pub(crate) fn key_len(&self) -> usize {
        self.prefix.len() + self.suffix.len()
    }

    /// Replaces the contents of `to` with the full key.
    pub(crate) fn key_into(&self, to: &mut Vec<u8>) {
        to.clear();
        to.extend_from_slice(self.prefix);
        to.extend_from_slice(self.suffix);
    }

    /// Returns the key without its first `from` bytes, as a string.
    ///
    /// # Panics
    /// Panics if those bytes are not UTF-8.
    pub(crate) fn key_string_from(&self, from: usize) -> String {
        let mut text = Vec::with_capacity(self.prefix.len() + self.suffix.len() - from);
        text.extend_from_slice(self.prefix.get(from..).unwrap_or_default());
        text.extend_from_slice(&self.suffix[from.saturating_sub(self.prefix.len())..]);
        String::from_utf8(text).expect("a key that was made of text")
    }

    /// Whether the full key equals `key`.
    pub(crate) fn has_key(&self, key: &[u8]) -> bool {
        key.strip_prefix(self.prefix) == Some(self.suffix)
    }

    /// Whether the key starts with `prefix`.
    pub(crate) fn starts_with(&self, prefix: &[u8]) -> bool {
        match prefix.strip_prefix(self.prefix) {
            Some(rest) => self.suffix.starts_with(rest),
            None => self.prefix.starts_with(prefix),
        }
    }
}

impl Page {
    pub(super) fn len(&self) -> usize {
        self.slots.len()
    }

    pub(super) fn last(&self) -> Option<Entry<'_>> {
        self.entry(self.len().checked_sub(1)?)
    }

    /// Builds a page from sorted entries that were made by `Entry::new`.
    pub(super) fn from_sorted<'a>(
        entries: impl DoubleEndedIterator<Item = Entry<'a>> + ExactSizeIterator + Clone,
    ) -> Self {
        let mut ends = entries.clone();
        let Some(first) = ends.next().map(|first| first.suffix) else {
            return Self::default();
        };
        let last = ends.next_back().map_or(first, |last| last.suffix);
        let shared = &first[..common_prefix_len(first, last).min(PREFIX_LEN_MAX)];
        let mut page = Self {
            prefix: shared.into(),
            ..Self::default()
        };
        page.slots.reserve_exact(entries.len());
        page.extend(entries);
        page
    }

    /// Size of the encoded entries in bytes.
    #[cfg(test)]
    pub(super) fn size(&self) -> usize {
        self.entries.len()
    }

    /// Allocated bytes, including attachments.
    pub(super) fn memory(&self) -> usize {
        self.prefix.len()
            + block_len(self.entries.capacity())
            + block_len(self.slots.capacity() * size_of::<Slot>())
            + self.attached.capacity() * size_of::<Bytes>()
            + self.attached_bytes
    }

    /// Whether the account of the attachments equals their sum.
    #[cfg(test)]
    pub(super) fn is_accounted(&self) -> bool {
        self.attached_bytes == self.attached.iter().map(attachment_bytes).sum::<usize>()
    }

    /// Whether the page is less than a quarter full, and so should be merged with a neighbor that has room.
    pub(super) fn is_sparse(&self) -> bool {
        self.entries.len() < INSERT_SPLIT_BYTES / 4
    }

    /// Whether both pages, merged, would fill less than three quarters of a page.
    pub(super) fn has_room_for(&self, other: &Self) -> bool {
        let shared = common_prefix_len(&self.prefix, &other.prefix);
        let joined = |page: &Self| page.entries.len() + page.len() * (page.prefix.len() - shared);
        joined(self) + joined(other) < INSERT_SPLIT_BYTES * 3 / 4
    }

    /// Binary search: returns `Ok` with the index of `key`, or `Err` with the index at which to insert it.
    pub(super) fn search(&self, key: &[u8]) -> Result<usize, usize> {
        let Some(rest) = key.strip_prefix(&*self.prefix) else {
            return Err(if *key < *self.prefix { 0 } else { self.len() });
        };
        let head = key_hint(rest);
        self.slots.binary_search_by(|slot| {
            let full = || self.parse_entry(slot.start as usize).0.cmp(rest);
            slot.hint.cmp(&head).then_with(full)
        })
    }

    /// Parses the entry at byte offset `start`: its key suffix, whether it has an attachment, and the offset of its
    /// value.
    fn parse_entry(&self, start: usize) -> (&[u8], bool, usize) {
        let mut from = &self.entries[start..];
        let before = from.len();
        let head = varint::take(&mut from);
        let len = usize::try_from(head >> 1).unwrap_or(usize::MAX);
        let key_at = start + before - from.len();
        (&from[..len], head & 1 == 1, key_at + len)
    }

    /// Returns the entry with index `at`.
    pub(super) fn entry(&self, at: usize) -> Option<Entry<'_>> {
        let start = self.slots.get(at)?.start as usize;
        let (rest, has_attached, value_at) = self.parse_entry(start);
        Some(Entry {
            prefix: &self.prefix,
            suffix: rest,
            value: &self.entries[value_at..self.end(at)],
            attached: has_attached
                .then(|| self.attached.get(self.attached_before(at)))
                .flatten(),
        })
    }

    /// Returns the key of entry `at` without its first `skip` bytes: the rest of the page's prefix, and of the suffix.
    #[inline]
    pub(super) fn key_from(&self, at: usize, skip: usize) -> [&[u8]; 2] {
        let suffix = self.parse_entry(self.start(at)).0;
        let from_suffix = skip.saturating_sub(self.prefix.len());
        [self.prefix.get(skip..), suffix.get(from_suffix..)].map(Option::unwrap_or_default)
    }

    /// Byte offset of entry `at`, or the end of the buffer if `at` is past the last entry.
    fn start(&self, at: usize) -> usize {
        self.slots
            .get(at)
            .map_or(self.entries.len(), |slot| slot.start as usize)
    }

    /// Byte offset of the end of entry `at`.
    fn end(&self, at: usize) -> usize {
        self.start(at + 1)
    }

    /// Number of entries before index `at` that have an attachment.
    fn attached_before(&self, at: usize) -> usize {
        if self.attached.is_empty() {
            return 0;
        }
        if self.attached.len() == self.len() {
            return at;
        }
        let has_attached = |slot: &&Slot| self.entries[slot.start as usize] & 1 == 1;
        self.slots[..at].iter().filter(has_attached).count()
    }

    /// Inserts an entry at the index that [`Page::search`] returned for its key.
    pub(super) fn insert(&mut self, at: usize, key: &[u8], value: &[u8], attached: Option<Bytes>) {
        if self.slots.is_empty() {
            self.prefix = key[..key.len().min(PREFIX_LEN_MAX)].into();
        } else if !key.starts_with(&self.prefix) {
            *self = Self {
                added_at: self.added_at,
                run: self.run,
                ..self.with_prefix_len(common_prefix_len(&self.prefix, key), 0..self.len())
            };
        }
        let rest = &key[self.prefix.len()..];
        let mut head = Vec::with_capacity(varint::MAX);
        varint::put(&mut head, entry_header(rest.len(), attached.is_some()));
        let start = self.start(at);
        let len = head.len() + rest.len() + value.len();
        open_gap(&mut self.entries, start, len);
        let mut to = start;
        for part in [&head, rest, value] {
            self.entries[to..to + part.len()].copy_from_slice(part);
            to += part.len();
        }
        for later in &mut self.slots[at..] {
            later.start += to_u32(len);
        }
        if let Some(attached) = attached {
            let before = self.attached_before(at);
            self.attached_bytes += attachment_bytes(&attached);
            self.attached.insert(before, attached);
        }
        if self.slots.len() == self.slots.capacity() {
            self.slots.reserve_exact(8);
        }
        let slot = Slot {
            start: to_u32(start),
            hint: key_hint(rest),
        };
        self.slots.insert(at, slot);
        let at = to_u32(at);
        self.run = if at == self.added_at + 1 {
            self.run + 1
        } else {
            0
        };
        self.added_at = at;
    }

    /// Removes `count` consecutive entries, starting at index `at`.
    pub(super) fn remove(&mut self, at: usize, count: usize) {
        let (start, end) = (self.start(at), self.start(at + count));
        if !self.attached.is_empty() {
            let attached = self.attached_before(at)..self.attached_before(at + count);
            for removed in self.attached.drain(attached) {
                self.attached_bytes -= attachment_bytes(&removed);
            }
            trim(&mut self.attached);
        }
        self.entries.drain(start..end);
        self.slots.drain(at..at + count);
        for later in &mut self.slots[at..] {
            later.start -= to_u32(end - start);
        }
        trim(&mut self.entries);
        trim(&mut self.slots);
        self.run = 0;
    }

    /// Whether the page must be split. The size limit is lower after an insertion (`added`) than after an update.
    pub(super) fn is_overfull(&self, added: bool) -> bool {
        self.len() > 1
            && self.entries.len()
                > if added {
                    INSERT_SPLIT_BYTES
                } else {
                    UPDATE_SPLIT_BYTES
                }
    }

    /// Returns the index at which to split: the middle by size or, during sequential insertion, the insertion point,
    /// which leaves the left page full.
    pub(super) fn split_index(&self) -> usize {
        let at = self.run_end().unwrap_or_else(|| {
            let half = self.entries.len() / 2;
            self.slots
                .partition_point(|slot| (slot.start as usize) < half)
        });
        at.clamp(1, self.len() - 1)
    }

    /// The index of the last insertion if the page is being filled sequentially, that is, after at least
    /// `SEQUENTIAL_RUN_MIN` insertions at consecutive positions.
    pub(super) fn run_end(&self) -> Option<usize> {
        (self.run >= SEQUENTIAL_RUN_MIN).then_some(self.added_at as usize)
    }

    /// Copies the entries in `range` into a new page, with a recomputed prefix.
    pub(super) fn copy_range(&self, range: Range<usize>) -> Self {
        let ends = [range.start, range.end.saturating_sub(1)];
        let [Some(first), Some(last)] = ends.map(|at| self.entry(at)) else {
            return Self::default();
        };
        let len = self.prefix.len() + common_prefix_len(first.suffix, last.suffix);
        self.with_prefix_len(len, range)
    }

    /// Moves the buffers, and the attachments that no other page or reply shares, to new allocations.
    pub(super) fn relocate(&mut self) {
        /// The allocator gives a larger block memory of its own, which it releases as a whole.
        const POOLED_LEN_MAX: usize = 512 << 10;
        *self = self.clone();
        for attached in self
            .attached
            .iter_mut()
            .filter(|attached| attached.len() <= POOLED_LEN_MAX && attached.is_unique())
        {
            *attached = Bytes::copy_from_slice(attached);
        }
    }

    /// Merges two pages into a new one. All keys of `later` must be greater than those of `self`.
    pub(super) fn join(&self, later: &Self) -> Self {
        let len = common_prefix_len(&self.prefix, &later.prefix);
        let mut both = self.with_prefix_len(len, 0..self.len());
        both.append(later, 0..later.len());
        both
    }

    /// Copies the entries in `range` into a new page whose prefix is the first `len` bytes of their keys.
    fn with_prefix_len(&self, len: usize, range: Range<usize>) -> Self {
        let Some(first) = self.entry(range.start) else {
            return Self::default();
        };
        let mut shared = Vec::new();
        first.key_into(&mut shared);
        shared.truncate(len.min(PREFIX_LEN_MAX));
        let mut page = Self {
            prefix: shared.into(),
            ..Self::default()
        };
        page.append(self, range);
        page
    }

    /// Appends the entries in `range` of the page `from`.
    fn append(&mut self, from: &Self, range: Range<usize>) {
        self.slots.reserve_exact(range.len());
        self.extend(range.filter_map(|at| from.entry(at)));
    }

    /// Appends sorted entries, whose keys must start with this page's prefix.
    fn extend<'a>(&mut self, entries: impl Iterator<Item = Entry<'a>> + Clone) {
        let skip = self.prefix.len();
        let len = |e: Entry<'_>| e.prefix.len() + e.suffix.len() - skip + e.value.len() + 2;
        reserve(&mut self.entries, entries.clone().map(len).sum());
        for entry in entries {
            // The new suffix is the key without this page's prefix. It may include the end of the entry's old prefix.
            let begin = entry.prefix.get(skip..).unwrap_or_default();
            let rest = &entry.suffix[skip.saturating_sub(entry.prefix.len())..];
            let start = self.entries.len();
            let head = entry_header(begin.len() + rest.len(), entry.attached.is_some());
            varint::put(&mut self.entries, head);
            let key_at = self.entries.len();
            self.entries.extend_from_slice(begin);
            self.entries.extend_from_slice(rest);
            self.slots.push(Slot {
                start: to_u32(start),
                hint: key_hint(&self.entries[key_at..]),
            });
            self.entries.extend_from_slice(entry.value);
            self.attached_bytes += entry.attached.map_or(0, attachment_bytes);
            self.attached.extend(entry.attached.cloned());
        }
    }
}

/// Returns how many of the leading entries fit into one page; at least one. They must be sorted and made by
/// `Entry::new`.
pub(super) fn count_fitting<'a>(entries: impl Iterator<Item = Entry<'a>>) -> usize {
    let (mut shared, mut bytes, mut count) = (None::<&[u8]>, 0, 0);
    for entry in entries {
        let key = entry.suffix;
        let begin = shared.unwrap_or(&key[..key.len().min(PREFIX_LEN_MAX)]);
        let begin = if key.starts_with(begin) {
            begin
        } else {
            &begin[..common_prefix_len(begin, key)]
        };
        shared = Some(begin);
        // Allow two bytes for the varint of the key length, which usually takes one.
        bytes += key.len() + entry.value.len() + 2;
        if count > 0 && bytes - (count + 1) * begin.len() > INSERT_SPLIT_BYTES {
            break;
        }
        count += 1;
    }
    count
}

/// Returns the shortest separator key that is greater than the key of `before` and at most the key of `after`.
pub(super) fn shortest_separator(before: Entry<'_>, after: Entry<'_>) -> Vec<u8> {
    let (mut low, mut high) = (Vec::new(), Vec::new());
    before.key_into(&mut low);
    after.key_into(&mut high);
    high.truncate(common_prefix_len(&low, &high) + 1);
    high
}

/// Returns the first four bytes of a key suffix, zero-padded, as a big-endian integer that sorts like them.
fn key_hint(rest: &[u8]) -> u32 {
    match rest.first_chunk() {
        Some(first) => u32::from_be_bytes(*first),
        None => rest
            .iter()
            .chain(&[0; 4])
            .take(4)
            .fold(0, |number, byte| number << 8 | u32::from(*byte)),
    }
}

fn entry_header(len: usize, has_attached: bool) -> u64 {
    (len as u64) << 1 | u64::from(has_attached)
}

fn common_prefix_len(a: &[u8], b: &[u8]) -> usize {
    a.iter().zip(b).take_while(|(a, b)| a == b).count()
}

/// Converts an offset or index to `u32`. It always fits: a page holds a few kilobytes, or just a few large entries.
pub(super) fn to_u32(offset: usize) -> u32 {
    u32::try_from(offset).expect("a page is smaller than 4 GiB")
}

/// Reserves room for `more` bytes. Pages are numerous and grow slowly, so capacity is not doubled. It is rounded up to
/// the allocator's next size class (four per power of two), which a page fills before it is reallocated.
fn reserve(bytes: &mut Vec<u8>, more: usize) {
    let needed = bytes.len() + more;
    if needed > bytes.capacity() {
        bytes.reserve_exact(block_len(needed) - bytes.len());
    }
}

/// Moves `items` to a smaller block if that still leaves some slack. `shrink_to` would keep a block that is half used.
fn trim<T>(items: &mut Vec<T>) {
    const SLACK_BYTES: usize = 256;
    let capacity = block_len(size_of_val(items.as_slice()) + SLACK_BYTES) / size_of::<T>();
    if capacity < items.capacity() {
        let mut smaller = Vec::with_capacity(capacity);
        smaller.append(items);
        *items = smaller;
    }
}

/// The memory of an attachment, with the reference count that `Bytes` allocates at the first clone.
fn attachment_bytes(attached: &Bytes) -> usize {
    block_len(attached.len()) + 32
}

/// Opens a gap of `len` bytes at offset `at` by shifting the following bytes to the right.
fn open_gap(bytes: &mut Vec<u8>, at: usize, len: usize) {
    let before = bytes.len();
    reserve(bytes, len);
    bytes.resize(before + len, 0);
    bytes.copy_within(at..before, at + len);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn page_allocates_the_smallest_size_class_and_grows_values_in_place() {
        let keys: Vec<[u8; 1]> = (0..20).map(|key| [key]).collect();
        let mut page = Page::from_sorted(keys.iter().map(|key| Entry::new(key, &[0; 197], None)));
        for key in &keys {
            page.find_mut(key).unwrap().replace_start(0, [&[1; 5]]);
        }
        assert_eq!(page.entries.capacity(), INSERT_SPLIT_BYTES);
        assert_eq!(
            page.copy_range(0..9).entries.capacity(),
            INSERT_SPLIT_BYTES / 2
        );
    }
}
