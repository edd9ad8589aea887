//! The FOLLOWING and OBSERVING roles: the learner's side of Zab (Apache's `Learner`).
//!
//! ```text
//! Connecting -> LeaderInfo -> Promising -> FirstSync -> (Truncating) -> Syncing -> Serving
//! ```
//!
//! `Promising` ends with ACKEPOCH, once `acceptedEpoch` is durable. In `Syncing`, the learner acknowledges NEWLEADER
//! once the history and `currentEpoch` are durable. Before `Syncing`, an unexpected packet ends the role, and the
//! server returns to LOOKING.

mod barrier;
mod early_commit;
mod handshake;
mod new_leader;
mod observer_master;
mod redial;
mod renewals;
mod revalidations;
mod segments;
mod serving;
mod stream_delay;
mod suspicion;

use std::collections::{BTreeMap, VecDeque};

use zk_wire::election::ServerState;
use zk_wire::membership::Membership;
use zk_wire::quorum::Packet;
use zk_wire::timeline::LeaderHistory;
use zk_wire::{Epoch, SessionId, Sid, Zxid};

use crate::capacity::Capacity;
use crate::db::{Database, LogEntry, Recovery};
use crate::heartbeat::{FailureDetector, LivenessClock};
use crate::io::{ConnId, LinkId, Output, Outputs};
use crate::local::Local;
use crate::local::disk::DiskTracker;
use crate::local::disk::OnDurable;
use crate::session::MoveTable;
use crate::status::{PeerEvent, Phase};
use crate::time::{Mono, Now};
use crate::zab::Renewer;
use crate::zab::leader::RoleOver;
use early_commit::Flushed;
use observer_master::ObserverMaster;
use renewals::Renewals;
use revalidations::Revalidations;
use stream_delay::StreamDelay;

/// History received from the leader during synchronization and not yet written to the log.
#[derive(Debug, Default)]
struct IncomingHistory {
    /// The state received with SNAP, held until NEWLEADER installs it.
    snapshot: Option<Box<Database>>,
    /// Received proposals that are not logged yet, oldest first.
    staged: VecDeque<LogEntry>,
    /// The zxids of received commits that are not processed yet, oldest first.
    committed: VecDeque<Zxid>,
    /// Whether NEWLEADER has been received.
    new_leader: bool,
    /// The config that NEWLEADER carried.
    config: Option<Membership>,
    /// The leader named by the last reconfiguration committed during synchronization, and that reconfiguration's zxid.
    next_leader: Option<(Sid, Zxid)>,
}

/// The learner's progress through the phases of Zab.
#[derive(Debug)]
enum Stage {
    /// Waiting for the connection to the leader.
    Connecting,
    /// Waiting for LEADERINFO.
    LeaderInfo,
    /// Waiting for `epoch` to be durable in `acceptedEpoch`. `reply` is the current epoch to report in ACKEPOCH; with
    /// `None`, the leader does not count this server.
    Promising { epoch: Epoch, reply: Option<Epoch> },
    /// Waiting for DIFF, TRUNC or SNAP.
    FirstSync { epoch: Epoch },
    /// Waiting for the log to be truncated. Packets that arrive meanwhile are queued.
    Truncating {
        epoch: Epoch,
        /// The zxid after which the leader continues.
        to: Zxid,
        waiting: VecDeque<Packet>,
    },
    /// Receiving the rest of the history, then NEWLEADER and UPTODATE.
    Syncing {
        epoch: Epoch,
        incoming: IncomingHistory,
    },
    /// In the broadcast phase, serving clients.
    Serving,
}

/// The requester of a sync that this learner has sent to the leader.
#[derive(Debug, Clone, Copy)]
enum SyncWaiter {
    /// A client of this server that called `sync`.
    Client(ConnId),
    /// A reconnecting client, which resumes once the requests of its session's earlier connections are applied on this
    /// server.
    Reconnect(ConnId),
    /// An observer that forwarded a sync to this observer master.
    ObserverLink(LinkId),
    /// A lease renewal (a quorum-confirmed extension of sessions), sent as a sync because the leader does not support
    /// `SessionPacket::Renew`.
    Renewal(Renewer),
}

