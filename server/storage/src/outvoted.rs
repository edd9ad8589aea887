//! The marker file `quorate.outvoted`, which records that this server's data differs from that of a quorum.
//!
//! The marker is written before the server acts on the divergence, and is removed together with the diverged files. A
//! server that crashes in between therefore does not serve that data again.

use std::path::{Path, PathBuf};

use crate::durable;
use crate::error::{IoContext, StorageError};
use crate::fs::Fs;
use crate::install;

const FILE: &str = "quorate.outvoted";

fn path(snap_dir: &Path) -> PathBuf {
    snap_dir.join(FILE)
}

/// Durably marks the directory as diverged from the quorum.
pub(crate) fn mark<F: Fs>(fs: &F, snap_dir: &Path) -> Result<(), StorageError> {
    durable::replace(fs, &path(snap_dir), b"a quorum has other data\n")
}

/// Fails if the directory is marked as diverged, unless a committed snapshot installation is replacing its data.
pub(crate) fn check<F: Fs>(fs: &F, snap_dir: &Path) -> Result<(), StorageError> {
    let file = path(snap_dir);
    let is_marked = fs.len(&file).on("access", &file)?.is_some();
    if is_marked && install::pending(fs, snap_dir)?.is_none() {
        return Err(StorageError::Outvoted { file });
    }
    Ok(())
}

/// Removes the divergence marker. The removal is not durable until the directory is synced.
pub(crate) fn clear<F: Fs>(fs: &F, snap_dir: &Path) -> Result<(), StorageError> {
    durable::remove(fs, &path(snap_dir))
}
