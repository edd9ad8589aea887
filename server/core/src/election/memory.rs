//! The election state that outlives an election: the last result, and the inputs for the next one.

use std::collections::{BTreeMap, BTreeSet};

use zk_wire::election::{Notification, ServerState};
use zk_wire::{Epoch, Round, Sid, Zxid};

use super::looking::{Entrant, Looking, Outcome};
use super::suffrage::shows_history;
use super::vote::Vote;
use crate::ensemble::Ensemble;
use crate::io::Outputs;
use crate::status::ElectionCause;
use crate::time::Mono;

/// Base time in ms for which a server that failed to lead abstains from voting. Backoff increases it.
const ABSTENTION_MS: u64 = 500;

/// Maximum time in ms for which a server abstains. Kept short, because it delays an election that needs its vote.
const ABSTENTION_MAX_MS: u64 = 1_000;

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

/// The way in which a server finds its next leader.
#[derive(Debug, Clone, Copy)]
pub(crate) enum NextRole {
    /// A leadership transfer has chosen this leader.
    AfterTransfer(Sid),
    /// A reconfiguration has chosen the leader.
    AfterReconfig(Outcome),
    /// An election is held, which `successor` is meant to win.
    Election { successor: Option<Sid> },
}

/// Election state that is kept across roles. It changes only through the transitions below.
#[derive(Debug)]
pub(crate) struct ElectionMemory {
    /// The vote that led to the current role. It is the reply to servers that are looking for a leader.
    vote: Vote,
    round: Round,
    /// The time of the last message from each server. Messages on the current role's quorum connections are added only
    /// when that role ends.
    last_contact: BTreeMap<Sid, Mono>,
    /// The time of each voter's last LOOKING notification.
    last_looking: BTreeMap<Sid, Mono>,
    /// The leader whose connection was lost. Consumed by the next election.
    lost_leader: Option<Sid>,
    /// The latest notification from each voter that arrived between roles, while this server was waiting for its
    /// pending disk writes. They are replayed when the election starts.
    early_votes: BTreeMap<Sid, Notification>,
    /// The successor chosen by a leadership transfer. Consumed by the next election.
    successor: Option<Successor>,
    /// The leader chosen by a reconfiguration, which takes over without an election.
    reconfig_leader: Option<Sid>,
    /// The cause to report for the next election.
    cause: ElectionCause,
    /// True if this observer will connect directly to the leader next time, because no observer master could serve it.
    bypass_masters: bool,
    /// Number of consecutive roles that ended before this server began to serve.
    failed_attempts: u32,
    abstention: Option<Abstention>,
    /// Set while this server waits for proof that another history remains, before it gives up its own. The end of that wait.
    withdrawn_until: Option<Mono>,
    /// Whether this server's vote counted in the election that led to the current role.
    has_counted: bool,
    /// Whether another voter has shown that the ensemble has a history, so that this server must not found a new one.
    knows_of_history: bool,
    /// The members whose latest notification came from Apache ZooKeeper.
    members_on_apache: BTreeSet<Sid>,
    /// The members whose latest notification came from ZooKeeper 3.4.
    members_on_3_4: BTreeSet<Sid>,
}

/// A server that failed to lead abstains from voting for a while. Otherwise, if it has the best history, it could win
/// every election even though no server can reach its quorum port.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Abstention {
    /// This server abstains from voting, but the time limit for that starts only when another voter's vote arrives.
    Waiting,
    /// This server abstains until this time. After that it votes again, because the others may need its vote.
    Until(Mono),
}

/// The transitions between roles.
impl ElectionMemory {
    /// Consumes the choice of a leadership transfer or a reconfiguration, if any.
    pub(crate) fn next_role(&mut self) -> NextRole {
        self.has_counted = false;
        let successor = match self.successor.take() {
            Some(Successor::Direct { leader, cause }) => {
                self.cause = cause;
                return NextRole::AfterTransfer(leader);
            }
            Some(Successor::VoteFor { to, cause }) => {
                self.cause = cause;
                Some(to)
            }
            None => None,
        };
        let Some(leader) = self.reconfig_leader.take() else {
            return NextRole::Election { successor };
        };
        self.cause = ElectionCause::Reconfig;
        NextRole::AfterReconfig(Outcome {
            vote: self.vote,
            leader,
            round: self.round,
        })
    }

