//! The file `quorate.mark`, which records outside the log how far the history is durable and committed.
//!
//! A log that has lost its end looks like a log whose last write was torn by a crash. The mark tells them apart. It is
//! raised only after an fsync and lowered durably before a truncation, so no crash leaves a history that ends before it.
//!
//! The file has three checksummed slots, and the valid one with the highest sequence number counts. The storage thread
//! overwrites slot 0 after each flush without an fsync, so the durable zxid is exact after a process crash.
//! [`MarkFile::sync`] runs off the write path and alternates between the other two, so one of them survives a power loss.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use zk_wire::jute::{Reader, Writer};
use zk_wire::{DecodeError, Epoch, Zxid};

use crate::durable;
use crate::error::{IoContext, StorageError};
use crate::fs::{Fs, FsFile};

pub(crate) const FILE: &str = "quorate.mark";
/// Distance between the slots in bytes, so that each has its own disk sector.
const SLOT_LEN: usize = 512;
/// Length of the fields and the checksum in a slot.
const RECORD_LEN: usize = 36;
const FILE_LEN: u64 = 3 * SLOT_LEN as u64;

/// Lower bounds for the contents of a data directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Mark {
    pub(crate) durable: Zxid,
    /// Invariant: at most `durable`.
    pub(crate) committed: Zxid,
    pub(crate) accepted: Epoch,
    pub(crate) current: Epoch,
}

/// The content of one slot.
#[derive(Debug, Clone, Copy, Default)]
struct Record {
    sequence: i64,
    mark: Mark,
}

impl Record {
    fn encode(self) -> Vec<u8> {
        let mut w = Writer::with_capacity(RECORD_LEN);
        w.i64(self.sequence);
        w.i64(self.mark.durable.to_wire());
        w.i64(self.mark.committed.to_wire());
        w.i32(self.mark.accepted.0.cast_signed());
        w.i32(self.mark.current.0.cast_signed());
        durable::with_checksum(w)
    }

    fn decode(mut r: Reader) -> Result<Self, DecodeError> {
        let sequence = r.i64()?;
        let mark = Mark {
            durable: Zxid::from_wire(r.i64()?),
            committed: Zxid::from_wire(r.i64()?),
            accepted: Epoch(r.i32()?.cast_unsigned()),
            current: Epoch(r.i32()?.cast_unsigned()),
        };
        Ok(Self { sequence, mark })
    }
}

/// The valid records of a mark file, by slot.
struct Slots([Option<Record>; 3]);

impl Slots {
    fn read<F: Fs>(fs: &F, path: &Path) -> Result<Option<Self>, StorageError> {
        let Some(raw) = durable::read_bytes(fs, path, FILE_LEN)? else {
            return Ok(None);
        };
        let slots = [0, 1, 2].map(|slot| {
            let raw = raw.get(slot * SLOT_LEN..)?.get(..RECORD_LEN)?;
            Record::decode(durable::verify_checksum(raw)?).ok()
        });
        match slots {
            [_, None, None] => Err(StorageError::corrupt(path, 0, "the checksums are wrong")),
            _ => Ok(Some(Self(slots))),
        }
    }

    fn newest(&self) -> Record {
        let records = self.0.into_iter().flatten();
        records.max_by_key(|r| r.sequence).unwrap_or_default()
    }

    /// The synced slot that can be overwritten without risking the other one's newer record.
    fn spare(&self) -> usize {
        let [_, first, second] = self.0.map(|slot| slot.map(|record| record.sequence));
        if first <= second { 1 } else { 2 }
    }
}

/// Reads the mark in `dir`, or returns `None` if there is none.
pub(crate) fn read<F: Fs>(fs: &F, dir: &Path) -> Result<Option<Mark>, StorageError> {
    Ok(Slots::read(fs, &dir.join(FILE))?.map(|slots| slots.newest().mark))
}

/// The highest zxid that the core knows to be committed. Clones share the value.
#[derive(Debug, Clone, Default)]
pub struct CommitPoint(Arc<AtomicU64>);

impl CommitPoint {
    /// Sets the value for the next write of the mark. Call this after each input of the core, before its disk
    /// operations are queued.
    pub fn set(&self, committed: Zxid) {
        self.0.store(committed.as_u64(), Ordering::Release);
    }

    pub(crate) fn get(&self) -> Zxid {
        Zxid::from_u64(self.0.load(Ordering::Acquire))
    }
}

/// The writer of slot 0, with the newest record.
struct Latest<F: Fs> {
    file: F::File,
    record: Record,
}

/// The writer of slots 1 and 2. It has its own lock, so that its fsync never blocks the log.
struct Synced<F: Fs> {
    file: F::File,
    spare: usize,
    /// Whether the previous process may have left a slot unsynced, so that the other one must not be overwritten yet.
    is_inherited: bool,
    mark: Mark,
}

