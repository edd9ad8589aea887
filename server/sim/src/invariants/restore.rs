//! Restore: an ensemble restored from a backup never reuses a zxid of the lost ensemble and never resumes one of its
//! sessions.
//!
//! Every server would reject a client that has seen a higher zxid than its own. A client whose session survived would
//! believe that it still holds its locks, although the lost ensemble may have granted them to others after the backup.

use std::collections::BTreeSet;

use zk_wire::{Epoch, SessionId, Zxid};

use super::{CheckResult, ensure};

const NAME: &str = "restore";

/// The sessions and the highest zxid of the ensembles that were lost and replaced by a restore.
#[derive(Debug, Default)]
pub(crate) struct RestoreChecker {
    lost_sessions: BTreeSet<SessionId>,
    /// The highest zxid that a lost ensemble has proposed; `None` before the first restore.
    lost_highest: Option<Zxid>,
}

impl RestoreChecker {
    /// Checks that a restored ensemble's `first` zxid exceeds `highest`, the last one that the lost ensemble proposed.
    /// Records `sessions` as lost.
    pub(crate) fn on_restore(
        &mut self,
        first: Zxid,
        highest: Zxid,
        sessions: Vec<SessionId>,
    ) -> CheckResult {
        self.lost_sessions.extend(sessions);
        // Restoring the same backup twice yields the same zxids. That is harmless: clients see the state only after a
        // leader has started a higher epoch.
        let is_repeated = self.lost_highest.replace(highest).is_some();
        ensure(is_repeated || first > highest, NAME, || {
            format!("the restored ensemble begins at {first}, and the lost one gave out {highest}")
        })
    }

    /// Checks that a leader starting to serve in `epoch` can only assign zxids above those of the lost ensemble.
    pub(crate) fn on_broadcast_start(&self, epoch: Epoch) -> CheckResult {
        ensure(self.lost_highest < Some(Zxid::new(epoch, 1)), NAME, || {
            let highest = self.lost_highest.unwrap_or_default();
            format!(
                "the restored ensemble serves in epoch {epoch}, and a lost one gave out {highest}"
            )
        })
    }

    pub(crate) fn is_lost(&self, session: SessionId) -> bool {
        self.lost_sessions.contains(&session)
    }

    /// Checks that a session resumed on a read-write server does not come from the lost ensemble.
    pub(crate) fn on_session_resumed(&self, session: SessionId) -> CheckResult {
        ensure(!self.is_lost(session), NAME, || {
            format!("session {session} of the lost ensemble goes on in the restored one")
        })
    }
}
