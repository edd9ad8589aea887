//! Draws the conditions of a degraded run, and derives from them the delays that no server can avoid.
//!
//! The bounds depend only on the conditions and the settings, never on the behavior of the servers. They assume that
//! every condition applies to every server.

use crate::dice::Dice;
use crate::net::SLOT_US;
use crate::parameters::Parameters;
use crate::queue::Us;
use crate::workload::profile::{Bulk, PAUSE_US, Payload, Profile};

/// Upper bound of a round trip or a flush without any degradation.
const HEALTHY_US: Us = 25_000;

/// Maximum time for which a restarted server is down.
pub(super) const DOWN_MAX_US: Us = 2_000_000;

/// Upper limits on the number and total size of the writes in the bulk load, which keep a run fast.
const BULK_COUNT_MAX: u64 = 2_500;
const BULK_BYTES_MAX: u64 = 2_000_000;

/// The one failure that happens during the degradation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Incident {
    None,
    LeaderRestart,
    /// All connections between servers are reset, and none can be opened for a moment.
    NetworkOutage,
    LearnerRestart,
    /// A learner restarts with an empty disk.
    LearnerReplaced,
    /// A learner is cut off from the other servers, for longer than most sessions last.
    LearnerIsolated,
    LearnerDiskHangs,
}

/// The severity of each degradation. Zero or `None` turns one off.
#[derive(Debug, Clone, Copy)]
pub(super) struct Conditions {
    /// Additional one-way delay between servers.
    pub delay_us: Us,
    pub bytes_per_s: Option<u64>,
    pub flush_us: Us,
    /// The time for which a CPU quota stops a process in each period.
    pub throttle_us: Us,
    /// The size of the tree.
    pub tree_bytes: u64,
    pub bulk: Option<Bulk>,
    pub incident: Incident,
}

/// The server that a client connects to, its session timeout and its workload.
#[derive(Debug, Clone, Copy)]
pub(super) struct ClientPlan {
    pub id: u8,
    pub server: u8,
    pub timeout_us: Us,
    pub profile: Profile,
    pub holds_lock: bool,
}

/// Draws a severity up to `max`: often none, and otherwise either near the maximum or of any magnitude.
fn severity(dice: &mut Dice, max: u64) -> u64 {
    match dice.below(4) {
        0 => dice.between(max * 3 / 4, max),
        1 => dice.log_uniform(max / 16, max),
        _ => 0,
    }
}

/// Returns `initLimit` and `syncLimit` as durations.
pub(super) fn limits_us(params: &Parameters) -> (Us, Us) {
    let tick_us = params.tick_ms * 1_000;
    (params.limits.0 * tick_us, params.limits.1 * tick_us)
}

impl Conditions {
    /// Draws conditions under which Zab works within `initLimit` and `syncLimit`.
    pub(super) fn draw(dice: &mut Dice, params: &Parameters) -> Self {
        let (init_us, sync_us) = limits_us(params);
        let incident = match dice.below(12) {
            0..2 => Incident::LeaderRestart,
            2..4 => Incident::NetworkOutage,
            4 => Incident::LearnerRestart,
            5..7 if !params.storage.policy.vote_after_data_loss => Incident::LearnerReplaced,
            7 | 9 => Incident::LearnerIsolated,
            8 => Incident::LearnerDiskHangs,
            _ => Incident::None,
        };
        let bytes_per_s = dice.percent(60).then(|| dice.between(30_000, 60_000));
        let has_bulk = dice.percent(if bytes_per_s.is_some() { 85 } else { 50 });
        let snapshot_max_s = if incident == Incident::LearnerReplaced {
            24
        } else {
            4
        };
        let mut tree_bytes = bytes_per_s.unwrap_or(0) * dice.between(0, snapshot_max_s);
        loop {
            let mut drawn = Self {
                delay_us: severity(dice, 400_000),
                bytes_per_s,
                flush_us: severity(dice, (sync_us / 3).min(init_us / 8)),
                throttle_us: severity(dice, 400_000) * dice.between(0, 1),
                tree_bytes,
                bulk: None,
                incident,
            };
            if has_bulk {
                drawn.bulk = Some(drawn.draw_bulk(dice, sync_us));
            }
            // The longest step of a learner's synchronization, which must fit in `initLimit`: it receives the history and
            // writes four files.
            let join_us = drawn.catch_up_us() + 2 * drawn.round_trip_us() + 8 * drawn.flush_us;
            if drawn.ack_us() <= sync_us * 3 / 4 && join_us <= init_us {
                return drawn;
            }
            // Retry with a slightly smaller tree. Drawing a new size instead would bias the runs towards small trees.
            tree_bytes -= tree_bytes / 50;
        }
    }

    /// Draws a background write load that uses up to 55% of the bandwidth or, if bandwidth is unlimited, keeps hundreds
    /// of requests in flight.
    fn draw_bulk(&self, dice: &mut Dice, sync_us: Us) -> Bulk {
        let payload = match dice.percent(if self.bytes_per_s.is_some() { 90 } else { 20 }) {
            true => Payload::Value(dice.log_uniform(2_000, 60_000)),
            false => Payload::Multi(dice.between(24, 32)),
        };
        let commit_us = self.ack_us() - self.backlog_us();
        let (burst, pause_us) = match self.transfer_us(payload.wire_bytes()) {
            0 => (0, (commit_us / dice.between(200, 500)).max(1_000)),
            each_us => (
                dice.between(0, sync_us / 2) / each_us,
                each_us * 100 / dice.between(35, 55),
            ),
        };
        Bulk {
            payload,
            count: BULK_COUNT_MAX.min(BULK_BYTES_MAX / payload.wire_bytes()),
            burst,
            pause_us,
            in_flight_max: usize::try_from(1 + burst + commit_us / pause_us).unwrap_or(1),
        }
    }

