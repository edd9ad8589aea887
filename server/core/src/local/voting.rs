//! Collects the inputs of `election/eligibility.rs` from a server's state, and describes that state to other voters.

use std::collections::BTreeSet;

use zk_wire::Sid;
use zk_wire::election::SenderHistory;

use super::Local;
use crate::db::HistoryState;
use crate::election::Looking;
use crate::election::eligibility::{Participation, VoterState};
use crate::status::ElectionStatus;

impl Local {
    /// Whether this server has every transaction that it ever acknowledged.
    pub(crate) fn has_whole_history(&self) -> bool {
        self.integrity.history_state() == HistoryState::Whole
    }

    pub(crate) fn voter_state(&self) -> VoterState {
        let is_suspended =
            self.duplicate.stays_out() || self.is_unloaded() || !self.fence.is_open();
        let participation = match (is_suspended, self.election.abstains()) {
            (true, _) => Participation::Suspended,
            (false, true) => Participation::Abstaining,
            (false, false) => Participation::Active,
        };
        VoterState {
            sid: self.cfg.sid,
            is_voter: self.ensemble.is_voter(self.cfg.sid),
            participation,
            successor: None,
            history: self.integrity.history_state(),
            vote_after_loss: self.integrity.vote_after_loss(),
            restored: self.integrity.restored().map(|state| state.epoch),
            wants_snapshot: self.integrity.wants_snapshot(),
            last: self.log.last(),
            committed: self.custody.floor(),
            current_epoch: self.epochs.current(),
            accepted_epoch: self.epochs.accepted(),
            knows_of_history: self.election.knows_of_history(),
        }
    }

    /// Makes this server a witness for the history that it has left.
    pub(crate) fn vote_despite_loss(&mut self) {
        self.integrity.accept_loss();
        self.custody.forget_commits_after(self.log.last());
    }

    /// The description of this server's history in its election notifications.
    pub(crate) fn sender_history(&self) -> Option<SenderHistory> {
        let state = self.voter_state();
        let is_withdrawn = self.election.withdrawn_until().is_some();
        (!self.cfg.like_apache).then(|| SenderHistory {
            lineage: self.custody.lineage().filter(|_| !is_withdrawn),
            exists: state.has_history(),
            last: state.last,
            is_witness: state.is_witness(),
            is_recipient_new: false,
        })
    }

    /// Describes the election `looking` of this server.
    pub(crate) fn election_status(&self, looking: &Looking) -> ElectionStatus {
        let times = (self.started, self.awake.now());
        looking.status(&self.ensemble, self.election.last_contacts(), times)
    }

    /// The voters that were added to the members, and that no leader is known to have synchronized.
    pub(crate) fn new_voters(&self) -> BTreeSet<Sid> {
        let timeline = self.custody.timeline();
        let voters = self.ensemble.voters();
        voters.filter(|sid| timeline.is_new_voter(*sid)).collect()
    }
}
