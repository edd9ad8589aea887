//! Runs of whole znode records in a snapshot body. A run is cut off by its length fields alone, so that another thread can
//! decode it, and decoding borrows from it.

use std::borrow::Cow;

use bytes::{Bytes, BytesMut};

use super::SnapshotItem;
use crate::data::StatPersisted;
use crate::jute::decode_utf8_lossy;

/// Length of a record's ACL id and stat.
const FIXED_LEN: usize = size_of::<i64>() + StatPersisted::LEN;

/// Consecutive znode records. Invariant: there is at least one, and the lengths of all their fields are valid.
#[derive(Debug, Clone)]
pub struct NodeRecords(Bytes);

/// A znode as in [`SnapshotItem::Node`], without its own allocations.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeRecord<'a> {
    /// Absolute path of the znode; empty for the root.
    pub path: Cow<'a, str>,
    /// The znode's data, unless it is null.
    pub data: Option<&'a [u8]>,
    /// Id of an entry in the ACL table, or [`super::ACL_OPEN_UNSAFE`].
    pub acl_id: i64,
    /// The znode's metadata.
    pub stat: StatPersisted,
}

/// The undecoded fields of a record.
struct Fields<'a> {
    path: &'a [u8],
    data: Option<&'a [u8]>,
    fixed: &'a [u8; FIXED_LEN],
}

/// Removes a record from the front of `rest`. Returns `None` and leaves `rest` unchanged at the end of the body, and if the
/// record is incomplete or malformed.
fn take_fields<'a>(rest: &mut &'a [u8], field_len_max: usize) -> Option<Fields<'a>> {
    let field = |from: &'a [u8]| {
        let (len, from) = from.split_first_chunk()?;
        let len = i32::from_be_bytes(*len);
        if len == -1 {
            return Some((None, from));
        }
        let len = usize::try_from(len)
            .ok()
            .filter(|len| *len <= field_len_max)?;
        let (field, from) = from.split_at_checked(len)?;
        Some((Some(field), from))
    };
    let (path, after) = field(rest)?;
    let path = path.filter(|path| *path != b"/")?;
    let (data, after) = field(after)?;
    let (fixed, after) = after.split_first_chunk()?;
    *rest = after;
    Some(Fields { path, data, fixed })
}

impl<'a> Fields<'a> {
    fn decode(self) -> NodeRecord<'a> {
        fn at<const N: usize>(fixed: &[u8; FIXED_LEN], offset: usize) -> [u8; N] {
            let field = fixed.get(offset..).and_then(<[u8]>::first_chunk);
            *field.expect("the offsets are constants within the record")
        }
        let long = |offset| i64::from_be_bytes(at(self.fixed, offset));
        let int = |offset| i32::from_be_bytes(at(self.fixed, offset));
        NodeRecord {
            path: str::from_utf8(self.path)
                .map_or_else(|_| decode_utf8_lossy(self.path).into(), Cow::Borrowed),
            data: self.data,
            acl_id: long(0),
            stat: StatPersisted {
                czxid: long(8),
                mzxid: long(16),
                ctime: long(24),
                mtime: long(32),
                version: int(40),
                cversion: int(44),
                aversion: int(48),
                ephemeral_owner: long(52),
                pzxid: long(60),
            },
        }
    }
}

impl NodeRecords {
    /// Removes all whole and well-formed records from the front of `buf`.
    pub(super) fn take(buf: &mut BytesMut, field_len_max: usize) -> Option<Self> {
        let mut rest = &**buf;
        while take_fields(&mut rest, field_len_max).is_some() {}
        let len = buf.len() - rest.len();
        (len > 0).then(|| Self(buf.split_to(len).freeze()))
    }

    /// The length of the records in the snapshot.
    #[must_use]
    pub fn encoded_len(&self) -> usize {
        self.0.len()
    }

    /// Decodes the records in order.
    pub fn iter(&self) -> impl Iterator<Item = NodeRecord<'_>> {
        let mut rest = &*self.0;
        std::iter::from_fn(move || take_fields(&mut rest, usize::MAX).map(Fields::decode))
    }

    /// Decodes the records in order, as owned items.
    pub fn items(&self) -> impl Iterator<Item = SnapshotItem> {
        self.iter().map(|node| SnapshotItem::Node {
            path: node.path.into_owned(),
            data: node.data.map(|data| self.0.slice_ref(data)),
            acl_id: node.acl_id,
            stat: node.stat,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::super::{BodyParser, BodyWriter, Progress};
    use super::*;

    /// Parses `body`, which arrives in pieces of `piece_len` bytes. Returns its items, and how parsing ended.
    fn parse(body: &[u8], piece_len: usize, in_runs: bool) -> (Vec<SnapshotItem>, String) {
        let (mut parser, mut buf) = (BodyParser::new(20), BytesMut::new());
        let (mut items, mut pieces) = (Vec::new(), body.chunks(piece_len));
        loop {
            if in_runs && let Some(run) = parser.take_nodes(&mut buf) {
                items.extend(run.items());
            }
            match parser.next(&mut buf) {
                Ok(Progress::Item(item)) => items.push(item),
                Ok(Progress::NeedMore) if pieces.len() > 0 => buf.extend(pieces.next().unwrap()),
                end => return (items, format!("{end:?}")),
            }
        }
    }

    #[test]
    fn runs_decode_like_single_items_for_any_piece_length_and_any_damaged_byte() {
        let mut writer = BodyWriter::new(std::iter::empty(), &[]);
        let stat = StatPersisted {
            czxid: 1,
            mzxid: 2,
            ctime: 3,
            mtime: 4,
            version: 5,
            cversion: 6,
            aversion: 7,
            ephemeral_owner: -8,
            pzxid: 9,
        };
        writer.node(b"", Some(b""), -1, &stat);
        writer.node(b"/a", None, 10, &stat);
        writer.node(b"/a/\xff", Some(b"data"), 11, &stat);
        let body = writer.finish().to_vec();
        assert_eq!(parse(&body, body.len(), true).0.len(), 3);
        for piece_len in 1..=body.len() {
            assert_eq!(
                parse(&body, piece_len, true),
                parse(&body, piece_len, false)
            );
        }
        for (at, byte) in (8..body.len()).flat_map(|at| [0, 1, 21, 0xff].map(|byte| (at, byte))) {
            let mut damaged = body.clone();
            damaged[at] = byte;
            assert_eq!(
                parse(&damaged, 100, true),
                parse(&damaged, 100, false),
                "{byte} at {at}"
            );
        }
    }
}