    /// Starts an election in the next round.
    pub(crate) fn start_election(
        &mut self,
        entrant: Entrant,
        ensemble: &Ensemble,
        now: Mono,
        out: &mut Outputs,
    ) -> Looking {
        self.round = Round(self.round.0.max(0) + 1);
        let (lost, on_apache) = (self.lost_leader.take(), self.members_on_apache.clone());
        Looking::new(entrant, self.round, lost, on_apache, ensemble, now, out)
    }

    /// Records the round that the current election has reached.
    pub(crate) fn enter_round(&mut self, round: Round) {
        self.round = round;
    }

    /// Records that this server's vote counted in the election that has just ended.
    pub(crate) fn mark_counted(&mut self) {
        self.has_counted = true;
    }

    /// Records the result with which a role begins. That voids a reconfiguration's choice, which belongs to the old vote.
    pub(crate) fn begin_role(&mut self, outcome: Outcome) {
        assert_eq!(
            outcome.vote.leader,
            Some(outcome.leader),
            "the winning vote names another leader"
        );
        (self.vote, self.round) = (outcome.vote, outcome.round);
        (self.abstention, self.reconfig_leader) = (None, None);
    }

    /// Records that this server serves under its leader.
    pub(crate) fn begin_serving(&mut self) {
        self.failed_attempts = 0;
    }

    /// Makes the vote that this server reports to looking servers name the epoch of the established leader.
    pub(crate) fn record_epoch(&mut self, epoch: Epoch) {
        self.vote.epoch = Some(epoch);
    }

    /// Records the end of the role `state`, and the times at which its quorum connections last carried a message.
    pub(crate) fn end_role(
        &mut self,
        state: ServerState,
        has_served: bool,
        contacts: impl IntoIterator<Item = (Sid, Mono)>,
    ) {
        if self.successor.is_none() {
            self.cause = match state {
                ServerState::Leading => ElectionCause::QuorumLost,
                ServerState::Looking | ServerState::Following | ServerState::Observing => {
                    ElectionCause::LeaderLost
                }
            };
        }
        self.last_contact.extend(contacts);
        self.failed_attempts = self.failed_attempts.saturating_add(u32::from(!has_served));
    }

    /// Lets the next election end without the vote of `leader`.
    pub(crate) fn lose_leader(&mut self, leader: Sid) {
        self.lost_leader = Some(leader);
    }

    /// Records the result of a leadership transfer. The caller must end the role.
    pub(crate) fn transfer(&mut self, successor: Successor) {
        self.successor = Some(successor);
    }

    pub(crate) fn cancel_transfer(&mut self) {
        self.successor = None;
    }

    /// Records that the reconfiguration `zxid` has made `leader` the next leader. The caller must end the role.
    pub(crate) fn designate_leader(&mut self, leader: Sid, zxid: Zxid) {
        self.vote = Vote {
            leader: Some(leader),
            zxid: Some(zxid),
            epoch: None,
        };
        self.round = Round(-1);
        self.reconfig_leader = Some(leader);
    }

    /// Forgets the leader that a reconfiguration chose, because a later config names none.
    pub(crate) fn cancel_designation(&mut self) {
        self.reconfig_leader = None;
    }

    /// Withholds this server's vote in the next election, until shortly after another voter has joined that election.
    pub(crate) fn abstain(&mut self) {
        self.abstention = Some(Abstention::Waiting);
    }

    /// Starts the time limit of an abstention, now that another voter is looking.
    pub(crate) fn limit_abstention(&mut self, now: Mono) {
        if self.abstention == Some(Abstention::Waiting) {
            let ms = self.backoff_ms(ABSTENTION_MS).min(ABSTENTION_MAX_MS);
            self.abstention = Some(Abstention::Until(now.plus(ms)));
        }
    }

    pub(crate) fn end_abstention(&mut self) {
        self.abstention = None;
    }

