//! Writes a backup incrementally: each pass of the agent uploads the transactions committed since the previous pass.

mod audit;
mod expiry;
mod ownership;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use tokio::task::spawn_blocking;
use tracing::{info, warn};
use zk_storage::inspect::newest_log;
use zk_wire::Zxid;

use crate::catalog::{BackupEnd, Catalog};
use crate::continuation::NodeSample;
use crate::error::{BackupError, ContinuationRefusal};
use crate::format::{AgentLocation, Checkpoint, Continuity, Entry, History, Snapshot, Writer};
use crate::journal::Journal;
use crate::keys::Keys;
use crate::purge_hold::PurgeHold;
use crate::server_dir::{Batch, LogTail, Observation, ReplayedState, ServerDir};
use crate::store::Store;
use crate::upload::{Placement, Uploader};

/// Identifies the server whose files are backed up, and the agent process that reads them.
#[derive(Debug, Clone)]
pub struct BackupSource {
    /// The server's `dataDir`.
    pub data_dir: PathBuf,
    /// The server's `dataLogDir`, if one was given.
    pub log_dir: Option<PathBuf>,
    /// The host name of the machine or pod.
    pub host: String,
    /// A random alphanumeric id that is unique to this run of the agent.
    pub process: String,
}

/// The schedule, retention period and takeover setting of a backup agent.
#[derive(Debug, Clone, Copy)]
pub struct BackupOptions {
    /// The interval between two passes, each of which uploads the newly committed transactions.
    pub log_every: Duration,
    /// The interval between two snapshots. No snapshot is taken if there were no writes.
    pub snapshot_every: Duration,
    /// The interval between two audits, which list the store to find lost and expired objects.
    pub audit_every: Duration,
    /// The retention period: how far back a point-in-time restore must be possible. `None` keeps the backup's.
    pub keep: Option<Duration>,
    /// Whether the ensemble was restored from this backup and replaces the ensemble that wrote it.
    pub after_restore: bool,
}

/// The writer of one backup. [`Archive::pass`], the periodic upload, is cancellation-safe: the next call continues the
/// work.
#[derive(Debug)]
pub struct Archive {
    journal: Journal,
    uploader: Uploader,
    dir: ServerDir,
    hold: PurgeHold,
    data_dir: PathBuf,
    options: BackupOptions,
    writer: Writer,
    /// The time at which the server's status was queried for the latest backup pass. Used as the current time.
    now: Timestamp,
    /// Whether this agent has become the backup's only writer (see `acquire`) since it last loaded the journal.
    is_owner: bool,
    /// False after a failed or cancelled backup pass or journal append, which may have left a record in the store that
    /// the in-memory `journal` lacks.
    is_journal_current: bool,
    audited_at: Option<Timestamp>,
    /// The paths of objects that are missing or damaged and have not been replaced yet.
    lost: BTreeSet<String>,
    /// The paths in `lost` that were found damaged when they were downloaded for verification. A listing of the store
    /// cannot detect this damage.
    damaged: BTreeSet<String>,
    /// The paths in `lost` that cannot be uploaded again from the server's files.
    irreplaceable: BTreeSet<String>,
    /// Whether a new snapshot is needed to make the newest state restorable.
    is_broken: bool,
    /// The path of an object that the last audit found not to belong to the backup.
    stray: Option<String>,
}

/// Whether `last` and `now` are at least `every` apart, in either direction, so that a clock set back cannot stall the
/// work.
fn is_due(last: Timestamp, now: Timestamp, every: Duration) -> bool {
    now.duration_since(last).unsigned_abs() >= every
}

impl Archive {
    /// Opens a backup by reading its metadata. Writes nothing.
    ///
    /// # Errors
    /// Fails if a request to the store fails, if the backup has a newer format, or if the folder has data but no backup.
    pub async fn open(
        store: Store,
        keys: Option<Arc<Keys>>,
        server: BackupSource,
        options: BackupOptions,
    ) -> Result<Self, BackupError> {
        let journal = Journal::load(&store).await?;
        let is_new = journal.next == 0 && journal.catalog.end().is_none();
        if let Some(object) = journal.catalog.unrecorded_tail().filter(|_| is_new) {
            return Err(BackupError::FolderInUse {
                url: store.url().to_owned(),
                name: object.path.clone(),
            });
        }
        Ok(Self {
            journal,
            hold: PurgeHold::new(store.url()),
            uploader: Uploader::new(store, keys, server.process.clone()),
            dir: ServerDir::new(&server.data_dir, server.log_dir.as_deref()),
            options,
            writer: Writer {
                place: AgentLocation {
                    host: server.host,
                    directory: server.data_dir.display().to_string(),
                    ensemble: None,
                },
                process: server.process,
                every_ms: u64::try_from(options.log_every.as_millis()).unwrap_or(u64::MAX),
                keep_ms: None,
                lineage: None,
                ended: false,
            },
            data_dir: server.data_dir,
            now: Timestamp::UNIX_EPOCH,
            is_owner: false,
            is_journal_current: false,
            audited_at: None,
            lost: BTreeSet::new(),
            damaged: BTreeSet::new(),
            irreplaceable: BTreeSet::new(),
            is_broken: false,
            stray: None,
        })
    }

