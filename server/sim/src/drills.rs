//! Drills: single faults or planned operations applied to a healthy ensemble, one at a time.
//!
//! A drill crashes or isolates the leader, pauses processes, or performs a rolling restart. Clients are idle during
//! most drills. Each drill first gives the `failover` invariant the maximum time that the ensemble may be without a
//! leader.

use zk_core::{ElectionCause, Input};
use zk_wire::election::ServerState;

use crate::disk::Crash;
use crate::inflict::between;
use crate::invariants::CheckResult;
use crate::invariants::failover::Expected;
use crate::queue::Us;
use crate::workload::Mode;
use crate::world::{Event, World};

/// Polling interval while a drill waits for a condition.
const LOOK_US: Us = 10_000;

/// Maximum time without a leader after the leader fails. Covers failure detection on all servers and an election.
const LOSS_MAX_US: Us = 2_500_000;

/// Maximum time without a leader during a planned restart, excluding network delay.
const PLANNED_MAX_US: Us = 200_000;

/// Number of sequential message delays from a leadership transfer request until the new leader serves its first client.
const MESSAGES: Us = 12;

/// Timeout of the leadership transfer that precedes a planned restart of the leader.
const PATIENCE_MS: u64 = 2_000;

/// A scheduled step of a drill.
#[derive(Debug, Clone)]
pub(crate) enum Step {
    /// Starts the next drill as soon as all servers are serving.
    Next,
    /// Restarts the listed servers one after another.
    Restart(Vec<u8>),
    /// Stops the first listed server (the former leader) once it may leave safely, then restarts the others.
    Leave(Vec<u8>),
    /// Pauses random servers briefly, again and again, until the given time.
    Busy { until: Us },
}

impl World {
    fn next_step(&mut self, us: Us, step: Step) {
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
            !server.paused && role.is_some_and(|(_, serving)| serving)
        };
        self.partitions.is_empty() && self.servers.values().all(serves)
    }

    pub(crate) fn drill(&mut self, step: Step) -> CheckResult {
        if !self.cx.faults {
            return Ok(());
        }
        match step {
            Step::Next if self.all_serve() => self.begin_drill(),
            Step::Next => self.next_step(LOOK_US, Step::Next),
            Step::Restart(left) => return self.restart(left),
            Step::Leave(left) => return self.leave(left),
            Step::Busy { until } => self.stay_busy(until),
        }
        Ok(())
    }

    fn begin_drill(&mut self) {
        let Some(leader) = self.leader() else {
            return self.next_step(LOOK_US, Step::Next);
        };
        self.cx.checks.counts.drills += 1;
        if self.scenario_dice.percent(25) {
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
            .note(now, "drill", which, &[u8::from(quiet)], || {
                format!("quiet: {quiet}")
            });
        let away = self.scenario_dice.between(3_000_000, 5_000_000);
        let failover = &mut self.cx.checks.failover;
        match which {
            0 => {
                failover.expect(Expected::Within(LOSS_MAX_US));
                self.crash(leader, Crash::Power, Some(away));
                self.next_step(away, Step::Next);
            }
            10 => {
                // The leader reboots before the failure detector fires, and may have lost unsynced writes.
                failover.expect(Expected::Within(LOSS_MAX_US));
                let away = self.scenario_dice.between(100_000, 1_900_000);
                self.crash(leader, Crash::Power, Some(away));
                self.next_step(away + LOSS_MAX_US, Step::Next);
            }
            1 => {
                failover.expect(Expected::Within(LOSS_MAX_US));
                failover.goes(leader, now);
                self.partition(between(&[leader], &sids), away);
                self.next_step(away, Step::Next);
            }
            2 | 3 => {
                failover.expect(Expected::Steady);
                let sid = self.scenario_dice.pick(&sids).unwrap_or(leader);
                self.stand_still(sid, 1_500_000);
                self.next_step(2_500_000, Step::Next);
            }
            4 => {
                failover.expect(Expected::Steady);
                for sid in sids {
                    self.stand_still(sid, away);
                }
                self.next_step(away + 1_000_000, Step::Next);
            }
            5 => {
                failover.expect(Expected::Steady);
                self.stay_busy(now + away);
            }
            _ => {
                let (_, delay_us) = self.cx.params.delay_us;
                let max = PLANNED_MAX_US + MESSAGES * delay_us;
                failover.expect(Expected::Within(max));
                // Choose the restart order: usually the leader last, as the Kubernetes operator does, otherwise a
                // random rotation.
                let mut turns = sids;
                let by = self.scenario_dice.below(turns.len());
                turns.rotate_left(by);
                if self.scenario_dice.percent(60) {
                    turns.retain(|sid| *sid != leader);
                    turns.push(leader);
                }
                self.next_step(0, Step::Restart(turns));
            }
        }
    }

    fn stand_still(&mut self, sid: u8, us: Us) {
        if let Some(server) = self.servers.get_mut(&sid)
            && server.process.is_some()
            && !std::mem::replace(&mut server.paused, true)
        {
            self.cx.q.after(us, Event::Resume { sid });
        }
    }

    /// Simulates CPU starvation by pausing random servers briefly until `until`.
    fn stay_busy(&mut self, until: Us) {
        if self.cx.q.now() >= until {
            return self.next_step(1_500_000, Step::Next);
        }
        let sids = self.sids();
        if let Some(sid) = self.scenario_dice.pick(&sids) {
            let us = self.scenario_dice.between(10_000, 700_000);
            self.stand_still(sid, us);
        }
        let us = self.scenario_dice.between(10_000, 150_000);
        self.next_step(us, Step::Busy { until });
    }

    /// Restarts the first server in `left` once all servers are serving. A leader transfers its leadership first.
    fn restart(&mut self, left: Vec<u8>) -> CheckResult {
        let Some(sid) = left.first().copied() else {
            self.next_step(500_000, Step::Next);
            return Ok(());
        };
        if !self.all_serve() {
            self.next_step(LOOK_US, Step::Restart(left));
            return Ok(());
        }
        if self
            .role(sid)
            .is_none_or(|(state, _)| state != ServerState::Leading)
        {
            return self.stop(left);
        }
        let now = self.cx.q.now();
        self.cx.checks.failover.goes(sid, now);
        self.next_step(LOOK_US, Step::Leave(left));
        self.tell(
            sid,
            Input::Transfer {
                to: None,
                patience_ms: PATIENCE_MS,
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
        self.next_step(LOOK_US, Step::Leave(left));
        match self.role(sid) {
            Some((ServerState::Following, true)) => self.tell(sid, Input::Leave),
            _ => Ok(()),
        }
    }

    fn stop(&mut self, mut left: Vec<u8>) -> CheckResult {
        if left.is_empty() {
            return Ok(());
        }
        let sid = left.remove(0);
        let away = self.scenario_dice.between(100_000, 1_000_000);
        self.crash(sid, Crash::Process, Some(away));
        self.next_step(away + LOOK_US, Step::Restart(left));
        Ok(())
    }

    fn tell(&mut self, sid: u8, input: Input) -> CheckResult {
        match self.servers.get_mut(&sid) {
            Some(server) => server.run(&mut self.cx, |peer, now, out| peer.handle(now, input, out)),
            None => Ok(()),
        }
    }
}
