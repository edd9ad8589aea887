//! Reads the log across files from a given zxid, checks that it has no gaps, and finds its valid end. Read-only.

use std::path::PathBuf;

use bytes::Bytes;
use zk_wire::Zxid;
use zk_wire::txn::Txn;

use super::format::{self, follows};
use super::reader::{LogReader, Source, Step, fill};
use crate::error::{IoContext, StorageError};
use crate::fs::Fs;

/// A log write that a crash interrupted. It was never synced, and so never acknowledged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TornTail {
    /// The log file that contains the torn write.
    pub file: PathBuf,
    /// The offset at which the valid part of the file ends.
    pub offset: u64,
    /// A description of the torn write, for log messages.
    pub reason: &'static str,
}

/// A transaction from the log, both decoded and serialized.
#[derive(Debug)]
pub(crate) struct LogRecord {
    pub(crate) txn: Txn,
    pub(crate) raw: Bytes,
}

/// The place of a record in the log, at which a later read can start.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogPosition {
    pub(crate) zxid: Zxid,
    /// The zxid in the name of the log file.
    pub(crate) file: Zxid,
    pub(crate) offset: u64,
}

/// The valid end of the log, known once all files have been read.
#[derive(Debug, Default)]
pub(crate) struct ChainEnd {
    /// The last log file that has a record (by the zxid in its name), and the offset at which its valid records end.
    pub(crate) last: Option<(Zxid, u64)>,
    /// Trailing log files that contain no record, by the zxid in their names.
    pub(crate) empty: Vec<Zxid>,
    /// The first torn write after the last valid record, if any.
    pub(crate) torn: Option<TornTail>,
}

/// Reads the records after the zxid `base` across all log files, and checks their order.
pub(crate) struct LogChain<F: Fs> {
    fs: F,
    dir: PathBuf,
    /// The log files not yet opened, newest first, so that `pop` yields the next one.
    remaining_files: Vec<Zxid>,
    open: Option<OpenLogFile<F>>,
    base: Zxid,
    /// Whether a gap between the starting zxid `base` and the first record is an error. True for recovery, false for
    /// inspection.
    anchored: bool,
    source: Source,
    /// The highest zxid to read. Reading stops before any later record.
    limit: Zxid,
    /// The zxid of the last record that was read.
    last: Option<Zxid>,
    end: ChainEnd,
}

struct OpenLogFile<F: Fs> {
    name: Zxid,
    reader: LogReader<F>,
    has_records: bool,
}

/// The position at which reading resumes after damage was skipped: the next valid record, or the end of the file.
enum Skipped {
    ToRecord,
    ToEnd,
}

impl<F: Fs> OpenLogFile<F> {
    fn read(&mut self, source: Source) -> Result<Step, StorageError> {
        match self.reader.next() {
            // A record that was buffered before it was complete looks damaged once later records follow it. By then
            // it has been written, so damage that a second read finds is real.
            Err(damage) if damage.is_corrupt() && source == Source::Live => {
                self.reader.seek(self.reader.offset())?;
                self.reader.next()
            }
            other => other,
        }
    }

    /// Skips damage after the record `last` if the snapshot at `base` contains every affected transaction. Otherwise
    /// returns `None`.
    fn skip_covered_damage(
        &mut self,
        last: Option<Zxid>,
        base: Zxid,
    ) -> Result<Option<Skipped>, StorageError> {
        // The first valid record after the damage must be at most `base` + 1. If it were later, even in a new epoch,
        // the damage could hide a transaction that the snapshot at `base` lacks.
        // #[gamma::skip(relational.lt_to_le, reason = "a duplicate zxid is rejected later")]
        let is_below = |zxid| last < Some(zxid) && (zxid <= base || base.next() == Some(zxid));
        if self.reader.skip_damage(is_below)? {
            // The damaged record may have been the file's first, so the next record need not match the file name.
            self.has_records = true;
            return Ok(Some(Skipped::ToRecord));
        }
        let covers_next_record = match last {
            // Require `last` to be in the epoch of the snapshot at `base`. If `last` were in an older epoch, the
            // damaged record could start any later epoch, even one that the snapshot lacks.
            Some(last) if self.has_records => last.epoch() == base.epoch() && last < base,
            _ => self.name <= base,
        };
        let is_covered = covers_next_record && self.reader.ends_with_altered_record()?;
        Ok(is_covered.then_some(Skipped::ToEnd))
    }
}

