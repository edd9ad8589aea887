//! Handles a server whose data differs from the quorum's (it is "outvoted"). Such a server neither serves clients nor
//! votes until a leader's snapshot has replaced its state.

use zk_wire::Zxid;

use super::Local;
use crate::db::HistoryState;
use crate::io::{DiskOp, Output, Outputs};
use crate::status::PeerEvent;

impl Local {
    /// Records that this server's data differs from the quorum's. The mark goes to disk before any other reaction, so
    /// that a server that crashes now does not serve the data after a restart.
    pub(crate) fn is_outvoted(&mut self, out: &mut Outputs) {
        let sid = self.cfg.sid;
        out.push(Output::Event(PeerEvent::Outvoted { sid }));
        self.worth.outvoted = true;
        self.disk(DiskOp::Distrust, None, out);
    }

    /// Requests a snapshot because the leader's history was continued without a quorum (the epoch leaped) and without
    /// this server. The two histories may diverge anywhere, and zxids do not show where. Voters are exempt: they
    /// compare their histories with the leader's before it leads.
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

    /// If this server was outvoted, marks its history as damaged and closes its clients. Call this after the role has
    /// ended.
    pub(crate) fn give_up_state(&mut self, out: &mut Outputs) {
        if !std::mem::take(&mut self.worth.outvoted) {
            return;
        }
        self.worth.history_state = HistoryState::Damaged;
        self.worth.wants_snapshot = true;
        self.restored = None;
        // Close all client connections: they may have read data that the quorum never had.
        self.clients.state_replaced(true, out);
    }
}
