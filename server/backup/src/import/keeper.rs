//! Finds a snapshot of ClickHouse Keeper in a file, a directory or an object store, and loads it. The functions for
//! local paths block.
//!
//! Writes in Keeper's log after the snapshot are not imported. A directory is therefore refused unless its log shows
//! that there is no such write. A single file is the user's explicit choice, so it is imported with a warning.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use tokio::task::spawn_blocking;
use tracing::warn;
use zk_storage::inspect::{has_data, version_dir};

use crate::download::{BlockingDownload, Reader};
use crate::error::BackupError;
use crate::keeper::{self, KeeperError, changelog, names};
use crate::restore_point::{LoadedState, RestoreTarget};
use crate::store::Store;

/// The directories in which Keeper's usual configurations put snapshots, relative to the path that the user gives.
const SNAPSHOT_DIRS: [&str; 3] = [".", "snapshots", "coordination/snapshots"];

/// The directories in which Keeper's usual configurations put changelogs, relative to the snapshot directory.
const LOG_DIRS: [&str; 3] = [".", "../log", "../logs"];

/// The reason why the log of a snapshot in an object store is not checked.
const NOT_SEARCHED: &str = "an object store is not searched for it";

/// The first bytes of an uncompressed snapshot of Apache ZooKeeper.
const APACHE_MAGIC: &[u8] = b"ZKSN";

/// Whether `path` is a snapshot of ClickHouse Keeper, or a directory with Keeper's files and no ZooKeeper data.
///
/// # Errors
/// Fails if the file or directory cannot be read.
pub fn is_keeper(path: &Path) -> Result<bool, BackupError> {
    if !path.is_file() {
        return Ok(!has_data(&version_dir(path)?)? && find_snapshot_dir(path)?.is_some());
    }
    let mut head = Vec::new();
    let read = File::open(path).and_then(|file| file.take(4).read_to_end(&mut head));
    read.map_err(|source| file_error(path, source))?;
    Ok(keeper::has_magic(&head) || (index_of(path).is_some() && head != APACHE_MAGIC))
}

/// Loads the snapshot file `path`, or the newest complete snapshot in the directory `path`. `log_dir` is the
/// directory of the changelogs, if it is not in a usual place.
pub(crate) fn from_path(
    path: &Path,
    log_dir: Option<&Path>,
    target: &RestoreTarget,
) -> Result<LoadedState, BackupError> {
    if *target != RestoreTarget::Newest {
        return Err(BackupError::SingleSnapshot(path.to_owned()));
    }
    let is_named = path.is_file();
    let file = match is_named {
        true => path.to_owned(),
        false => newest_in(path)?,
    };
    let name = file.display().to_string();
    match first_later_write(&file, log_dir) {
        Ok(None) => {}
        Ok(Some(index)) if is_named => {
            warn!("Keeper's log has writes from index {index} on, which are not imported");
        }
        Ok(Some(index)) => return Err(refusal(&name, KeeperError::LaterWrite { index })),
        Err(why) if is_named => warn_log_unchecked(&name, &why),
        Err(why) => return Err(refusal(&name, KeeperError::LogUnchecked(why))),
    }
    let opened = File::open(&file).map_err(|source| file_error(&file, source))?;
    load(&name, opened)
}

/// A Keeper snapshot in an object store.
pub(crate) struct StoredSnapshot {
    folder: Store,
    name: String,
}

/// Returns the snapshot that the store's URL names, if it ends with the name of a Keeper snapshot.
pub(crate) fn named_object(store: &Store) -> Option<StoredSnapshot> {
    let (folder, name) = store.split_last()?;
    names::snapshot_index(&name).map(|_| StoredSnapshot { folder, name })
}

/// Refuses a folder of the store that has Keeper's snapshots, and names the newest complete one.
pub(crate) async fn refuse_folder(store: &Store) -> Result<(), BackupError> {
    let names = store.list_names().await?;
    if !names.iter().any(|name| names::is_snapshot_or_marker(name)) {
        return Ok(());
    }
    let object = format!(
        "{}/{}",
        store.url().trim_end_matches('/'),
        choose(store.url(), &names)?
    );
    Err(refusal(
        &object,
        KeeperError::LogUnchecked(NOT_SEARCHED.to_owned()),
    ))
}

/// Loads a snapshot while it is downloaded.
pub(crate) async fn from_store(
    reader: Reader,
    snapshot: StoredSnapshot,
    target: RestoreTarget,
) -> Result<LoadedState, BackupError> {
    let StoredSnapshot { folder, name } = snapshot;
    if target != RestoreTarget::Newest {
        return Err(BackupError::SingleSnapshot(name.into()));
    }
    let Some(download) = folder.download(&name).await? else {
        return Err(BackupError::Missing { name });
    };
    reader.progress.start(download.size);
    let object = BlockingDownload::start(download, None, reader.progress);
    warn_log_unchecked(&name, NOT_SEARCHED);
    spawn_blocking(move || load(&name, object)).await?
}

fn load(name: &str, file: impl Read) -> Result<LoadedState, BackupError> {
    let converted = keeper::convert(file).map_err(|error| refusal(name, error))?;
    for warning in &converted.warnings {
        warn!("{name}: {warning}");
    }
    Ok(LoadedState {
        database: converted.database,
        time_ms: 0,
        highest: converted.highest,
        end_ms: converted.end_ms,
        keeper: Some(converted.summary),
    })
}

