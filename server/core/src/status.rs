//! What a member tells about itself, for the admin port, metrics and the log.

use std::sync::Arc;

use zk_wire::client::EventKind;
use zk_wire::election::ServerState;
use zk_wire::membership::Membership;
use zk_wire::{Epoch, Round, SessionId, Sid, Zxid};

use crate::audit::Audited;
use crate::db::HistoryState;
use crate::ensemble::Configs;
use crate::time::Mono;

/// Phase of a role (`QuorumPeer.ZabState`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    /// Looking for a leader.
    Election,
    /// Agreeing on an epoch.
    Discovery,
    /// Synchronizing histories.
    Synchronization,
    /// Serving.
    Broadcast,
}

impl Phase {
    /// Lower-case name.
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

/// A learner as its leader sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LearnerStatus {
    /// Id of the server.
    pub sid: Sid,
    /// Whether its acknowledgements count.
    pub voter: bool,
    /// Whether it came to observe; else it follows, be it without a vote.
    pub observer: bool,
    /// Whether it finished synchronization.
    pub synced: bool,
    /// Proposals that are not committed and that it has not acknowledged; 0 for observers.
    pub lag: u64,
    /// Transactions that it is not known to have: what a follower has not acknowledged, what an observer
    /// had not received when it answered last; as far as they are of this epoch.
    pub lag_txns: u64,
    /// How late an observer that is behind was with its last answer, ms.
    pub late_ms: u64,
    /// When the oldest was sent that it has not confirmed; while it is being synchronized, when it
    /// connected. `None`: nothing is overdue.
    pub waits_since: Option<Mono>,
    /// How it was synchronized; `None`: it has not been yet.
    pub sync: Option<Synchronization>,
}

impl LearnerStatus {
    /// The age of the oldest that it is not known to have, ms; 0 when it is in sync.
    #[must_use]
    pub fn lag_ms(&self, now: Mono) -> u64 {
        let age = self.waits_since.map_or(0, |at| now.since(at).as_millis());
        u64::try_from(age).unwrap_or(u64::MAX).max(self.late_ms)
    }
}

/// What a voter said last to a server that looks for a leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct VoteStatus {
    /// What it is itself.
    pub state: ServerState,
    /// In which round it voted.
    pub round: Round,
    /// For whom; `None`: for nobody.
    pub leader: Option<Sid>,
    /// currentEpoch of that one.
    pub epoch: Option<Epoch>,
    /// Its last transaction.
    pub zxid: Option<Zxid>,
}

/// A voter in an election.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VoterStatus {
    /// Id of the server.
    pub sid: Sid,
    /// Whether it is this server.
    pub here: bool,
    /// Its last vote; `None`: it said nothing since this server looks for a leader.
    pub vote: Option<VoteStatus>,
    /// When it was heard last, in whichever way; else when this server started.
    pub heard_at: Mono,
}

impl VoterStatus {
    /// For how long it has not been reached, ms; `None` when it takes part. Whoever does says so every few
    /// seconds.
    #[must_use]
    pub fn unreachable_ms(&self, now: Mono) -> Option<u64> {
        let silent_ms = now.as_ms().saturating_sub(self.heard_at.as_ms());
        let takes_part = self.vote.is_some() && silent_ms <= VOTES_EACH_MS;
        (!self.here && !takes_part).then_some(silent_ms)
    }
}

/// Longest time between two votes of a server that takes part in an election, with some slack, ms.
const VOTES_EACH_MS: u64 = 7_000;

/// An election as one of the servers in it sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ElectionStatus {
    /// The round (`electionEpoch`).
    pub round: Round,
    /// Since when this server looks for a leader.
    pub since: Mono,
    /// The voters by their ids.
    pub voters: Vec<VoterStatus>,
}

/// How a learner was synchronized.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Synchronization {
    /// "DIFF", "DIFF from the log", "TRUNC" or "SNAP".
    pub how: &'static str,
    /// Transactions that it was sent.
    pub txns: u64,
    /// Bytes of them, or of the snapshot.
    pub bytes: u64,
}

