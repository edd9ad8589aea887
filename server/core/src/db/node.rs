//! The in-memory encoding of a znode, as the value of a B+ tree entry:
//!
//! ```text
//! u32             digest
//! varint          4 * number of children, + 2 if ephemeral, + 1 if the data is not null
//! signed varints  ACL id, czxid, mzxid - czxid, pzxid - czxid, ctime, mtime - ctime,
//!                 version, cversion, aversion, ephemeral owner
//! bytes           data, unless it is stored out of line as the entry's attachment
//! ```

use bytes::{BufMut, Bytes};
use zk_wire::{SessionId, Stat, StatPersisted};

use super::node_digest;
use super::paged::{Entry, EntryMut};
use super::varint::{self, put, put_signed, take, take_signed};

/// The `ephemeralOwner` value that marks a container node.
const OWNER_CONTAINER: u64 = 0x8000_0000_0000_0000;
/// The high byte of `ephemeralOwner` that marks a TTL node.
const OWNER_TTL_MARK: u64 = 0xff;

/// Maximum length of data stored inside a page. Longer data gets its own allocation, so that pages stay small.
const INLINE_MAX: usize = 1024;

/// Maximum length of an encoded header: the digest and eleven varints.
const HEADER_LEN_MAX: usize = 4 + 11 * varint::MAX;

/// The metadata of a znode: everything except its path and data.
#[derive(Debug, Clone, Copy)]
pub(crate) struct NodeHeader {
    pub(crate) stat: StatPersisted,
    /// Id of the node's ACL in the ACL table.
    pub(crate) acl_id: i64,
    /// CRC-32 of path, data and stat; 0 for nodes that are excluded from the tree digest.
    pub(crate) digest: u32,
    pub(crate) children: u32,
    /// Whether `stat.ephemeral_owner` is a session id. The value alone can be ambiguous: see [`is_session_id`].
    pub(crate) is_ephemeral: bool,
}

/// A decoded znode that borrows its data from the tree.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Node<'a> {
    pub(crate) header: NodeHeader,
    pub(super) data: Option<Data<'a>>,
}

/// A znode's data, borrowed from its page or from a separate allocation.
#[derive(Debug, Clone, Copy)]
pub(super) enum Data<'a> {
    Inline(&'a [u8]),
    Attached(&'a Bytes),
}

impl<'a> Data<'a> {
    pub(super) fn bytes(self) -> &'a [u8] {
        match self {
            Self::Inline(bytes) => bytes,
            Self::Attached(bytes) => bytes,
        }
    }
}

/// A znode encoded for storage in the B+ tree.
pub(super) struct EncodedNode {
    pub(super) value: Vec<u8>,
    pub(super) attached: Option<Bytes>,
}

impl NodeHeader {
    /// Creates the header of a znode without children.
    pub(super) fn new(path: &str, data: Option<&[u8]>, acl_id: i64, stat: StatPersisted) -> Self {
        Self {
            stat,
            acl_id,
            digest: node_digest(path, data, &stat),
            children: 0,
            is_ephemeral: is_session_id(stat.ephemeral_owner),
        }
    }

    /// The session that owns the node, if it is ephemeral.
    pub(crate) fn owner(&self) -> Option<SessionId> {
        self.is_ephemeral
            .then_some(SessionId(self.stat.ephemeral_owner))
    }

    /// Number of children, clamped to the `i32` of a Stat.
    pub(crate) fn child_count(&self) -> i32 {
        i32::try_from(self.children).unwrap_or(i32::MAX)
    }