/// Adds the file's name to an error. The error of a download is unwrapped, so that it still counts as transient.
fn refusal(name: &str, error: KeeperError) -> BackupError {
    let source = if let KeeperError::Read(failure) = error {
        match failure.downcast::<BackupError>() {
            Ok(download) => return download,
            Err(failure) => KeeperError::Read(failure),
        }
    } else {
        error
    };
    let name = name.to_owned();
    BackupError::Keeper { name, source }
}

fn warn_log_unchecked(name: &str, why: &str) {
    warn!(
        "any writes after {name} are not imported, and Keeper's log was not checked for them: {why}"
    );
}

fn newest_in(dir: &Path) -> Result<PathBuf, BackupError> {
    let (dir, names) = find_snapshot_dir(dir)?.unwrap_or_else(|| (dir.to_owned(), Vec::new()));
    Ok(dir.join(choose(&dir.display().to_string(), &names)?))
}

/// Returns the name of the newest complete snapshot among `names`, which were found in `place`.
fn choose<'a>(place: &str, names: &'a [String]) -> Result<&'a str, BackupError> {
    let newest = names::newest_complete(names);
    let (index, name) = newest.ok_or_else(|| refusal(place, KeeperError::NoSnapshot))?;
    if let Some(newer) = names::newest_after(names, index) {
        warn!("{newer} is marked as incomplete; importing the older {name}");
    }
    Ok(name)
}

/// Returns Keeper's snapshot directory at or below `dir`, with the names in it. A Keeper that has not written a
/// snapshot yet is recognized by its changelog.
fn find_snapshot_dir(dir: &Path) -> Result<Option<(PathBuf, Vec<String>)>, BackupError> {
    let mut without_snapshots = None;
    for below in SNAPSHOT_DIRS {
        let dir: PathBuf = dir.join(below).components().collect();
        let names = list(&dir).map_err(|source| file_error(&dir, source))?;
        if names.iter().any(|name| names::is_snapshot_or_marker(name)) {
            return Ok(Some((dir, names)));
        }
        // An unreadable neighbor of an arbitrary directory is no evidence of Keeper, and no reason to fail.
        if changelogs(&dir, None).is_ok_and(|logs| !logs.is_empty()) {
            without_snapshots = Some((dir, names));
        }
    }
    Ok(without_snapshots)
}

/// Returns the index of the first write in Keeper's log that the snapshot `file` lacks. An error is the reason why the
/// log cannot be checked.
fn first_later_write(file: &Path, log_dir: Option<&Path>) -> Result<Option<u64>, String> {
    let after = index_of(file).ok_or("the snapshot's name has no log index")?;
    let logs = changelogs(file.parent().unwrap_or(file), log_dir)?;
    let has_next = |indexes: &RangeInclusive<u64>| {
        *indexes.end() >= after && indexes.start().saturating_sub(1) <= after
    };
    let mut outcome = match logs.iter().any(|(indexes, _)| has_next(indexes)) {
        true => Ok(None),
        false => Err(format!(
            "no changelog continues from index {after}; give its directory as --data-log-dir"
        )),
    };
    for (indexes, path) in logs.iter().filter(|(indexes, _)| *indexes.end() > after) {
        let scanned = File::open(path).and_then(|log| {
            match path.extension().is_some_and(|ending| ending == "zstd") {
                true => changelog::first_write(changelog::Decompressed::new(log), indexes, after),
                false => changelog::first_write(log, indexes, after),
            }
        });
        match scanned {
            Ok(None) => {}
            Ok(Some(index)) => return Ok(Some(index)),
            Err(error) => outcome = Err(format!("{}: {error}", path.display())),
        }
    }
    outcome
}

/// Lists the changelogs that belong to the snapshot directory `dir`, oldest first.
fn changelogs(
    dir: &Path,
    log_dir: Option<&Path>,
) -> Result<Vec<(RangeInclusive<u64>, PathBuf)>, String> {
    let usual = LOG_DIRS.map(|beside| dir.join(beside));
    let mut logs = Vec::new();
    for dir in log_dir.map_or(usual.to_vec(), |given| vec![given.to_owned()]) {
        for name in list(&dir).map_err(|error| format!("{}: {error}", dir.display()))? {
            logs.extend(names::changelog_indexes(&name).map(|indexes| (indexes, dir.join(name))));
        }
    }
    logs.sort_by_key(|(indexes, _)| *indexes.start());
    Ok(logs)
}

/// Lists the names in a directory; none if it does not exist.
fn list(dir: &Path) -> io::Result<Vec<String>> {
    match fs::read_dir(dir) {
        Err(e) if matches!(e.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            Ok(Vec::new())
        }
        entries => entries?
            .map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()))
            .collect(),
    }
}

fn index_of(file: &Path) -> Option<u64> {
    names::snapshot_index(file.file_name()?.to_str()?)
}

fn file_error(path: &Path, source: io::Error) -> BackupError {
    let path = path.to_owned();
    BackupError::File { path, source }
}
