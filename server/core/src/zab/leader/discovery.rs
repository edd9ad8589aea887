//! Discovery: FOLLOWERINFO .. ACKEPOCH; a quorum promises one epoch (`Leader.getEpochToPropose`,
//! `Leader.waitForEpochAck`).

use std::collections::BTreeSet;

use zk_wire::quorum::{LearnerInfo, Packet, SessionPacket};
use zk_wire::{Epoch, Zxid};

use super::epoch_acks::EpochAcks;
use super::late_promise::EPOCH_LEAP_MAX;
use super::link::LinkState;
use super::{Leading, RoleOver, Stage};
use crate::io::{LinkId, Output, Outputs};
use crate::local::Local;
use crate::local::disk::After;
use crate::time::Now;
use crate::zab::serve_learners::check_info;
use crate::zab::sessions::send_sessions;

impl Leading {
    /// A learner introduces itself.
    pub(super) fn learner_info(
        &mut self,
        id: LinkId,
        info: &LearnerInfo,
        observer: bool,
        local: &mut Local,
        out: &mut Outputs,
    ) -> Result<(), String> {
        check_info(info, local, out)?;
        let known = local.epochs.accepted.max(self.restored_into);
        if !is_plausible(info.accepted_epoch, known) {
            let promised = info.accepted_epoch;
            return Err(format!(
                "it claims to have accepted epoch {promised}, which is impossible"
            ));
        }
        if let Some(link) = self.links.get_mut(&id) {
            link.sid = Some(info.sid);
            link.observer = observer;
            let instance = info.instance.filter(|_| !local.cfg.like_apache);
            link.instance = instance.map(|instance| instance.id);
            link.supports_transfer = info.supports_transfer;
            link.heartbeats = info.heartbeats;
            link.state = LinkState::AwaitEpoch;
        }
        if self.park_duplicate(id, local, out) {
            return Ok(());
        }
        match self.epoch() {
            Some(epoch) => self.send_leader_info(id, epoch, out),
            None => self.promise(local, Some(info), out),
        }
        Ok(())
    }

    /// Gives up the leadership when a quorum has a newer history: the next election finds whoever has most.
    pub(super) fn check_history(&self, local: &Local) -> Result<(), RoleOver> {
        if let Stage::EpochAcks(acks) = &self.stage
            && acks.are_impossible(&local.ensemble)
        {
            return Err(RoleOver("too many voters have newer transactions".into()));
        }
        Ok(())
    }

    /// Gives up the leadership when a voter insists that it has promised a later epoch.
    pub(super) fn check_promise(
        &mut self,
        info: &LearnerInfo,
        local: &mut Local,
        now: Now,
    ) -> Result<(), RoleOver> {
        let (sid, promised) = (info.sid, info.accepted_epoch);
        let Some(epoch) = self.epoch().filter(|epoch| promised > *epoch) else {
            return Ok(());
        };
        // A server that does not name its current epoch may run on a restored backup, whose vote would win.
        let may_be_restored = info.instance.is_none()
            && promised.leaps_from(epoch)
            && !local.cfg.bugs.restored_overrides_quorum();
        let insists = local.ensemble.is_voter(sid)
            && !may_be_restored
            && is_plausible(promised, epoch)
            && self
                .late_promises
                .insists(sid, promised, now.mono, local.cfg.tick_ms);
        if !insists {
            return Ok(());
        }
        local.epochs.promised_elsewhere = local.epochs.promised_elsewhere.max(promised);
        let why = format!("voter {sid} has accepted epoch {promised}, and this is epoch {epoch}");
        Err(RoleOver(why))
    }

    /// Counts a promise, this server's own when `learner` is `None`; a quorum fixes the epoch.
    pub(super) fn promise(
        &mut self,
        local: &mut Local,
        learner: Option<&LearnerInfo>,
        out: &mut Outputs,
    ) {
        let me = self.me;
        let Stage::Discovery { epoch, promised } = &mut self.stage else {
            return;
        };
        if let Some(info) = learner
            && !super::same_epoch(local)
        {
            *epoch = (*epoch).max(Epoch(info.accepted_epoch.0.saturating_add(1)));
        }
        let sid = learner.map_or(me, |info| info.sid);
        if local.ensemble.is_voter(sid) {
            promised.insert(sid);
        }
        if !promised.contains(&me) || !local.ensemble.is_quorum(promised.iter().copied()) {
            return;
        }
        let epoch = *epoch;
        self.stage = Stage::Promising;
        local.accept_epoch(epoch, Some(After::EpochPromised(epoch)), out);
    }