    /// Encodes the header, which precedes the data in an entry's value, and returns the used part of `buffer`.
    fn encode<'a>(&self, has_data: bool, buffer: &'a mut [u8; HEADER_LEN_MAX]) -> &'a [u8] {
        let (stat, to) = (&self.stat, &mut buffer.as_mut_slice());
        to.put_u32_le(self.digest);
        put(
            to,
            u64::from(self.children) << 2 | u64::from(self.is_ephemeral) << 1 | u64::from(has_data),
        );
        for number in [
            self.acl_id,
            stat.czxid,
            stat.mzxid.wrapping_sub(stat.czxid),
            stat.pzxid.wrapping_sub(stat.czxid),
            stat.ctime,
            stat.mtime.wrapping_sub(stat.ctime),
            i64::from(stat.version),
            i64::from(stat.cversion),
            i64::from(stat.aversion),
            stat.ephemeral_owner,
        ] {
            put_signed(to, number);
        }
        let len = HEADER_LEN_MAX - to.len();
        buffer.split_at(len).0
    }

    /// Edits the header of a stored znode, and keeps its data.
    pub(super) fn edit(entry: &mut EntryMut<'_>, edit: impl FnOnce(&mut Self)) {
        let (mut node, old_len) = Node::decode(&entry.get());
        edit(&mut node.header);
        let mut buffer = [0; HEADER_LEN_MAX];
        let header = node.header.encode(node.data.is_some(), &mut buffer);
        entry.replace_start(old_len, [header]);
    }

    /// Decodes a header from the front of `from` and advances the slice. The flag is true if the node's data is not
    /// null.
    fn decode(from: &mut &[u8]) -> (Self, bool) {
        let (digest, rest) = from.split_first_chunk().expect("every node has a digest");
        *from = rest;
        let children = take(from);
        let acl_id = take_signed(from);
        let czxid = take_signed(from);
        let mzxid = czxid.wrapping_add(take_signed(from));
        let pzxid = czxid.wrapping_add(take_signed(from));
        let ctime = take_signed(from);
        let mtime = ctime.wrapping_add(take_signed(from));
        let mut version = || i32::try_from(take_signed(from)).unwrap_or_default();
        let (version, cversion, aversion) = (version(), version(), version());
        let head = Self {
            stat: StatPersisted {
                czxid,
                mzxid,
                ctime,
                mtime,
                version,
                cversion,
                aversion,
                ephemeral_owner: take_signed(from),
                pzxid,
            },
            acl_id,
            digest: u32::from_le_bytes(*digest),
            children: u32::try_from(children >> 2).unwrap_or(u32::MAX),
            is_ephemeral: children & 2 != 0,
        };
        (head, children & 1 == 1)
    }
}

impl<'a> Node<'a> {
    /// Decodes a B+ tree entry. Also returns the length of the encoded header in the entry's value.
    pub(super) fn decode(entry: &Entry<'a>) -> (Self, usize) {
        let mut rest = entry.value;
        let (head, has_data) = NodeHeader::decode(&mut rest);
        let data = has_data.then(|| entry.attached.map_or(Data::Inline(rest), Data::Attached));
        (Self { header: head, data }, entry.value.len() - rest.len())
    }

    /// The node's data. `None` is ZooKeeper's null data, which differs from empty data.
    pub(crate) fn data(&self) -> Option<&'a [u8]> {
        self.data.map(Data::bytes)
    }

    /// Returns the data as owned `Bytes`. Inline data is copied; attached data is shared.
    pub(crate) fn to_bytes(self) -> Option<Bytes> {
        self.data.map(|data| match data {
            Data::Inline(bytes) => Bytes::copy_from_slice(bytes),
            Data::Attached(bytes) => bytes.clone(),
        })
    }

    /// Length of the data in bytes; 0 for null data.
    pub(crate) fn data_len(&self) -> u64 {
        self.data().map_or(0, |data| data.len() as u64)
    }

    /// The node's Stat as clients see it.
    pub(crate) fn stat(&self) -> Stat {
        client_stat(&self.header, self.data_len())
    }
}

impl EncodedNode {
    /// Encodes a znode. The data is always copied: it may be a slice of a much larger network buffer, which it would
    /// otherwise keep alive.
    pub(super) fn new(head: &NodeHeader, data: Option<&[u8]>) -> Self {
        let inline_len = data.map(<[u8]>::len).filter(|len| *len <= INLINE_MAX);
        let mut value = Vec::with_capacity(64 + inline_len.unwrap_or(0));
        let attached = Self::write(head, data, &mut value);
        Self { value, attached }
    }

