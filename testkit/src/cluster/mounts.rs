//! Finds and unmounts the file systems that a cluster mounted for pods, volumes and etcd.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::linux;

/// Returns every mount point below the directories, in the order of mounting.
///
/// # Errors
/// Fails if `/proc/self/mountinfo` cannot be read.
pub(super) fn below(directories: &[&Path]) -> Result<Vec<PathBuf>> {
    let list = fs::read_to_string("/proc/self/mountinfo").context("cannot list mounts")?;
    Ok(list
        .lines()
        .filter_map(|line| line.split(' ').nth(4))
        .map(|field| PathBuf::from(unescaped(field)))
        .filter(|mount| {
            directories
                .iter()
                .any(|directory| mount.starts_with(directory))
        })
        .collect())
}

/// Lazily unmounts every mount point below the directories, in reverse order of mounting.
///
/// # Errors
/// Fails if a file system cannot be unmounted.
pub(super) fn unmount_below(directories: &[&Path]) -> Result<()> {
    for mount in below(directories)?.into_iter().rev() {
        linux::detach(&mount).with_context(|| format!("cannot unmount {}", mount.display()))?;
    }
    Ok(())
}

/// Decodes the octal escapes of whitespace and backslashes in a field of `/proc/self/mountinfo`.
fn unescaped(field: &str) -> String {
    [
        ("\\040", " "),
        ("\\011", "\t"),
        ("\\012", "\n"),
        ("\\134", "\\"),
    ]
    .iter()
    .fold(field.to_owned(), |text, (escape, plain)| {
        text.replace(escape, plain)
    })
}