/// How a learner is synchronized.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SyncKind {
    /// By what it lacks, or by cutting what it has too much.
    Diff,
    /// By the whole state.
    Snap,
}

/// A picture of the member at one moment.
#[derive(Debug, Clone)]
pub struct Status {
    /// Own id.
    pub sid: Sid,
    /// Whether there is an ensemble at all.
    pub standalone: bool,
    /// Role.
    pub state: ServerState,
    /// Phase of the role.
    pub phase: Phase,
    /// Whether clients are served.
    pub serving: bool,
    /// Whether clients that asked for it may read, without a quorum.
    pub read_only: bool,
    /// Whether its voice counts in elections; not while its history may be incomplete.
    pub has_vote: bool,
    /// Whether it has all that it ever acknowledged.
    pub history: HistoryState,
    /// Whether it is in no config that is in force: it follows without a vote.
    pub joining: bool,
    /// The leader that is followed, or that this is.
    pub leader: Option<Sid>,
    /// currentEpoch.
    pub epoch: Epoch,
    /// Last transaction handed to the log.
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
    /// Number of sessions that only this server knows.
    pub local_sessions: u64,
    /// Client connections with a session here.
    pub connections: u64,
    /// Watches here.
    pub watches: u64,
    /// Client requests that wait for an answer here.
    pub outstanding: u64,
    /// As leader: proposals that are not committed.
    pub proposals_outstanding: u64,
    /// As leader: syncs of clients that wait for a commit.
    pub pending_syncs: u64,
    /// Since when the disk has had work and completed none; `None` while it is idle.
    pub disk_busy_since: Option<Mono>,
    /// Bytes of transactions that wait for the disk.
    pub disk_backlog_bytes: u64,
    /// Transactions since a snapshot was begun, or since the start.
    pub txns_since_snapshot: u64,
    /// Transactions that are kept in memory for learners.
    pub txns_in_memory: u64,
    /// As leader: the learners.
    pub learners: Vec<LearnerStatus>,
    /// Transactions whose digest did not match the tree after applying them.
    pub digest_mismatches: u64,
    /// The configs that it knows; `None` when there is no ensemble.
    pub configs: Option<Configs>,
    /// The config that its leader sent when it synchronized this server. With static members it may differ from
    /// this server's own.
    pub leader_config: Option<Membership>,
    /// The election, while it looks for a leader.
    pub election: Option<ElectionStatus>,
}

/// Why a connection that was held while there was no leader closed at last.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HoldEnd {
    /// There was no leader for too long.
    Time,
    /// More requests than may be held.
    Requests,
    /// More bytes of requests than may be held.
    Bytes,
    /// Nobody can tell what came of a write, or which events were missed.
    Unknowable,
    /// The next leader does not know the session.
    SessionGone,
    /// The session has moved to another server, or there is no evidence that it has not.
    Moved,
}

impl HoldEnd {
    /// All, for counters.
    pub const ALL: [Self; 6] = [
        Self::Time,
        Self::Requests,
        Self::Bytes,
        Self::Unknowable,
        Self::SessionGone,
        Self::Moved,
    ];

    /// For the log.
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

    /// For metrics.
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

/// What clients may leave here only so much of ([`crate::config::ClientLimits`]).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClientLimit {
    /// Answers that come to be at once: a connection that asked for more closes.
    Replies,
    /// Bytes of watches: a watch was refused, or a client that brought too many with it.
    Watches,
    /// Sessions: a new one was refused.
    Sessions,
}

/// Why a request was refused for its size.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Oversized {
    /// Its transaction could exceed [`crate::config::ClientLimits::txn_bytes`].
    Transaction,
    /// Its reply would exceed [`crate::config::ClientLimits::replies_bytes`].
    Reply,
    /// The ACL checks and quota recounts of a multi take too long.
    Work,
    /// It would give its connection too many identities, or too long ones.
    Identities,
}

