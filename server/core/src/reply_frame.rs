//! A frame for a client, which shares a large value with the tree instead of copying it.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use zk_wire::client::ReplyHeader;
use zk_wire::jute::Writer;
use zk_wire::{Stat, Xid};

/// A value of at least this many bytes is shared. Copying a shorter one is cheaper than sending it as a separate part.
pub(crate) const SHARED_MIN_BYTES: usize = 16 << 10;

/// Length of a reply header, the length or count of a value, and a `Stat`.
pub(crate) const OVERHEAD_BYTES: usize = 16 + 4 + 68;

/// The position of the error code in a reply header, behind the xid and the zxid.
const ERROR_CODE: Range<usize> = 12..16;

/// The reserved xid of all ping replies.
pub(crate) const PING_XID: Xid = Xid(-2);

/// A reply or a watch notification, without its length prefix. Its bytes are the concatenation of its parts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReplyFrame(Parts);

#[derive(Debug, Clone, PartialEq, Eq)]
enum Parts {
    Whole(Bytes),
    /// A watch notification. Its xid does not identify it, because a client may use that xid in a request.
    Event(Bytes),
    Shared(Box<SharedParts>),
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct SharedParts {
    /// The bytes before a shared value, the value, and the bytes after it.
    parts: [Bytes; 3],
    /// The value, if the tree holds it too.
    in_tree: Option<SharedValue>,
}

/// The data or the cached child list of a znode, which a reply shares with the tree.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SharedValue(Arc<(Bytes, String)>);

impl SharedValue {
    /// The value itself.
    #[must_use]
    pub fn bytes(&self) -> &Bytes {
        &self.0.0
    }

    /// Identifies the allocation, which replies to several clients may share.
    pub(crate) fn address(&self) -> usize {
        self.bytes().as_ptr().addr()
    }

    /// The path of the znode.
    pub(crate) fn path(&self) -> &str {
        &self.0.1
    }
}

impl ReplyFrame {
    /// Encodes a successful reply that consists of `count`, `value` and an optional `stat`. `count` is the length of a
    /// node's data, or the number of names in a child list. `path` is that of the node.
    pub(crate) fn with_value(
        (xid, zxid): (Xid, i64),
        count: usize,
        (value, path): (Bytes, Option<&str>),
        stat: Option<Stat>,
    ) -> Self {
        let is_shared = value.len() >= SHARED_MIN_BYTES;
        let copied: &[u8] = if is_shared { &[] } else { &value };
        let mut w = Writer::with_capacity(OVERHEAD_BYTES + copied.len());
        ReplyHeader { xid, zxid, err: 0 }.encode(&mut w);
        w.count(count);
        w.raw(copied);
        let value_at = w.len();
        stat.inspect(|stat| stat.encode(&mut w));
        let mut bytes = w.into_bytes();
        if !is_shared {
            return bytes.into();
        }
        let after = bytes.split_off(value_at);
        Self(Parts::Shared(Box::new(SharedParts {
            in_tree: (path.filter(|_| !value.is_unique()))
                .map(|path| SharedValue(Arc::new((value.clone(), path.to_owned())))),
            parts: [bytes, value, after],
        })))
    }

    /// Wraps an encoded watch notification.
    #[must_use]
    pub fn event(bytes: Bytes) -> Self {
        Self(Parts::Event(bytes))
    }

    /// The parts in the order in which they are sent.
    #[must_use]
    pub fn parts(&self) -> &[Bytes] {
        match &self.0 {
            Parts::Whole(bytes) | Parts::Event(bytes) => std::slice::from_ref(bytes),
            Parts::Shared(shared) => &shared.parts,
        }
    }

    /// The first part, which contains at least the reply header.
    #[must_use]
    pub fn head(&self) -> &Bytes {
        match &self.0 {
            Parts::Whole(bytes) | Parts::Event(bytes) => bytes,
            Parts::Shared(shared) => {
                let [head, ..] = &shared.parts;
                head
            }
        }
    }

    /// The total length of the parts, in bytes.
    #[must_use]
    pub fn size(&self) -> usize {
        self.parts().iter().map(Bytes::len).sum()
    }

    /// The size with the length prefix.
    #[must_use]
    pub fn wire_bytes(&self) -> u64 {
        4 + self.size() as u64
    }

    /// The second part, if the tree has it too.
    #[must_use]
    pub fn shared_value(&self) -> Option<&SharedValue> {
        match &self.0 {
            Parts::Whole(_) | Parts::Event(_) => None,
            Parts::Shared(shared) => shared.in_tree.as_ref(),
        }
    }

    /// The bytes that were allocated for this frame: its size without a value that it shares with the tree.
    pub(crate) fn allocated_bytes(&self) -> usize {
        self.size() - self.shared_value().map_or(0, |value| value.bytes().len())
    }

    /// Whether the frame is a watch notification, which has only one part.
    #[must_use]
    pub fn is_event(&self) -> bool {
        matches!(self.0, Parts::Event(_))
    }

    /// Whether an application waits for the frame: it is neither a notification nor the reply to a ping.
    pub(crate) fn is_awaited(&self) -> bool {
        match &self.0 {
            Parts::Whole(bytes) => {
                bytes.len() != ERROR_CODE.end || !bytes.starts_with(&PING_XID.0.to_be_bytes())
            }
            Parts::Event(_) => false,
            Parts::Shared(_) => true,
        }
    }

    /// Whether the error code in the header is 0.
    pub(crate) fn is_success(&self) -> bool {
        self.head().get(ERROR_CODE) == Some(&[0; 4])
    }

    /// Joins the parts, which copies a shared value.
    #[must_use]
    pub fn into_bytes(self) -> Bytes {
        match self.0 {
            Parts::Whole(bytes) | Parts::Event(bytes) => bytes,
            Parts::Shared(shared) => shared.parts.concat().into(),
        }
    }
}

impl From<Bytes> for ReplyFrame {
    fn from(bytes: Bytes) -> Self {
        Self(Parts::Whole(bytes))
    }
}

#[cfg(test)]
mod tests {
    use zk_wire::client::Response;

    use super::*;

    #[test]
    fn only_large_values_are_zero_copy_and_the_encoding_is_unchanged() {
        let stat = Stat {
            version: 7,
            ..Stat::default()
        };
        for (len, parts) in [(0, 1), (SHARED_MIN_BYTES - 1, 1), (SHARED_MIN_BYTES, 3)] {
            let value = Bytes::from(vec![9; len]);
            let expected = Response::Data(Some(value.clone()), stat).encode(Xid(3), 5);
            let frame =
                ReplyFrame::with_value((Xid(3), 5), len, (value.clone(), Some("/a")), Some(stat));
            assert_eq!((frame.parts().len(), frame.size()), (parts, expected.len()));
            let is_shared = |part: &Bytes| part.as_ptr() == value.as_ptr();
            assert_eq!(frame.parts().iter().any(is_shared), parts == 3);
            assert_eq!(frame.head()[..16], expected[..16]);
            assert_eq!(frame.into_bytes(), expected);
        }
    }
}
