//! Record-level access to a single, possibly damaged, log file.

use std::fs::File;
use std::io::BufReader;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use simd_adler32::adler32;
use zk_wire::txn::Txn;

use crate::error::{IoContext, StorageError};
use crate::fs::StdFs;
use crate::txnlog::format::{
    self, END_OF_RECORD, HEADER_LEN, PREFIX_LEN, Prefix, encode_record as encode,
};
use crate::txnlog::reader::{LogReader, Source, Step, fill};

const BUFFER_LEN: usize = 256 << 10;

/// Decodes an in-memory log file that has no padding after its last record, such as a log in a backup.
///
/// # Errors
/// Fails on any corruption, and reports its offset.
pub fn decode_log(path: &Path, content: Bytes) -> Result<Vec<(Txn, Bytes)>, StorageError> {
    if content.len() < HEADER_LEN || !format::is_header(&content) {
        return Err(StorageError::corrupt(
            path,
            0,
            "this is not a transaction log",
        ));
    }
    let (mut records, mut offset) = (Vec::new(), HEADER_LEN);
    while let Some(rest) = content.get(offset..).filter(|rest| !rest.is_empty()) {
        let corrupt = |why: String| StorageError::corrupt(path, offset as u64, why);
        let body = rest.split_first_chunk().and_then(|(prefix, rest)| {
            let prefix = Prefix::decode(*prefix);
            let (body, end) = rest.split_at_checked(prefix.body_len()? as usize)?;
            (prefix.matches(body) && end.first() == Some(&END_OF_RECORD)).then_some(body)
        });
        let body =
            body.ok_or_else(|| corrupt("a record is cut off or has a wrong checksum".into()))?;
        let raw = content.slice_ref(body);
        let txn = Txn::decode(raw.clone()).map_err(|e| corrupt(e.to_string()))?;
        offset += PREFIX_LEN + raw.len() + 1;
        records.push((txn, raw));
    }
    Ok(records)
}

/// An undecoded log record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RawRecord {
    /// The file offset at which the record starts.
    pub offset: u64,
    /// The serialized transaction: header, body and digest.
    pub raw: Bytes,
    /// Whether the record's checksum matches.
    pub intact: bool,
}

/// A log file reader that continues past records with a wrong checksum.
pub struct RawLog {
    path: PathBuf,
    input: BufReader<File>,
    len: u64,
    offset: u64,
    dbid: i64,
    version: i32,
}

impl RawLog {
    /// Opens a log file and reads its header.
    ///
    /// # Errors
    /// Fails if the file cannot be read or is not a transaction log.
    pub fn open(path: &Path) -> Result<Self, StorageError> {
        let file = File::open(path).on("open", path)?;
        let len = file.metadata().on("access", path)?.len();
        let mut log = Self {
            path: path.to_owned(),
            input: BufReader::with_capacity(BUFFER_LEN, file),
            len,
            offset: 0,
            dbid: 0,
            version: 0,
        };
        let mut header = [0; HEADER_LEN];
        let got = log.fill(&mut header)?;
        if got < HEADER_LEN || !format::is_header(&header) {
            return Err(StorageError::corrupt(
                path,
                0,
                "this is not a transaction log: it does not begin with ZKLG; name a file log.*",
            ));
        }
        let [_, _, _, _, a, b, c, d, dbid @ ..] = header;
        log.version = i32::from_be_bytes([a, b, c, d]);
        log.dbid = i64::from_be_bytes(dbid);
        log.offset = HEADER_LEN as u64;
        Ok(log)
    }

    /// Returns the format version in the file header. Servers write 2.
    #[must_use]
    pub fn version(&self) -> i32 {
        self.version
    }

    /// Returns the header's `dbid` field. Apache ignores it; Quorate uses it to encode the offset up to which the file
    /// is known to be synced.
    #[must_use]
    pub fn dbid(&self) -> i64 {
        self.dbid
    }

    /// Returns the length of the file in bytes.
    #[must_use]
    pub fn len(&self) -> u64 {
        self.len
    }

    /// Whether the file holds nothing but its header.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len <= HEADER_LEN as u64
    }

    /// Returns the file offset of the next record.
    #[must_use]
    pub fn offset(&self) -> u64 {
        self.offset
    }

    /// Reads the next record. Returns `None` at the end of the log, or if a record's length or end marker is invalid.
    ///
    /// # Errors
    /// Fails on an I/O error.
    pub fn next_record(&mut self) -> Result<Option<RawRecord>, StorageError> {
        let mut prefix = [0; PREFIX_LEN];
        self.fill(&mut prefix)?;
        let prefix = Prefix::decode(prefix);
        let Some(len) = prefix.body_len() else {
            return Ok(None);
        };
        let end = self.offset + PREFIX_LEN as u64 + u64::from(len) + 1;
        if end > self.len {
            return Ok(None);
        }
        let mut body = vec![0; len as usize + 1];
        self.fill(&mut body)?;
        if body.pop() != Some(END_OF_RECORD) {
            return Ok(None);
        }
        let intact = prefix.checksum == u64::from(adler32(&body.as_slice()));
        let offset = std::mem::replace(&mut self.offset, end);
        Ok(Some(RawRecord {
            offset,
            raw: body.into(),
            intact,
        }))
    }

    fn fill(&mut self, out: &mut [u8]) -> Result<usize, StorageError> {
        fill(&mut self.input, out).on("read", &self.path)
    }
}

/// The end of a log file's valid records, as recovery determines it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogEnd {
    /// The file offset after the last valid record.
    pub at: u64,
    /// A description of the torn write after the last valid record, if any. The next recovery truncates it.
    pub torn: Option<&'static str>,
}

/// Validates a log file with recovery's reader. Calls `progress` with the end offset of each valid record.
///
/// # Errors
/// Fails on an I/O error, or on corruption, whose offset is reported.
pub fn validate_log(path: &Path, progress: &mut dyn FnMut(u64)) -> Result<LogEnd, StorageError> {
    let mut reader = LogReader::open(&StdFs, path.to_owned(), Source::Cached)?;
    loop {
        match reader.next()? {
            Step::Record { end, .. } => progress(end),
            Step::End { at, torn } => return Ok(LogEnd { at, torn }),
        }
    }
}

/// Returns the header of a new log file as Apache writes it, without Quorate's synced offset in the `dbid` field.
#[must_use]
pub fn file_header() -> [u8; HEADER_LEN] {
    [b'Z', b'K', b'L', b'G', 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0, 0]
}

/// Frames the serialized transaction `raw` as a log record, with a fresh checksum, and appends it to `out`.
///
/// # Panics
/// Panics if `raw` is 4 GiB or longer, which no record read from a log can be.
pub fn encode_record(raw: &[u8], out: &mut Vec<u8>) {
    encode(raw, out);
}
