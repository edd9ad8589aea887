//! Scans a changelog of Keeper for writes after a snapshot. Follows ClickHouse's `Changelog.cpp`.
//!
//! ```text
//! record    u64 checksum, u8 version, u64 index, u64 term, i32 kind, u64 length, content      little-endian
//! request   i64 session id, then big-endian: i32 length, i32 xid, i32 opcode, ...             the content of kind 1
//! ```
//! The name of a file is not enough: the newest one is named after indexes that it has not reached yet. Keeper also
//! logs elections, pings and the ends of sessions, none of which changes a persistent node. The scan does not know
//! which records were committed, and counts all of them.

use std::io::{self, BufRead, BufReader, ErrorKind, Read};
use std::ops::RangeInclusive;

use ruzstd::decoding::{BlockDecodingStrategy, FrameDecoder};

const RECORD_VERSION_MAX: u8 = 2;

/// The kind of a record that holds a client's request (`app_log` in NuRaft).
const KIND_REQUEST: i32 = 1;

/// The offset of the opcode in the content of a record.
const OPCODE_OFFSET: u64 = 16;

/// The opcodes that change no persistent node: the operations of sessions, and the reads and watches that Keeper logs
/// with `quorum_reads`. Any other opcode counts as a write.
const NON_WRITES: [i32; 19] = [
    -11, 9, 11, 100, 997, 3, 4, 6, 8, 12, 17, 18, 22, 101, 105, 106, 500, 506, 507,
];

/// Returns the index of the first write after the index `after`. `indexes` is the range in the file's name.
///
/// # Errors
/// Fails if the file cannot be read, ends within a record, or has a record of an unknown format.
pub(crate) fn first_write(
    file: impl Read,
    indexes: &RangeInclusive<u64>,
    after: u64,
) -> io::Result<Option<u64>> {
    let mut file = BufReader::new(file);
    while !file.fill_buf()?.is_empty() {
        let _checksum: [u8; 8] = field(&mut file)?;
        let [version] = field(&mut file)?;
        let index = u64::from_le_bytes(field(&mut file)?);
        let _term: [u8; 8] = field(&mut file)?;
        let kind = i32::from_le_bytes(field(&mut file)?);
        let len = u64::from_le_bytes(field(&mut file)?);
        if version > RECORD_VERSION_MAX || !indexes.contains(&index) {
            return Err(io::Error::new(
                ErrorKind::InvalidData,
                "a record is damaged or has an unknown format",
            ));
        }
        let mut content = file.by_ref().take(len);
        if index > after && kind == KIND_REQUEST {
            skip(&mut content, OPCODE_OFFSET)?;
            if !NON_WRITES.contains(&i32::from_be_bytes(field(&mut content)?)) {
                return Ok(Some(index));
            }
        }
        let rest = content.limit();
        skip(&mut content, rest)?;
    }
    Ok(None)
}

/// The content of a compressed changelog. Keeper begins another zstd frame each time that it opens the file.
pub(crate) struct Decompressed<R> {
    file: BufReader<R>,
    decoder: FrameDecoder,
}

impl<R: Read> Decompressed<R> {
    pub(crate) fn new(file: R) -> Self {
        Self {
            file: BufReader::new(file),
            decoder: FrameDecoder::new(),
        }
    }
}

impl<R: Read> Read for Decompressed<R> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let damaged = |error| {
            io::Error::other(format!(
                "it is damaged, or Keeper has not closed it ({error})"
            ))
        };
        while self.decoder.can_collect() == 0 {
            if !self.decoder.is_finished() {
                let one = BlockDecodingStrategy::UptoBlocks(1);
                self.decoder
                    .decode_blocks(&mut self.file, one)
                    .map_err(damaged)?;
            } else if self.file.fill_buf()?.is_empty() {
                return Ok(0);
            } else {
                self.decoder.reset(&mut self.file).map_err(damaged)?;
            }
        }
        self.decoder.read(out)
    }
}

fn field<const N: usize>(from: &mut impl Read) -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    match from.read_exact(&mut bytes) {
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => Err(truncated()),
        other => other.map(|()| bytes),
    }
}

fn skip(from: &mut impl Read, len: u64) -> io::Result<()> {
    let skipped = io::copy(&mut from.take(len), &mut io::sink())?;
    (skipped == len).then_some(()).ok_or_else(truncated)
}

fn truncated() -> io::Error {
    io::Error::new(ErrorKind::UnexpectedEof, "a record is truncated")
}