    /// Returns the in-memory index of the backup's snapshots, logs and checkpoints.
    #[must_use]
    pub fn catalog(&self) -> &Catalog {
        &self.journal.catalog
    }

    fn store(&self) -> &Store {
        &self.uploader.store
    }

    /// Uploads all transactions up to `seen.committed`, then does the maintenance that is due. On success, the recovery
    /// point is `seen.asked_at`.
    ///
    /// # Errors
    /// Fails if the backup cannot be brought up to date, or if the maintenance fails. The next pass continues the work.
    pub async fn pass(&mut self, seen: &Observation) -> Result<(), BackupError> {
        self.store().abort_uploads().await;
        self.prepare_pass(seen).await?;
        let stored = self.audit().await?;
        let mut outcome = self.upload(seen).await;
        // Expire data even if the upload has failed, because the store may be full.
        if let Some(stored) = stored.filter(|_| self.is_owner)
            && !outcome.as_ref().is_err_and(BackupError::is_fatal)
        {
            self.find_stray(&stored, seen.committed);
            outcome = outcome.and(self.expire(&stored).await);
        }
        self.is_journal_current = outcome.is_ok();
        outcome
    }

    /// Returns the first zxid of the server's newest log file. A new file shows that older ones may soon be purged.
    ///
    /// # Errors
    /// Fails if the log directory cannot be listed.
    pub async fn newest_log_file(&self) -> Result<Option<Zxid>, BackupError> {
        let dir = self.dir.clone();
        spawn_blocking(move || Ok(newest_log(&dir.log_dir()?)?)).await?
    }

    /// Lets the server purge as it did before this agent started. For an agent that will not run again.
    pub async fn release_hold(&self) {
        self.hold.release(&self.dir).await;
    }

    async fn hold_from_end(&mut self) {
        if let Some(end) = self.catalog().end() {
            self.hold.move_to(&self.dir, end.zxid).await;
        }
    }

    /// Uploads new transactions, lost objects and a snapshot as needed, and records the recovery point.
    async fn upload(&mut self, seen: &Observation) -> Result<(), BackupError> {
        let is_checkpointed = self.upload_logs(seen).await?;
        self.repair().await?;
        if self.needs_snapshot() && !self.take_snapshot().await? {
            return Err(BackupError::NoSnapshot(self.dir.snapshot_dir()?));
        }
        if !is_checkpointed {
            let end = self.catalog().end().map(|end| end.zxid);
            let checkpoint = end.map(|zxid| self.checkpoint(zxid));
            self.append(Entry {
                checkpoint,
                ..Entry::default()
            })
            .await?;
        }
        if self.snapshot_is_due() && !self.take_snapshot().await? {
            return Err(BackupError::NoSnapshot(self.dir.snapshot_dir()?));
        }
        Ok(())
    }

    /// Uploads the remaining transactions if `seen` is given, and releases the backup folder so that the next agent can
    /// take over without waiting.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Archive::pass`].
    pub async fn close(mut self, seen: Option<&Observation>) -> Result<(), BackupError> {
        self.store().abort_uploads().await;
        if !self.is_owner {
            return Ok(());
        }
        let mut uploaded = Ok(());
        if let Some(seen) = seen {
            uploaded = self.upload_remaining_logs(seen).await;
        }
        if self.is_owner {
            self.writer.ended = true;
            self.append(Entry::default()).await?;
        }
        uploaded
    }

    /// Uploads the remaining committed transactions at shutdown. Stops at a gap, which only a new snapshot could
    /// bridge.
    async fn upload_remaining_logs(&mut self, seen: &Observation) -> Result<(), BackupError> {
        self.prepare_pass(seen).await?;
        while let Some(end) = self.catalog().end().filter(|_| self.is_owner)
            && let LogTail::Batch(batch) = self.read_after(end, seen).await?
        {
            self.upload_batch(*batch, end.zxid, seen).await?;
        }
        Ok(())
    }

    /// Uploads all committed transactions. Returns true if the last journal record already includes a checkpoint (the
    /// marker that the backup is up to date), so that the caller need not append one.
    async fn upload_logs(&mut self, seen: &Observation) -> Result<bool, BackupError> {
        loop {
            let Some(end) = self.catalog().end() else {
                self.upload_base_snapshot(seen, false).await?;
                continue;
            };
            match self.read_after(end, seen).await? {
                LogTail::Diverged => {
                    return Err(self.refusal_error(ContinuationRefusal::Diverged(end.zxid)));
                }
                LogTail::Gap { is_anchored } => {
                    self.upload_base_snapshot(seen, is_anchored).await?
                }
                LogTail::UpToDate => return self.accept(seen, false).await.map(|()| false),
                LogTail::Batch(batch) => {
                    self.accept(seen, false).await?;
                    if self.upload_batch(*batch, end.zxid, seen).await? {
                        return Ok(true);
                    }
                }
            }
        }
    }

