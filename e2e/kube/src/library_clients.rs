//! Runs kazoo, Curator and go-zookeeper clients that continuously take locks, write and watch.

use std::net::SocketAddr;
use std::path::Path;

use anyhow::{Result, ensure};
use quorate_testkit::client_program::Program;
use quorate_testkit::peers::programs;
use quorate_testkit::progress::Progress;

/// Number of clients per library.
const CLIENTS: usize = 3;

/// The running client programs, one per library.
pub(super) struct LibraryClients(Vec<Program>);

impl LibraryClients {
    pub(super) fn start(progress: &Progress, address: SocketAddr) -> Result<Self> {
        Self::start_trusting(progress, address, None)
    }

    /// Starts the clients. If `ca` names a CA certificate file, Curator connects with TLS.
    pub(super) fn start_trusting(
        progress: &Progress,
        address: SocketAddr,
        ca: Option<&Path>,
    ) -> Result<Self> {
        let mut commands = programs::locking(progress)?;
        if let Some(ca) = ca {
            let options = format!(
                "-Dzookeeper.client.secure=true -Dzookeeper.ssl.trustStore.type=PEM \
                 -Dzookeeper.clientCnxnSocket=org.apache.zookeeper.ClientCnxnSocketNetty \
                 -Dzookeeper.ssl.trustStore.location={}",
                ca.display()
            );
            for (_, command) in &mut commands {
                command.env("JDK_JAVA_OPTIONS", &options);
            }
        }
        Program::start(commands, &address.to_string(), CLIENTS).map(Self)
    }

    /// Stops the clients after a last lock acquisition each. Fails if a client lost its session, a write or a watch event, or
    /// shared its lock.
    pub(super) fn finish(self) -> Result<String> {
        let turns = self.turns(|lost| lost == 0)?;
        Ok(format!("turns of locks in sessions that lasted: {turns}"))
    }

    /// Stops the clients after a restore from a backup, and checks that each lost its session and opened a new session.
    pub(super) fn finish_in_new_sessions(self) -> Result<String> {
        let turns = self.turns(|lost| lost >= CLIENTS)?;
        Ok(format!(
            "all clients came back in new sessions; turns of locks: {turns}"
        ))
    }

    fn turns(self, is_expected: impl Fn(usize) -> bool) -> Result<String> {
        let mut turns = Vec::new();
        for program in self.0 {
            let name = program.name;
            let report = program.finish(|report| {
                let lost = report.sessions_lost;
                ensure!(is_expected(lost), "it lost {lost} sessions");
                ensure!(report.events > 0, "no watch fired");
                Ok(())
            })?;
            turns.push(format!("{name} {}", report.operations));
        }
        Ok(turns.join(", "))
    }
}
