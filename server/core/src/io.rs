//! The inputs and outputs of the core: its whole interface to a shell, which is the real server or the simulator.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use zk_wire::client::{ConnectRequest, OpCode, Request, RequestHeader};
use zk_wire::election::Notification;
use zk_wire::quorum::Packet;
use zk_wire::recovery::SetAside;
use zk_wire::timeline::Timeline;
use zk_wire::{DecodeError, Epoch, Id, SessionId, Sid, Xid, Zxid};

use crate::config::{AuthSettings, ClientLimits, Credentials};
use crate::db::{Database, LogEntry, RecentTxn, Recovery};
use crate::ensemble::Configs;
use crate::namespaces::ReadTraffic;
use crate::reply_frame::ReplyFrame;
use crate::sasl::{NONCE_LEN, SaslOutcome};
use crate::site::SiteInput;
use crate::socket::{SocketCommand, SocketEvent};
use crate::status::{ElectionCause, PeerEvent};
use crate::trust::PeerConnection;
use crate::virtual_nodes::VirtualNodes;

/// Identifies a client connection. The shell assigns these ids and never reuses one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConnId(pub u64);

/// Identifies a connection between a learner and its leader or observer master. The shell assigns even ids to accepted
/// connections, the core odd ids to dialed ones. Ids are never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LinkId(pub u64);

/// The sequence number of a disk operation; it increases by one with each operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct DiskSeq(pub u64);

