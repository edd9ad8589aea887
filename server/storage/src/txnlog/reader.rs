//! Reads one log file record by record, in bounded memory; never repairs what it reads.
//!
//! What stands behind the last good record is judged here: nothing (zeros up to the end), a torn
//! write, or damage. A torn write is the last thing in its file and no complete record comes behind
//! it; nobody can have learned that it is durable. Everything else is damage, because records that
//! somebody may have been promised are unreadable. That includes a last record that lacks no part
//! and is wrong all the same: a crash leaves bytes out, it does not change them. A record inside the data of
//! the torn one is not behind it: the fields of the torn transaction tell how far it reaches.
//!
//! A batch of records is written at once, and of its sectors any may reach the disk before a power
//! loss: then records that are whole stand behind one that is not. This too counts as torn, but only
//! behind the watermark and when a sector of zeros, one that was never written, is the cause.
//!
//! What a start may promise again is read [`Source::Disk`]: behind the watermark, or from the beginning where
//! there is none.

use std::io::{self, BufReader, Read};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use zk_wire::txn::Txn;
use zk_wire::{DecodeError, Zxid};

use super::format::{self, BODY_LEN_MAX, END_OF_RECORD, HEADER_LEN, PREFIX_LEN, Prefix};
use crate::error::{IoContext, StorageError};
use crate::fs::Fs;

const BUFFER_LEN: usize = 256 << 10;
/// Most bytes that are examined behind the last good record: the longest record, and the sectors that it shares.
const EXAMINED_LEN_MAX: usize = BODY_LEN_MAX as usize + 2 * SECTOR_LEN;

/// Bytes of the digest that ends a transaction.
const DIGEST_LEN: usize = 12;

/// How far the next whole record is looked for behind damage: several of the usual size.
const SKIPPED_LEN_MAX: u64 = 16 << 20;

/// The smallest unit that a disk writes.
const SECTOR_LEN: usize = 512;

/// Where the bytes of a log come from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Source {
    /// As the system shows them, which may be more than the disk has.
    Memory,
    /// Those that may not be durable are read from the disk itself.
    Disk,
}

/// What comes next in a file.
#[derive(Debug)]
pub(crate) enum Step {
    /// A record whose checksum is right.
    Record {
        /// The body.
        raw: Bytes,
        /// Where the next record begins.
        end: u64,
    },
    /// No more records.
    End {
        /// Where the next record would begin; 0 when the header is not complete.
        at: u64,
        /// What was torn there, if anything.
        torn: Option<&'static str>,
    },
}

type Input = BufReader<Box<dyn Read + Send>>;

/// One open log file.
pub(crate) struct LogReader<F: Fs> {
    fs: F,
    path: PathBuf,
    input: Input,
    /// From here on the disk is read.
    disk_from: u64,
    file_len: u64,
    offset: u64,
    /// See [`format`]; `None` in files of Apache.
    watermark: Option<u64>,
    /// The zxid of the last record that was read.
    last: Option<Zxid>,
}

impl<F: Fs> LogReader<F> {
    pub(crate) fn open(fs: &F, path: PathBuf, source: Source) -> Result<Self, StorageError> {
        let file_len = fs.len(&path).on("access", &path)?.unwrap_or(0);
        let disk_from = match source {
            Source::Memory => u64::MAX,
            // What the watermark says was true when it was written, whether the disk has it or not.
            Source::Disk => watermark_of(fs, &path)?.unwrap_or(0),
        };
        Ok(Self {
            input: input(fs, &path, 0, disk_from)?,
            fs: fs.clone(),
            path,
            disk_from,
            file_len,
            offset: 0,
            watermark: None,
            last: None,
        })
    }

    /// Where the next record begins.
    pub(crate) fn offset(&self) -> u64 {
        self.offset
    }

