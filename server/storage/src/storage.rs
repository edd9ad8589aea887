//! [`Storage`], the handle through which a server reads and writes its data and log directories.

mod epoch_change;
mod recover;
mod rewrite;
mod segments;
mod volumes;

use std::collections::VecDeque;
use std::path::PathBuf;

use bytes::Bytes;
use zk_wire::Zxid;
use zk_wire::timeline::Timeline;
use zk_wire::txn::Txn;

use crate::config::StorageConfig;
use crate::durable::{self, SyncRound};
use crate::epochs;
use crate::error::{IoContext, StorageError};
use crate::files::{self, Dirs};
use crate::fs::Fs;
use crate::identity::Identity;
use crate::job::{Generation, SnapshotJob};
use crate::log_dir;
use crate::mark::{self, MarkFile};
use crate::reserve::Reserve;
use crate::snapshot::pristine;
use crate::snapshot::writer::TrailerSections;
use crate::timeline;
use crate::txnlog::format as log_format;
use crate::txnlog::recover::{LogChain, LogPosition};
use crate::txnlog::writer::LogWriter;

const INITIALIZE: &str = "initialize";

/// The files beside the snapshots that describe a history, and must move with it.
pub const METADATA_FILES: [&str; 4] = [
    mark::FILE,
    timeline::FILE,
    epochs::ACCEPTED,
    epochs::CURRENT,
];

/// Maximum bytes of transactions read from the log for a learner's DIFF. They stay in memory until they are sent.
const LOG_DIFF_LEN_MAX: u64 = 128 << 20;

/// A DIFF for a learner: the last zxid that it shares with this log, and the logged transactions after that zxid.
pub type LogDiff = (Zxid, Vec<(Txn, Bytes)>);

/// An open and locked data directory. The crate documentation describes the durability guarantees.
pub struct Storage<F: Fs> {
    fs: F,
    config: StorageConfig,
    dirs: Dirs,
    writer: LogWriter<F>,
    /// The last zxid of the history, including unflushed appends. `None` before recovery and after a truncation.
    last: Option<Zxid>,
    has_snapshot: bool,
    /// The zxid of the snapshot that was last recovered or installed. The log has no gap after this zxid.
    base: Zxid,
    /// Whether an `initialize` file exists that must be removed once the server has data.
    has_initialize_file: bool,
    poisoned: bool,
    /// Whether the files are damaged or diverged. They are left untouched until a snapshot is installed.
    damaged: bool,
    /// The end of the history that the last recovery read without finding a hole or corruption, if it did.
    readable_to: Option<Zxid>,
    /// The last records of recent [`Storage::log_segment`] calls, oldest first. Each is validated before it is used.
    segment_ends: VecDeque<LogPosition>,
    mark: MarkFile<F>,
    /// The deferred fsyncs, which run concurrently with the next one that is waited for.
    round: SyncRound,
    /// The end of the recovered history, while its fsync is deferred. The mark is raised to it afterwards.
    recovered_to: Option<Zxid>,
    /// The timeline that is durable under its temporary name.
    staged_timeline: Option<Timeline>,
    generation: Generation,
    verifies_snapshots: bool,
    data_reserve: Reserve<F>,
    log_reserve: Reserve<F>,
    _locks: Vec<F::Lock>,
}

/// Checks that a server with `config` may use its directories. Changes nothing.
pub(crate) fn check_directories<F: Fs>(
    fs: &F,
    config: &StorageConfig,
) -> Result<(Dirs, Identity), StorageError> {
    let dirs = Dirs::below(&config.data_dir, &config.log_dir);
    let identity = Identity::configured(config.ensemble_id.as_deref(), config.server_id)?;
    identity.check(fs, &config.data_dir)?;
    if dirs.log != dirs.snap {
        files::check_separate(fs, &dirs)?;
    }
    for dir in dirs.distinct() {
        if fs.is_dir(dir).on("access", dir)? {
            fs.check_writable(dir).on("write to", dir)?;
        } else if !config.autocreate {
            return Err(StorageError::Missing {
                path: dir.clone(),
                reason: "mount the volume that has it; for a new server, create it, or set \
                          zookeeper.datadir.autocreate=true"
                    .to_owned(),
            });
        }
    }
    Ok((dirs, identity))
}

