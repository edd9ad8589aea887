//! Runs one data loss test case: copies the data directories of three servers, damages one, starts two servers, lets them try to
//! elect a leader, and starts the third.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use clap::ValueEnum;
use quorate_testkit::peers::client::flags::PERSISTENT;
use quorate_testkit::peers::ensemble::START_LIMIT;
use quorate_testkit::peers::{
    Client, Kind, Process, Server, Settings, admin, four_letter, wait_for,
};

use super::fixture::{CLIENT_LIMIT, Directories, Moment};
use super::loss::Loss;
use super::outcome::{Fate, Outcome};
use crate::disk_faults::fixture::copy;
use crate::lab::{Lab, alarms, check};

/// Time after which the test assumes that a running Apache server cannot join a quorum. A timeout is needed because Apache,
/// unlike Quorate, does not report that it is blocked.
const APACHE_ELECTION_LIMIT: Duration = Duration::from_secs(15);

/// Pause between two polls. Each costs the servers a connection, and Apache a thread.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The role of the damaged server before the ensemble stopped. The healthy server had the other role.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum FormerRole {
    /// The last leader.
    Leader,
    /// The follower that acknowledged the last writes.
    Follower,
}

/// One of the three servers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Member {
    /// The server that has all writes.
    Healthy,
    /// The server that was stopped during most writes.
    Lagging,
    /// The server whose directory is damaged.
    Damaged,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Case {
    pub(super) loss: Loss,
    pub(super) role: FormerRole,
    /// The server that is started only after the other two have tried to elect a leader.
    pub(super) last: Member,
}

/// The state of a started server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Starting,
    Electing,
    Serving,
    /// The server runs, but reports that it refuses to serve because acknowledged writes could be lost.
    Blocked,
    Exited,
}

impl Case {
    /// The values of `--damage`, `--roles` and `--last` that select this case.
    pub(super) fn labels(self) -> [String; 3] {
        [
            self.loss.to_possible_value(),
            self.role.to_possible_value(),
            self.last.to_possible_value(),
        ]
        .map(|value| value.unwrap_or_default().get_name().to_owned())
    }

    pub(super) fn run(self, directories: &Directories) -> Result<Outcome> {
        let lab = Lab::on_loopback(&[directories.kind; 3], &Settings::default(), 1)?;
        lab.run(|lab| self.run_in(lab, directories))
            .with_context(|| {
                let ([loss, role, last], kind) = (self.labels(), directories.kind.name());
                format!("{kind} with --damage {loss} --roles {role} --last {last}")
            })
    }

    fn run_in(self, lab: &mut Lab, directories: &Directories) -> Result<Outcome> {
        for server in &lab.ensemble.servers {
            copy(
                &directories.copy_of(server.id, Moment::End),
                &server.data_directory(),
            )?;
        }
        let damaged = self.id(Member::Damaged, directories);
        self.loss.inflict(lab.server(damaged)?, directories)?;
        let mut first = lab.ids();
        first.retain(|id| *id != self.id(self.last, directories));
        for id in first {
            lab.server(id)?.start()?;
        }
        wait_until(lab, directories.kind, |states| {
            states == [State::Serving; 2]
                || states.contains(&State::Blocked)
                || states.contains(&State::Exited)
        })?;
        if let Some(leader) = lab.ensemble.current_leader() {
            let mut client = Client::connect(lab.server(leader)?.client_address(), CLIENT_LIMIT)?;
            client.create("/after-the-damage", b"", PERSISTENT)?;
            client.close()?;
        }
        lab.ensemble.start_all()?;
        wait_until(lab, directories.kind, |states| {
            states.iter().all(|state| match state {
                State::Starting | State::Electing => false,
                State::Blocked => !self.loss.is_detectable(),
                State::Serving | State::Exited => true,
            })
        })?;
        let outcome = Outcome::observe(&lab.ensemble, &directories.written)?;
        if directories.kind == Kind::Quorate {
            self.check(lab, directories, outcome)?;
        }
        Ok(outcome)
    }

    fn check(self, lab: &mut Lab, directories: &Directories, outcome: Outcome) -> Result<()> {
        let is_outvoted = !self.loss.is_detectable() && self.last == Member::Healthy;
        if is_outvoted && outcome.fate == Fate::Kept {
            let healthy = lab.server(self.id(Member::Healthy, directories))?;
            ensure!(
                state(healthy) == State::Blocked && alarms::first(healthy)?.is_some(),
                "the healthy server does not report that the leader lacks its writes"
            );
            return Ok(());
        }
        ensure!(
            outcome.fate == Fate::Served && outcome.down == 0,
            "the writes are {outcome}"
        );
        check::equal_digests(&lab.ensemble)
    }

    fn id(self, member: Member, directories: &Directories) -> u8 {
        match (member, self.role) {
            (Member::Lagging, _) => directories.lagging,
            (Member::Damaged, FormerRole::Leader) | (Member::Healthy, FormerRole::Follower) => {
                directories.leader
            }
            (Member::Damaged, FormerRole::Follower) | (Member::Healthy, FormerRole::Leader) => {
                directories.follower
            }
        }
    }
}

/// Waits until `is_settled` accepts the states of the started servers, or until Apache's servers have
/// had enough time to elect a leader.
fn wait_until(lab: &mut Lab, kind: Kind, is_settled: impl Fn(&[State]) -> bool) -> Result<()> {
    let mut running_since = None;
    wait_for("the end of the election", START_LIMIT, || {
        let started = lab.ensemble.servers.iter_mut().filter(|s| s.is_started());
        let states: Vec<State> = started.map(state).collect();
        let is_stuck = kind == Kind::Apache
            && !states.contains(&State::Starting)
            && running_since.get_or_insert_with(Instant::now).elapsed() > APACHE_ELECTION_LIMIT;
        if is_stuck || is_settled(&states) {
            return Ok(());
        }
        std::thread::sleep(POLL_INTERVAL);
        bail!("the started servers are {states:?}")
    })
}

fn state(server: &mut Server) -> State {
    if matches!(server.process().and_then(Process::ended), Ok(Some(_))) {
        return State::Exited;
    }
    let is_blocked =
        || admin::status(server.admin_address()).is_ok_and(|status| status.blocker.is_some());
    match four_letter::ask(server.client_address(), "srvr") {
        Err(_) => State::Starting,
        Ok(answer) if answer.contains("Mode: ") => State::Serving,
        Ok(_) if server.kind == Kind::Quorate && is_blocked() => State::Blocked,
        Ok(_) => State::Electing,
    }
}