    /// Withholds this server's vote and its lineage from the elections that start before `until`.
    pub(crate) fn withdraw_history(&mut self, until: Mono) {
        self.withdrawn_until = Some(until);
    }

    pub(crate) fn end_withdrawal(&mut self) {
        self.withdrawn_until = None;
    }

    /// Makes this observer dial the leader next time, instead of an observer master.
    pub(crate) fn bypass_masters(&mut self) {
        self.bypass_masters = true;
    }

    pub(crate) fn take_bypass_masters(&mut self) -> bool {
        std::mem::take(&mut self.bypass_masters)
    }
}

/// The transitions on other servers' notifications.
impl ElectionMemory {
    /// Records the contact with `from`, and the program that it runs. Returns true if `from` is a member that was not
    /// known to run ZooKeeper 3.4.
    pub(crate) fn record_contact(
        &mut self,
        from: Sid,
        n: &Notification,
        is_from_3_4: bool,
        ensemble: &Ensemble,
        now: Mono,
    ) -> bool {
        self.last_contact.insert(from, now);
        if n.state == ServerState::Looking && ensemble.is_voter(from) {
            self.last_looking.insert(from, now);
        }
        if n.sender.is_none() && ensemble.is_member(from) {
            self.members_on_apache.insert(from);
        } else {
            self.members_on_apache.remove(&from);
        }
        if !is_from_3_4 {
            self.members_on_3_4.remove(&from);
        }
        is_from_3_4 && ensemble.is_member(from) && self.members_on_3_4.insert(from)
    }

    /// Records whether a voter's notification shows that the ensemble has a history.
    pub(crate) fn record_history(&mut self, n: &Notification) {
        self.knows_of_history |= shows_history(n);
    }

    /// Keeps a voter's notification for the election that starts once the disk is idle.
    pub(crate) fn keep_early_vote(&mut self, from: Sid, n: &Notification) {
        self.early_votes.insert(from, n.clone());
    }

    pub(crate) fn take_early_votes(&mut self) -> BTreeMap<Sid, Notification> {
        std::mem::take(&mut self.early_votes)
    }

    /// Discards the votes that arrived during a pause, because they no longer show which voters are present.
    pub(crate) fn discard_early_votes(&mut self) {
        self.early_votes.clear();
    }
}

impl ElectionMemory {
    pub(crate) fn vote(&self) -> Vote {
        self.vote
    }

    pub(crate) fn round(&self) -> Round {
        self.round
    }

    pub(crate) fn cause(&self) -> ElectionCause {
        self.cause
    }

    pub(crate) fn has_counted(&self) -> bool {
        self.has_counted
    }

    pub(crate) fn knows_of_history(&self) -> bool {
        self.knows_of_history
    }

    pub(crate) fn is_transferring(&self) -> bool {
        self.successor.is_some()
    }

    pub(crate) fn has_designated_leader(&self) -> bool {
        self.reconfig_leader.is_some()
    }

    pub(crate) fn abstains(&self) -> bool {
        self.abstention.is_some() || self.withdrawn_until.is_some()
    }

    /// The end of the abstention, once its time limit has started.
    pub(crate) fn abstains_until(&self) -> Option<Mono> {
        match self.abstention? {
            Abstention::Waiting => None,
            Abstention::Until(at) => Some(at),
        }
    }

    pub(crate) fn withdrawn_until(&self) -> Option<Mono> {
        self.withdrawn_until
    }

    pub(crate) fn last_contacts(&self) -> &BTreeMap<Sid, Mono> {
        &self.last_contact
    }

    pub(crate) fn has_looked_since(&self, sid: Sid, at: Mono) -> bool {
        self.last_looking.get(&sid) >= Some(&at)
    }

    pub(crate) fn members_on_apache(&self) -> &BTreeSet<Sid> {
        &self.members_on_apache
    }

    pub(crate) fn members_on_3_4(&self) -> &BTreeSet<Sid> {
        &self.members_on_3_4
    }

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
            withdrawn_until: None,
            has_counted: false,
            knows_of_history: false,
            members_on_apache: BTreeSet::new(),
            members_on_3_4: BTreeSet::new(),
        }
    }
}
