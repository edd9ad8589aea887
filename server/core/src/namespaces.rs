//! Namespaces: the first components of paths, by which Apache's metrics are labelled (`PathUtils.getTopNamespace`).

use std::collections::BTreeSet;
use std::sync::Arc;

/// Maximum number of cached namespace names. A full cache is cleared; a miss only costs an allocation.
const REMEMBERED_MAX: usize = 1000;

/// Maximum length in bytes of a cached name. A node name can be as long as a request, and the cache outlives the node.
const REMEMBERED_LEN_MAX: usize = 256;

/// Returns the first component of `path`; `None` for the root.
pub(crate) fn first_part(path: &str) -> Option<&str> {
    let below = path.strip_prefix('/')?;
    let first = below.split_once('/').map_or(below, |(first, _)| first);
    (!first.is_empty()).then_some(first)
}

/// Interns recently used namespace names, so that events can share them without allocating.
#[derive(Debug, Default)]
pub(crate) struct Namespaces {
    all: BTreeSet<Arc<str>>,
    /// The most recently requested name, which is usually the next one requested, too.
    last: Option<Arc<str>>,
}

impl Namespaces {
    /// Returns the interned first component of `path`; `None` for the root.
    pub(crate) fn of(&mut self, path: &str) -> Option<Arc<str>> {
        let name = first_part(path)?;
        if self.last.as_deref() != Some(name) {
            self.last = Some(self.find(name));
        }
        self.last.clone()
    }

    fn find(&mut self, name: &str) -> Arc<str> {
        if name.len() > REMEMBERED_LEN_MAX {
            return name.into();
        }
        if let Some(known) = self.all.get(name) {
            return known.clone();
        }
        if self.all.len() >= REMEMBERED_MAX {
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
            assert_eq!(first_part(path), expected, "{path}");
        }
    }

    #[test]
    fn names_are_remembered_up_to_a_bound() {
        let mut names = Namespaces::default();
        let first = names.of("/a/b").unwrap();
        assert!(Arc::ptr_eq(&first, &names.of("/a").unwrap()));
        for n in 0..2 * REMEMBERED_MAX {
            assert_eq!(&*names.of(&format!("/n{n}/x")).unwrap(), format!("n{n}"));
        }
        assert!(names.all.len() <= REMEMBERED_MAX);
        let known = names.all.len();
        let long = "x".repeat(100_000);
        assert_eq!(&*names.of(&format!("/{long}/x")).unwrap(), long);
        assert_eq!(names.all.len(), known, "a long name is not remembered");
    }
}
