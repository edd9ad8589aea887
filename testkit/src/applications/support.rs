//! Fetches the jars of an application, and waits for its start.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};

use crate::docs::root;
use crate::peers::{Process, wait_for};
use crate::progress::Progress;
use crate::tools::maven;

/// Timeout for an application to start responding.
const READY_LIMIT: Duration = Duration::from_secs(180);

/// Returns a `java` command with a small heap and a fast startup, because several JVMs share the machine with the servers.
#[must_use]
pub fn jvm() -> Command {
    let mut command = Command::new("java");
    command.args(["-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"]);
    command
}

/// Returns the source directory of a test suite, `e2e/suites/SUITE`.
#[must_use]
pub fn sources(suite: &str) -> PathBuf {
    root().join("e2e/suites").join(suite)
}

/// Downloads the Maven dependencies of `suite` into the cache, unless they are cached. Returns the directory of the jars.
///
/// # Errors
/// Fails if Maven is missing or fails.
pub fn jars(progress: &Progress, suite: &str) -> Result<PathBuf> {
    let project = sources(suite).join("pom.xml");
    let wanted = fs::read_to_string(&project)?;
    let directory = crate::cache::directory()?.join(format!("suite-{suite}"));
    let complete = directory.join("complete");
    if fs::read_to_string(&complete).is_ok_and(|text| text == wanted) {
        return Ok(directory);
    }
    progress.say(format!("fetching the jars of {suite}"));
    if directory.exists() {
        fs::remove_dir_all(&directory)?;
    }
    fs::create_dir_all(&directory)?;
    maven::copy_dependencies(&project, &directory)
        .with_context(|| format!("cannot fetch the jars of {suite}"))?;
    fs::write(&complete, wanted)?;
    Ok(directory)
}

/// Polls `ask` until it succeeds, which shows that the application in `process` has started.
///
/// # Errors
/// Fails if the process exits or does not answer in time. The error includes the end of its log.
pub fn wait_ready(
    what: &str,
    process: &mut Process,
    mut ask: impl FnMut() -> Result<()>,
) -> Result<()> {
    let answered = wait_for(what, READY_LIMIT, || {
        if let Ok(Some(status)) = process.ended() {
            return Ok(Err(anyhow!("{what} ended with {status}")));
        }
        ask().map(Ok)
    });
    answered
        .and_then(|answered| answered)
        .map_err(|error| anyhow!("{error:#}: {}", process.log_tail()))
}
