//! Gray failures: a server keeps running, but its disk is slow or hangs, or one of its ports drops traffic in one
//! direction.

use crate::context::{Port, PortLoss};
use crate::event::{DrillStep, Event};
use crate::invariants::failover::FailoverExpectation;
use crate::queue::Us;
use crate::server::disk::Crash;
use crate::workload::Mode;
use crate::world::World;

/// Maximum gap between successful writes during a gray failure that leaves a healthy quorum.
const WRITE_GAP_MAX_US: Us = 10_000_000;

/// Duration of a gray failure drill. Longer than `WRITE_GAP_MAX_US`, so that waiting for the failure to end is not
/// enough.
const DRILL_US: Us = 11_000_000;

/// Maximum time from a hang of the leader's disk until there is a new leader. Covers half of `syncLimit`, the next
/// write, and a leadership transfer or an election.
const STEP_DOWN_MAX_US: Us = 8_000_000;

impl World {
    /// Hangs the disk of server `sid` for `us`: operations started in that period complete only after it.
    pub(crate) fn hang_disk(&mut self, sid: u8, us: Us) {
        self.cx.hung_disks.insert(sid, self.cx.q.now() + us);
    }

    /// Drops one direction of traffic on a random port of server `sid` for `us`, and returns that port.
    pub(crate) fn drop_one_direction(&mut self, sid: u8, us: Us) -> Port {
        let dice = &mut self.cx.dice;
        let port = if dice.percent(70) {
            Port::Quorum
        } else {
            Port::Election
        };
        self.cx.port_loss = Some(PortLoss {
            sid,
            port,
            is_inbound: dice.percent(50),
            until: self.cx.q.now() + us,
        });
        port
    }

    /// Whether this run limits the bytes that may be queued for a disk, so that a leader with a hung disk soon stops proposing.
    pub(crate) fn has_small_backlog(&self) -> bool {
        self.cx.params.disk_backlog_bytes < u64::MAX
    }

    /// Starts a drill in which one server has a gray failure or all clients send large requests. Writes must keep
    /// succeeding.
    pub(crate) fn gray_drill(&mut self, leader: u8) {
        let (now, sids) = (self.cx.q.now(), self.sids());
        let sid = match self.scenario_dice.percent(60) {
            true => leader,
            false => self.scenario_dice.pick(&sids).unwrap_or(leader),
        };
        let kind = self
            .scenario_dice
            .between(u64::from(self.has_small_backlog()), 9);
        for client in self.clients.values_mut() {
            client.workload.set_mode(Mode::Random);
            client.workload.extra_read_percent = 0;
            client.workload.heavy_until = if kind == 0 { now + DRILL_US / 3 } else { 0 };
        }
        self.cx
            .checks
            .failover
            .expect(FailoverExpectation::Anything);
        match kind {
            0 => self.cx.checks.failover.expect(FailoverExpectation::Steady),
            1 => {
                let factor = self.scenario_dice.log_uniform(20, 1_000);
                self.cx.slow_disks.insert(sid, factor);
                self.cx.q.after(DRILL_US, Event::SlowDiskEnd { sid });
            }
            2..=4 => {
                self.hang_disk(sid, DRILL_US);
                if sid == leader && self.has_small_backlog() {
                    let failover = &mut self.cx.checks.failover;
                    failover.expect(FailoverExpectation::Within(STEP_DOWN_MAX_US));
                    failover.on_server_lost(sid, now);
                }
            }
            _ => {
                self.silent_losses += 2;
                // A broken election port matters only during an election, so force one by killing the leader.
                if self.drop_one_direction(sid, DRILL_US) == Port::Election {
                    self.crash(leader, Crash::Process, Some(100_000));
                }
            }
        }
        let liveness = &mut self.cx.checks.liveness;
        liveness.expect_writes(now, WRITE_GAP_MAX_US, now + DRILL_US);
        // Delay the next drill, because the last operation on a slow disk can complete long after the fault ends.
        self.cx
            .q
            .after(DRILL_US + 6_000_000, Event::Drill(DrillStep::Next));
    }
}
