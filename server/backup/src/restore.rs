//! Point-in-time restore: writes a data directory that holds an earlier state.
//!
//! All sessions are closed and the epoch is raised; see [`Database::restore_txns`]. The output is deterministic, so
//! several servers can restore the same state independently.

use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::{fs, thread};

use jiff::Timestamp;
use tokio::task::spawn_blocking;
use tracing::warn;
use zk_core::db::{Database, restored_epoch};
use zk_storage::inspect::has_data as dir_has_data;
use zk_storage::{Fs, METADATA_FILES, StdFs, Storage, StorageConfig, StorageError};
use zk_wire::recovery::SetAside;
use zk_wire::timeline::Timeline;
use zk_wire::txn::TxnBody;
use zk_wire::{Epoch, Zxid};

use crate::catalog::Catalog;
use crate::download::Reader;
use crate::error::BackupError;
use crate::format::{DATA_FOLDER, timestamp};
use crate::keeper::KeeperSummary;
use crate::replay::Replay;
use crate::restore_point::{LoadedState, RestoreTarget};
use crate::server_dir::ServerDir;
use crate::timeline::{TimePosition, TimeSplit};
use crate::{deletion, import};

/// The subdirectory of `version-2` in which restored files are written before they are renamed into place.
const STAGING: &str = "quorate-restore.tmp";

/// The maximum number of snapshot chunks that are serialized ahead of the disk: those between two fsyncs.
const CHUNKS_AHEAD: usize = 16;

/// The data that a restore reads: a backup, a server's directories, or a snapshot file.
#[derive(Debug)]
pub enum StateSource {
    /// A backup in an object store or a local directory, or snapshots of ClickHouse Keeper in its place.
    Backup(Reader),
    /// The `dataDir` of a stopped server, and its `dataLogDir` if one was given.
    Server(PathBuf, Option<PathBuf>),
    /// A single snapshot file.
    Snapshot(PathBuf),
    /// A snapshot of ClickHouse Keeper or a directory of them, and the directory of Keeper's log if one was given.
    Keeper(PathBuf, Option<PathBuf>),
}

/// A summary of a completed restore.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Restored {
    /// The zxid of the last source transaction that the restored state includes.
    pub through: Zxid,
    /// The timestamp of the last restored source transaction; `None` if only a snapshot was read.
    pub at: Option<Timestamp>,
    /// The last zxid of the restored state, in its raised epoch.
    pub zxid: Zxid,
    /// The number of sessions that the restore closed.
    pub sessions: usize,
    /// The number of znodes in the restored state.
    pub nodes: u64,
    /// The summary of the import; `None` unless the source was a snapshot of ClickHouse Keeper.
    pub keeper: Option<KeeperSummary>,
}

/// Whether a server that starts with `dir` as its `dataDir` would find existing data.
///
/// # Errors
/// Fails if the directory cannot be read.
pub fn has_data(dir: &Path) -> Result<bool, BackupError> {
    Ok(dir_has_data(&dir.join(DATA_FOLDER))?)
}

/// Restores a state into the data directory `to`. If interrupted, the directory has either the whole state or no data.
///
/// # Errors
/// Fails if the source lacks the target state or is damaged, or if `to` already has data or cannot be written.
pub async fn restore(
    from: StateSource,
    target: RestoreTarget,
    to: &Path,
) -> Result<Restored, BackupError> {
    let resolved = fs::canonicalize(to).unwrap_or_else(|_| to.to_owned());
    if to.ends_with(DATA_FOLDER) || resolved.ends_with(DATA_FOLDER) {
        return Err(BackupError::VersionDir(to.to_owned()));
    }
    if has_data(to)? {
        return Err(BackupError::DestinationHasData(to.to_owned()));
    }
    let (state, to) = (read(from, target).await?, to.to_owned());
    spawn_blocking(move || write(state, &to)).await?
}

