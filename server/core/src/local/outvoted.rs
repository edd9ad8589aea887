//! Handles a server whose data differs from the quorum's (it is "outvoted"). Such a server neither serves clients nor
//! votes until a leader's snapshot has replaced its state.

use zk_wire::Zxid;

use super::Local;
use crate::db::HistoryState;
use crate::io::{DiskOp, Output, Outputs};
use crate::status::PeerEvent;

impl Local {
    /// Records that this server's data differs from the quorum's. A marker is written to disk before any other
    /// reaction, so that a server that crashes now does not serve the data after a restart.
    pub(crate) fn mark_outvoted(&mut self, out: &mut Outputs) {
        let sid = self.cfg.sid;
        out.push(Output::Event(PeerEvent::Outvoted { sid }));
        self.integrity.outvoted = true;
        self.submit_to_disk(DiskOp::MarkOutvoted, None, out);
    }

    /// Requests a snapshot because the leader's epoch is far ahead of this server's, which indicates a restore or a
    /// forced recovery from quorum loss that this server missed. The two histories may diverge anywhere, and zxids do
    /// not show where. Voters are exempt: they compare their histories with the leader's before it leads.
    pub(crate) fn resync_after_epoch_leap(&mut self, out: &mut Outputs) {
        if self.reported_zxid() == Zxid::ZERO || self.ensemble.is_committed_voter(self.cfg.sid) {
            return;
        }
        let sid = self.cfg.sid;
        out.push(Output::Event(PeerEvent::Outvoted { sid }));
        self.integrity.history_state = HistoryState::Damaged;
        self.integrity.wants_snapshot = true;
        self.submit_to_disk(DiskOp::MarkOutvoted, None, out);
    }

    /// If this server's data was found to differ from the quorum's, marks its history as damaged and closes its client
    /// connections. Call this after the role has ended.
    pub(crate) fn abandon_outvoted_state(&mut self, out: &mut Outputs) {
        if !std::mem::take(&mut self.integrity.outvoted) {
            return;
        }
        self.integrity.history_state = HistoryState::Damaged;
        self.integrity.wants_snapshot = true;
        self.restored = None;
        // Close all client connections: they may have read data that the quorum never had.
        self.clients.state_replaced(out);
    }
}
