//! Replaces and removes configuration files durably.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use zk_storage::{StdFs, StorageError};

/// Appends `suffix` to the file name, keeping any extension.
pub(super) fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(suffix);
    name.into()
}

/// Replaces a file atomically and durably (write a temporary file, fsync, rename, fsync the directory).
pub(super) fn write_atomically(path: &Path, text: &str) -> io::Result<()> {
    match zk_storage::replace_file(&StdFs, path, text.as_bytes()) {
        Err(StorageError::Io { source, .. }) => Err(source),
        other => other.map_err(io::Error::other),
    }
}

/// Like [`write_atomically`], with the path in the error message.
///
/// # Errors
/// Fails if the file cannot be written, renamed or synced.
pub fn replace(path: &Path, text: &str) -> io::Result<()> {
    write_atomically(path, text).map_err(|e| with_path(path, &e))
}

/// Removes a file durably. The error message has the path.
pub(super) fn remove(path: &Path) -> io::Result<()> {
    let removed = fs::remove_file(path).and_then(|()| sync_parent(path));
    removed.map_err(|e| with_path(path, &e))
}

/// Replaces a file with `text`. If `text` is `None`, removes the file if it exists.
pub(super) fn replace_or_remove(path: &Path, text: Option<&str>) -> io::Result<()> {
    match text {
        Some(text) => replace(path, text),
        None => match remove(path) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        },
    }
}

fn sync_parent(path: &Path) -> io::Result<()> {
    let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty());
    dir.map_or(Ok(()), |dir| File::open(dir)?.sync_all())
}

fn with_path(path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}
