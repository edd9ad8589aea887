//! A data directory with a state of the past.
//!
//! Its sessions are closed and its epoch is raised: see [`Database::restore_txns`]. The same files give the same bytes
//! each time, so that several servers can be given the same state.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use jiff::Timestamp;
use zk_core::db::{Database, restored_epoch};
use zk_storage::inspect::{
    has_data as dir_has_data, read_snapshot, replay, snapshots, transactions, version_dir,
    zxid_in_name,
};
use zk_storage::{RecoverySink, StdFs, Storage, StorageConfig};
use zk_wire::Zxid;
use zk_wire::snapshot::SnapshotItem;
use zk_wire::txn::TxnBody;

use crate::catalog::{Catalog, Moment, Selection, Target};
use crate::error::BackupError;
use crate::keys::Keys;
use crate::manifest::Piece;
use crate::replay::Replay;
use crate::source::Source;
use crate::store::Store;
use crate::tail::timestamp;

/// Where a server has its data.
const SUBDIR: &str = "version-2";

/// What was restored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Restored {
    /// The last transaction of the backup in it.
    pub through: Zxid,
    /// When that was; `None`: only a snapshot is known.
    pub at: Option<Timestamp>,
    /// The zxid that the state has.
    pub zxid: Zxid,
    /// Sessions that were closed.
    pub sessions: usize,
    /// Nodes.
    pub nodes: u64,
}

/// Where states come from.
#[derive(Debug)]
pub enum Origin {
    /// A backup, with the keys if it is encrypted.
    Backup(Store, Option<Arc<Keys>>),
    /// The `dataDir` and the `dataLogDir` of a server that does not run.
    Server(PathBuf, PathBuf),
    /// One snapshot.
    Snapshot(PathBuf),
}

/// A state, and where its source ends.
struct State {
    database: Database,
    /// The time of its last transaction, ms since 1970; 0 if that is unknown.
    time_ms: i64,
    /// The highest zxid in the source.
    highest: Zxid,
    /// The latest time in the source, ms since 1970; 0 if that is unknown.
    end_ms: i64,
}

/// Whether a server would find data in a data directory.
///
/// # Errors
/// The system's.
pub fn has_data(dir: &Path) -> Result<bool, BackupError> {
    Ok(dir_has_data(&dir.join(SUBDIR))?)
}

/// Restores a state into the data directory `to`, which has no data.
///
/// # Errors
/// A point that cannot be restored, damage, and a directory that has data.
pub async fn restore(from: Origin, target: Target, to: &Path) -> Result<Restored, BackupError> {
    if has_data(to)? {
        return Err(BackupError::Occupied(to.to_owned()));
    }
    let (state, to) = (read(from, target).await?, to.to_owned());
    tokio::task::spawn_blocking(move || write(state, &to)).await?
}

/// Reads a state as it was, with its sessions.
///
/// # Errors
/// A point that cannot be restored, and damage.
pub async fn read_state(from: Origin, target: Target) -> Result<Database, BackupError> {
    Ok(read(from, target).await?.database)
}

async fn read(from: Origin, target: Target) -> Result<State, BackupError> {
    let catalog = match &from {
        Origin::Backup(store, _) => Catalog::read(store).await?,
        Origin::Server(..) | Origin::Snapshot(_) => Catalog::default(),
    };
    let work = move || match from {
        Origin::Backup(store, keys) => of_backup(&store, keys, &catalog, target),
        Origin::Server(data, log) => of_server(&version_dir(&data)?, &version_dir(&log)?, target),
        Origin::Snapshot(file) => of_file(&file, target),
    };
    tokio::task::spawn_blocking(work).await?
}

fn of_backup(
    store: &Store,
    keys: Option<Arc<Keys>>,
    catalog: &Catalog,
    target: Target,
) -> Result<State, BackupError> {
    let zxid = match target {
        Target::Newest => None,
        Target::Zxid(zxid) => Some(zxid),
        Target::Time(at) => Some(match catalog.moment(store.url(), at)? {
            Moment::At(zxid) => zxid,
            Moment::Within(log) => last_until(store, keys.clone(), &log, at)?,
        }),
    };
    let selection = catalog.select(store.url(), zxid)?;
    let replay = replayed(store, keys, &selection)?;
    let (database, time_ms) = replay.finish()?;
    Ok(State {
        database,
        time_ms,
        highest: catalog.highest(),
        end_ms: catalog.end_time().map_or(0, Timestamp::as_millisecond),
    })
}

/// Reads files of a backup; on a thread that may wait.
pub(crate) fn replayed(
    store: &Store,
    keys: Option<Arc<Keys>>,
    selection: &Selection,
) -> Result<Replay, BackupError> {
    let Selection {
        snapshot,
        logs,
        limit,
    } = selection;
    let source = Source::new(store.clone(), keys, Some(snapshot), logs);
    let (mut sink, dir) = (Replay::default(), Path::new(SUBDIR));
    let read = replay(&source, dir, dir, *limit, &mut sink);
    read.map_err(BackupError::of_replay)?;
    Ok(sink)
}

