//! Simulates a migration under faults: the vote of each server id moves from an old machine to a new one and back.
//!
//! With N voters, the new machine for id K runs as the non-voting server N + K. The shipped
//! [`zk_core::vote_move`] decides each move: the voter is stopped, a barrier write is committed through the new machine, and then one
//! of the two machines starts as server K. The simulator identifies servers by id, so it models the move by swapping
//! their disks.
//!
//! Unlike the Kubernetes operator, the simulator does not wait for a healthy ensemble before it moves a vote.

use std::collections::BTreeSet;
use std::mem;

use zk_core::vote_move::{VoteAction, VoteStep};
use zk_wire::client::{MultiOp, Request};

use crate::client::Client;
use crate::event::Event;
use crate::invariants::CheckResult;
use crate::queue::Us;
use crate::server::disk::Crash;
use crate::sim_bug::SimBug;
use crate::vote_move::{Barrier, VoteMove};
use crate::workload::Workload;
use crate::world::World;

/// The id of the simulated client that submits the barrier: a write that proves that the new machine has caught up.
const BARRIER_CLIENT: u8 = 90;

/// Timeout after which the barrier (the write that proves that the new machine has caught up) is retried.
const BARRIER_TIMEOUT_US: Us = 1_000_000;

const POLL_US: Us = 10_000;

impl World {
    /// Advances the migration by one step and schedules the next.
    pub(crate) fn migrate(&mut self) -> CheckResult {
        let vacancy = self.vote_move;
        match vacancy {
            Some(vacancy) if self.poll_barrier(vacancy) => return self.finish_vote_move(vacancy),
            Some(_) => {}
            None if self.cx.faults_enabled => self.start_vote_move(),
            None => return Ok(()),
        }
        self.cx.q.after(POLL_US, Event::Migrate);
        Ok(())
    }

    fn non_voter(&self, id: u8) -> u8 {
        self.cx.params.servers + id
    }

    /// Stops a random voter, as the first step of moving its server id and vote to another machine.
    fn start_vote_move(&mut self) {
        let ids: Vec<u8> = (1..=self.cx.params.servers).collect();
        // Move a vote only if all voters have intact data. Otherwise the remaining ones might be unable to elect a leader.
        if !ids
            .iter()
            .all(|id| self.cx.checks.durability.is_intact(*id))
        {
            return;
        }
        let Some(id) = self.operation_dice.pick(&ids) else {
            return;
        };
        // While the old machine is the voter, the new one runs under a non-voter id. If that id is not running, the vote
        // has already moved.
        let was_moved = !self.sids().contains(&self.non_voter(id));
        // Abort 20% of the moves, which leaves the vote where it was.
        let goes_back = was_moved != self.operation_dice.percent(20);
        let now = self.cx.q.now();
        self.cx.trace.record(now, "vacate", u64::from(id), &[], || {
            format!("was moved: {was_moved}, goes back: {goes_back}")
        });
        self.shut_down(id);
        if was_moved {
            self.swap_machines(id);
            // The transactions acknowledged under this id are now on the swapped-out disk, so treat the id as having
            // lost data.
            self.cx.checks.durability.disk_lost(id);
            self.power_up(self.non_voter(id));
        }
        self.vote_move = Some(VoteMove {
            id,
            to_old_machine: goes_back,
            barrier: None,
        });
    }

