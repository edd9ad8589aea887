//! Drills: single faults or planned operations applied to a healthy ensemble, one at a time.
//!
//! A drill crashes or isolates the leader, pauses processes, or performs a rolling restart. Clients are idle during
//! most drills. Each drill first gives the `failover` invariant the maximum time that the ensemble may be without a
//! leader.

use zk_core::{ElectionCause, Input};
use zk_wire::election::ServerState;

use crate::event::{DrillStep, Event};
use crate::fault_injection::links_between;
use crate::invariants::CheckResult;
use crate::invariants::failover::FailoverExpectation;
use crate::queue::Us;
use crate::routing::StaleName;
use crate::server::disk::Crash;
use crate::workload::Mode;
use crate::world::World;

/// Polling interval while a drill waits for a condition.
const POLL_US: Us = 10_000;

/// Maximum time without a leader after the leader fails. Covers failure detection on all servers and an election.
const FAILOVER_MAX_US: Us = 2_500_000;

/// Maximum time without a leader during a planned restart, excluding network delay.
const PLANNED_MAX_US: Us = 200_000;

/// Number of sequential message delays from a leadership transfer request until the new leader serves its first client.
const TRANSFER_HOPS: Us = 12;

/// Timeout of the leadership transfer that precedes a planned restart of the leader.
const TRANSFER_TIMEOUT_MS: u64 = 2_000;

/// The longest time for which a name resolves to the old address of a restarted server.
const DNS_CACHE_US: Us = 3_000_000;

impl World {
    fn next_step(&mut self, us: Us, step: DrillStep) {
        self.cx.q.after(us, Event::Drill(step));
    }

    /// Returns the state of server `sid` and whether it is serving, or `None` if it is down.
    fn role(&self, sid: u8) -> Option<(ServerState, bool)> {
        let process = self.servers.get(&sid)?.process.as_ref()?;
        let status = process.peer.status();
        Some((status.state, status.serving))
    }

    fn all_serve(&self) -> bool {
        let serves = |server: &crate::server::Server| {
            let role = self.role(server.sid);
            !server.paused
                && self.cx.checks.is_current(server.sid)
                && role.is_some_and(|(_, serving)| serving)
        };
        self.partitions.is_empty() && self.servers.values().all(serves)
    }

    fn has_stale_names(&self) -> bool {
        let now = self.cx.q.now();
        self.cx
            .routing
            .stale_names
            .values()
            .any(|name| name.until > now)
    }

    pub(crate) fn drill(&mut self, step: DrillStep) -> CheckResult {
        if !self.cx.faults_enabled {
            return Ok(());
        }
        match step {
            // Two leader losses in a row can double the heartbeat timeout for a while. Wait, because the time limits
            // assume the normal timeout.
            DrillStep::Next if self.silent_losses >= 2 => {
                self.silent_losses = 0;
                self.next_step(4_000 * self.cx.params.heartbeat_timeout_ms, DrillStep::Next);
            }
            DrillStep::Next
                if self.all_serve()
                    && !(self.cx.routing.is_behind_nat && self.has_stale_names()) =>
            {
                self.begin_drill()
            }
            DrillStep::Next => self.next_step(POLL_US, DrillStep::Next),
            DrillStep::Restart(left) => return self.restart(left),
            DrillStep::Leave(left) => return self.leave(left),
            DrillStep::Starve { until } => self.starve_cpu(until),
        }
        Ok(())
    }

    fn begin_drill(&mut self) {
        let Some(leader) = self.leader() else {
            return self.next_step(POLL_US, DrillStep::Next);
        };
        self.cx.checks.counts.drills += 1;
        // A run with a small disk backlog limit has only gray failure drills, because the backlog would overflow after a
        // process pause.
        if self.has_small_backlog() || self.scenario_dice.percent(20) {
            return self.gray_drill(leader);
        }
        let quiet = self.scenario_dice.percent(70);
        for client in self.clients.values_mut() {
            let mode = if quiet { Mode::Quiet } else { Mode::Random };
            client.workload.set_mode(mode);
        }
        let (sids, now) = (self.sids(), self.cx.q.now());
        let which = self.scenario_dice.between(0, 10);
        self.cx
            .trace
            .record(now, "drill", which, &[u8::from(quiet)], || {
                format!("quiet: {quiet}")
            });
        self.silent_losses += u8::from(matches!(which, 0 | 1 | 10));
        let duration_us = self.scenario_dice.between(3_000_000, 5_000_000);
        let failover = &mut self.cx.checks.failover;
        match which {
            0 => {
                failover.expect(FailoverExpectation::Within(FAILOVER_MAX_US));
                self.crash(leader, Crash::Power, Some(duration_us));
                self.next_step(duration_us, DrillStep::Next);
            }
            10 => {
                // The leader reboots before the failure detector fires, and may have lost unsynced writes.
                failover.expect(FailoverExpectation::Within(FAILOVER_MAX_US));
                let downtime_us = self.scenario_dice.between(100_000, 1_900_000);
                self.crash(leader, Crash::Power, Some(downtime_us));
                self.next_step(downtime_us + FAILOVER_MAX_US, DrillStep::Next);
            }
            1 => {
                failover.expect(FailoverExpectation::Within(FAILOVER_MAX_US));
                failover.on_server_lost(leader, now);
                self.partition(links_between(&[leader], &sids), duration_us);
                self.next_step(duration_us, DrillStep::Next);
            }
            2 | 3 => {
                failover.expect(FailoverExpectation::Steady);
                let sid = self.scenario_dice.pick(&sids).unwrap_or(leader);
                self.pause_for(sid, 1_500_000);
                self.next_step(2_500_000, DrillStep::Next);
            }
            4 => {
                failover.expect(FailoverExpectation::Steady);
                for sid in sids {
                    self.pause_for(sid, duration_us);
                }
                self.next_step(duration_us + 1_000_000, DrillStep::Next);
            }
            5 => {
                failover.expect(FailoverExpectation::Steady);
                self.starve_cpu(now + duration_us);
            }
            _ => {
                let (_, delay_us) = self.cx.params.delay_us;
                let max = PLANNED_MAX_US + TRANSFER_HOPS * delay_us;
                failover.expect(FailoverExpectation::Within(max));
                let order = self.restart_order(sids, leader);
                self.next_step(0, DrillStep::Restart(order));
            }
        }
    }

