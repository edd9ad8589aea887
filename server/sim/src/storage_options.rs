//! The storage settings of a run: the shipped defaults or the operator's, with variations.

use std::path::Path;

use zk_disk_executor::RecoveryPolicy;
use zk_storage::StorageConfig;

use crate::dice::Dice;

pub(crate) const DATA_DIR: &str = "/data";
pub(crate) const LOG_DIR: &str = "/log";

/// Preallocation step for log files. Small, so that writes often cross the end of the preallocated region.
const PREALLOC_BYTES: u64 = 8 * 1024;

/// The size of the in-memory transaction history in runs with backups. Small, so that a lagging learner must fetch the leader's
/// log in several segments.
const BACKUP_HISTORY_BYTES: usize = 8 * 1024;

/// The storage settings that all servers of a run share.
#[derive(Debug, Clone)]
pub(crate) struct StorageOptions {
    pub config: StorageConfig,
    pub policy: RecoveryPolicy,
    /// Whether each server has a simulated backup agent. Such a server catches up from the leader's log instead of a snapshot,
    /// which would leave a gap in the backup.
    pub has_backups: bool,
}

impl StorageOptions {
    /// The log directory and the data directory, which may be the same.
    pub(crate) fn roots(&self) -> [&Path; 2] {
        [&self.config.log_dir, &self.config.data_dir]
    }

    /// Draws the settings. `history_len` is the number of transactions that are kept in memory for learners. Without
    /// `log_diffs`, a learner that is further behind gets a snapshot.
    pub(crate) fn draw(
        dice: &mut Dice,
        history_len: usize,
        log_diffs: bool,
        has_backups: bool,
    ) -> Self {
        let (mut config, mut policy) = (StorageConfig::new(DATA_DIR), RecoveryPolicy::default());
        let has_operator = dice.percent(30);
        if has_operator {
            policy.db_autocreate = false;
        } else if dice.percent(60) {
            // As in Apache, nothing is purged by default.
            config.snap_retain = usize::MAX;
        }
        if dice.percent(8) {
            policy.vote_after_data_loss = true;
        }
        if dice.percent(25) {
            config.log_dir = LOG_DIR.into();
        }
        if !log_diffs {
            config.diff_factor = None;
        } else if dice.percent(70) {
            // Simulated snapshots are tiny, so the default factor rarely allows a DIFF from the log.
            config.diff_factor = Some(1.0);
        }
        config.prealloc_bytes = PREALLOC_BYTES;
        policy.history.len = history_len;
        if dice.percent(50) {
            policy.history.concurrent_snapshots = 1;
        }
        if has_backups {
            policy.history.bytes = BACKUP_HISTORY_BYTES;
        }
        Self {
            config,
            policy,
            has_backups,
        }
    }
}