    /// Submits or polls the barrier, a write that proves that the new machine has caught up. Returns true once the write
    /// is durable there, so that either machine may start as the voter.
    fn poll_barrier(&mut self, vacancy: VoteMove) -> bool {
        let (sid, now) = (self.non_voter(vacancy.id), self.cx.q.now());
        let client = self.clients.get(&BARRIER_CLIENT);
        let is_written = client.is_some_and(Client::has_written);
        let server = self.servers.get_mut(&sid).filter(|server| !server.paused);
        let Some((incarnation, process)) =
            server.and_then(|s| Some((s.incarnation, s.process.as_mut()?)))
        else {
            return false;
        };
        let (peer, state) = (&process.peer, &mut process.vote_move);
        let (action, skips) = match vacancy.to_old_machine {
            true => (VoteAction::Release, SimBug::VoteReturnsWithoutBarrier),
            false => (VoteAction::Vote, SimBug::VoteMovesWithoutBarrier),
        };
        let is_serving = peer.status().serving;
        if self.bug == Some(skips) {
            return is_serving;
        }
        let barrier = vacancy.barrier;
        let barrier = barrier.filter(|b| b.incarnation == incarnation && now < b.until);
        if barrier.is_some() && is_written {
            state.barrier_committed(peer.disk_issued());
        }
        let step = match barrier {
            Some(_) => state.poll(peer.disk_durable(), (!is_serving).then(String::new)),
            None => state.request(action, 0, false),
        };
        let barrier = match step {
            Ok(VoteStep::Done | VoteStep::Restart { .. }) => return true,
            Ok(VoteStep::WriteBarrier | VoteStep::AwaitDisk) if barrier.is_some() => barrier,
            Ok(VoteStep::WriteBarrier | VoteStep::AwaitDisk) => {
                self.write_barrier(sid);
                let until = now + BARRIER_TIMEOUT_US;
                Some(Barrier { incarnation, until })
            }
            // Retry at the next poll, as the Kubernetes operator does with a refused request.
            Err(_) => None,
        };
        self.vote_move = Some(VoteMove { barrier, ..vacancy });
        false
    }

    fn write_barrier(&mut self, sid: u8) {
        self.end_barrier();
        let check = MultiOp::Check {
            path: "/w".to_owned(),
            version: -1,
        };
        let workload = Workload::script([Request::Multi(vec![check])]);
        let client = BARRIER_CLIENT;
        self.clients
            .insert(client, Client::new(client, 1_000, workload, Some(sid)));
        self.cx.q.after(0, Event::ClientWake { client, wake: 0 });
    }

    fn end_barrier(&mut self) {
        if let Some(mut client) = self.clients.remove(&BARRIER_CLIENT) {
            client.disconnect(&mut self.cx);
        }
    }

    /// Completes or rolls back the migration of voter `id`, by starting the new or the old machine under that id.
    fn finish_vote_move(
        &mut self,
        VoteMove {
            id,
            to_old_machine: goes_back,
            ..
        }: VoteMove,
    ) -> CheckResult {
        self.end_barrier();
        self.vote_move = None;
        let now = self.cx.q.now();
        self.cx
            .trace
            .record(now, "fill", u64::from(id), &[], String::new);
        if !goes_back {
            self.shut_down(self.non_voter(id));
            self.swap_machines(id);
        }
        self.power_up(id);
        let pause = self.operation_dice.between(50_000, 1_200_000);
        self.cx.q.after(pause, Event::Migrate);
        self.cx.checks.vote_moved(id)
    }

    /// Crashes server `sid` and prevents it from restarting.
    fn shut_down(&mut self, sid: u8) {
        let crash = match self.operation_dice.percent(50) {
            true => Crash::Process,
            false => Crash::Power,
        };
        if let Some(server) = self.servers.get_mut(&sid) {
            server.crash(&mut self.cx, crash);
            server.is_stopped = true;
        }
    }

    fn power_up(&mut self, sid: u8) {
        if let Some(server) = self.servers.get_mut(&sid) {
            server.is_stopped = false;
        }
        let pause = self.operation_dice.between(1_000, 300_000);
        self.cx.q.after(pause, Event::Start { sid });
    }

    /// Swaps the disks and settings of the old and the new machine for `id`. Both must be stopped.
    fn swap_machines(&mut self, id: u8) {
        let other = self.non_voter(id);
        let mut both = self.servers.values_mut();
        let voter = both.find(|server| server.sid == id);
        if let (Some(a), Some(b)) = (voter, both.find(|server| server.sid == other)) {
            mem::swap(&mut a.fs, &mut b.fs);
        }
        let like_apache = &mut self.cx.params.like_apache;
        if like_apache.contains(&id) != like_apache.contains(&other) {
            *like_apache = &*like_apache ^ &BTreeSet::from([id, other]);
        }
        self.cx.checks.durability.swap_disks(id, other);
        self.cx.checks.epochs.swap_disks(id, other);
    }
}
