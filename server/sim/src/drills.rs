//! Drills: an ensemble that is well, and one thing that happens to it at a time: a machine is lost, processes
//! stand still, servers are restarted in turn as people do it. Mostly nobody writes meanwhile.
//!
//! What each may cost is said to the invariant `failover` before.

use zk_core::{ElectionCause, Input};
use zk_wire::election::ServerState;

use crate::disk::Crash;
use crate::inflict::between;
use crate::invariants::CheckResult;
use crate::invariants::failover::Expected;
use crate::queue::Us;
use crate::workload::Mode;
use crate::world::{Event, World};

/// Between two looks at what is waited for.
const LOOK_US: Us = 10_000;

/// A loss: until it is noticed, the last heartbeats of the others, and an election.
const LOSS_MAX_US: Us = 2_500_000;

/// A planned restart, beyond what the network takes.
const PLANNED_MAX_US: Us = 200_000;

/// Messages in a row from the word to transfer the leadership to the first client of the next leader.
const MESSAGES: Us = 12;

/// How long a leader may try to transfer the leadership, ms.
const PATIENCE_MS: u64 = 2_000;

/// What is done next.
#[derive(Debug, Clone)]
pub(crate) enum Step {
    /// Another drill, once all is well.
    Next,
    /// The first of these is restarted, then the others.
    Restart(Vec<u8>),
    /// The first of these goes as soon as nothing depends on it.
    Leave(Vec<u8>),
    /// Servers stand still for moments until then.
    Busy { until: Us },
}

impl World {
    fn next_step(&mut self, us: Us, step: Step) {
        self.cx.q.after(us, Event::Drill(step));
    }

    /// The role of a server, and whether it serves.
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
                // It is back before anybody misses it, and may lack what was on its way to the disk.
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
                // The leader last, as the operator does, or in any other turn.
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

    /// A loaded machine lets each process run for moments only.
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

    /// A server is asked to stop: if it leads, it transfers the leadership first.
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

    /// It goes when a quorum follows its successor without it.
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
