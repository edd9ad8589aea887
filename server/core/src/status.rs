//! The status and events that a server reports, for the admin port, metrics and the log.

use std::sync::Arc;

use zk_wire::client::EventKind;
use zk_wire::election::ServerState;
use zk_wire::membership::Membership;
use zk_wire::{Epoch, Round, SessionId, Sid, Zxid};

use crate::audit::AuditEntry;
use crate::db::HistoryState;
use crate::ensemble::Configs;
use crate::time::Mono;

/// The Zab phase that a server is in (Apache's `QuorumPeer.ZabState`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    /// Looking for a leader.
    Election,
    /// Leader and learners agree on a new epoch.
    Discovery,
    /// The leader brings its learners in sync with its history.
    Synchronization,
    /// The server replicates transactions and serves clients.
    Broadcast,
}

impl Phase {
    /// The phase's name in lower case, for logs and status pages.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Election => "election",
            Self::Discovery => "discovery",
            Self::Synchronization => "synchronization",
            Self::Broadcast => "broadcast",
        }
    }
}

/// The status of a learner, as seen by its leader or observer master.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LearnerStatus {
    /// The learner's server id.
    pub sid: Sid,
    /// Whether the learner's acknowledgements count towards a quorum.
    pub voter: bool,
    /// Whether the learner connected as an observer. Otherwise it is a follower, possibly without a vote.
    pub observer: bool,
    /// Whether the learner has finished synchronization.
    pub synced: bool,
    /// Number of uncommitted proposals that the learner has not acknowledged; 0 for observers.
    pub lag: u64,
    /// Number of transactions of the current epoch that the learner is not known to have: those that a follower has not
    /// acknowledged, or that an observer had not received at its last ping reply.
    pub lag_txns: u64,
    /// For an observer that is behind, the delay of its last ping reply in ms.
    pub late_ms: u64,
    /// The time at which the learner's oldest unconfirmed message was sent or, during synchronization, at which it
    /// connected. `None` if nothing is outstanding.
    pub waits_since: Option<Mono>,
    /// The details of the learner's synchronization; `None` if it has not been sent one yet.
    pub sync: Option<Synchronization>,
}

impl LearnerStatus {
    /// The learner's replication lag in ms: the age of the oldest data that it has not confirmed, or 0 if it is in
    /// sync.
    #[must_use]
    pub fn lag_ms(&self, now: Mono) -> u64 {
        let age = self.waits_since.map_or(0, |at| now.since(at).as_millis());
        u64::try_from(age).unwrap_or(u64::MAX).max(self.late_ms)
    }
}

/// The last vote that a looking server received from one voter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct VoteStatus {
    /// The voter's own server state.
    pub state: ServerState,
    /// The election round of the vote.
    pub round: Round,
    /// The candidate that the vote is for; `None` if it is for no server.
    pub leader: Option<Sid>,
    /// The candidate's `currentEpoch`.
    pub epoch: Option<Epoch>,
    /// The candidate's last zxid.
    pub zxid: Option<Zxid>,
}

/// The status of one voter in an election, as seen by this server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VoterStatus {
    /// The voter's server id.
    pub sid: Sid,
    /// Whether the voter is this server itself.
    pub is_self: bool,
    /// The voter's last vote; `None` if it has sent none since this server began looking for a leader.
    pub vote: Option<VoteStatus>,
    /// The time of the last message of any kind from the voter, or this server's start time if there was none.
    pub last_contact: Mono,
}

impl VoterStatus {
    /// Returns for how many ms the voter has been silent. `None` if it is this server or takes part in the election, in
    /// which case it repeats its vote every few seconds.
    #[must_use]
    pub fn unreachable_ms(&self, now: Mono) -> Option<u64> {
        let silent_ms = now.as_ms().saturating_sub(self.last_contact.as_ms());
        let takes_part = self.vote.is_some() && silent_ms <= VOTE_INTERVAL_MAX_MS;
        (!self.is_self && !takes_part).then_some(silent_ms)
    }
}

