//! The events that a server reports, for metrics, for the log, and as replies to commands such as a leadership
//! transfer.

use std::sync::Arc;

use zk_wire::client::EventKind;
use zk_wire::election::ServerState;
use zk_wire::membership::Membership;
use zk_wire::{Epoch, SessionId, Sid, Zxid};

use super::transfer_refusal::TransferRefusal;
use super::{ElectionStatus, Phase, Synchronization};
use crate::audit::AuditEntry;
use crate::capacity::Resource;
use crate::time::Mono;

/// Whether a server announces the writes of Keeper's dialect, which the leader must support.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeeperWrites {
    /// Every voter supports them.
    Announced,
    /// Nothing is known about this voter. New connections are not told of the writes; existing ones keep them.
    Unconfirmed(Sid),
    /// This voter does not support them. Connections that were told of the writes are closed.
    Unsupported(Sid),
}

/// The two kinds of synchronization that metrics distinguish.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SyncKind {
    /// DIFF or TRUNC: the learner receives the transactions that it lacks, possibly after truncating its log.
    Diff,
    /// SNAP: the learner receives a snapshot of the whole state.
    Snap,
}

/// The reason why a client connection that was suspended (kept open during a leader change) was closed instead of
/// resumed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HoldEndReason {
    /// The server had no leader for longer than a connection may stay suspended.
    Time,
    /// The number of requests queued while waiting for a new leader exceeded `quorate.hold.requestsMax`.
    Requests,
    /// The size of the requests queued while waiting for a new leader exceeded `quorate.hold.bytesMax`.
    Bytes,
    /// The outcome of a write, or the watch events that the client missed, cannot be determined.
    Unknowable,
    /// The new leader does not know the session.
    SessionGone,
    /// The session has moved to another server, or there is no evidence that it has not.
    Moved,
}

impl HoldEndReason {
    /// Every variant, for registering one counter each.
    pub const ALL: [Self; 6] = [
        Self::Time,
        Self::Requests,
        Self::Bytes,
        Self::Unknowable,
        Self::SessionGone,
        Self::Moved,
    ];

    /// A description of the reason, for the log.
    #[must_use]
    pub fn reason(self) -> &'static str {
        match self {
            Self::Time => "there was no leader for too long (quorate.hold.timeMaxMs)",
            Self::Requests => {
                "too many requests were waiting for a leader (quorate.hold.requestsMax)"
            }
            Self::Bytes => {
                "too many bytes of requests were waiting for a leader (quorate.hold.bytesMax)"
            }
            Self::Unknowable => {
                "it is unknown whether its last requests were carried out before the leader \
                                 changed"
            }
            Self::SessionGone => "the new leader does not know the session",
            Self::Moved => "its session may have moved to another server during the leader change",
        }
    }

    /// The reason's label value in metrics.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Time => "time",
            Self::Requests => "requests",
            Self::Bytes => "bytes",
            Self::Unknowable => "unknowable",
            Self::SessionGone => "session_gone",
            Self::Moved => "moved",
        }
    }
}

/// A limit of [`crate::config::ClientLimits`] that was reached.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClientLimit {
    /// The limit on the bytes of replies and notifications that the core may produce while it handles one input event.
    /// The connection that exceeded the limit is closed.
    Replies,
    /// The limit on the memory of all watches. The server refused a new watch, or a reconnecting client that tried to
    /// restore too many watches.
    Watches,
    /// The number of sessions. A new session was refused.
    Sessions,
}

/// A decision of the flow control, for the metrics.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FlowEvent {
    /// The server stops reading a connection.
    Waits(Wait),
    /// A connection is closed for `largeRequestMaxBytes`.
    LargeRequestRejected,
    /// A connection is closed because its client has stopped reading.
    Stalled,
    /// A connection is closed because slow clients have reached their memory limit.
    Evicted,
}

/// The limit for which the server does not read a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Wait {
    /// The memory of the connection's unread replies, and of the requests that wait behind them.
    Backlog,
    /// The memory of all requests that wait for the server.
    Memory,
    /// The number of requests in progress on the connection.
    Connection,
    /// `request_throttle_max_requests`.
    Throttle,
    /// `globalOutstandingLimit`.
    Outstanding,
}

