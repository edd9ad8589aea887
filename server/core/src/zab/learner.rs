//! The FOLLOWING and OBSERVING roles.
//!
//! ```text
//! Connecting -> LeaderInfo -> Promising -> FirstSync -> (Truncating) -> Syncing -> Serving
//!                  acceptedEpoch durable ^               history and currentEpoch durable, then
//!                                                        the acknowledgement of NEWLEADER
//! ```
//! Whatever the leader may not send at this point ends the role: the server looks again.

mod barrier;
mod handshake;
mod mistakes;
mod new_leader;
mod observer_master;
mod revalidations;
mod serving;

use std::collections::{BTreeMap, VecDeque};

use zk_wire::election::ServerState;
use zk_wire::membership::Membership;
use zk_wire::quorum::Packet;
use zk_wire::{Epoch, SessionId, Sid, Zxid};

use crate::db::{Database, Entry, Recovery};
use crate::heartbeat::{Awake, Pulse};
use crate::io::{ConnId, LinkId, Output, Outputs};
use crate::local::Local;
use crate::local::disk::After;
use crate::session::MoveTable;
use crate::status::Phase;
use crate::time::{Mono, Now};
use crate::zab::Renewer;
use crate::zab::leader::RoleOver;
use observer_master::ObserverMaster;
use revalidations::Revalidations;

/// History on its way in, not in the log yet.
#[derive(Debug, Default)]
struct Incoming {
    /// A snapshot that replaces everything, until it is handed to the disk.
    snapshot: Option<Box<Database>>,
    /// Proposals that are not logged, oldest first.
    staged: VecDeque<Entry>,
    /// Commits that are not applied, oldest first.
    committed: VecDeque<Zxid>,
    /// Whether NEWLEADER came.
    new_leader: bool,
    /// The config that it had.
    config: Option<Membership>,
    /// Who leads from a reconfiguration on, and its zxid.
    designated: Option<(Sid, Zxid)>,
}

/// What the learner expects next.
#[derive(Debug)]
enum Stage {
    /// The connection.
    Connecting,
    /// LEADERINFO.
    LeaderInfo,
    /// The disk: the promise of the epoch.
    Promising { epoch: Epoch, reply: Option<Epoch> },
    /// DIFF, TRUNC or SNAP.
    FirstSync { epoch: Epoch },
    /// The disk: the log is being cut. Packets wait.
    Truncating {
        epoch: Epoch,
        waiting: VecDeque<Packet>,
    },
    /// The rest of the history, NEWLEADER, UPTODATE.
    Syncing { epoch: Epoch, incoming: Incoming },
    /// Live traffic.
    Serving,
}

/// Who waits for a sync.
#[derive(Debug, Clone, Copy)]
enum Syncing {
    /// A client.
    Client(ConnId),
    /// A client that came back, until what earlier connections of its session asked is applied here.
    Return(ConnId),
    /// An observer of this server, for a client of its own.
    ObserverLink(LinkId),
    /// A lease renewal with a leader that has no packet for it.
    Renewal(Renewer),
}

/// The role.
#[derive(Debug)]
pub(crate) struct Learner {
    link: LinkId,
    pub(crate) leader: Sid,
    /// The config that came with NEWLEADER.
    pub(crate) leader_config: Option<Membership>,
    observer: bool,
    /// Whether this observer is connected to a follower instead of the leader.
    via_master: bool,
    stage: Stage,
    /// When the leader's silence becomes too long.
    silent_at: Mono,
    /// What is heard of it.
    pulse: Pulse,
    /// When it was heard last.
    pub(crate) heard_at: Option<Mono>,
    beat_at: Mono,
    /// Last zxid at the time of the promise.
    last_zxid: Zxid,
    /// Invariant: the transactions that this role has logged and not applied, in order and without gaps.
    pending: VecDeque<Entry>,
    /// Sessions with signs of life since the leader's last ping.
    touched: BTreeMap<SessionId, i32>,
    /// Syncs that the leader has, oldest first.
    syncs: VecDeque<Syncing>,
    /// Lease renewals that the leader has, oldest first.
    renewals: VecDeque<Renewer>,
    /// Whether the leader confirms its leadership for syncs and renewals. It does if it sends a move table.
    leader_confirms: bool,
    /// Identifies this role's barrier transactions, once it has needed one.
    barrier_session: Option<SessionId>,
    /// Sessions that the leader was asked about, oldest first.
    revalidations: Revalidations,
    /// Whether the leader is known to understand [`Packet::Transfer`].
    leader_supports_transfer: bool,
    /// Not before then the leader is informed again that its transactions leave another tree here.
    differs_again_at: Mono,
    /// The observers that follow this server.
    observer_master: Option<ObserverMaster>,
}

