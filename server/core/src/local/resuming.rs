//! The evidence with which suspended connections resume under the next leader.

use zk_wire::quorum::MoveId;
use zk_wire::{Epoch, SessionId};

use super::Local;
use crate::request::clients::{Released, ResumeGuarantees};
use crate::time::Mono;

/// State of the connections that continue when the next leader is established.
#[derive(Debug, Default)]
pub(crate) struct Resuming {
    /// Requests that no longer have to wait. They are handled before the present input ends.
    pub(crate) released: Vec<Released>,
    /// True if a leader was established during the present input.
    pub(crate) due: bool,
    /// The last epoch in which this server served. Invariant: when it began to, every open connection either was the
    /// latest of its session, or that epoch's leader knew a later one.
    served: Option<Epoch>,
    /// True if the leader of `served` has stopped serving, and this server has all of its moves.
    pub(crate) sealed: bool,
}

impl Local {
    /// Records a reconnect of a session, which makes its older connection here stale.
    pub(crate) fn record_move(&mut self, session: SessionId, id: MoveId) {
        self.moves.record(session, id);
        // These bugs learn of moves only while the server serves.
        let bugs = self.cfg.bugs;
        if self.serving || !(bugs.moves_guessed_from_time() || bugs.nobody_moved()) {
            self.clients.session_moved(session, id);
        }
    }

    /// Returns what is proven now that this server serves in the current epoch.
    pub(crate) fn resume_guarantees(&mut self, now: Mono) -> ResumeGuarantees {
        let (epoch, bugs) = (self.epochs.current, self.cfg.bugs);
        let sealed = std::mem::take(&mut self.resuming.sealed);
        let served = self.resuming.served.replace(epoch);
        let Some(served) = served.filter(|served| *served != epoch) else {
            // The same leader still knows the owner of each session, and may still commit the writes that it got.
            return ResumeGuarantees {
                writes_resolved: bugs.rejoining_settles_writes(),
                moves_known: true,
            };
        };
        let is_next = epoch.0 == served.0.saturating_add(1);
        let is_covered = self
            .moves
            .complete_since
            .is_some_and(|since| since <= served);
        let is_guessed = bugs.nobody_moved()
            || bugs.moves_guessed_from_time()
                && is_next
                && now <= self.last_served.plus(self.ticks(2));
        ResumeGuarantees {
            writes_resolved: true,
            moves_known: is_covered || sealed && is_next || is_guessed,
        }
    }
}
