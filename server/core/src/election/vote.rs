//! Election votes and their total order.

use zk_wire::election::{Notification, ServerState, WireVote};
use zk_wire::{Epoch, Round, Sid, Zxid};

/// A vote for a candidate leader, with the last zxid and current epoch of that candidate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Vote {
    /// The candidate; `None` if the sender may not vote.
    pub(crate) leader: Option<Sid>,
    pub(crate) zxid: Option<Zxid>,
    pub(crate) epoch: Option<Epoch>,
}

impl Vote {
    /// A vote for no candidate, which loses against every real vote.
    pub(crate) const NOBODY: Self = Self {
        leader: None,
        zxid: None,
        epoch: None,
    };

    /// Whether this vote is better than `other`, comparing epoch, then zxid, then server id.
    pub(crate) fn beats(&self, other: &Self) -> bool {
        (self.epoch, self.zxid, self.leader) > (other.epoch, other.zxid, other.leader)
    }

    pub(crate) fn from_wire(vote: WireVote) -> Self {
        Self {
            leader: vote.leader,
            zxid: vote.zxid,
            epoch: vote.epoch,
        }
    }

    /// Builds the election notification that carries this vote from a server in `state`.
    pub(crate) fn to_notification(
        self,
        state: ServerState,
        round: Round,
        config: &str,
    ) -> Notification {
        let vote = WireVote {
            leader: self.leader,
            zxid: self.zxid,
            epoch: self.epoch,
        };
        Notification {
            state,
            vote,
            round,
            config: Some(config.to_owned()),
            sender: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn votes_are_ordered_by_epoch_then_zxid_then_server_id() {
        let vote = |epoch, zxid, sid| Vote {
            leader: Some(Sid(sid)),
            zxid: Some(Zxid::from_u64(zxid)),
            epoch: Some(Epoch(epoch)),
        };
        assert!(vote(2, 0, 1).beats(&vote(1, 9, 9)));
        assert!(vote(1, 5, 1).beats(&vote(1, 4, 9)));
        assert!(vote(1, 5, 2).beats(&vote(1, 5, 1)));
        assert!(!vote(1, 5, 1).beats(&vote(1, 5, 1)));
        assert!(vote(0, 0, 1).beats(&Vote::NOBODY));
    }
}