/// Maximum interval in ms between two votes of a server that takes part in an election, with some slack.
const VOTE_INTERVAL_MAX_MS: u64 = 7_000;

/// The status of an election, as seen by this server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ElectionStatus {
    /// The election round (Apache's `electionEpoch`).
    pub round: Round,
    /// The time at which this server began looking for a leader.
    pub since: Mono,
    /// The voters, ordered by server id.
    pub voters: Vec<VoterStatus>,
}

/// The method and size of one learner's synchronization.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Synchronization {
    /// The method: "DIFF", "DIFF from the log", "TRUNC" or "SNAP".
    pub method: &'static str,
    /// Number of transactions sent to the learner.
    pub txns: u64,
    /// Size of the transactions or of the snapshot sent to the learner, in bytes.
    pub bytes: u64,
}

/// The two kinds of synchronization that metrics distinguish.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SyncKind {
    /// DIFF or TRUNC: the learner receives the transactions that it lacks, possibly after truncating its log.
    Diff,
    /// SNAP: the learner receives a snapshot of the whole state.
    Snap,
}

/// A point-in-time snapshot of a server's status.
#[derive(Debug, Clone)]
pub struct Status {
    /// This server's id.
    pub sid: Sid,
    /// Whether this server runs standalone, without an ensemble.
    pub standalone: bool,
    /// The server's role: looking, following, observing or leading.
    pub state: ServerState,
    /// The Zab phase that the server is in.
    pub phase: Phase,
    /// Whether the server is serving clients under an established leader.
    pub serving: bool,
    /// Whether the server is in read-only mode, serving reads without a quorum.
    pub read_only: bool,
    /// Whether this server may vote in elections: it is a voter and its history is complete.
    pub has_vote: bool,
    /// Whether this server still has every transaction that it ever acknowledged.
    pub history: HistoryState,
    /// Whether this server is a joining member: it is not in the config yet, and replicates without a vote.
    pub joining: bool,
    /// The current leader, which may be this server; `None` during an election.
    pub leader: Option<Sid>,
    /// This server's `currentEpoch`.
    pub epoch: Epoch,
    /// The last zxid submitted to the log, durable or not.
    pub zxid_logged: Zxid,
    /// Last transaction known to be committed.
    pub zxid_committed: Zxid,
    /// Last transaction applied to the tree.
    pub zxid_applied: Zxid,
    /// Digest of the tree at `zxid_applied`.
    pub digest: u64,
    /// Number of znodes as Apache counts them: the root counts twice.
    pub nodes: u64,
    /// Sum of path and data lengths, bytes.
    pub approximate_data_bytes: u64,
    /// Number of ephemerals.
    pub ephemerals: u64,
    /// Number of global sessions.
    pub sessions: u64,
    /// Number of local sessions, which only this server knows.
    pub local_sessions: u64,
    /// Number of client connections to this server that have a session.
    pub connections: u64,
    /// Number of watches on this server.
    pub watches: u64,
    /// Number of client requests on this server that await a reply.
    pub outstanding: u64,
    /// On a leader, the number of proposals that are not yet committed.
    pub proposals_outstanding: u64,
    /// On a leader, the number of `sync` requests that wait for a quorum's confirmation or for a commit.
    pub pending_syncs: u64,
    /// The time since which the disk has had work without completing any; `None` while it is idle.
    pub disk_busy_since: Option<Mono>,
    /// Bytes of transactions that wait for the disk.
    pub disk_backlog_bytes: u64,
    /// Number of transactions logged since the last snapshot began, or since startup.
    pub txns_since_snapshot: u64,
    /// Number of recent transactions kept in memory to synchronize learners.
    pub txns_in_memory: u64,
    /// The connected learners: on a leader its followers and observers, on an observer master its observers.
    pub learners: Vec<LearnerStatus>,
    /// Number of transactions after which this server's tree digest differed from the leader's.
    pub digest_mismatches: u64,
    /// The committed and proposed configs; `None` in standalone mode.
    pub configs: Option<Configs>,
    /// The config that the leader sent when it synchronized this server. With static membership it may differ from this
    /// server's own.
    pub leader_config: Option<Membership>,
    /// The status of the election, while this server is looking for a leader.
    pub election: Option<ElectionStatus>,
}