/// An event that the shell feeds to [`crate::Peer::handle`].
#[derive(Debug)]
pub enum Input {
    /// A timer event, to be delivered when [`crate::Peer::deadline`] is reached.
    Tick,
    /// All disk operations up to and including `through` are durable.
    DiskDone {
        /// The last completed disk operation.
        through: DiskSeq,
    },
    /// Completes a [`DiskOp::Truncate`], in place of `DiskDone`: the log is durably truncated, and the state was
    /// recovered from disk again.
    Truncated {
        /// Sequence number of the completed disk operation.
        seq: DiskSeq,
        /// The state that a restart would recover from the truncated log.
        recovery: Box<Recovery>,
    },
    /// Completes a [`DiskOp::Truncate`], in place of `DiskDone`: the data on disk cannot be rolled back that far and is
    /// unchanged. The server needs a snapshot from the leader.
    TruncateImpossible {
        /// Sequence number of the completed disk operation.
        seq: DiskSeq,
    },
    /// Completes a [`DiskOp::ReadLog`], in place of `DiskDone`.
    LogRead {
        /// Sequence number of the completed disk operation.
        seq: DiskSeq,
        /// The connection of the learner for which the log was read.
        link: LinkId,
        /// The last zxid that the learner has in common with the log, and the transactions after it, oldest first.
        /// `None` if the log cannot provide them, or if a snapshot is cheaper to send.
        found: Option<(Zxid, Vec<LogEntry>)>,
    },
    /// An election notification arrived on the election port.
    Notification {
        /// The server id that the sender gave for its connection.
        from: Sid,
        /// The sender's vote, election round and server state.
        notification: Notification,
        /// The connection on which it arrived.
        connection: Arc<PeerConnection>,
    },
    /// A learner connected to this server's quorum port or observer master port.
    LearnerConnected {
        /// The id that the shell assigned to the connection (even).
        link: LinkId,
        /// The learner's address and credential. Its ensemble id comes with its first packet.
        connection: Box<PeerConnection>,
    },
    /// A learner sent a packet.
    LearnerPacket {
        /// The connection on which the packet arrived.
        link: LinkId,
        /// The quorum protocol packet.
        packet: Packet,
    },
    /// The connection requested by [`Output::DialLeader`] is established.
    LeaderConnected {
        /// The connection id from `DialLeader`.
        link: LinkId,
    },
    /// The leader sent a packet. SNAP is optional here: it lets the core make room for the `LeaderSnapshot`.
    LeaderPacket {
        /// The connection on which the packet arrived.
        link: LinkId,
        /// The quorum protocol packet.
        packet: Packet,
    },
    /// The leader sent SNAP, followed by a complete snapshot with a valid signature.
    LeaderSnapshot {
        /// The connection on which the snapshot arrived.
        link: LinkId,
        /// The zxid in the SNAP packet.
        zxid: Zxid,
        /// The snapshot's state, built with [`crate::RecoveryBuilder`].
        database: Box<Database>,
    },
    /// Part of a long packet or snapshot was transferred on a quorum connection, which shows that the other end is
    /// alive.
    LinkProgress {
        /// The quorum connection that made progress.
        link: LinkId,
    },
    /// A quorum connection ended or could not be established. Not delivered after [`Output::CloseLink`].
    LinkClosed {
        /// The quorum connection that ended.
        link: LinkId,
    },
    /// A client sent its connect request, the first frame on a new connection.
    ClientConnect {
        /// The id that the shell assigned to the connection.
        conn: ConnId,
        /// The client's IP address as text, without the port.
        ip: String,
        /// Identities authenticated by the transport: the subject of a TLS client certificate.
        identities: Vec<Id>,
        /// Fresh random bytes for the challenge of a SASL exchange.
        nonce: [u8; NONCE_LEN],
        /// The decoded connect request.
        request: ConnectRequest,
    },
    /// A client sent a frame after its connect request.
    ClientFrame {
        /// The connection on which the frame arrived.
        conn: ConnId,
        /// The decoded frame.
        frame: ClientFrame,
    },
    /// A report for the flow control of a client connection.
    ClientSocket {
        /// The client's connection.
        conn: ConnId,
        /// The change of its socket.
        event: SocketEvent,
    },
    /// The result of an [`Output::Read`]. Delivered even if the client's connection has closed meanwhile.
    ReadDone(Box<LargeReply>),
    /// Requests a leadership transfer away from this server. The reply is one of the events `Transferred`,
    /// `TransferFailed` and `TransferRefused`.
    Transfer {
        /// The voter that is to become leader; `None` picks the most up-to-date voter.
        to: Option<Sid>,
        /// Time in ms after which the transfer is abandoned.
        timeout_ms: u64,
        /// The cause to report for the change of leader.
        cause: ElectionCause,
    },
    /// An operator confirms that this server's empty data directory never held data, so that the server may vote in a
    /// new ensemble. The reply is the event `Bootstrapped`, once the confirmation is on disk, or `BootstrapRefused`.
    Bootstrap,
    /// A person accepts the loss of data that keeps this server out of service. The reply is the event `LossAccepted`.
    AcceptLoss,
    /// A result of the exchange with the servers of all sites. The reply may be the event `NewerConfig`.
    Site(SiteInput),
    /// This server is about to stop. The reply is the event `MayLeave`, once its leader has a quorum without it. There
    /// is no reply if the leader does not support this request.
    Leave,
    /// A server has answered an [`Output::Probe`].
    Reached {
        /// The server that has answered.
        sid: Sid,
    },
    /// This server is about to close its client connections and stop.
    Stopping,
    /// Replaces the credentials against which clients authenticate. A connection loses superuser rights that came from
    /// a removed digest, but keeps its identities.
    Credentials(Box<Credentials>),
    /// Replaces the zone that this server reports in `/keeper/availability_zone`.
    Zone(Option<String>),
    /// Replaces the most memory that the data may take, in bytes. It is unlimited at first.
    MemoryCapacity(u64),
    /// Replaces the restrictions that follow from the free memory. Repeated while writes are paced, in place of a timer.
    MemoryPressure(MemoryPressure),
    /// Replaces the limits that follow from this server's volumes. They are unlimited at first.
    DiskCapacity {
        /// See [`crate::capacity::Capacity::snapshot_bytes`].
        snapshot_bytes: u64,
        /// See [`crate::capacity::Capacity::is_log_full`].
        is_log_full: bool,
    },
    /// A backup agent reads this server's log. From now on, this server asks for the leader's log in place of a snapshot.
    PurgeHoldFound,
    /// Disk space is short. The reply is a [`DiskOp::SaveSnapshot`], as soon as this server serves.
    SnapshotWanted,
    /// Appends wait for disk space. The reply is a [`DiskOp::Checkpoint`], as soon as the state includes `through`.
    CheckpointWanted {
        /// The last zxid that is written to the log.
        through: Zxid,
    },
    /// Closes a client connection between two requests, if [`crate::Peer::may_shed`] allows it.
    Shed {
        /// The client connection to close.
        conn: ConnId,
        /// The kinds of connection that may be closed.
        scope: ShedScope,
    },
    /// A client connection ended. Not delivered after [`Output::CloseClient`].
    ClientClosed {
        /// The client connection that ended.
        conn: ConnId,
    },
}

/// The client connections that may be shed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ShedScope {
    /// Only those without ephemeral nodes, a local session or Keeper's dialect.
    Movable,
    /// All connections of clients.
    All,
}

/// The text of the [`CloseCause`] of a connection that is shed.
pub const SHED_REASON: &str =
    "the server sheds connections, and the session can continue on another one";