    /// Reads the next record; after `End` it must not be called again.
    pub(crate) fn next(&mut self) -> Result<Step, StorageError> {
        if self.offset == 0
            && let Some(end) = self.header()?
        {
            return Ok(end);
        }
        let mut prefix = [0; PREFIX_LEN];
        let got = self.fill(&mut prefix)?;
        if got == 0 {
            return Ok(self.end(None));
        }
        if got < prefix.len() {
            let torn = prefix.iter().any(|b| *b != 0);
            return Ok(self.end(torn.then_some("the file ends inside a record")));
        }
        let prefix = Prefix::decode(prefix);
        if prefix.is_blank() {
            return self.judge(prefix, "zeros are followed by other bytes");
        }
        let Some(len) = prefix.body_len() else {
            return self.judge(prefix, "a record has an impossible length");
        };
        let end = self.offset + PREFIX_LEN as u64 + u64::from(len) + 1;
        if end > self.file_len {
            return self.judge(prefix, "the file ends inside a record");
        }
        let mut body = vec![0; len as usize + 1];
        // Less comes only from a file that shrinks meanwhile, and then the checksum is wrong.
        self.fill(&mut body)?;
        let last = body.pop();
        if !prefix.matches(&body) {
            return self.judge(prefix, "the checksum of a record is wrong");
        }
        match last {
            Some(END_OF_RECORD) => {}
            Some(0) => return self.judge(prefix, "the end of a record is missing"),
            _ => return Err(self.corrupt("a record does not end with its mark")),
        }
        self.offset = end;
        self.last = Txn::zxid_of(&body).ok();
        Ok(Step::Record {
            raw: body.into(),
            end,
        })
    }

    /// Goes on with the next record that is whole, behind a place where [`LogReader::next`] found damage; false
    /// when there is none near, or it is not one that `fits`.
    pub(crate) fn skip_damage(
        &mut self,
        fits: impl FnOnce(Zxid) -> bool,
    ) -> Result<bool, StorageError> {
        let mut near = Vec::new();
        input(&self.fs, &self.path, self.offset, self.disk_from)?
            .take(SKIPPED_LEN_MAX)
            .read_to_end(&mut near)
            .on("read", &self.path)?;
        let next = (1..near.len()).find_map(|at| Some((at, record_at(&near, at)?)));
        let Some((at, zxid)) = next else {
            return Ok(false);
        };
        if !fits(zxid) {
            return Ok(false);
        }
        self.offset += at as u64;
        self.input = input(&self.fs, &self.path, self.offset, self.disk_from)?;
        Ok(true)
    }

    /// Whether the damage that [`LogReader::next`] found is in one record with nothing behind it.
    pub(crate) fn ends_with_altered_record(&self) -> Result<bool, StorageError> {
        Ok(is_altered_record(&self.nonzero_rest()?, self.offset))
    }

    /// Reads the file header; gives the end when there is none and nothing behind it.
    fn header(&mut self) -> Result<Option<Step>, StorageError> {
        let mut header = [0; HEADER_LEN];
        let got = self.fill(&mut header)?;
        let header = header.get(..got).unwrap_or_default();
        if got == HEADER_LEN && format::is_header(header) {
            self.offset = HEADER_LEN as u64;
            self.watermark = format::watermark(header);
            return Ok(None);
        }
        let written = header.iter().rposition(|b| *b != 0).map_or(0, |at| at + 1);
        if !format::header(0).starts_with(header.get(..written).unwrap_or_default()) {
            return Err(self.corrupt("this is not a transaction log"));
        }
        let blank = Prefix {
            checksum: 0,
            len: 0,
        };
        let why = "the file has no header";
        Ok(Some(match self.judge(blank, why)? {
            Step::End { at, .. } => Step::End {
                at,
                torn: Some(why),
            },
            step @ Step::Record { .. } => step,
        }))
    }

    /// Decides what the bytes from the current offset on are: see the head of this file.
    fn judge(&mut self, prefix: Prefix, why: &'static str) -> Result<Step, StorageError> {
        let rest = Bytes::from(self.nonzero_rest()?);
        if rest.is_empty() {
            return Ok(self.end(None));
        }
        if is_altered_record(&rest, self.offset) {
            return Err(self.corrupt(why));
        }
        let reach = match prefix.body_len() {
            Some(len) => PREFIX_LEN + len as usize + 1,
            // The beginning of the record never reached the disk: its length is not known.
            None if prefix.is_blank() => rest.len(),
            None => PREFIX_LEN,
        };
        let last = rest.len() <= reach.min(EXAMINED_LEN_MAX)
            && (self.is_next_transaction(&rest) || !holds_a_record(&rest));
        let recent = self.watermark.is_some_and(|durable| self.offset >= durable);
        if last || recent && misses_a_sector(&rest, self.offset, reach) {
            return Ok(self.end(Some(why)));
        }
        Err(self.corrupt(why))
    }