/// Loads the target state into memory unchanged: its sessions stay open and its epoch is not raised.
///
/// # Errors
/// Fails if the source lacks the target state or is damaged.
pub async fn read_state(from: StateSource, target: RestoreTarget) -> Result<Database, BackupError> {
    Ok(read(from, target).await?.database)
}

async fn read(from: StateSource, target: RestoreTarget) -> Result<LoadedState, BackupError> {
    match from {
        StateSource::Backup(reader) => {
            if let Some(snapshot) = import::keeper::named_object(&reader.store) {
                return import::keeper::from_store(reader, snapshot, target).await;
            }
            let catalog = Catalog::read(&reader.store).await?;
            if catalog.newest_snapshot().is_none() {
                import::keeper::refuse_folder(&reader.store).await?;
            }
            for name in &catalog.damaged {
                warn!("{name} in the backup is missing or damaged");
            }
            let zxid = resolve_target(&reader, &catalog, target, Timestamp::now()).await?;
            spawn_blocking(move || from_backup(&reader, &catalog, zxid)).await?
        }
        StateSource::Server(data, log) => {
            let dir = ServerDir::new(&data, log.as_deref());
            spawn_blocking(move || import::from_server(dir, &target)).await?
        }
        StateSource::Snapshot(file) => {
            spawn_blocking(move || import::from_file(&file, &target)).await?
        }
        StateSource::Keeper(path, log) => {
            spawn_blocking(move || import::keeper::from_path(&path, log.as_deref(), &target))
                .await?
        }
    }
}

/// Resolves a restore target to a zxid. Returns `None` if the target is the newest state.
pub(crate) async fn resolve_target(
    reader: &Reader,
    catalog: &Catalog,
    target: RestoreTarget,
    now: Timestamp,
) -> Result<Option<Zxid>, BackupError> {
    let (zxid, reason) = match target {
        RestoreTarget::Newest => return Ok(None),
        RestoreTarget::Zxid(zxid) => return Ok(Some(zxid)),
        RestoreTarget::Time(at) => match catalog.locate_time(reader.store.url(), at, now)? {
            TimePosition::After(zxid) => (zxid, None),
            TimePosition::Within(log) => {
                let mut cut = TimeSplit::default();
                let stored = reader.fetch(&log.piece).await?;
                for (txn, _) in reader.decode(&log.piece, stored)? {
                    cut.push(txn.header.zxid, timestamp(txn.header.time_ms) > at);
                }
                cut.check_order(at)?;
                (cut.before.unwrap_or(log.after), None)
            }
        },
        RestoreTarget::BeforeDelete(path) => {
            let (zxid, reason) = deletion::before_last_deletion(reader, catalog, &path).await?;
            (zxid, Some(reason))
        }
    };
    reader.progress.target_resolved(zxid, reason.as_deref());
    Ok(Some(zxid))
}

/// Loads the state at `zxid`, or else the newest one. Blocks.
pub(crate) fn from_backup(
    reader: &Reader,
    catalog: &Catalog,
    zxid: Option<Zxid>,
) -> Result<LoadedState, BackupError> {
    replay_backup(reader, catalog, zxid).map_err(|error| {
        if let (
            BackupError::Gap {
                until: failed_at, ..
            }
            | BackupError::NoSuchZxid {
                zxid: failed_at, ..
            }
            | BackupError::DigestMismatch {
                zxid: failed_at, ..
            },
            None,
        ) = (&error, zxid)
            && Some(*failed_at) > catalog.last_recorded_zxid()
            && let Some(object) = catalog.unrecorded_tail()
        {
            return catalog.stray_error(&object.path);
        }
        error
    })
}

