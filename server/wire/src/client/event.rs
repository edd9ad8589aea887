//! Watch notifications (`WatcherEvent`), sent with xid -1.

use bytes::Bytes;

use crate::client::response::ReplyHeader;
use crate::error::DecodeError;
use crate::ids::{Xid, Zxid};
use crate::jute::{Reader, Writer};

/// Reserved xid that marks a reply header as a watch notification.
pub const EVENT_XID: Xid = Xid(-1);

/// `KeeperState.SyncConnected`, the only state that a server sends in a watch notification.
const STATE_SYNC_CONNECTED: i32 = 3;

/// The change that triggered a watch (`Watcher.Event.EventType`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum EventKind {
    /// The znode was created.
    NodeCreated,
    /// The znode was deleted.
    NodeDeleted,
    /// The znode's data was set.
    NodeDataChanged,
    /// A child of the znode was created or deleted.
    NodeChildrenChanged,
}

impl EventKind {
    fn to_wire(self) -> i32 {
        match self {
            Self::NodeCreated => 1,
            Self::NodeDeleted => 2,
            Self::NodeDataChanged => 3,
            Self::NodeChildrenChanged => 4,
        }
    }
}

/// A watch notification from the server to a client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WatcherEvent {
    /// The change that triggered the watch.
    pub kind: EventKind,
    /// Path of the affected znode.
    pub path: String,
}

impl WatcherEvent {
    /// Encodes the notification with its reply header. `zxid` is that of the triggering transaction, or `None` for an
    /// event that the client missed while disconnected.
    #[must_use]
    pub fn encode(&self, zxid: Option<Zxid>) -> Bytes {
        let mut w = Writer::with_capacity(28 + self.path.len());
        let zxid = zxid.map_or(-1, Zxid::to_wire);
        ReplyHeader {
            xid: EVENT_XID,
            zxid,
            err: 0,
        }
        .encode(&mut w);
        w.i32(self.kind.to_wire());
        w.i32(STATE_SYNC_CONNECTED);
        w.java_string(&self.path);
        w.into_bytes()
    }

    /// Decodes the notification that follows a reply header with xid -1.
    ///
    /// # Errors
    /// Fails if the record is malformed or the event type is unknown.
    pub fn decode(r: &mut Reader) -> Result<Self, DecodeError> {
        let number = r.i32()?;
        let _state = r.i32()?;
        let kind = match number {
            1 => EventKind::NodeCreated,
            2 => EventKind::NodeDeleted,
            3 => EventKind::NodeDataChanged,
            4 => EventKind::NodeChildrenChanged,
            _ => {
                return Err(DecodeError::UnknownType {
                    what: "event",
                    number: number.into(),
                });
            }
        };
        Ok(Self {
            kind,
            path: r.string_required("path")?,
        })
    }
}