    fn transfer_us(&self, bytes: u64) -> Us {
        self.bytes_per_s.map_or(0, |rate| bytes * 1_000_000 / rate)
    }

    /// Returns the size of the largest value that an ordinary writer sends.
    pub(super) fn value_len_max(&self) -> u64 {
        self.bytes_per_s.map_or(100_000, |rate| rate / 10)
    }

    /// The round trip between two servers on a connection without a backlog.
    fn round_trip_us(&self) -> Us {
        let slots_us = self.bytes_per_s.map_or(0, |_| 2 * SLOT_US);
        HEALTHY_US + slots_us + 2 * (self.delay_us + self.throttle_us)
    }

    /// The time to transfer the history that a restarted server lacks.
    fn catch_up_us(&self) -> Us {
        match self.incident {
            Incident::None | Incident::LearnerIsolated | Incident::LearnerDiskHangs => 0,
            _ if self.bytes_per_s.is_none() => 0,
            Incident::LeaderRestart
            | Incident::NetworkOutage
            | Incident::LearnerRestart
            | Incident::LearnerReplaced => {
                self.transfer_us(self.tree_bytes) + self.burst_us() + DOWN_MAX_US
            }
        }
    }

    /// The time to transfer the writes that can be in flight together.
    fn burst_us(&self) -> Us {
        let bulk_bytes = self.bulk.map_or(0, |bulk| {
            bulk.in_flight_max as u64 * bulk.payload.wire_bytes()
        });
        self.transfer_us(bulk_bytes + 3 * self.value_len_max())
    }

    /// The longest queueing delay of a packet on a link between servers: behind all writes in flight, and behind those
    /// that piled up while a learner synchronized.
    fn backlog_us(&self) -> Us {
        let load_percent = 15
            + self.bulk.map_or(0, |bulk| {
                100 * self.transfer_us(bulk.payload.wire_bytes()) / bulk.pause_us
            });
        self.burst_us() + self.catch_up_us() * load_percent / 100
    }

    /// The time from a proposal to its acknowledgement, which also waits for the flush in progress.
    fn ack_us(&self) -> Us {
        self.round_trip_us() + self.backlog_us() + 2 * self.flush_us + HEALTHY_US
    }

    /// The time from a write to its reply: it is forwarded, acknowledged and committed.
    fn write_us(&self) -> Us {
        2 * self.ack_us()
    }

    /// The time that `server` needs to confirm with the ensemble that a session is alive (a lease renewal). That takes
    /// one round trip to the leader, and a second unless the two form a quorum. With Apache servers in the ensemble, the
    /// first waits behind replication traffic, and the second takes as long as a write.
    fn renewal_us(&self, params: &Parameters, server: u8) -> Us {
        let is_observer = server > params.servers;
        let hops = 1
            + u64::from(params.servers > 3 || is_observer)
            + u64::from(is_observer && params.observer_masters);
        match params
            .like_apache
            .iter()
            .any(|sid| *sid <= params.all_servers())
        {
            true if hops == 1 => self.round_trip_us() + 2 * self.backlog_us(),
            true => hops * self.round_trip_us() + self.write_us(),
            false => hops * self.round_trip_us(),
        }
    }

    /// Whether the degradations are mild enough that `client` must stay connected. That needs both of:
    /// - A write takes at most a sixth of the session timeout, because the client's pings queue behind its writes.
    /// - A lease renewal takes at most a fifth. A client without a lock needs no renewal if its server's heartbeats
    ///   report the session to the leader within half of the timeout.
    pub(super) fn is_healthy(&self, params: &Parameters, client: &ClientPlan) -> bool {
        let is_quick = |us, parts: u64| us + self.throttle_us <= client.timeout_us / parts;
        let touch_us = params.tick_ms * 500 + self.round_trip_us() + self.backlog_us();
        let needs_no_lease = !client.holds_lock && touch_us <= client.timeout_us / 2;
        (!client.profile.writes() || is_quick(self.write_us(), 6))
            && (needs_no_lease || is_quick(self.renewal_us(params, client.server), 5))
    }

    /// Whether a client that has lost its session can open another and take its lock before it times out.
    pub(super) fn allows_new_session(&self, timeout_us: Us) -> bool {
        self.write_us() <= timeout_us / 6
    }

    /// The time in which a client learns that its session has expired, opens another, and takes its lock.
    pub(super) fn reconnect_us(&self) -> Us {
        4 * (PAUSE_US + self.write_us())
    }

    /// The longest time between two replies to a client that must stay connected.
    pub(super) fn reply_gap_max_us(&self, params: &Parameters, client: &ClientPlan) -> Us {
        let pause_us = 3 * PAUSE_US + self.bulk.map_or(0, |bulk| bulk.pause_us);
        let write_us = if client.profile.writes() {
            self.write_us()
        } else {
            0
        };
        pause_us + 2 * (write_us + self.renewal_us(params, client.server))
    }
}
