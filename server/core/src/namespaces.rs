//! Namespaces: the first components of paths, by which Apache's metrics are labelled (`PathUtils.getTopNamespace`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Maximum number of cached namespace names. A full cache is cleared; a miss only costs an allocation.
const CACHED_MAX: usize = 1000;

/// Maximum length in bytes of a cached name. A node name can be as long as a request, and the cache outlives the node.
const CACHED_LEN_MAX: usize = 256;

/// Returns the first component of `path`; `None` for the root.
pub(crate) fn namespace_of(path: &str) -> Option<&str> {
    let below = path.strip_prefix('/')?;
    let first = below.get(..memchr::memchr(b'/', below.as_bytes()).unwrap_or(below.len()))?;
    (!first.is_empty()).then_some(first)
}

/// The reads of one request that are reported one by one. Further reads are summed per namespace.
const SINGLE_READS_MAX: usize = 1024;

/// The nodes that a large read has visited, condensed so that reporting them under the core's lock is cheap.
#[derive(Debug, Default)]
pub(crate) struct ReadTraffic {
    /// The namespace and bytes of each of the first reads.
    single: Vec<(Arc<str>, u64)>,
    /// The bytes and number of the remaining reads, for up to `CACHED_MAX` namespaces. The metrics track no more.
    summed: BTreeMap<Arc<str>, (u64, u64)>,
}

impl ReadTraffic {
    /// Records that `bytes` were read from the node at `path`.
    pub(crate) fn add(&mut self, path: &str, bytes: u64) {
        let Some(namespace) = namespace_of(path) else {
            return;
        };
        if self.single.len() < SINGLE_READS_MAX {
            self.single.push((namespace.into(), bytes));
        } else if let Some((sum, count)) = self.summed.get_mut(namespace) {
            (*sum, *count) = (*sum + bytes, *count + 1);
        } else if self.summed.len() < CACHED_MAX {
            self.summed.insert(namespace.into(), (bytes, 1));
        }
    }

    /// Returns the entries to report: a namespace, bytes, and the number of reads that they stand for.
    pub(crate) fn into_entries(self) -> impl Iterator<Item = (Arc<str>, u64, u64)> {
        let single = self
            .single
            .into_iter()
            .map(|(name, bytes)| (name, bytes, 1));
        single.chain(
            self.summed
                .into_iter()
                .map(|(name, (bytes, count))| (name, bytes, count)),
        )
    }
}

/// Interns recently used namespace names, so that events can share them without allocating.
#[derive(Debug, Default)]
pub(crate) struct NamespaceCache {
    all: BTreeSet<Arc<str>>,
    /// The most recently requested name, which is usually the next one requested, too.
    last: Option<Arc<str>>,
}

impl NamespaceCache {
    /// Returns the interned first component of `path`; `None` for the root.
    pub(crate) fn for_path(&mut self, path: &str) -> Option<Arc<str>> {
        let name = namespace_of(path)?;
        if self.last.as_deref() != Some(name) {
            self.last = Some(self.intern(name));
        }
        self.last.clone()
    }

    fn intern(&mut self, name: &str) -> Arc<str> {
        if name.len() > CACHED_LEN_MAX {
            return name.into();
        }
        if let Some(known) = self.all.get(name) {
            return known.clone();
        }
        if self.all.len() >= CACHED_MAX {
            self.all.clear();
        }
        let new: Arc<str> = name.into();
        self.all.insert(new.clone());
        new
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn read_traffic_is_aggregated_per_namespace_with_exact_totals() {
        let mut traffic = ReadTraffic::default();
        for path in ["/a/x", "/b/y"].into_iter().cycle().take(100_000) {
            traffic.add(path, 3);
        }
        let entries: Vec<_> = traffic.into_entries().collect();
        assert_eq!(entries.len(), SINGLE_READS_MAX + 2);
        let of_a = entries.iter().filter(|(name, ..)| &**name == "a");
        let totals = of_a.fold((0, 0), |sum, (_, bytes, count)| {
            (sum.0 + bytes, sum.1 + count)
        });
        assert_eq!(totals, (150_000, 50_000));
    }

    #[test]
    fn namespace_of_a_path_is_its_first_segment() {
        for (path, expected) in [
            ("/", None),
            ("", None),
            ("/a", Some("a")),
            ("/a/b/c", Some("a")),
            ("/zookeeper/quota", Some("zookeeper")),
        ] {
            assert_eq!(namespace_of(path), expected, "{path}");
        }
    }

    #[test]
    fn namespace_cache_is_bounded_and_skips_long_names() {
        let mut names = NamespaceCache::default();
        let first = names.for_path("/a/b").unwrap();
        assert!(Arc::ptr_eq(&first, &names.for_path("/a").unwrap()));
        for n in 0..2 * CACHED_MAX {
            assert_eq!(
                &*names.for_path(&format!("/n{n}/x")).unwrap(),
                format!("n{n}")
            );
        }
        assert!(names.all.len() <= CACHED_MAX);
        let known = names.all.len();
        let long = "x".repeat(100_000);
        assert_eq!(&*names.for_path(&format!("/{long}/x")).unwrap(), long);
        assert_eq!(names.all.len(), known, "a long name is not remembered");
    }
}
