//! The leader's synchronization phase: sends DIFF, TRUNC or SNAP, then NEWLEADER, and starts serving once a quorum has
//! acknowledged.

use bytes::Bytes;
use zk_wire::election::ServerState;
use zk_wire::quorum::{Packet, SessionPacket};
use zk_wire::{Sid, Zxid};

use super::broadcast::Broadcast;
use super::link::LinkState;
use super::{Leading, Stage};
use crate::db::LogEntry;
use crate::io::{DiskOp, LinkId, Output, Outputs};
use crate::local::Local;
use crate::local::history::SyncPlan;
use crate::status::{PeerEvent, Phase, SyncKind};
use crate::time::Now;
use crate::zab::sessions::{send_moves, send_sessions};
use crate::zab::synchronize::{self, HistorySync};

/// Activates the config that was still proposed when this leadership began: NEWLEADER carried it, and a quorum of it
/// has acknowledged. Returns true if this server cannot lead under that config, which the followers detect on their
/// own.
fn complete_config(local: &mut Local, now: Now, out: &mut Outputs) -> bool {
    let Some(next) = local.ensemble.proposed().cloned() else {
        return false;
    };
    local.activate_config(next, None, now, out)
}

impl Leading {
    /// Starts synchronizing a learner from the in-memory history. If the learner is too far behind for that, first
    /// reads the log on disk to try to avoid a snapshot.
    pub(super) fn start_sync(
        &mut self,
        id: LinkId,
        last_zxid: Zxid,
        local: &mut Local,
        out: &mut Outputs,
    ) {
        assert!(
            self.has_passed_discovery(),
            "a learner is synchronized before a quorum has accepted the epoch"
        );
        let plan = self.plan(id, last_zxid, local);
        if plan == SyncPlan::Snap && self.request_segment(id, last_zxid, local, out) {
            return;
        }
        let Some(link) = self.links.get_mut(&id) else {
            return;
        };
        link.wants_log = false;
        // Try the log on disk instead of a snapshot, except for zxid 0, which is also how a learner requests a
        // snapshot.
        if plan == SyncPlan::Snap
            && last_zxid != Zxid::ZERO
            && local.log.recent().begins_after(last_zxid)
            && !local.is_disk_stalled()
        {
            link.state = LinkState::AwaitLog { last_zxid };
            let op = DiskOp::ReadLog {
                after: last_zxid,
                // The transactions will be in memory as read, decoded, and encoded as packets.
                bytes_max: local.pressure.queue_bytes / 6,
                is_segment: false,
                link: id,
            };
            local.submit_to_disk(op, None, out);
            return;
        }
        self.send_sync(id, last_zxid, plan, &[], local, out);
    }

    /// Continues the synchronizations that wait for the broadcast phase, for a snapshot slot, or for the log on a stalled
    /// disk.
    pub(super) fn resume_syncs(&mut self, local: &mut Local, out: &mut Outputs) {
        let waiting = self.links.iter().filter_map(|(id, link)| {
            let gives_up = local.is_disk_stalled() && !link.waits_for_log(&local.ensemble);
            match (link.state, gives_up) {
                (
                    LinkState::AwaitBroadcast { last_zxid }
                    | LinkState::AwaitSnapshotSlot { last_zxid },
                    _,
                )
                | (LinkState::AwaitLog { last_zxid }, true) => Some((*id, last_zxid, link.state)),
                _ => None,
            }
        });
        for (id, last_zxid, state) in waiting.collect::<Vec<_>>() {
            if state == (LinkState::AwaitBroadcast { last_zxid }) {
                self.start_sync(id, last_zxid, local, out);
            } else {
                let plan = self.plan(id, last_zxid, local);
                self.send_sync(id, last_zxid, plan, &[], local, out);
            }
        }
    }

