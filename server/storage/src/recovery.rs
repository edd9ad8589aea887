//! What a directory holds: the newest whole snapshot and the transactions behind it
//! (`FileTxnSnapLog.restore`, stricter). A pure fold; what has to be repaired is only reported.
//!
//! A snapshot that cannot be read is passed over, if an older one and the log have everything that was in
//! it: the log contains the very transaction that it is named after. Otherwise a part of the history exists
//! nowhere else, and that is for a person to see.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use zk_wire::recovery::RecoverySink;
use zk_wire::snapshot::SnapshotItem;
use zk_wire::txn::Txn;
use zk_wire::{Epoch, Zxid};

use crate::error::{IoContext, StorageError};
use crate::files;
use crate::fs::Fs;
use crate::install::{self, Pending};
use crate::snapshot::compressed::Compression;
use crate::snapshot::format::SnapshotName;
use crate::snapshot::pristine;
use crate::snapshot::reader::{self, Trailer};
use crate::txnlog::format as log_format;
use crate::txnlog::recover::{ChainEnd, LogChain, TornTail};

/// What recovery found.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Recovered {
    /// The end of the history; [`Zxid::ZERO`] when empty.
    pub last_zxid: Zxid,
    /// The snapshot that was read.
    pub snapshot_zxid: Option<Zxid>,
    /// `acceptedEpoch`; `None` when there is neither the file nor a history.
    pub accepted_epoch: Option<Epoch>,
    /// `currentEpoch`, or the epoch of the last transaction when that is later and was accepted.
    pub current_epoch: Option<Epoch>,
    /// There is neither a snapshot nor a transaction.
    pub empty: bool,
    /// Not empty, or empty as it should be: a file `initialize` is there, or `db_autocreate` is on.
    /// A server that is not trusted may have lost what it acknowledged and must not vote.
    pub trusted: bool,
    /// What a crash left of the last write; it was cut off.
    pub torn_tail: Option<TornTail>,
}

/// The directories that hold the data.
#[derive(Debug, Clone)]
pub(crate) struct Dirs {
    pub(crate) snap: PathBuf,
    pub(crate) log: PathBuf,
}

/// What a scan found.
#[derive(Debug, Default)]
pub(crate) struct Scan {
    pub(crate) snapshot: Option<Zxid>,
    pub(crate) last: Zxid,
    pub(crate) end: ChainEnd,
    pub(crate) pending: Option<Pending>,
    /// Names of snapshots that cannot be read and are of no use any more.
    pub(crate) unread: Vec<String>,
    /// The log has everything from the first transaction on: what `snapshot` names is not written yet.
    pub(crate) log_alone: bool,
}

/// A snapshot that cannot be read.
struct Unread {
    file: String,
    /// The last transaction that was in it.
    held: Zxid,
    damage: StorageError,
    /// Whether it cannot have held more than the nodes that every server has: the first one, which a crash
    /// soon after the first start may have left unwritten.
    was_empty: bool,
    /// Whether the log has that transaction.
    logged: bool,
}

/// What to read.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Extent {
    /// The last transaction, if there is one that counts as the last.
    pub(crate) limit: Option<Zxid>,
    /// Whether a log from the first transaction on needs no snapshot.
    pub(crate) trusts_log_alone: bool,
}

