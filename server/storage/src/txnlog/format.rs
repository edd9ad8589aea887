//! Layout of a log file (Apache's `FileTxnLog` and `FileHeader`).
//!
//! ```text
//! int magic "ZKLG", int version 2, long dbid
//! { long adler32(body), int length, body, byte 'B' }*        body as in zk_wire::txn
//! zeros up to the preallocated length
//! ```
//! Apache writes 0 as dbid and never reads it. Quorate stores the watermark there: an offset up to which the file is
//! known to have been synced. It is encoded as the number of whole 4 KiB pages plus one, in both halves of the field,
//! so that a torn write of the field can be detected.

use std::path::{Path, PathBuf};

use simd_adler32::adler32;
use zk_wire::Zxid;

/// Length of the log file header in bytes.
pub(crate) const HEADER_LEN: usize = 16;
/// Length of the checksum and length fields that precede each record body.
pub(crate) const PREFIX_LEN: usize = 12;
/// The marker byte that ends each log record.
pub(crate) const END_OF_RECORD: u8 = b'B';
/// Maximum length of a record body in bytes. Apache's limit is twice `jute.maxbuffer`, 2 MiB by default.
pub const BODY_LEN_MAX: u32 = 64 << 20;
const MAGIC: [u8; 4] = *b"ZKLG";

/// Granularity in bytes of the watermark: the offset, stored in the log header, up to which the file is known to be
/// synced.
const PAGE_LEN: u64 = 4096;
/// Position in the log header of the `dbid` field, which holds the watermark (the offset up to which the file is known
/// to be synced).
pub(crate) const WATERMARK_AT: u64 = 8;

/// Builds a log header whose watermark says that the file is durable up to offset `end`.
pub(crate) fn header(end: u64) -> [u8; HEADER_LEN] {
    let mut out = [b'Z', b'K', b'L', b'G', 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0, 0];
    if let Some(field) = out.last_chunk_mut::<8>() {
        *field = watermark_field(end);
    }
    out
}

/// Encodes the offset `end`, rounded down to a page, as the header field at [`WATERMARK_AT`].
pub(crate) fn watermark_field(end: u64) -> [u8; 8] {
    let pages = u32::try_from(end / PAGE_LEN).unwrap_or(u32::MAX - 1);
    let number = u64::from(pages + 1);
    (number << 32 | number).to_be_bytes()
}

/// Decodes the offset up to which a log file is known to be durable. Returns `None` if the header has no watermark
/// (Apache's files), and 0 if the field is torn.
pub(crate) fn watermark(header: &[u8]) -> Option<u64> {
    let field = u64::from_be_bytes(*header.last_chunk::<8>()?);
    let (high, low) = (field >> 32, field & 0xffff_ffff);
    match (high, low) {
        (0, 0) => None,
        (high, low) if high == low => Some((high - 1) * PAGE_LEN),
        _ => Some(0),
    }
}

/// Whether `raw` starts with the log magic number. Like Apache, ignores the version and dbid.
pub(crate) fn is_header(raw: &[u8]) -> bool {
    raw.starts_with(&MAGIC)
}

/// The checksum and length fields that precede a record body.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Prefix {
    /// The Adler-32 checksum of the record body, widened to 64 bits.
    pub(crate) checksum: u64,
    /// The body length as read from the file, not yet validated.
    pub(crate) len: i32,
}

impl Prefix {
    pub(crate) fn decode(raw: [u8; 12]) -> Self {
        let [a, b, c, d, e, f, g, h, len @ ..] = raw;
        Self {
            checksum: u64::from_be_bytes([a, b, c, d, e, f, g, h]),
            len: i32::from_be_bytes(len),
        }
    }

    /// Whether the prefix is all zeros, as in preallocated space that was never written.
    pub(crate) fn is_blank(self) -> bool {
        self.checksum == 0 && self.len == 0
    }

    /// Returns the body length, or `None` if it is outside `1..=BODY_LEN_MAX`.
    pub(crate) fn body_len(self) -> Option<u32> {
        u32::try_from(self.len)
            .ok()
            .filter(|n| (1..=BODY_LEN_MAX).contains(n))
    }

    pub(crate) fn matches(self, body: &[u8]) -> bool {
        self.checksum == u64::from(adler32(&body))
    }
}

/// Appends a framed record to `out`.
///
/// # Panics
/// Panics if the body is 4 GiB or longer. The writer rejects anything above [`BODY_LEN_MAX`] beforehand.
pub(crate) fn encode_record(body: &[u8], out: &mut Vec<u8>) {
    let len = u32::try_from(body.len()).expect("the writer bounds bodies");
    out.extend_from_slice(&u64::from(adler32(&body)).to_be_bytes());
    out.extend_from_slice(&len.to_be_bytes());
    out.extend_from_slice(body);
    out.push(END_OF_RECORD);
}

