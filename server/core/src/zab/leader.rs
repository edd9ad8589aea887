//! The LEADING role: the leader's side of Zab (Apache's `Leader`).
//!
//! ```text
//! Discovery --quorum of FOLLOWERINFO--> EpochAcks --quorum of ACKEPOCH, own acceptedEpoch durable-->
//!   Synchronization --quorum of NEWLEADER acks, own currentEpoch durable--> Broadcast
//! ```
//!
//! Before broadcast, the leader steps down if a phase makes no progress. During broadcast, it steps down when it no
//! longer has a quorum of followers. It drops a follower that is silent for `syncLimit` ticks.

mod admission;
mod backlog;
mod broadcast;
mod catch_up;
mod comparison;
mod confirmation;
mod container_manager;
mod discovery;
mod early_commit;
mod epoch_acks;
mod heartbeats;
mod invariants;
mod lag;
mod late_promise;
mod lease_links;
mod link;
mod offers;
mod replaced_sessions;
mod report;
mod requests;
mod room;
mod segments;
mod sessions;
mod step_down;
mod successor;
mod sync;
mod sync_pacing;
mod timeline;
mod touch_reports;
mod transfer;
mod unlisted;
mod witnesses;
mod write_request;

use std::collections::{BTreeMap, BTreeSet};

use zk_wire::quorum::{Packet, SessionPacket};
use zk_wire::timeline::Timeline;
use zk_wire::{Epoch, SessionId, Sid, Zxid};

use crate::ensemble::Ensemble;
use crate::heartbeat::FailureDetector;
use crate::io::{LinkId, Output, Outputs};
use crate::local::Local;
use crate::local::custody::Refusal;
use crate::local::disk::OnDurable;
use crate::status::Phase;
use crate::time::{Mono, Now};
use crate::trust::PeerConnection;
use crate::zab::serve_learners::check_info;
use crate::zab::sessions::send_sessions;

use backlog::Backlog;
use broadcast::Broadcast;
use comparison::DigestComparison;
use confirmation::Confirmations;
use epoch_acks::EpochAcks;
use late_promise::LatePromises;
use lease_links::LeaseLink;
use link::{Link, LinkState};
pub(crate) use step_down::fail;
use successor::SuccessorSearch;
use sync_pacing::SyncPacing;
use touch_reports::TouchReports;
use transfer::Transfer;
use witnesses::Witnesses;

/// The time in which a quorum must connect on the first attempt, in ms.
const DISCOVERY_MS: u64 = 5_000;

/// Signals that this server must stop leading, following or observing. Holds the reason, for the log.
#[derive(Debug)]
pub(crate) struct RoleOver(pub(crate) String);

impl From<Refusal> for RoleOver {
    fn from(refusal: Refusal) -> Self {
        Self(refusal.0.to_owned())
    }
}

/// The leader's progress through the phases of Zab.
#[derive(Debug)]
enum Stage {
    /// Collecting FOLLOWERINFO from a quorum. The new epoch is raised above every epoch that a learner has accepted.
    Discovery {
        epoch: Epoch,
        promised: BTreeSet<Sid>,
    },

    /// Collecting ACKEPOCH from a quorum of voters whose history is not newer than the leader's.
    EpochAcks(EpochAcks),
    /// Collecting acknowledgements of NEWLEADER from a quorum.
    Synchronization { epoch: Epoch, acked: BTreeSet<Sid> },
    /// The leader is established: it proposes and commits transactions.
    Broadcast(Box<Broadcast>),
}

/// Returns the epoch in the committed config's version, or 0 if that epoch is implausibly high.
///
/// A config forced by an administrator has a version whose epoch is above every accepted one. The leader's new epoch
/// must be higher still, or later reconfigurations would get lower versions than the forced config.
fn epoch_of_config(local: &Local) -> Epoch {
    let epoch = Zxid::from_wire(local.ensemble.version()).epoch();
    let plausible = discovery::is_plausible(epoch, local.epochs.accepted());
    if plausible { epoch } else { Epoch::default() }
}

