//! The purge hold, by which a backup agent asks the server to keep the files that it has not uploaded yet.
//!
//! A hold is an empty file `quorate.hold.<backup>.<hex zxid>` beside the snapshots, so it survives restarts.
//! The purge after each snapshot keeps the newest snapshot at or before that zxid, and all later files. The server's
//! availability comes first: a hold that exceeds its limits is ignored, and so is any hold when space is short. Once its
//! snapshot is gone, a hold has no effect on purges until the agent moves it.
//!
//! A server with a hold also asks its leader for the log in place of a snapshot, which would leave a gap in the backup.

use std::ops::Range;
use std::path::Path;

use zk_wire::Zxid;

use crate::error::{IoContext, StorageError};
use crate::files::{Dirs, obsolete_logs};
use crate::fs::Fs;
use crate::snapshot::format::SnapshotName;
use crate::txnlog::format as log_format;
use crate::{durable, files, mark};

const PREFIX: &str = "quorate.hold.";

/// The maximum number of additional snapshots that a hold keeps. It bounds the cost of measuring the directory.
const SNAPSHOTS_MAX: usize = 100;

/// A volume must have this many free bytes for each held byte, so a hold takes at most a quarter of the available space.
const FREE_PER_HELD: u64 = 3;

/// Sets or removes the hold of `backup`, an alphanumeric id, in the snapshot directory `dir`. Returns whether it had one.
/// Creates no file in the directory of a server that does not know holds.
///
/// # Errors
/// Fails on an I/O error.
pub fn replace<F: Fs>(
    fs: &F,
    dir: &Path,
    backup: &str,
    hold: Option<Zxid>,
) -> Result<bool, StorageError> {
    let (names, prefix) = (fs.list(dir).on("list", dir)?, format!("{PREFIX}{backup}."));
    let new = hold.map(|zxid| format!("{prefix}{:x}", zxid.as_u64()));
    if let Some(name) = new.as_ref().filter(|name| !names.contains(name))
        && names.iter().any(|name| name == mark::FILE)
    {
        let file = dir.join(name);
        fs.create(&file).on("create", &file)?;
    }
    let mut old = names
        .iter()
        .filter(|name| name.starts_with(&prefix))
        .peekable();
    let had_hold = old.peek().is_some();
    for name in old.filter(|name| Some(*name) != new.as_ref()) {
        durable::remove(fs, &dir.join(name))?;
    }
    Ok(had_hold)
}

/// Whether the snapshot directory `dir` has a hold.
pub(crate) fn exists<F: Fs>(fs: &F, dir: &Path) -> Result<bool, StorageError> {
    let names = fs.list(dir).on("list", dir)?;
    Ok(names.iter().any(|name| parse_name(name).is_some()))
}

fn parse_name(name: &str) -> Option<Zxid> {
    let (_, digits) = name.strip_prefix(PREFIX)?.split_once('.')?;
    u64::from_str_radix(digits, 16).ok().map(Zxid::from_u64)
}

/// Returns the oldest snapshot to keep. That is `retained`, unless a hold needs an older one and is within its limits.
/// `names` is the listing of the snapshot directory.
pub(crate) fn oldest_kept<F: Fs>(
    fs: &F,
    dirs: &Dirs,
    names: &[String],
    retained: Zxid,
) -> Result<Zxid, StorageError> {
    let snapshots = files::snapshots_among(names);
    let mut oldest = retained;
    for name in names {
        if let Some(hold) = parse_name(name).filter(|hold| *hold < retained)
            && let Some(base) = snapshots.iter().map(|s| s.zxid).find(|zxid| *zxid <= hold)
        {
            let file = dirs.snap.join(name);
            if is_within_limits(fs, dirs, &snapshots, base..retained)? {
                tracing::info!(
                    ?file,
                    "keeping old files until a backup agent has uploaded them; if that backup has ended, delete its hold"
                );
                oldest = oldest.min(base);
            } else {
                tracing::warn!(
                    ?file,
                    "a backup agent is too far behind; purging the transactions after {hold} leaves a gap in its backup"
                );
            }
        }
    }
    Ok(oldest)
}

/// Whether the server can afford to keep the snapshots in the range `held`, with their logs.
fn is_within_limits<F: Fs>(
    fs: &F,
    dirs: &Dirs,
    snapshots: &[SnapshotName],
    held: Range<Zxid>,
) -> Result<bool, StorageError> {
    let snapshots = snapshots
        .iter()
        .filter(|snapshot| held.contains(&snapshot.zxid));
    let snapshot_bytes: u64 = (snapshots.clone())
        .map(|snapshot| fs.allocated(&dirs.snap.join(&snapshot.file)))
        .sum();
    let logs = files::logs(fs, &dirs.log)?;
    let log_bytes: u64 = (logs.iter().take(obsolete_logs(&logs, held.end)))
        .skip(obsolete_logs(&logs, held.start))
        .map(|first| fs.allocated(&log_format::path(&dirs.log, *first)))
        .sum();
    let bytes = snapshot_bytes + log_bytes;
    let volumes = fs.volume(&dirs.snap).zip(fs.volume(&dirs.log));
    let fits = volumes.is_some_and(|(data, log)| {
        let on_data = if data.id == log.id {
            bytes
        } else {
            snapshot_bytes
        };
        on_data <= data.free / FREE_PER_HELD && log_bytes <= log.free / FREE_PER_HELD
    });
    Ok(fits && snapshots.count() <= SNAPSHOTS_MAX)
}
