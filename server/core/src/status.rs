//! The point-in-time status that a server reports, for the admin port and metrics.

mod blocker;
mod event;
mod transfer_refusal;

use std::net::IpAddr;

use zk_wire::client::keeper::FeatureFlags;
use zk_wire::election::ServerState;
use zk_wire::membership::Membership;
use zk_wire::timeline::{Fork, LineageClaim};
use zk_wire::{Epoch, Round, Sid, Zxid};

use crate::capacity::CapacityStatus;
use crate::db::HistoryState;
use crate::ensemble::Configs;
use crate::time::Mono;

pub use blocker::{ACCEPT_LOSS, Blocker, CONFIRM_NO_PROMOTION};
pub use event::{
    ClientLimit, ElectionCause, EnsembleNameCheck, FlowEvent, HoldEndReason, KeeperWrites,
    Oversized, PeerEvent, SyncKind, Wait,
};
pub use transfer_refusal::TransferRefusal;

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

/// Identifies the process that has this `PeerConfig::seed` in status reports, which must not reveal the seed.
#[must_use]
pub fn instance_hash(seed: u64) -> u64 {
    crate::hash::sha256_u64(&[b"instance", &seed.to_be_bytes()])
}

/// The status of a learner, as seen by its leader or observer master.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LearnerStatus {
    /// The learner's server id.
    pub sid: Sid,
    /// The [`instance_hash`] of the learner's process; `None` for an Apache server, and on an observer master.
    pub instance_hash: Option<u64>,
    /// The address from which the learner has connected; `None` on an observer master.
    pub address: Option<IpAddr>,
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
    /// The method and size of the learner's synchronization (DIFF, TRUNC or SNAP); `None` until it has been sent.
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

/// The proposals that a leader's own disk has not flushed yet.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DiskLag {
    /// The number of these proposals.
    pub txns: u64,
    /// The time of the oldest one.
    pub since: Option<Mono>,
}

impl DiskLag {
    /// The age of the oldest proposal in ms; 0 if there is none.
    #[must_use]
    pub fn ms(&self, now: Mono) -> u64 {
        self.since
            .map_or(0, |at| now.as_ms().saturating_sub(at.as_ms()))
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
    /// Whether the vote lacks Quorate's extension. An Apache server repeats its vote only while it receives none.
    pub is_from_apache: bool,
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
    /// Returns for how many ms the voter has been silent. `None` if it is this server or takes part in the election.
    #[must_use]
    pub fn unreachable_ms(&self, now: Mono) -> Option<u64> {
        let silent_ms = now.as_ms().saturating_sub(self.last_contact.as_ms());
        let takes_part = (self.vote)
            .is_some_and(|vote| vote.is_from_apache || silent_ms <= VOTE_INTERVAL_MAX_MS);
        (!self.is_self && !takes_part).then_some(silent_ms)
    }
}

/// Maximum interval in ms between two votes of a server that takes part in an election, with some slack.
pub(crate) const VOTE_INTERVAL_MAX_MS: u64 = 7_000;

/// The status of an election, as seen by this server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ElectionStatus {
    /// The election round (Apache's `electionEpoch`).
    pub round: Round,
    /// The time at which this server began looking for a leader.
    pub since: Mono,
    /// The voters, ordered by server id.
    pub voters: Vec<VoterStatus>,
    /// The silent voters, if the election is overdue and the others are no quorum.
    pub awaited: Vec<Sid>,
    /// A voter that keeps reporting that it leads, if the election is overdue. Its list of members must differ.
    pub leading: Option<Sid>,
}

impl ElectionStatus {
    /// Returns the cause and the remedy if too few voters take part, or follow the leader.
    #[must_use]
    pub fn problem(&self) -> Option<String> {
        if let Some(leader) = self.leading {
            return Some(format!(
                "server {leader} leads, but too few of the voters in this server's list follow it. If this server is \
                 new, run `quorate members add` on that one. Otherwise give both the same list of members"
            ));
        }
        (!self.awaited.is_empty()).then(|| {
            format!(
                "too few voters take part in the election, because there is no answer from {}. Start them, or check \
                 their election ports. In place of a lost one, start an empty server with its id and address",
                blocker::servers(&self.awaited)
            )
        })
    }
}

