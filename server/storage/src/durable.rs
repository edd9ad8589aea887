//! Crash-safe file operations, built on the sequence write, fsync, rename, fsync the directory.

use std::io::{self, Read};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use simd_adler32::adler32;
use zk_wire::jute::{Reader, Writer};

use crate::error::{IoContext, StorageError};
use crate::fs::{Fs, FsFile};

/// Atomically and durably replaces a small file. A crash leaves either the old or the new content.
pub(crate) fn replace<F: Fs>(fs: &F, path: &Path, content: &[u8]) -> Result<(), StorageError> {
    let tmp = tmp_path(path);
    create(fs, &tmp, content)?.sync().on("sync", &tmp)?;
    publish(fs, &tmp, path)
}

/// Creates or overwrites a file, without an fsync.
pub(crate) fn create<F: Fs>(fs: &F, path: &Path, content: &[u8]) -> Result<F::File, StorageError> {
    let mut file = fs.create(path).on("create", path)?;
    file.write_all_at(content, 0).on("write", path)?;
    Ok(file)
}

/// Like [`replace`], but syncs `round` at the same time. A change of one byte cannot tear, so it is written in place.
/// After a process crash, the file must be synced before its content is relied on.
pub(crate) fn update<F: Fs>(
    fs: &F,
    path: &Path,
    content: &[u8],
    round: &mut SyncRound,
) -> Result<(), StorageError> {
    let old = StorageError::none_if_damaged(read_bytes(fs, path, content.len() as u64))?;
    let is_atomic = old.is_some_and(|old| {
        old.len() == content.len() && old.iter().zip(content).filter(|(a, b)| a != b).count() <= 1
    });
    match is_atomic.then(|| fs.open_write(path)) {
        Some(Err(e)) if e.kind() == io::ErrorKind::PermissionDenied => {}
        Some(opened) => {
            let mut file = opened.on("open", path)?;
            file.write_all_at(content, 0).on("write", path)?;
            return round.sync_with(fs, &mut file, path);
        }
        None => {}
    }
    let tmp = tmp_path(path);
    round.sync_with(fs, &mut create(fs, &tmp, content)?, &tmp)?;
    publish(fs, &tmp, path)
}

/// Files and directories whose fsyncs need no order. They run concurrently, so a slow disk is waited for only once.
#[derive(Debug, Default)]
pub(crate) struct SyncRound(Vec<PathBuf>);

impl SyncRound {
    pub(crate) fn add(&mut self, path: &Path) {
        if !self.0.iter().any(|added| added == path) {
            self.0.push(path.to_owned());
        }
    }

    /// Fsyncs all paths, and empties the round.
    pub(crate) fn sync<F: Fs>(&mut self, fs: &F) -> Result<(), StorageError> {
        let paths = std::mem::take(&mut self.0);
        if paths.is_empty() {
            return Ok(());
        }
        let mut results = fs.sync_all(&paths).into_iter().zip(&paths);
        results.try_for_each(|(result, path)| result.on("sync", path))
    }

    /// Like [`SyncRound::sync`], and includes `file`, which is open at `path`.
    pub(crate) fn sync_with<F: Fs>(
        &mut self,
        fs: &F,
        file: &mut F::File,
        path: &Path,
    ) -> Result<(), StorageError> {
        if self.0.is_empty() {
            return file.sync().on("sync", path);
        }
        self.add(path);
        self.sync(fs)
    }
}

/// Renames an already synced file to its final name and fsyncs the directory.
pub(crate) fn publish<F: Fs>(fs: &F, tmp: &Path, path: &Path) -> Result<(), StorageError> {
    fs.rename(tmp, path).on("rename", tmp)?;
    sync_parent(fs, path)
}

/// Fsyncs the parent directory, which makes the directory entry of `path` durable.
pub(crate) fn sync_parent<F: Fs>(fs: &F, path: &Path) -> Result<(), StorageError> {
    match path.parent() {
        Some(dir) if dir.as_os_str().is_empty() => fs.sync_dir(Path::new(".")).on("sync", path),
        Some(dir) => fs.sync_dir(dir).on("sync", dir),
        None => Ok(()),
    }
}