/// The state of a server in the FOLLOWING or OBSERVING role.
#[derive(Debug)]
pub(crate) struct Learner {
    link: LinkId,
    pub(crate) leader: Sid,
    /// The config that the leader sent with NEWLEADER.
    pub(crate) leader_config: Option<Membership>,
    /// The history that the leader described before LEADERINFO, if it has a timeline.
    leader_history: Option<Box<LeaderHistory>>,
    observer: bool,
    /// Whether this server is an observer that connects to a follower (an observer master) instead of the leader.
    via_master: bool,
    stage: Stage,
    /// The time at which this role ends unless the leader sends something first.
    timeout_at: Mono,
    /// Detects the leader's failure from missing heartbeats.
    detector: FailureDetector,
    delay: StreamDelay,
    suspects_leader: bool,
    /// Whether data has arrived since this learner last reported the progress of its synchronization.
    has_progress: bool,
    /// The time of the last data received from the leader, if any.
    pub(crate) last_contact_at: Option<Mono>,
    heartbeat_at: Mono,
    /// The last zxid to report in ACKEPOCH, captured when the epoch was accepted.
    last_zxid: Zxid,
    /// The proposals that are logged but not yet applied. Invariant: in zxid order, without gaps.
    pending: VecDeque<LogEntry>,
    flushed: Flushed,
    /// Sessions that were active since the leader's last PING, with their timeouts in ms.
    touched: BTreeMap<SessionId, i32>,
    /// Syncs sent to the leader and not yet answered, oldest first.
    syncs: VecDeque<SyncWaiter>,
    pub(crate) renewals: Renewals,
    /// Whether the leader confirms its leadership with a quorum before it answers syncs and requests to extend
    /// sessions. Set when the leader sends its table of session reconnects, which only such leaders do.
    leader_confirms: bool,
    /// The session id that marks this learner's barriers: empty multis whose commit proves that the leader still leads
    /// (`barrier.rs`). Allocated on first use.
    barrier_session: Option<SessionId>,
    /// Session revalidations that are in flight, oldest first.
    revalidations: Revalidations,
    /// Whether the leader is known to support [`Packet::Transfer`].
    leader_supports_transfer: bool,
    /// The capacity that was last sent to the leader.
    reported_capacity: Option<Capacity>,
    /// Whether the leader executes Keeper's writes. Such a leader sends [`Packet::KeeperSupport`] before NEWLEADER.
    pub(crate) leader_supports_keeper: bool,
    /// The earliest time to report another digest mismatch to the leader.
    next_mismatch_report_at: Mono,
    /// The observers that this follower serves; `None` unless it is acting as an observer master.
    observer_master: Option<ObserverMaster>,
    /// Size of the packets that this learner has buffered while its synchronization waits for the disk, in bytes.
    buffered_bytes: u64,
    /// Number of times that this learner has dialed the leader again because the connection closed before its first
    /// packet.
    redials: usize,
    /// The time of the next attempt to dial the leader, while this learner waits to retry.
    redial_at: Option<Mono>,
}