    /// Whether `rest` is a prefix and the beginning of the transaction that comes next, and nothing else.
    fn is_next_transaction(&self, rest: &Bytes) -> bool {
        let body = rest.slice(PREFIX_LEN.min(rest.len())..);
        let name = self.path.file_name().and_then(|name| name.to_str());
        let is_next = Txn::zxid_of(&body).is_ok_and(|zxid| match self.last {
            Some(last) => format::follows(last, zxid),
            None => name.and_then(format::parse_name) == Some(zxid),
        });
        is_next
            && match Txn::decode(body.clone()) {
                Ok(txn) => body.len() <= txn.encode().len() + DIGEST_LEN,
                Err(DecodeError::UnexpectedEnd) => true,
                // A field that is longer than all bytes that are left.
                Err(DecodeError::UnreasonableLength(len)) => {
                    (1..i64::from(BODY_LEN_MAX)).contains(&len)
                }
                Err(_) => false,
            }
    }

    /// All bytes from the current offset to the last one that is not zero, or the first [`EXAMINED_LEN_MAX`] and one more.
    fn nonzero_rest(&self) -> Result<Vec<u8>, StorageError> {
        let mut input = input(&self.fs, &self.path, self.offset, self.disk_from)?;
        let mut rest = Vec::new();
        let mut zeros = 0_usize;
        let mut chunk = vec![0; BUFFER_LEN];
        loop {
            let got = match input.read(&mut chunk) {
                Err(e) if e.kind() == std::io::ErrorKind::Interrupted => continue,
                other => other.on("read", &self.path)?,
            };
            let chunk = chunk.get(..got).unwrap_or_default();
            if chunk.is_empty() {
                return Ok(rest);
            }
            match last_nonzero(chunk) {
                None => zeros = zeros.saturating_add(got),
                Some(last) => {
                    rest.resize(rest.len().saturating_add(zeros).min(EXAMINED_LEN_MAX), 0);
                    rest.extend_from_slice(chunk.get(..=last).unwrap_or_default());
                    if rest.len() > EXAMINED_LEN_MAX {
                        rest.truncate(EXAMINED_LEN_MAX + 1);
                        return Ok(rest);
                    }
                    zeros = got - last - 1;
                }
            }
        }
    }

    fn fill(&mut self, out: &mut [u8]) -> Result<usize, StorageError> {
        fill(&mut self.input, out).on("read", &self.path)
    }

    fn end(&self, torn: Option<&'static str>) -> Step {
        Step::End {
            at: self.offset,
            torn,
        }
    }

    fn corrupt(&self, why: &str) -> StorageError {
        StorageError::corrupt(&self.path, self.offset, why)
    }
}

fn last_nonzero(bytes: &[u8]) -> Option<usize> {
    // Preallocated space is many megabytes of zeros. A loop without an early exit is vectorized.
    if bytes.iter().fold(0, |all, byte| all | byte) == 0 {
        return None;
    }
    bytes.iter().rposition(|byte| *byte != 0)
}

/// The bytes of a file from `offset` on, those from `disk_from` on as the disk has them.
fn input<F: Fs>(fs: &F, path: &Path, offset: u64, disk_from: u64) -> Result<Input, StorageError> {
    let reader: Box<dyn Read + Send> = if disk_from == u64::MAX {
        Box::new(fs.open_read(path, offset).on("open", path)?)
    } else {
        let durable = disk_from.saturating_sub(offset);
        let disk = fs.open_read_disk(path, offset.max(disk_from));
        let disk = disk.on("open", path)?;
        let memory = fs.open_read(path, offset).on("open", path)?;
        Box::new(memory.take(durable).chain(disk))
    };
    Ok(BufReader::with_capacity(BUFFER_LEN, reader))
}

