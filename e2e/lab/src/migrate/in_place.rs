//! Replaces a server with the other implementation, reusing its data directory.

use std::time::Instant;

use anyhow::{Context, Result, bail};
use quorate_testkit::client_program::now_ms;
use quorate_testkit::peers::Kind;

use super::{Migration, disconnects};

/// Exit code of a JVM that was stopped by SIGTERM.
const JVM_SIGTERM_CODE: i32 = 143;

impl Migration<'_> {
    /// Stops the server `id`, and starts the implementation `kind` on the same data directory.
    pub(super) fn replace_in_place(&mut self, id: u8, kind: Kind) -> Result<()> {
        let ensemble = &mut self.lab.ensemble;
        let (expected, from_ms) = (disconnects::expected(ensemble, Some(id)), now_ms());
        let stopped = Instant::now();
        let was = ensemble.server(id)?.kind;
        let status = ensemble.server(id)?.terminate()?;
        if !(status.success() || was == Kind::Apache && status.code() == Some(JVM_SIGTERM_CODE)) {
            bail!("server {id} ended with {status}");
        }
        ensemble.server(id)?.become_kind(kind)?;
        ensemble.configure()?;
        self.lab
            .wait_writes(1)
            .with_context(|| format!("while server {id} is down"))?;
        let gap = stopped.elapsed();
        self.lab.start_servers()?;
        self.downtimes.allow(from_ms, expected);
        self.longest = self.longest.max(gap);
        self.progress.say(format!(
            "server {id} is of {} now; {:.2} s without a write",
            kind.name(),
            gap.as_secs_f32()
        ));
        Ok(())
    }
}
