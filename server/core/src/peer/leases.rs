//! Asks the leader to renew the session leases of this server's client connections. A lease guarantees that a session
//! does not expire before a given time (`request/clients/lease.rs`).

use super::{Peer, Role};
use crate::io::Outputs;
use crate::time::{Mono, Now};
use crate::zab::Renewer;

impl Peer {
    /// The time at which the next batch of session lease renewals is due. Without a leader, renewals wait.
    pub(super) fn renewal_deadline(&self) -> Option<Mono> {
        let local = &self.local;
        local.clients.renewal_deadline().filter(|_| local.serving)
    }

    /// Closes the connections whose sessions are about to expire without their clients' knowledge.
    pub(super) fn close_lapsed_leases(&mut self, now: Now, out: &mut Outputs) {
        let local = &mut self.local;
        if local
            .clients
            .lease_deadline()
            .is_none_or(|at| at > now.mono)
        {
            return;
        }
        // The leader rounds each expiry up to a tick, so a session may survive that much more silence.
        let leader_contact = match &self.role {
            Role::Leading(leading) => leading.quorum_contact_at(local),
            Role::Learner(learner) => learner.last_contact_at,
            Role::Draining | Role::Looking(_) => None,
        };
        local.clients.close_lapsed(
            &local.db,
            leader_contact
                .filter(|_| local.serving)
                .map(|at| at.plus(local.cfg.tick_ms)),
            out,
        );
    }

    /// Sends the next batch of session lease renewals to the leader, if it is due.
    pub(super) fn renew_leases(&mut self, now: Now, out: &mut Outputs) {
        let local = &mut self.local;
        if !local.serving {
            return;
        }
        // Under a leader without lease links, a delayed touch or reconnect can take the grace period back.
        let grace_ms = match &self.role {
            Role::Learner(learner) if learner.renewals.token.is_none() => 0,
            Role::Learner(_) | Role::Leading(_) | Role::Draining | Role::Looking(_) => {
                local.cfg.session_grace_ms()
            }
        };
        let Some(touches) =
            local
                .clients
                .begin_renewal(&local.db, grace_ms.into(), local.cfg.tick_ms)
        else {
            return;
        };
        match &mut self.role {
            Role::Leading(leading) => leading.renew(Renewer::Local, &touches, local, now, out),
            Role::Learner(learner) => learner.renew(Renewer::Local, touches, local, out),
            Role::Draining | Role::Looking(_) => unreachable!("a server serves without a leader"),
        }
    }
}
