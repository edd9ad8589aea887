//! Handles a leader's report that another running process has this server's id.
//!
//! No server can tell whether the other process has ended or is cut off, and two data directories that vote under one id
//! can form two quorums. So a voter with data is locked out until a person restarts it. Any other server asks again after
//! `syncLimit`. See "Copies and clones" in `docs/internals/safety.md`.

use zk_wire::Sid;

use super::Local;
use crate::io::{Output, Outputs};
use crate::status::{Blocker, PeerEvent};
use crate::time::Mono;

/// The last refusal of this server as a duplicate. It is reset when a leader admits the server.
#[derive(Debug, Default)]
pub(crate) struct DuplicateRefusal {
    leader: Option<Sid>,
    is_locked_out: bool,
    /// The end of the pause in which this server takes no role, until it has passed.
    pub(crate) retry_at: Option<Mono>,
}

impl DuplicateRefusal {
    /// Whether this server takes no role at present.
    pub(crate) fn stays_out(&self) -> bool {
        self.is_locked_out || self.retry_at.is_some()
    }

    pub(crate) fn blocker(&self) -> Option<Blocker> {
        self.leader.map(|leader| Blocker::Duplicate { leader })
    }
}

impl Local {
    /// Records that `leader` has refused this server as a duplicate. The caller must end the role.
    pub(crate) fn mark_duplicate(&mut self, leader: Sid, out: &mut Outputs) {
        let is_locked_out = self.has_whole_history() && self.ensemble.is_voter(self.cfg.sid);
        self.duplicate = DuplicateRefusal {
            leader: Some(leader),
            is_locked_out,
            retry_at: (!is_locked_out)
                .then(|| self.awake.now().plus(self.ticks(self.cfg.sync_limit))),
        };
        out.push(Output::Event(PeerEvent::DuplicateId { leader }));
    }
}
