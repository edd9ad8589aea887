//! The directory entries of the in-memory file system, and the ones that survive a power loss.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The target of a directory entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Entry {
    /// A file, by the index of its inode.
    File(usize),
    Dir,
}

/// A change of a directory that has not been synced.
#[derive(Debug, Clone)]
pub(super) enum NameChange {
    Link(PathBuf, Entry),
    Unlink(PathBuf),
    Rename(PathBuf, PathBuf),
}

impl NameChange {
    fn apply(&self, entries: &mut BTreeMap<PathBuf, Entry>) {
        match self {
            Self::Link(path, entry) => entries.extend([(path.clone(), *entry)]),
            Self::Unlink(path) => entries.retain(|name, _| !name.starts_with(path)),
            Self::Rename(from, to) => {
                let moved: Vec<_> = entries
                    .extract_if(.., |name, _| name.starts_with(from))
                    .collect();
                let renamed = |name: PathBuf| {
                    to.components()
                        .chain(name.components().skip(from.components().count()))
                        .collect()
                };
                entries.extend(
                    moved
                        .into_iter()
                        .map(|(name, entry)| (renamed(name), entry)),
                );
            }
        }
    }

    fn target(&self) -> &Path {
        let (Self::Link(path, _) | Self::Unlink(path) | Self::Rename(_, path)) = self;
        path
    }

    /// The directory whose sync makes this change durable.
    fn dir(&self) -> Option<&Path> {
        let (Self::Link(path, _) | Self::Unlink(path) | Self::Rename(path, _)) = self;
        path.parent()
    }
}

/// All directory entries, by their full paths. The root and the working directory always exist.
#[derive(Debug, Clone, Default)]
pub(super) struct Names {
    pub(super) cached: BTreeMap<PathBuf, Entry>,
    durable: BTreeMap<PathBuf, Entry>,
    unsynced: Vec<NameChange>,
}

impl Names {
    pub(super) fn is_dir(&self, path: &Path) -> bool {
        path == Path::new("/")
            || path == Path::new(".")
            || self.cached.get(path) == Some(&Entry::Dir)
    }

    pub(super) fn has_parent(&self, path: &Path) -> bool {
        path.parent()
            .is_some_and(|dir| dir.as_os_str().is_empty() || self.is_dir(dir))
    }

    pub(super) fn change(&mut self, change: NameChange) {
        change.apply(&mut self.cached);
        self.unsynced.push(change);
    }

    pub(super) fn change_durably(&mut self, change: &NameChange) {
        change.apply(&mut self.cached);
        change.apply(&mut self.durable);
        // An earlier change of the same name must not undo this one when it is synced.
        if self
            .unsynced
            .iter()
            .any(|earlier| earlier.target() == change.target())
        {
            self.unsynced.push(change.clone());
        }
    }

    pub(super) fn sync(&mut self, dir: &Path) {
        for change in self
            .unsynced
            .extract_if(.., |change| change.dir() == Some(dir))
        {
            change.apply(&mut self.durable);
        }
    }

    /// Simulates a power loss that keeps the unsynced directory changes that `keeps` selects. If a directory is lost,
    /// so are its entries.
    pub(super) fn lose_power(&mut self, mut keeps: impl FnMut() -> bool) {
        for change in self.unsynced.drain(..).filter(|_| keeps()) {
            change.apply(&mut self.durable);
        }
        self.cached.clear();
        // A directory sorts before its entries, so a single pass drops all entries whose parent was lost.
        for (path, entry) in std::mem::take(&mut self.durable) {
            if self.has_parent(&path) {
                self.cached.insert(path, entry);
            }
        }
        self.durable.clone_from(&self.cached);
    }
}