/// Reads everything, up to the limit at most, and changes nothing.
pub(crate) fn scan<F: Fs>(
    fs: &F,
    dirs: &Dirs,
    extent: Extent,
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
    let (base, mut unread) = newest_snapshot(fs, dirs, extent.limit, sink)?;
    let logs = files::logs(fs, &dirs.log)?;
    let start = base.unwrap_or(Zxid::ZERO);
    let chain = || {
        let chain = LogChain::new(fs, dirs.log.clone(), &logs, start).uncached();
        chain.up_to(extent.limit.unwrap_or(Zxid::from_u64(u64::MAX)))
    };
    if base.is_none() {
        let mut any = chain().unanchored();
        let first = any.next()?.map(|record| record.txn.header.zxid);
        if first.is_none() && unread.is_empty() {
            return Ok(Scan {
                end: any.into_end(),
                ..Scan::default()
            });
        }
        let began_empty = unread.first().is_some_and(|oldest| oldest.was_empty);
        if let Some(why) = no_start(first, began_empty, extent.trusts_log_alone) {
            return Err(match unread.pop() {
                Some(newest) => newest.damage.because(&why),
                None => StorageError::Missing {
                    path: dirs.snap.join("snapshot.*"),
                    why,
                },
            });
        }
        begin_with_nothing(dirs, sink)?;
    }
    let mut chain = chain();
    while let Some(record) = chain.next()? {
        let zxid = record.txn.header.zxid;
        for snapshot in &mut unread {
            snapshot.logged |= snapshot.held == zxid;
        }
        sink.txn(record.txn, record.raw).map_err(|why| {
            let (name, end) = chain.position().unwrap_or_default();
            let why = format!("cannot apply the transaction before this offset: {why}");
            StorageError::corrupt(&log_format::path(&dirs.log, name), end, why)
        })?;
    }
    let last = chain.last();
    if let Some(lost) = unread.iter().rposition(|s| !s.logged && s.held > start) {
        let why = format!(
            "the older snapshots and the log end with {last}, so the later transactions in this snapshot \
             would be lost"
        );
        return Err(unread.swap_remove(lost).damage.because(&why));
    }
    Ok(Scan {
        snapshot: Some(start),
        last,
        end: chain.into_end(),
        pending: None,
        unread: unread.into_iter().map(|snapshot| snapshot.file).collect(),
        log_alone: base.is_none(),
    })
}

/// Why nothing can be made of a log that begins with `first`, where no snapshot can be read; `None` when
/// something can.
fn no_start(first: Option<Zxid>, began_empty: bool, trusts_log_alone: bool) -> Option<String> {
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

/// The state before any transaction.
fn begin_with_nothing(dirs: &Dirs, sink: &mut dyn RecoverySink) -> Result<(), StorageError> {
    sink.begin(Zxid::ZERO);
    let taken = pristine::items(&mut |item| sink.item(item)).and_then(|()| sink.end_snapshot(None));
    taken.map_err(|why| StorageError::corrupt(&dirs.snap, 0, why))
}

/// Loads the newest snapshot that is whole; gives it and the newer ones that are not, oldest first.
fn newest_snapshot<F: Fs>(
    fs: &F,
    dirs: &Dirs,
    limit: Option<Zxid>,
    sink: &mut dyn RecoverySink,
) -> Result<(Option<Zxid>, Vec<Unread>), StorageError> {
    let mut unread = Vec::new();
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
            Ok(trailer) if limit.is_some_and(|limit| trailer.holds_up_to(zxid) > limit) => {}
            Ok(_) => {
                found = Some(zxid);
                break;
            }
            Err(damage) if damage.is_content() => {
                tracing::warn!(%damage, "cannot read a snapshot; trying an older one");
                let len = fs.len(&path).on("access", &path)?.unwrap_or(0);
                unread.push(Unread {
                    was_empty: zxid == Zxid::ZERO && len <= pristine::FILE_LEN,
                    held: held(fs, zxid, &path, compression)?,
                    file,
                    damage,
                    logged: false,
                });
            }
            Err(other) => return Err(other),
        }
    }
    unread.reverse();
    Ok((found, unread))
}

/// The last transaction that was in a snapshot. A leader names its first one after its epoch, which is none;
/// then the end of the file tells, as far as that can be read.
fn held<F: Fs>(
    fs: &F,
    zxid: Zxid,
    path: &Path,
    compression: Option<Compression>,
) -> Result<Zxid, StorageError> {
    if zxid.counter() > 0 || compression.is_some() {
        return Ok(zxid);
    }
    let reported = reader::last_txn(fs, path)?;
    // #[gamma::skip(relational.lt_to_le, reason = "both are equal then")]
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
    let trailer = reader::read(fs, path, compression, &mut |item| sink.item(item))?;
    sink.end_snapshot(trailer.digest)
        .map_err(|why| StorageError::corrupt(path, 0, why))?;
    Ok(trailer)
}

/// Takes everything and keeps nothing.
#[derive(Debug, Default)]
pub(crate) struct Discard;

impl RecoverySink for Discard {
    fn begin(&mut self, _: Zxid) {}

    fn item(&mut self, _: SnapshotItem) -> Result<(), String> {
        Ok(())
    }

    fn end_snapshot(&mut self, _: Option<(Zxid, u64)>) -> Result<(), String> {
        Ok(())
    }

    fn txn(&mut self, _: Txn, _: Bytes) -> Result<(), String> {
        Ok(())
    }
}