/// The last transaction in a log of a backup that is not later than `at`.
fn last_until(
    store: &Store,
    keys: Option<Arc<Keys>>,
    log: &Piece,
    at: Timestamp,
) -> Result<Zxid, BackupError> {
    let source = Source::new(store.clone(), keys, None, std::slice::from_ref(log));
    let all = transactions(&source, Path::new(SUBDIR), log.first_zxid, log.last_zxid);
    let mut last = log.first_zxid;
    for record in all.map_err(BackupError::of_replay)? {
        let (txn, _) = record.map_err(BackupError::of_replay)?;
        if timestamp(txn.header.time_ms) <= at {
            last = txn.header.zxid;
        }
    }
    Ok(last)
}

fn of_server(data: &Path, log: &Path, target: Target) -> Result<State, BackupError> {
    let mut highest = Zxid::ZERO;
    for snapshot in snapshots(data)? {
        highest = highest.max(snapshot.zxid);
    }
    let (mut limit, mut first, mut newest) = (None, None, None);
    for record in transactions(&StdFs, log, Zxid::ZERO, Zxid::from_u64(u64::MAX))? {
        let (txn, _) = record?;
        let (zxid, at) = (txn.header.zxid, timestamp(txn.header.time_ms));
        first = first.or(Some((zxid, at)));
        newest = Some(at);
        highest = highest.max(zxid);
        if matches!(target, Target::Time(until) if at <= until) {
            limit = Some(zxid);
        }
    }
    let Some((first, at)) = first else {
        return Err(BackupError::NoLog(data.to_owned()));
    };
    match target {
        Target::Newest => {}
        Target::Zxid(zxid) if zxid > highest => {
            let at = newest.unwrap_or(at);
            return Err(BackupError::TooLate { last: highest, at });
        }
        Target::Zxid(zxid) => limit = Some(zxid),
        Target::Time(_) if limit.is_none() => return Err(BackupError::TooEarly { first, at }),
        Target::Time(_) => {}
    }
    let mut sink = Replay::default();
    let found = replay(&StdFs, data, log, limit, &mut sink)?;
    if found.snapshot.is_none() {
        return Err(BackupError::TooEarly { first, at });
    }
    let (database, time_ms) = sink.finish()?;
    Ok(State {
        database,
        time_ms,
        highest,
        end_ms: newest.map_or(0, Timestamp::as_millisecond),
    })
}

fn of_file(file: &Path, target: Target) -> Result<State, BackupError> {
    if target != Target::Newest {
        return Err(BackupError::OneState(file.to_owned()));
    }
    let (mut highest, mut end_ms) = (Zxid::ZERO, 0);
    let end = read_snapshot(file, &mut |_, item| {
        if let SnapshotItem::Node { stat, .. } = item {
            let newest = stat.czxid.max(stat.mzxid).max(stat.pzxid);
            highest = highest.max(Zxid::from_wire(newest.max(0)));
            end_ms = end_ms.max(stat.mtime);
        }
        Ok(())
    })?;
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    let of_digest = end.digest.map(|(zxid, _)| zxid);
    // Without the log that belongs to it, what it has is all that can be had.
    let zxid = zxid_in_name(&name).max(end.last_zxid).max(of_digest);
    let zxid = zxid.unwrap_or(highest);
    let mut sink = Replay::default();
    sink.begin(zxid);
    read_snapshot(file, &mut |_, item| sink.item(item))?;
    let built = sink.end_snapshot(end.digest);
    built.map_err(|why| BackupError::damaged(&name, why))?;
    let (database, time_ms) = sink.finish()?;
    Ok(State {
        database,
        time_ms,
        highest: highest.max(zxid),
        end_ms,
    })
}

/// Ends what belongs to the past, and writes the state.
fn write(state: State, to: &Path) -> Result<Restored, BackupError> {
    let State {
        mut database,
        time_ms,
        highest,
        end_ms,
    } = state;
    let epoch = restored_epoch(highest).ok_or(BackupError::Epochs(highest.epoch().0))?;
    let through = database.last_applied();
    let mut sessions = 0;
    for txn in database.restore_txns(epoch, end_ms) {
        sessions += usize::from(matches!(txn.body, TxnBody::CloseSession { .. }));
        database.apply(&txn, &mut Vec::new());
    }
    let (zxid, digest) = (database.last_applied(), database.digest());
    let mut storage = Storage::open(StdFs, StorageConfig::new(to))?;
    let found = storage.recover(&mut Replay::default())?;
    if !found.empty {
        return Err(BackupError::Occupied(to.to_owned()));
    }
    storage.install_snapshot(zxid, database.snapshot(), (zxid, digest))?;
    storage.write_accepted_epoch(epoch)?;
    storage.write_current_epoch(epoch)?;
    Ok(Restored {
        through,
        at: (time_ms > 0).then(|| timestamp(time_ms)),
        zxid,
        sessions,
        nodes: database.node_count().saturating_sub(1),
    })
}
