//! Gray failures: a server runs and answers, but its disk hangs or one of its ports loses bytes in one direction.

use crate::disk::Crash;
use crate::drills::Step;
use crate::invariants::failover::Expected;
use crate::queue::Us;
use crate::workload::Mode;
use crate::world::{Event, World};

/// Writes must succeed at least this often while a healthy quorum can communicate.
const WRITE_GAP_MAX_US: Us = 10_000_000;

/// How long the failure of a drill lasts: longer than that.
const DRILL_US: Us = 11_000_000;

/// From the hang of the leader's disk to a new leader: half of `syncLimit`, the next write, and a transfer or an election.
const STEP_DOWN_MAX_US: Us = 8_000_000;

/// A port between servers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Port {
    Quorum,
    Election,
}

/// All bytes that one server receives, or all that it sends, on one port are lost.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PortLoss {
    sid: u8,
    port: Port,
    is_inbound: bool,
    until: Us,
}

impl PortLoss {
    /// Whether it drops what `from` sends to `to` at `now`.
    pub(crate) fn drops(self, port: Port, (from, to): (u8, u8), now: Us) -> bool {
        let sid = if self.is_inbound { to } else { from };
        (sid, port) == (self.sid, self.port) && now < self.until
    }
}

impl World {
    /// The disk of a server completes nothing that it begins in the next `us`.
    pub(crate) fn hang_disk(&mut self, sid: u8, us: Us) {
        self.cx.hung_disks.insert(sid, self.cx.q.now() + us);
    }

    /// One port of a server loses one direction for `us`. Returns the port.
    pub(crate) fn lose_one_way(&mut self, sid: u8, us: Us) -> Port {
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

    /// One server of a healthy ensemble becomes sick, or all clients send large requests. Writes must go on.
    pub(crate) fn gray_drill(&mut self, leader: u8) {
        let (now, sids) = (self.cx.q.now(), self.sids());
        let sid = match self.scenario_dice.percent(60) {
            true => leader,
            false => self.scenario_dice.pick(&sids).unwrap_or(leader),
        };
        let kind = self.scenario_dice.between(0, 9);
        for client in self.clients.values_mut() {
            client.workload.set_mode(Mode::Random);
            client.workload.look_percent = 0;
            client.workload.heavy_until = if kind == 0 { now + DRILL_US / 3 } else { 0 };
        }
        self.cx.checks.failover.expect(Expected::Anything);
        match kind {
            0 => self.cx.checks.failover.expect(Expected::Steady),
            1 => {
                let factor = self.scenario_dice.any_scale(20, 1_000);
                self.cx.slow_disks.insert(sid, factor);
                self.cx.q.after(DRILL_US, Event::QuickDisk { sid });
            }
            2..=4 => {
                self.hang_disk(sid, DRILL_US);
                let failover = &mut self.cx.checks.failover;
                if sid == leader {
                    failover.expect(Expected::Within(STEP_DOWN_MAX_US));
                    failover.goes(sid, now);
                }
            }
            _ => {
                // The election port matters only in an election.
                if self.lose_one_way(sid, DRILL_US) == Port::Election {
                    self.crash(leader, Crash::Process, Some(100_000));
                }
            }
        }
        let liveness = &mut self.cx.checks.liveness;
        liveness.expect_writes(now, WRITE_GAP_MAX_US, now + DRILL_US);
        // The last operation of a slow disk may end much later.
        self.cx
            .q
            .after(DRILL_US + 6_000_000, Event::Drill(Step::Next));
    }
}