impl<F: Fs> Storage<F> {
    /// Validates, creates (if allowed) and locks the data and log directories. No existing data is modified.
    ///
    /// # Errors
    /// Fails if a directory is missing, unwritable, locked by another process or owned by another server or ensemble,
    /// or if a data file is in the wrong directory.
    pub fn open(fs: F, config: StorageConfig) -> Result<Self, StorageError> {
        let (dirs, identity) = check_directories(&fs, &config)?;
        let mut locks = Vec::new();
        for dir in dirs.distinct() {
            // Skip the fsync of the parent if this file exists: it is created only in a durable directory.
            let mark = dir.join(if *dir == dirs.snap {
                mark::FILE
            } else {
                log_dir::BESIDE_LOG
            });
            if !fs.is_dir(dir).on("access", dir)? || fs.len(&mark).on("access", &mark)?.is_none() {
                durable::create_dirs(&fs, dir)?;
            }
            match fs.lock_dir(dir).on("lock", dir)? {
                Some(lock) => locks.push(lock),
                None => return Err(StorageError::Locked { path: dir.clone() }),
            }
        }
        // Check the identity again under the lock, because another process may have written the file in the meantime.
        if identity.check(&fs, &config.data_dir)? {
            identity.write(&fs, &config.data_dir)?;
        }
        Ok(Self {
            writer: LogWriter::new(fs.clone(), dirs.log.clone(), config.prealloc_bytes),
            mark: MarkFile::new(&dirs.snap),
            round: SyncRound::default(),
            recovered_to: None,
            staged_timeline: None,
            readable_to: None,
            segment_ends: VecDeque::new(),
            fs,
            config,
            dirs,
            last: None,
            has_snapshot: false,
            base: Zxid::ZERO,
            has_initialize_file: false,
            poisoned: false,
            damaged: false,
            generation: Generation::default(),
            verifies_snapshots: false,
            data_reserve: Reserve::new(),
            log_reserve: Reserve::new(),
            _locks: locks,
        })
    }

    /// The file system of the directories.
    pub fn fs(&self) -> &F {
        &self.fs
    }

    /// The configuration with which the directories were opened.
    pub fn config(&self) -> &StorageConfig {
        &self.config
    }

    /// The record of how far the history is durable and committed.
    pub fn mark(&self) -> &MarkFile<F> {
        &self.mark
    }

    /// Returns the last zxid of the history, including unflushed appends.
    ///
    /// # Errors
    /// Fails if the directory has not been recovered.
    pub fn last_zxid(&self) -> Result<Zxid, StorageError> {
        self.last.ok_or(StorageError::NotRecovered)
    }

    /// Whether the directory has a snapshot, with which every history begins.
    pub fn has_snapshot(&self) -> bool {
        self.has_snapshot
    }

    /// Bytes in the current log file, without preallocation.
    #[must_use]
    pub fn log_file_len(&self) -> u64 {
        self.writer.file_len()
    }

    /// Appends a transaction to the log. It is durable after the next [`Storage::flush`].
    ///
    /// # Errors
    /// Fails on an I/O error, if the directory is unrecovered or damaged, or if `zxid` is neither the successor of the
    /// last zxid nor the first of a later epoch.
    pub fn append(&mut self, zxid: Zxid, raw: &[u8]) -> Result<(), StorageError> {
        self.check_not_poisoned()?;
        if self.damaged {
            return Err(StorageError::NotRecovered);
        }
        let last = self.last_zxid()?;
        let named = Txn::zxid_of(raw).ok();
        if !log_format::follows(last, zxid) || named != Some(zxid) {
            return Err(StorageError::OutOfOrder { zxid, last });
        }
        let result = self
            .ensure_snapshot()
            .and_then(|()| self.writer.append(zxid, raw, &mut self.round));
        self.poison_on_io_error(result)?;
        self.last = Some(zxid);
        Ok(())
    }

