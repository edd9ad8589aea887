//! What this server brings to the next election, and what it keeps of the last.

use std::collections::BTreeMap;

use zk_wire::election::Notification;
use zk_wire::{Round, Sid};

use crate::election::Vote;
use crate::status::ElectionCause;
use crate::time::Mono;

/// A backoff grows to 16 times its base.
const BACKOFF_DOUBLINGS_MAX: u32 = 4;

/// Who is to lead next, as the last leader left it.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Next {
    /// This server, without an election.
    Designated {
        /// Id of the leader.
        leader: Sid,
        /// What caused the election.
        cause: ElectionCause,
    },
    /// The next election is to elect this one.
    VoteFor {
        /// Id of the receiver.
        to: Sid,
        /// What caused the election.
        cause: ElectionCause,
    },
}

/// Votes, and who may lead.
#[derive(Debug)]
pub(crate) struct Ballot {
    /// The vote that made the present role, for servers that look.
    pub(crate) vote: Vote,
    pub(crate) round: Round,
    /// When other servers were heard last, but for the present role.
    pub(crate) heard: BTreeMap<Sid, Mono>,
    /// The leader whose connection ended; for the next election only.
    pub(crate) lost_leader: Option<Sid>,
    /// Votes that came before this server could look; the last of each voter.
    pub(crate) early_votes: BTreeMap<Sid, Notification>,
    /// Who is to lead next; for the next election only.
    pub(crate) next: Option<Next>,
    /// Who leads next by the word of a reconfiguration, without an election.
    pub(crate) designated: Option<Sid>,
    /// Why the next election is held.
    pub(crate) cause: ElectionCause,
    /// True if this observer connects to the leader itself next time, because no observer master could serve it.
    pub(crate) bypass_masters: bool,
    /// The roles that have ended without serving since this server last served.
    pub(crate) failed_attempts: u32,
    pub(crate) standing_back: Option<StandingBack>,
}

/// A server that has failed to lead has no vote for a while. It may have the best history, and win every election although
/// nobody can reach its quorum port.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StandingBack {
    /// No other voter has begun to vote yet.
    Waiting,
    /// The others may elect a leader until then. Afterwards they may need this server's vote.
    Until(Mono),
}

impl Ballot {
    /// `base_ms`, doubled for each failed attempt.
    pub(crate) fn backoff_ms(&self, base_ms: u64) -> u64 {
        base_ms << self.failed_attempts.min(BACKOFF_DOUBLINGS_MAX)
    }
}

impl Default for Ballot {
    fn default() -> Self {
        Self {
            vote: Vote::NOBODY,
            round: Round::default(),
            heard: BTreeMap::new(),
            lost_leader: None,
            early_votes: BTreeMap::new(),
            next: None,
            designated: None,
            cause: ElectionCause::Start,
            bypass_masters: false,
            failed_attempts: 0,
            standing_back: None,
        }
    }
}