/// The method and size of one learner's synchronization.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Synchronization {
    /// The method: "DIFF", "DIFF from the log", "a segment of the log", "TRUNC" or "SNAP".
    pub method: &'static str,
    /// Number of transactions sent to the learner.
    pub txns: u64,
    /// Size of the transactions or of the snapshot sent to the learner, in bytes.
    pub bytes: u64,
}

/// A reason for which new clients should avoid a serving server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Impairment {
    /// This learner misses its leader's heartbeats, and refuses new clients as it would in an election.
    SilentLeader,
    /// This voter's disk is stalled, and the quorum commits without it.
    StalledDisk,
    /// This learner is so far behind the leader that a client's handshake would time out.
    Behind {
        /// The time that the leader's packets take to reach this learner, in ms.
        delay_ms: u64,
    },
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
    /// Whether new sessions get passwords from the ensemble's key.
    pub protects_sessions: bool,
    /// The members whose last election message came from Apache ZooKeeper.
    pub apache_members: Vec<Sid>,
    /// Whether the server is in read-only mode, serving reads without a quorum.
    pub read_only: bool,
    /// Whether this server may vote in elections: it is a voter and still has every transaction that it acknowledged.
    pub has_vote: bool,
    /// Whether this server still has every transaction that it ever acknowledged.
    pub history: HistoryState,
    /// The lineage of the history, once a quorum has confirmed it.
    pub lineage: Option<LineageClaim>,
    /// The restores and forced recoveries of the history, oldest first.
    pub forks: Vec<Fork>,
    /// The reason for which this server stays out of service to protect data, if any.
    pub blocker: Option<Blocker>,
    /// The reason for which new clients should avoid this server although it serves, if any.
    pub impairment: Option<Impairment>,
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
    /// The size of the data, beside its limits.
    pub capacity: CapacityStatus,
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
    /// On a leader, the lag of its own log.
    pub disk_lag: DiskLag,
    /// Number of transactions logged since the last snapshot began, or since startup.
    pub txns_since_snapshot: u64,
    /// Number of recent transactions kept in memory to synchronize learners.
    pub txns_in_memory: u64,
    /// The connected learners: on a leader its followers and observers, on an observer master its observers.
    pub learners: Vec<LearnerStatus>,
    /// Number of transactions after which this server's tree digest differed from the leader's.
    pub digest_mismatches: u64,
    /// The features that this server announces to ClickHouse now; `None` if Keeper's extensions are disabled.
    pub keeper_features: Option<FeatureFlags>,
    /// The committed and proposed configs; `None` in standalone mode.
    pub configs: Option<Configs>,
    /// The config that the leader sent when it synchronized this server. With static membership it may differ from this
    /// server's own.
    pub leader_config: Option<Membership>,
    /// The status of the election, while this server is looking for a leader.
    pub election: Option<ElectionStatus>,
}

impl Status {
    /// Whether this server leads, and its synchronized followers are a quorum without it.
    #[must_use]
    pub fn followers_are_quorum(&self) -> bool {
        let followers = self
            .learners
            .iter()
            .filter(|l| l.voter && l.synced)
            .map(|l| l.sid);
        let configs = self.configs.as_ref();
        self.state == ServerState::Leading
            && configs.is_some_and(|c| c.committed.is_quorum(followers))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn voter_that_is_silent_for_several_seconds_is_reported_unreachable() {
        let vote = VoteStatus {
            state: ServerState::Looking,
            round: Round(3),
            leader: Some(Sid(2)),
            epoch: None,
            zxid: None,
            is_from_apache: false,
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
        let of_apache = VoteStatus {
            is_from_apache: true,
            ..vote
        };
        assert_eq!(unreachable(voter(false, Some(of_apache)), 90_000), None);
        assert_eq!(unreachable(voter(true, None), 9_000), None);
    }
}
