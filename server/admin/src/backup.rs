//! The status that the backup agent reports on its own HTTP port.

use std::fmt;
use std::ops::Range;

use jiff::{RoundMode, Timestamp, TimestampRound, Unit};
use serde::{Deserialize, Serialize};
use zk_wire::Zxid;

use crate::values::optional_zxid;

/// HTTP port of the backup agent.
pub const BACKUP_PORT: u16 = 8081;

/// `GET` returns the [`BackupPage`]. `POST` uploads the pending writes first.
pub const BACKUP_PATH: &str = "/v1/backup";

/// Response body of `GET /v1/backup`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct BackupPage {
    /// URL of the backup in the object store.
    pub url: String,
    /// Zxid of the last backed-up transaction.
    #[serde(with = "optional_zxid")]
    pub archived_zxid: Option<Zxid>,
    /// Time of the recovery point. `None` until this agent process has brought the backup up to date.
    pub archived_at: Option<Timestamp>,
    /// Age of the recovery point in seconds, or the agent's uptime if there is no recovery point.
    pub behind_seconds: u64,
    /// Zxid of the newest snapshot in the backup.
    #[serde(with = "optional_zxid")]
    pub snapshot_zxid: Option<Zxid>,
    /// Upload time of the newest snapshot in the backup.
    pub snapshot_at: Option<Timestamp>,
    /// Zxid up to which the backup was last read back and verified.
    #[serde(with = "optional_zxid")]
    pub proven_zxid: Option<Zxid>,
    /// Time of the last successful verification (test restore) of the backup.
    pub proven_at: Option<Timestamp>,
    /// The agent's current error; `None` if backups are working.
    pub error: Option<String>,
    /// Number of gaps in the backup. `None` until the agent has read the backup.
    #[serde(deserialize_with = "Option::deserialize")]
    pub gaps: Option<u64>,
    /// The newest gap.
    pub last_gap: Option<BackupGap>,
}

/// A period whose transactions were never uploaded. No time within it can be restored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BackupGap {
    /// Start of the period.
    pub from: Timestamp,
    /// End of the period.
    pub until: Timestamp,
    /// Time at which the agent found the gap, and continued the backup with a new snapshot.
    pub found_at: Timestamp,
}

impl BackupGap {
    /// Widens `period` to whole seconds.
    #[must_use]
    pub fn new(period: Range<Timestamp>, found_at: Timestamp) -> Self {
        let round = |time: Timestamp, mode| {
            let seconds = TimestampRound::new().smallest(Unit::Second).mode(mode);
            time.round(seconds).unwrap_or(time)
        };
        Self {
            from: round(period.start, RoundMode::Floor),
            until: round(period.end, RoundMode::Ceil),
            found_at: round(found_at, RoundMode::Floor),
        }
    }
}

impl fmt::Display for BackupGap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { from, until, .. } = self;
        write!(f, "the period from {from} to {until} cannot be restored")
    }
}

impl BackupPage {
    /// Describes the gaps as the object of "the backup has"; `None` if none is known.
    #[must_use]
    pub fn describe_gaps(&self) -> Option<String> {
        let last = self.last_gap?;
        Some(match self.gaps {
            Some(count @ 2..) => format!("{count} gaps; in the newest, {last}"),
            _ => format!("a gap: {last}"),
        })
    }
}
