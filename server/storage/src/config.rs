//! Settings of a data directory.

use std::path::PathBuf;

use zk_wire::Sid;

/// Apache's default of `snapshotSizeFactor`.
pub const DIFF_FACTOR: f64 = 0.33;

/// Locations, ownership and policies of a server's data and log directories.
#[derive(Debug, Clone)]
pub struct StorageConfig {
    /// The directory for snapshots, epoch files and the identity file (`dataDir`).
    pub data_dir: PathBuf,
    /// The directory for the transaction log (`dataLogDir`). May equal `data_dir`.
    pub log_dir: PathBuf,
    /// Log files grow by this many bytes at a time; 0 turns preallocation off.
    pub prealloc_bytes: u64,
    /// Number of snapshots that a purge keeps. At least one is always kept. `usize::MAX` turns purging off.
    pub snap_retain: usize,
    /// Whether to apply the policy of [`crate::space`] (`quorate.enforceCapacity`).
    pub manages_space: bool,
    /// The ensemble that the directory must belong to; `None` skips the check.
    pub ensemble_id: Option<String>,
    /// The server that the directory must belong to; `None` skips the check.
    pub server_id: Option<Sid>,
    /// Create missing directories (`zookeeper.datadir.autocreate`).
    pub autocreate: bool,
    /// Maximum size of a DIFF read from the log, as a fraction of the newest snapshot's size
    /// (`zookeeper.snapshotSizeFactor`). A learner that needs more gets a snapshot. `None` disables DIFFs from the log.
    pub diff_factor: Option<f64>,
    /// Allow recovery without a snapshot if the log starts at the first transaction (`zookeeper.snapshot.trust.empty`).
    pub trust_log_alone: bool,
    /// Whether no other server has a vote. If so, recovery tolerates invalid or inconsistent epoch files.
    pub sole_voter: bool,
}

impl StorageConfig {
    /// Returns Apache's defaults, with the log and the snapshots in the same directory.
    #[must_use]
    pub fn new(data_dir: impl Into<PathBuf>) -> Self {
        let data_dir = data_dir.into();
        Self {
            log_dir: data_dir.clone(),
            data_dir,
            prealloc_bytes: 64 << 20,
            snap_retain: 3,
            manages_space: true,
            ensemble_id: None,
            server_id: None,
            autocreate: true,
            diff_factor: Some(DIFF_FACTOR),
            trust_log_alone: false,
            sole_voter: false,
        }
    }
}
