//! Locks the data directory and recovers the core's initial state from the snapshot and the transaction log.

use std::path::PathBuf;

use quorate_observability::custody::accept_loss_command;
use quorate_process::clock::Clock;
use quorate_process::memory::history_limits;
use quorate_process::shutdown::exit_code;
use quorate_settings::{MembershipSource, Mode, Settings};
use thiserror::Error;
use tracing::warn;
use zk_core::Recovery;
use zk_core::db::with_known_addresses;
use zk_disk_executor::RecoveryPolicy;
use zk_storage::{StdFs, Storage, StorageConfig, StorageError};
use zk_wire::{Epoch, Zxid};

use super::timed::{RecoveryTimings, TimedRecovery, newest_snapshot_at};
use super::{LoadProgress, restored};

/// An error while opening or recovering the data directory.
#[derive(Debug, Error)]
pub enum OpenError {
    /// An error from the storage layer.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The data is damaged, and there is no other voter to recover it from. The message warns against repairs that
    /// would destroy the data that is still readable. The text is the command that accepts the loss.
    #[error(
        "{0}; no other server has a copy of this server's data: restore the file from a backup, or see with \
         `quorate inspect` what can still be read. Keep all files until then. If a snapshot is readable, `{1}` \
         lets the server start with the readable part, and sets the files aside"
    )]
    DamagedWithoutReplica(StorageError, String),
    /// The log ends before the mark, and there is no other voter. The text is the command that accepts the loss.
    #[error(
        "{0}. If this is a copy of a running server's directory, it lacks only the writes that were made during the \
         copy. Otherwise keep all files, and restore the file from a backup: no other server has a copy of this \
         server's data. `{1}` lets the server start with the readable part"
    )]
    IncompleteWithoutReplica(StorageError, String),
    /// The membership file and the config in the recovered tree have the same version but different members.
    #[error(
        "{} and the tree have different members for the same version {version:x}; {remedy}",
        path.display()
    )]
    MembershipMismatch {
        /// The path of the file that lists the members.
        path: PathBuf,
        /// The config version that both the file and the tree claim.
        version: i64,
        /// Advice for the administrator on how to resolve the mismatch.
        remedy: &'static str,
    },
}

impl OpenError {
    /// Whether the error is that another process holds the lock on the data directory.
    #[must_use]
    pub fn is_lock(&self) -> bool {
        matches!(self, Self::Storage(StorageError::Locked { .. }))
    }

    /// Returns the exit code that Apache ZooKeeper uses for this kind of error.
    #[must_use]
    pub fn exit_code(&self) -> i32 {
        let error = match self {
            Self::Storage(error)
            | Self::DamagedWithoutReplica(error, _)
            | Self::IncompleteWithoutReplica(error, _) => error,
            Self::MembershipMismatch { .. } => return exit_code::INVALID_INVOCATION,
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
            | StorageError::Incomplete { .. }
            | StorageError::Inconsistent { .. }
            | StorageError::Outvoted { .. }
            | StorageError::OutOfOrder { .. }
            | StorageError::NotRecovered
            | StorageError::Poisoned => exit_code::UNEXPECTED,
        }
    }
}

/// A recovered data directory: the storage, ready for writes, and the state that was read from it.
pub struct RecoveredDir {
    /// The open storage, to be moved to the storage thread.
    pub storage: Storage<StdFs>,
    /// The recovered state with which the core starts.
    pub recovery: Recovery,
    /// The durations of the recovery, for the startup metrics.
    pub timings: RecoveryTimings,
    /// The zxid of a restored backup that waits in the data directory and has not become the server's data yet.
    pub restored: Option<Zxid>,
}

/// Opens the data directory and locks it for this process.
///
/// # Errors
/// Fails, without modifying the directory, if it is inaccessible, is locked by another process, or belongs to another
/// server or ensemble.
pub fn lock(settings: &Settings) -> Result<Storage<StdFs>, OpenError> {
    Ok(Storage::open(StdFs, storage_config(settings))?)
}

/// Returns the part of `settings` that concerns the data directory.
#[must_use]
pub fn storage_config(settings: &Settings) -> StorageConfig {
    StorageConfig {
        log_dir: settings.data_log_dir.clone(),
        prealloc_bytes: settings.preallocate_bytes,
        snap_retain: settings.retain.unwrap_or(usize::MAX),
        manages_space: settings.enforce_capacity,
        ensemble_id: settings.ensemble_id.clone(),
        server_id: settings.own_id(),
        autocreate: settings.create_data_dir,
        trust_log_alone: settings.trust_log_alone,
        sole_voter: !has_other_voters(settings),
        diff_factor: settings.diff_factor,
        ..StorageConfig::new(settings.data_dir.clone())
    }
}