    /// Makes the learner wait if too many snapshots are in progress, and returns true then. A voter never waits,
    /// because the quorum may need it.
    fn await_snapshot_slot(&mut self, id: LinkId, last_zxid: Zxid, local: &Local) -> bool {
        let is_full =
            self.syncs_in_progress(SyncKind::Snap) >= local.cfg.history.concurrent_snapshots;
        let link = self
            .links
            .get_mut(&id)
            .filter(|link| is_full && !link.sid.is_some_and(|sid| local.ensemble.is_voter(sid)));
        link.map(|link| link.state = LinkState::AwaitSnapshotSlot { last_zxid })
            .is_some()
    }

    fn syncs_in_progress(&self, kind: SyncKind) -> usize {
        self.links
            .values()
            .filter(|link| link.sync == Some(kind))
            .count()
    }

    fn plan(&self, id: LinkId, last_zxid: Zxid, local: &Local) -> SyncPlan {
        if let Some(plan) = self.plan_for_offered(id, last_zxid) {
            return plan;
        }
        let can_truncate_across_epochs = self
            .links
            .get(&id)
            .is_some_and(|link| link.capabilities.transfer);
        let end = local.history_last();
        local
            .log
            .recent()
            .sync_plan(end, last_zxid, can_truncate_across_epochs)
    }

    /// Continues synchronizing a learner after the log on disk has been read. `found` holds the last zxid that both
    /// histories share and the transactions after it.
    pub(crate) fn log_read(
        &mut self,
        id: LinkId,
        found: Option<(Zxid, Vec<LogEntry>)>,
        local: &mut Local,
        out: &mut Outputs,
    ) {
        let Some(link) = self.links.get(&id) else {
            return;
        };
        let LinkState::AwaitLog { last_zxid } = link.state else {
            return;
        };
        let (common, mut from_disk) = found.unwrap_or_default();
        if link.wants_log {
            self.segment_read(id, last_zxid, (common, from_disk), local, out);
            return;
        }
        // From the log on disk, keep only the transactions that precede the in-memory history, because the end of the
        // log may be uncommitted.
        let first = local.log.recent().first();
        from_disk.retain(|entry| Some(entry.zxid()) < first);
        let last = from_disk.last().map_or(common, LogEntry::zxid);
        let whole = first.is_some_and(|first| {
            // Check for a gap between the transactions read from disk and those in memory: entries evicted from memory
            // since the read are in neither.
            // #[gamma::skip(relational.gt_to_ge, reason = "counter 1 cannot follow a zxid of the same epoch")]
            let begins = first.epoch() > last.epoch() && first.counter() == 1;
            last != Zxid::ZERO && (begins || last.next() == Some(first))
        });
        // A log file that was deleted meanwhile may have held the end of an epoch, which zxids do not reveal.
        let zxids = || {
            std::iter::once(common)
                .chain(from_disk.iter().map(LogEntry::zxid))
                .chain(first)
        };
        let mut adjacent = zxids().zip(zxids().skip(1));
        let whole = whole
            && adjacent
                .all(|(a, b)| a.epoch() == b.epoch() || self.timeline.txn_between(a, b).is_none());
        if whole && common == last_zxid {
            self.send_sync(id, last_zxid, SyncPlan::Diff, &from_disk, local, out);
        } else if whole && link.capabilities.transfer {
            let plan = SyncPlan::Trunc { keep: common };
            self.send_sync(id, last_zxid, plan, &from_disk, local, out);
        } else {
            // The log on disk cannot be used. Choose between DIFF, TRUNC and SNAP again, because the in-memory history
            // may have changed during the read.
            let plan = self.plan(id, last_zxid, local);
            self.send_sync(id, last_zxid, plan, &[], local, out);
        }
    }

