//! The encoded names of a node's children, and a cache of the large lists.
//!
//! A change to a service registry's directory makes all of its watchers list it again. With the cache, their replies
//! share one buffer.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use zk_wire::jute::Writer;

use super::path::parent_of;
use crate::reply_frame::SHARED_MIN_BYTES;

/// Length of the prefix of each encoded name.
const NAME_PREFIX_BYTES: usize = 4;

/// Maximum total size of the cached lists and their paths. The cache is emptied when a new list does not fit.
const CACHE_BYTES_MAX: usize = 4 << 20;

/// The names of a node's children in byte order, as the elements of a jute vector.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ChildList {
    pub(crate) count: usize,
    pub(crate) encoded: Bytes,
}

impl ChildList {
    /// Encodes `names`, each of which comes in two pieces.
    pub(crate) fn encode<'a>(names: impl Iterator<Item = [&'a [u8]; 2]> + Clone) -> Self {
        let lens = names.clone().map(|[a, b]| a.len() + b.len());
        let (count, bytes) = lens.fold((0, 0), |(count, sum), len| (count + 1, sum + len));
        let mut w = Writer::with_capacity(NAME_PREFIX_BYTES * count + bytes);
        for [start, rest] in names {
            w.count(start.len() + rest.len());
            w.raw(start);
            w.raw(rest);
        }
        let encoded = w.into_bytes();
        Self { count, encoded }
    }

    /// Total length of the names.
    pub(crate) fn name_bytes(&self) -> usize {
        self.encoded.len() - NAME_PREFIX_BYTES * self.count
    }
}

/// The large child lists that were read since their last change, by the key of their parent. Concurrent readers fill
/// the cache. Invariant: the tree calls [`ChildListCache::invalidate`] for each node that it adds or removes.
#[derive(Debug, Default)]
pub(super) struct ChildListCache(Mutex<Cached>);

#[derive(Debug, Default)]
struct Cached {
    lists: BTreeMap<Box<str>, ChildList>,
    bytes: usize,
}

/// A clone starts empty, so that cloning the tree stays cheap.
impl Clone for ChildListCache {
    fn clone(&self) -> Self {
        Self::default()
    }
}

impl ChildListCache {
    fn lock(&self) -> MutexGuard<'_, Cached> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn get(&self, parent: &str) -> Option<ChildList> {
        self.lock().lists.get(parent).cloned()
    }

    /// Caches `list` if replies share it and it takes at most half of the cache.
    pub(super) fn offer(&self, parent: &str, list: &ChildList) {
        let bytes = parent.len() + list.encoded.len();
        if list.encoded.len() < SHARED_MIN_BYTES || bytes > CACHE_BYTES_MAX / 2 {
            return;
        }
        let mut cached = self.lock();
        if cached.bytes + bytes > CACHE_BYTES_MAX {
            *cached = Cached::default();
        }
        if cached.lists.insert(parent.into(), list.clone()).is_none() {
            cached.bytes += bytes;
        }
    }

    /// Drops the list that contains, or would contain, the node `child`.
    pub(super) fn invalidate(&mut self, child: &str) {
        let cached = self.0.get_mut().unwrap_or_else(PoisonError::into_inner);
        if !cached.lists.is_empty()
            && let Some((parent, _)) = parent_of(child)
            && let Some(list) = cached.lists.remove(parent)
        {
            cached.bytes -= parent.len() + list.encoded.len();
        }
    }
}

#[cfg(test)]
mod tests {
    use zk_wire::StatPersisted;

    use super::super::node::NodeHeader;
    use super::super::tree::Tree;
    use super::*;

    fn name(n: usize) -> String {
        format!("{n:é<100}")
    }

    fn set_exists(tree: &mut Tree, parent: &str, name: &str, exists: bool) {
        let path = format!("{parent}/{name}");
        let head = NodeHeader::new(&path, None, 1, StatPersisted::default());
        if exists {
            assert!(tree.add(&path, &head, None));
            tree.edit(parent, |head| head.children += 1);
        } else {
            assert!(tree.remove(&path));
            tree.edit(parent, |head| head.children -= 1);
        }
    }

    fn assert_current(tree: &Tree, path: &str) {
        let names: Vec<String> = tree.children(path).collect();
        let mut w = Writer::new();
        w.strings(&names);
        let list = tree.child_list(path);
        assert_eq!(list.encoded, w.into_bytes().slice(4..), "{path}");
        assert_eq!(list.count, names.len());
        assert_eq!(list.name_bytes(), names.concat().len());
    }

    #[test]
    fn cached_child_list_is_invalidated_when_a_child_is_created_or_deleted() {
        let mut tree = Tree::default();
        let root = NodeHeader::new("", None, 1, StatPersisted::default());
        assert!(tree.add("", &root, None));
        for directory in ["a", "b"] {
            set_exists(&mut tree, "", directory, true);
        }
        for parent in ["", "/a", "/b"] {
            (0..200).for_each(|n| set_exists(&mut tree, parent, &name(n), true));
        }
        for (parent, path) in [("", "/"), ("", ""), ("/a", "/a")] {
            for (n, exists) in [(7, false), (7, true), (500, true), (500, false)] {
                assert_current(&tree, "/b");
                assert_current(&tree, path);
                assert!(tree.cached_child_list(path).is_some());
                let earlier = tree.clone();
                set_exists(&mut tree, parent, &name(n), exists);
                assert_current(&earlier, path);
                assert_eq!(tree.cached_child_list(path), None);
                assert!(tree.cached_child_list("/b").is_some());
                assert_current(&tree, path);
            }
        }
        for path in ["/missing", "no path", &format!("/a/{}", name(1))] {
            assert_current(&tree, path);
        }
    }

    #[test]
    fn child_list_cache_stays_within_its_byte_limit() {
        let list = |len| ChildList {
            count: 1,
            encoded: vec![0; len].into(),
        };
        let mut cache = ChildListCache::default();
        cache.offer("/small", &list(SHARED_MIN_BYTES - 1));
        cache.offer("/huge", &list(CACHE_BYTES_MAX / 2));
        assert!(cache.lock().lists.is_empty());
        for n in 0..100 {
            let parent = format!("/{n}");
            cache.offer(&parent, &list(100_000));
            cache.offer(&parent, &list(100_000));
            assert!(cache.get(&parent).is_some());
            assert!(cache.lock().bytes <= CACHE_BYTES_MAX);
        }
        (0..100).for_each(|n| cache.invalidate(&format!("/{n}/child")));
        assert_eq!(cache.lock().bytes, 0);
    }
}
