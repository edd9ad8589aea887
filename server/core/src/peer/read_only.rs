//! Read-only mode (`ReadOnlyZooKeeperServer`): a member that has looked for a leader for a while lets
//! clients that ask for it read its last state, which may end in transactions that never were. It ends with the
//! election.
//!
//! Nobody can tell here whether the others go on without this server and have ended a session meanwhile. So a
//! session with ephemeral nodes is not renewed: its client might take a lock for its own that another has by now.
//! A session without them has nothing to lose, and its client comes back with it to read. New sessions are known
//! to this server alone, whatever `localSessionsEnabled` says, and end with read-only mode.
//!
//! Connections that are held wait on, but for those of clients that are content to read and may.

use zk_wire::SessionId;

use super::{Peer, Role};
use crate::io::{Output, Outputs};
use crate::local::Local;
use crate::status::PeerEvent;
use crate::time::{Mono, Now};

/// Shortest time to look for a leader before reads are served, ms; a longer tick counts instead.
const PATIENCE_MIN_MS: u64 = 2000;

impl Peer {
    /// When read-only mode begins, if it is to.
    pub(super) fn read_only_at(&self) -> Option<Mono> {
        let Role::Looking(looking) = &self.role else {
            return None;
        };
        let cfg = &self.local.cfg;
        // What may be nobody else's state is not shown to anybody.
        let wanted = cfg.sessions.read_only_mode
            && self.local.has_vote()
            && !self.local.clients.is_read_only();
        wanted.then(|| looking.since.plus(cfg.tick_ms.max(PATIENCE_MIN_MS)))
    }

    pub(super) fn serve_read_only_if_due(&mut self, now: Now, out: &mut Outputs) {
        if self.read_only_at().is_some_and(|at| at <= now.mono) {
            let local = &mut self.local;
            local.clients.set_read_only(true);
            local.clients.close_those_content_to_read(&local.db, out);
            out.push(Output::Event(PeerEvent::ReadOnly { serving: true }));
        }
    }
}

impl Local {
    /// Whether the client of this session may read without a quorum: no lock can depend on it.
    pub(super) fn may_read_alone(&self, session: SessionId) -> bool {
        self.db.ephemerals_of(session).next().is_none()
    }

    /// Ends read-only mode, and with it the sessions that began in it.
    pub(super) fn stop_read_only(&mut self, out: &mut Outputs) {
        if !self.clients.is_read_only() {
            return;
        }
        self.clients.set_read_only(false);
        self.clients.close_visitors(out);
        self.forget_local_sessions();
        out.push(Output::Event(PeerEvent::ReadOnly { serving: false }));
    }
}
