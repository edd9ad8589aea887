//! This server's data is not that of a quorum: it serves nobody and has no vote until a leader's state has
//! replaced its own.

use zk_wire::Zxid;

use super::Local;
use crate::db::HistoryState;
use crate::io::{DiskOp, Output, Outputs};
use crate::status::PeerEvent;

impl Local {
    /// A quorum has other data than this server. That is written down before anything follows from it: who is killed
    /// in between must not serve them again.
    pub(crate) fn is_outvoted(&mut self, out: &mut Outputs) {
        let sid = self.cfg.sid;
        out.push(Output::Event(PeerEvent::Outvoted { sid }));
        self.worth.outvoted = true;
        self.disk(DiskOp::Distrust, None, out);
    }

    /// The leader's history was continued without a quorum, and this server has no part in it: the two may part
    /// anywhere, and zxids do not tell where. So the leader's state replaces all that is here. (Voters have compared
    /// their histories with the leader's before it leads.)
    pub(crate) fn was_left_behind(&mut self, out: &mut Outputs) {
        if self.history_end() == Zxid::ZERO || self.ensemble.votes_now(self.cfg.sid) {
            return;
        }
        let sid = self.cfg.sid;
        out.push(Output::Event(PeerEvent::Outvoted { sid }));
        self.worth.history_state = HistoryState::Damaged;
        self.worth.wants_snapshot = true;
        self.disk(DiskOp::Distrust, None, out);
    }

    /// Gives up what is here, if it was outvoted; to be called when the role has ended.
    pub(crate) fn give_up_state(&mut self, out: &mut Outputs) {
        if !std::mem::take(&mut self.worth.outvoted) {
            return;
        }
        self.worth.history_state = HistoryState::Damaged;
        self.worth.wants_snapshot = true;
        self.restored = None;
        // What they have read may never have been.
        self.clients.state_replaced(true, out);
    }
}