    /// Queues all packets that synchronize a learner, through NEWLEADER, and starts sending it broadcast traffic. No
    /// proposal or commit can be missed in between, because inputs are handled one at a time.
    pub(super) fn send_sync(
        &mut self,
        id: LinkId,
        last_zxid: Zxid,
        plan: SyncPlan,
        from_disk: &[LogEntry],
        local: &Local,
        out: &mut Outputs,
    ) {
        let Some(epoch) = self.epoch() else { return };
        if plan == SyncPlan::Snap && self.await_snapshot_slot(id, last_zxid, local) {
            return;
        }
        let offered = self.offered_to(id);
        let synced_to = synchronize::history_end(&offered, local);
        let Some(link) = self.links.get_mut(&id) else {
            return;
        };
        link.state = LinkState::ExpectNewLeaderAck;
        if link.capabilities.quorate {
            let token = Self::lease_token(local);
            send_sessions(id, SessionPacket::LeaseLinkOffer { token }, out);
        }
        let (sid, observer, has_extensions) = (link.sid, link.observer, link.capabilities.quorate);
        let proposed = self.stage.broadcast().filter(|_| !observer);
        let through = proposed.map_or_else(|| local.history_last(), Broadcast::last);
        link.lag.sync_sent(last_zxid, through);
        link.synced_to = synced_to;
        let kind = synchronize::kind(plan);
        link.sync = Some(kind);
        self.report_syncs_in_progress(kind, out);
        let committed = HistorySync {
            link: id,
            last_zxid,
            plan,
            from_disk,
            offered: &offered,
        };
        let sync = committed.send(local, out);
        // A follower without extensions may be an older Apache, which disconnects if NEWLEADER separates a proposal from
        // its COMMIT (ZOOKEEPER-4394). A proposed config must still precede the NEWLEADER that carries it.
        let defers_proposals = !has_extensions && local.ensemble.proposed().is_none();
        if !observer && !defers_proposals {
            self.send_open_proposals(id, offered.len(), out);
        }
        if has_extensions {
            send_moves(id, &local.moves, out);
        }
        if self
            .links
            .get(&id)
            .is_some_and(|link| link.capabilities.keeper)
        {
            local.keeper_support.send(id, out);
        }
        // During broadcast, send an observer only the committed config. Followers also get a proposed one, because they
        // receive its proposal.
        let is_open = matches!(self.stage, Stage::Broadcast(_));
        let config = if observer && is_open {
            local.ensemble.text()
        } else {
            local.ensemble.last_seen_text()
        };
        let config = Some(Bytes::copy_from_slice(config.as_bytes()));
        let packet = Packet::NewLeader {
            zxid: Zxid::new(epoch, 0),
            config,
        };
        out.push(Output::ToLink { link: id, packet });
        if !observer && defers_proposals {
            self.send_open_proposals(id, offered.len(), out);
        }
        if let Some(link) = self.links.get_mut(&id) {
            link.sync_stats = Some(sync);
            // The first heartbeat arms the learner's failure detector.
            link.send_heartbeat(id, true, local, out);
        }
        if let Some(sid) = sid {
            synchronize::report(sid, sync, out);
            self.sync_pacing.begin(sid, id, local, out);
        }
    }

    /// Sends the uncommitted proposals, except for the first `skipped`.
    fn send_open_proposals(&self, id: LinkId, skipped: usize, out: &mut Outputs) {
        let broadcast = self.stage.broadcast().into_iter();
        for entry in broadcast.flat_map(Broadcast::proposals).skip(skipped) {
            let (zxid, txn) = (entry.zxid(), entry.raw.clone());
            let packet = Packet::Proposal { zxid, txn };
            out.push(Output::ToLink { link: id, packet });
        }
    }

    /// Reports the number of synchronizations of this `kind` in progress, for the metrics.
    fn report_syncs_in_progress(&self, kind: SyncKind, out: &mut Outputs) {
        let count = self.syncs_in_progress(kind) as u64;
        out.push(Output::Event(PeerEvent::SyncsInProgress { kind, count }));
    }