    /// Takes the backup over for a history that may continue it. Only from then on do records name its lineage.
    async fn accept(&mut self, seen: &Observation, is_fork: bool) -> Result<(), BackupError> {
        self.acquire(is_fork).await?;
        self.writer.lineage.clone_from(&seen.lineage);
        Ok(())
    }

    async fn read_after(
        &mut self,
        end: BackupEnd,
        seen: &Observation,
    ) -> Result<LogTail, BackupError> {
        let (mut dir, seen) = (self.dir.clone(), seen.clone());
        let (tail, dir) = spawn_blocking(move || (dir.read_after(end, &seen), dir)).await?;
        self.dir = dir;
        tail
    }

    /// Uploads a batch of transactions as one log object, and appends its journal record. Returns true if that brought
    /// the backup up to date, in which case the record also includes a checkpoint (a new recovery point).
    async fn upload_batch(
        &mut self,
        batch: Batch,
        after: Zxid,
        seen: &Observation,
    ) -> Result<bool, BackupError> {
        let placement = match self.has_displaced_logs() {
            true => Placement::Extra,
            false => Placement::Append,
        };
        let (piece, batch) = self.uploader.log(batch, placement).await?;
        let is_sound =
            !self.needs_snapshot() && !piece.is_in_extra() && !self.has_pending_repairs();
        let is_complete = is_sound && batch.last == seen.committed;
        self.append(Entry {
            log: Some(batch.describe(piece, after, self.now)),
            checkpoint: is_complete.then(|| self.checkpoint(batch.last)),
            ..Entry::default()
        })
        .await?;
        self.hold_from_end().await;
        Ok(is_complete)
    }

    /// Uploads a snapshot that the earlier logs do not lead to, in order to start the backup or to continue it after a
    /// gap or a restore. `is_anchored` is true if the server's files contain the backup's last state.
    async fn upload_base_snapshot(
        &mut self,
        seen: &Observation,
        is_anchored: bool,
    ) -> Result<(), BackupError> {
        let (dir, committed) = (self.dir.clone(), seen.committed);
        let base = spawn_blocking(move || dir.snapshot_before(committed)).await??;
        self.hold
            .move_to(&self.dir, base.unwrap_or(committed))
            .await;
        let end = self.catalog().end();
        let sample = NodeSample::looking_for(self.catalog().fingerprints());
        let (dir, observed) = (self.dir.clone(), seen.clone());
        let state =
            spawn_blocking(move || base_snapshot_state(&dir, end, &observed, sample)).await??;
        let zxid = state.database.last_applied();
        let judged =
            (self.candidate(seen)).decide_continuity(self.catalog(), is_anchored, &state.sample);
        let start = judged.map_err(|refusal| self.refusal_error(refusal))?;
        self.accept(seen, start == Continuity::Fork).await?;
        // Claim the folder first, so that the snapshot of an agent that is killed does not pass for foreign data.
        if end.is_none() && self.journal.next == 0 {
            self.append(Entry::default()).await?;
        }
        let mut history = self.history();
        if start == Continuity::Fork {
            history = History {
                id: self.new_history_id(),
                parent: Some(history.id),
                forked_at: zxid,
            };
            info!("the ensemble was restored; the backup forks at {zxid}");
        } else if let Some(end) = end.filter(|end| end.zxid < zxid) {
            let last = end.zxid;
            warn!(
                "the server's log does not continue the backup, so the states between {last} and {zxid} are missing"
            );
        }
        self.upload_snapshot(state, start, history).await
    }

    /// Uploads a snapshot of the backup's last state. Returns false if that state cannot be rebuilt from the server's
    /// files.
    async fn take_snapshot(&mut self) -> Result<bool, BackupError> {
        let Some(end) = self.catalog().end() else {
            return Ok(false);
        };
        let dir = self.dir.clone();
        let Some(state) = spawn_blocking(move || dir.exact_state(end.zxid)).await?? else {
            return Ok(false);
        };
        let same = (self.catalog().newest_snapshot()).filter(|s| s.piece.first_zxid == end.zxid);
        let start = same.map_or(Continuity::Continued, |snapshot| snapshot.start);
        self.upload_snapshot(state, start, self.history()).await?;
        Ok(true)
    }

