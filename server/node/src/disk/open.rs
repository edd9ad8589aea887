//! Opens the data directory and folds what is in it into what the core starts with.

use std::path::PathBuf;

use thiserror::Error;
use tracing::{error, info, warn};
use zk_core::{HistoryState, Recovery, RecoveryBuilder};
use zk_storage::{Recovered, StdFs, Storage, StorageConfig, StorageError};
use zk_wire::Zxid;

use super::timed::{Timed, Timings, newest_snapshot_at};
use super::{Reading, restored};
use crate::clock::Clock;
use crate::config::{MembersFrom, Mode, Settings};
use crate::lifecycle::peer_config::history_limits;
use crate::lifecycle::shutdown::exit_code;

/// The data directory cannot be used.
#[derive(Debug, Error)]
pub enum OpenError {
    /// As storage says.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// Damage, and no other server to take the state from. What can still be had must not be lost by what is
    /// done about it.
    #[error(
        "{0}; no other server has a copy of this server's data: restore the file from a backup, or see with \
         `quorate inspect` what can still be read. Keep all files until then"
    )]
    Alone(StorageError),
    /// The file of the members is another one than the one of its version.
    #[error(
        "{} and the tree have different members for the same version {version:x}; {remedy}",
        path.display()
    )]
    Members {
        /// The file.
        path: PathBuf,
        /// The version that it has.
        version: i64,
        /// What to do.
        remedy: &'static str,
    },
}

impl OpenError {
    /// Whether another process has the directory.
    #[must_use]
    pub fn is_lock(&self) -> bool {
        matches!(self, Self::Storage(StorageError::Locked { .. }))
    }

    /// Apache's exit code for it.
    #[must_use]
    pub fn exit_code(&self) -> i32 {
        let error = match self {
            Self::Storage(error) | Self::Alone(error) => error,
            Self::Members { .. } => return exit_code::INVALID_INVOCATION,
        };
        match error {
            StorageError::Config(_) => exit_code::INVALID_INVOCATION,
            StorageError::Missing { .. }
            | StorageError::Misplaced { .. }
            | StorageError::Identity { .. }
            | StorageError::Locked { .. }
            | StorageError::Io { .. } => exit_code::DATA_DIR,
            StorageError::Corrupt { .. }
            | StorageError::Epochs { .. }
            | StorageError::Outvoted { .. }
            | StorageError::OutOfOrder { .. }
            | StorageError::NotRecovered
            | StorageError::Poisoned => exit_code::UNEXPECTED,
        }
    }
}

/// A directory that is ready to be written to, and what was in it.
pub struct Opened {
    /// For the storage thread.
    pub storage: Storage<StdFs>,
    /// For the core.
    pub recovery: Recovery,
    /// For the metrics.
    pub reported: Timings,
    /// The zxid of a restored state that waits beside the data.
    pub restored: Option<Zxid>,
}

/// Takes the directory for this process.
///
/// # Errors
/// A directory that is somebody else's, or not accessible; it is not changed then.
pub fn lock(settings: &Settings) -> Result<Storage<StdFs>, OpenError> {
    let config = StorageConfig {
        log_dir: settings.data_log_dir.clone(),
        prealloc_bytes: settings.preallocate_bytes,
        snap_retain: settings.retain.unwrap_or(usize::MAX),
        ensemble_id: settings.ensemble_id.clone(),
        server_id: settings.own_id(),
        autocreate: settings.create_data_dir,
        db_autocreate: settings.create_database,
        trust_log_alone: settings.trust_log_alone,
        alone: !can_be_healed(settings),
        diff_factor: settings.diff_factor,
        ..StorageConfig::new(settings.data_dir.clone())
    };
    Ok(Storage::open(StdFs, config)?)
}

