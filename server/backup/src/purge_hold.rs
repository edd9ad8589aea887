//! The agent's side of [`zk_storage::hold`]: keeps the server from purging files that the backup still needs.

use tokio::task::spawn_blocking;
use tracing::warn;
use zk_storage::{StdFs, hold};
use zk_wire::Zxid;

use crate::error::BackupError;
use crate::format::sha256;
use crate::server_dir::ServerDir;

/// Moves the hold in a server's directory. A failure is only logged, because a backup also works from a read-only mount.
#[derive(Debug)]
pub(crate) struct PurgeHold {
    /// Derived from the address of the backup, so that a run for another backup does not move this hold.
    id: String,
    /// Whether the directory had the hold before this agent first set it.
    was_inherited: Option<bool>,
    is_failing: bool,
}

impl PurgeHold {
    pub(crate) fn new(url: &str) -> Self {
        let hash = sha256(url.trim_end_matches('/').as_bytes());
        Self {
            id: hash.chars().take(8).collect(),
            was_inherited: None,
            is_failing: false,
        }
    }

    /// Keeps the state at `zxid` and all later transactions.
    pub(crate) async fn move_to(&mut self, dir: &ServerDir, zxid: Zxid) {
        let moved = self.replace(dir, Some(zxid)).await;
        let was_failing = std::mem::replace(&mut self.is_failing, moved.is_err());
        match moved {
            Ok(had_hold) => self.was_inherited = self.was_inherited.or(Some(had_hold)),
            Err(e) if !was_failing => {
                warn!("the server may purge transactions before they are uploaded: {e}")
            }
            Err(_) => {}
        }
    }

    /// Removes the hold, unless an earlier agent left it for its next start.
    pub(crate) async fn release(&self, dir: &ServerDir) {
        if self.was_inherited == Some(false)
            && let Err(e) = self.replace(dir, None).await
        {
            warn!("the server keeps more files than it needs: {e}");
        }
    }

    async fn replace(&self, dir: &ServerDir, zxid: Option<Zxid>) -> Result<bool, BackupError> {
        let (dir, id) = (dir.clone(), self.id.clone());
        spawn_blocking(move || Ok(hold::replace(&StdFs, &dir.snapshot_dir()?, &id, zxid)?)).await?
    }
}