    /// Makes all appended transactions durable with one fdatasync, and runs the deferred fsyncs at the same time.
    ///
    /// # Errors
    /// Fails on an I/O error. Any transaction appended since the last flush may then be lost.
    pub fn flush(&mut self) -> Result<(), StorageError> {
        self.check_not_poisoned()?;
        let result = match self.writer.flush(&mut self.round) {
            Ok(true) => self.record_flush(),
            other => other.and_then(|_| self.sync_deferred()),
        };
        self.poison_on_io_error(result)
    }

    /// Makes all appended transactions durable and closes the current log file. The next append starts a new file.
    ///
    /// # Errors
    /// Fails on an I/O error, like [`Storage::flush`].
    pub fn roll(&mut self) -> Result<(), StorageError> {
        self.close_log(false)
    }

    /// Like [`Storage::roll`], but prepares the next file in the same round of fsyncs, which saves the next append one.
    /// Needs a free block.
    ///
    /// # Errors
    /// Fails on an I/O error, like [`Storage::flush`].
    pub fn roll_and_stage(&mut self) -> Result<(), StorageError> {
        self.close_log(true)
    }

    fn close_log(&mut self, stages_next: bool) -> Result<(), StorageError> {
        self.check_not_poisoned()?;
        let result = match self.writer.roll(&mut self.round, stages_next) {
            Ok(true) => self.record_flush(),
            other => other.and_then(|_| self.sync_deferred()),
        };
        self.poison_on_io_error(result)
    }

    /// Whether the recovered history has transactions after the mark, whose fsync is still deferred.
    pub fn has_unsynced_history(&self) -> bool {
        self.recovered_to.is_some()
    }