    async fn upload_snapshot(
        &mut self,
        state: ReplayedState,
        start: Continuity,
        history: History,
    ) -> Result<(), BackupError> {
        let (digest, marks) = (Some(state.database.digest()), state.sample.fingerprints());
        let piece = self.uploader.snapshot(state.database).await?;
        let name = piece.name().to_owned();
        self.record_snapshot(Snapshot {
            piece,
            uploaded: self.now,
            start,
            history,
            recipients: self.recipients(),
            digest,
            marks,
            record: None,
            proven: None,
        })
        .await?;
        self.is_broken = false;
        info!("uploaded {name} to {}", self.store().url());
        Ok(())
    }

    async fn record_snapshot(&mut self, mut snapshot: Snapshot) -> Result<(), BackupError> {
        snapshot.proven = None;
        self.append(Entry {
            snapshot: Some(snapshot),
            ..Entry::default()
        })
        .await
    }

    /// Returns the history (line of transactions between restores) that the newest snapshot belongs to. Returns a new
    /// history if the backup is empty or still in the legacy format 1, which has no history ids.
    fn history(&self) -> History {
        let newest = self.catalog().newest_snapshot().map(|s| &s.history);
        let named = newest.filter(|history| !history.id.is_empty());
        named.cloned().unwrap_or_else(|| History {
            id: self.new_history_id(),
            ..History::default()
        })
    }

    fn new_history_id(&self) -> String {
        format!("{}-{}", self.writer.process, self.journal.next)
    }

    fn recipients(&self) -> Vec<String> {
        let keys = self.uploader.keys.as_deref();
        keys.map(Keys::recipients).unwrap_or_default()
    }

    /// Whether the last log is newer than the newest snapshot and is stored in the fallback folder `extra/`. A server
    /// that starts from a plain copy of `version-2/` would then miss transactions.
    fn has_displaced_logs(&self) -> bool {
        let catalog = self.catalog();
        let newest = catalog.newest_snapshot().map(|s| s.piece.first_zxid);
        (catalog.logs.last())
            .is_some_and(|log| log.piece.is_in_extra() && Some(log.piece.last_zxid) > newest)
    }

    /// Whether a snapshot must be uploaded before a new recovery point is recorded. That is the case if:
    /// - the newest state cannot be restored, or not from the `version-2/` folder alone;
    /// - the newest snapshot is in the legacy format 1, so that older versions of Quorate would restore a stale state
    ///   instead of rejecting the backup;
    /// - the encryption keys have changed, because each key on its own must be able to restore the newest state.
    fn needs_snapshot(&self) -> bool {
        let is_current = |s: &Snapshot| s.record.is_some() && s.recipients == self.recipients();
        self.is_broken
            || self.has_displaced_logs()
            || !self.catalog().newest_snapshot().is_some_and(is_current)
    }

    fn snapshot_is_due(&self) -> bool {
        let (catalog, every) = (self.catalog(), self.options.snapshot_every);
        (catalog.newest_snapshot().zip(catalog.end())).is_some_and(|(snapshot, end)| {
            snapshot.piece.first_zxid < end.zxid && is_due(snapshot.uploaded, self.now, every)
        })
    }

    fn checkpoint(&self, zxid: Zxid) -> Checkpoint {
        Checkpoint {
            time: self.now,
            zxid,
            record: 0,
        }
    }

    async fn append(&mut self, entry: Entry) -> Result<(), BackupError> {
        let retained = self.catalog().retained;
        self.journal.append(&self.writer, retained, entry).await
    }
}

/// Replays the server's files up to the committed zxid, and picks the state for a snapshot that starts or resumes the
/// backup: the first non-fuzzy state of the replay if it is after the backup's end, otherwise the last state. Blocks.
fn base_snapshot_state(
    dir: &ServerDir,
    end: Option<BackupEnd>,
    seen: &Observation,
    sample: NodeSample,
) -> Result<ReplayedState, BackupError> {
    let mut newest = dir.state_until(seen.committed, sample, true)?;
    let first_state = newest.first_state.take();
    let (first, last) = (newest.first_exact, newest.database.last_applied());
    dir.check_end(last, Some(newest.database.digest()), seen)?;
    // Fail if the replay ends before the backup does. Also fail if both end at the same zxid and the backup already has
    // that state's digest: another snapshot of that state would make no progress.
    if end.is_some_and(|end| last < end.zxid || last == end.zxid && end.digest.is_some()) {
        return Err(dir.log_behind(last, seen.committed)?);
    }
    if first == last || end.is_some_and(|end| first <= end.zxid) {
        return Ok(newest);
    }
    if let Some(database) = first_state {
        newest.database = database;
        return Ok(newest);
    }
    let sample = newest.into_sample();
    let mut state = match dir.exact_state(first)? {
        Some(oldest) => oldest,
        None => dir.state_until(seen.committed, NodeSample::default(), false)?,
    };
    state.sample = sample;
    Ok(state)
}