/// The bytes that a transaction takes in the log, with its checksum, length and end marker.
#[must_use]
pub fn record_len(body: &[u8]) -> u64 {
    body.len() as u64 + 8 + 4 + 1
}

/// The path of the log file whose first record is `first`.
pub(crate) fn path(dir: &Path, first: Zxid) -> PathBuf {
    dir.join(format!("log.{:x}", first.as_u64()))
}

/// Parses the zxid from a file name `log.<hex zxid>`. Returns `None` for any other name.
pub(crate) fn parse_name(name: &str) -> Option<Zxid> {
    let hex = name.strip_prefix("log.")?;
    let zxid = u64::from_str_radix(hex, 16).ok()?;
    // Accept only the canonical form that servers write: lowercase hex without a sign or leading zeros.
    (format!("{zxid:x}") == hex).then_some(Zxid::from_u64(zxid))
}

/// Whether `next` may directly follow `last` in a log: the next counter of the same epoch, or counter 1 of a later
/// epoch.
#[must_use]
pub fn follows(last: Zxid, next: Zxid) -> bool {
    if next.epoch() == last.epoch() {
        last.next() == Some(next)
    } else {
        // #[gamma::skip(relational.gt_to_ge, reason = "equal epochs are handled earlier")]
        next.epoch() > last.epoch() && next.counter() == 1
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use zk_wire::Epoch;

    #[test]
    fn encoded_log_record_is_byte_identical_to_one_written_by_apache() {
        let want = "00000000c96f0a7d000000300100000ce68a000000000000000000000000\
                    0001000001a202aaaf19fffffff600007530000000020000000051c6d66042";
        let raw = hex::decode(want).unwrap();
        assert_eq!(raw.len(), 61);
        let body = &raw[12..60];
        let mut out = Vec::new();
        encode_record(body, &mut out);
        assert_eq!(out, raw);
        let txn = zk_wire::txn::Txn::decode(bytes::Bytes::copy_from_slice(body)).unwrap();
        assert_eq!(txn.header.zxid, Zxid::from_u64(1));
        assert_eq!(txn.digest, Some(1_371_985_504));
    }

    #[test]
    fn record_prefix_is_blank_only_if_all_bytes_are_zero() {
        let is_blank = |at: Option<usize>| {
            let mut raw = [0; 12];
            at.into_iter().for_each(|at| raw[at] = 1);
            Prefix::decode(raw).is_blank()
        };
        assert!(is_blank(None) && !is_blank(Some(7)) && !is_blank(Some(11)));
    }

    #[test]
    fn synced_offset_in_the_log_header_never_exceeds_the_synced_length_even_if_torn() {
        assert_eq!(watermark(&header(0)), Some(0));
        assert!(watermark(&header(u64::MAX)) > Some(1 << 43));
        assert_eq!(watermark(&header(3 * PAGE_LEN + 9)), Some(3 * PAGE_LEN));
        assert_eq!(watermark(b"ZKLG\0\0\0\x02\0\0\0\0\0\0\0\0"), None);
        let (old, new) = (
            watermark_field(0x1fe * PAGE_LEN),
            watermark_field(0x1ff * PAGE_LEN),
        );
        for cut in 1..8 {
            let mut torn = header(0);
            torn[8..].copy_from_slice(&old);
            torn[8..8 + cut].copy_from_slice(&new[..cut]);
            assert!(watermark(&torn).unwrap() <= 0x1ff * PAGE_LEN, "{cut}");
        }
    }

    #[test]
    fn log_file_name_parses_only_with_a_lowercase_hex_suffix() {
        assert_eq!(parse_name("log.1a"), Some(Zxid::from_u64(0x1a)));
        for name in [
            "log.",
            "log.junk",
            "log.1a.bak",
            "snapshot.1",
            "log.-1",
            "log.1A",
            "log",
        ] {
            assert_eq!(parse_name(name), None, "{name}");
        }
    }

    #[test]
    fn next_zxid_must_be_consecutive_or_the_first_of_a_later_epoch() {
        let z = |e, c| Zxid::new(Epoch(e), c);
        assert!(follows(z(0, 0), z(0, 1)));
        assert!(follows(z(1, 7), z(1, 8)));
        assert!(follows(z(1, 7), z(3, 1)));
        for (last, next) in [
            (z(1, 7), z(1, 9)),
            (z(1, 7), z(1, 7)),
            (z(2, 7), z(1, 8)),
            (z(1, 7), z(2, 2)),
            (z(1, 7), z(2, 0)),
        ] {
            assert!(!follows(last, next), "{last} {next}");
        }
    }
}
