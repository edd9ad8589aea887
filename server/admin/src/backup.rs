//! What the backup agent beside a server reports, on a port of its own.

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

/// Port of the agent.
pub const BACKUP_PORT: u16 = 8081;

/// The answer of `/v1/backup`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct BackupPage {
    /// Address of the backup.
    pub url: String,
    /// The last transaction in it.
    pub archived_zxid: Option<String>,
    /// The recovery point. `None` until this process has brought the backup up to date.
    pub archived_at: Option<Timestamp>,
    /// The age of the recovery point.
    pub behind_seconds: u64,
    /// The last transaction in the newest snapshot.
    pub snapshot_zxid: Option<String>,
    /// When that snapshot was made.
    pub snapshot_at: Option<Timestamp>,
    /// Up to where the backup was last read back and found right.
    pub proven_zxid: Option<String>,
    /// When it was restored and compared.
    pub proven_at: Option<Timestamp>,
    /// What does not work at the moment.
    pub error: Option<String>,
}
