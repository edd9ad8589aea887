//! Runs idle kazoo, Curator and go-zookeeper clients that each hold a lock of their own in a session of 10 seconds.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};
use quorate_testkit::client_program::Program;
use quorate_testkit::peers::client::{NO_NODE, flags};
use quorate_testkit::peers::programs;
use quorate_testkit::progress::{PollResult, Progress};

use super::connect;

const CLIENTS_PER_LIBRARY: u8 = 30;

/// The parent znode of all locks. It must match the path in the client programs.
const ROOT: &str = "/holders";

/// The running client programs, one per library.
pub(super) struct IdleHolders {
    programs: Vec<Program>,
    /// The address through which the locks are inspected.
    service: SocketAddr,
    /// The ephemeral znodes of the locks. The programs never acquire a lock again, so an expiry removes one for good.
    locks: BTreeSet<String>,
}

impl IdleHolders {
    /// Starts clients whose connect string consists of `addresses`, and waits until all hold their locks.
    pub(super) fn start(
        progress: &Progress,
        addresses: &[SocketAddr],
        service: SocketAddr,
    ) -> Result<Self> {
        let addresses: Vec<String> = addresses.iter().map(ToString::to_string).collect();
        Self::start_programs(programs::holding(progress)?, &addresses.join(","), service)
    }

    /// Starts `commands` with `connect_string`, and waits until all their clients hold their locks.
    pub(super) fn start_programs(
        commands: Vec<(&'static str, Command)>,
        connect_string: &str,
        service: SocketAddr,
    ) -> Result<Self> {
        let mut client = connect::client(service)?;
        if client.children(ROOT).is_err() {
            client.create(ROOT, b"", flags::PERSISTENT)?;
        }
        client.close()?;
        let count = CLIENTS_PER_LIBRARY.into();
        let programs = Program::start(commands, connect_string, count)?;
        let locks = held_locks(service)?;
        ensure!(
            locks.len() == programs.len() * count,
            "only {} locks are held",
            locks.len()
        );
        Ok(Self {
            programs,
            service,
            locks,
        })
    }

    /// Polls whether all locks are released, which happens when the sessions of stopped clients have ended.
    pub(super) fn poll_released(service: SocketAddr) -> Result<PollResult<()>> {
        Ok(match held_locks(service)?.len() {
            0 => PollResult::Done(()),
            count => PollResult::Waiting(format!("{count} are held")),
        })
    }

    /// Fails if a session has expired so far, and names its lock.
    pub(super) fn ensure_all_held(&self) -> Result<()> {
        let held = held_locks(self.service)?;
        let lost = self.locks.difference(&held);
        let lost: Vec<&str> = lost.filter_map(|path| path.split('/').nth(2)).collect();
        ensure!(lost.is_empty(), "{} locks are lost: {lost:?}", lost.len());
        Ok(())
    }

    /// Runs `work`, and then stops the programs. Returns the result of `work`, and the number of clients.
    pub(super) fn during<T>(self, work: impl FnOnce(&Self) -> Result<T>) -> Result<(T, usize)> {
        let outcome = work(&self).and_then(|done| self.ensure_all_held().map(|()| done));
        // `finish` also runs after a failure, because it keeps the logs of the clients that lost their sessions.
        match (outcome, self.finish()) {
            (Err(first), Err(second)) => bail!("{first:#}; afterwards: {second:#}"),
            (outcome, count) => Ok((outcome?, count?)),
        }
    }

    /// Stops the programs, and returns the number of clients. Fails if a client has lost its session or cannot read its lock.
    fn finish(self) -> Result<usize> {
        let finish = |program: Program| {
            program.finish(|report| {
                let held = report.operations;
                ensure!(
                    held == u64::from(CLIENTS_PER_LIBRARY),
                    "{held} locks are held"
                );
                Ok(())
            })
        };
        let outcomes = self.programs.into_iter().map(finish);
        let errors = outcomes.filter_map(Result::err);
        let errors: Vec<String> = errors.map(|error| format!("{error:#}")).collect();
        ensure!(errors.is_empty(), "{}", errors.join("; "));
        Ok(self.locks.len())
    }
}

fn held_locks(service: SocketAddr) -> Result<BTreeSet<String>> {
    let mut client = connect::client(service)?;
    client.sync()?;
    let mut held = BTreeSet::new();
    for lock in client.children(ROOT)? {
        let path = format!("{ROOT}/{lock}");
        match client.children(&path) {
            Ok(nodes) => held.extend(nodes.iter().map(|node| format!("{path}/{node}"))),
            // Curator's locks are containers, which the server deletes once they are empty.
            Err(failure) if failure.code() == Some(NO_NODE) => {}
            Err(failure) => return Err(failure).context(path),
        }
    }
    client.close()?;
    Ok(held)
}