    /// Runs the fsyncs that [`Storage::recover_deferring_sync`] or [`Storage::switch_timeline`] has deferred, if any.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn sync_deferred(&mut self) -> Result<(), StorageError> {
        self.check_not_poisoned()?;
        let result = self
            .round
            .sync(&self.fs)
            .and_then(|()| match self.recovered_to.take() {
                Some(last) => self.mark.update(|mark| mark.durable = last),
                None => Ok(()),
            });
        self.poison_on_io_error(result)
    }

    /// Raises the mark to the end of the log, which has just become durable.
    fn record_flush(&mut self) -> Result<(), StorageError> {
        let last = self.last_zxid()?;
        self.recovered_to = None;
        self.mark.update(|mark| {
            assert!(
                mark.durable <= last,
                "{last} is flushed after {}",
                mark.durable
            );
            mark.durable = last;
        })?;
        self.remove_initialize()
    }

    /// Durably creates the `initialize` file, which tells later starts that the directory is empty by design and not
    /// through data loss. The file is in `version-2`, so that it goes with the data when that directory is moved away. It
    /// is removed once the server has data. Does nothing if the server already has data.
    ///
    /// # Errors
    /// Fails on an I/O error, or with [`StorageError::NotRecovered`] if the directory is damaged.
    pub fn initialize(&mut self) -> Result<(), StorageError> {
        self.check_not_poisoned()?;
        if self.damaged {
            return Err(StorageError::NotRecovered);
        }
        if self.has_snapshot {
            return Ok(());
        }
        let file = self.dirs.snap.join(INITIALIZE);
        let result = durable::replace(&self.fs, &file, b"");
        self.poison_on_io_error(result)?;
        self.has_initialize_file = true;
        Ok(())
    }

    /// Sets whether later snapshot jobs read their file back, which [`Storage::purge_oldest`] otherwise does.
    pub fn verify_snapshots(&mut self, verifies: bool) {
        self.verifies_snapshots = verifies;
    }

    /// Prepares a snapshot of the state at `zxid`, which [`SnapshotJob::run`] can write on any thread.
    ///
    /// The log must be durable up to `zxid`: call [`Storage::roll`] or [`Storage::flush`] first. `body` yields the
    /// serialized state in chunks. `digest` is the tree digest and the zxid at which it was computed.
    ///
    /// # Errors
    /// Fails if an earlier write failed.
    pub fn snapshot_job(
        &self,
        zxid: Zxid,
        body: impl IntoIterator<Item = Bytes, IntoIter: Send + 'static>,
        digest: (Zxid, u64),
    ) -> Result<SnapshotJob<F>, StorageError> {
        self.check_not_poisoned()?;
        Ok(SnapshotJob {
            fs: self.fs.clone(),
            dirs: self.dirs.clone(),
            retain: self.config.snap_retain,
            manages_space: self.measure_volumes().is_some(),
            verifies: self.verifies_snapshots,
            body: Box::new(body.into_iter()),
            sections: TrailerSections {
                digest,
                last_zxid: zxid,
            },
            created_in_generation: *self.generation.lock(),
            generation: self.generation.clone(),
        })
    }

    /// Iterates over the logged transactions from `zxid` on. Unflushed transactions may be missing.
    ///
    /// # Errors
    /// Fails if the log directory cannot be listed.
    pub fn read_txns_from(&self, zxid: Zxid) -> Result<TxnIter<F>, StorageError> {
        let logs = files::logs(&self.fs, &self.dirs.log)?;
        let base = Zxid::from_u64(zxid.as_u64().saturating_sub(1));
        let chain = LogChain::new(&self.fs, self.dirs.log.clone(), &logs, base).unanchored();
        Ok(TxnIter::new(chain))
    }

    /// Reads a DIFF from the log for a learner whose last transaction is `zxid`, like `LearnerHandler.syncFollower`.
    ///
    /// Returns the last zxid that both have, and the transactions after it. That zxid is lower than `zxid` if the
    /// learner has transactions that this log lacks. Returns `None` if the log does not cover the range, or if the DIFF
    /// exceeds `bytes_max` or is too large relative to a snapshot.
    ///
    /// Apache measures file sizes, including preallocation; Quorate measures the records. Apache can also send a DIFF
    /// across the gap that an installed snapshot left in its log (ZOOKEEPER-2846); Quorate sends nothing from before
    /// the snapshot that it last recovered or installed.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn log_after(
        &mut self,
        zxid: Zxid,
        bytes_max: u64,
    ) -> Result<Option<LogDiff>, StorageError> {
        self.flush()?;
        let Some(factor) = self.config.diff_factor else {
            return Ok(None);
        };
        // Block purges while reading: a file removed between listing and opening would look like a disk error.
        let _no_purge = self.generation.lock();
        let snapshots = files::snapshots(&self.fs, &self.dirs.snap)?;
        let newest = match snapshots.first() {
            Some(name) => {
                let path = self.dirs.snap.join(&name.file);
                self.fs.len(&path).on("access", &path)?.unwrap_or(0)
            }
            None => 0,
        };
        #[expect(
            clippy::cast_precision_loss,
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "a rule of thumb needs no precision"
        )]
        let limit = ((newest as f64 * factor) as u64).min(LOG_DIFF_LEN_MAX.min(bytes_max));
        // A zxid with counter 0 marks the start of an epoch and has no log record, so a DIFF from such a zxid needs a
        // log that starts before it.
        let at_start = zxid.counter() == 0;
        if zxid < self.base || (at_start && zxid == self.base) {
            return Ok(None);
        }
        let logs = files::logs(&self.fs, &self.dirs.log)?;
        // #[gamma::skip(relational.lt_to_le, reason = "no log file starts at counter 0")]
        if at_start && !logs.iter().any(|first| *first < zxid) {
            // Older log files were purged, so transactions may be missing between `zxid` and the first remaining file.
            return Ok(None);
        }
        let (mut out, mut len, mut common) = (Vec::new(), 0, at_start.then_some(zxid));
        // Read from the start of the file that would contain `zxid`. If the log lacks `zxid`, the record before it is
        // the last one shared with the learner.
        // #[gamma::skip(relational.le_to_lt, reason = "the mutant only reads one more log file")]
        let file = logs.iter().rev().find(|first| **first <= zxid);
        for record in self.read_txns_from(file.copied().unwrap_or(zxid))? {
            let (txn, raw) = match record {
                Err(io @ StorageError::Io { .. }) => return Err(io),
                Err(damage) => {
                    tracing::warn!(%damage, "the log cannot be read for a learner");
                    return Ok(None);
                }
                Ok(record) => record,
            };
            let at = txn.header.zxid;
            if at <= zxid {
                common = common.max(Some(at));
                continue;
            }
            len += raw.len() as u64;
            if common.is_none() || len > limit {
                return Ok(None);
            }
            out.push((txn, raw));
        }
        Ok(common.filter(|at| *at >= self.base).map(|at| (at, out)))
    }

    fn new_writer(&self) -> LogWriter<F> {
        let dir = self.dirs.log.clone();
        LogWriter::new(self.fs.clone(), dir, self.config.prealloc_bytes)
    }

    fn check_not_poisoned(&self) -> Result<(), StorageError> {
        if self.poisoned {
            return Err(StorageError::Poisoned);
        }
        Ok(())
    }

    /// Passes `result` through, and poisons the storage if it is an I/O error.
    fn poison_on_io_error<T>(
        &mut self,
        result: Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        self.poisoned |= matches!(result, Err(StorageError::Io { .. }));
        result
    }

    /// Writes the initial `snapshot.0` if there is no snapshot yet, because a log must have a snapshot to start from.
    fn ensure_snapshot(&mut self) -> Result<(), StorageError> {
        if self.has_snapshot {
            return Ok(());
        }
        pristine::write(&self.fs, &self.dirs.snap)?;
        self.has_snapshot = true;
        Ok(())
    }

    /// Finds the `initialize` files, which declare that the server is new and has not lost data. Apache reads only
    /// the log directory, but its own script writes to the data directory. This server writes to `version-2`.
    fn initialize_files(&self) -> Result<Vec<PathBuf>, StorageError> {
        let mut found = Vec::new();
        for dir in [&self.config.data_dir, &self.config.log_dir, &self.dirs.snap] {
            let file = dir.join(INITIALIZE);
            if self.fs.len(&file).on("access", &file)?.is_some() {
                found.push(file);
            }
        }
        Ok(found)
    }

    /// Removes the `initialize` files once the server has data, so that a later data loss is not mistaken for a new
    /// server.
    fn remove_initialize(&mut self) -> Result<(), StorageError> {
        if !self.has_initialize_file {
            return Ok(());
        }
        for file in self.initialize_files()? {
            durable::remove(&self.fs, &file)?;
            durable::sync_parent(&self.fs, &file)?;
        }
        self.has_initialize_file = false;
        Ok(())
    }
}

/// An iterator over logged transactions in zxid order. It ends after the first error.
pub struct TxnIter<F: Fs> {
    chain: Option<LogChain<F>>,
}

impl<F: Fs> TxnIter<F> {
    pub(crate) fn new(chain: LogChain<F>) -> Self {
        Self { chain: Some(chain) }
    }
}

impl<F: Fs> Iterator for TxnIter<F> {
    type Item = Result<(Txn, Bytes), StorageError>;

    fn next(&mut self) -> Option<Self::Item> {
        match self.chain.as_mut()?.next() {
            Ok(Some(record)) => Some(Ok((record.txn, record.raw))),
            Ok(None) => {
                self.chain = None;
                None
            }
            Err(e) => {
                self.chain = None;
                Some(Err(e))
            }
        }
    }
}
