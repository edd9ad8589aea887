//! Appends to the log with group commit: batches records into preallocated files, with one fdatasync per flush.

use std::io::ErrorKind;
use std::path::PathBuf;

use zk_wire::Zxid;
use zk_wire::txn::Txn;

use super::format::{self, HEADER_LEN, WATERMARK_AT};
use crate::durable::{self, SyncRound};
use crate::error::{IoContext, StorageError, is_no_space};
use crate::fs::{Fs, FsFile};

/// The name of the next log file until its first record is appended.
const STAGED: &str = "quorate-next.tmp";
/// Batch size in bytes at which buffered records are written without waiting for a flush, to bound memory use.
const BATCH_LEN_MAX: usize = 1 << 20;
/// Bytes by which the synced offset must advance before the log header's copy of it (the watermark) is updated. This
/// amortizes the extra write over many flushes.
const WATERMARK_LAG: u64 = 256 << 10;
/// Preallocated bytes that must remain free before the file is extended again, as in Apache's `FilePadding`.
const HEADROOM: u64 = 4096;
/// Bytes of the preallocated space that are filled with zeros ahead of the records. Preallocated space is a hole, and a
/// flush that writes into a hole must also make the new blocks' metadata durable, which takes twice as long. The zeros
/// pay that price once for many flushes.
const ZEROED_AHEAD: usize = 256 << 10;
/// No zeros are written while the mean batch is larger. They double a batch's bytes to save its metadata, which is one block
/// or, with a journal, a few. Cloud volumes limit bytes as well as operations.
const ZEROING_BATCH_MAX: usize = 4 << 10;
/// The number of recent batches that dominate the mean.
const MEAN_BATCHES: usize = 16;

/// Buffers records and appends them to the newest log file.
pub(crate) struct LogWriter<F: Fs> {
    fs: F,
    dir: PathBuf,
    prealloc: u64,
    /// The current log file. `None` until the first append, and after a roll.
    open: Option<OpenLog<F>>,
    /// Whether the file `STAGED` is written.
    is_staged: bool,
    /// Framed records that are not written yet.
    batch: Vec<u8>,
    /// The exponential moving average of the batches' lengths.
    mean_batch_len: usize,
    /// Whether the file has writes that are not yet synced.
    dirty: bool,
}

struct OpenLog<F: Fs> {
    path: PathBuf,
    file: F::File,
    /// The file offset for the next record.
    end: u64,
    /// The file length, including preallocated space.
    len: u64,
    /// The offset up to which records or zeros have been written.
    written: u64,
    /// The offset up to which space is allocated, if space is managed.
    allocated: Option<u64>,
    /// The synced offset that was last recorded in the file header.
    watermark: u64,
}

impl<F: Fs> LogWriter<F> {
    pub(crate) fn new(fs: F, dir: PathBuf, prealloc: u64) -> Self {
        Self {
            fs,
            dir,
            prealloc,
            open: None,
            is_staged: false,
            batch: Vec::new(),
            mean_batch_len: 0,
            dirty: false,
        }
    }

    /// Returns the length of the current log file, including buffered records and excluding preallocated space.
    pub(crate) fn file_len(&self) -> u64 {
        let open = self.open.as_ref().map_or(0, |open| open.end);
        open + self.batch.len() as u64
    }

    /// Writes the header of the next log file, unless a file is open or staged. Returns true if it did: `round` must then
    /// be synced before the next append, because a crash could otherwise leave a log without a header.
    pub(crate) fn stage(&mut self, round: &mut SyncRound) -> Result<bool, StorageError> {
        let path = self.dir.join(STAGED);
        // A cleanup job may have taken the staged file for litter.
        if self.open.is_some()
            || self.is_staged && self.fs.len(&path).on("access", &path)?.is_some()
        {
            return Ok(false);
        }
        let mut file = durable::create(&self.fs, &path, &format::header(0))?;
        file.set_len(HEADER_LEN as u64 + self.prealloc)
            .on("extend", &path)?;
        round.add(&path);
        self.is_staged = true;
        Ok(true)
    }