    /// Appends the encoded znode to `to`. Data too long to be stored inline is returned instead, as the attachment.
    pub(super) fn write(head: &NodeHeader, data: Option<&[u8]>, to: &mut Vec<u8>) -> Option<Bytes> {
        let (inline, attached) = place(data);
        to.extend_from_slice(head.encode(data.is_some(), &mut [0; HEADER_LEN_MAX]));
        to.extend_from_slice(inline);
        attached
    }

    /// Replaces the data of a stored znode. `edit` updates the header and receives the old data length.
    pub(super) fn overwrite(
        entry: &mut EntryMut<'_>,
        data: Option<&[u8]>,
        edit: impl FnOnce(&mut NodeHeader, u64),
    ) {
        let old = entry.get();
        let (node, _) = Node::decode(&old);
        let (mut head, old_len) = (node.header, old.value.len());
        edit(&mut head, node.data_len());
        let (inline, attached) = place(data);
        entry.replace_start(
            old_len,
            [
                head.encode(data.is_some(), &mut [0; HEADER_LEN_MAX]),
                inline,
            ],
        );
        entry.set_attached(attached);
    }
}

/// Returns a znode's data either as the bytes to store in its page, or as an attachment.
fn place(data: Option<&[u8]>) -> (&[u8], Option<Bytes>) {
    match data.unwrap_or_default() {
        data if data.len() > INLINE_MAX => (&[], Some(Bytes::copy_from_slice(data))),
        data => (data, None),
    }
}

/// Whether a stored `ephemeralOwner` is unambiguously a session id. Apache builds session ids from the server id and
/// the machine's uptime, so with server id 255 and an uptime under five hours they look like the value of a TTL node.
/// Only the session table can resolve that case.
fn is_session_id(stored: i64) -> bool {
    stored != 0 && stored != container_owner() && ttl_of(stored).is_none()
}

/// The stored `ephemeralOwner` of a container node.
#[must_use]
pub const fn container_owner() -> i64 {
    OWNER_CONTAINER.cast_signed()
}

/// The stored `ephemeralOwner` of a node with a TTL of `ms`.
#[must_use]
pub const fn ttl_owner(ms: i64) -> i64 {
    ((OWNER_TTL_MARK << 56) | (ms.cast_unsigned() & 0xff_ffff_ffff)).cast_signed()
}

/// Extracts the TTL in ms from a stored `ephemeralOwner`; `None` if it is not a TTL marker.
#[must_use]
pub fn ttl_of(stored: i64) -> Option<i64> {
    let raw = stored.cast_unsigned();
    // The two bytes after the 0xff marker select the extended node type; 0 means TTL.
    (raw >> 40 == OWNER_TTL_MARK << 16).then_some((raw & 0xff_ffff_ffff).cast_signed())
}

/// Builds the Stat that clients see: cversion also counts child deletions, and container and TTL markers are hidden.
pub(crate) fn client_stat(head: &NodeHeader, data_len: u64) -> Stat {
    let (stat, children) = (&head.stat, head.child_count());
    Stat {
        czxid: stat.czxid,
        mzxid: stat.mzxid,
        ctime: stat.ctime,
        mtime: stat.mtime,
        version: stat.version,
        cversion: stat.cversion.wrapping_mul(2).wrapping_sub(children),
        aversion: stat.aversion,
        ephemeral_owner: head.owner().map_or(0, |s| s.0),
        data_length: i32::try_from(data_len).unwrap_or(i32::MAX),
        num_children: children,
        pzxid: stat.pzxid,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn container_and_ttl_owner_values_are_not_session_ids() {
        assert!(!is_session_id(0));
        assert!(!is_session_id(container_owner()));
        assert!(!is_session_id(ttl_owner(36_000_000)));
        assert_eq!(ttl_owner(1).cast_unsigned(), 0xff00_0000_0000_0001);
        assert_eq!(ttl_of(ttl_owner(0xff_ffff_ffff)), Some(0xff_ffff_ffff));
        assert_eq!(ttl_of(container_owner()), None);
        assert_eq!(ttl_of(0xff00_0100_0000_0001_u64.cast_signed()), None);
        assert!(is_session_id(0x0100_0000_0000_0000));
        assert!(is_session_id(0xfe00_0000_0000_0000_u64.cast_signed()));
    }
}