/// Reads all that is in it, which takes seconds where there is much; `reading` tells how far it is.
///
/// # Errors
/// A directory that is damaged; it is not changed then.
pub fn read(
    mut storage: Storage<StdFs>,
    settings: &Settings,
    clock: Clock,
    reading: &Reading,
) -> Result<Opened, OpenError> {
    restored::settle(settings)?;
    let began = clock.elapsed();
    let mut timed = Timed::new(clock, reading, builder(settings));
    let mut recovery = match recover_into(&mut storage, &mut timed) {
        Err(damage) if damage.is_damage() && can_be_healed(settings) => {
            error!(
                "{damage}; this server does not vote until a leader has sent its data. The damaged files are \
                 kept until then, and set aside afterwards"
            );
            let found = storage.go_on_without()?;
            let mut recovery = finish(RecoveryBuilder::new(), &found);
            recovery.history_state = HistoryState::Damaged;
            recovery
        }
        // A person decides: the files are whole.
        Err(outvoted @ StorageError::Outvoted { .. }) => return Err(outvoted.into()),
        Err(damage) if damage.is_damage() => return Err(OpenError::Alone(damage)),
        other => other?,
    };
    let restored = restored::wait(settings, &mut recovery)?;
    check_members(settings, &recovery)?;
    let snapshot_at = newest_snapshot_at(&settings.data_dir).unwrap_or_else(|e| {
        warn!("cannot find out when the last snapshot was written: {e}");
        None
    });
    let reported = timed.tells(began, snapshot_at);
    Ok(Opened {
        storage,
        recovery,
        reported,
        restored,
    })
}

/// A file that was cut could make a member serve alone, and one that was changed in one digit let it
/// look for the others for ever.
fn check_members(settings: &Settings, recovery: &Recovery) -> Result<(), OpenError> {
    // What the file says, not what became of it: a single line that is left makes a server alone.
    let (file, Some(tree)) = (&settings.members_found, recovery.config()) else {
        return Ok(());
    };
    let version = file.version;
    // Lists that people write have version 0, whatever is in them: the tree may have another one of these.
    if version <= 0 || version != tree.version || file.same_members(&tree) {
        return Ok(());
    }
    let (path, remedy) = match &settings.members_from {
        MembersFrom::Dynamic(file) => (
            file,
            "copy the file from another member; to force the members in it, give it a name with a higher \
             version",
        ),
        MembersFrom::File(file) => (
            file,
            "remove the file to use the server lines of zoo.cfg; to force those, set a higher \
             quorate.members.version",
        ),
        MembersFrom::LinesBeside(_) => (
            &settings.path,
            "copy the server lines that another member has for this version; to force the lines in this file, \
             set a higher quorate.members.version",
        ),
        MembersFrom::Lines => return Ok(()),
    };
    let path = path.clone();
    Err(OpenError::Members {
        path,
        version,
        remedy,
    })
}

/// Whether there can be somebody who has what is damaged here.
fn can_be_healed(settings: &Settings) -> bool {
    match &settings.mode {
        Mode::Standalone => false,
        Mode::Ensemble { sid, membership } => membership.voters().any(|voter| voter != *sid),
    }
}

fn builder(settings: &Settings) -> RecoveryBuilder {
    RecoveryBuilder::new().keeping(history_limits(settings))
}

/// Reads the directory again, after the log was cut.
///
/// # Errors
/// Damage.
pub(super) fn recover(
    storage: &mut Storage<StdFs>,
    settings: &Settings,
) -> Result<Recovery, StorageError> {
    let mut builder = builder(settings);
    let found = storage.recover(&mut builder)?;
    Ok(recovered(builder, &found))
}

/// The same, measured.
fn recover_into(
    storage: &mut Storage<StdFs>,
    timed: &mut Timed<'_>,
) -> Result<Recovery, StorageError> {
    let found = storage.recover(timed)?;
    Ok(recovered(std::mem::take(&mut timed.builder), &found))
}

fn recovered(builder: RecoveryBuilder, found: &Recovered) -> Recovery {
    if let Some(torn) = &found.torn_tail {
        warn!(
            "removing an incomplete transaction at the end of the log, left by a crash: {torn:?}"
        );
    }
    match found.snapshot_zxid {
        Some(snapshot) => info!(
            "recovered all transactions up to {}, beginning with snapshot {snapshot}",
            found.last_zxid
        ),
        None => info!("the data directory is empty"),
    }
    if !found.trusted {
        warn!(
            "the data directory is empty, db.autocreate is off, and there is no file `initialize`: this \
             server may have lost data, and does not vote until it is in sync with a leader"
        );
    }
    finish(builder, found)
}

fn finish(builder: RecoveryBuilder, found: &Recovered) -> Recovery {
    let epoch = |found: Option<_>| found.unwrap_or_default();
    let mut recovery = builder.finish(epoch(found.accepted_epoch), epoch(found.current_epoch));
    if !found.trusted {
        recovery.history_state = HistoryState::Lost;
    }
    recovery
}
