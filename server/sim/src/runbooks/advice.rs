//! Follows the advice in the status of the servers, one command at a time, until they form one ensemble.

use zk_core::{Blocker, HistoryState, Input};
use zk_wire::Sid;

use super::{Administrator, ELECTION_US};
use crate::invariants::{CheckResult, ensure};
use crate::writer::Activity;

/// Maximum number of rounds until the ensemble must serve. In each round, the administrator runs one recommended command
/// or waits.
const ROUNDS_MAX: usize = 16;

/// A remedy that the status message of a blocked server recommends.
#[derive(Debug)]
enum Command {
    Start(Vec<u8>),
    /// Lets the running members found an ensemble, in the belief that no absent one has data.
    Initialize,
    AcceptLoss(u8),
    /// Runs `accept-loss` on all members at once, as a configuration tool does.
    AcceptLossEverywhere,
    /// Keeps the data of this server: stops the others, moves their data away, and starts them all.
    Keep(u8),
}

fn machines(sids: &[Sid]) -> Vec<u8> {
    sids.iter()
        .filter_map(|sid| sid.0.try_into().ok())
        .collect()
}

impl Administrator<'_> {
    /// Runs the commands that the servers' status messages recommend until all members serve, and checks for lost writes.
    pub(super) fn follow_advice(&mut self) -> CheckResult {
        // If a status message lets the administrator choose between histories, the history of this server is kept.
        let wanted = self.pick(self.members.clone()).unwrap_or(1);
        let mut has_kept = false;
        for _ in 0..ROUNDS_MAX {
            self.run_with(Activity::Absent, ELECTION_US)?;
            let members = self.members.clone();
            let statuses: Vec<_> = members.iter().map(|sid| self.status(*sid)).collect();
            if statuses.iter().flatten().all(|status| status.serving) {
                match statuses.iter().all(Option::is_some) {
                    true => return self.check_ensemble(),
                    false => self.start(members),
                }
                continue;
            }
            // Look first at the status message of `wanted`, the server whose history the administrator wants to keep.
            let mut advisers = std::iter::once(wanted).chain(members);
            let Some(command) = advisers.find_map(|sid| self.advice_of(sid, wanted)) else {
                continue;
            };
            let is_repeated =
                matches!(command, Command::Keep(_)) && std::mem::replace(&mut has_kept, true);
            ensure(!is_repeated, "dead end", || {
                format!("{command:?} did not help: {}", self.world.describe())
            })?;
            self.carry_out(command)?;
        }
        ensure(false, "dead end", || {
            format!("the advice leads to no ensemble: {}", self.world.describe())
        })
    }

    /// Returns the command that the status message of server `sid` recommends.
    fn advice_of(&mut self, sid: u8, wanted: u8) -> Option<Command> {
        let status = self.status(sid)?;
        match status.blocker {
            Some(Blocker::Conflict { .. }) if sid == wanted => Some(Command::Keep(sid)),
            Some(Blocker::Conflict { .. }) => Some(Command::AcceptLoss(sid)),
            Some(Blocker::SplitHistory { .. }) if self.percent(30) => {
                Some(Command::AcceptLossEverywhere)
            }
            Some(Blocker::SplitHistory { others, .. }) => {
                self.pick(machines(&others)).map(Command::AcceptLoss)
            }
            Some(Blocker::MissingWitness { absent, .. })
                if !absent.is_empty() && self.percent(70) =>
            {
                Some(Command::Start(machines(&absent)))
            }
            Some(Blocker::FirstStart { .. }) if self.percent(70) => Some(Command::Initialize),
            Some(Blocker::FirstStart { absent }) => Some(Command::Start(machines(&absent))),
            Some(Blocker::MissingWitness { incomplete, .. }) => machines(&incomplete)
                .first()
                .copied()
                .map(Command::AcceptLoss),
            Some(
                Blocker::Duplicate { .. }
                | Blocker::Yielded
                | Blocker::AwaitingSite { .. }
                | Blocker::SilentSite { .. },
            ) => None,
            None => {
                let awaited = machines(&status.election?.awaited);
                (!awaited.is_empty()).then_some(Command::Start(awaited))
            }
        }
    }

    fn carry_out(&mut self, command: Command) -> CheckResult {
        self.note(0, &format!("{command:?}"));
        match command {
            Command::Start(machines) => self.start(machines),
            Command::Initialize => {
                for sid in self.members.clone() {
                    self.world.send_input(sid, Input::Bootstrap)?;
                }
            }
            Command::Keep(kept) => {
                let others = &self.members - &[kept].into();
                self.stop(others.clone())?;
                others.iter().for_each(|sid| self.move_data_away(*sid));
                self.start(others);
            }
            Command::AcceptLoss(sid) => {
                if let Some(Blocker::Conflict { .. } | Blocker::SplitHistory { .. }) =
                    self.status(sid).and_then(|status| status.blocker)
                {
                    self.held.remove(&sid);
                }
                self.accept_loss(sid)?;
            }
            Command::AcceptLossEverywhere => self.accept_loss_everywhere()?,
        }
        Ok(())
    }

    fn accept_loss(&mut self, sid: u8) -> CheckResult {
        self.world.cx.checks.counts.losses_accepted += 1;
        self.world.send_input(sid, Input::AcceptLoss)
    }

    /// Runs `accept-loss` on all members almost simultaneously, and checks that at least one of them keeps its history.
    fn accept_loss_everywhere(&mut self) -> CheckResult {
        for sid in self.members.clone() {
            self.accept_loss(sid)?;
            let skew_us = self.world.operation_dice.between(0, 4_000);
            self.world.run_for(skew_us.saturating_sub(2_000))?;
        }
        self.held.clear();
        self.run_with(Activity::Absent, ELECTION_US)?;
        let is_whole = |sid: &u8| {
            let status = self.status(*sid);
            status.is_some_and(|status| status.history == HistoryState::Whole)
        };
        ensure(self.members.iter().any(is_whole), "named loss", || {
            format!("every history was given up: {}", self.world.describe())
        })
    }

    /// Checks that the members accept writes, and that each of them has all writes that any of them held.
    pub(super) fn check_ensemble(&mut self) -> CheckResult {
        let before = self.world.cx.checks.counts.writes;
        self.run_with(Activity::Writes, ELECTION_US / 2)?;
        ensure(
            self.world.cx.checks.counts.writes > before,
            "dead end",
            || format!("no write succeeds: {}", self.world.describe()),
        )?;
        for sid in &self.members {
            let served = self.served_writes(*sid).unwrap_or_default();
            for (holder, held) in self.held.iter().filter(|(id, _)| self.members.contains(id)) {
                let lost: Vec<_> = held.difference(&served).collect();
                ensure(lost.is_empty(), "named loss", || {
                    format!("server {sid} lacks the writes {lost:?}, which server {holder} had")
                })?;
            }
        }
        Ok(())
    }
}