    /// Opens the log file that starts with `first`. Its name becomes durable with `round`.
    fn open_next(
        &mut self,
        first: Zxid,
        round: &mut SyncRound,
    ) -> Result<OpenLog<F>, StorageError> {
        if self.stage(round)? {
            round.sync(&self.fs)?;
        }
        let (staged, path) = (self.dir.join(STAGED), format::path(&self.dir, first));
        self.fs.rename(&staged, &path).on("create", &path)?;
        self.is_staged = false;
        round.add(&self.dir);
        Ok(OpenLog {
            file: self.fs.open_write(&path).on("open", &path)?,
            path,
            end: HEADER_LEN as u64,
            len: HEADER_LEN as u64 + self.prealloc,
            written: HEADER_LEN as u64,
            allocated: None,
            watermark: 0,
        })
    }

    /// The allocated bytes after the last record.
    pub(crate) fn room(&self) -> u64 {
        let allocated = self.open.as_ref().and_then(|open| open.allocated);
        allocated.unwrap_or(0).saturating_sub(self.file_len())
    }

    /// Allocates `bytes` for the records from `next` on. Returns false if the volume lacks them.
    pub(crate) fn allocate(
        &mut self,
        next: Zxid,
        bytes: u64,
        round: &mut SyncRound,
    ) -> Result<bool, StorageError> {
        let open = match self.open.take() {
            Some(open) => open,
            None => self.open_next(next, round)?,
        };
        let open = self.open.insert(open);
        let end = open.end + self.batch.len() as u64;
        match open.file.allocate(end, bytes) {
            Err(error) if is_no_space(&error) => {
                if open.allocated.replace(end) != Some(end) {
                    tracing::warn!(
                        "cannot extend {} by {bytes} bytes: {error}; waiting for space",
                        open.path.display()
                    );
                }
                return Ok(false);
            }
            // The caller has measured the space, which is the best that such a file system allows.
            Err(error) if error.kind() == ErrorKind::Unsupported => {}
            other => other.on("extend", &open.path)?,
        }
        open.allocated = Some(end + bytes);
        Ok(true)
    }

    pub(crate) fn append(
        &mut self,
        zxid: Zxid,
        body: &[u8],
        round: &mut SyncRound,
    ) -> Result<(), StorageError> {
        if body.len() > format::BODY_LEN_MAX as usize || body.len() < Txn::HEADER_LEN {
            let why = format!(
                "transaction {zxid} has {} bytes, but the log takes {} to {}",
                body.len(),
                Txn::HEADER_LEN,
                format::BODY_LEN_MAX
            );
            return Err(StorageError::Config(why));
        }
        if self.open.is_none() {
            self.open = Some(self.open_next(zxid, round)?);
        }
        format::encode_record(body, &mut self.batch);
        // #[gamma::skip(relational.ge_to_gt, reason = "the mutant only delays a write until the flush")]
        if self.batch.len() >= BATCH_LEN_MAX {
            self.write_batch()?;
        }
        Ok(())
    }

    /// Makes all appended records durable, together with `round`. Returns false and syncs nothing if there are none.
    pub(crate) fn flush(&mut self, round: &mut SyncRound) -> Result<bool, StorageError> {
        self.write_batch()?;
        if let (true, Some(open)) = (self.dirty, &mut self.open) {
            round.sync_with(&self.fs, &mut open.file, &open.path)?;
            self.dirty = false;
            return Ok(true);
        }
        Ok(false)
    }

    /// Syncs and closes the current log file, trimming its preallocated space. The next append starts a new file.
    /// Returns true if records became durable. If `stages_next` is true, `round` also gets the next file's header, and the
    /// caller must sync what is left of it.
    pub(crate) fn roll(
        &mut self,
        round: &mut SyncRound,
        stages_next: bool,
    ) -> Result<bool, StorageError> {
        self.write_batch()?;
        let open = self.open.take();
        if stages_next {
            self.stage(round)?;
        }
        if let Some(mut open) = open {
            open.file.set_len(open.end).on("cut", &open.path)?;
            // A round opens files by name, and Apache's guide to restores moves the log of a running server away.
            if self.fs.len(&open.path).on("access", &open.path)?.is_none() {
                round.sync(&self.fs)?;
            }
            round.sync_with(&self.fs, &mut open.file, &open.path)?;
        }
        Ok(std::mem::take(&mut self.dirty))
    }