/// The size limit for which a request was refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Oversized {
    /// The request is too long for its operation ([`crate::ClientFrame::Oversized`]).
    Request,
    /// The request's transaction could exceed [`crate::config::ClientLimits::txn_bytes`].
    Transaction,
    /// The request's reply would exceed [`crate::config::ClientLimits::replies_bytes`].
    Reply,
    /// The ACL checks and quota recounts of a multi would take too long.
    Work,
    /// The authentication would give the connection too many identities, or too long ones.
    Identities,
    /// The write would grow the data beyond the capacity of a quorum.
    Data(Resource),
}

/// The result of checking the name that a client sends with the `ensemble` authentication scheme.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EnsembleNameCheck {
    /// The client named this ensemble.
    Matches,
    /// The client named a different ensemble, so its connection is closed.
    Mismatch,
    /// The client sent no name, or this ensemble has no `ensembleAuthName`.
    Unchecked,
}

/// The cause of an election, or of a change of leader without one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ElectionCause {
    /// This server started.
    Start,
    /// This server lost its leader.
    LeaderLost,
    /// This server was the leader and lost its quorum.
    QuorumLost,
    /// The leadership was transferred.
    Transfer,
    /// The zxid counter of the epoch was nearly exhausted.
    RollOver,
    /// A reconfiguration changed the membership.
    Reconfig,
}

impl ElectionCause {
    /// Every variant, for registering one counter each.
    pub const ALL: [Self; 6] = [
        Self::Start,
        Self::LeaderLost,
        Self::QuorumLost,
        Self::Transfer,
        Self::RollOver,
        Self::Reconfig,
    ];

    /// The cause's label value in metrics.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Start => "start",
            Self::LeaderLost => "leader_lost",
            Self::QuorumLost => "quorum_lost",
            Self::Transfer => "hand_over",
            Self::RollOver => "roll_over",
            Self::Reconfig => "reconfig",
        }
    }
}