impl Learner {
    /// Begins to follow or observe.
    pub(crate) fn new(
        leader: Sid,
        patience_ms: u64,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Self {
        let link = local.new_link();
        let observer = local.ensemble.is_observer();
        let bypass = std::mem::take(&mut local.ballot.bypass_masters);
        let is_listed = observer && local.ensemble.is_member(local.cfg.sid);
        let via_master = is_listed && local.cfg.observer_masters && !bypass;
        out.push(Output::DialLeader {
            link,
            leader,
            via_master,
            patience_ms,
        });
        Self {
            link,
            leader,
            observer,
            via_master,
            leader_config: None,
            stage: Stage::Connecting,
            silent_at: now.mono.plus(patience_ms),
            pulse: Pulse::new(&local.awake),
            heard_at: None,
            beat_at: local.awake.next_turn(),
            last_zxid: local.last_logged,
            pending: VecDeque::new(),
            touched: BTreeMap::new(),
            syncs: VecDeque::new(),
            renewals: VecDeque::new(),
            leader_confirms: false,
            barrier_session: None,
            revalidations: Revalidations::default(),
            leader_supports_transfer: false,
            differs_again_at: now.mono,
            observer_master: None,
        }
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

    /// The server's state as others see it.
    pub(crate) fn state(&self) -> ServerState {
        if self.observer {
            ServerState::Observing
        } else {
            ServerState::Following
        }
    }

    /// Whether it waits for the log to be cut.
    pub(crate) fn is_truncating(&self) -> bool {
        matches!(self.stage, Stage::Truncating { .. })
    }

    pub(crate) fn is_link(&self, link: LinkId) -> bool {
        self.link == link
    }

    pub(crate) fn deadline(&self, awake: &Awake) -> Mono {
        let silent_at = awake.judgement(self.silent_at);
        let lost_at = self.pulse.lost_at(awake).unwrap_or(silent_at);
        self.beat_at.min(silent_at).min(lost_at)
    }

    /// Whether it follows the leader itself: the follower that an observer follows may be gone, and the leader
    /// well.
    pub(crate) fn follows_leader(&self) -> bool {
        !self.via_master
    }

    /// Whether this observer has not reached any observer master.
    pub(crate) fn found_no_master(&self) -> bool {
        self.via_master && matches!(self.stage, Stage::Connecting)
    }

    /// The leader is one that understands [`Packet::Transfer`].
    pub(crate) fn knows_leader(&mut self) {
        self.leader_supports_transfer = true;
    }

    /// Whether an acknowledgement counts for all proposals before it. Apache's leaders need one for each, and send no
    /// heartbeats.
    pub(crate) fn leader_takes_cumulative_acks(&self) -> bool {
        self.pulse.last().is_some()
    }

    /// Time passed.
    pub(crate) fn tick(
        &mut self,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        let is_silent = self.silent_at <= now.mono && local.awake.judges();
        let why = if is_silent {
            format!(
                "the leader was silent for too long, in phase {:?}",
                self.phase()
            )
        } else if self.pulse.is_lost(&local.awake) {
            "no heartbeat from the leader within quorate.heartbeat.timeoutMs".to_owned()
        } else {
            if self.beat_at <= now.mono {
                self.beat(local, out);
            }
            return Ok(());
        };
        if local.serving && self.follows_leader() {
            local.ballot.lost_leader = Some(self.leader);
        }
        Err(RoleOver(why))
    }

    /// Says that this server is there: to its leader, if that does the same, and to its observers.
    fn beat(&mut self, local: &Local, out: &mut Outputs) {
        self.beat_at = local.awake.next_turn();
        if !local.awake.has_heartbeats() {
            return;
        }
        if let (Some(last), Stage::Serving) = (self.pulse.last(), &self.stage) {
            let packet = Packet::Heartbeat(local.heartbeat(last.stamp));
            let link = self.link;
            out.push(Output::ToLink { link, packet });
        }
        self.beat_for_observers(local, out);
    }

    /// Something came from the leader or an observer, whatever it is.
    pub(crate) fn hears(&mut self, link: LinkId, local: &Local, now: Now) {
        if !self.is_link(link) {
            self.hears_observer(link, local, now);
            return;
        }
        let level = match &self.stage {
            Stage::Serving => true,
            Stage::Syncing { incoming, .. } => incoming.new_leader,
            Stage::Connecting
            | Stage::LeaderInfo
            | Stage::Promising { .. }
            | Stage::FirstSync { .. }
            | Stage::Truncating { .. } => false,
        };
        let limit = if level {
            local.cfg.sync_limit
        } else {
            local.cfg.init_limit
        };
        self.silent_at = now.mono.plus(local.ticks(limit));
        self.pulse.hears(&local.awake);
        self.heard_at = Some(now.mono);
    }

    /// A packet of the leader.
    pub(crate) fn packet(
        &mut self,
        packet: Packet,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        self.hears(self.link, local, now);
        match &mut self.stage {
            Stage::LeaderInfo => self.leader_info(packet, local, out),
            Stage::FirstSync { .. } => self.first_sync(packet, local, out),
            Stage::Truncating { waiting, .. } => {
                // Bounded by the leader's own recent history; it waits for the acknowledgement.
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

    /// The leader sent its whole state.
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
        self.silent_at = now.mono.plus(local.ticks(local.cfg.init_limit));
        local.moves = MoveTable::default();
        let incoming = Incoming {
            snapshot: Some(database),
            ..Incoming::default()
        };
        self.stage = Stage::Syncing { epoch, incoming };
        Ok(())
    }

    /// The log is cut; what waited meanwhile is handled now.
    pub(crate) fn truncated(
        &mut self,
        recovery: Recovery,
        local: &mut Local,
        now: Now,
        out: &mut Outputs,
    ) -> Result<(), RoleOver> {
        local.reload(recovery, now, out);
        let Stage::Truncating { epoch, waiting } = &mut self.stage else {
            return Ok(());
        };
        let (epoch, waiting) = (*epoch, std::mem::take(waiting));
        self.stage = Stage::Syncing {
            epoch,
            incoming: Incoming::default(),
        };
        for packet in waiting {
            self.packet(packet, local, now, out)?;
        }
        Ok(())
    }

    /// Disk operations of this role became durable.
    pub(crate) fn durable(&mut self, after: After, out: &mut Outputs) {
        match after {
            After::Ack(link, zxid) => {
                out.push(Output::ToLink {
                    link,
                    packet: Packet::Ack(zxid),
                });
            }
            After::AckEpoch(_) => self.epoch_promised(out),
            After::SelfAck(_) | After::EpochPromised(_) | After::EpochBegun => {}
        }
    }

    /// Ends the role: gives back what is logged and not committed.
    pub(crate) fn end(
        mut self,
        why: &str,
        link_is_open: bool,
        out: &mut Outputs,
    ) -> VecDeque<Entry> {
        self.close_to_observers(out);
        if link_is_open {
            out.push(Output::CloseLink {
                link: self.link,
                why: why.to_owned(),
            });
        }
        self.pending
    }
}