    /// Chooses the order of a rolling restart: usually the leader last, as the Kubernetes operator does, otherwise a
    /// random rotation.
    fn restart_order(&mut self, mut order: Vec<u8>, leader: u8) -> Vec<u8> {
        let by = self.scenario_dice.below(order.len());
        order.rotate_left(by);
        if self.scenario_dice.percent(60) {
            order.retain(|sid| *sid != leader);
            order.push(leader);
        }
        order
    }

    pub(crate) fn pause_for(&mut self, sid: u8, us: Us) {
        if let Some(server) = self.servers.get_mut(&sid)
            && server.process.is_some()
            && !std::mem::replace(&mut server.paused, true)
        {
            self.cx.q.after(us, Event::Resume { sid });
        }
    }

    /// Simulates CPU starvation by pausing random servers briefly until `until`.
    fn starve_cpu(&mut self, until: Us) {
        if self.cx.q.now() >= until {
            return self.next_step(1_500_000, DrillStep::Next);
        }
        let sids = self.sids();
        if let Some(sid) = self.scenario_dice.pick(&sids) {
            let us = self.scenario_dice.between(10_000, 700_000);
            self.pause_for(sid, us);
        }
        let us = self.scenario_dice.between(10_000, 150_000);
        self.next_step(us, DrillStep::Starve { until });
    }

    /// Restarts the first server in `left` once all servers are serving. A leader transfers its leadership first.
    fn restart(&mut self, left: Vec<u8>) -> CheckResult {
        let Some(sid) = left.first().copied() else {
            self.next_step(500_000, DrillStep::Next);
            return Ok(());
        };
        if !self.all_serve() {
            self.next_step(POLL_US, DrillStep::Restart(left));
            return Ok(());
        }
        if self
            .role(sid)
            .is_none_or(|(state, _)| state != ServerState::Leading)
        {
            return self.stop(left);
        }
        // While DNS caches are stale, the transfer may have to wait. The outage is then timed from the leader's
        // step-down, not from this request.
        let now = self.cx.q.now();
        if !self.has_stale_names() {
            self.cx.checks.failover.on_server_lost(sid, now);
        }
        self.next_step(POLL_US, DrillStep::Leave(left));
        self.request_transfer(sid)
    }

    fn request_transfer(&mut self, sid: u8) -> CheckResult {
        self.send_input(
            sid,
            Input::Transfer {
                to: None,
                timeout_ms: TRANSFER_TIMEOUT_MS,
                cause: ElectionCause::Transfer,
            },
        )
    }

    /// Stops the former leader, which is first in `left`, once its successor has a quorum without it.
    fn leave(&mut self, left: Vec<u8>) -> CheckResult {
        let Some(sid) = left.first().copied() else {
            return Ok(());
        };
        if self.cx.may_leave.remove(&sid) {
            return self.stop(left);
        }
        self.next_step(POLL_US, DrillStep::Leave(left));
        match self.role(sid) {
            Some((ServerState::Following, true)) => self.send_input(sid, Input::Leave),
            Some((ServerState::Leading, true)) => self.request_transfer(sid),
            _ => Ok(()),
        }
    }

    fn stop(&mut self, mut left: Vec<u8>) -> CheckResult {
        if left.is_empty() {
            return Ok(());
        }
        let sid = left.remove(0);
        let downtime_us = self.scenario_dice.between(100_000, 1_000_000);
        self.crash(sid, Crash::Process, Some(downtime_us));
        if self.scenario_dice.percent(30) {
            self.change_address(sid, downtime_us);
        }
        self.next_step(downtime_us + POLL_US, DrillStep::Restart(left));
        Ok(())
    }

    /// Gives the server `sid` a new address, as a new pod gets. Each other server has its own DNS cache.
    fn change_address(&mut self, sid: u8, downtime_us: Us) {
        for other in self.sids() {
            let cached_us = downtime_us + self.scenario_dice.between(0, DNS_CACHE_US);
            let until = self.cx.q.now() + cached_us;
            let machine = None;
            self.cx
                .routing
                .stale_names
                .insert((other, sid), StaleName { until, machine });
        }
    }
}
