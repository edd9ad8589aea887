//! Crash recovery: rebuilds a server's state from a snapshot and the transaction log.
//!
//! # The problem
//!
//! A server acknowledges a transaction only after fsync, and the ensemble relies on it to still have that transaction
//! after a restart. Recovery can find two kinds of invalid data. A *torn write* is what a crash leaves of a write that
//! was never synced. It was never acknowledged, so dropping it is safe. *Damage* is data that was durable and is now
//! corrupt or missing. Dropping it could lose a committed transaction and let the server vote with an incomplete
//! history. Recovery must tell the two apart, and is stricter about this than Apache's `FileTxnSnapLog.restore`.
//!
//! # The algorithm
//!
//! [`scan`] feeds a [`RecoverySink`] in these steps:
//!
//! 1. If a snapshot installation was committed but not finished (see `install`), load that snapshot and stop. All other
//!    snapshots and logs belong to the history that it replaces.
//! 2. Try the snapshots from newest to oldest. The *base* is the first that parses, has valid checksums and is accepted
//!    by the sink, which may verify the tree digest. A corrupt snapshot is skipped; an I/O error aborts recovery.
//! 3. If there is no snapshot file and no log record, the directory is empty. Otherwise a missing base is an error,
//!    unless the oldest corrupt snapshot is a `snapshot.0` too short to hold more than the initial tree, or there is a
//!    log and `snapshot.trust.empty` is set. The base is then the initial tree, at zxid 0.
//! 4. Replay the log records after the base. Each zxid must be the successor of the previous one (at first, of the
//!    base), or counter 1 of a later epoch.
//! 5. Check that the base or the replay included the last transaction of every skipped snapshot. If not, part of the
//!    history existed only in a corrupt file, and recovery fails.
//!
//! Truncation and the inspection tools run the same scan, optionally with a zxid limit. The scan then ignores snapshots
//! that may contain later transactions, and stops the replay at the limit.
//!
//! # Torn writes and damage
//!
//! A crash omits bytes but does not alter them, and unwritten log space reads as zeros. Each log header that Quorate
//! writes also holds a *watermark*, an offset up to which the file is known to have been synced. On this basis,
//! `txnlog::reader` classifies the bytes after the last valid record of a file:
//!
//! - Nothing, or only zeros: the clean end of the file.
//! - An incomplete record with nothing after it: a torn write.
//! - An invalid record at or after the watermark that overlaps a sector of zeros: a torn write, even if valid records
//!   follow, because the sectors of one batch can reach the disk in any order.
//! - Anything else, including a complete last record with a wrong checksum: damage.
//!
//! `txnlog::recover` adds two rules. Damage is skipped if the base provably contains every affected transaction. A torn
//! write in an earlier file counts as damage unless the next record continues the same epoch without a gap.
//!
//! The log alone cannot reveal that its end was cut off or zeroed, or that the end of an epoch is missing. So `evidence`
//! compares the result with the mark and the timeline, and the sink compares its tree with the last digest in the log.
//!
//! # Invariants
//!
//! - The scan never writes. `repair` truncates the torn write, sets skipped snapshots aside and finishes an
//!   installation only after the scan and the epoch checks have succeeded, so a rejected directory is left unchanged.
//! - The sink receives transactions in zxid order, without gaps within an epoch.
//! - Recovered transactions are durable. After a failed fsync the page cache can hold data that the disk lacks, so the
//!   log after the watermark is read with direct I/O where available. `repair` then syncs the last log file and both
//!   directories.
//!
//! # What is left out
//!
//! - Commit status. The whole log is replayed; Zab later commits or truncates the uncommitted tail.
//! - Repair of damage. The caller either stops, or runs without a vote until a leader has sent a snapshot (see
//!   `Storage::continue_without_data`).
//! - Detection of a loss that the mark shares: a whole directory that was replaced by an old copy, or damage to the
//!   transactions that were flushed between the last fsync of the mark and a power loss.

use std::path::Path;

