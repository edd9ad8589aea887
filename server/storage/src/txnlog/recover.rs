//! Follows the chain of log files from a zxid on and finds its valid end; changes nothing.

use std::path::PathBuf;

use bytes::Bytes;
use zk_wire::Zxid;
use zk_wire::txn::Txn;

use super::format::{self, follows};
use super::reader::{LogReader, Source, Step};
use crate::error::StorageError;
use crate::fs::Fs;

/// A write that a crash interrupted: nobody was promised that it is durable.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TornTail {
    /// In which file.
    pub file: PathBuf,
    /// Where the valid part ends.
    pub offset: u64,
    /// How it looks.
    pub why: &'static str,
}

/// A record of the chain.
#[derive(Debug)]
pub(crate) struct LogRecord {
    pub(crate) txn: Txn,
    pub(crate) raw: Bytes,
}

/// Where the chain ends, once it was read to its end.
#[derive(Debug, Default)]
pub(crate) struct ChainEnd {
    /// The last file with a record, and where its valid part ends.
    pub(crate) last: Option<(Zxid, u64)>,
    /// Files behind it, which hold no record.
    pub(crate) empty: Vec<Zxid>,
    /// What was torn there.
    pub(crate) torn: Option<TornTail>,
}

/// Reads the records after `base` over all files.
pub(crate) struct LogChain<F: Fs> {
    fs: F,
    dir: PathBuf,
    /// Not opened yet, the next one at the end.
    todo: Vec<Zxid>,
    open: Option<Open<F>>,
    base: Zxid,
    /// Whether the first record must follow the base.
    anchored: bool,
    source: Source,
    /// Reading stops before a record with a higher zxid.
    limit: Zxid,
    /// The last record that was read.
    last: Option<Zxid>,
    end: ChainEnd,
}

struct Open<F: Fs> {
    name: Zxid,
    reader: LogReader<F>,
    has_records: bool,
}

/// Where a file continues after damage.
enum Skipped {
    ToRecord,
    ToEnd,
}

impl<F: Fs> Open<F> {
    /// Skips the damage after the record `last`, if a snapshot of `base` has every transaction that was there.
    fn skip_covered_damage(
        &mut self,
        last: Option<Zxid>,
        base: Zxid,
    ) -> Result<Option<Skipped>, StorageError> {
        // Nothing behind the base is between, not even the end of an epoch.
        // #[gamma::skip(relational.lt_to_le, reason = "a record that comes twice is refused by accept")]
        let is_below = |zxid| last < Some(zxid) && (zxid <= base || base.next() == Some(zxid));
        if self.reader.skip_damage(is_below)? {
            // It may have been the first.
            self.has_records = true;
            return Ok(Some(Skipped::ToRecord));
        }
        let covers_next_record = match last {
            // After the last record of an epoch may come the first of any later one.
            Some(last) if self.has_records => last.epoch() == base.epoch() && last < base,
            _ => self.name <= base,
        };
        let is_covered = covers_next_record && self.reader.ends_with_altered_record()?;
        Ok(is_covered.then_some(Skipped::ToEnd))
    }
}

impl<F: Fs> LogChain<F> {
    /// `names` are all log files of the directory, ascending.
    pub(crate) fn new(fs: &F, dir: PathBuf, names: &[Zxid], base: Zxid) -> Self {
        // The file that may hold `base` + 1, and all behind it.
        // #[gamma::skip(relational.le_to_lt, reason = "reads one file more")]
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
            todo,
            open: None,
            base,
            anchored: true,
            source: Source::Memory,
            limit: Zxid::from_u64(u64::MAX),
            last: None,
            end: ChainEnd::default(),
        }
    }

    /// Reads for inspection: the first record may be any after the base.
    pub(crate) fn unanchored(mut self) -> Self {
        self.anchored = false;
        self
    }

    /// Reads what the disk itself has, where that may be less than the system shows.
    pub(crate) fn uncached(mut self) -> Self {
        self.source = Source::Disk;
        self
    }

    /// Stops before the first record after `limit`.
    pub(crate) fn up_to(mut self, limit: Zxid) -> Self {
        self.limit = limit;
        self
    }

    /// The next record after the base.
    pub(crate) fn next(&mut self) -> Result<Option<LogRecord>, StorageError> {
        while let Some((txn, raw)) = self.next_of_any()? {
            if txn.header.zxid > self.base {
                return Ok(Some(LogRecord { txn, raw }));
            }
        }
        Ok(None)
    }

    /// The last zxid seen, the base when there was none behind it.
    pub(crate) fn last(&self) -> Zxid {
        self.last.map_or(self.base, |last| last.max(self.base))
    }

    /// Where the chain ends; complete once [`LogChain::next`] gave `None`.
    pub(crate) fn into_end(self) -> ChainEnd {
        self.end
    }

    /// The file and offset behind the record that was given last.
    pub(crate) fn position(&self) -> Option<(Zxid, u64)> {
        self.end.last
    }

    fn next_of_any(&mut self) -> Result<Option<(Txn, Bytes)>, StorageError> {
        loop {
            let Some(open) = &mut self.open else {
                let Some(name) = self.todo.pop() else {
                    return Ok(None);
                };
                self.open = Some(Open {
                    name,
                    reader: LogReader::open(&self.fs, format::path(&self.dir, name), self.source)?,
                    has_records: false,
                });
                continue;
            };
            let start = open.reader.offset().max(format::HEADER_LEN as u64);
            let step = match open.reader.next() {
                Err(damage) if damage.is_content() && self.anchored => {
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
                    self.todo.clear();
                }
                Step::Record { raw, end } => {
                    let (name, first) = (open.name, !open.has_records);
                    open.has_records = true;
                    let txn = self.accept(&raw, name, start, first)?;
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
                    // Of several torn places the first one counts: behind it nothing was read.
                    if let (Some(why), None) = (torn, &self.end.torn) {
                        let file = format::path(&self.dir, name);
                        self.end.torn = Some(TornTail {
                            file,
                            offset: at,
                            why,
                        });
                    }
                    self.open = None;
                }
            }
        }
    }

    /// Decodes a record and checks that it belongs where it stands.
    fn accept(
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
        // A torn write before the end of the chain is harmless only if this is what it was to be.
        if let Some(torn) = &self.end.torn
            && self.last().next() != Some(zxid)
        {
            let why = format!("{}, and it is followed by {zxid}", torn.why);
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
