//! The invariants of the LEADING role. Debug builds and the simulator check them after each input.

use std::collections::BTreeSet;

use super::link::LinkState;
use super::{Leading, Stage};
use crate::local::Local;

impl Leading {
    pub(crate) fn check_invariants(&self, local: &Local) {
        assert_eq!(
            local.serving,
            self.stage.broadcast().is_some(),
            "a leader serves exactly in the broadcast phase"
        );
        if let Some(broadcast) = self.stage.broadcast() {
            broadcast.check_invariants(local);
        } else {
            assert!(!self.is_transferring(), "a candidate transfers leadership");
            let (_, last) = self.history_at_start;
            assert_eq!(last, local.log.last(), "a candidate's history has changed");
        }
        if let Some(epoch) = self.epoch().filter(|_| !self.standalone) {
            let accepted = local.epochs.accepted();
            assert_eq!(epoch, accepted, "a leader has promised another epoch");
        }
        assert!(
            self.search.is_none() || self.transfer.is_none(),
            "a successor is sought during a transfer"
        );
        self.check_links();
    }

    fn check_links(&self) {
        let mut admitted = BTreeSet::new();
        for link in self.links.values() {
            let (sid, state) = (link.sid, link.state);
            let (fits_stage, is_admitted) = match state {
                LinkState::ExpectInfo | LinkState::AwaitListing | LinkState::AwaitOlderLink(_) => {
                    (true, false)
                }
                LinkState::AwaitEpoch => (self.epoch().is_none(), false),
                LinkState::ExpectAckEpoch => (self.epoch().is_some(), false),
                LinkState::Rejected => (self.stage.broadcast().is_some(), false),
                LinkState::AwaitEpochAcks { .. } => {
                    (matches!(self.stage, Stage::EpochAcks(_)), true)
                }
                LinkState::AwaitWitnesses { .. }
                | LinkState::AwaitLog { .. }
                | LinkState::AwaitBroadcast { .. }
                | LinkState::AwaitSnapshotSlot { .. }
                | LinkState::ExpectNewLeaderAck => (self.has_passed_discovery(), true),
                LinkState::AwaitActivation => {
                    (matches!(self.stage, Stage::Synchronization { .. }), true)
                }
                LinkState::Serving => (self.stage.broadcast().is_some(), true),
            };
            let phase = self.phase();
            assert!(
                fits_stage,
                "server {sid:?} is in {state:?} during {phase:?}"
            );
            assert!(
                !is_admitted || sid.is_some() && admitted.insert(sid),
                "server {sid:?} has two links past ACKEPOCH"
            );
        }
    }

    /// Whether a quorum has accepted this leader's epoch and history.
    pub(super) fn has_passed_discovery(&self) -> bool {
        matches!(
            self.stage,
            Stage::Synchronization { .. } | Stage::Broadcast(_)
        )
    }
}
