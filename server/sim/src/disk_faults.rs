//! Chooses the servers whose disks are damaged, and tells the checkers what each fault permits.
//!
//! In most runs, a majority of the voters keeps intact disks and all damage is detectable, so every invariant must
//! hold. A disaster run (`disasters.rs`) has neither limit.

use std::path::Path;

use zk_storage::{Fs, FsFile};

use crate::disk_damage::{Damage, Detection, MARK};
use crate::event::Event;
use crate::invariants::CheckResult;
use crate::queue::Us;
use crate::server::disk::Crash;
use crate::world::World;

impl World {
    /// Injects a disk fault, and schedules the next one.
    pub(crate) fn disk_fault(&mut self) -> CheckResult {
        if !self.cx.faults_enabled {
            return Ok(());
        }
        let sids = self.sids();
        let gap = self.cx.disk_dice.between(500_000, 4_000_000);
        self.cx.q.after(gap, Event::DiskFault);
        if self.cx.checks.may_fork && self.cx.disk_dice.percent(60) {
            self.disaster()?;
        } else if let Some(sid) = self.cx.disk_dice.pick(&sids) {
            self.damage_disk(sid, 1_500_000, false)?;
        }
        for server in self.servers.values_mut() {
            if self.cx.disk_dice.percent(70) {
                server.old_copy = server.fs.copy();
            }
        }
        Ok(())
    }

    /// Stops server `sid` for up to `down_max_us` and damages its disk, if the run permits that now.
    pub(crate) fn damage_disk(&mut self, sid: u8, down_max_us: Us, empties: bool) -> CheckResult {
        if !self.may_damage(sid) {
            return Ok(());
        }
        let down_us = self.cx.disk_dice.log_uniform(10_000, down_max_us);
        self.stop_randomly(sid, down_us)?;
        self.check_copies()?;
        let (cx, Some(server)) = (&mut self.cx, self.servers.get_mut(&sid)) else {
            return Ok(());
        };
        let mut damage = Damage::draw(&mut cx.disk_dice, &server.fs, &server.old_copy);
        let is_detectable =
            damage.detection == Detection::Complete && !cx.checks.damage.mark_lags(sid);
        // Apache has neither `quorate.mark` nor a timeline file, so it can detect only the loss of the whole disk.
        let is_apache = cx.params.like_apache.contains(&sid);
        if empties || is_apache || !is_detectable && !cx.checks.may_fork {
            damage = Damage::empty_disk();
        }
        server.fs = damage.fs;
        let text = || format!("{} ({:?})", damage.description, damage.detection);
        cx.trace
            .record(cx.q.now(), "disk", u64::from(sid), &[], text);
        cx.checks.counts.faults += 1;
        cx.checks.counts.damaged_disks += 1;
        cx.checks.on_disk_damaged(sid);
        if cx.checks.may_fork {
            self.assess_damage(sid, damage.detection);
        } else if let Ok(mut mark) = server.fs.open_write(Path::new(MARK)) {
            // Write the page cache back, so that a power loss before the restart cannot hide the damage.
            let result = mark.sync();
            assert!(result.is_ok(), "a stopped server's disk fails");
        }
        Ok(())
    }

    fn may_damage(&self, sid: u8) -> bool {
        let (cx, voters) = (&self.cx, self.cx.voters());
        let durability = &cx.checks.durability;
        let others = voters
            .iter()
            .filter(|other| **other != sid && durability.is_intact(**other));
        let is_tolerated = match cx.checks.may_fork {
            // A sole voter refuses to start with damaged files.
            true => voters != [sid],
            false => others.count() * 2 > voters.len(),
        };
        // Damage a disk only once between two recoveries, because `Detection` predicts what a server notices for a single
        // fault only.
        let is_pending = cx.checks.damage.has_unread_damage(sid);
        let is_due = cx.faults_enabled && cx.q.now() >= self.no_faults_until;
        is_due && is_tolerated && !is_pending && cx.checks.counts.elections > 0
    }

    /// Ends the process of server `sid` by a clean stop, a kill or a power loss.
    pub(crate) fn stop_randomly(&mut self, sid: u8, down_us: Us) -> CheckResult {
        let stop_kind = self.cx.disk_dice.below(4);
        if stop_kind < 2
            && let Some(server) = self.servers.get_mut(&sid)
        {
            let result = server.drain_disk(&mut self.cx);
            self.handle_interrupt(sid, result)?;
        }
        let crash = if stop_kind.is_multiple_of(2) {
            Crash::Process
        } else {
            Crash::Power
        };
        self.crash(sid, crash, Some(down_us));
        Ok(())
    }
}
