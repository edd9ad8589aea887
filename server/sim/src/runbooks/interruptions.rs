//! Repeats one procedure of joining or recovery, and interrupts it once each time: first at its first step, then at its
//! second, and so on. A step is an event in which any server sends a quorum packet or requests a disk operation.
//!
//! The oracle `interruption` requires that the running members then serve without an administrator's help.

use std::collections::BTreeSet;

use super::{Administrator, ELECTION_US};
use crate::endpoint::Host;
use crate::invariants::{CheckResult, ensure};
use crate::queue::Us;
use crate::server::disk::Crash;
use crate::writer::Activity;

/// Time within which the running members must serve after a procedure. It covers several failed attempts to lead.
const RECOVERY_MAX_US: Us = 15_000_000;

const POLL_US: Us = 100_000;

/// The time for which an interrupted server is down.
const DOWNTIME_US: Us = 100_000;

#[derive(Debug, Clone, Copy)]
enum Procedure {
    /// Server 3 is dead, and the empty server 4 is added to the member list. The array gives the start order of the live servers.
    JoinBesideDeadVoter([u8; 3]),
    /// Server 3 loses its disk while the others serve.
    ReplaceDisk,
    /// All servers restart. The given number of them keep their disks, and the others start empty.
    RestartWithSurvivors(u8),
}

#[derive(Debug, Clone, Copy)]
enum Fault {
    /// Resets the connections of the server that is joining with an empty disk.
    Reset,
    CrashEmptyServer(Crash),
    CrashLeader(Crash),
}

/// A fault that is injected once, after a given number of protocol steps (quorum packets or disk operations).
#[derive(Debug, Default)]
struct Interruption {
    fault: Option<Fault>,
    empty_server: u8,
    steps_left: u64,
}

impl Administrator<'_> {
    pub(super) fn interrupt_each_step(&mut self) -> CheckResult {
        let dice = &mut self.world.operation_dice;
        let procedure = match dice.below(6) {
            0 => Procedure::ReplaceDisk,
            1 => Procedure::RestartWithSurvivors(1),
            2 => Procedure::RestartWithSurvivors(2),
            3 => Procedure::JoinBesideDeadVoter([1, 2, 4]),
            _ => Procedure::JoinBesideDeadVoter([4, 1, 2]),
        };
        let crash = dice.pick(&[Crash::Process, Crash::Power]);
        let crash = crash.unwrap_or(Crash::Process);
        let fault = match dice.below(4) {
            0 => Fault::CrashEmptyServer(crash),
            1 => Fault::CrashLeader(crash),
            _ => Fault::Reset,
        };
        for steps_left in 0.. {
            self.return_to_three_voters()?;
            let empty_server = match procedure {
                Procedure::JoinBesideDeadVoter(_) => 4,
                Procedure::ReplaceDisk | Procedure::RestartWithSurvivors(_) => 3,
            };
            let mut interruption = Interruption {
                fault: Some(fault),
                empty_server,
                steps_left,
            };
            self.note(0, &format!("{procedure:?} with {interruption:?}"));
            self.perform(procedure, &mut interruption)?;
            if interruption.fault.is_some() {
                break;
            }
        }
        self.return_to_three_voters()
    }

    /// Restarts the ensemble with only the servers 1 to 3 in its member list, and checks that no write is lost.
    fn return_to_three_voters(&mut self) -> CheckResult {
        let three = BTreeSet::from([1, 2, 3]);
        self.start(self.members.clone());
        self.await_service(&self.members.clone())?;
        if self.members != three {
            self.stop(self.members.clone())?;
            self.members = three;
            self.start(self.members.clone());
            self.await_service(&self.members.clone())?;
        }
        self.check_ensemble()
    }

    fn perform(&mut self, procedure: Procedure, interruption: &mut Interruption) -> CheckResult {
        let mut running = self.members.clone();
        match procedure {
            Procedure::JoinBesideDeadVoter(order) => {
                self.stop([3])?;
                self.await_service(&[1, 2].into())?;
                self.move_data_away(4);
                self.members.insert(4);
                running = order.into();
                for sid in order {
                    self.stop([sid])?;
                    self.start([sid]);
                    self.run_despite(ELECTION_US / 4, interruption)?;
                }
            }
            Procedure::ReplaceDisk => {
                self.stop([3])?;
                self.move_data_away(3);
                self.start([3]);
            }
            Procedure::RestartWithSurvivors(survivors) => {
                self.stop(running.clone())?;
                (survivors + 1..=3).for_each(|sid| self.move_data_away(sid));
                self.start(running.clone());
            }
        }
        self.await_service_despite(&running, interruption)
    }

    /// Runs until all `machines` serve.
    pub(super) fn await_service(&mut self, machines: &BTreeSet<u8>) -> CheckResult {
        self.await_service_despite(machines, &mut Interruption::default())
    }

    fn await_service_despite(
        &mut self,
        machines: &BTreeSet<u8>,
        interruption: &mut Interruption,
    ) -> CheckResult {
        for writer in self.world.writers.values_mut() {
            writer.activity = Activity::Absent;
        }
        let end = self.world.cx.q.now() + RECOVERY_MAX_US;
        // A server may still serve for a moment after a fault, so two polls in a row must succeed.
        let mut successes = 0;
        while successes < 2 {
            self.run_despite(POLL_US, interruption)?;
            let serves = |sid: &u8| self.status(*sid).is_some_and(|status| status.serving);
            successes = if machines.iter().all(serves) {
                successes + 1
            } else {
                0
            };
            ensure(self.world.cx.q.now() < end, "interruption", || {
                format!("{machines:?} do not all serve: {}", self.world.describe())
            })?;
        }
        Ok(())
    }

    /// Runs the simulation for `us`, and injects the interruption once its number of protocol steps has passed.
    fn run_despite(&mut self, us: Us, interruption: &mut Interruption) -> CheckResult {
        let end = self.world.cx.q.now() + us;
        while self.world.cx.q.now() < end {
            self.world.cx.has_protocol_step = false;
            self.world.step()?;
            match interruption.steps_left.checked_sub(1) {
                _ if !self.world.cx.has_protocol_step => {}
                Some(left) => interruption.steps_left = left,
                None => self.inject(interruption.fault.take(), interruption.empty_server),
            }
        }
        Ok(())
    }

    fn inject(&mut self, fault: Option<Fault>, empty_server: u8) {
        let Some(fault) = fault else { return };
        self.note(empty_server, &format!("{fault:?}"));
        let world = &mut *self.world;
        match fault {
            Fault::Reset => {
                for other in world.sids() {
                    let (a, b) = (Host::Server(empty_server), Host::Server(other));
                    world.cx.net.reset_between(&mut world.cx.q, a, b, 0);
                }
            }
            Fault::CrashEmptyServer(crash) => world.crash(empty_server, crash, Some(DOWNTIME_US)),
            Fault::CrashLeader(crash) => {
                for sid in world.cx.open_quorum_ports.clone() {
                    world.crash(sid, crash, Some(DOWNTIME_US));
                }
            }
        }
    }
}
