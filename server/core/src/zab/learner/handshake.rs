//! The learner's discovery and synchronization phases, from connecting to UPTODATE (Apache's
//! `Learner.registerWithLeader` and `Learner.syncWithLeader`).

use zk_wire::membership::Membership;
use zk_wire::quorum::{Instance, LearnerInfo, Packet, SessionPacket};
use zk_wire::txn::Txn;
use zk_wire::{Epoch, Sid, Zxid};

use super::{IncomingHistory, Learner, Stage};
use crate::db::{Database, LogEntry, config_from_tree};
use crate::io::{Output, Outputs};
use crate::local::Local;
use crate::local::custody::Offer;
use crate::local::disk::OnDurable;
use crate::local::duplicate::DuplicateRefusal;
use crate::session::MoveTable;
use crate::status::{PeerEvent, Phase};
use crate::time::Now;
use crate::zab::leader::RoleOver;

impl Learner {
    /// Sends FOLLOWERINFO or OBSERVERINFO now that the connection to the leader is established.
    pub(crate) fn connected(&mut self, local: &Local, now: Now, out: &mut Outputs) {
        if !matches!(self.stage, Stage::Connecting) {
            return;
        }
        let instance = Instance {
            id: local.cfg.seed,
            current_epoch: local.voter_state().announced_epoch(),
            lineage: local.custody.lineage(),
        };
        let info = LearnerInfo {
            accepted_epoch: local.epochs.accepted(),
            sid: local.cfg.sid,
            config_version: local.ensemble.version(),
            supports_transfer: local.cfg.transfer,
            supports_heartbeats: local.awake.has_heartbeats(),
            supports_keeper: local.cfg.keeper.is_some(),
            wants_log: local.wants_log(),
            commits_early: self.wants_early_commits(local),
            // An observer master also forwards the writes of Apache observers, which wait for a transaction.
            accepts_no_room: !local.cfg.like_apache && !local.cfg.observer_masters,
            instance: (!local.cfg.like_apache).then_some(instance),
            waits_for_listing: !local.cfg.like_apache,
            ensemble: local.cfg.ensemble_id,
            config: Some(local.ensemble.text())
                .filter(|text| !local.cfg.like_apache && text.len() <= LearnerInfo::CONFIG_LEN_MAX)
                .map(str::to_owned),
        };
        let packet = if self.observer {
            Packet::ObserverInfo(info)
        } else {
            Packet::FollowerInfo(info)
        };
        out.push(Output::ToLink {
            link: self.link,
            packet,
        });
        self.stage = Stage::LeaderInfo;
        self.timeout_at = now.mono.plus(local.ticks(local.cfg.init_limit));
    }