/// A handle to the mark of an open data directory, which any thread may use. It writes nothing before recovery.
#[derive(Clone)]
pub struct MarkFile<F: Fs> {
    path: PathBuf,
    committed: CommitPoint,
    latest: Arc<Mutex<Option<Latest<F>>>>,
    synced: Arc<Mutex<Option<Synced<F>>>>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl<F: Fs> MarkFile<F> {
    pub(crate) fn new(dir: &Path) -> Self {
        Self {
            path: dir.join(FILE),
            committed: CommitPoint::default(),
            latest: Arc::default(),
            synced: Arc::default(),
        }
    }

    /// The cell through which the core's committed zxid reaches the mark.
    #[must_use]
    pub fn commit_point(&self) -> &CommitPoint {
        &self.committed
    }

    /// Opens the file for writing, unless it is open. A missing or corrupt file is created with the zxid `durable`.
    pub(crate) fn open(&self, fs: &F, durable: Zxid) -> Result<(), StorageError> {
        let (path, mut synced) = (&self.path, lock(&self.synced));
        if synced.is_some() {
            return Ok(());
        }
        let slots = match StorageError::none_if_damaged(Slots::read(fs, path))? {
            Some(slots) => slots,
            None => {
                let mut record = Record::default();
                record.mark.durable = durable;
                let mut slot = record.encode();
                slot.resize(SLOT_LEN, 0);
                durable::replace(fs, path, &slot.repeat(3))?;
                Slots([Some(record); 3])
            }
        };
        let (record, spare) = (slots.newest(), slots.spare());
        let file = fs.open_write(path).on("open", path)?;
        // The newest record may be in slot 0 only, so the next `sync` must not be skipped.
        let mark = slots
            .0
            .get(3 - spare)
            .copied()
            .flatten()
            .unwrap_or_default()
            .mark;
        *synced = Some(Synced {
            file,
            spare,
            mark,
            is_inherited: false,
        });
        let file = fs.open_write(path).on("open", path)?;
        *lock(&self.latest) = Some(Latest { file, record });
        Ok(())
    }

    /// Like [`MarkFile::open`], for a file that recovery has not synced yet.
    pub(crate) fn open_unsynced(&self, fs: &F) -> Result<(), StorageError> {
        if lock(&self.latest).is_none() {
            self.open(fs, Zxid::ZERO)?;
            if let Some(synced) = &mut *lock(&self.synced) {
                synced.is_inherited = true;
            }
        }
        Ok(())
    }

    /// The epoch that is known to be durable in `currentEpoch`.
    pub(crate) fn current_epoch(&self) -> Option<Epoch> {
        Some(lock(&self.latest).as_ref()?.record.mark.current)
    }

    /// Changes the mark without an fsync. After lowering a field, call [`MarkFile::lower`].
    pub(crate) fn update(&self, change: impl FnOnce(&mut Mark)) -> Result<(), StorageError> {
        let Some(latest) = &mut *lock(&self.latest) else {
            return Ok(());
        };
        change(&mut latest.record.mark);
        let raw = self.next_record(&mut latest.record).encode();
        latest.file.write_all_at(&raw, 0).on("write", &self.path)
    }

    /// Durably lowers the mark, before the history is shortened to `last`.
    pub(crate) fn lower(&self, last: Zxid) -> Result<(), StorageError> {
        self.update(|mark| mark.durable = mark.durable.min(last))?;
        self.write_synced(true)
    }

    /// Makes the mark durable if it has changed. Call this at short intervals, and at a clean stop.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn sync(&self) -> Result<(), StorageError> {
        self.write_synced(false)
    }

    fn write_synced(&self, even_if_unchanged: bool) -> Result<(), StorageError> {
        let mut synced = lock(&self.synced);
        let record =
            (lock(&self.latest).as_mut()).map(|latest| self.next_record(&mut latest.record));
        let (Some(synced), Some(record)) = (synced.as_mut(), record) else {
            return Ok(());
        };
        if synced.is_inherited {
            synced.file.sync().on("sync", &self.path)?;
            synced.is_inherited = false;
        }
        if record.mark == synced.mark && !even_if_unchanged {
            return Ok(());
        }
        let offset = (synced.spare * SLOT_LEN) as u64;
        (synced.file.write_all_at(&record.encode(), offset)).on("write", &self.path)?;
        synced.file.sync().on("sync", &self.path)?;
        (synced.spare, synced.mark) = (3 - synced.spare, record.mark);
        Ok(())
    }

    fn next_record(&self, record: &mut Record) -> Record {
        record.sequence += 1;
        // A follower can learn of a commit before its own log has the transaction.
        record.mark.committed = self.committed.get().min(record.mark.durable);
        *record
    }
}
