//! The leader's side of the session key, of session leases (`request/clients/lease.rs`) and of the table of session moves between servers
//! (`session/moves.rs`).

use zk_wire::quorum::{MoveId, SessionPacket};
use zk_wire::{Epoch, SessionId};

use super::confirmation::ConfirmedAction;
use super::write_request::WriteRequest;
use super::{Leading, RoleOver, Stage};
use crate::io::{LinkId, Outputs};
use crate::local::Local;
use crate::request::prep::Write;
use crate::session::Owner;
use crate::time::Now;
use crate::zab::Renewer;
use crate::zab::sessions::send_sessions;

impl Leading {
    /// Proposes the session key if the ensemble is new. Does nothing after its first call in the broadcast phase.
    pub(crate) fn create_session_key(
        &mut self,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        if self.stage.broadcast().is_none() || !std::mem::take(&mut self.is_session_key_due) {
            return Ok(());
        }
        let Some(secret) = local.secret_for_new_ensemble() else {
            return Ok(());
        };
        let write = WriteRequest::internal(SessionId::NONE, Write::CreateSessionKey(secret));
        self.propose(write, local, now, out)
    }

    /// Extends the expiry of the sessions in `touches`. Once a quorum has confirmed the leadership, tells `renewer`
    /// that it may rely on the extension (a lease renewal).
    pub(crate) fn renew(
        &mut self,
        renewer: Renewer,
        touches: &[(SessionId, i32)],
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) {
        if self.is_inactive() {
            return;
        }
        let Stage::Broadcast(b) = &mut self.stage else {
            return;
        };
        let mut all_alive = true;
        for (session, for_ms) in touches {
            all_alive &= b.sessions.renew(*session, *for_ms, now.mono);
        }
        let from = match renewer {
            Renewer::Local => None,
            Renewer::Learner(link) => Some(link),
        };
        let renewal = ConfirmedAction::Renewal { renewer, all_alive };
        self.confirm(renewal, from, local, now, out);
    }

    /// Makes `owner` the owner of a session whose client has reconnected, and announces the move to the learners.
    /// Returns false if the session does not exist or is closing.
    pub(super) fn move_session(
        &mut self,
        (session, timeout_ms): (SessionId, i32),
        owner: Owner,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> bool {
        let Stage::Broadcast(b) = &mut self.stage else {
            return false;
        };
        if !b.sessions.reopen(session, timeout_ms, owner, now.mono) {
            return false;
        }
        self.move_counter += 1;
        let id = MoveId {
            epoch: b.epoch(),
            counter: self.move_counter,
        };
        local.record_move(session, id);
        for (to, link) in self.links.iter().filter(|(_, link)| link.stream_open()) {
            if link.capabilities.quorate {
                send_sessions(*to, SessionPacket::Moves(vec![(session, id)]), out);
            }
        }
        true
    }

    /// Merges one packet of the table of session reconnects that a learner sends before ACKEPOCH.
    pub(super) fn merge_moves(
        &mut self,
        id: LinkId,
        packet: SessionPacket,
        local: &mut Local,
    ) -> Result<(), String> {
        match (packet, self.links.get_mut(&id)) {
            // Ignore session moves (reconnects) that a learner reports after discovery has ended. Otherwise only the
            // leader would treat these sessions as moved, while its learners keep the sessions' old connections.
            (SessionPacket::Moves(_), _) if !matches!(self.stage, Stage::EpochAcks(_)) => {}
            (SessionPacket::Moves(moves), _) => {
                let in_tail = local.log.sessions_in_tail();
                for (session, id) in moves {
                    if local.db.session_timeout_ms(session).is_some() || in_tail.contains(&session)
                    {
                        local.record_move(session, id);
                    }
                }
            }
            (SessionPacket::MovesEnd { complete_since }, Some(link)) => {
                link.moves_since = complete_since;
            }
            (packet, _) => return Err(format!("{packet:?} instead of ACKEPOCH")),
        }
        Ok(())
    }

    /// Finishes merging the tables of session reconnects from the learners that have acknowledged `epoch`. Those
    /// learners can no longer acknowledge a reconnect from an earlier epoch.
    pub(super) fn finish_moves_merge(&self, epoch: Epoch, local: &mut Local) {
        let acked = self.links.values().filter(|link| link.has_acked_epoch());
        let reports = acked
            .map(|link| (link.sid, link.moves_since))
            .chain([(Some(self.me), local.moves.complete_since)])
            .filter_map(|(sid, since)| sid.zip(since))
            .collect();
        local.moves.finish_merge(epoch, &reports, &local.ensemble);
    }
}
