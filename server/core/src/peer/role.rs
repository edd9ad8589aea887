//! The role of a server. It has exactly one at a time.

use crate::election::Looking;
use crate::io::LinkId;
use crate::zab::leader::Leading;
use crate::zab::learner::Learner;

#[derive(Debug)]
pub(super) enum Role {
    /// Between roles: waits until all disk operations are durable, then starts an election or joins a chosen leader.
    Draining,
    Looking(Box<Looking>),
    Leading(Box<Leading>),
    Learner(Box<Learner>),
}

impl Role {
    pub(super) fn leading(&self) -> Option<&Leading> {
        if let Self::Leading(leading) = self {
            Some(leading)
        } else {
            None
        }
    }

    /// Whether this is a learner that suspects its leader to have failed.
    pub(super) fn suspects_leader(&self) -> bool {
        matches!(self, Self::Learner(learner) if learner.suspects_leader())
    }

    /// Returns the learner role if `link` is its connection to the leader.
    pub(super) fn learner_on(&mut self, link: LinkId) -> Option<&mut Learner> {
        if let Self::Learner(learner) = self {
            Some(learner)
        } else {
            None
        }
        .filter(|learner| learner.is_link(link))
        .map(AsMut::as_mut)
    }
}
