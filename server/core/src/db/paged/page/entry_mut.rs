//! Edits one entry of a page in place.

use bytes::Bytes;

use super::{Entry, Page, attachment_bytes, open_gap, to_u32, trim};

/// An entry whose value and attachment can be changed.
pub(crate) struct EntryMut<'a> {
    page: &'a mut Page,
    at: usize,
}

impl Page {
    pub(in crate::db::paged) fn find_mut(&mut self, key: &[u8]) -> Option<EntryMut<'_>> {
        let at = self.search(key).ok()?;
        Some(EntryMut { page: self, at })
    }
}

impl EntryMut<'_> {
    pub(crate) fn get(&self) -> Entry<'_> {
        self.page
            .entry(self.at)
            .expect("the search found the entry")
    }

    /// Replaces the first `old_len` bytes of the value with the concatenation of `parts`.
    pub(crate) fn replace_start<const N: usize>(&mut self, old_len: usize, parts: [&[u8]; N]) {
        let (page, at) = (&mut *self.page, self.at);
        let mut to = page.parse_entry(page.start(at)).2;
        let new_len: usize = parts.iter().map(|part| part.len()).sum();
        if new_len > old_len {
            open_gap(&mut page.entries, to + old_len, new_len - old_len);
            for later in &mut page.slots[at + 1..] {
                later.start += to_u32(new_len - old_len);
            }
        } else if new_len < old_len {
            page.entries.drain(to + new_len..to + old_len);
            trim(&mut page.entries);
            for later in &mut page.slots[at + 1..] {
                later.start -= to_u32(old_len - new_len);
            }
        }
        for part in parts {
            page.entries[to..to + part.len()].copy_from_slice(part);
            to += part.len();
        }
    }

    /// Adds, replaces or removes the attachment.
    pub(crate) fn set_attached(&mut self, new: Option<Bytes>) {
        let page = &mut *self.page;
        let start = page.start(self.at);
        let had_attached = page.parse_entry(start).1;
        if !had_attached && new.is_none() {
            return;
        }
        let index = page.attached_before(self.at);
        // The flag is the lowest bit of the entry's first varint.
        page.entries[start] = page.entries[start] & !1 | u8::from(new.is_some());
        page.attached_bytes += new.as_ref().map_or(0, attachment_bytes);
        for old in page
            .attached
            .splice(index..index + usize::from(had_attached), new)
        {
            page.attached_bytes -= attachment_bytes(&old);
        }
        trim(&mut page.attached);
    }
}
