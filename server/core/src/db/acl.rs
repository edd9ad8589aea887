//! The ACL table: each distinct ACL is stored once, and znodes refer to it by id (Apache's `ReferenceCountedACLCache`).
//!
//! Ids are local to one server and its snapshots. An ACL is removed with the last znode that uses it.

use std::collections::BTreeMap;
use std::sync::Arc;

use zk_wire::Acl;
use zk_wire::snapshot::ACL_OPEN_UNSAFE;

use super::heap::block_len;
use super::paged::PagedMap;

/// A shared ACL. `None` means open to everyone, which needs no entry in the ACL table.
pub type AclList = Option<Arc<[Acl]>>;

/// Estimates the cost, in comparisons, of checking one identity against `list`. A long id counts as several, and so
/// does an IP address, which is parsed at each check.
pub(crate) fn acl_weight(list: &[Acl]) -> u64 {
    let weight = |Acl { id, .. }: &Acl| {
        let least = if id.scheme.as_deref() == Some("ip") {
            10
        } else {
            1
        };
        least + id.id.as_ref().map_or(0, |name| name.len() / 256)
    };
    list.iter().map(weight).sum::<usize>() as u64
}

/// The memory of an ACL's entries in both indexes, and in the copies of the indexes that a snapshot can hold.
const INDEX_BYTES: usize = 192;

/// The lengths of the schemes and ids in `list`.
fn text_lens(list: &[Acl]) -> impl Iterator<Item = usize> {
    let texts = list.iter().flat_map(|acl| [&acl.id.scheme, &acl.id.id]);
    texts.flatten().map(String::len)
}

/// The memory of an entry in the ACL table, in bytes.
pub(crate) fn acl_bytes(list: &[Acl]) -> usize {
    let shared = block_len(2 * size_of::<usize>() + size_of_val(list));
    INDEX_BYTES + shared + text_lens(list).map(block_len).sum::<usize>()
}

/// The size of an ACL in a snapshot: its id and count, and for each entry the permissions and two strings.
fn encoded_len(list: &[Acl]) -> usize {
    12 + 12 * list.len() + text_lens(list).sum::<usize>()
}

/// Interned, reference-counted ACLs, indexed by id and by content.
#[derive(Debug, Clone, Default)]
pub(super) struct AclTable {
    // Both maps are shared between clones and copied only when an ACL is added or removed, which is rare.
    by_id: Arc<BTreeMap<i64, Arc<[Acl]>>>,
    by_list: Arc<BTreeMap<Arc<[Acl]>, i64>>,
    /// The number of znodes that use each ACL id.
    ref_counts: PagedMap,
    last_id: i64,
    /// An upper bound on the [`acl_weight`] of every ACL in the table. It never decreases.
    weight_max: u64,
    /// Invariant: the sum of [`acl_bytes`] over `by_id`.
    bytes: usize,
    /// Invariant: the sum of [`encoded_len`] over `by_id`.
    encoded_len: usize,
}

impl AclTable {
    /// The memory of the table, in bytes.
    pub(super) fn memory(&self) -> usize {
        self.bytes + self.ref_counts.memory()
    }

    /// The size of the table in a snapshot, in bytes.
    pub(super) fn snapshot_len(&self) -> u64 {
        self.encoded_len as u64
    }

    /// Interns `list`, increments its reference count and returns its id.
    pub(super) fn acquire(&mut self, list: Option<&[Acl]>) -> i64 {
        let Some(list) = list else {
            return ACL_OPEN_UNSAFE;
        };
        let id = match self.by_list.get(list) {
            Some(id) => *id,
            None => {
                self.load(self.last_id + 1, list.into());
                self.last_id
            }
        };
        self.adjust_ref_count(id, 1);
        id
    }

    /// Decrements the reference count of `id`, and removes the ACL when it reaches zero.
    pub(super) fn release(&mut self, id: i64) {
        self.release_many(id, 1);
    }

    /// Drops `nodes` references to `id`, and removes the ACL if none is left.
    pub(super) fn release_many(&mut self, id: i64, nodes: u32) {
        if self.adjust_ref_count(id, -i64::from(nodes)) == 0 {
            self.remove(id);
        }
    }

    /// Number of references to `list`.
    pub(super) fn ref_count(&self, list: &[Acl]) -> i64 {
        let entry = self
            .by_list
            .get(list)
            .and_then(|id| self.ref_counts.get(&id.to_be_bytes()));
        entry
            .and_then(|entry| entry.value.first_chunk().copied())
            .map_or(0, i64::from_be_bytes)
    }

    /// Whether `id` is in the table or is the id of the open ACL.
    pub(super) fn contains(&self, id: i64) -> bool {
        id == ACL_OPEN_UNSAFE || self.by_id.contains_key(&id)
    }