use bytes::Bytes;
use zk_wire::recovery::RecoverySink;
use zk_wire::snapshot::{NodeRecords, SnapshotItem};
use zk_wire::timeline::Timeline;
use zk_wire::txn::Txn;
use zk_wire::{Epoch, Zxid};

use crate::error::{IoContext, StorageError};
use crate::files::{self, Dirs};
use crate::fs::Fs;
use crate::install::{self, PendingInstall};
use crate::snapshot::compressed::Compression;
use crate::snapshot::format::SnapshotName;
use crate::snapshot::pristine;
use crate::snapshot::reader::{self, Trailer};
use crate::txnlog::format as log_format;
use crate::txnlog::recover::{ChainEnd, LogChain, TornTail};

/// The result of a recovery.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Recovered {
    /// The last zxid of the recovered history, or [`Zxid::ZERO`] if the history is empty.
    pub last_zxid: Zxid,
    /// The highest zxid in the files that is known to be committed.
    pub committed: Zxid,
    /// The identity of the history.
    pub timeline: Timeline,
    /// Whether the files were read to their end without a hole or corruption. A damaged history is then a valid prefix.
    pub fully_read: bool,
    /// The zxid of the snapshot that was loaded, if any.
    pub snapshot_zxid: Option<Zxid>,
    /// The accepted epoch, or `None` if there is neither an `acceptedEpoch` file nor any history.
    pub accepted_epoch: Option<Epoch>,
    /// The value of `currentEpoch`, or the epoch of the last transaction if that is later and was accepted.
    pub current_epoch: Option<Epoch>,
    /// Whether the directory has neither a snapshot nor a transaction.
    pub empty: bool,
    /// Whether the history is known to be complete: data was recovered, or an `initialize` file permits an empty
    /// directory. If false, the server may have lost acknowledged writes.
    pub trusted: bool,
    /// The torn write that recovery truncated from the end of the log, if any.
    pub torn_tail: Option<TornTail>,
}

/// The result of a read-only scan: the extent of the history, and the cleanup that `repair` must do.
#[derive(Debug, Default)]
pub(crate) struct Scan {
    pub(crate) snapshot: Option<Zxid>,
    pub(crate) last: Zxid,
    pub(crate) end: ChainEnd,
    pub(crate) pending: Option<PendingInstall>,
    /// File names of corrupt snapshots that were skipped without losing a transaction.
    pub(crate) skipped_snapshots: Vec<String>,
    /// Whether the log was replayed onto the initial tree because no snapshot was usable. `repair` must then write
    /// `snapshot.0`.
    pub(crate) log_alone: bool,
    /// The adjacent zxids of the history that are in different epochs.
    pub(crate) epoch_changes: Vec<(Zxid, Zxid)>,
}

/// A corrupt snapshot that the scan skipped.
struct CorruptSnapshot {
    file: String,
    /// The zxid of the last transaction that the snapshot contained.
    last_zxid: Zxid,
    damage: StorageError,
    /// Whether this is a `snapshot.0` too short to hold more than the built-in znodes. A crash soon after the first
    /// start can leave that file incomplete.
    was_empty: bool,
    /// Whether the log replay included the snapshot's last transaction.
    logged: bool,
}

/// Options for scanning a data directory.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct ScanOptions {
    /// The highest zxid to include, or `None` for the entire history.
    pub(crate) limit: Option<Zxid>,
    /// Whether a log that starts at the first transaction may be replayed without a snapshot (`snapshot.trust.empty`).
    pub(crate) trusts_log_alone: bool,
    /// Whether a server may be appending to the log.
    pub(crate) is_live: bool,
}

