//! Finite volumes for the in-memory file system. A directory outside of them has unlimited space.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use super::names::Entry;
use super::{Disk, MemFs};
use crate::space::Volume;

/// A volume that is mounted at `root`.
#[derive(Debug, Clone)]
pub(super) struct Mount {
    root: PathBuf,
    size: u64,
    /// The bytes that other programs use.
    foreign: u64,
}

impl Disk {
    pub(super) fn volume(&self, path: &Path) -> Option<Volume> {
        let (id, mount) = (0..)
            .zip(&self.mounts)
            .find(|(_, mount)| path.starts_with(&mount.root))?;
        let named = self
            .names
            .cached
            .iter()
            .filter_map(|(path, entry)| match entry {
                Entry::File(index) => path.starts_with(&mount.root).then_some(*index),
                Entry::Dir => None,
            });
        let open = self
            .created
            .iter()
            .filter_map(|(index, path)| path.upgrade()?.starts_with(&mount.root).then_some(*index));
        let inodes: BTreeSet<usize> = named.chain(open).collect();
        let used: u64 = inodes
            .iter()
            .filter_map(|index| Some(self.inodes.get(*index)?.allocated()))
            .sum();
        let free = mount.size.saturating_sub(mount.foreign + used);
        Some(Volume {
            id,
            size: mount.size,
            free,
            is_reclaiming: false,
        })
    }

    /// Fails unless the volume of `path` has room to extend the file `inode` to `end`.
    pub(super) fn check_room(&mut self, path: &Path, inode: usize, end: u64) -> io::Result<()> {
        let growth = end.saturating_sub(self.inode(inode)?.allocated());
        if growth > 0 && self.volume(path).is_some_and(|volume| volume.free < growth) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        Ok(())
    }
}

impl MemFs {
    /// Makes `root` a volume of `size` bytes, or resizes it.
    pub fn mount(&self, root: &Path, size: u64) {
        let mut disk = self.disk();
        disk.mounts.retain(|mount| mount.root != root);
        disk.mounts.push(Mount {
            root: root.to_owned(),
            size,
            foreign: 0,
        });
    }

    /// Lets another program take or return space, so that the volume at `root` has `free` bytes if that is possible.
    pub fn leave_free(&self, root: &Path, free: u64) {
        let mut disk = self.disk();
        let before = disk.volume(root).map_or(0, |volume| volume.free);
        for mount in disk.mounts.iter_mut().filter(|mount| mount.root == root) {
            mount.foreign = (mount.foreign + before).saturating_sub(free);
        }
    }
}
