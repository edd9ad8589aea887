//! No history goes on in two ensembles: a restored ensemble gives out no zxid of the lost one, and resumes none of its
//! sessions.
//!
//! A client that has seen a higher zxid is turned away by every server. A client whose session goes on believes that it
//! holds its locks, although the lost ensemble may have given them to others after the backup.

use std::collections::BTreeSet;

use zk_wire::{Epoch, SessionId, Zxid};

use super::{CheckResult, ensure};

const NAME: &str = "restore";

/// What is left of a lost ensemble.
#[derive(Debug, Default)]
pub(crate) struct Restored {
    lost_sessions: BTreeSet<SessionId>,
    /// The highest zxid that a lost ensemble has proposed; `None` before the first restore.
    lost_highest: Option<Zxid>,
}

impl Restored {
    /// A new ensemble begins at `first`. The lost one had proposed up to `highest`, and its clients have `sessions`.
    pub(crate) fn begins(
        &mut self,
        first: Zxid,
        highest: Zxid,
        sessions: Vec<SessionId>,
    ) -> CheckResult {
        self.lost_sessions.extend(sessions);
        // Two restores of one backup write the same state, which no client sees before a leader has raised its epoch.
        let is_repeated = self.lost_highest.replace(highest).is_some();
        ensure(is_repeated || first > highest, NAME, || {
            format!("the restored ensemble begins at {first}, and the lost one gave out {highest}")
        })
    }

    /// A leader begins to serve in `epoch`.
    pub(crate) fn activates(&self, epoch: Epoch) -> CheckResult {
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

    /// A server with a quorum lets a session go on.
    pub(crate) fn resumes(&self, session: SessionId) -> CheckResult {
        ensure(!self.is_lost(session), NAME, || {
            format!("session {session} of the lost ensemble goes on in the restored one")
        })
    }
}