    /// Adds `nodes` references to `id` while a snapshot is loaded.
    pub(super) fn retain(&mut self, id: i64, nodes: u32) {
        if nodes > 0 {
            self.adjust_ref_count(id, i64::from(nodes));
        }
    }

    /// Inserts an ACL under the given id, without any references.
    pub(super) fn load(&mut self, id: i64, list: Arc<[Acl]>) {
        self.weight_max = self.weight_max.max(acl_weight(&list));
        self.bytes += acl_bytes(&list);
        self.encoded_len += encoded_len(&list);
        Arc::make_mut(&mut self.by_id).insert(id, Arc::clone(&list));
        Arc::make_mut(&mut self.by_list).insert(list, id);
        self.last_id = self.last_id.max(id);
    }

    /// Removes the ACLs that no znode of the loaded snapshot uses.
    pub(super) fn finish_load(&mut self) {
        let unused = |id: &i64| self.ref_counts.get(&id.to_be_bytes()).is_none();
        let unused: Vec<i64> = self.by_id.keys().copied().filter(unused).collect();
        for id in unused {
            self.remove(id);
        }
    }

    fn remove(&mut self, id: i64) {
        self.ref_counts.remove(&id.to_be_bytes());
        let Some(list) = Arc::make_mut(&mut self.by_id).remove(&id) else {
            return;
        };
        self.bytes -= acl_bytes(&list);
        self.encoded_len -= encoded_len(&list);
        if self.by_list.get(&list) == Some(&id) {
            Arc::make_mut(&mut self.by_list).remove(&list);
        }
    }

    /// Adds `change` to the reference count of `id` and returns the new count.
    fn adjust_ref_count(&mut self, id: i64, change: i64) -> i64 {
        if id == ACL_OPEN_UNSAFE {
            return 1;
        }
        let (key, mut after) = (id.to_be_bytes(), None);
        self.ref_counts.update(&key, |entry| {
            let before = entry.get().value.first_chunk().copied().unwrap_or_default();
            let count = i64::from_be_bytes(before) + change;
            after = Some(count);
            entry.replace_start(before.len(), [&count.to_be_bytes()]);
        });
        if after.is_none() {
            self.ref_counts.insert(&key, &change.to_be_bytes(), None);
        }
        after.unwrap_or(change)
    }

    /// Returns the ACL with this id, or `None` (open to everyone) if the table has no such id.
    pub(super) fn list(&self, id: i64) -> AclList {
        self.by_id.get(&id).cloned()
    }

    /// Borrows the ACL with this id, without cloning its `Arc`.
    pub(super) fn list_ref(&self, id: i64) -> Option<&[Acl]> {
        self.by_id.get(&id).map(Arc::as_ref)
    }

    /// An upper bound on the [`acl_weight`] of any ACL in the table.
    pub(super) fn weight_max(&self) -> u64 {
        self.weight_max
    }

    /// Number of distinct ACLs.
    pub(super) fn len(&self) -> usize {
        self.by_id.len()
    }

    /// Iterates over the ACLs in id order, starting at id `first`.
    pub(super) fn iter_from(&self, first: i64) -> impl Iterator<Item = (i64, &[Acl])> {
        let rows = self.by_id.range(first..);
        rows.map(|(id, list)| (*id, list.as_ref()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn acl_is_dropped_with_its_last_reference_and_its_id_is_not_reused() {
        let list = |perms| Some(Arc::from([Acl::world(perms)]));
        let mut table = AclTable::default();
        let first = table.acquire(list(1).as_deref());
        assert_eq!(table.acquire(list(1).as_deref()), first);
        let second = table.acquire(list(2).as_deref());
        let frozen = table.clone();
        table.release(first);
        assert_eq!(table.list(first), list(1));
        table.release(first);
        assert_eq!((table.list(first), table.list(second)), (None, list(2)));
        assert_eq!(frozen.list(first), list(1));
        assert!(
            table.acquire(list(1).as_deref()) > second,
            "a number is not given twice"
        );
        table.release(ACL_OPEN_UNSAFE);
        assert_eq!(table.acquire(None), ACL_OPEN_UNSAFE);
    }

    #[test]
    fn snapshot_load_drops_unreferenced_acls() {
        let mut table = AclTable::default();
        table.load(3, Arc::from([Acl::world(1)]));
        table.load(5, Arc::from([Acl::world(2)]));
        assert!(table.contains(5) && table.contains(ACL_OPEN_UNSAFE) && !table.contains(4));
        table.retain(5, 2);
        table.finish_load();
        let ids: Vec<i64> = table.iter_from(0).map(|(id, _)| id).collect();
        assert_eq!(ids, [5]);
    }
}
