//! Simulates an administrator who watches the servers' status, and runs `quorate accept-loss` where the faults justify it.
//!
//! A server that is blocked for any other reason gets no help, so a liveness or convergence check fails if it stays blocked.

use zk_core::status::Blocker;
use zk_core::{HistoryState, Input};

use crate::event::Event;
use crate::invariants::CheckResult;
use crate::invariants::ledger::Exception;
use crate::queue::Us;
use crate::world::World;

const POLL_US: Us = 100_000;

impl World {
    /// Bootstraps the voters if all of them are empty and may not start a new ensemble by themselves.
    fn bootstrap_if_all_is_lost(&mut self) -> CheckResult {
        let (voters, cx) = (self.cx.voters(), &mut self.cx);
        let is_empty = |sid: &u8| {
            let process = self
                .servers
                .get(sid)
                .filter(|server| !server.paused)
                .and_then(|server| server.process.as_ref());
            let status = process.map(|process| process.peer.status());
            status.is_some_and(|s| {
                s.history != HistoryState::Damaged && s.epoch.0 == 0 && s.leader.is_none()
            })
        };
        if cx.params.storage.policy.db_autocreate
            || !cx.checks.ledger.may_need_person()
            || !voters.iter().all(is_empty)
        {
            return Ok(());
        }
        cx.checks.ledger.except(Exception::AcceptedLoss);
        let mut servers = self
            .servers
            .values_mut()
            .filter(|server| voters.contains(&server.sid));
        servers.try_for_each(|server| {
            server.run(cx, |peer, now, out| peer.handle(now, Input::Bootstrap, out))
        })
    }

    /// Inspects the status of all servers, accepts justified losses, and schedules the next inspection.
    pub(crate) fn attend(&mut self) -> CheckResult {
        self.cx.q.after(POLL_US, Event::Attend);
        if !self.cx.checks.ledger.is_settled() {
            self.settle()?;
        }
        self.bootstrap_if_all_is_lost()?;
        let cx = &mut self.cx;
        for (sid, server) in self.servers.iter_mut().filter(|(_, server)| !server.paused) {
            let Some(process) = server
                .process
                .as_ref()
                .filter(|_| cx.checks.may_need_person(*sid))
            else {
                continue;
            };
            let status = process.peer.status();
            let percent = match &status.blocker {
                Some(Blocker::Conflict { .. }) => 20,
                // Of several conflicting histories, the administrator keeps that of the server with the lowest id.
                Some(Blocker::SplitHistory { others, .. })
                    if cx.checks.may_fork && others.iter().any(|other| *other < status.sid) =>
                {
                    20
                }
                Some(Blocker::MissingWitness { incomplete, absent })
                    if incomplete.contains(&status.sid) && cx.checks.may_fork =>
                {
                    // The chance in percent of accepting the loss now. It is low while voters are absent, because an
                    // administrator usually waits for them.
                    if absent.is_empty() { 20 } else { 3 }
                }
                Some(_) | None => continue,
            };
            if self.operation_dice.percent(percent) {
                let text = || format!("accepts the loss: {:?}", status.blocker);
                cx.trace
                    .record(cx.q.now(), "person", u64::from(*sid), &[], text);
                cx.checks.counts.losses_accepted += 1;
                if cx.checks.may_fork {
                    cx.checks.ledger.except(Exception::AcceptedLoss);
                }
                server.run(cx, |peer, now, out| {
                    peer.handle(now, Input::AcceptLoss, out)
                })?;
            }
        }
        Ok(())
    }
}