/// The restrictions on a server that has little free memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemoryPressure {
    /// The most bytes that any one queue may hold.
    pub queue_bytes: u64,
    /// Whether writes must slow down, until a snapshot or the defragmentation has released memory.
    pub paces_writes: bool,
}

impl MemoryPressure {
    /// No restriction.
    pub const NONE: Self = Self {
        queue_bytes: u64::MAX,
        paces_writes: false,
    };

    /// The time between two paced writes, in ms.
    pub const PACE_MS: u64 = 100;
}

/// A frame from a client, decoded as far as possible before it enters the core.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ClientFrame {
    /// A well-formed request for a supported operation.
    Request {
        /// The client's request id, echoed in the reply.
        xid: Xid,
        /// The decoded request.
        request: Request,
        /// The encoded body, for forwarding to the leader.
        body: Bytes,
    },
    /// A request for a known operation whose body cannot be decoded.
    Undecodable {
        /// The client's request id, echoed in the reply.
        xid: Xid,
        /// The opcode from the request header.
        op: OpCode,
        /// The encoded body, as received.
        body: Bytes,
    },
    /// A multiRead that contains write operations instead of reads. It is well-formed, but refused.
    WritesInMultiRead {
        /// The client's request id, echoed in the reply.
        xid: Xid,
    },
    /// A request for an unsupported operation. The server replies with an error and closes the connection.
    Unimplemented {
        /// The client's request id, echoed in the reply.
        xid: Xid,
    },
    /// A SASL token that the shell (the IO layer around the core) has already evaluated.
    Sasl {
        /// The client's request id, echoed in the reply.
        xid: Xid,
        /// The result of evaluating the SASL token.
        judged: SaslOutcome,
    },
    /// A request that was queued for too long before it reached the core. It fails with `THROTTLEDOP` and is not
    /// executed.
    Throttled {
        /// The client's request id, echoed in the reply.
        xid: Xid,
    },
    /// A request in Keeper's dialect that is too long for its operation. It is not executed, and the session continues.
    Oversized {
        /// The client's request id, echoed in the reply.
        xid: Xid,
        /// The encoded refusal.
        reply: Bytes,
    },
}

impl ClientFrame {
    /// Decodes a frame in Apache's dialect. `field_len_max` is the maximum length of each string and buffer in it.
    ///
    /// # Errors
    /// Fails if the frame is too short for a request header. The caller then closes the connection.
    pub fn decode(frame: Bytes, field_len_max: usize) -> Result<Self, DecodeError> {
        let (header, body) = RequestHeader::split(frame)?;
        let xid = header.xid;
        let Some(op) = OpCode::from_wire(header.op).filter(|op| *op != OpCode::KeeperMulti) else {
            return Ok(Self::Unimplemented { xid });
        };
        if op == OpCode::CreateSession {
            // Only servers issue createSession. Apache rejects one from a client, because the timeout field is missing.
            return Ok(Self::Undecodable { xid, op, body });
        }
        Ok(match Request::decode(op, body.clone(), field_len_max) {
            Ok(Some(request)) => Self::Request { xid, request, body },
            Ok(None) => Self::Unimplemented { xid },
            // A null field in a multiRead gets the same error reply as writes in a multiRead. Apache decodes such a
            // request successfully, and fails on the null only while it builds the reply.
            Err(DecodeError::Null(_)) if op == OpCode::MultiRead => Self::WritesInMultiRead { xid },
            Err(_) if op == OpCode::MultiRead && is_multi_of_writes(&body, field_len_max) => {
                Self::WritesInMultiRead { xid }
            }
            Err(_) => Self::Undecodable { xid, op, body },
        })
    }

    /// The client's request id, which the reply echoes.
    #[must_use]
    pub fn xid(&self) -> Xid {
        match self {
            Self::Request { xid, .. }
            | Self::Undecodable { xid, .. }
            | Self::WritesInMultiRead { xid }
            | Self::Sasl { xid, .. }
            | Self::Throttled { xid }
            | Self::Oversized { xid, .. }
            | Self::Unimplemented { xid } => *xid,
        }
    }
}

/// Whether the body of a multiRead that failed to decode is a valid, non-empty multi of writes.
fn is_multi_of_writes(body: &Bytes, field_len_max: usize) -> bool {
    let multi = Request::decode(OpCode::Multi, body.clone(), field_len_max);
    matches!(multi, Ok(Some(Request::Multi(ops))) if !ops.is_empty())
}

