//! The body of a snapshot: sessions, ACL table and znodes. Snapshot files and the stream after a SNAP packet share this
//! layout (`SerializeUtils.serializeSnapshot`, `DataTree.serialize`).
//!
//! ```text
//! int sessionCount { long id, int timeoutMs }*
//! int aclCount { long aclId, vector<ACL> }*
//! { ustring path, buffer data, long aclId, StatPersisted }*     parents first, the root as ""
//! ustring "/"
//! ```
//! The parser is incremental: it accepts chunks of any size and yields each item once it is complete, so a snapshot
//! never has to be in memory as a whole.

mod nodes;

use bytes::{Buf, Bytes, BytesMut};

use crate::data::{Acl, StatPersisted};
use crate::error::DecodeError;
use crate::ids::SessionId;
use crate::jute::{Reader, Writer};
pub use nodes::{NodeRecord, NodeRecords};

/// ACL id of znodes that are open to everyone. This id has no entry in the snapshot's ACL table.
pub const ACL_OPEN_UNSAFE: i64 = -1;

/// Marker that ends the snapshot stream after a SNAP packet.
pub const SNAP_SIGNATURE: &str = "BenWasHere";

/// One record of a snapshot body: a session, an ACL table entry or a znode.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SnapshotItem {
    /// An entry of the session table.
    Session {
        /// The session id.
        id: SessionId,
        /// Negotiated session timeout in ms.
        timeout_ms: i32,
    },
    /// An entry of the ACL table, which znodes reference by id.
    AclEntry {
        /// Id by which znodes reference this ACL; valid only within this snapshot.
        id: i64,
        /// The ACL that the id stands for.
        acl: Vec<Acl>,
    },
    /// A znode with its data, ACL reference and metadata.
    Node {
        /// Absolute path of the znode; empty for the root.
        path: String,
        /// The znode's data. `None` is null, which is distinct from empty data.
        data: Option<Bytes>,
        /// Id of an entry in the ACL table, or [`ACL_OPEN_UNSAFE`].
        acl_id: i64,
        /// The znode's metadata.
        stat: StatPersisted,
    },
}

/// Result of one call to [`BodyParser::next`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Progress {
    /// The buffer holds no complete item; the caller must append more bytes.
    NeedMore,
    /// The next complete item of the snapshot.
    Item(SnapshotItem),
    /// The snapshot body has ended. Any bytes after it remain in the buffer.
    End,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    SessionCount,
    Sessions { left: u32 },
    AclCount,
    Acls { left: u32 },
    Nodes,
    End,
}

/// Incremental parser for a snapshot body.
#[derive(Debug)]
pub struct BodyParser {
    stage: Stage,
    field_len_max: usize,
}

impl BodyParser {
    /// Creates a parser for a new snapshot body that rejects fields longer than `field_len_max` bytes.
    #[must_use]
    pub fn new(field_len_max: usize) -> Self {
        Self {
            stage: Stage::SessionCount,
            field_len_max,
        }
    }

    /// Decodes and removes the next item from the front of `buf`. An incomplete item stays in the buffer.
    ///
    /// # Errors
    /// Fails if the snapshot body is malformed.
    pub fn next(&mut self, buf: &mut BytesMut) -> Result<Progress, DecodeError> {
        loop {
            let attempt = if self.stage == Stage::Nodes {
                self.take_node(buf)
            } else {
                self.parse_from_copy(buf)
            };
            match attempt {
                Err(DecodeError::UnexpectedEnd) => return Ok(Progress::NeedMore),
                Err(why) => return Err(why),
                Ok((consumed, stage, item)) => {
                    buf.advance(consumed);
                    self.stage = stage;
                    if let Some(item) = item {
                        return Ok(Progress::Item(item));
                    }
                    if stage == Stage::End {
                        return Ok(Progress::End);
                    }
                }
            }
        }
    }

    /// Removes all complete znodes from the front of `buf`, which is faster than taking them one by one. The end of the body
    /// and a malformed znode are left to [`BodyParser::next`].
    pub fn take_nodes(&self, buf: &mut BytesMut) -> Option<NodeRecords> {
        (self.stage == Stage::Nodes).then(|| NodeRecords::take(buf, self.field_len_max))?
    }

