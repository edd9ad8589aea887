//! Gives the servers small volumes and memory limits, and lets other programs fill the volumes.
//!
//! Three oracles apply. `storage`: no write fails for lack of space. `acknowledged writes`: purges and checkpoints lose
//! nothing. `liveness`: once the foreign files and the large znodes are deleted, writes succeed and all servers agree,
//! with no volume enlarged unless its log was full.

use zk_core::Input;
use zk_storage::Fs;

use crate::event::Event;
use crate::invariants::CheckResult;
use crate::world::World;

impl World {
    /// Gives all servers volumes of the same random size, and in some runs schedules other programs to fill them.
    pub(crate) fn mount_volumes(&mut self) {
        let storage = &self.cx.params.storage;
        let factor = if storage.config.snap_retain == usize::MAX {
            4
        } else {
            1
        };
        for root in storage.roots() {
            let size = factor * self.operation_dice.between(800_000, 2_000_000);
            self.servers
                .values()
                .for_each(|server| server.fs.mount(root, size));
        }
        if self.operation_dice.percent(60) {
            self.cx.q.after(1_000_000, Event::Squeeze);
        }
    }

    /// Resizes another program's file on one server's volume or changes its memory limit, and schedules the next change.
    pub(crate) fn squeeze(&mut self) -> CheckResult {
        if !self.cx.faults_enabled {
            self.cx.q.after(500_000, Event::Squeeze);
            self.relieve_volumes();
            return Ok(());
        }
        let (sids, cx, dice) = (self.sids(), &mut self.cx, &mut self.operation_dice);
        let server = dice.pick(&sids).and_then(|sid| self.servers.get_mut(&sid));
        let Some(server) = server else {
            return Ok(());
        };
        cx.q.after(dice.between(100_000, 1_500_000), Event::Squeeze);
        if dice.percent(30) && !server.paused {
            let input = Input::MemoryCapacity(dice.log_uniform(400_000, 2_000_000));
            return server.run(cx, |peer, now, out| peer.handle(now, input, out));
        }
        let free = dice.pick(&[0, 200_000, u64::MAX, u64::MAX]).unwrap_or(0);
        if let Some(root) = dice.pick(&cx.params.storage.roots()) {
            let text = || format!("leaves {free} bytes of {}", root.display());
            cx.trace
                .record(cx.q.now(), "foreign", u64::from(server.sid), &[], text);
            server.fs.leave_free(root, free);
        }
        Ok(())
    }

    /// Frees disk space as an administrator would: removes other programs' files and the old data that servers have moved
    /// to subdirectories, and enlarges the volumes of a server whose log was full or is never purged.
    fn relieve_volumes(&self) {
        let storage = &self.cx.params.storage;
        for server in self.servers.values() {
            let fs = &server.fs;
            for root in storage.roots() {
                fs.leave_free(root, u64::MAX);
                for dir in fs.subdirs(&root.join("version-2")) {
                    assert!(fs.remove_tree(&dir).is_ok(), "a healed disk fails");
                }
                if server.had_full_log || storage.config.snap_retain == usize::MAX {
                    fs.mount(root, 1 << 30);
                }
            }
        }
    }
}
