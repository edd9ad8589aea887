//! Counts the votes of an election and checks whether a quorum agrees.

use std::collections::{BTreeMap, BTreeSet};

use zk_wire::election::ServerState;
use zk_wire::{Round, Sid};

use super::eligibility::{Answer, is_conclusive};
use super::vote::Vote;
use crate::ensemble::Ensemble;

/// A vote, together with the election round and the state of the server that cast it.
#[derive(Debug, Clone, Copy)]
pub(super) struct CastVote {
    pub(super) vote: Vote,
    pub(super) round: Round,
    pub(super) state: ServerState,
    /// False if the sender may have lost data.
    pub(super) is_witness: bool,
}

impl CastVote {
    /// Whether two votes agree. If either sender is looking, the whole vote and the round must be equal. Otherwise only
    /// leader and epoch are compared, because following and leading servers keep the zxid and round of the election in
    /// which each of them joined.
    fn agrees(&self, other: &Self) -> bool {
        let looking = [self.state, other.state].contains(&ServerState::Looking);
        if looking {
            self.vote == other.vote && self.round == other.round
        } else {
            self.vote.leader == other.vote.leader && self.vote.epoch == other.vote.epoch
        }
    }
}

/// The latest vote of each server.
#[derive(Debug, Default)]
pub(super) struct Tally {
    casts: BTreeMap<Sid, CastVote>,
}

impl Tally {
    pub(super) fn put(&mut self, sid: Sid, cast: CastVote) {
        self.casts.insert(sid, cast);
    }

    pub(super) fn remove(&mut self, sid: Sid) {
        self.casts.remove(&sid);
    }

    /// Whether the latest vote of `sid` agrees with `cast`.
    pub(super) fn has(&self, sid: Sid, cast: CastVote) -> bool {
        let last = self.casts.get(&sid);
        last.is_some_and(|last| last.agrees(&cast))
    }

    // #[gamma::skip(fn_value, reason = "stale votes never agree with a vote of the current round")]
    pub(super) fn clear(&mut self) {
        self.casts.clear();
    }

    fn agreeing(&self, with: CastVote) -> impl Iterator<Item = Sid> + '_ {
        self.casts
            .iter()
            .filter(move |(_, c)| c.agrees(&with))
            .map(|(sid, _)| *sid)
    }

    /// Whether every voter agrees with the vote `with`, or a quorum whose witnesses overlap every other quorum.
    pub(super) fn has_quorum(&self, ensemble: &Ensemble, with: CastVote) -> bool {
        // A server that is no witness shows its vote only if all voters are present, or if it is new.
        let answer = |sid| match self.casts.get(&sid).filter(|cast| cast.agrees(&with)) {
            Some(cast) if cast.is_witness => Answer::Witness,
            Some(_) => Answer::NewVoter,
            None => Answer::Missing,
        };
        ensemble.voters().next().is_some() && is_conclusive(ensemble, answer)
    }

    /// Whether every voter other than `except` agrees with the vote `with`.
    pub(super) fn is_unanimous(
        &self,
        ensemble: &Ensemble,
        with: CastVote,
        except: Option<Sid>,
    ) -> bool {
        let agreed: BTreeSet<Sid> = self.agreeing(with).chain(except).collect();
        ensemble.voters().all(|sid| agreed.contains(&sid))
    }

    /// Whether the latest vote of `sid` names another server that claims leadership.
    pub(super) fn follows_a_leader(&self, sid: Sid) -> bool {
        let leader = self.casts.get(&sid).and_then(|cast| cast.vote.leader);
        leader.is_some_and(|leader| leader != sid && self.claims_leadership(leader))
    }

    /// Whether the latest vote of `leader` was sent in the LEADING state.
    pub(super) fn claims_leadership(&self, leader: Sid) -> bool {
        self.casts
            .get(&leader)
            .is_some_and(|c| c.state == ServerState::Leading)
    }
}
