//! Tracks the REVALIDATE requests that a learner sends to the leader for reconnecting sessions.
//!
//! Replies carry only the session id and arrive in request order. A client may reconnect again before the first reply
//! arrives, and the two replies may differ, so each is matched to the connection that it was requested for.

use std::collections::VecDeque;

use zk_wire::SessionId;

use crate::io::{ConnId, LinkId};
use crate::request::clients::Returning;

/// The origin of a pending REVALIDATE request.
#[derive(Debug, Clone, Copy)]
pub(super) enum Asked {
    /// A client that reconnected to this server.
    Client(Returning),
    /// An observer that forwarded the request to this observer master.
    ObserverLink(SessionId, LinkId),
}

impl Asked {
    fn session(self) -> SessionId {
        match self {
            Self::Client(who) => who.session,
            Self::ObserverLink(session, _) => session,
        }
    }
}

/// The session revalidations in flight on a learner.
#[derive(Debug, Default)]
pub(super) struct Revalidations {
    /// Requests that the leader has not answered yet, oldest first.
    open: VecDeque<Asked>,
    /// Reconnecting clients that now wait only for their sync, each with whether its session is valid.
    answered: VecDeque<(Returning, bool)>,
}

impl Revalidations {
    /// Records a REVALIDATE request that is being sent to the leader.
    pub(super) fn asked(&mut self, asked: Asked) {
        self.open.push_back(asked);
    }

    /// Records a reconnecting client whose session is local, and therefore valid without asking the leader.
    pub(super) fn is_alive(&mut self, who: Returning) {
        self.answered.push_back((who, true));
    }

    /// Matches the leader's reply to the oldest pending request for `session`, and returns that request's origin.
    pub(super) fn answered(&mut self, session: SessionId, valid: bool) -> Option<Asked> {
        let at = self.open.iter().position(|a| a.session() == session)?;
        let asked = self.open.remove(at)?;
        if let Asked::Client(who) = asked {
            self.answered.push_back((who, valid));
        }
        Some(asked)
    }

    /// Removes the client on `conn`, whose sync has completed, and returns it with whether its session is valid.
    pub(super) fn synced(&mut self, conn: ConnId) -> Option<(Returning, bool)> {
        let at = self.answered.iter().position(|(who, _)| who.conn == conn)?;
        self.answered.remove(at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_answer_is_for_the_connection_that_it_was_asked_for() {
        let session = SessionId(7);
        let client = |conn| {
            Asked::Client(Returning {
                conn: ConnId(conn),
                session,
                timeout_ms: 1000,
            })
        };
        let mut asked = Revalidations::default();
        asked.asked(client(1));
        asked.asked(Asked::ObserverLink(SessionId(8), LinkId(2)));
        asked.asked(client(2));
        assert!(asked.answered(SessionId(9), true).is_none());
        assert!(matches!(asked.answered(session, false), Some(Asked::Client(w)) if w.conn.0 == 1));
        assert!(matches!(asked.synced(ConnId(1)), Some((_, false))));
        assert!(asked.synced(ConnId(2)).is_none(), "there is no answer yet");
        assert!(matches!(asked.answered(session, true), Some(Asked::Client(w)) if w.conn.0 == 2));
        let observer = asked.answered(SessionId(8), true);
        assert!(matches!(observer, Some(Asked::ObserverLink(_, LinkId(2)))));
        assert!(
            asked
                .synced(ConnId(2))
                .is_some_and(|(w, is_alive)| is_alive && w.session == session)
        );
        assert!(asked.synced(ConnId(2)).is_none());
    }
}