/// An event that the core reports to the shell.
///
/// Most events only feed logs, metrics, traces and status pages. Some are replies to control inputs, which the shell
/// must pass on to the task that waits for them:
///
/// - `Transferred`, `TransferFailed` and `TransferRefused` complete [`crate::Input::Transfer`].
/// - `Bootstrapped` and `BootstrapRefused` complete [`crate::Input::Bootstrap`].
/// - `MayLeave` completes [`crate::Input::Leave`], and lets the shutdown continue.
///
/// `Audited` is the source of the audit log. The core itself expects no response to any event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PeerEvent {
    /// This server entered a new role or Zab phase.
    Phase {
        /// The server's role: looking, following, observing or leading.
        state: ServerState,
        /// The Zab phase that began.
        phase: Phase,
        /// The current leader, if known.
        leader: Option<Sid>,
    },
    /// A leader was chosen, by an election, a leadership transfer or a reconfiguration.
    Elected {
        /// The id of the chosen leader.
        leader: Sid,
        /// Duration of the election in ms; 0 if none was held.
        took_ms: u64,
        /// The cause of the change of leader.
        cause: ElectionCause,
        /// The final votes; `None` if the leader was chosen without an election.
        election: Option<Box<ElectionStatus>>,
    },
    /// The chosen leader has a quorum, and this server has begun to serve with it.
    Serving {
        /// The leader's epoch.
        epoch: Epoch,
    },
    /// The election has not produced a leader yet. Emitted at growing intervals.
    ElectionInProgress {
        /// The votes that this server has seen so far.
        election: Box<ElectionStatus>,
        /// The monotonic time of this event.
        at: Mono,
    },
    /// This server stopped leading, following or observing.
    RoleLost {
        /// The role that ended.
        state: ServerState,
        /// The reason why the role ended.
        reason: String,
        /// Whether a leadership transfer ended the role.
        is_planned: bool,
    },
    /// The leader has begun to synchronize a learner.
    Synchronized {
        /// The id of the learner.
        sid: Sid,
        /// The method and size of the synchronization.
        sync: Synchronization,
    },
    /// The number of synchronizations of one kind in progress. Emitted when one starts or finishes.
    SyncsInProgress {
        /// The kind of synchronization that is counted: DIFF (including TRUNC) or SNAP.
        kind: SyncKind,
        /// Number of learners that are being synchronized by this method.
        count: u64,
    },
    /// A watch notification was sent to clients.
    WatchesFired {
        /// The type of the watch event.
        kind: EventKind,
        /// Number of connections that were notified.
        count: u64,
    },
    /// A client of this server read from a namespace (top-level znode).
    Read {
        /// The first component of the path that was read.
        namespace: Arc<str>,
        /// Bytes read: the path, the Stat, and the data or the names of the children.
        bytes: u64,
        /// The number of reads whose bytes are summed in this event.
        count: u64,
    },
    /// Znodes in a namespace (top-level znode) were written, by a client of any server.
    Wrote {
        /// The first component of the paths that were written.
        namespace: Arc<str>,
        /// Bytes written: the total length of the paths and data.
        bytes: u64,
        /// Number of znode changes that `bytes` covers.
        count: u64,
    },
    /// A top-level znode was deleted, so its namespace no longer exists.
    NamespaceDeleted {
        /// Name of the namespace.
        namespace: Arc<str>,
    },
    /// This leader refused a write that would exceed a hard quota.
    QuotaExceeded {
        /// The first component of the path whose quota was exceeded.
        namespace: Arc<str>,
    },
    /// This leader proposed changes to znodes, which are outstanding until they are applied.
    ChangesProposed {
        /// Number of outstanding changes that the proposal added.
        count: u64,
    },
    /// This leader applied outstanding changes to its tree.
    ChangesApplied {
        /// Number of changes applied, counted as in `ChangesProposed`.
        count: u64,
    },
    /// A client sent an ensemble name with the `ensemble` authentication scheme.
    EnsembleNameChecked {
        /// The result of comparing the client's name with this ensemble's.
        result: EnsembleNameCheck,
    },
    /// This leader refused a client's reconfig request, so the membership is unchanged.
    ReconfigRefused {
        /// The client's IP address; empty if unknown.
        client: String,
        /// The reason for the refusal, for the log.
        reason: String,
    },
    /// A global session expired.
    SessionExpired {
        /// Id of the session.
        session: SessionId,
    },
    /// A local session, known only to this server, expired.
    LocalSessionExpired {
        /// Id of the session.
        session: SessionId,
    },
    /// This leader transferred its leadership. A reply to [`crate::Input::Transfer`], also emitted for transfers that
    /// the core starts itself.
    Transferred {
        /// The id of the next leader.
        to: Sid,
    },
    /// A leadership transfer was started but failed; the leader is unchanged.
    TransferFailed {
        /// The reason why the transfer failed.
        reason: &'static str,
    },
    /// A requested leadership transfer was refused and never started.
    TransferRefused {
        /// The reason why the transfer was refused.
        reason: TransferRefusal,
    },
    /// A learner with a backup has asked for the log, and may get a snapshot instead.
    LogRefused {
        /// The learner.
        sid: Sid,
        /// The reason, for the log.
        reason: &'static str,
    },
    /// The successful reply to [`crate::Input::Bootstrap`]: this server has recorded on disk that its empty history is
    /// not the result of data loss, so it may vote.
    Bootstrapped,
    /// The negative reply to [`crate::Input::Bootstrap`]: this server cannot be bootstrapped.
    BootstrapRefused {
        /// The reason why the bootstrap was refused.
        reason: String,
    },
    /// The reply to [`crate::Input::Leave`]: the leader has a quorum without this server, which can now stop.
    MayLeave,
    /// A reply, watch or session was refused because a client limit is reached.
    LimitReached {
        /// The limit that was reached.
        limit: ClientLimit,
    },
    /// The flow control has delayed or closed a client connection.
    Flow(FlowEvent),
    /// A request was refused for its size.
    RequestRefused {
        /// The session that sent the request.
        session: SessionId,
        /// The size limit that the request exceeds.
        limit: Oversized,
    },
    /// This server gives up its role because its disk is too slow (as leader) or too far behind the quorum (as learner).
    DiskTooSlow {
        /// The role that the server gives up.
        state: ServerState,
    },
    /// This server failed as leader, and abstains at the start of the next election so that the other voters can elect
    /// a leader without it.
    Abstains,
    /// A member runs ZooKeeper 3.4, so the operations that it does not know are refused.
    MemberOn34 {
        /// The id of that member.
        sid: Sid,
    },
    /// A client connection that was suspended (kept open during a leader change) was closed instead of resumed.
    HoldEnded {
        /// The reason why the connection was closed.
        reason: HoldEndReason,
    },
    /// A client connection that was suspended (kept open during a leader change) resumed under the new leader.
    ConnectionResumed {
        /// The connection's session.
        session: SessionId,
        /// The session's timeout in ms.
        timeout_ms: i32,
        /// Number of in-flight requests that were resubmitted to the new leader.
        resubmitted: u64,
        /// Number of requests that were queued while the connection waited for the new leader.
        queued: u64,
    },
    /// Read-only mode began or ended.
    ReadOnly {
        /// True if read-only mode began, false if it ended.
        serving: bool,
    },
    /// After a transaction, this server's tree digest differs from the one that the leader computed.
    DigestMismatch {
        /// The zxid of the transaction after which the digests differ.
        zxid: Zxid,
        /// The tree digest that the leader put into the transaction.
        expected: u64,
        /// The digest of this server's tree.
        found: u64,
    },
    /// A server's data differs from the quorum's and will be replaced. Emitted by that server and by its leader.
    Outvoted {
        /// The server whose data differs.
        sid: Sid,
    },
    /// The leader reports that another running server has this server's id.
    DuplicateId {
        /// The leader that has refused this server.
        leader: Sid,
    },
    /// This leader limits the rate of writes, because a learner repeats its synchronization.
    WritesPaced {
        /// The learner's server id.
        sid: Sid,
        /// The time after which the limit ends even if the learner has not caught up.
        for_ms: u64,
    },
    /// This server refuses another one, or withholds its data from it. Repeated while that server keeps asking.
    PeerRefused {
        /// The id that the other server claims.
        sid: Sid,
        /// The other server's address, if it is known.
        address: Option<std::net::IpAddr>,
        /// The cause, with the remedy.
        reason: crate::trust::Distrust,
    },
    /// The leader withholds its data, because this server is no member. Repeated while that lasts.
    Unlisted {
        /// The leader's host.
        host: String,
    },
    /// This server has refused a learner whose id belongs to another running server.
    DuplicateRefused {
        /// The duplicated server id.
        sid: Sid,
    },
    /// This server's data is a restored backup or empty, and from a later epoch than the live quorum's. The quorum's
    /// data replaces it.
    ForeignHistory,
    /// This server stays out of service to protect data. Repeated at growing intervals.
    Blocked(super::Blocker),
    /// A server of a site has a config with which this server must restart.
    NewerConfig {
        /// The server that has reported the config.
        from: Sid,
        /// The committed config.
        config: Box<Membership>,
        /// Whether it comes from a forced recovery. This server then takes no role until it has restarted.
        is_forced: bool,
    },
    /// The reply to `Input::AcceptLoss`: its effect, or the reason why it has none.
    LossAccepted(Result<&'static str, &'static str>),
    /// This server leads with the readable part of a damaged history.
    ContinuesAfterLoss {
        /// The last transaction that is left.
        last: Zxid,
    },
    /// A server with Keeper's extensions has started to serve, or the voters' support for them has changed.
    KeeperWrites {
        /// The new state.
        state: KeeperWrites,
    },
    /// This server starts from a restored backup. In elections, it supports only candidates that also start from a
    /// restored backup.
    StartsRestored,
    /// The servers' tree digests differ, and no quorum agrees on one digest.
    NoDigestQuorum {
        /// The tree digest of each server that answered.
        digests: Vec<(Sid, u64)>,
    },
    /// A new config of the ensemble was committed and took effect.
    ConfigActivated {
        /// The version of the new config.
        version: i64,
        /// The lines of the new config, comma-separated.
        members: String,
    },
    /// An entry for the audit log. Emitted only if `PeerConfig::audit` is set.
    Audited(Box<AuditEntry>),
    /// A transaction was applied.
    Applied {
        /// The zxid of the applied transaction.
        zxid: Zxid,
        /// The tree digest after the transaction.
        digest: u64,
        /// The leader's wall-clock time of the proposal, in ms since the Unix epoch. `None` if the transaction was
        /// applied as part of a new leader's history instead of live traffic.
        proposed_ms: Option<i64>,
        /// Whether the transaction's session is connected to this server.
        from_local_client: bool,
    },
}