impl Learner {
    /// Starts following or observing `leader`. Connecting to it may take at most `timeout_ms`.
    pub(crate) fn new(
        leader: Sid,
        timeout_ms: u64,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Self {
        let link = local.new_link();
        let observer = local.ensemble.is_observer();
        let bypass = local.election.take_bypass_masters();
        let is_listed = observer && local.ensemble.is_member(local.cfg.sid);
        let via_master = is_listed && local.cfg.observer_masters && !bypass;
        out.push(Output::DialLeader {
            link,
            leader,
            via_master,
            timeout_ms,
        });
        Self {
            link,
            leader,
            observer,
            via_master,
            leader_config: None,
            leader_history: None,
            stage: Stage::Connecting,
            timeout_at: now.mono.plus(timeout_ms),
            detector: FailureDetector::new(&local.awake),
            delay: StreamDelay::default(),
            suspects_leader: false,
            has_progress: false,
            last_contact_at: None,
            heartbeat_at: local.awake.next_wakeup(),
            last_zxid: local.log.last(),
            pending: VecDeque::new(),
            flushed: Flushed::default(),
            touched: BTreeMap::new(),
            syncs: VecDeque::new(),
            renewals: Renewals::default(),
            reported_capacity: None,
            leader_confirms: false,
            barrier_session: None,
            revalidations: Revalidations::default(),
            leader_supports_transfer: false,
            leader_supports_keeper: false,
            next_mismatch_report_at: now.mono,
            observer_master: None,
            buffered_bytes: 0,
            redials: 0,
            redial_at: None,
        }
    }

    /// Checks the invariants of this role. Debug builds and the simulator call this after each input.
    pub(crate) fn check_invariants(&self, local: &Local) {
        assert_eq!(
            local.serving,
            matches!(self.stage, Stage::Serving),
            "a learner serves exactly after UPTODATE"
        );
        let zxids = || self.pending.iter().map(LogEntry::zxid);
        let (applied, last) = (local.db.last_applied(), local.log.last());
        assert!(
            zxids().next().is_none_or(|first| first > applied)
                && zxids().next_back().is_none_or(|end| end == last),
            "the pending proposals are not those after {applied} up to {last}"
        );
    }

    pub(crate) fn phase(&self) -> Phase {
        match self.stage {
            Stage::Connecting | Stage::LeaderInfo | Stage::Promising { .. } => Phase::Discovery,
            Stage::FirstSync { .. } | Stage::Truncating { .. } | Stage::Syncing { .. } => {
                Phase::Synchronization
            }
            Stage::Serving => Phase::Broadcast,
        }
    }

    /// Returns FOLLOWING or OBSERVING, as reported to other servers.
    pub(crate) fn state(&self) -> ServerState {
        if self.observer {
            ServerState::Observing
        } else {
            ServerState::Following
        }
    }

    /// Whether this learner is waiting for its log to be truncated.
    pub(crate) fn is_truncating(&self) -> bool {
        matches!(self.stage, Stage::Truncating { .. })
    }

    /// The time in ms by which this learner is behind the leader; 0 if that is unknown.
    pub(crate) fn delay_ms(&self, now: Mono) -> u64 {
        self.delay.ms(now)
    }

    pub(crate) fn is_link(&self, link: LinkId) -> bool {
        self.link == link
    }

    pub(crate) fn deadline(&self, clock: &LivenessClock) -> Mono {
        let silent_at = clock.defer_timeout(self.timeout_at);
        let lost_at = self
            .detector
            .lost_at(clock)
            .filter(|_| !self.suspects_leader)
            .unwrap_or(silent_at);
        let redial_at = self.redial_at.unwrap_or(silent_at);
        self.heartbeat_at.min(silent_at).min(lost_at).min(redial_at)
    }

    /// Whether this server is an observer that has not yet connected to any observer master.
    pub(crate) fn found_no_master(&self) -> bool {
        self.via_master && matches!(self.stage, Stage::Connecting)
    }

    /// Records that the leader supports [`Packet::Transfer`].
    pub(crate) fn set_leader_supports_transfer(&mut self) {
        self.leader_supports_transfer = true;
    }

    /// Whether the leader treats an ACK as covering all earlier proposals. Apache leaders need one ACK per proposal,
    /// and are recognized by sending no heartbeats.
    pub(crate) fn leader_takes_cumulative_acks(&self) -> bool {
        self.detector.last().is_some()
    }

    /// Ends the role if the leader has timed out, and otherwise sends heartbeats when they are due.
    pub(crate) fn tick(
        &mut self,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        if self.timeout_at <= now.mono && local.awake.may_time_out() {
            self.record_lost_leader(local);
            let phase = self.phase();
            return Err(RoleOver(format!(
                "the leader was silent for too long, in phase {phase:?}"
            )));
        }
        let is_due = self.heartbeat_at <= now.mono;
        if self.detector.is_lost(&local.awake) && (is_due || !self.suspects_leader) {
            self.suspect_leader(local, out)?;
        }
        if is_due {
            self.send_heartbeats(local, out);
        }
        self.redial_if_due(local, now, out);
        Ok(())
    }

    /// Lets the next election end without the leader's vote. An observer master can fail while the leader is fine.
    pub(crate) fn record_lost_leader(&self, local: &mut Local) {
        if local.serving && !self.via_master {
            local.election.lose_leader(self.leader);
        }
    }

    /// Tells the leader that the synchronization advances. A learner that waits for its disk stays silent.
    fn report_progress(&mut self, disk: &DiskTracker, out: &mut Outputs) {
        if self.renewals.token.is_some() && disk.is_idle() && std::mem::take(&mut self.has_progress)
        {
            self.answer_ping(Zxid::ZERO, Vec::new(), out);
        }
    }

    /// Sends this server's capacity to a leader that supports it, if the capacity has changed.
    pub(crate) fn report_capacity(&mut self, local: &Local, out: &mut Outputs) {
        if local.serving
            && self.renewals.token.is_some()
            && self.reported_capacity.replace(local.capacity) != Some(local.capacity)
        {
            out.push(Output::ToLink {
                link: self.link,
                packet: Packet::Capacity(local.capacity),
            });
        }
    }

    /// Sends a heartbeat to the leader, if the leader sends heartbeats too, and to this server's observers. Also
    /// maintains the lease link or, during synchronization, reports progress to the leader.
    fn send_heartbeats(&mut self, local: &mut Local, out: &mut Outputs) {
        self.heartbeat_at = local.awake.next_wakeup();
        match local.serving {
            true => self.renewals.maintain_link(self.leader, local, out),
            false => self.report_progress(&local.disk, out),
        }
        if !local.awake.has_heartbeats() {
            return;
        }
        if let (Some(last), Stage::Serving) = (self.detector.last(), &self.stage) {
            let packet = Packet::Heartbeat(local.heartbeat(last.stamp));
            let link = self.link;
            out.push(Output::ToLink { link, packet });
        }
        self.send_observer_heartbeats(local, out);
    }

    /// Restarts the timeouts of `link`, to the leader or to an observer, because data of any kind has arrived on it.
    pub(crate) fn record_activity(&mut self, link: LinkId, local: &Local, now: Now) {
        if !self.is_link(link) {
            self.record_observer_activity(link, local, now);
            return;
        }
        let in_sync = match &self.stage {
            Stage::Serving => true,
            Stage::Syncing { incoming, .. } => incoming.new_leader,
            Stage::Connecting
            | Stage::LeaderInfo
            | Stage::Promising { .. }
            | Stage::FirstSync { .. }
            | Stage::Truncating { .. } => false,
        };
        let limit = if in_sync {
            local.cfg.sync_limit
        } else {
            local.cfg.init_limit
        };
        self.timeout_at = now.mono.plus(local.ticks(limit));
        self.detector.record_activity(&local.awake);
        self.last_contact_at = Some(now.mono);
        self.suspects_leader &= self.detector.lacks_quorum();
        self.has_progress = true;
    }

    /// Dispatches a packet from the leader to the handler for the current stage.
    pub(crate) fn packet(
        &mut self,
        packet: Packet,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        self.record_activity(self.link, local, now);
        self.limit_buffering(&packet, local, out)?;
        match &mut self.stage {
            Stage::LeaderInfo => self.leader_info(packet, local, out),
            Stage::FirstSync { .. } => self.first_sync(packet, local, out),
            Stage::Truncating { waiting, .. } => {
                // Queue the packet until the log is truncated.
                waiting.push_back(packet);
                Ok(())
            }
            Stage::Syncing { .. } => self.sync_packet(packet, local, now, out),
            Stage::Serving => self.serve_packet(packet, local, now, out),
            Stage::Connecting | Stage::Promising { .. } => {
                Err(RoleOver(format!("unexpected {packet:?}")))
            }
        }
    }

    /// Ends the role if the leader's live proposals pile up beyond the disk backlog limit while this learner waits for
    /// its disk: during a truncation, or between NEWLEADER and UPTODATE. The disk writes still complete, so the next
    /// synchronization does not repeat them.
    fn limit_buffering(
        &mut self,
        packet: &Packet,
        local: &Local,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        let has_history =
            matches!(&self.stage, Stage::Syncing { incoming, .. } if incoming.new_leader);
        if !has_history && !self.is_truncating() {
            return Ok(());
        }
        self.buffered_bytes += size_of::<Packet>() as u64;
        if let Packet::Proposal { txn, .. }
        | Packet::Inform { txn, .. }
        | Packet::InformAndActivate { txn, .. } = packet
        {
            self.buffered_bytes += txn.len() as u64;
        }
        if self.buffered_bytes <= local.disk_backlog_max() {
            return Ok(());
        }
        let state = self.state();
        out.push(Output::Event(PeerEvent::DiskTooSlow { state }));
        Err(RoleOver(
            "too many transactions wait for its disk during synchronization".into(),
        ))
    }

    /// Handles SNAP: keeps the leader's snapshot in memory until NEWLEADER installs it.
    pub(crate) fn snapshot(
        &mut self,
        zxid: Zxid,
        database: Box<Database>,
        local: &mut Local,
        now: Now,
    ) -> Result<(), RoleOver> {
        let Stage::FirstSync { epoch } = self.stage else {
            return Err(RoleOver("unexpected SNAP".into()));
        };
        if database.last_applied() != zxid {
            return Err(RoleOver(format!(
                "SNAP of {zxid} has data up to {}",
                database.last_applied()
            )));
        }
        self.timeout_at = now.mono.plus(local.ticks(local.cfg.init_limit));
        local.moves = MoveTable::default();
        let incoming = IncomingHistory {
            snapshot: Some(database),
            ..IncomingHistory::default()
        };
        self.stage = Stage::Syncing { epoch, incoming };
        Ok(())
    }

    /// Reloads the state after the log has been truncated, then handles the packets that were queued meanwhile.
    pub(crate) fn truncated(
        &mut self,
        recovery: Recovery,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        local.adopt_truncated(recovery, now, out);
        if local.integrity.wants_snapshot() {
            return Err(RoleOver("its files are damaged".into()));
        }
        let Stage::Truncating { epoch, to, waiting } = &mut self.stage else {
            return Ok(());
        };
        // After a loss of data or a forced recovery, the leader can have a proposal that this server's history skipped.
        if to.counter() > 0 && local.log.last() < *to {
            return Err(RoleOver(format!(
                "its log lacks {to}, after which the leader continues"
            )));
        }
        let (epoch, waiting) = (*epoch, std::mem::take(waiting));
        self.stage = Stage::Syncing {
            epoch,
            incoming: IncomingHistory::default(),
        };
        self.buffered_bytes = 0;
        for packet in waiting {
            self.packet(packet, local, now, out)?;
        }
        Ok(())
    }

    /// Sends the acknowledgement that waited for a disk write to become durable.
    pub(crate) fn durable(
        &mut self,
        after: OnDurable,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        match after {
            OnDurable::Ack(link, zxid) => {
                out.push(Output::ToLink {
                    link,
                    packet: Packet::Ack(zxid),
                });
                self.flushed.here = zxid;
                self.commit_early(local, now, out)?;
            }
            OnDurable::AckEpoch(_) => self.epoch_promised(out),
            OnDurable::SelfAck(_) | OnDurable::EpochPromised | OnDurable::EpochBegun => {}
        }
        Ok(())
    }

    /// Ends the learner role: closes its links and returns the proposals that are logged but not committed.
    pub(crate) fn end(
        mut self,
        why: &str,
        link_is_open: bool,
        out: &mut Outputs,
    ) -> VecDeque<LogEntry> {
        self.close_to_observers(out);
        self.renewals.close_link(why, out);
        if link_is_open && self.redial_at.is_none() {
            out.push(Output::CloseLink {
                link: self.link,
                reason: why.to_owned(),
            });
        }
        self.pending
    }
}