/// Returns the first epoch in which this server may lead with its restored backup; 0 if it was not restored.
fn epoch_after_restore(local: &Local, now: Now) -> Epoch {
    let restored = local.integrity.restored();
    restored.map_or(Epoch(0), |state| state.first_epoch(now.wall_ms))
}

impl Stage {
    fn broadcast(&self) -> Option<&Broadcast> {
        if let Self::Broadcast(b) = self {
            Some(b)
        } else {
            None
        }
    }
}

/// The state of a server in the LEADING role.
#[derive(Debug)]
pub(crate) struct Leading {
    me: Sid,
    standalone: bool,
    stage: Stage,
    /// The learner connections. Invariant: at most one link per server id is past ACKEPOCH (see `admission.rs`).
    links: BTreeMap<LinkId, Link>,
    lease_links: BTreeMap<LinkId, LeaseLink>,
    /// The most recent link on which each learner reached the broadcast phase.
    last_serving_links: BTreeMap<Sid, LinkId>,
    /// This server's current epoch and last zxid when it began to lead. Learners' histories are compared with this
    /// pair.
    history_at_start: (Epoch, Zxid),
    witnesses: Witnesses,
    /// The timeline of this leadership, from the moment at which its epoch is chosen.
    timeline: Timeline,
    /// The earliest epoch in which this server may lead with its restored backup; 0 if it was not restored.
    restored_into: Epoch,
    /// The time at which the discovery or synchronization phase fails, unless it makes progress.
    stage_deadline: Mono,
    ping_at: Mono,
    quorum_check_at: Mono,
    heartbeat_at: Mono,
    confirmations: Confirmations,
    /// The number of session reconnects in this epoch, used to generate `MoveId`s.
    move_counter: u64,
    late_promises: LatePromises,
    /// The first part of a leadership transfer, during which this server still proposes.
    search: Option<SuccessorSearch>,
    transfer: Option<Transfer>,
    backlog: Backlog,
    /// The unlisted learners that the reconfiguration at the head of the backlog waits for (`unlisted.rs`).
    invited: BTreeSet<LinkId>,
    sync_pacing: SyncPacing,
    /// Whether a leadership transfer was already attempted during the current disk stall.
    is_stepping_down: bool,
    /// The last contact with a quorum, if too few followers responded at the last heartbeat. Reconnects are refused
    /// then, so no session expires.
    lacks_quorum_since: Option<Mono>,
    /// The time since which a quorum of followers has been ahead of this server's disk.
    outpaced_since: Option<Mono>,
    /// The time of the last message from each learner whose link has closed.
    disconnected: BTreeMap<Sid, Mono>,
    touch_reports: TouchReports,
    comparison: Option<DigestComparison>,
    /// Whether a digest comparison waits until no follower can be ahead of this server.
    is_comparison_due: bool,
    /// Whether this leader has yet to check if the ensemble is new, and needs a session key.
    is_session_key_due: bool,
}

impl Leading {
    /// Starts the discovery phase as the prospective leader. A quorum must connect within `timeout_ms`.
    pub(crate) fn new(local: &mut Local, timeout_ms: u64, now: Now, out: &mut Outputs) -> Self {
        out.push(Output::QuorumPort { open: true });
        let mut leading = Self::with_stage(local, now, Self::first_stage(local, now));
        let timeout_ms = timeout_ms.min(local.election.backoff_ms(DISCOVERY_MS));
        leading.stage_deadline = now.mono.plus(timeout_ms);
        leading.count_for_epoch(local, None, out);
        leading
    }

    fn first_stage(local: &Local, now: Now) -> Stage {
        let promised = local
            .epochs
            .highest_promised()
            .max(local.log.last().epoch())
            .max(epoch_of_config(local));
        Stage::Discovery {
            epoch: Epoch(promised.0.saturating_add(1)).max(epoch_after_restore(local, now)),
            promised: BTreeSet::new(),
        }
    }

