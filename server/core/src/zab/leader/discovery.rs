//! The leader's discovery phase, from FOLLOWERINFO to ACKEPOCH, in which a quorum accepts a new epoch (Apache's
//! `Leader.getEpochToPropose` and `Leader.waitForEpochAck`).

use std::collections::BTreeSet;

use zk_wire::membership::ServerSpec;
use zk_wire::quorum::{LearnerInfo, Packet, SessionPacket};
use zk_wire::{Epoch, Sid, Zxid};

use super::epoch_acks::EpochAcks;
use super::late_promise::EPOCH_LEAP_MAX;
use super::link::LinkState;
use super::{Leading, RoleOver, Stage};
use crate::ensemble::Ensemble;
use crate::io::{LinkId, Output, Outputs};
use crate::local::Local;
use crate::local::disk::OnDurable;
use crate::time::Now;
use crate::zab::capabilities::Capabilities;
use crate::zab::serve_learners::check_info;
use crate::zab::sessions::send_sessions;

impl Leading {
    /// Handles FOLLOWERINFO or OBSERVERINFO, the first packet from a learner. An error closes the link.
    pub(super) fn learner_info(
        &mut self,
        id: LinkId,
        info: &LearnerInfo,
        observer: bool,
        local: &mut Local,
        out: &mut Outputs,
    ) -> Result<(), String> {
        check_info(info, local, out)?;
        let known = local.epochs.accepted().max(self.restored_into);
        if !is_plausible(info.accepted_epoch, known) {
            let promised = info.accepted_epoch;
            return Err(format!(
                "it claims to have accepted epoch {promised}, which is impossible"
            ));
        }
        if let Some(link) = self.links.get_mut(&id) {
            link.sid = Some(info.sid);
            link.observer = observer;
            link.capabilities = Capabilities::negotiate(info, observer, &local.cfg);
            let instance = info.instance.filter(|_| link.capabilities.quorate);
            link.instance = instance.map(|instance| instance.id);
            link.state = LinkState::AwaitEpoch;
            link.precedes_epoch = matches!(self.stage, Stage::Discovery { .. });
            if instance.is_some_and(|instance| instance.current_epoch.is_none()) {
                link.may_have_lost_data = !observer;
                self.witnesses.exclude(info.sid);
            }
            link.wants_log =
                info.wants_log && link.capabilities.quorate && !link.may_have_lost_data;
        }
        if self.park_duplicate(id, out) {
            return Ok(());
        }
        match self.epoch() {
            Some(epoch) => self.send_leader_info(id, epoch, out),
            None => self.count_for_epoch(local, Some(info), out),
        }
        Ok(())
    }

    /// Records whether the learner `sid` supports Keeper's writes, and tells the other learners if that is news. Only
    /// an admitted link counts, because a rejected process with the same server id says nothing about that server.
    fn record_keeper_support(&self, id: LinkId, sid: Sid, local: &mut Local, out: &mut Outputs) {
        let supports = self
            .links
            .get(&id)
            .is_some_and(|link| link.capabilities.keeper);
        let ensemble = &local.ensemble;
        let is_relevant =
            |sid| ensemble.is_voter(sid) || self.links.values().any(|link| link.sid == Some(sid));
        let known = [(self.me, true), (sid, supports)];
        if local.cfg.keeper.is_none() || !local.keeper_support.record(known, is_relevant) {
            return;
        }
        for (id, link) in &self.links {
            if link.capabilities.keeper && link.stream_open() {
                local.keeper_support.send(*id, out);
            }
        }
    }

    /// Steps down if so many voters have a newer history that this leader cannot reach a quorum. The next election then
    /// finds the newest history.
    pub(super) fn check_history(&self, ensemble: &Ensemble) -> Result<(), RoleOver> {
        if let Stage::EpochAcks(acks) = &self.stage
            && acks.is_quorum_impossible(ensemble)
        {
            return Err(RoleOver("too many voters have newer transactions".into()));
        }
        Ok(())
    }

