//! The state of one client connection: its session, its identities and its queue of pending requests.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use zk_wire::client::keeper::{Batch, KeeperWrite};
use zk_wire::client::{ErrorCode, OpCode, Request};
use zk_wire::quorum::{MoveId, SessionToken};
use zk_wire::{Id, SessionId, Xid};

use super::account::Account;
use super::backlog::Backlog;
use super::deferred::Deferred;
use super::lease::{FrameKind, Lease};
use crate::db::{Database, TxnOutcome};
use crate::reply_frame::ReplyFrame;
use crate::request::cost::identities_bytes;
use crate::sasl::DigestMd5;
use crate::time::Mono;

/// Maximum number of identities per connection. An ACL check compares every identity with every ACL entry.
const IDENTITIES_MAX: usize = 256;

/// A write as the client sent it, retained for the audit log and for resubmission after a leader change.
#[derive(Debug)]
pub(super) struct InFlightWrite {
    pub(super) op: OpCode,
    pub(super) body: Bytes,
    pub(super) identities: Arc<[Id]>,
    /// The decoded request, if it is a write that only Keeper's dialect has. Its reply does not follow from its
    /// transaction alone.
    pub(super) keeper: Option<Box<Batch<KeeperWrite>>>,
    /// The positions of the creates that the client has sent as create2.
    pub(super) create2_at: Vec<usize>,
}

/// The part of Keeper's extensions that a connection may use.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum KeeperUse {
    /// The session is new, and has sent only credentials and pings.
    Undecided,
    /// The client is not ClickHouse.
    None,
    /// The client is ClickHouse, and speaks Apache's dialect because the extensions are off.
    ErrorCodes,
    /// The connection speaks Keeper's dialect, without the writes that need the leader's support.
    Reads,
    /// The client has read feature flags that announce Keeper's writes, and will never read them again. Invariant: such
    /// a connection is served only under a leader that supports those writes.
    Writes,
}

/// An unanswered request in a connection's FIFO queue. Only the head of the queue may be answered.
#[derive(Debug)]
pub(super) enum PendingRequest {
    /// A connect request that waits for its createSession transaction.
    Connect,
    /// A write that waits for its transaction to be applied.
    Write { xid: Xid, write: InFlightWrite },
    /// A closeSession that waits for its transaction to be applied.
    Close { xid: Xid },
    /// A closeSession of a local session, which needs no transaction.
    CloseLocal { xid: Xid },
    /// A sync request. `done` is set when the leader has answered it.
    Sync {
        xid: Xid,
        path: Option<String>,
        body: Bytes,
        done: bool,
    },
    /// A read, with the identities that the client had when the read was queued.
    Read {
        xid: Xid,
        request: Request,
        identities: Arc<[Id]>,
    },
    /// An error reply. Its zxid is filled in when it reaches the head of the queue.
    Error { xid: Xid, code: ErrorCode },
    /// An error reply to a multiRead, whose body is the terminator of an empty result list.
    MultiReadError { xid: Xid, code: ErrorCode },
    /// A write that has failed without a transaction. Its zxid is filled in when it reaches the head of the queue.
    Refused { xid: Xid, outcome: Box<TxnOutcome> },
    /// An encoded reply that carries no zxid, and waits only for the earlier replies.
    Encoded(Bytes),
    /// Closes the connection after all earlier replies, first sending `frame` if there is one.
    Disconnect {
        frame: Option<Bytes>,
        reason: &'static str,
    },
}

impl PendingRequest {
    pub(super) fn keeper_write(&self) -> Option<&Batch<KeeperWrite>> {
        let Self::Write { write, .. } = self else {
            return None;
        };
        write.keeper.as_deref()
    }
}

#[derive(Debug)]
pub(super) struct Conn {
    pub(super) session: SessionId,
    pub(super) timeout_ms: i32,
    /// The client's current identities. Each successful authentication adds to them.
    pub(super) identities: Arc<[Id]>,
    /// The state of the DIGEST-MD5 exchange; `None` if there are neither SASL users nor tenants.
    pub(super) sasl: Option<Box<DigestMd5>>,
    /// The optional `readOnly` flag of the connect request. The response has the flag only if the request did.
    pub(super) read_only: Option<bool>,
    /// Whether the session handshake is complete. Until then, request frames wait in the backlog.
    pub(super) established: bool,
    /// The session lease: the guarantee that the session does not expire yet, which is needed to send to the client.
    /// `None` for a local session.
    pub(super) lease: Option<Lease>,
    /// The deadline at which this connection closes, if it is suspended (waiting for a leader).
    pub(super) suspended_until: Option<Mono>,
    /// The id that the leader assigned to the reconnect that opened this connection; these ids order a session's
    /// reconnects. `None` if the connection created its session, or the leader assigns no such ids.
    pub(super) move_id: Option<MoveId>,
    /// True if the session is known to have reconnected after this connection was opened. Invariant: such a connection
    /// is closed, not resumed, after a leader change.
    pub(super) moved: bool,
    /// Whether a request that ends the connection is queued. Later frames are discarded.
    pub(super) closing: bool,
    /// Whether this is the server's own client for administrative tasks.
    pub(super) is_internal: bool,
    /// The time of the last request that needed the leader, or else of the connect request.
    pub(super) last_write_at: Mono,
    pub(super) keeper: KeeperUse,
    /// The fencing token that ClickHouse has written for this session (`zab/leader/replaced_sessions.rs`).
    pub(super) token: Option<Box<SessionToken>>,
    pub(super) backlog: Backlog,
    pub(super) deferred: Deferred,
    pub(super) account: Account,
    pub(super) queue: VecDeque<PendingRequest>,
    /// Outgoing frames that must follow the reply to a read that is running outside the core's lock; `None` if there is
    /// no such read. Invariant: `queue` is empty while this is `Some`.
    pub(super) behind_read: Option<Vec<(FrameKind, ReplyFrame)>>,
}

impl Conn {
    /// Whether the connection speaks Keeper's dialect.
    pub(super) fn is_keeper(&self) -> bool {
        self.keeper > KeeperUse::None
    }

    /// Whether a lock holder has unsent frames, which may not be delivered after the connection's close.
    pub(super) fn has_backlog_under_lease(&self, db: &Database) -> bool {
        self.account.is_behind() && db.owns_ephemerals(self.session)
    }

    /// Whether adding `ids` keeps the connection's identities within `IDENTITIES_MAX` and `bytes_max`.
    pub(super) fn has_room_for(&self, ids: &[Id], bytes_max: u64) -> bool {
        let new = ids.iter().filter(|id| !self.identities.contains(id));
        let all: Vec<&Id> = self.identities.iter().chain(new).collect();
        all.len() <= IDENTITIES_MAX && identities_bytes(all) <= bytes_max
    }

    /// Adds identities, skipping duplicates.
    pub(super) fn add_identities(&mut self, ids: impl IntoIterator<Item = Id>) {
        for id in ids {
            if !self.identities.contains(&id) {
                self.identities = self.identities.iter().cloned().chain([id]).collect();
            }
        }
    }
}