    fn with_stage(local: &Local, now: Now, stage: Stage) -> Self {
        Self {
            me: local.cfg.sid,
            standalone: false,
            stage,
            links: BTreeMap::new(),
            lease_links: BTreeMap::new(),
            last_serving_links: BTreeMap::new(),
            history_at_start: (local.voter_state().history_epoch(), local.log.last()),
            witnesses: Witnesses::new(local),
            timeline: Timeline::default(),
            restored_into: epoch_after_restore(local, now),
            stage_deadline: now.mono.plus(local.ticks(local.cfg.init_limit)),
            ping_at: now.mono,
            quorum_check_at: now.mono,
            heartbeat_at: now.mono,
            confirmations: Confirmations::default(),
            move_counter: 0,
            late_promises: LatePromises::default(),
            search: None,
            transfer: None,
            backlog: Backlog::default(),
            invited: BTreeSet::new(),
            sync_pacing: SyncPacing::default(),
            is_stepping_down: false,
            lacks_quorum_since: None,
            outpaced_since: None,
            disconnected: BTreeMap::new(),
            touch_reports: TouchReports::default(),
            comparison: None,
            is_comparison_due: false,
            is_session_key_due: true,
        }
    }

    /// Creates the leader role of a standalone server, which starts directly in the broadcast phase.
    pub(crate) fn standalone(local: &mut Local, now: Now, out: &mut Outputs) -> Self {
        let mut epoch = local.log.last().epoch();
        if local.integrity.restored().is_some() {
            epoch = epoch_after_restore(local, now).max(local.epochs.accepted());
        }
        local.continue_history(local.next_timeline(epoch, None, true), out);
        local.custody.commit_history(local.log.last());
        if local.integrity.restored().is_some() {
            local.accept_epoch(epoch, None, None, out);
            local.begin_epoch(epoch, None, out);
            local.db.begin_epoch(Zxid::new(epoch, 0));
        }
        let broadcast = Broadcast::new(local, epoch, now);
        local.serving = true;
        local.snapshot_if_due(out);
        let stage = Stage::Broadcast(Box::new(broadcast));
        Self {
            standalone: true,
            ..Self::with_stage(local, now, stage)
        }
    }

    pub(crate) fn phase(&self) -> Phase {
        match &self.stage {
            Stage::Discovery { .. } | Stage::EpochAcks(_) => Phase::Discovery,
            Stage::Synchronization { .. } => Phase::Synchronization,
            Stage::Broadcast(_) => Phase::Broadcast,
        }
    }

    /// Returns the sessions grouped by expiry time, earliest first; `None` before the broadcast phase.
    pub(crate) fn session_deadlines(&self) -> Option<Vec<(Mono, Vec<SessionId>)>> {
        if let Stage::Broadcast(b) = &self.stage {
            Some(b.session_deadlines())
        } else {
            None
        }
    }

    /// Returns the epoch of this leadership, once it is chosen.
    fn epoch(&self) -> Option<Epoch> {
        match &self.stage {
            Stage::Discovery { .. } => None,
            Stage::EpochAcks(acks) => Some(acks.epoch),
            Stage::Synchronization { epoch, .. } => Some(*epoch),
            Stage::Broadcast(b) => Some(b.epoch()),
        }
    }

    /// Whether commits or queued requests are waiting because the core reached its limit on the work per input event.
    pub(crate) fn has_work(&self, local: &Local) -> bool {
        self.stage.broadcast().is_some_and(|b| b.has_commits_left) || self.can_drain_backlog(local)
    }

    pub(crate) fn deadline(&self, local: &Local) -> Option<Mono> {
        let at = match self.stage.broadcast() {
            Some(b) => b.deadline(),
            None => self.stage_deadline,
        };
        let at = self.expiry_deadline(&local.awake).map_or(at, |e| at.min(e));
        let at = self.transfer.as_ref().map_or(at, |h| at.min(h.deadline()));
        let at = self.search.as_ref().map_or(at, |s| at.min(s.deadline()));
        let paused_until = self.paused_until(local);
        let at = paused_until.map_or(at, |until| at.min(until));
        Some(if self.standalone {
            at
        } else {
            at.min(self.ping_at).min(self.heartbeat_at)
        })
    }