/// The reason why a suspended client connection was closed instead of resumed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HoldEndReason {
    /// There was no leader for too long.
    Time,
    /// The queued requests exceeded `quorate.hold.requestsMax`.
    Requests,
    /// The size of the queued requests exceeded `quorate.hold.bytesMax`.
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
    /// The bytes of replies and notifications that one input may produce. The connection that exceeded them is closed.
    Replies,
    /// The memory of all watches. A new watch was refused, or a reconnecting client that restored too many.
    Watches,
    /// The number of sessions. A new session was refused.
    Sessions,
}

/// The size limit for which a request was refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Oversized {
    /// The request's transaction could exceed [`crate::config::ClientLimits::txn_bytes`].
    Transaction,
    /// The request's reply would exceed [`crate::config::ClientLimits::replies_bytes`].
    Reply,
    /// The ACL checks and quota recounts of a multi would take too long.
    Work,
    /// The authentication would give the connection too many identities, or too long ones.
    Identities,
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
    },
    /// A learner was synchronized.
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
        reason: String,
    },
    /// The successful reply to [`crate::Input::Bootstrap`]: this server's history durably counts as complete, so it may
    /// vote.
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
    /// A request was refused for its size.
    RequestRefused {
        /// The session that sent the request.
        session: SessionId,
        /// The size limit that the request exceeds.
        limit: Oversized,
    },
    /// This server gives up its role because its disk is stalled (as leader) or too far behind the quorum (as learner).
    DiskTooSlow {
        /// The role that the server gives up.
        state: ServerState,
    },
    /// This server failed to lead, and abstains at first so that the others can elect a leader without it.
    Abstains,
    /// A suspended client connection was closed instead of resumed.
    HoldEnded {
        /// The reason why the connection was closed.
        reason: HoldEndReason,
    },
    /// A suspended client connection resumed under the new leader.
    ConnectionResumed {
        /// The connection's session.
        session: SessionId,
        /// The session's timeout in ms.
        timeout_ms: i32,
        /// Number of in-flight requests that were resubmitted to the new leader.
        resubmitted: u64,
        /// Number of requests that were queued while the connection was suspended.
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
        /// True if this server stays out of the ensemble until it is restarted. A server without a vote retries
        /// instead.
        fenced: bool,
    },
    /// This server has refused a learner whose id belongs to another running server.
    DuplicateRefused {
        /// The duplicated server id.
        sid: Sid,
    },
    /// This server's data is from a later epoch than the live quorum's: it was restored, or copied from another
    /// ensemble. [`PeerEvent::Outvoted`] follows.
    ForeignHistory,
    /// This server starts from a restored backup. It supports only leaders that also start from one.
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_says_nothing_for_some_seconds_is_not_reached() {
        let vote = VoteStatus {
            state: ServerState::Looking,
            round: Round(3),
            leader: Some(Sid(2)),
            epoch: None,
            zxid: None,
        };
        let voter = |here, vote| VoterStatus {
            sid: Sid(2),
            is_self: here,
            vote,
            last_contact: Mono::from_ms(1_000),
        };
        let unreachable = |voter: VoterStatus, at| voter.unreachable_ms(Mono::from_ms(at));
        assert_eq!(unreachable(voter(false, Some(vote)), 5_000), None);
        assert_eq!(unreachable(voter(false, Some(vote)), 9_000), Some(8_000));
        assert_eq!(unreachable(voter(false, None), 3_000), Some(2_000));
        assert_eq!(unreachable(voter(true, None), 9_000), None);
    }
}