/// Recovers the state from the snapshot and the log, and reports progress to `progress`. A large directory takes
/// seconds. If the data is damaged and other voters exist, the server starts and waits for their data.
///
/// # Errors
/// Fails if the directory cannot be read, if it is damaged and no other voter exists, or if the membership file
/// contradicts the tree. Damaged files are left unchanged.
pub fn read(
    mut storage: Storage<StdFs>,
    settings: &Settings,
    clock: Clock,
    progress: &LoadProgress,
) -> Result<RecoveredDir, OpenError> {
    restored::adopt_if_standalone(settings)?;
    let began = clock.elapsed();
    let policy = policy(settings);
    let mut timed = TimedRecovery::new(clock, progress, policy.builder());
    let recovery = match zk_disk_executor::recover(&mut storage, policy, &mut timed) {
        // The directory is marked as having diverged from a quorum's data. Its files are intact, so do not report them
        // as damaged. An administrator has to decide what to do.
        Err(outvoted @ StorageError::Outvoted { .. }) => return Err(outvoted.into()),
        Err(damage) if damage.is_damage() => {
            let command = accept_loss_command(&settings.data_dir);
            return Err(match matches!(damage, StorageError::Incomplete { .. }) {
                true => OpenError::IncompleteWithoutReplica(damage, command),
                false => OpenError::DamagedWithoutReplica(damage, command),
            });
        }
        other => other?,
    };
    let restored = zk_storage::restored::pending_zxid(&StdFs, &settings.data_dir)?;
    check_members(settings, &recovery)?;
    warn_of_outdated_members(settings, &recovery);
    let snapshot_at = newest_snapshot_at(&settings.data_dir).unwrap_or_else(|e| {
        warn!("cannot find out when the last snapshot was written: {e}");
        None
    });
    let reported = timed.timings(began, snapshot_at);
    Ok(RecoveredDir {
        storage,
        recovery,
        timings: reported,
        restored,
    })
}

/// Fails if the membership file differs from the tree's config of the same version. A truncated file could make a
/// member run standalone, and a wrong digit could make it search for its peers forever.
fn check_members(settings: &Settings, recovery: &Recovery) -> Result<(), OpenError> {
    // Compare the list as read from the file, not `settings.mode`: a file truncated to one line yields standalone mode.
    let (file, Some(tree)) = (&settings.loaded_membership, recovery.config()) else {
        return Ok(());
    };
    let version = file.version;
    // Skip hand-written member lists. They all have version 0, so the config stored in the data tree may legitimately
    // list different members under that version.
    if version <= 0
        || version != tree.version
        || file.same_members(&with_known_addresses(tree, file))
    {
        return Ok(());
    }
    let (path, remedy) = match &settings.membership_source {
        MembershipSource::Dynamic(file) => (
            file,
            "copy the file from another member; to force the members in it, give it a name with a higher \
             version",
        ),
        MembershipSource::MembersFile(file) => (
            file,
            "remove the file to use the server lines of zoo.cfg; to force those, set a higher \
             quorate.members.version",
        ),
        MembershipSource::StaticOverMembersFile(_) => (
            &settings.path,
            "copy the server lines that another member has for this version; to force the lines in this file, \
             set a higher quorate.members.version",
        ),
        MembershipSource::Static => return Ok(()),
    };
    let path = path.clone();
    Err(OpenError::MembershipMismatch {
        path,
        version,
        remedy,
    })
}

/// Explains why a list of members without a version does not apply alone.
fn warn_of_outdated_members(settings: &Settings, recovery: &Recovery) {
    if let Mode::Ensemble { membership, .. } = &settings.mode
        && membership.version == 0
        && let Some(stored) = recovery.config_after(membership)
        && !stored.same_roles(membership)
    {
        if !settings.reconfig.enabled {
            return warn!(
                "the data has a later list of members from a reconfiguration, which reconfigEnabled=false overrides: {}. \
                 If those voters still run, there can be two leaders: remove that key, or list them",
                stored.lines().join(",")
            );
        }
        let epoch = recovery
            .accepted_epoch
            .0
            .saturating_add(Epoch::RECOVERY_GAP);
        let version = Zxid::new(Epoch(epoch), 0).as_u64();
        let remedy = match settings.membership_source.file() {
            Some(_) => format!("set quorate.members.version={version:x}"),
            None => {
                format!(
                    "move the server lines to a dynamicConfigFile whose name ends with .{version:x}"
                )
            }
        };
        warn!(
            "the data has a later list of members from a reconfiguration, so a leader needs a quorum of it too: {}. \
             A host in the domain `invalid` stands for an address that zoo.cfg lacks, until another member reports it. \
             Editing zoo.cfg changes no vote, and absent voters still count: once there is a leader, use `quorate members \
             remove` and `quorate members add`, or correct zoo.cfg. If there is no leader, because this is a smaller copy \
             or most of those servers are lost for good, stop all servers, \
             and keep the unlisted ones stopped, or there will be two leaders. Then {remedy} on every listed server, \
             with the highest version that any of them logs. That gives up the writes that they lack",
            stored.lines().join(",")
        );
    }
}

/// Whether the ensemble has another voter, from which this server could recover damaged data.
fn has_other_voters(settings: &Settings) -> bool {
    match &settings.mode {
        Mode::Standalone => false,
        Mode::Ensemble { sid, membership } => zk_disk_executor::has_other_voters(membership, *sid),
    }
}

pub(super) fn policy(settings: &Settings) -> RecoveryPolicy {
    RecoveryPolicy {
        db_autocreate: settings.create_database,
        vote_after_data_loss: settings.vote_after_data_loss,
        history: history_limits(settings),
    }
}