    /// Handles a learner's ACK of NEWLEADER, which means that the history and the new epoch are on its disk.
    pub(super) fn ack_new_leader(
        &mut self,
        id: LinkId,
        zxid: Zxid,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), String> {
        let Some(epoch) = self.epoch() else {
            return Ok(());
        };
        if zxid != Zxid::new(epoch, 0) {
            return Err(format!("ACK of {zxid} instead of NEWLEADER"));
        }
        let silent_at = now.mono.plus(local.ticks(local.cfg.sync_limit));
        let Some(link) = self.links.get_mut(&id) else {
            return Ok(());
        };
        link.timeout_at = silent_at;
        link.lag.sync_done();
        let sid = link.sid;
        if let Some(kind) = link.sync.take() {
            self.report_syncs_in_progress(kind, out);
        }
        let Some(link) = self.links.get_mut(&id) else {
            return Ok(());
        };
        if let Stage::Broadcast(b) = &mut self.stage {
            link.start_serving(local);
            if let Some(sid) = sid.filter(|_| !link.observer) {
                b.record_ack(sid, link.synced_to);
                b.has_commits_left |= link.synced_to > b.committed();
            }
            let before = sid.and_then(|sid| self.last_serving_links.insert(sid, id));
            if let Some(before) = before {
                b.sessions.reassign_link(before, id);
            }
            out.push(Output::ToLink {
                link: id,
                packet: Packet::UpToDate,
            });
            self.confirmations.probe(id, link, out);
            self.permit_shutdowns(&local.ensemble, out);
            return Ok(());
        }
        link.state = LinkState::AwaitActivation;
        // Count observers too: one that the proposed config makes a voter is part of that config's quorum.
        if let Some(sid) = sid {
            self.count_new_leader_ack(sid, local, now, out);
        }
        Ok(())
    }

    /// Ends the pacing for a learner that has answered the PING with `zxid`, which it does only after UPTODATE. A reply
    /// with zxid 0 merely reports progress.
    pub(super) fn record_catch_up(&mut self, id: LinkId, zxid: Zxid) {
        if zxid != Zxid::ZERO
            && let Some(sid) = self.links.get(&id).and_then(|link| link.sid)
        {
            self.sync_pacing.caught_up(sid, id);
        }
    }

    /// Counts an acknowledgement of NEWLEADER. Once a quorum including the leader has acknowledged, starts the
    /// broadcast phase.
    pub(super) fn count_new_leader_ack(
        &mut self,
        sid: Sid,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) {
        let me = self.me;
        let Stage::Synchronization { epoch, acked } = &mut self.stage else {
            return;
        };
        if local.ensemble.is_voter(sid) {
            acked.insert(sid);
        }
        if !acked.contains(&me) || !local.ensemble.is_quorum(acked.iter().copied()) {
            return;
        }
        let epoch = *epoch;
        local.begin_serving(epoch, out);
        // The start of the broadcast phase commits any proposed config. Buffer the outputs of activating that config,
        // so that they follow the outputs that start the phase.
        let mut of_config = Outputs::new();
        let deposed = complete_config(local, now, &mut of_config);
        local.update_config_node(now);
        local.election.record_epoch(epoch);
        let mut broadcast = Broadcast::new(local, epoch, now);
        if deposed {
            broadcast.depose(now.mono.plus(local.ticks(local.cfg.sync_limit)));
        }
        self.stage = Stage::Broadcast(Box::new(broadcast));
        self.quorum_check_at = now.mono.plus(local.cfg.tick_ms);
        let silent_at = now.mono.plus(local.ticks(local.cfg.sync_limit));
        for (id, link) in &mut self.links {
            if link.state == LinkState::AwaitActivation {
                link.start_serving(local);
                self.last_serving_links
                    .extend(link.sid.map(|sid| (sid, *id)));
                link.timeout_at = silent_at;
                out.push(Output::ToLink {
                    link: *id,
                    packet: Packet::UpToDate,
                });
            }
        }
        Local::report_phase(ServerState::Leading, Phase::Broadcast, Some(me), out);
        out.append(&mut of_config);
        local.snapshot_if_due(out);
    }
}
