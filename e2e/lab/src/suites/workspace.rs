//! Provides the temporary directory in which a suite runs, and the script that starts the server under test.

use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use quorate_testkit::peers::{Kind, apache, quorate};
use quorate_testkit::progress::{PollResult, Progress};
use quorate_testkit::shell;
use rustix::process::{Pid, Signal, kill_process_group};
use tempfile::TempDir;

/// Heap size of an Apache server. Many run at once, each with little data.
const HEAP: &str = "-Xmx512m";

/// The working directory of one suite run against one server implementation.
#[derive(Debug)]
pub struct SuiteWorkspace {
    /// The server implementation under test.
    pub kind: Kind,
    directory: TempDir,
}

impl SuiteWorkspace {
    /// Makes the directory and writes the server's program into it.
    ///
    /// # Errors
    /// When the server is not to be had.
    pub fn new(kind: Kind) -> Result<Self> {
        let directory = tempfile::Builder::new().prefix("suite-").tempdir()?;
        let place = Self { kind, directory };
        let script = match kind {
            Kind::Apache => apache_script()?,
            Kind::Quorate => format!("exec '{}' serve \"$1\"\n", quorate::binary()?.display()),
        };
        fs::write(place.server(), format!("#!/bin/sh\n{script}"))?;
        fs::set_permissions(place.server(), fs::Permissions::from_mode(0o755))?;
        Ok(place)
    }

    /// The program that serves with the configuration file that it is given. Definitions are in
    /// the environment, as `SERVER_JVMFLAGS`.
    #[must_use]
    pub fn server(&self) -> PathBuf {
        self.path().join("server")
    }

    /// The directory; it goes away with this value.
    #[must_use]
    pub fn path(&self) -> &Path {
        self.directory.path()
    }

    /// Keeps the directory with its logs, and returns where it is.
    #[must_use]
    pub fn keep(mut self) -> PathBuf {
        self.directory.disable_cleanup(true);
        self.directory.path().to_owned()
    }

    /// Runs a test runner to its end, with its output in `log`. How it ends does not matter: the
    /// tests that failed are in its report. Whatever it started is gone afterwards.
    ///
    /// # Errors
    /// When it cannot be started, or does not end within `limit`.
    pub fn run(
        &self,
        progress: &Progress,
        what: &str,
        command: &mut Command,
        log: &str,
        limit: Duration,
    ) -> Result<PathBuf> {
        let log = self.path().join(log);
        let file = File::create(&log)?;
        let child = command
            .stdin(Stdio::null())
            .stdout(file.try_clone()?)
            .stderr(file)
            .process_group(0)
            .spawn();
        let mut child =
            child.with_context(|| format!("cannot start {}", command.get_program().display()))?;
        let group = Pid::from_child(&child);
        let waited = progress.wait(what, limit, || {
            Ok(match child.try_wait()? {
                Some(_) => PollResult::Done(()),
                None => PollResult::Waiting(format!("runs, output in {}", log.display())),
            })
        });
        // Servers of tests that did not stop theirs; there may be none.
        kill_process_group(group, Signal::KILL).unwrap_or_default();
        drop(child.wait());
        waited?;
        Ok(log)
    }
}

fn apache_script() -> Result<String> {
    let java = shell::find("java").context("no java")?;
    let logback = apache::java_sources().join("logback.xml");
    Ok(format!(
        "exec '{}' {HEAP} -XX:+UseSerialGC -XX:TieredStopAtLevel=1 $SERVER_JVMFLAGS \
         '-Dlogback.configurationFile={}' -cp '{}' \
         org.apache.zookeeper.server.quorum.QuorumPeerMain \"$1\"\n",
        java.display(),
        logback.display(),
        apache::class_path()?.display(),
    ))
}

/// Reads a report; a runner that wrote none is an error with the end of its log.
///
/// # Errors
/// When there is none.
pub fn report(path: &Path, log: &Path) -> Result<String> {
    match fs::read_to_string(path) {
        Ok(text) => Ok(text),
        Err(_) => bail!("the tests left no report: {}", shell::log_tail(log)),
    }
}
