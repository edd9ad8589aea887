//! Handles a leader's report that another running process has this server's id.
//!
//! The other process acknowledges transactions that this server lacks, so a voter stops being a witness. It stays out
//! of elections for `syncLimit`, and then asks again. Once the other process is gone, it rejoins like a server with a
//! damaged disk. See "Copies and clones" in `docs/safety.md`.

use zk_wire::Sid;

use super::Local;
use crate::io::{Output, Outputs};
use crate::status::{Blocker, PeerEvent};
use crate::time::Mono;

/// The last refusal of this server as a duplicate. It is reset when a leader admits the server.
#[derive(Debug, Default)]
pub(crate) struct DuplicateRefusal {
    leader: Option<Sid>,
    /// The end of the pause in which this server takes no role, until it has passed.
    pub(crate) retry_at: Option<Mono>,
}

impl DuplicateRefusal {
    pub(crate) fn blocker(&self) -> Option<Blocker> {
        self.leader.map(|leader| Blocker::Duplicate { leader })
    }
}

impl Local {
    /// Records that `leader` has refused this server as a duplicate. The caller must end the role.
    pub(crate) fn mark_duplicate(&mut self, leader: Sid, out: &mut Outputs) {
        if self.is_witness() && self.ensemble.is_voter(self.cfg.sid) {
            self.integrity.mark_damaged();
        }
        self.duplicate = DuplicateRefusal {
            leader: Some(leader),
            retry_at: Some(self.awake.now().plus(self.ticks(self.cfg.sync_limit))),
        };
        out.push(Output::Event(PeerEvent::DuplicateId { leader }));
    }
}
