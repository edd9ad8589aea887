//! Read-only mode (Apache's `ReadOnlyZooKeeperServer`). A server that has been looking for a leader for a while serves
//! reads to clients that accept this mode. Its state may include transactions that were never committed. The mode ends
//! with the election.
//!
//! The server cannot know whether a quorum continues without it and has expired a session. It therefore refuses
//! sessions with ephemeral nodes, whose clients might believe that they still hold a lock. A session without ephemeral
//! nodes may reconnect and read. New sessions are local, regardless of `localSessionsEnabled`, and end with read-only
//! mode.
//!
//! Suspended connections stay suspended, except those that could use read-only mode: they are closed so that their
//! clients reconnect.

use zk_wire::SessionId;

use super::{Peer, Role};
use crate::io::{Output, Outputs};
use crate::local::Local;
use crate::status::PeerEvent;
use crate::time::{Mono, Now};

/// Minimum time in ms without a leader before read-only mode begins. If `tickTime` is longer, it applies instead.
const READ_ONLY_DELAY_MIN_MS: u64 = 2000;

impl Peer {
    /// The time at which read-only mode will begin; `None` if it is disabled, already active or not applicable.
    pub(super) fn read_only_at(&self) -> Option<Mono> {
        let Role::Looking(looking) = &self.role else {
            return None;
        };
        let cfg = &self.local.cfg;
        // A server whose history is lost or damaged must not serve reads, because its state may be one that no other
        // server ever had.
        let wanted = cfg.session_modes.read_only_mode
            && self.local.has_whole_history()
            && self.local.conflict().is_none()
            && !self.local.clients.is_read_only();
        wanted.then(|| {
            looking
                .since()
                .plus(cfg.tick_ms.max(READ_ONLY_DELAY_MIN_MS))
        })
    }

    pub(super) fn serve_read_only_if_due(&mut self, now: Now, out: &mut Outputs) {
        if self.read_only_at().is_some_and(|at| at <= now.mono) {
            let local = &mut self.local;
            local.clients.set_read_only(true);
            local.clients.close_read_only_capable(&local.db, out);
            out.push(Output::Event(PeerEvent::ReadOnly { serving: true }));
        }
    }
}

impl Local {
    /// Whether the session may read without a quorum: it has no ephemeral nodes, so no lock can depend on it.
    pub(super) fn may_read_without_quorum(&self, session: SessionId) -> bool {
        self.db.ephemerals_of(session).next().is_none()
    }

    /// Ends read-only mode, and with it all local sessions.
    pub(super) fn stop_read_only(&mut self, out: &mut Outputs) {
        if !self.clients.is_read_only() {
            return;
        }
        self.clients.set_read_only(false);
        self.clients.close_read_only_connections(out);
        self.retain_local_sessions(|_| false);
        out.push(Output::Event(PeerEvent::ReadOnly { serving: false }));
    }
}