/// Replays a backup from the newest usable snapshot, falling back to older ones if a snapshot is unreadable.
fn replay_backup(
    reader: &Reader,
    catalog: &Catalog,
    zxid: Option<Zxid>,
) -> Result<LoadedState, BackupError> {
    let url = reader.store.url();
    let mut first_error = None;
    for route in catalog.replay_plans(url, zxid)? {
        if let Some(error) = &first_error {
            warn!("{error}; trying {}", route.snapshot.piece.name());
        }
        match reader.replay(&route) {
            Ok(replay) => {
                let (database, time_ms) = replay.finish();
                let end_ms = catalog.end_time().map_or(0, Timestamp::as_millisecond);
                return Ok(LoadedState {
                    highest: database
                        .last_applied()
                        .max(catalog.highest_zxid().unwrap_or_default()),
                    database,
                    time_ms,
                    end_ms,
                    keeper: None,
                });
            }
            Err(error) if error.unreadable_object() == Some(&route.snapshot.piece.path) => {
                first_error.get_or_insert(error);
            }
            Err(error) => return Err(first_error.unwrap_or(error)),
        }
    }
    Err(first_error.unwrap_or_else(|| BackupError::Empty(url.to_owned())))
}

/// Closes all sessions, raises the epoch, and writes the state to the data directory `to`.
fn write(state: LoadedState, to: &Path) -> Result<Restored, BackupError> {
    let LoadedState {
        mut database,
        time_ms,
        highest,
        end_ms,
        keeper,
    } = state;
    let epoch = restored_epoch(highest).ok_or(BackupError::EpochOverflow(highest.epoch().0))?;
    let through = database.last_applied();
    let mut sessions = 0;
    for txn in database.restore_txns(epoch, end_ms) {
        sessions += usize::from(matches!(txn.body, TxnBody::CloseSession { .. }));
        database.apply(&txn, &mut Vec::new());
    }
    install(&database, through, epoch, to)?;
    Ok(Restored {
        through,
        at: (time_ms > 0).then(|| timestamp(time_ms)),
        zxid: database.last_applied(),
        sessions,
        nodes: database.node_count().saturating_sub(1),
        keeper,
    })
}

/// Writes the files to a staging directory, then renames them into place. The snapshot goes last, so that a server
/// never starts from a partial restore.
fn install(database: &Database, through: Zxid, epoch: Epoch, to: &Path) -> Result<(), BackupError> {
    let dir = to.join(DATA_FOLDER);
    let failed = |source| BackupError::File {
        path: dir.clone(),
        source,
    };
    fs::create_dir_all(&dir).map_err(failed)?;
    let lock = StdFs.lock_dir(&dir);
    if matches!(lock, Ok(None)) {
        return Err(StorageError::Locked { path: dir }.into());
    }
    if has_data(to)? {
        return Err(BackupError::DestinationHasData(to.to_owned()));
    }
    let staging = dir.join(STAGING);
    if staging.exists() {
        fs::remove_dir_all(&staging).map_err(failed)?;
    }
    let (zxid, digest) = (database.last_applied(), database.digest());
    let mut storage = Storage::open(StdFs, StorageConfig::new(&staging))?;
    storage.recover(&mut Replay::default())?;
    thread::scope(|scope| {
        // Serialize on another thread while this one waits for the disk. The sender stops if the write fails.
        let (sender, body) = mpsc::sync_channel(CHUNKS_AHEAD);
        let serialize = move || database.snapshot().all(|chunk| sender.send(chunk).is_ok());
        thread::Builder::new()
            .spawn_scoped(scope, serialize)
            .map_err(failed)?;
        let timeline = Timeline::restored(through, epoch);
        let written =
            storage.install_snapshot(zxid, body, (zxid, digest), &timeline, SetAside::Nothing);
        written.map_err(BackupError::from)
    })?;
    storage.write_accepted_epoch(epoch)?;
    storage.write_current_epoch(epoch)?;
    storage.mark().sync()?;
    drop(storage);
    let snapshot = format!("snapshot.{:x}", zxid.as_u64());
    for name in METADATA_FILES.into_iter().chain([snapshot.as_str()]) {
        fs::rename(staging.join(DATA_FOLDER).join(name), dir.join(name)).map_err(failed)?;
        StdFs.sync_dir(&dir).map_err(failed)?;
    }
    fs::remove_dir_all(&staging).map_err(failed)?;
    StdFs.sync_dir(to).map_err(failed)
}
