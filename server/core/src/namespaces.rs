//! Namespaces: the first components of paths, by which Apache's metrics are labelled (`PathUtils.getTopNamespace`).

use std::collections::BTreeSet;
use std::sync::Arc;

/// Maximum number of cached namespace names. A full cache is cleared; a miss only costs an allocation.
const CACHED_MAX: usize = 1000;

/// Maximum length in bytes of a cached name. A node name can be as long as a request, and the cache outlives the node.
const CACHED_LEN_MAX: usize = 256;

/// Returns the first component of `path`; `None` for the root.
pub(crate) fn namespace_of(path: &str) -> Option<&str> {
    let below = path.strip_prefix('/')?;
    let first = below.split_once('/').map_or(below, |(first, _)| first);
    (!first.is_empty()).then_some(first)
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
    fn the_first_part_of_a_path_is_its_namespace() {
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
    fn names_are_remembered_up_to_a_bound() {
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