/// Loads the newest valid snapshot and replays the log into `sink`, up to the limit if one is set. Never writes.
pub(crate) fn scan<F: Fs>(
    fs: &F,
    dirs: &Dirs,
    options: ScanOptions,
    sink: &mut dyn RecoverySink,
) -> Result<Scan, StorageError> {
    let pending = install::pending(fs, &dirs.snap)?;
    if let Some(pending) = pending {
        load(fs, pending.zxid, &pending.file, None, sink)?;
        return Ok(Scan {
            snapshot: Some(pending.zxid),
            last: pending.zxid,
            pending: Some(pending),
            ..Scan::default()
        });
    }
    let (base, mut skipped) = newest_snapshot(fs, dirs, options.limit, sink)?;
    let logs = files::logs(fs, &dirs.log)?;
    let start = base.unwrap_or(Zxid::ZERO);
    let chain = || {
        let chain = LogChain::new(fs, dirs.log.clone(), &logs, start);
        let chain = if options.is_live {
            chain.live()
        } else {
            chain.uncached()
        };
        chain.up_to(options.limit.unwrap_or(Zxid::from_u64(u64::MAX)))
    };
    if base.is_none() {
        let mut any = chain().unanchored();
        let first = any.next()?.map(|record| record.txn.header.zxid);
        if first.is_none() && skipped.is_empty() {
            return Ok(Scan {
                end: any.into_end(),
                ..Scan::default()
            });
        }
        let began_empty = skipped.first().is_some_and(|oldest| oldest.was_empty);
        if let Some(why) = missing_base_reason(first, began_empty, options.trusts_log_alone) {
            return Err(match skipped.pop() {
                Some(newest) => newest.damage.with_context(&why),
                None => StorageError::Missing {
                    path: dirs.snap.join("snapshot.*"),
                    reason: why,
                },
            });
        }
        load_initial_tree(dirs, sink)?;
    }
    let mut chain = chain();
    let epoch_changes = replay(&mut chain, dirs, &mut skipped, sink)?;
    let last = chain.last();
    if let Some(lost) = skipped
        .iter()
        .rposition(|s| !s.logged && s.last_zxid > start)
    {
        let why = format!(
            "the older snapshots and the log end with {last}, so the later transactions in this snapshot \
             would be lost"
        );
        return Err(skipped.swap_remove(lost).damage.with_context(&why));
    }
    Ok(Scan {
        snapshot: Some(start),
        last,
        end: chain.into_end(),
        pending: None,
        skipped_snapshots: skipped.into_iter().map(|snapshot| snapshot.file).collect(),
        log_alone: base.is_none(),
        epoch_changes,
    })
}

/// Passes the log to `sink`, and marks the skipped snapshots that it covers. Returns [`Scan::epoch_changes`].
fn replay<F: Fs>(
    chain: &mut LogChain<F>,
    dirs: &Dirs,
    skipped: &mut [CorruptSnapshot],
    sink: &mut dyn RecoverySink,
) -> Result<Vec<(Zxid, Zxid)>, StorageError> {
    let (mut previous, mut epoch_changes) = (chain.last(), Vec::new());
    while let Some(record) = chain.next()? {
        let zxid = record.txn.header.zxid;
        assert!(
            log_format::follows(previous, zxid),
            "{zxid} is replayed after {previous}"
        );
        if zxid.epoch() != previous.epoch() {
            epoch_changes.push((previous, zxid));
        }
        previous = zxid;
        for snapshot in &mut *skipped {
            snapshot.logged |= snapshot.last_zxid == zxid;
        }
        sink.txn(record.txn, record.raw).map_err(|why| {
            let (name, end) = chain.position().unwrap_or_default();
            let why = format!("cannot apply the transaction before this offset: {why}");
            StorageError::corrupt(&log_format::path(&dirs.log, name), end, why)
        })?;
    }
    Ok(epoch_changes)
}

/// Explains why a log that starts at `first` cannot be recovered without a readable snapshot. Returns `None` if
/// recovery can start from the initial tree.
fn missing_base_reason(
    first: Option<Zxid>,
    began_empty: bool,
    trusts_log_alone: bool,
) -> Option<String> {
    match first {
        None if began_empty => None,
        None => Some("there is no log".to_owned()),
        Some(first) if !log_format::follows(Zxid::ZERO, first) => Some(format!(
            "the log begins with {first}, and the transactions before it are missing"
        )),
        Some(_) if began_empty || trusts_log_alone => None,
        Some(first) => Some(format!(
            "the log begins with {first}, and there is no snapshot of the transactions before it; if there \
             were none, set snapshot.trust.empty=true to start with the log alone"
        )),
    }
}

