//! The rules of who may vote, whose vote counts, and who may lead.
//!
//! A quorum elects a complete history because it overlaps every quorum that has committed a transaction. The overlap
//! may be a single server, so each voter is a *witness* that the candidate has all that it acknowledged. A server that
//! may have lost data cannot testify to that.
//!
//! - [`Eligibility::of`] decides for one server, from its own state. `eligibility/tests.rs` has the table of cases.
//! - [`is_conclusive`] decides for a set of servers, in the election and again in the leader's discovery.
//! - [`are_witnesses_represented`] decides when a server that is no witness may begin an epoch.
//!
//! All of them are pure functions. `server/model/zab.pml` states the last two, and "Witnesses" in
//! `docs/internals/safety.md` argues for them.

use zk_wire::{Epoch, Sid, Zxid};

use super::vote::Vote;
use crate::db::{HistoryState, VoteAfterLoss};
use crate::ensemble::Ensemble;

/// The part of a server's state on which its eligibility depends.
#[derive(Debug, Clone, Copy)]
pub(crate) struct VoterState {
    pub(crate) sid: Sid,
    /// Whether the committed or the proposed config makes this server a voter.
    pub(crate) is_voter: bool,
    pub(crate) participation: Participation,
    /// The server that a leadership transfer has chosen to win this election.
    pub(crate) successor: Option<Sid>,
    pub(crate) history: HistoryState,
    /// Applies unless the history is whole.
    pub(crate) vote_after_loss: VoteAfterLoss,
    /// The epoch that a restore from backup assigned to the data, until a quorum has adopted that data.
    pub(crate) restored: Option<Epoch>,
    pub(crate) wants_snapshot: bool,
    pub(crate) last: Zxid,
    /// The last transaction that is known to be committed. A damaged history may end before it.
    pub(crate) committed: Zxid,
    pub(crate) current_epoch: Epoch,
    pub(crate) accepted_epoch: Epoch,
    /// Whether another voter has shown that the ensemble is not new, so an empty server must not bootstrap it.
    pub(crate) knows_of_history: bool,
}

/// The extent to which a server takes part in elections, apart from the state of its history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Participation {
    Active,
    /// The server has just failed to lead or refused a leader, or is about to give up its history.
    Abstaining,
    /// The server takes no role: it has been refused as a duplicate, is fenced, or has unloaded its tree.
    Suspended,
}

/// The conditions under which a server's vote counts in one election.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Right {
    /// The server is a witness.
    Full,
    /// The server is empty. It counts as a witness once it has heard every voter, and knows of no history.
    Founding,
    /// The server is no witness. It supports a candidate whose history reaches `floor`, once it has heard every voter
    /// that could have a better one.
    Conditional { floor: Zxid },
    /// The server only joins an elected leader, like an Apache server whose last zxid is -1.
    None,
}

/// The condition under which a server may lead after it wins an election. Winning is not always enough: other servers may
/// repeat a vote that it cast before its data was lost or restored from a backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Leadership {
    Any,
    /// Only if the winning vote equals this one, which describes the data that the server has now.
    WithVote(Vote),
    /// Like `WithVote`, and this server's own vote must have counted.
    WithCountedVote(Vote),
}

/// A server's part in elections.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Eligibility {
    /// The vote with which the server starts an election; `None` if it starts none.
    pub(crate) vote: Option<Vote>,
    pub(crate) right: Right,
    pub(crate) leadership: Leadership,
}

impl Eligibility {
    pub(crate) fn of(state: &VoterState) -> Self {
        let candidacy = state.candidacy();
        let (vote, right) = match (state.participation, state.successor) {
            (Participation::Suspended, _) => (None, Right::None),
            (Participation::Abstaining, _) => (Some(Vote::NOBODY), Right::None),
            (Participation::Active, Some(to)) => (Some(state.transfer_vote(to)), state.right()),
            (Participation::Active, None) => (Some(candidacy), state.right()),
        };
        let leadership = match (state.history, state.restored) {
            (HistoryState::Whole, None) => Leadership::Any,
            (HistoryState::Whole, Some(_)) => Leadership::WithVote(candidacy),
            (HistoryState::Lost | HistoryState::Damaged, _) => {
                Leadership::WithCountedVote(candidacy)
            }
        };
        Self {
            vote,
            right,
            leadership,
        }
    }

    /// Whether the server may lead, now that the vote `winner` names it. `has_counted` says whether its own vote counted.
    pub(crate) fn may_lead(&self, winner: Vote, has_counted: bool) -> bool {
        match self.leadership {
            Leadership::Any => true,
            Leadership::WithVote(own) => winner == own,
            Leadership::WithCountedVote(own) => winner == own && has_counted,
        }
    }
}

impl VoterState {
    /// Whether the history is whole, or a person or a setting has accepted its loss.
    pub(crate) fn is_witness(&self) -> bool {
        self.history == HistoryState::Whole || self.vote_after_loss == VoteAfterLoss::Always
    }

    /// Whether the server has data, or once had some.
    pub(crate) fn has_history(&self) -> bool {
        self.last > Zxid::ZERO
            || self.current_epoch > Epoch(0)
            || self.history == HistoryState::Damaged
    }

