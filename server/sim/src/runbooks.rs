//! Simulates an administrator who wipes, copies, renames, joins and resizes servers with static member lists.
//!
//! After a few such procedures, the administrator only follows the advice of the servers (`advice`). Two oracles apply:
//!
//! - `dead end`: the advice leads to one serving ensemble.
//! - `named loss`: that ensemble has every acknowledged write that a member had, unless the advice gave up its data.
//!
//! Two further operations use the same administrator: `interruptions` and `stale_lists`.

mod advice;
mod interruptions;
mod procedures;
mod stale_lists;

use std::collections::{BTreeMap, BTreeSet};

use zk_core::Status;
use zk_wire::Sid;
use zk_wire::membership::Membership;

use crate::disk_damage::is_in_use;
use crate::event::Event;
use crate::invariants::CheckResult;
use crate::invariants::ledger::{Exception, writes_of};
use crate::parameters::Operation;
use crate::queue::Us;
use crate::server::disk::Crash;
use crate::server::settings::{server_spec, write_committed};
use crate::world::World;
use crate::writer::Activity;

/// Time after which an election has ended, or has reported why it cannot.
const ELECTION_US: Us = 3_500_000;

/// Time after which the servers have applied the last writes.
const QUIET_US: Us = 300_000;

/// A simulated administrator: the simulation to act on, and the state that the administrator tracks. Server ids equal
/// machine numbers.
struct Administrator<'a> {
    world: &'a mut World,
    /// The member list that the administrator has written to the servers' config files.
    members: BTreeSet<u8>,
    /// The acknowledged writes that each machine has had, and that the administrator has not deliberately discarded.
    held: BTreeMap<u8, BTreeSet<u32>>,
}

impl World {
    pub(crate) fn run_runbooks(&mut self) -> CheckResult {
        // Wiping and copying disks can lose writes, so turn off the check that every leader has all acknowledged writes.
        self.cx.checks.ledger.except(Exception::AcceptedLoss);
        self.cx.checks.replaces_disks = true;
        let members = (1..=self.cx.params.servers).collect();
        let machines = self.sids();
        let mut admin = Administrator {
            world: self,
            members,
            held: BTreeMap::new(),
        };
        admin.stop(machines)?;
        let operation = admin.world.cx.params.operation;
        if operation == Operation::Interruptions {
            admin.interrupt_each_step()
        } else if operation == Operation::StaleLists {
            admin.restart_with_stale_lists()
        } else {
            admin.perform_random_procedures()
        }
    }
}

/// Returns a static membership config in which all `members` are voters.
fn list_of(members: &BTreeSet<u8>) -> Membership {
    let line = |sid: &u8| (Sid(i64::from(*sid)), server_spec(*sid, false));
    Membership {
        servers: members.iter().map(line).collect(),
        ..Membership::default()
    }
}

impl Administrator<'_> {
    fn perform_random_procedures(&mut self) -> CheckResult {
        if self.percent(70) {
            self.start(self.members.clone());
            self.let_clients_in(ELECTION_US)?;
        }
        for _ in 0..self.world.operation_dice.between(1, 3) {
            for _ in 0..self.world.operation_dice.between(1, 3) {
                self.perform_procedure()?;
            }
            self.follow_advice()?;
        }
        Ok(())
    }

    fn percent(&mut self, percent: u64) -> bool {
        self.world.operation_dice.percent(percent)
    }

    fn pick(&mut self, machines: impl IntoIterator<Item = u8>) -> Option<u8> {
        let machines: Vec<u8> = machines.into_iter().collect();
        self.world.operation_dice.pick(&machines)
    }

    fn note(&mut self, sid: u8, what: &str) {
        let (cx, members) = (&mut self.world.cx, &self.members);
        let text = || format!("{what}; the members are {members:?}");
        (cx.trace).record(cx.q.now(), "runbook", sid.into(), what.as_bytes(), text);
    }

    fn status(&self, sid: u8) -> Option<Status> {
        let process = self.world.servers.get(&sid)?.process.as_ref()?;
        Some(process.peer.status())
    }

    /// Returns the acknowledged writes in the tree of a server that serves.
    fn served_writes(&self, sid: u8) -> Option<BTreeSet<u32>> {
        self.status(sid).filter(|status| status.serving)?;
        let process = self.world.servers.get(&sid)?.process.as_ref()?;
        let mut writes = writes_of(process.peer.database());
        writes.retain(|write| self.world.cx.checks.ledger.is_acknowledged(*write));
        Some(writes)
    }

    /// Stops servers cleanly, as a service manager does.
    fn stop(&mut self, machines: impl IntoIterator<Item = u8>) -> CheckResult {
        for sid in machines {
            if let Some(server) = self.world.servers.get_mut(&sid) {
                let drained = server.drain_disk(&mut self.world.cx);
                server.crash(&mut self.world.cx, Crash::Process);
                server.is_stopped = true;
                self.world.handle_interrupt(sid, drained)?;
            }
        }
        Ok(())
    }

    /// Starts servers with the current list of members.
    fn start(&mut self, machines: impl IntoIterator<Item = u8>) {
        for sid in machines {
            self.start_with(sid, &self.members.clone());
        }
    }

    /// Starts server `sid` with `members` in its config file. If `members` is empty, the server runs standalone.
    fn start_with(&mut self, sid: u8, members: &BTreeSet<u8>) {
        self.start_with_list(sid, &list_of(members));
    }

    fn start_with_list(&mut self, sid: u8, list: &Membership) {
        if let Some(server) = self.world.servers.get_mut(&sid) {
            write_committed(&server.fs, list);
            server.is_stopped = false;
            let pause = self.world.operation_dice.between(0, 300_000);
            self.world.cx.q.after(pause, Event::Start { sid });
        }
    }

    /// Removes the `version-2` directories of a stopped server, and leaves the rest of its data directory.
    fn move_data_away(&mut self, sid: u8) {
        if let Some(server) = self.world.servers.get(&sid) {
            for path in server.fs.all().keys().filter(|path| is_in_use(path)) {
                server.fs.delete(&path.to_string_lossy());
            }
        }
        self.held.remove(&sid);
    }

    /// Runs the simulation for `us` with a random client activity: no clients, clients that only connect, or clients that write.
    fn let_clients_in(&mut self, us: Us) -> CheckResult {
        let choices = [Activity::Absent, Activity::Connects, Activity::Writes];
        let activity = self.world.operation_dice.pick(&choices);
        self.run_with(activity.unwrap_or_default(), us)
    }

    /// Runs the simulation for `us` with the given client activity, and records the writes that the servers have afterwards.
    fn run_with(&mut self, activity: Activity, us: Us) -> CheckResult {
        for (activity, us) in [(activity, us), (Activity::Absent, QUIET_US)] {
            for writer in self.world.writers.values_mut() {
                writer.activity = activity;
            }
            self.world.run_for(us)?;
        }
        for sid in self.world.sids() {
            let writes = self.served_writes(sid).unwrap_or_default();
            self.held.entry(sid).or_default().extend(writes);
        }
        Ok(())
    }
}