/// A disk operation that the core requests. The shell must execute them in the order in which they are issued.
#[derive(Debug, Clone)]
pub enum DiskOp {
    /// Append a transaction to the log.
    Append {
        /// The zxid of the transaction.
        zxid: Zxid,
        /// Encoded transaction.
        raw: Bytes,
    },
    /// Write the file `acceptedEpoch`. The timeline is a hint, which makes a later [`DiskOp::Timeline`] with the same
    /// value faster.
    AcceptedEpoch(Epoch, Option<Box<Timeline>>),
    /// Write the file `currentEpoch`.
    CurrentEpoch(Epoch),
    /// Persist the committed config, and the proposed config if there is a newer one.
    Config(Box<Configs>),
    /// Write the marker file `initialize`, which declares the data directory legitimately empty. The marker is removed
    /// as soon as the directory has data.
    Initialize,
    /// Durably mark the data on disk as having diverged from the quorum's data. Nothing more is appended to the marked
    /// data, and the next [`DiskOp::InstallSnapshot`] moves it aside instead of deleting it.
    MarkOutvoted,
    /// Like [`DiskOp::MarkOutvoted`], but also reset both epochs and the timeline.
    AbandonHistory,
    /// Write the timeline. The history on disk is a prefix of the one that it describes.
    Timeline(Box<Timeline>),
    /// Truncate the log after `to`, discard newer snapshots, and recover the state. Completed by [`Input::Truncated`]
    /// or [`Input::TruncateImpossible`].
    Truncate {
        /// Last zxid to keep.
        to: Zxid,
        /// Whether to set the removed transactions aside, because the leader may lack them.
        keeps_tail: bool,
    },
    /// Read the transactions after `after` from the log, to synchronize a learner. Completed by [`Input::LogRead`].
    ReadLog {
        /// The last zxid that the learner has.
        after: Zxid,
        /// The size of the transactions at which a segment ends, or beyond which the learner gets a snapshot instead.
        bytes_max: u64,
        /// Whether to read only the next transactions, up to `bytes_max`. The core then checks that they continue `after`.
        is_segment: bool,
        /// The connection of the learner that needs the transactions.
        link: LinkId,
    },
    /// Replace all snapshots and logs by a snapshot of this state. `DiskDone` reports when it is durable.
    InstallSnapshot {
        /// The new state.
        state: Box<Database>,
        /// The timeline of the new state.
        timeline: Box<Timeline>,
        /// The part of the old history to set aside.
        keep: SetAside,
    },
    /// Start a new log file and write a snapshot of this state in the background. `DiskDone` does not wait for the
    /// snapshot, and a crash may lose it.
    SaveSnapshot(Box<Database>),
    /// A state that may replace the log and the earlier appends that wait for space. In its own turn, it has no effect.
    Checkpoint(Box<Database>),
}

/// An action that the core asks the shell to perform. Outputs must be handled in order.
#[derive(Debug)]
pub enum Output {
    /// Execute a disk operation. An [`Input::DiskDone`] for this or a later operation completes it.
    Disk {
        /// Sequence number of the disk operation.
        seq: DiskSeq,
        /// The disk operation to execute.
        op: DiskOp,
    },
    /// Send an election notification. Only the newest unsent one per recipient has to be delivered.
    Notify {
        /// The recipient's server id.
        to: Sid,
        /// This server's vote, election round and server state.
        notification: Notification,
    },
    /// Close an election connection that leads to a stranger, so that the member with that id is dialed again.
    CloseElection {
        /// The id that the stranger claims.
        sid: Sid,
        /// The [`PeerConnection::number`].
        number: u64,
    },
    /// The current configs, from which the shell takes the other servers' addresses and its own listening addresses.
    Configs(Box<Configs>),
    /// Start or stop accepting learners on the quorum port, which is open only while this server leads.
    QuorumPort {
        /// Whether to listen on the quorum port.
        open: bool,
    },
    /// Start or stop accepting observers on `observerMasterPort`, which is open only while this server follows.
    ObserverPort {
        /// Whether to listen on the observer master port.
        open: bool,
    },
    /// Open a new connection to the election port of `sid`, to test its address. Success is reported by `Input::Reached`.
    Probe {
        /// The server to connect to.
        sid: Sid,
        /// The [`probe_answer`] of its process. Another process may have taken over its old address.
        answer: u64,
    },
    /// Connect to the quorum port of `leader`, retrying for up to `timeout_ms`. Completed by `LeaderConnected` or
    /// `LinkClosed`.
    DialLeader {
        /// The id that the core assigned to the new connection (odd).
        link: LinkId,
        /// The server to connect to.
        leader: Sid,
        /// Whether to connect to any observer master (a follower that accepts observers) instead of the leader.
        via_master: bool,
        /// Timeout for all connection attempts together, in ms.
        timeout_ms: u64,
    },
    /// Send a packet on a quorum connection.
    ToLink {
        /// The quorum connection to send on.
        link: LinkId,
        /// The quorum protocol packet.
        packet: Packet,
    },
    /// Send a learner the SNAP packet, a snapshot of `state`, and the closing signature.
    SnapshotToLink {
        /// The learner's connection.
        link: LinkId,
        /// The state to serialize as the snapshot.
        state: Box<Database>,
    },
    /// Close a quorum connection after flushing what was sent before.
    CloseLink {
        /// The quorum connection to close.
        link: LinkId,
        /// The reason for closing, for the log.
        reason: String,
    },
    /// Send a frame to a client. The shell adds the length prefix.
    ToClient {
        /// The client connection to send on.
        conn: ConnId,
        /// The frame's payload, without the length prefix.
        frame: ReplyFrame,
    },
    /// Call [`LargeRead::run`] outside of the core's lock, and deliver the result as [`Input::ReadDone`].
    Read(Box<LargeRead>),
    /// An instruction of the flow control for a client connection.
    ClientSocket {
        /// The client's connection.
        conn: ConnId,
        /// The action on its socket.
        command: SocketCommand,
    },
    /// Close a client connection.
    CloseClient {
        /// The client connection to close.
        conn: ConnId,
        /// The reason for closing.
        cause: CloseCause,
        /// Whether to discard all that is queued for the client, also in the kernel. Otherwise it is flushed first.
        is_reset: bool,
    },
    /// Drop this replaced state outside of the core's lock, because freeing a large tree can take seconds.
    Discard(Discarded),
    /// An event for logs and metrics, or the reply to a control input such as `Transfer` or `Bootstrap`. No event may
    /// be dropped: see [`PeerEvent`].
    Event(PeerEvent),
}