    /// The epoch by which the history is compared with others. An incomplete history may lack the beginning of
    /// `currentEpoch`, so only its last transaction counts.
    pub(crate) fn history_epoch(&self) -> Epoch {
        match self.history {
            HistoryState::Whole => self.current_epoch,
            HistoryState::Lost | HistoryState::Damaged => self.last.epoch(),
        }
    }

    fn right(&self) -> Right {
        if self.is_witness() {
            return Right::Full;
        }
        let may_found =
            !self.has_history() && !self.knows_of_history && self.accepted_epoch == Epoch(0);
        match self.vote_after_loss {
            // A server that is joining the ensemble may already be a voter in a config that it has not received yet.
            _ if !self.is_voter => Right::None,
            VoteAfterLoss::Never => Right::None,
            VoteAfterLoss::Candidate if may_found => Right::Founding,
            VoteAfterLoss::Supporter | VoteAfterLoss::Candidate | VoteAfterLoss::Always => {
                Right::Conditional {
                    floor: self.committed,
                }
            }
        }
    }

    /// The server's vote for itself, or `Vote::NOBODY` if it is no candidate.
    fn candidacy(&self) -> Vote {
        let is_candidate = self.is_witness() || self.vote_after_loss == VoteAfterLoss::Candidate;
        if !self.is_voter || !is_candidate {
            return Vote::NOBODY;
        }
        // No quorum has established the epoch that a restore assigned, so the vote must lose against any live data.
        let epoch = self.restored.map_or(self.history_epoch(), |_| Epoch(0));
        Vote {
            leader: Some(self.sid),
            zxid: Some(self.last),
            epoch: Some(epoch),
        }
    }

    /// The vote for a successor. It claims the highest zxid of the current epoch, so that the other servers adopt it.
    fn transfer_vote(&self, to: Sid) -> Vote {
        Vote {
            leader: Some(to),
            zxid: Some(Zxid::new(self.current_epoch, u32::MAX)),
            epoch: Some(self.current_epoch),
        }
    }

    /// The current epoch for FOLLOWERINFO; `None` tells the leader that the server is no witness.
    pub(crate) fn announced_epoch(&self) -> Option<Epoch> {
        match self.history {
            HistoryState::Whole => Some(self.current_epoch),
            HistoryState::Lost | HistoryState::Damaged => self.is_witness().then_some(Epoch(0)),
        }
    }

    /// The current epoch for ACKEPOCH; `None` if the leader that won with the vote `winner` must not count the server.
    /// `has_counted` says whether the server's vote counted in that election.
    pub(crate) fn promised_epoch(&self, winner: Vote, has_counted: bool) -> Option<Epoch> {
        if self.history != HistoryState::Whole {
            // The election has compared the histories. Epoch 0 adds no objection to that.
            return has_counted.then_some(Epoch(0));
        }
        // A request for a snapshot hides the last zxid from the leader, so compare it here.
        let is_not_ahead =
            (winner.epoch, winner.zxid) >= (Some(self.current_epoch), Some(self.last));
        let supports = match self.restored {
            Some(_) => may_support(self.restored, winner),
            None => !self.wants_snapshot || is_not_ahead,
        };
        supports.then_some(self.current_epoch)
    }
}

/// Whether a server may support `vote`. A server that was `restored` into some epoch has forgotten its acknowledgements,
/// so it supports only a restored candidate: one whose last zxid is in that epoch too, or that votes with epoch 0
/// although its zxid has a higher one.
pub(super) fn may_support(restored: Option<Epoch>, vote: Vote) -> bool {
    let history = vote.zxid.map(Zxid::epoch);
    restored.is_none()
        || history == restored
        || vote.epoch == Some(Epoch(0)) && history > vote.epoch
}

/// The weight of one voter's answer to a candidate.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Answer {
    Missing,
    /// The voter may have forgotten acknowledgements.
    AfterLoss,
    /// The voter was added to the members, and no leader has synchronized it yet. A failed attempt does not change that.
    NewVoter,
    Witness,
}

/// Whether the voters' answers reveal every accepted epoch and committed transaction that still exists. Either all voters
/// have answered, or a quorum of witnesses and new voters whose witnesses overlap every quorum.
///
/// A former voter does not complete a quorum. After a change of the static member list, it may have been the only server
/// that this quorum shared with one of the old list.
pub(crate) fn is_conclusive(ensemble: &Ensemble, answer: impl Fn(Sid) -> Answer) -> bool {
    ensemble.is_quorum_of(|sid| answer(sid) >= Answer::NewVoter)
        && ensemble.overlaps_every_quorum(|sid| answer(sid) == Answer::Witness)
        || ensemble.all_voters(|sid| answer(sid) != Answer::Missing)
}

/// Whether every quorum has a witness that has begun the epoch, or else all voters that have not begun it are known to
/// have lost data. Only then may such a voter begin it, because another candidate may still count its forgotten promise.
pub(crate) fn are_witnesses_represented(
    ensemble: &Ensemble,
    has_begun: impl Fn(Sid) -> bool,
    has_lost_data: impl Fn(Sid) -> bool,
) -> bool {
    ensemble.overlaps_every_quorum(|sid| has_begun(sid) && !has_lost_data(sid))
        || ensemble.all_voters(|sid| has_begun(sid) || has_lost_data(sid))
}

#[cfg(test)]
mod tests;
