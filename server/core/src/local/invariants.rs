//! The invariants between the owners of the replicated state. Debug builds and the simulator check them after each input.

use zk_wire::Zxid;

use super::Local;

impl Local {
    pub(crate) fn check_invariants(&self) {
        self.log.check_invariants();
        self.epochs.check_invariants();
        self.custody.check_invariants();
        self.ensemble.check_invariants();
        self.clients.check_invariants();
        assert!(self.changes.is_empty(), "changes outlive their transaction");
        let (last, floor) = (self.log.last(), self.custody.floor());
        assert!(
            !self.has_whole_history() || floor <= last,
            "a whole history ends with {last}, but {floor} is committed"
        );
        if self.serving {
            self.check_serving();
        }
    }

    fn check_serving(&self) {
        assert!(self.has_whole_history(), "an incomplete history is served");
        assert!(!self.is_unloaded, "an unloaded tree is served");
        assert!(
            self.log.tail().is_empty(),
            "the tail is not applied while clients are served"
        );
        let (applied, committed) = (self.db.last_applied(), self.custody.committed());
        assert!(
            applied <= committed || applied == Zxid::new(applied.epoch(), 0),
            "clients see {applied}, but only {committed} is committed"
        );
        if self.cfg.membership.is_some() {
            let (accepted, current) = (self.epochs.accepted(), self.epochs.current());
            assert_eq!(
                accepted, current,
                "epoch {current} is served after the promise of epoch {accepted}"
            );
        }
    }
}