    /// Decodes and removes a znode from the front of `buf`. Znodes make up most of a snapshot, so their data is not
    /// copied.
    fn take_node(
        &self,
        buf: &mut BytesMut,
    ) -> Result<(usize, Stage, Option<SnapshotItem>), DecodeError> {
        let field = |at: usize| {
            let len = buf.get(at..).and_then(|rest| rest.first_chunk::<4>());
            let len = i32::from_be_bytes(*len.ok_or(DecodeError::UnexpectedEnd)?);
            Ok(at.saturating_add(4 + usize::try_from(len).unwrap_or(0)))
        };
        let end = match field(0)? {
            // The path "/" terminates the body and has no further fields.
            5 if buf.get(4) == Some(&b'/') => 5,
            path_end => field(path_end)? + size_of::<i64>() + StatPersisted::LEN,
        };
        // Reject an oversized znode immediately instead of waiting for all of its bytes.
        let longest = 2 * self.field_len_max.saturating_add(100);
        if buf.len() < end && end <= longest {
            return Err(DecodeError::UnexpectedEnd);
        }
        let len = end.min(buf.len());
        let (_, stage, item) = self.parse(buf.split_to(len).freeze())?;
        Ok((0, stage, item))
    }

    /// Parses one item from a copy of the start of `buf`, enlarging the copy until the item fits. Most items are small,
    /// and copying the whole buffer for each would cost more than the parsing.
    fn parse_from_copy(
        &self,
        buf: &BytesMut,
    ) -> Result<(usize, Stage, Option<SnapshotItem>), DecodeError> {
        let mut window = 256;
        loop {
            let front = Bytes::copy_from_slice(buf.get(..window).unwrap_or(buf));
            match self.parse(front) {
                Err(DecodeError::UnexpectedEnd) if window < buf.len() => window *= 8,
                other => return other,
            }
        }
    }

    fn parse(&self, front: Bytes) -> Result<(usize, Stage, Option<SnapshotItem>), DecodeError> {
        let before = front.len();
        let mut r = Reader::new(front, self.field_len_max);
        let (stage, item) = match self.stage {
            Stage::SessionCount => (
                Stage::Sessions {
                    left: count(r.i32()?)?,
                },
                None,
            ),
            Stage::Sessions { left: 0 } => (Stage::AclCount, None),
            Stage::Sessions { left } => {
                let item = SnapshotItem::Session {
                    id: SessionId(r.i64()?),
                    timeout_ms: r.i32()?,
                };
                (Stage::Sessions { left: left - 1 }, Some(item))
            }
            Stage::AclCount => (
                Stage::Acls {
                    left: count(r.i32()?)?,
                },
                None,
            ),
            Stage::Acls { left: 0 } => (Stage::Nodes, None),
            Stage::Acls { left } => {
                let id = r.i64()?;
                let acl = r.vector(Acl::decode)?.unwrap_or_default();
                (
                    Stage::Acls { left: left - 1 },
                    Some(SnapshotItem::AclEntry { id, acl }),
                )
            }
            Stage::Nodes => {
                let path = r.string_required("path")?;
                if path == "/" {
                    (Stage::End, None)
                } else {
                    let data = r.buffer()?;
                    let acl_id = r.i64()?;
                    let stat = StatPersisted::decode(&mut r)?;
                    (
                        Stage::Nodes,
                        Some(SnapshotItem::Node {
                            path,
                            data,
                            acl_id,
                            stat,
                        }),
                    )
                }
            }
            Stage::End => (Stage::End, None),
        };
        Ok((before - r.remaining(), stage, item))
    }
}

fn count(n: i32) -> Result<u32, DecodeError> {
    u32::try_from(n).map_err(|_| DecodeError::UnreasonableLength(i64::from(n)))
}

/// Encodes a snapshot body. The caller must write sessions, ACLs and znodes in that order.
#[derive(Debug, Default)]
pub struct BodyWriter {
    out: Writer,
}