/// What a client hears that names the ensemble which it wants.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EnsembleName {
    /// It is this one.
    Known,
    /// It is another one: the connection closes.
    Other,
    /// It names none, or this one has no name.
    Unchecked,
}

/// Why there was an election, or a leader without one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ElectionCause {
    /// This server started.
    Start,
    /// It lost its leader.
    LeaderLost,
    /// It led, and lost its followers.
    QuorumLost,
    /// The leadership was transferred.
    Transfer,
    /// The zxids of an epoch were used up.
    RollOver,
    /// A change of the membership.
    Reconfig,
}

impl ElectionCause {
    /// All, for counters.
    pub const ALL: [Self; 6] = [
        Self::Start,
        Self::LeaderLost,
        Self::QuorumLost,
        Self::Transfer,
        Self::RollOver,
        Self::Reconfig,
    ];

    /// For metrics.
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

/// Something that an operator may want to see in the log or counted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PeerEvent {
    /// A role or phase began.
    Phase {
        /// Role.
        state: ServerState,
        /// Phase.
        phase: Phase,
        /// Leader, if known.
        leader: Option<Sid>,
    },
    /// An election ended after so many ms.
    Elected {
        /// The winner.
        leader: Sid,
        /// Time spent looking, ms.
        took_ms: u64,
        /// Why there was one.
        cause: ElectionCause,
        /// The votes; `None`: the leadership was transferred without any.
        election: Option<Box<ElectionStatus>>,
    },
    /// Nobody is elected yet: said at intervals that grow.
    ElectionGoesOn {
        /// What is known of it.
        election: Box<ElectionStatus>,
        /// The time of this process.
        at: Mono,
    },
    /// A role ended.
    RoleLost {
        /// State of the server in that role.
        state: ServerState,
        /// The reason.
        why: String,
    },
    /// A learner was synchronized.
    Synchronized {
        /// The id of the learner.
        sid: Sid,
        /// How it was synchronized.
        sync: Synchronization,
    },
    /// So many learners are being synchronized in this way: said when one begins, and when one is.
    SyncsUnderWay {
        /// DIFF, TRUNC or SNAP.
        kind: SyncKind,
        /// Learners.
        count: u64,
    },
    /// An event was sent to those who watch for it.
    WatchesFired {
        /// Type of the event.
        kind: EventKind,
        /// Connections that are notified.
        count: u64,
    },
    /// A client of this server read in a namespace.
    Read {
        /// First part of the path.
        namespace: Arc<str>,
        /// Lengths of path, Stat, and data or names of children, bytes.
        bytes: u64,
    },
    /// Something was written in a namespace, by whomever.
    Wrote {
        /// First part of the path.
        namespace: Arc<str>,
        /// Lengths of paths and data, bytes.
        bytes: u64,
        /// The number of changes that `bytes` adds up.
        count: u64,
    },
    /// The node of a namespace itself was deleted.
    NamespaceGone {
        /// Name of the namespace.
        namespace: Arc<str>,
    },
    /// As leader: a write was refused for a hard quota.
    QuotaExceeded {
        /// First part of the path.
        namespace: Arc<str>,
    },
    /// As leader: a proposal changes nodes. They count as changed from here on.
    ChangesProposed {
        /// How many.
        count: u64,
    },
    /// As leader: what proposals changed is in the tree.
    ChangesApplied {
        /// Nodes, as they were counted when they were proposed.
        count: u64,
    },
    /// A client named the ensemble that it wants.
    EnsembleNamed {
        /// What it hears.
        name: EnsembleName,
    },
    /// As leader: the members stay as they are, though a client asked for others.
    ReconfigRefused {
        /// Address of the client; empty: unknown.
        client: String,
        /// For the log.
        why: String,
    },
    /// A session timed out.
    SessionExpired {
        /// Id of the session.
        session: SessionId,
    },
    /// A session that only this server knew timed out.
    LocalSessionExpired {
        /// Id of the session.
        session: SessionId,
    },
    /// This leader transferred the leadership.
    Transferred {
        /// To whom.
        to: Sid,
    },
    /// A leadership transfer did not come to be; the leader is the same.
    TransferFailed {
        /// The reason.
        why: &'static str,
    },
    /// A leadership transfer that was asked for cannot be.
    TransferRefused {
        /// The reason.
        why: String,
    },
    /// The empty directory of this server is vouched for, durably: its vote counts.
    Formed,
    /// This server's directory cannot be vouched for.
    FormRefused {
        /// The reason.
        why: String,
    },
    /// A quorum follows the leader without this server, which is about to stop.
    MayLeave,
    /// There is as much as there may be, and one more was refused.
    LimitReached {
        /// Of what.
        limit: ClientLimit,
    },
    /// A request was refused for its size.
    RequestRefused {
        /// Its session.
        session: SessionId,
        /// The limit that it exceeds.
        limit: Oversized,
    },
    /// This server gives up its role, because the others do not wait for its disk.
    DiskTooSlow {
        /// The role.
        state: ServerState,
    },
    /// This server has failed to lead, and lets the others elect a leader without it first.
    StandsBack,
    /// A connection that was held without a leader closed.
    HoldEnded {
        /// The reason.
        why: HoldEnd,
    },
    /// A connection that was held goes on under the next leader.
    WentOn {
        /// Whose session.
        session: SessionId,
        /// Its time-out, ms.
        timeout_ms: i32,
        /// Requests that were asked again.
        again: u64,
        /// Requests that came in the meantime.
        held: u64,
    },
    /// Clients that asked for it may read without a quorum, or no longer.
    ReadOnly {
        /// Whether they may.
        serving: bool,
    },
    /// The tree is not what the leader said it would be after this transaction.
    DigestMismatch {
        /// The transaction.
        zxid: Zxid,
        /// Leader's.
        expected: u64,
        /// Ours.
        found: u64,
    },
    /// The data of this server is not that of a quorum; said by itself and by the leader.
    Outvoted {
        /// The server whose data differs.
        sid: Sid,
    },
    /// The leader has another running server with this server's id.
    DuplicateId {
        /// True if this server stays out of the ensemble until it is restarted. A server without a vote tries again.
        fenced: bool,
    },
    /// This server has refused a learner whose id belongs to another running server.
    DuplicateRefused {
        /// That id.
        sid: Sid,
    },
    /// This server's data is from a later epoch than that of a live quorum: it was restored, or copied from another
    /// ensemble. [`PeerEvent::Outvoted`] follows.
    ForeignHistory,
    /// This server starts with a restored backup. It supports only leaders that start with one, too.
    StartsRestored,
    /// Servers have different data, and no quorum has the same.
    NobodyIsRight {
        /// Digests of the trees of those that answered.
        digests: Vec<(Sid, u64)>,
    },
    /// A config of the ensemble is in force.
    ConfigInForce {
        /// Its version.
        version: i64,
        /// Its members.
        members: String,
    },
    /// Something for the audit log; said where that was asked for only.
    Audited(Box<Audited>),
    /// A transaction was applied.
    Applied {
        /// The transaction.
        zxid: Zxid,
        /// Digest of the tree after it.
        digest: u64,
        /// When it was proposed by the leader's wall clock, ms since the Unix epoch; `None` when it came
        /// with the history of a leader and not by live traffic.
        proposed_ms: Option<i64>,
        /// Whether a client of this server asked for it.
        asked_here: bool,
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
            here,
            vote,
            heard_at: Mono::from_ms(1_000),
        };
        let unreachable = |voter: VoterStatus, at| voter.unreachable_ms(Mono::from_ms(at));
        assert_eq!(unreachable(voter(false, Some(vote)), 5_000), None);
        assert_eq!(unreachable(voter(false, Some(vote)), 9_000), Some(8_000));
        assert_eq!(unreachable(voter(false, None), 3_000), Some(2_000));
        assert_eq!(unreachable(voter(true, None), 9_000), None);
    }
}