    /// Registers a new learner connection.
    pub(crate) fn connected(
        &mut self,
        id: LinkId,
        connection: PeerConnection,
        local: &Local,
        now: Now,
    ) {
        // The initial timeout is generous, because the handshake and synchronization together may take `initLimit`
        // ticks.
        let silent_at = now
            .mono
            .plus(local.ticks(local.cfg.init_limit + local.cfg.sync_limit));
        let pulse = FailureDetector::new(&local.awake);
        self.links
            .insert(id, Link::new(connection, silent_at, pulse, now.mono));
    }

    /// Handles the end of a learner's connection. A leader deposed by a reconfiguration ends its role here, once too
    /// few followers remain.
    pub(crate) fn closed(
        &mut self,
        id: LinkId,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        self.lease_links.remove(&id);
        if let Some(link) = self.links.remove(&id) {
            self.disconnected.extend(link.last_contact());
            self.touch_reports.remove(id);
            self.sync_pacing.release(id);
        }
        self.unpark(id, out);
        let deposed = self.stage.broadcast().and_then(Broadcast::deposed_until);
        if deposed.is_some() {
            self.check_quorum(local, out)?;
        }
        self.check_transfer(local, now, out)
    }

    fn drop_link(&mut self, id: LinkId, why: String, out: &mut Outputs) {
        if let Some(link) = self.links.remove(&id) {
            self.disconnected.extend(link.last_contact());
            self.sync_pacing.release(id);
            out.push(Output::CloseLink {
                link: id,
                reason: why,
            });
            self.unpark(id, out);
        }
    }

    /// Handles a packet from a learner. A packet that is invalid in the link's state closes only that link.
    pub(crate) fn packet(
        &mut self,
        id: LinkId,
        packet: Packet,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        self.record_activity(id, local, now);
        self.dispatch_packet(id, packet, local, now, out)
    }

    fn dispatch_packet(
        &mut self,
        id: LinkId,
        packet: Packet,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        let Some(link) = self.links.get(&id) else {
            self.lease_link_packet(id, &packet, local, now, out);
            return Ok(());
        };
        let (state, reports_progress) = (link.state, link.capabilities.quorate);
        let synced_to = link.synced_to;
        if let (LinkState::ExpectInfo, Packet::FollowerInfo(info) | Packet::ObserverInfo(info)) =
            (state, &packet)
        {
            let is_observer = matches!(packet, Packet::ObserverInfo(_));
            if !self.admit_learner(id, (info, is_observer), local, out) {
                return self.admit_non_witnesses(local, now, out);
            }
            self.record_timeline(id, info, local, out);
        }
        let outcome = match (state, packet) {
            (LinkState::ExpectInfo, Packet::FollowerInfo(info) | Packet::ObserverInfo(info))
                if self.is_from_later_epoch(&info) =>
            {
                check_info(&info, local, out)
                    .and_then(|()| self.reject_foreign(id, local, now, out))
            }
            (LinkState::ExpectInfo, Packet::FollowerInfo(info)) => {
                self.check_promise(&info, local, now)?;
                self.learner_info(id, &info, false, local, out)
            }
            (LinkState::ExpectInfo, Packet::ObserverInfo(info)) => {
                self.check_promise(&info, local, now)?;
                self.learner_info(id, &info, true, local, out)
            }
            (
                LinkState::ExpectAckEpoch,
                Packet::AckEpoch {
                    last_zxid,
                    current_epoch,
                },
            ) => self.ack_epoch(id, last_zxid, current_epoch, local, now, out),
            (LinkState::ExpectAckEpoch, Packet::Sessions(packet)) => {
                self.merge_moves(id, packet, local)
            }
            // An older Apache follower's ACKs of DIFF transactions can overtake its ACK of NEWLEADER (ZOOKEEPER-4685).
            (LinkState::ExpectNewLeaderAck | LinkState::AwaitActivation, Packet::Ack(zxid))
                if zxid.counter() != 0 && zxid <= synced_to =>
            {
                Ok(())
            }
            (LinkState::ExpectNewLeaderAck, Packet::Ack(zxid)) => self
                .ack_new_leader(id, zxid, local, now, out)
                .map(|()| self.update_timeline(local, out)),
            (LinkState::ExpectInfo, Packet::Sessions(packet)) => {
                self.attach_lease_link(id, &packet, local)
            }
            // A report of progress, which has restarted the link's timeout.
            (
                LinkState::ExpectNewLeaderAck | LinkState::AwaitActivation,
                Packet::PingReply { .. },
            ) if reports_progress => Ok(()),
            // The reply to `Packet::Unlisted`. The learner may have been listed meanwhile.
            (_, Packet::PingReply { .. }) if state.precedes_ack_epoch() => Ok(()),
            (LinkState::Serving, packet) => return self.serve_packet(id, packet, local, now, out),
            (state, packet) => Err(format!("{packet:?} while {state:?}")),
        };
        if let Err(why) = outcome {
            self.drop_link(id, why, out);
        }
        self.admit_non_witnesses(local, now, out)?;
        self.check_history(&local.ensemble)
    }