    /// This server's own promise is durable: the epoch may be sent.
    pub(super) fn epoch_promised(
        &mut self,
        epoch: Epoch,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) {
        let waiting: Vec<LinkId> = self
            .links
            .iter()
            .filter(|(_, link)| link.state == LinkState::AwaitEpoch)
            .map(|(id, _)| *id)
            .collect();
        let (_, last) = self.history_at_start;
        self.stage = Stage::EpochAcks(EpochAcks::new(epoch, self.me, last));
        for id in waiting {
            self.send_leader_info(id, epoch, out);
        }
        self.check_epoch_acks(local, now, out);
    }

    pub(super) fn send_leader_info(&mut self, id: LinkId, epoch: Epoch, out: &mut Outputs) {
        if let Some(link) = self.links.get_mut(&id) {
            if link.has_extensions() && matches!(self.stage, Stage::EpochAcks(_)) {
                send_sessions(id, SessionPacket::ReportMoves, out);
            }
            link.state = LinkState::ExpectAckEpoch;
            out.push(Output::ToLink {
                link: id,
                packet: Packet::LeaderInfo(epoch),
            });
        }
    }

    /// A learner acknowledges the epoch; one with a newer history must not be led by this server.
    pub(super) fn ack_epoch(
        &mut self,
        id: LinkId,
        last_zxid: Zxid,
        current_epoch: Option<Epoch>,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), String> {
        let Some(sid) = self.links.get(&id).and_then(|link| link.sid) else {
            return Ok(());
        };
        self.supersede(id, sid, local, out);
        let Stage::EpochAcks(acks) = &mut self.stage else {
            self.start_sync(id, last_zxid, local, out);
            return Ok(());
        };
        if let Some(theirs) = current_epoch {
            let is_ahead = (theirs, last_zxid) > self.history_at_start;
            if is_ahead && !acks.ahead(sid, &local.ensemble) {
                return Err(format!(
                    "its transactions (epoch {theirs}, {last_zxid}) are newer than this server's {:?}",
                    self.history_at_start
                ));
            }
            // A restored history replaces the ensemble's only if a quorum has been restored or emptied.
            let keeps_old_history = local.restored.is_some_and(|restored| {
                last_zxid != Zxid::ZERO && last_zxid.epoch() != restored.epoch
            });
            if !is_ahead && !keeps_old_history && local.ensemble.is_voter(sid) {
                acks.in_sync(sid, last_zxid);
            }
        }
        if let Some(link) = self.links.get_mut(&id) {
            link.state = LinkState::AwaitEpochAcks { last_zxid };
        }
        self.check_epoch_acks(local, now, out);
        Ok(())
    }

    /// The members from a file have version 0. If wanted, the first leader gives them one of their own,
    /// so that they win over whatever a joiner has in its file (ZOOKEEPER-1783).
    fn first_config(&self, epoch: Epoch, local: &mut Local, out: &mut Outputs) {
        let known = local.ensemble.committed();
        let established = known.version != 0 || local.ensemble.proposed().is_some();
        if local.cfg.reconfig.first_version && !established {
            let mut first = known.clone();
            first.version = Zxid::new(epoch, 0).to_wire();
            local.see_config(first, out);
        }
    }

    /// With a quorum of acknowledgements, the epoch begins: here on disk, and for the learners by
    /// synchronization.
    fn check_epoch_acks(&mut self, local: &mut Local, now: Now, out: &mut Outputs) {
        let Stage::EpochAcks(acks) = &self.stage else {
            return;
        };
        if !acks.are_enough(&local.ensemble) {
            return;
        }
        let epoch = acks.epoch;
        self.first_config(epoch, local, out);
        self.conclude_moves(epoch, local);
        self.stage = Stage::Synchronization {
            epoch,
            acked: BTreeSet::new(),
        };
        self.stage_deadline = now.mono.plus(local.ticks(local.cfg.init_limit));
        local.begin_epoch(epoch, Some(After::EpochBegun), out);
        let waiting: Vec<(LinkId, Zxid)> = self
            .links
            .iter()
            .filter_map(|(id, link)| {
                let LinkState::AwaitEpochAcks { last_zxid } = link.state else {
                    return None;
                };
                Some((*id, last_zxid))
            })
            .collect();
        for (id, last_zxid) in waiting {
            self.start_sync(id, last_zxid, local, out);
        }
    }
}

/// Whether somebody can have promised this epoch when the present one is `known`.
pub(super) fn is_plausible(promised: Epoch, known: Epoch) -> bool {
    promised.0 <= known.0.saturating_add(EPOCH_LEAP_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_leap_is_plausible() {
        assert!(is_plausible(Epoch(5 + EPOCH_LEAP_MAX), Epoch(5)));
        assert!(!is_plausible(Epoch(6 + EPOCH_LEAP_MAX), Epoch(5)));
    }
}
