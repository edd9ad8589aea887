//! The epochs that a server has promised and begun.

use zk_wire::Epoch;

/// The epochs that this server has submitted to its disk, and the floor for the next epoch that it proposes.
#[derive(Debug)]
pub(crate) struct Epochs {
    /// Invariant: it decreases only when the history is abandoned.
    accepted: Epoch,
    /// Invariant: at most `accepted`.
    current: Epoch,
    /// The highest epoch that a voter had already accepted from another leader, which made this server's attempt to
    /// lead fail. The next epoch that this server proposes must be higher, or that voter could never join.
    promised_elsewhere: Epoch,
}

impl Epochs {
    /// Starts from the epoch files, which recovery has validated.
    pub(super) fn new(accepted: Epoch, current: Epoch) -> Self {
        Self {
            accepted,
            current,
            promised_elsewhere: Epoch(0),
        }
    }

    pub(super) fn check_invariants(&self) {
        let (accepted, current) = (self.accepted, self.current);
        assert!(
            current <= accepted,
            "epoch {current} has begun, but only {accepted} is accepted"
        );
    }

    /// `acceptedEpoch`: this server follows no leader of an earlier epoch.
    pub(crate) fn accepted(&self) -> Epoch {
        self.accepted
    }

    /// `currentEpoch`: the last epoch whose initial history this server has.
    pub(crate) fn current(&self) -> Epoch {
        self.current
    }

    /// The highest epoch that this server or another voter is known to have accepted.
    pub(crate) fn highest_promised(&self) -> Epoch {
        self.accepted.max(self.promised_elsewhere)
    }

    /// Records that a voter has accepted `epoch` from another leader.
    pub(crate) fn record_promise_elsewhere(&mut self, epoch: Epoch) {
        self.promised_elsewhere = self.promised_elsewhere.max(epoch);
    }

    /// Raises `acceptedEpoch`. A learner must have rejected a leader with an earlier epoch.
    pub(super) fn accept(&mut self, epoch: Epoch) {
        let accepted = self.accepted;
        assert!(
            epoch >= accepted,
            "epoch {epoch} is accepted after {accepted}"
        );
        self.accepted = epoch;
    }

    /// Makes the accepted epoch the current one.
    pub(super) fn begin(&mut self, epoch: Epoch) {
        let accepted = self.accepted;
        assert_eq!(
            epoch, accepted,
            "epoch {epoch} begins, but {accepted} is accepted"
        );
        self.current = epoch;
    }

    /// Withdraws this server's promises, because it abandons its history.
    pub(super) fn abandon(&mut self) {
        (self.accepted, self.current) = (Epoch(0), Epoch(0));
    }
}
