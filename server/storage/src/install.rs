//! Atomically replaces all snapshots and logs with a snapshot from the leader (SNAP).
//!
//! The old log files must not survive, because records after the new snapshot's zxid may belong to an abandoned branch
//! of the history. They cannot be removed first either, because a crash would then lose data. So a marker file is the
//! commit point: the snapshot is made durable under a temporary name, and then the marker is written. From then on only
//! the new snapshot counts. After a crash, recovery finishes the remaining renames and removals.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use zk_wire::Zxid;

use crate::durable;
use crate::error::{IoContext, StorageError};
use crate::files;
use crate::fs::Fs;
use crate::outvoted;
use crate::recovery::Dirs;
use crate::snapshot::format as snap_format;
use crate::snapshot::writer::{self, TrailerSections};

const MARKER: &str = "quorate.install";
const TMP: &str = "quorate-install.tmp";
const MARKER_LEN_MAX: u64 = 64;
/// Name prefix of the directory that damaged files are moved to. The suffix is the zxid that the server continued from.
const SET_ASIDE_PREFIX: &str = "quorate-set-aside";
/// The keyword in the marker file `quorate.install` that means: move the old files to a subdirectory instead of
/// removing them.
const SET_ASIDE_KEYWORD: &str = "aside";

/// Selects whether a snapshot installation removes or keeps the files that it replaces.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OldFiles {
    /// Delete the replaced files.
    Remove,
    /// Move the replaced files to a subdirectory, because they are damaged and an administrator may want to inspect
    /// them.
    SetAside,
}

/// A snapshot installation whose commit point (the marker file `quorate.install`) is on disk, but whose renames and
/// removals may be unfinished.
#[derive(Debug, Clone)]
pub(crate) struct PendingInstall {
    pub(crate) zxid: Zxid,
    pub(crate) old: OldFiles,
    /// The current path of the new snapshot: its temporary or its final name.
    pub(crate) file: PathBuf,
}

/// Durably installs a snapshot and removes or sets aside all other snapshots and logs.
pub(crate) fn install<F: Fs>(
    fs: &F,
    dirs: &Dirs,
    body: impl IntoIterator<Item = Bytes>,
    sections: TrailerSections,
    old: OldFiles,
) -> Result<(), StorageError> {
    let tmp = dirs.snap.join(TMP);
    writer::write(fs, &tmp, body, sections)?;
    // The temporary snapshot's directory entry must be durable before the marker file commits the installation.
    durable::sync_parent(fs, &tmp)?;
    let zxid = sections.last_zxid;
    let text = match old {
        OldFiles::Remove => format!("{:x}\n", zxid.as_u64()),
        OldFiles::SetAside => format!("{:x} {SET_ASIDE_KEYWORD}\n", zxid.as_u64()),
    };
    durable::replace(fs, &dirs.snap.join(MARKER), text.as_bytes())?;
    let file = tmp;
    finish(fs, dirs, &PendingInstall { zxid, old, file })
}

/// Returns the installation that a crash interrupted after its commit point, if any.
pub(crate) fn pending<F: Fs>(
    fs: &F,
    snap_dir: &Path,
) -> Result<Option<PendingInstall>, StorageError> {
    let marker = snap_dir.join(MARKER);
    let Some(text) = durable::read_text(fs, &marker, MARKER_LEN_MAX)? else {
        return Ok(None);
    };
    let (number, old) = match text.trim().split_once(' ') {
        Some((number, SET_ASIDE_KEYWORD)) => (number, OldFiles::SetAside),
        _ => (text.trim(), OldFiles::Remove),
    };
    let zxid = u64::from_str_radix(number, 16)
        .map_err(|_| StorageError::corrupt(&marker, 0, format!("{text:?} is not a zxid")))?;
    let zxid = Zxid::from_u64(zxid);
    let tmp = snap_dir.join(TMP);
    let file = match fs.len(&tmp).on("access", &tmp)? {
        Some(_) => tmp,
        None => snap_format::path(snap_dir, zxid),
    };
    Ok(Some(PendingInstall { zxid, old, file }))
}

/// Completes a snapshot installation whose marker file is on disk: renames the snapshot, disposes of the old files and
/// removes the marker. Can be repeated after a crash.
pub(crate) fn finish<F: Fs>(
    fs: &F,
    dirs: &Dirs,
    pending: &PendingInstall,
) -> Result<(), StorageError> {
    let path = snap_format::path(&dirs.snap, pending.zxid);
    let aside = set_aside_dir_name(pending.zxid);
    let put_away = |dir: &Path, file: &str| match pending.old {
        OldFiles::Remove => durable::remove(fs, &dir.join(file)),
        OldFiles::SetAside => set_aside(fs, dir, &aside, file),
    };
    if pending.file != path {
        // The rename would overwrite a damaged snapshot with the same zxid, so set that snapshot aside first.
        if pending.old == OldFiles::SetAside && fs.len(&path).on("access", &path)?.is_some() {
            let name = format!("snapshot.{:x}", pending.zxid.as_u64());
            put_away(&dirs.snap, &name)?;
        }
        durable::publish(fs, &pending.file, &path)?;
    }
    for first in files::logs(fs, &dirs.log)? {
        put_away(&dirs.log, &format!("log.{:x}", first.as_u64()))?;
    }
    fs.sync_dir(&dirs.log).on("sync", &dirs.log)?;
    for snapshot in files::snapshots(fs, &dirs.snap)? {
        if dirs.snap.join(&snapshot.file) != path {
            put_away(&dirs.snap, &snapshot.file)?;
        }
    }
    // The old files are gone, so clear any record that they had diverged from the quorum. A crash here is safe: while
    // `quorate.install` exists, recovery uses only the new snapshot.
    outvoted::clear(fs, &dirs.snap)?;
    fs.sync_dir(&dirs.snap).on("sync", &dirs.snap)?;
    durable::remove(fs, &dirs.snap.join(MARKER))?;
    fs.sync_dir(&dirs.snap).on("sync", &dirs.snap)
}

/// Returns the name of the directory for files that are set aside when the server continues from `zxid`.
pub(crate) fn set_aside_dir_name(zxid: Zxid) -> String {
    format!("{SET_ASIDE_PREFIX}.{:x}", zxid.as_u64())
}

/// Moves `file` from `dir` into the subdirectory `aside`. The new name is durable on return; the caller must sync
/// `dir`.
pub(crate) fn set_aside<F: Fs>(
    fs: &F,
    dir: &Path,
    aside: &str,
    file: &str,
) -> Result<(), StorageError> {
    let (from, to) = (dir.join(file), dir.join(aside));
    durable::create_dirs(fs, &to)?;
    let to = to.join(file);
    tracing::warn!(file = %from.display(), to = %to.display(), "setting a file aside");
    fs.rename(&from, &to).on("rename", &from)?;
    durable::sync_parent(fs, &to)
}