    fn offer(&self, epoch: Epoch) -> Offer<'_> {
        Offer {
            leader: self.leader,
            epoch,
            history: self.leader_history.as_deref(),
        }
    }

    /// Handles the report that no config lists this server.
    fn await_listing(&mut self, local: &mut Local, out: &mut Outputs) -> Result<(), RoleOver> {
        if self.via_master {
            local.election.bypass_masters();
            return Err(RoleOver("its observer master does not list it".into()));
        }
        let line = local.ensemble.committed().servers.get(&self.leader);
        let host = line.map(|line| line.host.clone()).unwrap_or_default();
        out.push(Output::Event(PeerEvent::Unlisted { host }));
        // A server that was removed may still hold clients, which must move to a member.
        local.clients.state_replaced(out);
        self.answer_ping(Zxid::ZERO, Vec::new(), out);
        Ok(())
    }

    /// Handles LEADERINFO. Persists a new epoch in `acceptedEpoch` before replying, and ends the role if the epoch is
    /// older than the accepted one.
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "unknown and misplaced packets are alike"
    )]
    pub(super) fn leader_info(
        &mut self,
        packet: Packet,
        local: &mut Local,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        let epoch = match packet {
            Packet::LeaderInfo(epoch) => epoch,
            Packet::Sessions(packet @ SessionPacket::ReportMoves) => {
                self.session_packet(packet, local, out);
                return Ok(());
            }
            Packet::Unlisted => return self.await_listing(local, out),
            Packet::DuplicateId => {
                local.mark_duplicate(self.leader, out);
                return Err(RoleOver("another running server has its id".into()));
            }
            Packet::History(history) => {
                let (epoch, is_elected) = (history.timeline.epoch, history.is_elected);
                self.leader_history = Some(history);
                // Only the leader can start a later epoch, or reject this server's history.
                if self.via_master && epoch < local.epochs.accepted() {
                    local.election.bypass_masters();
                }
                if is_elected {
                    local.admit_lineage(self.offer(epoch), out)?;
                }
                return Ok(());
            }
            Packet::ForeignHistory
                if local.integrity.restored().is_none() && local.log.last() > Zxid::ZERO =>
            {
                return Err(local.refuse_leader(self.offer(Epoch(0)), out).into());
            }
            Packet::ForeignHistory => {
                out.push(Output::Event(PeerEvent::ForeignHistory));
                local.abandon_history(out);
                return Err(RoleOver("its data is not that of the live quorum".into()));
            }
            other => return Err(RoleOver(format!("{other:?} instead of LEADERINFO"))),
        };
        local.duplicate = DuplicateRefusal::default();
        let accepted = local.epochs.accepted();
        if epoch < accepted {
            let remedy = match local.integrity.restored() {
                Some(_) => {
                    "; if this data directory was restored by mistake, stop this server and empty it"
                }
                None => "",
            };
            return Err(RoleOver(format!(
                "the leader's epoch {epoch} is older than the accepted epoch {accepted}{remedy}"
            )));
        }
        if self
            .leader_history
            .as_ref()
            .is_none_or(|history| history.is_elected)
        {
            local.admit_leader(self.offer(epoch), None, out)?;
        } else {
            local.admit_candidate(self.offer(epoch), out)?;
        }
        if epoch == local.epochs.accepted() {
            // This epoch was already accepted. Reply without a current epoch, so that this server is not counted twice
            // for it.
            self.stage = Stage::Promising { epoch, reply: None };
            self.send_ack_epoch(local.reported_zxid(), out);
            return Ok(());
        }
        let (winner, has_counted) = (local.election.vote(), local.election.has_counted());
        let reply = local.voter_state().promised_epoch(winner, has_counted);
        self.stage = Stage::Promising { epoch, reply };
        self.last_zxid = local.reported_zxid();
        let expected = Some(local.timeline_under(self.offer(epoch)));
        local.accept_epoch(epoch, expected, Some(OnDurable::AckEpoch(self.link)), out);
        Ok(())
    }

    /// Sends ACKEPOCH now that the new epoch is durable in `acceptedEpoch`.
    pub(super) fn epoch_promised(&mut self, out: &mut Outputs) {
        self.send_ack_epoch(self.last_zxid, out);
    }

    fn send_ack_epoch(&mut self, last_zxid: Zxid, out: &mut Outputs) {
        let Stage::Promising { epoch, reply } = self.stage else {
            return;
        };
        let packet = Packet::AckEpoch {
            last_zxid,
            current_epoch: reply,
        };
        out.push(Output::ToLink {
            link: self.link,
            packet,
        });
        self.stage = Stage::FirstSync { epoch };
        Local::report_phase(self.state(), Phase::Synchronization, Some(self.leader), out);
    }

    /// Handles DIFF, TRUNC or SNAP, the first packet of synchronization. The state after SNAP arrives through `snapshot`.
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "unknown and misplaced packets are alike"
    )]
    pub(super) fn first_sync(
        &mut self,
        packet: Packet,
        local: &mut Local,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        let Stage::FirstSync { epoch } = self.stage else {
            return Ok(());
        };
        // Discard the table of session reconnects. The leader either sends its own table or does not replicate
        // reconnects at all.
        local.moves = MoveTable::default();
        match packet {
            other if local.is_unloaded() => {
                return Err(RoleOver(format!("{other:?} instead of a snapshot")));
            }
            Packet::Snap(zxid) => local.make_room_for_snapshot(self.offer(epoch), zxid, out),
            Packet::Sessions(SessionPacket::LeaseLinkOffer { token }) => {
                self.renewals.token = Some(token)
            }
            // A request for a snapshot looks like an empty history, so an empty leader answers it with DIFF.
            Packet::Diff(Zxid::ZERO) if local.integrity.wants_snapshot() => {
                let incoming = IncomingHistory {
                    snapshot: Some(Box::new(Database::new())),
                    ..IncomingHistory::default()
                };
                self.stage = Stage::Syncing { epoch, incoming };
            }
            Packet::Diff(_) => {
                local.admit_diff(self.offer(epoch), local.log.last(), out)?;
                self.stage = Stage::Syncing {
                    epoch,
                    incoming: IncomingHistory::default(),
                };
            }
            Packet::Trunc(to) => {
                local.truncate_log(self.offer(epoch), to, out)?;
                self.stage = Stage::Truncating {
                    epoch,
                    to,
                    waiting: Default::default(),
                };
            }
            other => {
                return Err(RoleOver(format!(
                    "{other:?} instead of DIFF, TRUNC or SNAP"
                )));
            }
        }
        Ok(())
    }

    /// Handles a packet during synchronization: the missing transactions, then NEWLEADER and UPTODATE.
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "unknown and misplaced packets are alike"
    )]
    pub(super) fn sync_packet(
        &mut self,
        packet: Packet,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        let Stage::Syncing { epoch, incoming } = &mut self.stage else {
            return Ok(());
        };
        match packet {
            Packet::Proposal { txn, .. } => {
                stage_proposal(incoming, decode(txn)?, local.log.last())
            }
            Packet::Inform { txn, .. } => {
                let entry = decode(txn)?;
                incoming.committed.push_back(entry.zxid());
                stage_proposal(incoming, entry, local.log.last())
            }
            Packet::Commit(zxid) => {
                incoming.committed.push_back(zxid);
                Ok(())
            }
            Packet::CommitAndActivate { zxid, leader } => {
                incoming.committed.push_back(zxid);
                incoming.next_leader = Some((leader, zxid));
                Ok(())
            }
            Packet::InformAndActivate { leader, zxid, txn } => {
                incoming.committed.push_back(zxid);
                incoming.next_leader = Some((leader, zxid));
                stage_proposal(incoming, decode(txn)?, local.log.last())
            }
            Packet::NewLeader { zxid, config } => {
                if zxid != Zxid::new(*epoch, 0) {
                    return Err(RoleOver(format!("NEWLEADER of {zxid} in epoch {epoch}")));
                }
                self.new_leader(config.as_ref(), local, now, out)
            }
            Packet::SegmentEnd(end) => self.segment_end(end, local, out),
            Packet::UpToDate => self.up_to_date(local, now, out),
            Packet::Heartbeat(beat) => {
                self.detector.record_heartbeat(beat);
                self.delay.record_heartbeat(beat.stamp, now.mono);
                Ok(())
            }
            Packet::Sessions(packet) => {
                self.session_packet(packet, local, out);
                Ok(())
            }
            Packet::KeeperSupport(servers) => {
                self.keeper_support(servers, local, out);
                Ok(())
            }
            // Ignore PING and any other packet that does not belong to synchronization.
            _ => Ok(()),
        }
    }

    /// Handles UPTODATE: starts serving clients, then processes the proposals and commits that are still buffered.
    fn up_to_date(
        &mut self,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        let Stage::Syncing { epoch, incoming } = &mut self.stage else {
            return Ok(());
        };
        if !incoming.new_leader {
            return Err(RoleOver("UPTODATE before NEWLEADER".into()));
        }
        let (epoch, mut incoming) = (*epoch, std::mem::take(incoming));
        let packet = Packet::Ack(Zxid::new(epoch, 0));
        out.push(Output::ToLink {
            link: self.link,
            packet,
        });
        self.stage = Stage::Serving;
        self.has_progress = false;
        self.send_heartbeats(local, out);
        Local::report_phase(self.state(), Phase::Broadcast, Some(self.leader), out);
        self.open_to_observers(&local.cfg, out);
        local.begin_serving(epoch, out);
        let designated = incoming.next_leader.take();
        if let Some((_, zxid)) = designated
            && let Some(config) = config_from_tree(&local.db)
            && config.version == zxid.to_wire()
        {
            complete_config(config, designated, local, now, out)?;
        }
        if let Some(config) = incoming.config.take() {
            complete_config(config, designated, local, now, out)?;
        }
        local.update_config_node(now);
        local.snapshot_if_due(out);
        local.election.record_epoch(epoch);
        while let Some(entry) = incoming.staged.pop_front() {
            self.log_proposal(entry, local, out)?;
        }
        while let Some(zxid) = incoming.committed.pop_front() {
            let leader = designated.filter(|(_, at)| *at == zxid).map(|(sid, _)| sid);
            self.commit(zxid, leader, local, now, out)?;
        }
        Ok(())
    }
}

