//! Withholds a server's vote until the other voters' notifications satisfy its [`Right`].
//!
//! Apache servers count every vote, so a server that is no witness shows its vote only when all voters are present, or
//! when witnesses in every quorum know it to be a new voter. So empty servers found a new ensemble only if all voters
//! are present, and none has a history.

use std::collections::{BTreeMap, BTreeSet};

use zk_wire::election::{Notification, SenderHistory, ServerState};
use zk_wire::{Epoch, Round, Sid, Zxid};

use super::eligibility::Right;
use super::vote::Vote;
use crate::ensemble::Ensemble;

/// Whether the sender of `n`, or its candidate, has or had data.
pub(super) fn shows_history(n: &Notification) -> bool {
    let withholds_vote = n.vote.leader.is_none();
    n.vote.zxid > Some(Zxid::ZERO)
        || n.vote.epoch > Some(Epoch(0))
        || n.sender.map_or(withholds_vote, |sender| sender.exists)
}

/// Decides whether this server reveals its vote, and whether it counts as a witness.
#[derive(Debug)]
pub(super) struct Suffrage {
    right: Right,
    /// The description of this server in its notifications; `None` if it imitates Apache.
    sender: Option<SenderHistory>,
    /// The added voters that no leader has synchronized yet.
    new_voters: BTreeSet<Sid>,
    /// The voters that take part in the election.
    present: BTreeMap<Sid, Participant>,
    /// Whether a voter that is absent cannot have the only copy of a committed transaction.
    has_heard_enough: bool,
}

/// The last notification of a voter that takes part in the election.
#[derive(Debug)]
struct Participant {
    round: Round,
    /// Whether the voter is a witness, and knows this server to be a new voter.
    vouches: bool,
}

impl Suffrage {
    pub(super) fn new(
        right: Right,
        sender: Option<SenderHistory>,
        new_voters: BTreeSet<Sid>,
    ) -> Self {
        Self {
            right,
            sender,
            new_voters,
            present: BTreeMap::new(),
            has_heard_enough: false,
        }
    }

    pub(super) fn right(&self) -> Right {
        self.right
    }

    pub(super) fn is_witness(&self) -> bool {
        matches!(self.right, Right::Full | Right::Founding)
    }

    /// Describes this server's history to the server `to`.
    pub(super) fn sender(&self, to: Sid) -> Option<SenderHistory> {
        let is_witness = self.is_witness();
        self.sender.map(|sender| SenderHistory {
            is_witness: sender.is_witness || is_witness,
            is_recipient_new: self.new_voters.contains(&to),
            ..sender
        })
    }

    /// Records a notification from the voter `from`.
    pub(super) fn hear(&mut self, from: Sid, n: &Notification) {
        if self.right == Right::Founding && shows_history(n) {
            self.right = Right::Conditional { floor: Zxid::ZERO };
        }
        // A witness that abstains has yet to name its history. A server without one may be waiting for this server.
        let waits = n
            .sender
            .is_some_and(|sender| !sender.is_witness || !sender.exists);
        if n.state != ServerState::Observing && (n.vote.leader.is_some() || waits) {
            let vouches = n.sender.is_some_and(|s| s.is_witness && s.is_recipient_new);
            let round = n.round;
            self.present.insert(from, Participant { round, vouches });
        } else {
            self.present.remove(&from);
        }
    }

    /// Forgets the voters that have not reached `round`.
    pub(super) fn enter_round(&mut self, round: Round) {
        self.present.retain(|_, last| last.round >= round);
    }

    pub(super) fn count_present(&mut self, me: Sid, ensemble: &Ensemble) {
        let vouches = |sid| self.present.get(&sid).is_some_and(|voter| voter.vouches);
        self.has_heard_enough = ensemble
            .all_voters(|sid| sid == me || self.present.contains_key(&sid))
            || ensemble.overlaps_every_quorum(vouches);
    }

    /// Returns `proposal`, or a vote for nobody while this server must withhold it. Apache servers count every vote.
    pub(super) fn reveal(&self, proposal: Vote) -> Vote {
        let may_reveal = match self.right {
            Right::Full => true,
            Right::Founding => self.has_heard_enough || self.sender.is_none(),
            Right::Conditional { floor } => self.has_heard_enough && proposal.zxid >= Some(floor),
            Right::None => false,
        };
        if may_reveal { proposal } else { Vote::NOBODY }
    }
}
