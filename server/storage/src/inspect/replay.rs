//! Read-only replay of a data directory up to a given zxid, and listing of its files.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use zk_wire::Zxid;
use zk_wire::recovery::RecoverySink;
use zk_wire::timeline::Timeline;
use zk_wire::txn::Txn;

use crate::error::{IoContext, StorageError};
use crate::evidence::Evidence;
use crate::files;
use crate::fs::{Fs, StdFs};
use crate::recovery::{self, ScanOptions};
use crate::snapshot::format as snap_format;
use crate::snapshot::reader::looks_complete;
use crate::timeline;
use crate::txnlog::format as log_format;
use crate::txnlog::recover::{LogChain, LogPosition, LogRecord};

/// Metadata of a snapshot file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SnapshotFile {
    /// The path of the snapshot file.
    pub path: PathBuf,
    /// The zxid in the file name.
    pub zxid: Zxid,
    /// The file size in bytes.
    pub len: u64,
    /// Whether the file ends with the snapshot end marker. Checksums are not verified. Always false for a compressed
    /// file.
    pub complete: bool,
    /// Whether the file is compressed, in which case its last bytes do not show whether it is complete.
    pub compressed: bool,
}

use crate::files::Dirs;

/// The outcome of a replay.
#[derive(Debug)]
pub struct Replayed {
    /// The zxid of the snapshot that was loaded, or `None` if the directory has neither a snapshot nor a transaction.
    pub snapshot: Option<Zxid>,
    /// The last zxid in the replayed state.
    pub last: Zxid,
    /// The reason why a server would not trust the whole history, such as a missing newest log. `None` after a replay
    /// with a limit.
    pub damage: Option<StorageError>,
}

/// Loads a snapshot and replays the log into `sink` as recovery does, up to and including `limit`. `data` and `log`
/// directly contain the files (usually the `version-2` directories).
///
/// # Errors
/// Fails on an I/O error, or on damage that recovery would reject.
pub fn replay<F: Fs>(
    fs: &F,
    data: &Path,
    log: &Path,
    limit: Option<Zxid>,
    sink: &mut dyn RecoverySink,
) -> Result<Replayed, StorageError> {
    let dirs = Dirs {
        snap: data.to_owned(),
        log: log.to_owned(),
    };
    let extent = ScanOptions {
        limit,
        is_live: true,
        ..ScanOptions::default()
    };
    // Read the mark first, because a running server keeps raising it.
    let evidence = limit.is_none().then(|| Evidence::read(fs, &dirs.snap));
    let evidence = evidence.transpose()?;
    let scan = recovery::scan(fs, &dirs, extent, sink)?;
    let damage = match evidence.map(|evidence| evidence.check_history(fs, &dirs, &scan)) {
        Some(Err(error)) if !error.is_damage() => return Err(error),
        checked => checked.and_then(Result::err),
    };
    Ok(Replayed {
        damage,
        snapshot: scan.snapshot,
        last: scan.last,
    })
}

/// Returns the `version-2` subdirectory of `dir` if it exists, and otherwise `dir` itself.
///
/// # Errors
/// Fails on an I/O error.
pub fn version_dir(dir: &Path) -> Result<PathBuf, StorageError> {
    let below = dir.join(crate::files::SUBDIR);
    let there = StdFs.is_dir(&below).on("access", &below)?;
    Ok(if there { below } else { dir.to_owned() })
}

/// Lists the snapshots in a directory, newest first.
///
/// # Errors
/// Fails on an I/O error.
pub fn snapshots(dir: &Path) -> Result<Vec<SnapshotFile>, StorageError> {
    let mut found = Vec::new();
    for name in files::snapshots(&StdFs, dir)? {
        let path = dir.join(name.file);
        let complete = match looks_complete(&StdFs, &path) {
            // A running server has purged it since the listing.
            Err(_) if StdFs.len(&path).on("access", &path)?.is_none() => continue,
            other => other?,
        };
        found.push(SnapshotFile {
            len: StdFs.len(&path).on("access", &path)?.unwrap_or(0),
            complete: name.compression.is_none() && complete,
            compressed: name.compression.is_some(),
            zxid: name.zxid,
            path,
        });
    }
    Ok(found)
}

/// Reads the timeline in a snapshot directory. Returns an empty timeline if the file is missing or damaged.
///
/// # Errors
/// Fails on an I/O error.
pub fn stored_timeline(dir: &Path) -> Result<Timeline, StorageError> {
    let read = timeline::read(&StdFs, &dir.join(timeline::FILE));
    Ok(StorageError::none_if_damaged(read)?.unwrap_or_default())
}

/// A transaction that was read from the log.
#[derive(Debug)]
pub struct LoggedTxn {
    /// The decoded transaction.
    pub txn: Txn,
    /// The serialized transaction.
    pub raw: Bytes,
    /// The start of its record.
    pub position: LogPosition,
}

/// Iterates over the logged transactions from `first` through `last`, and ends after an error. Starts later than `first`
/// if the log does. The server may be running; transactions that it has not written yet are then missing.
///
/// Reading starts at the nearest of the `known` positions from earlier reads, or else at the start of a file.
///
/// # Errors
/// Fails on an I/O error.
pub fn transactions<F: Fs>(
    fs: &F,
    log: &Path,
    first: Zxid,
    last: Zxid,
    known: &[LogPosition],
) -> Result<impl Iterator<Item = Result<LoggedTxn, StorageError>> + use<F>, StorageError> {
    let names = files::logs(fs, log)?;
    let base = Zxid::from_u64(first.as_u64().saturating_sub(1));
    let mut chain = LogChain::new(fs, log.to_owned(), &names, base)
        .unanchored()
        .live()
        .up_to(last);
    if let Some(nearest) = known.iter().filter(|position| position.zxid <= first).max() {
        chain.skip_to(*nearest)?;
    }
    let mut remaining = Some(chain);
    Ok(std::iter::from_fn(move || {
        let chain = remaining.as_mut()?;
        let LogRecord { txn, raw } = match chain.next() {
            Ok(record) => record?,
            Err(error) => {
                remaining = None;
                return Some(Err(error));
            }
        };
        let (file, end) = chain.position()?;
        let position = LogPosition {
            zxid: txn.header.zxid,
            file,
            offset: end - log_format::record_len(&raw),
        };
        Some(Ok(LoggedTxn { txn, raw, position }))
    }))
}

/// Returns the first zxid of the newest log file in `dir`.
///
/// # Errors
/// Fails if the directory cannot be listed.
pub fn newest_log(dir: &Path) -> Result<Option<Zxid>, StorageError> {
    Ok(files::logs(&StdFs, dir)?.pop())
}

/// Returns the first zxid of the oldest log file in a directory, or `None` if there is no log.
///
/// # Errors
/// Fails if the directory cannot be listed.
pub fn oldest_log(dir: &Path) -> Result<Option<Zxid>, StorageError> {
    Ok(files::logs(&StdFs, dir)?.first().copied())
}

/// Whether `dir` exists and contains a snapshot or a log file.
///
/// # Errors
/// Fails on an I/O error.
pub fn has_data(dir: &Path) -> Result<bool, StorageError> {
    files::has_data(&StdFs, dir)
}

/// Parses the zxid from the name of a snapshot or log file. Returns `None` for any other name.
#[must_use]
pub fn zxid_in_name(name: &str) -> Option<Zxid> {
    let snapshot = snap_format::parse_name(name).map(|name| name.zxid);
    snapshot.or_else(|| log_format::parse_name(name))
}