/// Activates a config received during synchronization, unless its transaction is still uncommitted: during a
/// reconfiguration, NEWLEADER carries the proposed config. Ends the role if the new config requires that.
fn complete_config(
    config: Membership,
    next_leader: Option<(Sid, Zxid)>,
    local: &mut Local,
    now: Now,
    out: &mut Outputs,
) -> Result<(), RoleOver> {
    let is_uncommitted = Zxid::from_wire(config.version) > local.db.last_applied();
    if is_uncommitted {
        return Ok(());
    }
    let designated = next_leader.filter(|(_, zxid)| zxid.to_wire() == config.version);
    if local.activate_config(config, designated, now, out) {
        return Err(RoleOver("the members changed".into()));
    }
    Ok(())
}

/// Buffers a proposal until it can be logged. Skips a transaction that this server already has, and ends the role on a
/// gap within an epoch.
fn stage_proposal(
    incoming: &mut IncomingHistory,
    entry: LogEntry,
    last_logged: Zxid,
) -> Result<(), RoleOver> {
    let zxid = entry.zxid();
    let state = incoming
        .snapshot
        .as_ref()
        .map_or(last_logged, |db| db.last_applied());
    let last = incoming.staged.back().map_or(state, LogEntry::zxid);
    if zxid <= last {
        return Ok(());
    }
    check_follows(last, zxid)?;
    incoming.staged.push_back(entry);
    Ok(())
}

/// Checks that `zxid` directly follows `last`. Within an epoch the counter must increase by one; a later epoch may
/// start at any counter.
pub(super) fn check_follows(last: Zxid, zxid: Zxid) -> Result<(), RoleOver> {
    let follows = zxid.epoch() > last.epoch() || last.next() == Some(zxid);
    if follows {
        Ok(())
    } else {
        Err(RoleOver(format!(
            "transactions are missing: {zxid} follows {last}"
        )))
    }
}

pub(super) fn decode(raw: bytes::Bytes) -> Result<LogEntry, RoleOver> {
    let txn = Txn::decode(raw.clone())
        .map_err(|why| RoleOver(format!("cannot read a transaction from the leader: {why}")))?;
    Ok(LogEntry { txn, raw })
}