/// The watermark in the header of a file, if it has one.
// #[gamma::skip(all, reason = "only how much is read from the cache")]
fn watermark_of<F: Fs>(fs: &F, path: &Path) -> Result<Option<u64>, StorageError> {
    let mut header = [0; HEADER_LEN];
    let mut start = fs.open_read(path, 0).on("open", path)?;
    let got = fill(&mut start, &mut header).on("read", path)?;
    let whole = got == HEADER_LEN && format::is_header(&header);
    Ok(whole.then(|| format::watermark(&header)).flatten())
}

/// Reads until `out` is full or the input ends; the number of bytes read.
pub(crate) fn fill(input: &mut impl Read, out: &mut [u8]) -> io::Result<usize> {
    let mut got = 0;
    while let Some(free) = out.get_mut(got..).filter(|free| !free.is_empty()) {
        match input.read(free) {
            Ok(0) => break,
            Ok(n) => got += n,
            Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
            Err(e) => return Err(e),
        }
    }
    Ok(got)
}

/// Whether a sector that the record of `reach` bytes at the beginning of `rest`, which stands at
/// `offset`, lies in was never written: it holds nothing, or nothing but what stood there before.
fn misses_a_sector(rest: &[u8], offset: u64, reach: usize) -> bool {
    // Of a record at `offset`, the first bytes are zeros anyway.
    const TELLING: usize = 5;
    let in_sector = usize::try_from(offset % SECTOR_LEN as u64).unwrap_or(0);
    let mut from = 0;
    let mut to = SECTOR_LEN - in_sector;
    while from < reach.min(rest.len()) {
        let part = rest.get(from..to.min(rest.len())).unwrap_or_default();
        // #[gamma::skip(arith.sub_to_add, reason = "the first part begins at 0, the others are whole sectors")]
        if part.iter().all(|b| *b == 0) && to - from >= TELLING {
            return true;
        }
        from = to;
        to += SECTOR_LEN;
    }
    false
}

/// Whether `rest`, which stands at `offset`, is one record that was written whole and changed afterwards.
fn is_altered_record(rest: &[u8], offset: u64) -> bool {
    let Some((prefix, [body @ .., END_OF_RECORD])) = rest.split_first_chunk() else {
        return false;
    };
    let prefix = Prefix::decode(*prefix);
    if prefix
        .body_len()
        .is_some_and(|len| len as usize == body.len())
    {
        // The checksum is right if a running server wrote the end of the record since it was read.
        !prefix.matches(body) && !misses_a_sector(rest, offset, rest.len())
    } else {
        // Only the length is wrong.
        prefix.matches(body)
    }
}

/// Whether a complete, valid record begins anywhere behind the first byte.
fn holds_a_record(rest: &[u8]) -> bool {
    (1..rest.len()).any(|at| record_at(rest, at).is_some())
}

fn record_at(rest: &[u8], at: usize) -> Option<Zxid> {
    let rest = rest.get(at..)?;
    let prefix = Prefix::decode(*rest.first_chunk()?);
    // The checksum is 32 bits in a long; this and the end mark sort out nearly all offsets cheaply.
    // #[gamma::skip(logical.or_to_and, reason = "only the speed")]
    if prefix.checksum >> 32 != 0 || prefix.checksum == 0 {
        return None;
    }
    let body = rest.get(PREFIX_LEN..)?;
    let (body, end) = body.split_at_checked(prefix.body_len()? as usize)?;
    // #[gamma::skip(logical.or_to_and, reason = "the checksum decides")]
    if body.len() < Txn::HEADER_LEN || end.first() != Some(&END_OF_RECORD) {
        return None;
    }
    let zxid = Txn::zxid_of(body).ok()?;
    prefix.matches(body).then_some(zxid)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_zeros_that_begin_a_record_are_no_missing_sector() {
        let rest = [[0; 5], [1; 5]].concat();
        let sector_end = SECTOR_LEN as u64;
        assert!(misses_a_sector(&rest, sector_end - 5, rest.len()));
        assert!(!misses_a_sector(&rest, sector_end - 4, rest.len()));
    }
}