    fn write_batch(&mut self) -> Result<(), StorageError> {
        let (false, Some(open)) = (self.batch.is_empty(), &mut self.open) else {
            return Ok(());
        };
        let end = open.end + self.batch.len() as u64;
        open.reserve(end, self.prealloc)?;
        if !self.dirty {
            open.update_watermark()?;
        }
        self.mean_batch_len =
            (self.mean_batch_len * (MEAN_BATCHES - 1) + self.batch.len()) / MEAN_BATCHES;
        if end > open.written && self.mean_batch_len <= ZEROING_BATCH_MAX {
            let limit = open.len.min(open.allocated.unwrap_or(u64::MAX));
            let room = usize::try_from(limit.saturating_sub(end)).unwrap_or(usize::MAX);
            let len = self.batch.len() + room.min(ZEROED_AHEAD);
            self.batch.resize(len, 0);
        }
        open.file
            .write_all_at(&self.batch, open.end)
            .on("write", &open.path)?;
        open.written = open.written.max(open.end + self.batch.len() as u64);
        open.end = end;
        self.batch.clear();
        self.dirty = true;
        Ok(())
    }
}

impl<F: Fs> OpenLog<F> {
    /// Writes the synced offset `end` to the header (the watermark) if the stored value lags by at least
    /// `WATERMARK_LAG`. Call only when all written data is synced.
    fn update_watermark(&mut self) -> Result<(), StorageError> {
        assert!(
            self.watermark <= self.end,
            "the watermark is past the last record"
        );
        if self.end - self.watermark < WATERMARK_LAG {
            return Ok(());
        }
        let field = format::watermark_field(self.end);
        self.file
            .write_all_at(&field, WATERMARK_AT)
            .on("write", &self.path)?;
        self.watermark = self.end;
        Ok(())
    }

    fn reserve(&mut self, end: u64, prealloc: u64) -> Result<(), StorageError> {
        if prealloc == 0 || end + HEADROOM < self.len {
            return Ok(());
        }
        let len = ((end + HEADROOM) / prealloc + 1) * prealloc;
        self.file.set_len(len).on("extend", &self.path)?;
        self.len = len;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fs::StdFs;

    /// Flushes records of the lengths `lens`. Returns how far the file is written beyond the records after each.
    fn zeroed_ahead(prealloc: u64, lens: &[usize]) -> Vec<u64> {
        let dir = tempfile::tempdir().unwrap();
        let mut writer = LogWriter::new(StdFs, dir.path().to_owned(), prealloc);
        let mut expected = format::header(0).to_vec();
        let (mut ahead, mut round) = (Vec::new(), SyncRound::default());
        for (zxid, len) in (1..).zip(lens) {
            let body = vec![7; *len];
            format::encode_record(&body, &mut expected);
            writer
                .append(Zxid::from_u64(zxid), &body, &mut round)
                .unwrap();
            assert!(writer.flush(&mut round).unwrap());
            let open = writer.open.as_ref().unwrap();
            let file = std::fs::read(&open.path).unwrap();
            let (records, rest) = file.split_at(expected.len());
            assert!(records[HEADER_LEN..] == expected[HEADER_LEN..]);
            assert!(rest.iter().all(|byte| *byte == 0));
            assert_eq!(file.len() as u64, open.len.max(open.end));
            ahead.push(open.written - open.end);
        }
        ahead
    }

    #[test]
    fn small_batches_write_zeros_ahead_within_the_preallocated_space() {
        let (all, record) = (ZEROED_AHEAD as u64, 100 + 13);
        assert_eq!(zeroed_ahead(1 << 20, &[100, 100]), [all, all - record]);
        assert_eq!(zeroed_ahead(8192, &[100]), [8192 - record]);
        assert_eq!(zeroed_ahead(0, &[100, 100]), [0, 0]);
    }

    #[test]
    fn zeros_are_written_again_only_after_many_small_batches() {
        let mut lens = vec![ZEROED_AHEAD];
        lens.extend([100; 3 * MEAN_BATCHES]);
        let ahead = zeroed_ahead(1 << 20, &lens);
        assert_eq!(ahead[..MEAN_BATCHES], [0; MEAN_BATCHES]);
        assert!(ahead.contains(&(ZEROED_AHEAD as u64)), "{ahead:?}");
    }

    #[test]
    fn roll_succeeds_after_the_open_log_was_moved_away() {
        let dir = tempfile::tempdir().unwrap();
        let mut writer = LogWriter::new(StdFs, dir.path().to_owned(), 0);
        let (zxid, mut round) = (Zxid::from_u64(1), SyncRound::default());
        writer.append(zxid, &[7; 100], &mut round).unwrap();
        writer.flush(&mut round).unwrap();
        std::fs::rename(format::path(dir.path(), zxid), dir.path().join("old")).unwrap();
        assert!(!writer.roll(&mut round, true).unwrap());
        assert!(dir.path().join(STAGED).exists());
    }
}
