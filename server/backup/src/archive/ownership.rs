//! Checks that an agent may write to a backup folder: the same ensemble, a matching key, and no other live agent.
//!
//! The journal doubles as a heartbeat, because a live agent appends a record in every pass. A new agent watches the
//! journal for a few pass intervals before it takes over. Safety does not depend on that wait: only one agent can
//! create the next record, which excludes the other.

use std::path::PathBuf;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use tracing::{info, warn};

use super::{Archive, Observation};
use crate::continuation::Candidate;
use crate::download::Reader;
use crate::error::{BackupError, ContinuationRefusal};
use crate::format::Writer;
use crate::journal::Journal;

/// Another agent is presumed dead if it appends no journal record for this many of its upload intervals, plus some
/// slack.
const MISSED_PASSES_MAX: u32 = 3;
const SLACK_MAX: Duration = Duration::from_secs(5);
/// The cap on the upload interval that another agent declares in its journal record. Limits how long this agent waits
/// before it takes over the backup.
const INTERVAL_MAX: Duration = Duration::from_secs(3600);
const POLL_MAX: Duration = Duration::from_secs(1);

/// A marker file in the `dataDir` of a restored server, written when the original ensemble's agent is seen alive. It
/// shows that this server is only a copy, and must not take over the backup. It holds the id of the original's history
/// (line of transactions between restores).
const COPY_FILE: &str = "quorate-backup.copy";

impl Archive {
    /// Prepares a pass: reloads the journal if it has changed in the store, and rejects a server that belongs to
    /// another ensemble or is behind the backup, and keys that do not match.
    pub(super) async fn prepare_pass(&mut self, seen: &Observation) -> Result<(), BackupError> {
        self.now = seen.asked_at;
        self.writer.place.ensemble.clone_from(&seen.ensemble_id);
        if seen.lineage != self.writer.lineage {
            self.dir.forget_proofs();
        }
        let was_settled = std::mem::take(&mut self.is_journal_current);
        if !self.journal.is_intact().await? || !was_settled && self.journal.has_grown().await? {
            self.reload().await?;
        }
        let checked = self.candidate(seen).check_id(self.catalog());
        checked.map_err(|refusal| self.refusal_error(refusal))?;
        if let Some(archived) = self
            .catalog()
            .last_recorded_zxid()
            .filter(|z| *z > seen.committed)
        {
            return Err(BackupError::ServerBehind {
                url: self.store().url().to_owned(),
                archived,
                committed: seen.committed,
            });
        }
        if !self.is_owner {
            self.check_keys().await?;
        }
        self.hold_from_end().await;
        Ok(())
    }

    async fn reload(&mut self) -> Result<(), BackupError> {
        let journal = Journal::load(self.store()).await?;
        if journal.next < self.journal.next {
            warn!("records have vanished from {}", self.store().url());
        }
        self.journal = journal;
        (self.is_owner, self.audited_at) = (false, None);
        Ok(())
    }

    pub(super) fn candidate<'a>(&'a self, seen: &'a Observation) -> Candidate<'a> {
        Candidate {
            location: &self.writer.place,
            committed: seen.committed,
            lineage: seen.lineage.as_deref(),
            after_restore: self.options.after_restore,
        }
    }

    pub(super) fn refusal_error(&self, why: ContinuationRefusal) -> BackupError {
        let url = self.store().url().to_owned();
        BackupError::OtherEnsemble { url, reason: why }
    }

    /// Checks that the agent has at least one of an encrypted backup's keys. This distinguishes a key rotation from a
    /// wrong key file.
    async fn check_keys(&self) -> Result<(), BackupError> {
        let catalog = self.catalog();
        let Some(newest) = catalog.newest_snapshot() else {
            return Ok(());
        };
        let log = catalog.logs.last().map(|log| &log.piece);
        let log = log.filter(|piece| piece.is_encrypted());
        let (own, known) = (self.recipients(), &newest.recipients);
        let fits = match &self.uploader.keys {
            None => !newest.piece.is_encrypted() && log.is_none(),
            Some(_) if !known.is_empty() => own.iter().any(|key| known.contains(key)),
            // Format 1 did not record the public keys, so try to decrypt an object's header instead.
            Some(keys) if newest.piece.is_encrypted() && keys.can_decrypt() => {
                let reader = Reader::new(self.store().clone(), Some(keys.clone()));
                reader.has_key_for(log.unwrap_or(&newest.piece)).await?
            }
            Some(_) => true,
        };
        if !fits {
            return Err(BackupError::OtherKey {
                url: self.store().url().to_owned(),
                recipients: known.clone(),
            });
        }
        if own != *known && (newest.record.is_some() || !newest.piece.is_encrypted()) {
            warn!(
                "the keys have changed to {}; existing objects stay as they are until they expire",
                own.join(", ")
            );
        }
        Ok(())
    }

    /// Makes this agent the backup's only writer, after waiting to see whether the previous agent is still alive.
    ///
    /// An agent with the same host and directory as its predecessor skips the wait, unless it continues the backup for
    /// a restored ensemble (`is_fork`): a restored copy can have the same host and directory names as the original.
    pub(super) async fn acquire(&mut self, is_fork: bool) -> Result<(), BackupError> {
        if self.is_owner {
            return Ok(());
        }
        let (copy_file, history) = (
            self.data_dir.join(COPY_FILE),
            self.catalog().newest_snapshot(),
        );
        let history = history.map(|s| s.history.id.clone()).unwrap_or_default();
        if is_fork && std::fs::read_to_string(&copy_file).is_ok_and(|id| id == history) {
            return Err(
                self.refusal_error(ContinuationRefusal::Copy(copy_file.display().to_string()))
            );
        }
        let is_rival = |other: &&Writer| {
            !other.ended
                && other.process != self.writer.process
                && (is_fork || !other.place.is_same(&self.writer.place))
        };
        if let Some(other) = self.catalog().writer.as_ref().filter(is_rival).cloned()
            && self.is_alive(&other).await?
        {
            return Err(self
                .yield_to(&other, is_fork.then_some((copy_file, history)))
                .await?);
        }
        self.is_owner = true;
        self.adopt_retention();
        Ok(())
    }

    /// Backs off from another agent that wrote to the journal while this one waited to take over, and returns the error
    /// to report. The agent of a restored copy also writes the marker `COPY_FILE`; without it, the copy would take over
    /// the backup during the original agent's next restart.
    async fn yield_to(
        &mut self,
        other: &Writer,
        copy: Option<(PathBuf, String)>,
    ) -> Result<BackupError, BackupError> {
        if let Some((file, history)) = copy
            && let Err(e) = std::fs::write(&file, history)
        {
            warn!("cannot write {}: {e}", file.display());
        }
        self.reload().await?;
        let (url, last) = (
            self.store().url().to_owned(),
            self.catalog().writer.as_ref(),
        );
        Ok(match last.is_some_and(|writer| writer.ended) {
            true => BackupError::Conflict { name: url },
            false => BackupError::OtherAgent {
                url,
                other: other.place.to_string(),
            },
        })
    }

    async fn is_alive(&self, other: &Writer) -> Result<bool, BackupError> {
        let every = Duration::from_millis(other.every_ms).min(INTERVAL_MAX);
        let wait = every * MISSED_PASSES_MAX + SLACK_MAX.min(every * 5);
        info!(
            "another agent, {}, wrote to {}; waiting up to {} s to see whether it still does",
            other.place,
            self.store().url(),
            wait.as_secs()
        );
        let end = Instant::now() + wait;
        while Instant::now() < end {
            sleep(every.min(POLL_MAX)).await;
            if self.journal.has_grown().await? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
