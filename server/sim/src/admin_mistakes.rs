//! Simulates administrator mistakes, one at a time, in addition to the random faults.
//!
//! - A single member is restored from a backup. Like a disk loss, this is safe at any time.
//! - A member's data directory is replaced by a stale copy.
//! - A follower's machine is cloned, including its server id.
//!
//! A server cannot detect a stale copy or a clone until it has contacted a leader. These two mistakes are therefore
//! made only in a healthy ensemble, and other faults are suspended until the server is back in sync or has been
//! rejected.

use zk_core::Database;
use zk_storage::mem_fs::MemFs;

use crate::context::ClonedServer;
use crate::event::{Event, MistakeStep};
use crate::invariants::{CheckResult, ensure};
use crate::queue::Us;
use crate::server::disk::Crash;
use crate::world::World;

const POLL_US: Us = 20_000;

/// Time to wait for already scheduled faults and connection stalls to pass before checking the ensemble's health.
const SETTLE_US: Us = 2_100_000;

/// Time for which a cloned server keeps running.
const CLONE_US: Us = 1_000_000;

/// Maximum time to wait for the ensemble to become healthy.
const HEALTHY_MAX_US: Us = 15_000_000;

impl World {
    /// Schedules the first mistake, and stops the spare machine, which is used only as a clone.
    pub(crate) fn schedule_mistakes(&mut self, after_us: Us) {
        self.set_spare_stopped(true);
        self.schedule_mistake_step(after_us, MistakeStep::Choose);
    }

    fn schedule_mistake_step(&mut self, after_us: Us, step: MistakeStep) {
        self.cx.q.after(after_us, Event::Mistake(step));
    }

    fn schedule_when_healthy(&mut self, after_us: Us, step: MistakeStep) {
        let until = self.cx.q.now() + HEALTHY_MAX_US;
        self.schedule_mistake_step(after_us, MistakeStep::WhenHealthy(Box::new(step), until));
    }

    fn spare(&self) -> u8 {
        self.cx.params.all_servers()
    }

    fn set_spare_stopped(&mut self, is_stopped: bool) {
        let spare = self.spare();
        if let Some(server) = self.servers.get_mut(&spare) {
            server.crash(&mut self.cx, Crash::Process);
            server.is_stopped = is_stopped;
        }
    }

    fn members(&self) -> Vec<u8> {
        (1..=self.cx.params.servers).collect()
    }

    fn is_healthy(&self) -> bool {
        let checks = &self.cx.checks;
        let serves = |sid: &u8| {
            checks.is_current(*sid) && self.servers.get(sid).is_some_and(|server| !server.paused)
        };
        self.partitions.is_empty()
            && self.cx.slow_disks.is_empty()
            && checks.replaced_disks.is_empty()
            && self.members().iter().all(serves)
    }

    pub(crate) fn mistake(&mut self, step: MistakeStep) -> CheckResult {
        if !self.cx.faults_enabled {
            return Ok(());
        }
        let now = self.cx.q.now();
        match step {
            MistakeStep::Choose => self.choose_mistake(),
            MistakeStep::RestoreOne(backup) => self.restore_one(&backup)?,
            MistakeStep::SuspendFaults(then) => {
                (self.faults_suspended, self.no_faults_until) = (true, Us::MAX);
                self.cx.blackout_armed = false;
                self.cx.has_crash_points = false;
                self.cx.net.heal();
                self.schedule_when_healthy(SETTLE_US, *then);
            }
            MistakeStep::WhenHealthy(then, _) if self.is_healthy() => return self.mistake(*then),
            MistakeStep::WhenHealthy(then, until) => {
                ensure(now < until, "liveness", || {
                    "without faults, not all members serve".into()
                })?;
                self.schedule_mistake_step(POLL_US, MistakeStep::WhenHealthy(then, until));
            }
            MistakeStep::OldCopy(sid, copy) => {
                self.replace_disk(sid, copy, "an old copy");
                self.schedule_when_healthy(POLL_US, MistakeStep::End);
            }
            MistakeStep::StartClone => self.start_clone(),
            MistakeStep::End => {
                self.set_spare_stopped(true);
                self.cx.clone = None;
                self.cx.has_crash_points = true;
                (self.faults_suspended, self.no_faults_until) = (false, 0);
                self.cx.net.faults = self.cx.params.link_faults;
                self.schedule_mistake_step(1_000_000, MistakeStep::Choose);
            }
        }
        Ok(())
    }

    fn choose_mistake(&mut self) {
        let members = self.members();
        let sid = self.operation_dice.pick(&members).unwrap_or(1);
        let quietly = |step| MistakeStep::SuspendFaults(Box::new(step));
        let step = match self.operation_dice.below(4) {
            _ if !self.cx.checks.replaced_disks.is_empty() => None,
            0 => Some(quietly(MistakeStep::StartClone)),
            1 => self
                .servers
                .get(&sid)
                .map(|server| quietly(MistakeStep::OldCopy(sid, server.fs.copy()))),
            _ => self
                .take_backup()
                .map(Box::new)
                .map(MistakeStep::RestoreOne),
        };
        let after_us = self.operation_dice.between(POLL_US, 1_000_000);
        self.schedule_mistake_step(after_us, step.unwrap_or(MistakeStep::Choose));
    }

    fn restore_one(&mut self, backup: &Database) -> CheckResult {
        let members = self.members();
        let durability = &self.cx.checks.durability;
        // Require all members to have data. Otherwise the restored server and an empty one could form a majority that
        // adopts the backup.
        let all_have_data = members
            .iter()
            .all(|sid| durability.end(*sid).counter() != 0);
        if let Some(sid) = self.operation_dice.pick(&members).filter(|_| all_have_data) {
            let (disk, _) = self.restored_disk(backup)?;
            self.replace_disk(sid, disk, "a restored backup");
        }
        self.schedule_mistake_step(1_000_000, MistakeStep::Choose);
        Ok(())
    }

    fn replace_disk(&mut self, sid: u8, disk: MemFs, what: &'static str) {
        let downtime_us = self.operation_dice.between(10_000, 500_000);
        self.crash(sid, Crash::Process, Some(downtime_us));
        if let Some(server) = self.servers.get_mut(&sid) {
            server.fs = disk;
        }
        self.note_mistake(sid, what);
        let checks = &mut self.cx.checks;
        checks.on_disk_damaged(sid);
        checks.replaced_disks.insert(sid);
    }

    fn start_clone(&mut self) {
        let (machine, leader) = (self.spare(), self.leader());
        let followers: Vec<u8> = self
            .members()
            .into_iter()
            .filter(|sid| Some(*sid) != leader)
            .collect();
        let id = self.operation_dice.pick(&followers).unwrap_or(1);
        let disk = self.servers.get(&id).map(|server| server.fs.copy());
        self.set_spare_stopped(false);
        if let (Some(server), Some(disk)) = (self.servers.get_mut(&machine), disk) {
            server.fs = disk;
        }
        self.note_mistake(machine, "a clone");
        self.cx.clone = Some(ClonedServer { machine, id });
        self.cx.q.after(0, Event::Start { sid: machine });
        self.schedule_mistake_step(CLONE_US, MistakeStep::End);
    }

    /// Records in the trace and the invariant checkers that the disk of machine `sid` was replaced.
    fn note_mistake(&mut self, sid: u8, what: &'static str) {
        let checks = &mut self.cx.checks;
        checks.counts.mistakes += 1;
        checks.durability.forget(sid);
        checks.epochs.forget(sid);
        let now = self.cx.q.now();
        self.cx
            .trace
            .record(now, "mistake", u64::from(sid), &[], || what.to_owned());
    }
}