/// Removes a file if it exists. The removal is not durable until the directory is synced.
pub(crate) fn remove<F: Fs>(fs: &F, path: &Path) -> Result<(), StorageError> {
    ignore_not_found(fs.remove(path), path)
}

/// Removes a possibly large file if it exists; its space may be freed later. Does not guarantee that the removal is
/// durable.
pub(crate) fn remove_large<F: Fs>(fs: &F, path: &Path) -> Result<(), StorageError> {
    ignore_not_found(fs.remove_large(path), path)
}

fn ignore_not_found(removed: io::Result<()>, path: &Path) -> Result<(), StorageError> {
    match removed {
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(()),
        other => other.on("remove", path),
    }
}

/// Creates a directory and its missing parents, durably.
///
/// # Errors
/// Fails on an I/O error.
pub fn create_dirs<F: Fs>(fs: &F, dir: &Path) -> Result<(), StorageError> {
    if dir.as_os_str().is_empty() {
        return Ok(());
    }
    if fs.is_dir(dir).on("access", dir)? {
        return sync_existing(fs, dir);
    }
    if let Some(parent) = dir.parent() {
        create_dirs(fs, parent)?;
    }
    fs.create_dir(dir).on("create", dir)?;
    sync_parent(fs, dir)
}

/// Fsyncs the parent of an existing directory, because an earlier process may have died between creating the directory
/// and that fsync. Skips a parent that this process may not write to or that cannot be synced at all, where no such
/// fsync can be outstanding.
fn sync_existing<F: Fs>(fs: &F, dir: &Path) -> Result<(), StorageError> {
    use io::ErrorKind::{InvalidInput, PermissionDenied, Unsupported};
    let parent = match dir.parent() {
        Some(parent) if parent.as_os_str().is_empty() => Path::new("."),
        Some(parent) => parent,
        None => return Ok(()),
    };
    if fs.check_writable(parent).is_err() {
        return Ok(());
    }
    match fs.sync_dir(parent) {
        Err(e) if matches!(e.kind(), InvalidInput | PermissionDenied | Unsupported) => Ok(()),
        synced => synced.on("sync", parent),
    }
}

/// Reads a small file, or returns `None` if it does not exist. A file longer than `max` bytes counts as corrupt.
pub(crate) fn read_bytes<F: Fs>(
    fs: &F,
    path: &Path,
    max: u64,
) -> Result<Option<Vec<u8>>, StorageError> {
    let reader = match fs.open_read_disk(path, 0) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(None),
        other => other.on("open", path)?,
    };
    let mut raw = Vec::new();
    reader
        .take(max + 1)
        .read_to_end(&mut raw)
        .on("read", path)?;
    if raw.len() as u64 > max {
        return Err(StorageError::corrupt(path, max, "the file is too long"));
    }
    Ok(Some(raw))
}

/// Reads a small text file, or returns `None` if it does not exist. Invalid UTF-8 or more than `max` bytes counts as
/// corrupt.
pub(crate) fn read_text<F: Fs>(
    fs: &F,
    path: &Path,
    max: u64,
) -> Result<Option<String>, StorageError> {
    let Some(raw) = read_bytes(fs, path, max)? else {
        return Ok(None);
    };
    match String::from_utf8(raw) {
        Ok(text) => Ok(Some(text)),
        Err(e) => {
            let at = e.utf8_error().valid_up_to() as u64;
            Err(StorageError::corrupt(path, at, "the file is not text"))
        }
    }
}

/// Returns the bytes of `w`, followed by their checksum.
pub(crate) fn with_checksum(w: Writer) -> Vec<u8> {
    let mut raw = w.into_vec();
    raw.extend(adler32(&raw.as_slice()).to_be_bytes());
    raw
}

/// Reverses [`with_checksum`]. Returns `None` if the checksum is wrong.
pub(crate) fn verify_checksum(raw: &[u8]) -> Option<Reader> {
    let (body, checksum) = raw.split_last_chunk()?;
    (adler32(&body).to_be_bytes() == *checksum)
        .then(|| Reader::unlimited(Bytes::copy_from_slice(body)))
}

fn tmp_path(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".tmp");
    name.into()
}