/// Loads the initial tree, which has only the built-in znodes, into `sink`.
fn load_initial_tree(dirs: &Dirs, sink: &mut dyn RecoverySink) -> Result<(), StorageError> {
    sink.begin(Zxid::ZERO);
    let taken = pristine::items(&mut |item| sink.item(item)).and_then(|()| sink.end_snapshot(None));
    taken.map_err(|why| StorageError::corrupt(&dirs.snap, 0, why))
}

/// Loads the newest valid snapshot within `limit`. Returns its zxid, and the newer, corrupt snapshots from oldest to
/// newest.
fn newest_snapshot<F: Fs>(
    fs: &F,
    dirs: &Dirs,
    limit: Option<Zxid>,
    sink: &mut dyn RecoverySink,
) -> Result<(Option<Zxid>, Vec<CorruptSnapshot>), StorageError> {
    let mut skipped = Vec::new();
    let mut found = None;
    for SnapshotName {
        zxid,
        compression,
        file,
    } in files::snapshots(fs, &dirs.snap)?
    {
        if limit.is_some_and(|limit| zxid > limit) {
            continue;
        }
        let path = dirs.snap.join(&file);
        match load(fs, zxid, &path, compression, sink) {
            Ok(trailer) if limit.is_some_and(|limit| trailer.highest_zxid(zxid) > limit) => {}
            Ok(_) => {
                found = Some(zxid);
                break;
            }
            Err(damage) if damage.is_corrupt() => {
                tracing::warn!(%damage, "cannot read a snapshot; trying an older one");
                let len = fs.len(&path).on("access", &path)?.unwrap_or(0);
                skipped.push(CorruptSnapshot {
                    was_empty: zxid == Zxid::ZERO && len <= pristine::FILE_LEN,
                    last_zxid: last_zxid_in_snapshot(fs, zxid, &path, compression)?,
                    file,
                    damage,
                    logged: false,
                });
            }
            Err(other) => return Err(other),
        }
    }
    skipped.reverse();
    Ok((found, skipped))
}

/// Returns the last transaction of a corrupt snapshot, normally the zxid in its file name. A leader's first snapshot is
/// named with counter 0 of its epoch, which is not a transaction; the zxid in the file's trailer is then used if
/// readable.
fn last_zxid_in_snapshot<F: Fs>(
    fs: &F,
    zxid: Zxid,
    path: &Path,
    compression: Option<Compression>,
) -> Result<Zxid, StorageError> {
    if zxid.counter() > 0 || compression.is_some() {
        return Ok(zxid);
    }
    let reported = reader::last_txn(fs, path)?;
    // #[gamma::skip(relational.lt_to_le, reason = "equal zxids give the same result")]
    Ok(reported.filter(|reported| *reported < zxid).unwrap_or(zxid))
}

fn load<F: Fs>(
    fs: &F,
    zxid: Zxid,
    path: &Path,
    compression: Option<Compression>,
    sink: &mut dyn RecoverySink,
) -> Result<Trailer, StorageError> {
    sink.begin(zxid);
    let trailer = reader::read_into(fs, path, compression, sink)?;
    sink.end_snapshot(trailer.digest)
        .map_err(|why| StorageError::corrupt(path, 0, why))?;
    Ok(trailer)
}

/// A recovery sink that discards its input, for scans that only validate.
#[derive(Debug, Default)]
pub(crate) struct Discard;

impl RecoverySink for Discard {
    fn begin(&mut self, _: Zxid) {}

    fn item(&mut self, _: SnapshotItem) -> Result<(), String> {
        Ok(())
    }

    fn nodes(&mut self, _: NodeRecords) -> Result<(), String> {
        Ok(())
    }

    fn end_snapshot(&mut self, _: Option<(Zxid, u64)>) -> Result<(), String> {
        Ok(())
    }

    fn txn(&mut self, _: Txn, _: Bytes) -> Result<(), String> {
        Ok(())
    }
}