impl<F: Fs> LogChain<F> {
    /// Creates a reader for the records after `base`. `names` lists the first zxid of every log file in `dir`,
    /// ascending.
    pub(crate) fn new(fs: &F, dir: PathBuf, names: &[Zxid], base: Zxid) -> Self {
        // Start with the file that may contain `base` + 1, and include all later files.
        // #[gamma::skip(relational.le_to_lt, reason = "the mutant only reads one more log file")]
        let before = names.partition_point(|n| n.as_u64() <= base.as_u64().saturating_add(1));
        let mut todo: Vec<_> = names
            .iter()
            .skip(before.saturating_sub(1))
            .copied()
            .collect();
        todo.reverse();
        Self {
            fs: fs.clone(),
            dir,
            remaining_files: todo,
            open: None,
            base,
            anchored: true,
            source: Source::Cached,
            limit: Zxid::from_u64(u64::MAX),
            last: None,
            end: ChainEnd::default(),
        }
    }

    /// Allows a gap between `base` and the first record, for inspection. Damage is then never skipped.
    pub(crate) fn unanchored(mut self) -> Self {
        self.anchored = false;
        self
    }

    /// Bypasses the page cache for data that is not known to be durable, because a failed fsync may have left it only
    /// in memory.
    pub(crate) fn uncached(mut self) -> Self {
        self.source = Source::Disk;
        self
    }

    /// Reads the log of a server that may be running. Looks at no byte after the limit, which may be half written.
    pub(crate) fn live(mut self) -> Self {
        self.source = Source::Live;
        self
    }

    /// Skips ahead to `position`, if the first file to read still has that record. Call this before any read.
    pub(crate) fn skip_to(&mut self, position: LogPosition) -> Result<(), StorageError> {
        let LogPosition {
            zxid,
            file: name,
            offset,
        } = position;
        if self.remaining_files.last() != Some(&name) {
            return Ok(());
        }
        let path = format::path(&self.dir, name);
        let mut start = [0; format::PREFIX_LEN + Txn::HEADER_LEN];
        let input = self.fs.open_read(&path, offset);
        input
            .and_then(|mut input| fill(&mut input, &mut start))
            .on("read", &path)?;
        if Txn::zxid_of(start.split_at(format::PREFIX_LEN).1).is_ok_and(|found| found == zxid) {
            let mut reader = LogReader::open(&self.fs, path, self.source)?;
            reader.seek(offset)?;
            self.remaining_files.pop();
            self.open = Some(OpenLogFile {
                name,
                reader,
                has_records: true,
            });
        }
        Ok(())
    }

    /// Stops before the first record after `limit`.
    pub(crate) fn up_to(mut self, limit: Zxid) -> Self {
        self.limit = limit;
        self
    }

    /// Returns the next record after `base`, or `None` at the end of the log or at the limit.
    pub(crate) fn next(&mut self) -> Result<Option<LogRecord>, StorageError> {
        while let Some((txn, raw)) = self.next_unfiltered()? {
            if txn.header.zxid > self.base {
                return Ok(Some(LogRecord { txn, raw }));
            }
        }
        Ok(None)
    }

    /// Returns the zxid of the last record read, or `base` if that is higher.
    pub(crate) fn last(&self) -> Zxid {
        self.last.map_or(self.base, |last| last.max(self.base))
    }

    /// Returns the valid end of the log. The result is final only after [`LogChain::next`] has returned `None`.
    pub(crate) fn into_end(self) -> ChainEnd {
        self.end
    }

    /// Returns the log file and the end offset of the most recently returned record.
    pub(crate) fn position(&self) -> Option<(Zxid, u64)> {
        self.end.last
    }

