//! State shared by all simulated servers and clients: event queue, random number generators, network, invariant
//! checkers and trace.

mod peers;

use std::collections::{BTreeMap, BTreeSet};

use zk_core::{HistoryState, Recovery};
use zk_wire::membership::Membership;

use crate::checks::Checks;
use crate::coverage::Coverage;
use crate::dice::Dice;
use crate::endpoint::{Host, StreamId};
use crate::event::Event;
use crate::invariants::CheckResult;
use crate::keeper_rollout::KeeperSwitches;
use crate::net::Net;
use crate::parameters::Parameters;
use crate::queue::{Queue, Us};
use crate::routing::Routing;
use crate::slow_link::SlowLink;
use crate::trace::Trace;

/// A cloned machine and the server id that it duplicates.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ClonedServer {
    pub machine: u8,
    pub id: u8,
}

/// The config that an administrator forces on an ensemble that has lost its quorum. Its only voter is `survivor`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ForcedConfig {
    pub survivor: u8,
    pub version: i64,
}

/// A port used for communication between servers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Port {
    Quorum,
    Election,
}

/// A fault that drops all inbound or all outbound traffic on one port of one server.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PortLoss {
    pub sid: u8,
    pub port: Port,
    pub is_inbound: bool,
    pub until: Us,
}

impl PortLoss {
    /// Whether this fault drops traffic from server `from` to server `to` on `port` at time `now`.
    pub(crate) fn drops(self, port: Port, (from, to): (u8, u8), now: Us) -> bool {
        let sid = if self.is_inbound { to } else { from };
        (sid, port) == (self.sid, self.port) && now < self.until
    }
}

/// The shared state of a simulation, which is passed to servers and clients when they handle an event.
#[derive(Debug)]
pub(crate) struct Context {
    pub q: Queue<Event>,
    pub dice: Dice,
    /// A separate random number generator for disk loss and corruption.
    pub disk_dice: Dice,
    /// A separate random number generator for everything that concerns ClickHouse Keeper's extensions.
    pub keeper_dice: Dice,
    pub keeper_switches: KeeperSwitches,
    pub params: Parameters,
    pub net: Net,
    /// The client connections with limited bandwidth and buffers, which bypass `net`.
    pub slow_links: BTreeMap<StreamId, SlowLink>,
    pub checks: Checks,
    pub trace: Trace,
    /// Servers whose process exists, including paused ones.
    pub up: BTreeSet<u8>,
    /// Servers whose quorum port is open because they are leading.
    pub open_quorum_ports: BTreeSet<u8>,
    /// Followers that currently act as observer masters.
    pub observer_masters: BTreeSet<u8>,
    /// Servers whose core has reported that they can stop without disrupting the quorum.
    pub may_leave: BTreeSet<u8>,
    /// Latency multiplier for each server whose disk is currently slow.
    pub slow_disks: BTreeMap<u8, u64>,
    /// The additional duration of each flush, for the servers with a degraded disk.
    pub flush_us: BTreeMap<u8, Us>,
    /// For each server with a hung disk, the time at which the hang ends.
    pub hung_disks: BTreeMap<u8, Us>,
    pub port_loss: Option<PortLoss>,
    pub routing: Routing,
    /// Set whenever a server requests a disk operation, or sends a quorum packet that is not periodic.
    pub has_protocol_step: bool,
    /// Whether the run is still in its fault injection phase.
    pub faults_enabled: bool,
    /// Whether servers crash at random file system calls while faults are being injected.
    pub has_crash_points: bool,
    /// If true, all machines lose power right after the next write is acknowledged.
    pub blackout_armed: bool,
    /// The machine that currently runs with another server's id, if any.
    pub clone: Option<ClonedServer>,
    pub forced: Option<ForcedConfig>,
    /// In a multi-site run, the servers that have learned of a newer membership config and must be restarted with it.
    pub newer_configs: BTreeMap<u8, Membership>,
    /// The coverage recorded so far; `None` unless this run is part of a coverage-guided search.
    pub coverage: Option<Coverage>,
}

impl Context {
    /// Returns the voters of a run without reconfigurations.
    pub(crate) fn voters(&self) -> Vec<u8> {
        match self.forced {
            Some(forced) => vec![forced.survivor],
            None => (1..=self.params.servers).collect(),
        }
    }

    pub(crate) fn has_apache_member(&self) -> bool {
        self.params
            .like_apache
            .first()
            .is_some_and(|sid| *sid <= self.params.all_servers())
    }

    /// Whether a log may mix transactions of two forked histories with the same zxids. That can happen after a tolerated
    /// data loss if a server lacks the timeline file, which identifies its history.
    pub(crate) fn may_mix_histories(&self) -> bool {
        (self.has_apache_member() || self.checks.has_lost_timeline)
            && self.checks.ledger.is_excepted()
    }

    /// Passes a recovery of server `sid` to the checkers. If its log may mix two forked histories, the digests do not
    /// match, so a report of damage is accepted.
    pub(crate) fn on_recovered(&mut self, sid: u8, recovery: &Recovery) -> CheckResult {
        if self.checks.may_fork
            && self.may_mix_histories()
            && recovery.history_state == HistoryState::Damaged
        {
            self.checks.damage.on_damage(sid);
        }
        self.checks.on_recovered(sid, recovery)
    }

    pub(crate) fn now_ms(&self) -> u64 {
        self.q.now() / 1_000
    }

    /// Returns the milliseconds since the start of the run according to the drifting clock of server `sid`.
    pub(crate) fn clock_ms(&self, sid: u8) -> u64 {
        self.q.now() * self.clock_rate(sid) / 1_000_000
    }

    /// Converts a reading of the drifting clock of server `sid` to simulation time.
    pub(crate) fn when_clock_shows(&self, sid: u8, ms: u64) -> Us {
        (ms * 1_000_000).div_ceil(self.clock_rate(sid))
    }

    /// Returns how many milliseconds the clock of server `sid` advances per simulated second.
    fn clock_rate(&self, sid: u8) -> u64 {
        self.params.clock_rates.get(&sid).copied().unwrap_or(1_000)
    }

    /// Schedules the event that notifies `server` of an incoming connection.
    pub(crate) fn accept(&mut self, server: u8, stream: StreamId, from: Host) {
        let event = Event::Accepted {
            sid: server,
            stream,
            from,
        };
        self.q.after(0, event);
    }

    /// Draws the duration of a disk operation of server `sid`, including any slowdown or hang.
    pub(crate) fn disk_us(&mut self, sid: u8) -> Us {
        let (low, high) = self.params.disk_us;
        let factor = self.slow_disks.get(&sid).copied().unwrap_or(1);
        let hangs = self
            .hung_disks
            .get(&sid)
            .map_or(0, |until| until.saturating_sub(self.q.now()));
        hangs + self.dice.between(low, high) * factor
    }

    /// Whether a one-way port fault currently drops traffic from server `from` to server `to` on `port`.
    pub(crate) fn drops_traffic(&self, port: Port, from: u8, to: u8) -> bool {
        self.port_loss
            .is_some_and(|loss| loss.drops(port, (from, to), self.q.now()))
    }
}