/// A read that is too slow to run under the core's lock, with a snapshot of the state that it reads.
#[derive(Debug)]
pub struct LargeRead {
    pub(crate) conn: ConnId,
    pub(crate) xid: Xid,
    pub(crate) request: Request,
    pub(crate) session: SessionId,
    pub(crate) identities: Arc<[Id]>,
    pub(crate) settings: Arc<AuthSettings>,
    pub(crate) db: Database,
    pub(crate) limits: ClientLimits,
    pub(crate) virtual_nodes: Option<VirtualNodes>,
}

/// The result of a [`LargeRead`].
#[derive(Debug)]
pub struct LargeReply {
    pub(crate) conn: ConnId,
    pub(crate) frame: ReplyFrame,
    /// Whether `frame` is an error reply, because the real reply would be too long.
    pub(crate) is_refused: bool,
    /// The additions to the read metrics.
    pub(crate) traffic: ReadTraffic,
}

/// The result of [`crate::Peer::read_shared`].
#[derive(Debug)]
pub struct SharedRead<'a> {
    /// The encoded reply. It must be queued on its connection after all outputs of the last [`crate::Peer::handle`]
    /// and before the next call, so that a watch notification precedes any reply that could reveal its change.
    pub reply: ReplyFrame,
    /// The namespace and byte count for the read metrics, as in [`crate::PeerEvent::Read`].
    pub traffic: Option<(&'a str, u64)>,
}

/// A replaced database and its recent transactions, returned to the caller to be freed outside of the core's lock.
#[derive(Debug)]
pub struct Discarded {
    _database: Box<Database>,
    _recent: VecDeque<RecentTxn>,
}

impl Discarded {
    pub(crate) fn new(database: Database, recent: VecDeque<RecentTxn>) -> Self {
        Self {
            _database: Box::new(database),
            _recent: recent,
        }
    }
}

/// The reason why the core closes a client connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CloseCause {
    /// The session was closed or expired, which is routine.
    SessionEnded,
    /// Any other reason, as text for the log.
    Other(&'static str),
}

impl CloseCause {
    /// The text for the log.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::SessionEnded => "the session ended",
            Self::Other(reason) => reason,
        }
    }
}

impl From<&'static str> for CloseCause {
    fn from(reason: &'static str) -> Self {
        Self::Other(reason)
    }
}

/// Outputs of one or more inputs, in order.
pub type Outputs = Vec<Output>;

/// Returns the value with which the process that has this `PeerConfig::seed` answers a probe. It does not reveal the seed.
#[must_use]
pub fn probe_answer(seed: u64) -> u64 {
    crate::hash::sha256_u64(&[&seed.to_be_bytes()])
}