    /// Steps down if a learner repeatedly reports an accepted epoch above this leader's, so that it can rejoin in a
    /// later epoch. The learner must be a voter, or a Quorate server, and of this lineage.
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
        // An Apache server (no instance id) does not report its current epoch, so a large jump in its
        // accepted epoch may mean that it runs on a restored backup. Do not step down for such a server: its vote would
        // win the next election.
        let may_be_restored = info.instance.is_none() && promised.has_recovery_gap_since(epoch);
        let lineage = info
            .instance
            .and_then(|instance| instance.lineage)
            .filter(|claim| claim.is_final);
        let insists = (local.ensemble.is_voter(sid) || info.instance.is_some())
            && !may_be_restored
            && !local.custody.is_foreign(lineage)
            && is_plausible(promised, epoch)
            && self
                .late_promises
                .record_report(sid, promised, now.mono, local.cfg.tick_ms);
        if !insists {
            return Ok(());
        }
        local.epochs.record_promise_elsewhere(promised);
        let why = format!("server {sid} has accepted epoch {promised}, and this is epoch {epoch}");
        Err(RoleOver(why))
    }

    /// Counts a learner, or this server if `learner` is `None`, towards the quorum that chooses the new epoch. With a
    /// quorum, writes that epoch to `acceptedEpoch` and sends LEADERINFO, so that all disks work in parallel.
    pub(super) fn count_for_epoch(
        &mut self,
        local: &mut Local,
        learner: Option<&LearnerInfo>,
        out: &mut Outputs,
    ) {
        let me = self.me;
        let Stage::Discovery { epoch, promised } = &mut self.stage else {
            return;
        };
        if let Some(info) = learner {
            *epoch = (*epoch).max(Epoch(info.accepted_epoch.0.saturating_add(1)));
        }
        let sid = learner.map_or(me, |info| info.sid);
        if local.ensemble.is_voter(sid) {
            promised.insert(sid);
        }
        if !promised.contains(&me) || !self.witnesses.is_conclusive(promised, &local.ensemble) {
            return;
        }
        let epoch = *epoch;

        self.timeline = self.choose_timeline(epoch, local);
        let expected = Some(self.timeline.clone());
        local.accept_epoch(epoch, expected, Some(OnDurable::EpochPromised), out);
        let waiting: Vec<LinkId> = self
            .links
            .iter()
            .filter(|(_, link)| link.state == LinkState::AwaitEpoch)
            .map(|(id, _)| *id)
            .collect();
        let (_, last) = self.history_at_start;
        self.stage = Stage::EpochAcks(EpochAcks::new(epoch, self.me, last));
        for id in waiting {
            self.send_history(id, &local.log, out);
            self.send_leader_info(id, epoch, out);
        }
    }

    /// Counts this server's own promise, now that the new epoch is durable in its `acceptedEpoch`.
    pub(super) fn epoch_promised(&mut self, local: &mut Local, now: Now, out: &mut Outputs) {
        if let Stage::EpochAcks(acks) = &mut self.stage {
            acks.is_durable = true;
        }
        self.check_epoch_acks(local, now, out);
    }

    pub(super) fn send_leader_info(&mut self, id: LinkId, epoch: Epoch, out: &mut Outputs) {
        if let Some(link) = self.links.get_mut(&id) {
            if link.capabilities.quorate && matches!(self.stage, Stage::EpochAcks(_)) {
                send_sessions(id, SessionPacket::ReportMoves, out);
            }
            link.state = LinkState::ExpectAckEpoch;
            out.push(Output::ToLink {
                link: id,
                packet: Packet::LeaderInfo(epoch),
            });
        }
    }

    /// Handles ACKEPOCH. During discovery, rejects a learner whose history is newer than the leader's, unless it is a
    /// joining member (a voter only in the proposed config). After discovery, starts synchronizing the learner.
    pub(super) fn ack_epoch(
        &mut self,
        id: LinkId,
        last_zxid: Zxid,
        current_epoch: Option<Epoch>,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), String> {
        let Some((Some(sid), link)) = self.links.get(&id).map(|link| (link.sid, link)) else {
            return Ok(());
        };
        // The promises of the others count with this one only if they were made after its loss.
        let may_count = link.precedes_epoch || !link.may_have_lost_data;
        self.supersede(id, sid, out);
        self.record_keeper_support(id, sid, local, out);
        let Stage::EpochAcks(acks) = &mut self.stage else {
            self.synchronize_or_wait(id, last_zxid, local, out);
            return Ok(());
        };
        if let Some(theirs) = current_epoch {
            // A zxid with counter 0 is no transaction: the learner has only the initial history of its current epoch.
            let end = Some(last_zxid).filter(|zxid| zxid.counter() > 0);
            let is_ahead = (theirs, end.unwrap_or_default()) > self.history_at_start;
            if is_ahead && !acks.record_newer(sid, &local.ensemble) {
                return Err(format!(
                    "its transactions (epoch {theirs}, {last_zxid}) are newer than this server's {:?}",
                    self.history_at_start
                ));
            }
            // A leader restored from a backup counts only restored or empty voters, so a backup replaces the ensemble's
            // history only if a quorum was restored or emptied.
            let keeps_old_history = local.integrity.restored().is_some_and(|restored| {
                last_zxid != Zxid::ZERO && last_zxid.epoch() != restored.epoch
            });
            if may_count && !is_ahead && !keeps_old_history && local.ensemble.is_voter(sid) {
                acks.record_in_sync(sid, last_zxid);
            }
        }
        if let Some(link) = self.links.get_mut(&id) {
            link.state = LinkState::AwaitEpochAcks { last_zxid };
        }
        self.check_epoch_acks(local, now, out);
        Ok(())
    }

    /// Gives the initial config, which has version 0, a version from `epoch` if `versions_initial_config` is set. That
    /// config then takes precedence over the config file of any joining server (ZOOKEEPER-1783). A list in which this
    /// server has a wildcard host keeps version 0, because the followers would dial that.
    fn version_initial_config(&self, epoch: Epoch, local: &mut Local, out: &mut Outputs) {
        let known = local.ensemble.committed();
        let established = known.version != 0 || local.ensemble.proposed().is_some();
        let is_dialable = !known.servers.values().any(ServerSpec::has_wildcard_host);
        if local.cfg.reconfig.versions_initial_config && !established && is_dialable {
            let mut first = known.clone();
            first.version = Zxid::new(epoch, 0).to_wire();
            local.set_proposed_config(first, out);
        }
    }

    /// Starts the synchronization phase once a quorum has sent ACKEPOCH: writes `currentEpoch` and synchronizes the
    /// waiting learners.
    fn check_epoch_acks(&mut self, local: &mut Local, now: Now, out: &mut Outputs) {
        let Stage::EpochAcks(acks) = &self.stage else {
            return;
        };
        if !acks.is_durable || !acks.has_quorum(&local.ensemble, &self.witnesses) {
            return;
        }
        let epoch = acks.epoch;
        self.version_initial_config(epoch, local, out);
        self.finish_moves_merge(epoch, local);
        self.stage = Stage::Synchronization {
            epoch,
            acked: BTreeSet::new(),
        };
        self.stage_deadline = now.mono.plus(local.ticks(local.cfg.init_limit));
        if local.voter_state().is_witness() {
            self.begin_own_epoch(local, out);
        }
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
            self.synchronize_or_wait(id, last_zxid, local, out);
        }
    }

    /// Writes this server's timeline and `currentEpoch`, unless it has done so already.
    pub(super) fn begin_own_epoch(&self, local: &mut Local, out: &mut Outputs) {
        if let Stage::Synchronization { epoch, .. } = self.stage
            && local.epochs.current() < epoch
        {
            local.continue_history(self.timeline.clone(), out);
            local.begin_epoch(epoch, Some(OnDurable::EpochBegun), out);
        }
    }

    fn synchronize_or_wait(
        &mut self,
        id: LinkId,
        last_zxid: Zxid,
        local: &mut Local,
        out: &mut Outputs,
    ) {
        match self.links.get_mut(&id).filter(|l| l.may_have_lost_data) {
            Some(link) => link.state = LinkState::AwaitWitnesses { last_zxid },
            None => self.start_sync(id, last_zxid, local, out),
        }
    }
}

/// Whether a server can plausibly have accepted the epoch `promised`, given that the latest known epoch is `known`.
pub(super) fn is_plausible(promised: Epoch, known: Epoch) -> bool {
    promised.0 <= known.0.saturating_add(EPOCH_LEAP_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn epoch_jump_is_plausible_only_up_to_the_maximum_leap() {
        assert!(is_plausible(Epoch(5 + EPOCH_LEAP_MAX), Epoch(5)));
        assert!(!is_plausible(Epoch(6 + EPOCH_LEAP_MAX), Epoch(5)));
    }
}
