//! Clients of kazoo, Curator and go-zookeeper that lock, write and watch all the time.

use std::net::SocketAddr;

use anyhow::{Result, ensure};

use crate::migrate::clients::Program;
use crate::peers::programs;
use crate::progress::Progress;

/// Clients of each library.
const CLIENTS: usize = 3;

/// The running programs.
pub(super) struct Locks(Vec<Program>);

impl Locks {
    pub(super) fn start(progress: &Progress, address: SocketAddr) -> Result<Self> {
        let commands = programs::locking(progress)?;
        Program::start(commands, &address.to_string(), CLIENTS).map(Self)
    }

    /// Each client takes a last turn. None has lost its session, a write or an event, or shared its lock.
    pub(super) fn finish(self) -> Result<String> {
        let turns = self.turns(|lost| lost == 0)?;
        Ok(format!("turns of locks in sessions that lasted: {turns}"))
    }

    /// The same after a restore, which ends every session.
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