    /// Closes the open file if its rest is not needed, to avoid reading megabytes of preallocated space.
    fn close_finished_file(&mut self) {
        if self.last() >= self.limit {
            self.open = None;
            self.remaining_files.clear();
        } else if let Some(next) = self.last.and_then(Zxid::next)
            && self.remaining_files.last() == Some(&next)
        {
            self.open = None;
        }
    }

    fn next_unfiltered(&mut self) -> Result<Option<(Txn, Bytes)>, StorageError> {
        if self.source == Source::Live {
            self.close_finished_file();
        }
        loop {
            let Some(open) = &mut self.open else {
                let Some(name) = self.remaining_files.pop() else {
                    return Ok(None);
                };
                self.open = Some(OpenLogFile {
                    name,
                    reader: LogReader::open(&self.fs, format::path(&self.dir, name), self.source)?,
                    has_records: false,
                });
                continue;
            };
            let start = open.reader.offset().max(format::HEADER_LEN as u64);
            let step = match open.read(self.source) {
                Err(damage) if damage.is_corrupt() && self.anchored => {
                    let Some(skipped) = open.skip_covered_damage(self.last, self.base)? else {
                        return Err(damage);
                    };
                    tracing::warn!(%damage, base = %self.base, "skipping a damaged part of the log, whose \
                                                                transactions are in the snapshot");
                    match skipped {
                        Skipped::ToRecord => continue,
                        Skipped::ToEnd => Step::End {
                            at: start,
                            torn: None,
                        },
                    }
                }
                other => other?,
            };
            match step {
                Step::Record { raw, .. } if Txn::zxid_of(&raw).is_ok_and(|z| z > self.limit) => {
                    self.open = None;
                    self.remaining_files.clear();
                }
                Step::Record { raw, end } => {
                    let (name, first) = (open.name, !open.has_records);
                    open.has_records = true;
                    let txn = self.validate_record(&raw, name, start, first)?;
                    self.end.last = Some((name, end));
                    self.end.empty.clear();
                    self.end.torn = None;
                    return Ok(Some((txn, raw)));
                }
                Step::End { at, torn } => {
                    let (name, has_records) = (open.name, open.has_records);
                    if !has_records {
                        self.end.empty.push(name);
                    }
                    // Keep only the first torn write since the last valid record: that is where the valid log ends.
                    if let (Some(why), None) = (torn, &self.end.torn) {
                        let file = format::path(&self.dir, name);
                        self.end.torn = Some(TornTail {
                            file,
                            offset: at,
                            reason: why,
                        });
                    }
                    self.open = None;
                }
            }
        }
    }

    /// Decodes a record, and checks its zxid against the file name and the preceding record.
    fn validate_record(
        &mut self,
        raw: &Bytes,
        name: Zxid,
        offset: u64,
        first: bool,
    ) -> Result<Txn, StorageError> {
        let file = format::path(&self.dir, name);
        let txn = Txn::decode(raw.clone())
            .map_err(|e| StorageError::corrupt(&file, offset, e.to_string()))?;
        let zxid = txn.header.zxid;
        if first && zxid != name {
            let why = format!("the file begins with {zxid}, but its name has another zxid");
            return Err(StorageError::corrupt(&file, offset, why));
        }
        // A torn write in an earlier file is harmless only if this record has the zxid that the torn record would have
        // had.
        if let Some(torn) = &self.end.torn
            && self.last().next() != Some(zxid)
        {
            let why = format!("{}, and it is followed by {zxid}", torn.reason);
            return Err(StorageError::corrupt(&torn.file, torn.offset, why));
        }
        let checked = zxid > self.base && (self.anchored || self.last.is_some());
        if checked && !follows(self.last(), zxid) {
            let why = format!("{zxid} cannot follow {}", self.last());
            return Err(StorageError::corrupt(&file, offset, why));
        }
        if self.last.is_some_and(|last| zxid <= last) {
            let why = format!("{zxid} follows {}", self.last());
            return Err(StorageError::corrupt(&file, offset, why));
        }
        self.last = Some(zxid);
        Ok(txn)
    }
}