    /// Runs the action `after`, whose disk write has become durable.
    pub(crate) fn durable(
        &mut self,
        after: OnDurable,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        match after {
            OnDurable::EpochPromised => {
                self.epoch_promised(local, now, out);
                self.admit_non_witnesses(local, now, out)
            }
            OnDurable::EpochBegun => {
                self.count_new_leader_ack(self.me, local, now, out);
                self.update_timeline(local, out);
                self.admit_non_witnesses(local, now, out)
            }
            OnDurable::SelfAck(zxid) => {
                self.acked(self.me, zxid, local, now, out)?;
                self.offer_early_commit(zxid, local, out);
                Ok(())
            }
            OnDurable::Ack(..) | OnDurable::AckEpoch(_) => Ok(()),
        }
    }

    /// Runs the leader's due timers (phase timeout, session expiry, heartbeats, pings, quorum check) and its deferred
    /// work.
    pub(crate) fn tick(
        &mut self,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        if let Stage::Broadcast(b) = &self.stage {
            if b.deposed_until().is_some_and(|until| until <= now.mono) {
                return Err(RoleOver(
                    "a reconfiguration made another server the leader".into(),
                ));
            }
            if b.has_commits_left {
                self.commit_acked(local, now, out)?;
            }
            if local.integrity.take_unreported_mismatch() {
                self.start_comparison(local, now, out);
            }
            self.check_comparison_timeout(now, out);
            self.continue_search(local, now, out)?;
            self.check_transfer(local, now, out)?;
            self.drain_backlog(local, now, out)?;
            if self.heartbeat_at <= now.mono {
                self.expire_replaced(local, now);
            }
            self.expire_sessions(local, now, out)?;
            self.cleanup(local, now, out)?;
        } else if self.stage_deadline <= now.mono {
            self.check_progress(local, now, out)?;
        }
        if !self.standalone && self.heartbeat_at <= now.mono {
            self.send_heartbeats(local, out)?;
            self.check_disk(local, now, out)?;
            self.resume_syncs(local, out);
        }
        if !self.standalone && self.ping_at <= now.mono {
            self.ping_at = now.mono.plus((local.cfg.tick_ms / 2).max(1));
            self.review_learners(local, now, out)?;
            self.ping_links(local, now, out);
            self.ping_lease_links(local, out);
            if self.quorum_check_at <= now.mono {
                self.quorum_check_at = now.mono.plus(local.cfg.tick_ms);
                self.check_quorum(local, out)?;
            }
        }
        Ok(())
    }

