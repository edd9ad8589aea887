//! The agent's side of a backup: each pass uploads what the server has committed since the last.

mod audit;
mod ownership;

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use tokio::task::spawn_blocking;
use tracing::{info, warn};
use zk_wire::Zxid;

use crate::catalog::{Catalog, End};
use crate::error::BackupError;
use crate::format::{Checkpoint, Entry, History, Place, Snapshot, Start, Writer};
use crate::journal::Journal;
use crate::keys::Keys;
use crate::server_dir::{Batch, ServerDir, State, Tail};
use crate::store::Store;
use crate::succession::{Refusal, Sample};
use crate::upload::{Placement, Uploader};

/// The server whose files are backed up, and its agent.
#[derive(Debug, Clone)]
pub struct Server {
    /// `dataDir`.
    pub data_dir: PathBuf,
    /// `dataLogDir`, if one was given.
    pub log_dir: Option<PathBuf>,
    /// The name of the machine or pod.
    pub host: String,
    /// Random letters and digits for each process of the agent.
    pub process: String,
}

/// The schedule of a backup.
#[derive(Debug, Clone, Copy)]
pub struct Options {
    /// The time between two passes.
    pub log_every: Duration,
    /// The time between two snapshots, if there were writes.
    pub snapshot_every: Duration,
    /// The time between two listings of the store, which find lost and expired objects.
    pub audit_every: Duration,
    /// How long each moment stays restorable.
    pub keep: Duration,
    /// Whether the ensemble was restored from this backup, and replaces the one that wrote it.
    pub after_restore: bool,
}

/// The server's status before a pass.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Observation {
    /// The last committed transaction.
    pub committed: Zxid,
    /// When the server was asked. This is the only clock of an [`Archive`].
    pub asked_at: Timestamp,
    /// `quorate.ensembleId`, if it is known.
    pub ensemble_id: Option<String>,
    /// The digest of the tree at `committed`, if it is known.
    pub digest: Option<u64>,
}

/// A backup that is being written. A pass can be cancelled at any point.
#[derive(Debug)]
pub struct Archive {
    journal: Journal,
    uploader: Uploader,
    dir: ServerDir,
    data_dir: PathBuf,
    options: Options,
    writer: Writer,
    /// The time of the latest pass.
    now: Timestamp,
    /// Whether this agent has found the folder free since it loaded the journal.
    is_owner: bool,
    /// False while a write may have reached the journal unnoticed.
    is_settled: bool,
    audited_at: Option<Timestamp>,
    /// The paths of objects that are missing or damaged, and have not been replaced.
    lost: BTreeSet<String>,
    /// The paths in `lost` whose content failed a read-back. A listing shows these objects as intact.
    damaged: BTreeSet<String>,
    /// The paths in `lost` that cannot be uploaded again from the server's files.
    irreplaceable: BTreeSet<String>,
    /// Whether the newest state cannot be restored without a new snapshot.
    is_broken: bool,
}

/// Whether `every` has passed between two times. A clock that went back makes the work due too.
fn is_due(last: Timestamp, now: Timestamp, every: Duration) -> bool {
    now.duration_since(last).unsigned_abs() >= every
}

impl Archive {
    /// Reads a backup's metadata, and writes nothing.
    ///
    /// # Errors
    /// The store, or a later format.
    pub async fn open(
        store: Store,
        keys: Option<Arc<Keys>>,
        server: Server,
        options: Options,
    ) -> Result<Self, BackupError> {
        Ok(Self {
            journal: Journal::load(&store).await?,
            uploader: Uploader::new(store, keys, server.process.clone()),
            dir: ServerDir::new(&server.data_dir, server.log_dir.as_deref()),
            options,
            writer: Writer {
                place: Place {
                    host: server.host,
                    directory: server.data_dir.display().to_string(),
                    ensemble: None,
                },
                process: server.process,
                every_ms: u64::try_from(options.log_every.as_millis()).unwrap_or(u64::MAX),
                ended: false,
            },
            data_dir: server.data_dir,
            now: Timestamp::UNIX_EPOCH,
            is_owner: false,
            is_settled: false,
            audited_at: None,
            lost: BTreeSet::new(),
            damaged: BTreeSet::new(),
            irreplaceable: BTreeSet::new(),
            is_broken: false,
        })
    }

    /// The content of the backup.
    #[must_use]
    pub fn catalog(&self) -> &Catalog {
        &self.journal.catalog
    }

    fn store(&self) -> &Store {
        &self.uploader.store
    }

    /// Brings the backup up to `seen`, and then does the maintenance that is due. After success, `seen` is the recovery
    /// point.
    ///
    /// # Errors
    /// Why it is not, or why the maintenance failed. The next pass continues the work.
    pub async fn pass(&mut self, seen: &Observation) -> Result<(), BackupError> {
        self.store().abort_uploads().await;
        self.admit(seen).await?;
        let stored = self.audit().await?;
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
        if let Some(stored) = stored {
            self.expire(&stored).await?;
        }
        self.is_settled = true;
        Ok(())
    }

    /// Uploads the last transactions if `seen` is given, and gives up the folder, so that the next agent need not wait.
    ///
    /// # Errors
    /// As [`Archive::pass`].
    pub async fn close(mut self, seen: Option<&Observation>) -> Result<(), BackupError> {
        self.store().abort_uploads().await;
        if !self.is_owner {
            return Ok(());
        }
        let mut uploaded = Ok(());
        if let Some(seen) = seen {
            uploaded = self.upload_rest(seen).await;
        }
        if self.is_owner {
            self.writer.ended = true;
            self.append(Entry::default()).await?;
        }
        uploaded
    }

