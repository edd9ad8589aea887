//! The procedures of the administrator. None of them looks at the state of the servers first.

use std::collections::BTreeSet;

use super::{Administrator, ELECTION_US};
use crate::invariants::CheckResult;
use crate::writer::Activity;

impl Administrator<'_> {
    /// Performs a random administrative procedure, and runs the simulation for a while.
    pub(super) fn perform_procedure(&mut self) -> CheckResult {
        let sid = self.pick(self.members.clone()).unwrap_or(1);
        match self.world.operation_dice.below(8) {
            0 | 1 => self.wipe()?,
            2 => self.copy_to(sid)?,
            3 => self.rename(sid)?,
            4 => self.join_after_a_trial()?,
            5 => self.resize()?,
            6 => self.use_each_alone()?,
            _ => {
                self.note(sid, "stop");
                self.stop([sid])?;
            }
        }
        let us = self.world.operation_dice.between(500_000, ELECTION_US);
        self.let_clients_in(us)
    }

    fn some(&mut self, machines: impl IntoIterator<Item = u8>) -> BTreeSet<u8> {
        machines.into_iter().filter(|_| self.percent(60)).collect()
    }

    fn machines(&self) -> Vec<u8> {
        self.world.servers.keys().copied().collect()
    }

    /// Erases the data of some members. The others may be down meanwhile.
    fn wipe(&mut self) -> CheckResult {
        let wiped = self.some(self.members.clone());
        let stops_all = self.percent(50);
        self.stop(if stops_all {
            self.machines()
        } else {
            Vec::new()
        })?;
        self.stop(wiped.clone())?;
        for sid in &wiped {
            self.note(*sid, "wipe");
            self.move_data_away(*sid);
        }
        self.start(wiped);
        Ok(())
    }

    fn copy_directory(&mut self, from: u8, to: u8) {
        let copy = self.world.servers.get(&from).map(|server| server.fs.copy());
        if let (Some(copy), Some(server)) = (copy, self.world.servers.get_mut(&to)) {
            server.fs = copy;
        }
        let writes = self.held.get(&from).cloned().unwrap_or_default();
        self.held.insert(to, writes);
    }

    /// Replaces the data directory of member `sid` with a copy from a random machine, which may be running or no longer
    /// be a member.
    fn copy_to(&mut self, sid: u8) -> CheckResult {
        let from = self.pick(self.machines()).unwrap_or(sid);
        self.note(sid, &format!("copy from {from}"));
        self.stop([sid])?;
        self.copy_directory(from, sid);
        self.start([sid]);
        Ok(())
    }

    /// Moves a member's directory to a machine with another id.
    fn rename(&mut self, sid: u8) -> CheckResult {
        let mut spares = self.machines();
        spares.retain(|spare| !self.members.contains(spare));
        let Some(spare) = self.pick(spares) else {
            return Ok(());
        };
        self.note(sid, &format!("rename to {spare}"));
        self.stop([sid])?;
        self.copy_directory(sid, spare);
        let others = self.members.iter().copied().filter(|other| *other != sid);
        self.change_members(others.chain([spare]).collect())
    }

    /// Reinstalls some machines, runs each of them alone, and then makes them members.
    fn join_after_a_trial(&mut self) -> CheckResult {
        let tried = self.some(self.machines());
        self.stop(tried.clone())?;
        for sid in &tried {
            self.note(*sid, "try alone");
            self.move_data_away(*sid);
            let own_line = self.percent(25).then_some(*sid);
            self.start_with(*sid, &own_line.into_iter().collect());
        }
        self.let_clients_in(ELECTION_US)?;
        self.stop(tried.clone())?;
        self.change_members(&self.members | &tried)
    }

    /// Installs each member anew, and lets clients write to it alone, before all of them start as an ensemble.
    fn use_each_alone(&mut self) -> CheckResult {
        self.stop(self.machines())?;
        for sid in self.members.clone() {
            self.note(sid, "use alone");
            self.move_data_away(sid);
            self.start_with(sid, &BTreeSet::new());
            self.run_with(Activity::Writes, ELECTION_US)?;
            self.stop([sid])?;
        }
        self.start(self.members.clone());
        Ok(())
    }

    /// Makes a random set of machines the new member list. Added machines keep their existing data.
    fn resize(&mut self) -> CheckResult {
        let members = self.some(self.machines());
        match members.is_empty() {
            true => Ok(()),
            false => self.change_members(members),
        }
    }

    /// Changes the member list to `members`: stops the removed servers and restarts the others, together or one at a time.
    fn change_members(&mut self, members: BTreeSet<u8>) -> CheckResult {
        self.stop(&self.members - &members)?;
        self.members = members;
        let in_turn = self.percent(50);
        self.note(
            0,
            if in_turn {
                "restart in turn"
            } else {
                "restart"
            },
        );
        for sid in self.members.clone() {
            self.stop([sid])?;
            self.start([sid]);
            if in_turn {
                self.let_clients_in(ELECTION_US / 2)?;
            }
        }
        Ok(())
    }
}