    fn ping_links(&mut self, local: &Local, now: Now, out: &mut Outputs) {
        let sent = self.stage.broadcast().map(|b| (b.last(), b.committed()));
        let lag_ms = local.ticks(local.cfg.sync_limit);
        let zxid = local.log.last().max(local.db.last_applied());
        let judges = local.awake.may_time_out();
        let mut dead = Vec::new();
        for (id, link) in &mut self.links {
            let lagging = link
                .oldest_unacked
                .is_some_and(|(_, at)| at.plus(lag_ms) <= now.mono);
            if judges && link.timeout_at <= now.mono {
                dead.push((*id, "it was silent for too long".to_owned()));
            } else if judges && lagging {
                dead.push((
                    *id,
                    "it did not acknowledge a proposal within syncLimit".to_owned(),
                ));
            } else if link.stream_open() {
                let packet = Packet::Ping { zxid };
                out.push(Output::ToLink { link: *id, packet });
                // Learners do not answer a PING before UPTODATE, so use the PING to measure lag only on links past that
                // point.
                if let (LinkState::Serving, Some((last, committed))) = (link.state, sent) {
                    let behind = if link.observer { committed } else { last };
                    link.lag.pinged(zxid, behind, now.mono);
                    if !link.capabilities.quorate {
                        self.touch_reports.record_ping(*id, local, now.mono);
                    }
                }
            }
        }
        for (id, why) in dead {
            self.drop_link(id, why, out);
        }
    }

    /// Returns the time of the last message from each learner, including disconnected ones.
    pub(crate) fn last_contacts(&self) -> impl Iterator<Item = (Sid, Mono)> {
        let gone = self.disconnected.iter().map(|(sid, at)| (*sid, *at));
        gone.chain(self.links.values().filter_map(Link::last_contact))
    }

    /// Returns the ids of this server and of the followers that have completed synchronization and still respond.
    fn synced(&self) -> impl Iterator<Item = Sid> {
        self.followers(Link::is_responsive).chain([self.me])
    }

    /// Returns the ids of the followers whose links satisfy `counts`.
    fn followers(&self, counts: impl Fn(&Link) -> bool) -> impl Iterator<Item = Sid> {
        self.links
            .values()
            .filter(move |l| !l.observer && counts(l))
            .filter_map(|l| l.sid)
    }

    /// Whether the leader and its synchronized followers are still a quorum. A result of false is not final: followers
    /// may reconnect before the periodic quorum check makes the leader step down.
    pub(crate) fn is_quorum_connected(&self, ensemble: &Ensemble) -> bool {
        self.standalone || ensemble.is_quorum(self.synced())
    }

    fn check_quorum(&self, local: &mut Local, out: &mut Outputs) -> Result<(), RoleOver> {
        let connected = self.followers(Link::is_serving).chain([self.me]);
        if self.stage.broadcast().is_none() || local.ensemble.is_quorum(connected) {
            return Ok(());
        }
        let why = "fewer followers than a quorum needs".to_owned();
        // Followers deliberately leave a leader that a reconfiguration has replaced, so losing them does not count as a
        // failure to lead.
        Err(match self.is_inactive() {
            true => RoleOver(why),
            false => fail(why, local, out),
        })
    }

    /// Ends the leader role: closes all learner links and returns the uncommitted proposals.
    pub(crate) fn end(self, out: &mut Outputs) -> Vec<crate::db::LogEntry> {
        out.push(Output::QuorumPort { open: false });
        for (id, link) in &self.links {
            if link.is_serving() && link.capabilities.quorate {
                send_sessions(*id, SessionPacket::EpochSealed, out);
            }
        }
        for id in self.links.into_keys().chain(self.lease_links.into_keys()) {
            out.push(Output::CloseLink {
                link: id,
                reason: "this server is no longer the leader".into(),
            });
        }
        if let Stage::Broadcast(b) = self.stage {
            b.into_tail()
        } else {
            Vec::new()
        }
    }
}
