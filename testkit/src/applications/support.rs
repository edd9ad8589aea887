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

/// A small JVM that starts quickly. Several of them share the machine with the servers.
#[must_use]
pub fn jvm() -> Command {
    let mut command = Command::new("java");
    command.args(["-Xmx512m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"]);
    command
}

/// Where the suites' own files are: those of one in the directory with its name.
#[must_use]
pub fn sources(suite: &str) -> PathBuf {
    root().join("e2e/suites").join(suite)
}

/// Makes sure that what the Maven project of a suite names is in the cache, and returns the
/// directory of the jars.
///
/// # Errors
/// When there is no Maven, or it fails.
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

/// Waits until a program that was started answers.
///
/// # Errors
/// When it ends or does not answer in time; the text has the end of its log.
pub fn wait_ready(
    what: &str,
    process: &mut Process,
    mut ask: impl FnMut() -> Result<()>,
) -> Result<()> {
    let answered = wait_for(what, READY_LIMIT, || {
        if let Ok(Some(status)) = process.ended() {
            return Ok(Err(anyhow!("{what} ended with {status}")));
        }
        ask().map(Ok).map_err(|error| format!("{error:#}"))
    });
    answered
        .and_then(|answered| answered)
        .map_err(|error| anyhow!("{error:#}: {}", process.log_tail()))
}
