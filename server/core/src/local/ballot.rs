//! The election state that outlives an election: the last result, and the inputs for the next one.

use std::collections::{BTreeMap, BTreeSet};

use zk_wire::election::Notification;
use zk_wire::{Round, Sid};

use crate::election::Vote;
use crate::status::ElectionCause;
use crate::time::Mono;

/// Maximum number of times that a backoff doubles, which caps it at 16 times its base.
const BACKOFF_DOUBLINGS_MAX: u32 = 4;

/// The next leader, as chosen by a leadership transfer.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Successor {
    /// `leader` takes over directly, without an election.
    Direct {
        /// The id of the next leader.
        leader: Sid,
        /// The cause to report for the change of leader.
        cause: ElectionCause,
    },
    /// An election is held, in which this server votes for `to`.
    VoteFor {
        /// The id of the server that is to win the election.
        to: Sid,
        /// The cause to report for the election.
        cause: ElectionCause,
    },
}

/// Election state that is kept across roles.
#[derive(Debug)]
pub(crate) struct ElectionMemory {
    /// The vote that led to the current role. It is the reply to servers that are looking for a leader.
    pub(crate) vote: Vote,
    pub(crate) round: Round,
    /// The time of the last message from each server. Messages on the current role's quorum connections are added only
    /// when that role ends.
    pub(crate) last_contact: BTreeMap<Sid, Mono>,
    /// The time of each voter's last LOOKING notification.
    pub(crate) last_looking: BTreeMap<Sid, Mono>,
    /// The leader whose connection was lost. Consumed by the next election.
    pub(crate) lost_leader: Option<Sid>,
    /// The latest notification from each voter that arrived between roles, while this server was waiting for its
    /// pending disk writes. They are replayed when the election starts.
    pub(crate) early_votes: BTreeMap<Sid, Notification>,
    /// The successor chosen by a leadership transfer. Consumed by the next election.
    pub(crate) successor: Option<Successor>,
    /// The leader chosen by a reconfiguration, which takes over without an election.
    pub(crate) reconfig_leader: Option<Sid>,
    /// The cause to report for the next election.
    pub(crate) cause: ElectionCause,
    /// True if this observer will connect directly to the leader next time, because no observer master could serve it.
    pub(crate) bypass_masters: bool,
    /// Number of consecutive roles that ended before this server began to serve.
    pub(crate) failed_attempts: u32,
    pub(crate) abstention: Option<Abstention>,
    /// Whether this server's vote counted in the election that led to the current role.
    pub(crate) supports_leader: bool,
    /// Whether another voter has shown that the ensemble has a history, so that this server must not found a new one.
    pub(crate) knows_of_history: bool,
    /// The members whose latest notification came from Apache ZooKeeper, or from a Quorate release without `SenderHistory`.
    pub(crate) members_on_apache: BTreeSet<Sid>,
    /// The members whose latest notification came from ZooKeeper 3.4.
    pub(crate) members_on_3_4: BTreeSet<Sid>,
}

/// A server that failed to lead abstains from voting for a while. Otherwise, if it has the best history, it could win
/// every election even though no server can reach its quorum port.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Abstention {
    /// This server abstains from voting, but the time limit for that starts only when another voter's vote arrives.
    Waiting,
    /// This server abstains until this time. After that it votes again, because the others may need its vote.
    Until(Mono),
}

impl ElectionMemory {
    /// Returns `base_ms` doubled for each consecutive role that ended before this server began to serve, up to a factor
    /// of 16.
    pub(crate) fn backoff_ms(&self, base_ms: u64) -> u64 {
        base_ms << self.failed_attempts.min(BACKOFF_DOUBLINGS_MAX)
    }
}

impl Default for ElectionMemory {
    fn default() -> Self {
        Self {
            vote: Vote::NOBODY,
            round: Round::default(),
            last_contact: BTreeMap::new(),
            last_looking: BTreeMap::new(),
            lost_leader: None,
            early_votes: BTreeMap::new(),
            successor: None,
            reconfig_leader: None,
            cause: ElectionCause::Start,
            bypass_masters: false,
            failed_attempts: 0,
            abstention: None,
            supports_leader: false,
            knows_of_history: false,
            members_on_apache: BTreeSet::new(),
            members_on_3_4: BTreeSet::new(),
        }
    }
}