    /// Uploads the logs, unless that needs a snapshot first.
    async fn upload_rest(&mut self, seen: &Observation) -> Result<(), BackupError> {
        self.admit(seen).await?;
        while let Some(end) = self.catalog().end().filter(|_| self.is_owner)
            && let Tail::Batch(batch) = self.read_after(end, seen).await?
        {
            self.upload_batch(*batch, end.zxid, seen).await?;
        }
        Ok(())
    }

    /// Uploads all committed transactions; returns whether the last record has the checkpoint.
    async fn upload_logs(&mut self, seen: &Observation) -> Result<bool, BackupError> {
        loop {
            let Some(end) = self.catalog().end() else {
                self.begin(seen, false).await?;
                continue;
            };
            match self.read_after(end, seen).await? {
                Tail::Diverged => return Err(self.refused(Refusal::Diverged(end.zxid))),
                Tail::Gap { is_anchored } => self.begin(seen, is_anchored).await?,
                Tail::UpToDate => return self.acquire(false).await.map(|()| false),
                Tail::Batch(batch) => {
                    self.acquire(false).await?;
                    if self.upload_batch(*batch, end.zxid, seen).await? {
                        return Ok(true);
                    }
                }
            }
        }
    }

    async fn read_after(&mut self, end: End, seen: &Observation) -> Result<Tail, BackupError> {
        let (mut dir, seen) = (self.dir.clone(), seen.clone());
        let (tail, dir) = spawn_blocking(move || (dir.read_after(end, &seen), dir)).await?;
        self.dir = dir;
        tail
    }

    /// Returns whether the batch completes the backup, and its record has the checkpoint.
    async fn upload_batch(
        &mut self,
        batch: Batch,
        after: Zxid,
        seen: &Observation,
    ) -> Result<bool, BackupError> {
        let placement = match self.has_displaced_logs() {
            true => Placement::Aside,
            false => Placement::Append,
        };
        let (piece, batch) = self.uploader.log(batch, placement).await?;
        let is_sound = !self.needs_snapshot() && !piece.is_displaced() && !self.has_repairs();
        let is_complete = is_sound && batch.last == seen.committed;
        self.append(Entry {
            log: Some(batch.describe(piece, after, self.now)),
            checkpoint: is_complete.then(|| self.checkpoint(batch.last)),
            ..Entry::default()
        })
        .await?;
        Ok(is_complete)
    }

    /// Starts the backup, or continues it after a gap or a restore, with the oldest state from which the server's log
    /// leads to `seen`.
    async fn begin(&mut self, seen: &Observation, is_anchored: bool) -> Result<(), BackupError> {
        let end = self.catalog().end();
        let sample = Sample::looking_for(self.catalog().marks());
        let (dir, observed) = (self.dir.clone(), seen.clone());
        let state =
            spawn_blocking(move || oldest_state_after(&dir, end, &observed, sample)).await??;
        let zxid = state.database.last_applied();
        let judged = (self.candidate(seen)).judge(self.catalog(), is_anchored, &state.sample);
        let start = judged.map_err(|refusal| self.refused(refusal))?;
        self.acquire(start == Start::Fork).await?;
        let mut history = self.history();
        if start == Start::Fork {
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

    /// Uploads a snapshot of the backup's last state; false if the server's files do not lead to it.
    async fn take_snapshot(&mut self) -> Result<bool, BackupError> {
        let Some(end) = self.catalog().end() else {
            return Ok(false);
        };
        let dir = self.dir.clone();
        let Some(state) = spawn_blocking(move || dir.exact_state(end.zxid)).await?? else {
            return Ok(false);
        };
        let same = (self.catalog().newest_snapshot()).filter(|s| s.piece.first_zxid == end.zxid);
        let start = same.map_or(Start::Continued, |snapshot| snapshot.start);
        self.upload_snapshot(state, start, self.history()).await?;
        Ok(true)
    }

    async fn upload_snapshot(
        &mut self,
        state: State,
        start: Start,
        history: History,
    ) -> Result<(), BackupError> {
        let (digest, marks) = (Some(state.database.digest()), state.sample.marks());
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

    /// The history that the backup is in. Format 1 has not named it.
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

    /// Whether `version-2` lacks a log after the newest snapshot, so that a copy of it would be stale.
    fn has_displaced_logs(&self) -> bool {
        let catalog = self.catalog();
        let newest = catalog.newest_snapshot().map(|s| s.piece.first_zxid);
        (catalog.logs.last())
            .is_some_and(|log| log.piece.is_displaced() && Some(log.piece.last_zxid) > newest)
    }

    /// Whether a snapshot must precede the next checkpoint. One in format 2 also keeps older versions from reading a stale
    /// state, and one for new keys lets each of them restore the newest state alone.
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

/// Replays the server's files up to `seen`, and returns the oldest state of that replay that is after `end`. It blocks.
fn oldest_state_after(
    dir: &ServerDir,
    end: Option<End>,
    seen: &Observation,
    sample: Sample,
) -> Result<State, BackupError> {
    let newest = dir.state_until(seen.committed, sample)?;
    let (first, last) = (newest.first_exact, newest.database.last_applied());
    dir.check_end(last, Some(newest.database.digest()), seen)?;
    // A second snapshot of a state that has a digest would make no progress.
    if end.is_some_and(|end| last < end.zxid || last == end.zxid && end.digest.is_some()) {
        return Err(dir.log_behind(last, seen.committed)?);
    }
    if first == last || end.is_some_and(|end| first <= end.zxid) {
        return Ok(newest);
    }
    let sample = newest.into_sample();
    let mut state = match dir.exact_state(first)? {
        Some(oldest) => oldest,
        None => dir.state_until(seen.committed, Sample::default())?,
    };
    state.sample = sample;
    Ok(state)
}