impl BodyWriter {
    /// Creates a writer and writes the complete session table and ACL table.
    pub fn new(
        sessions: impl ExactSizeIterator<Item = (SessionId, i32)>,
        acls: &[(i64, &[Acl])],
    ) -> Self {
        let mut body = Self::default();
        body.count(sessions.len());
        for (id, timeout_ms) in sessions {
            body.session(id, timeout_ms);
        }
        body.count(acls.len());
        for (id, acl) in acls {
            body.acl(*id, acl);
        }
        body
    }

    /// Writes the row count that starts the session table or the ACL table.
    pub fn count(&mut self, rows: usize) {
        self.out.count(rows);
    }

    /// Writes one entry of the session table.
    pub fn session(&mut self, id: SessionId, timeout_ms: i32) {
        self.out.i64(id.0);
        self.out.i32(timeout_ms);
    }

    /// Writes one entry of the ACL table.
    pub fn acl(&mut self, id: i64, acl: &[Acl]) {
        self.out.i64(id);
        Acl::encode_all(acl, &mut self.out);
    }

    /// Returns the number of bytes written so far.
    #[must_use]
    pub fn len(&self) -> usize {
        self.out.len()
    }

    /// Whether no bytes have been written.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.out.is_empty()
    }

    /// Returns the bytes written so far without the end marker, as one chunk of a body that another writer continues.
    #[must_use]
    pub fn into_chunk(self) -> Bytes {
        self.out.into_bytes()
    }

    /// Writes a znode. The root (`""`) must come first, and every parent before its children.
    pub fn node(
        &mut self,
        path: impl AsRef<[u8]>,
        data: Option<&[u8]>,
        acl_id: i64,
        stat: &StatPersisted,
    ) {
        self.out.buffer(Some(path.as_ref()));
        self.out.buffer(data);
        self.out.i64(acl_id);
        stat.encode(&mut self.out);
    }

    /// Writes the end marker and returns the encoded bytes.
    #[must_use]
    pub fn finish(mut self) -> Bytes {
        self.out.string("/");
        self.out.into_bytes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn body() -> Bytes {
        let acl = [Acl::world(31)];
        let mut w = BodyWriter::new([(SessionId(7), 4000)].into_iter(), &[(1, &acl)]);
        w.node("", Some(b""), ACL_OPEN_UNSAFE, &StatPersisted::default());
        w.node(
            "/a",
            None,
            1,
            &StatPersisted {
                czxid: 3,
                ..Default::default()
            },
        );
        w.node("/b", Some(&[9; 1000]), 1, &StatPersisted::default());
        w.finish()
    }

    fn parse_in_chunks(raw: &[u8], chunk_len: usize) -> (Vec<SnapshotItem>, BytesMut) {
        let mut parser = BodyParser::new(4096);
        let mut buf = BytesMut::new();
        let mut items = Vec::new();
        for chunk in raw.chunks(chunk_len) {
            buf.extend_from_slice(chunk);
            loop {
                match parser.next(&mut buf).unwrap() {
                    Progress::NeedMore => break,
                    Progress::Item(item) => items.push(item),
                    Progress::End => return (items, buf),
                }
            }
        }
        panic!("no end in {items:?}");
    }

    #[test]
    fn parsed_items_do_not_depend_on_chunk_size() {
        let mut raw = body().to_vec();
        let (whole, rest) = parse_in_chunks(&raw, raw.len());
        assert_eq!((whole.len(), rest.len()), (5, 0));
        for piece in [1, 3, 7, 64, 500] {
            assert_eq!(parse_in_chunks(&raw, piece).0, whole, "{piece}");
        }
        raw.extend_from_slice(b"tail");
        assert_eq!(parse_in_chunks(&raw, raw.len()).1.as_ref(), b"tail");
    }

    #[test]
    fn snapshot_body_with_negative_count_is_rejected() {
        let mut buf = BytesMut::from(&[0xff, 0xff, 0xff, 0xff][..]);
        assert!(BodyParser::new(64).next(&mut buf).is_err());
    }
}
