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
    /// Creates the directory, and writes the script that starts the server under test.
    ///
    /// # Errors
    /// Fails if the server under test is not available.
    pub fn new(kind: Kind) -> Result<Self> {
        let directory = tempfile::Builder::new().prefix("suite-").tempdir()?;
        let workspace = Self { kind, directory };
        let script = match kind {
            Kind::Apache => apache_script()?,
            Kind::Quorate => format!("exec '{}' serve \"$1\"\n", quorate::binary()?.display()),
        };
        fs::write(workspace.server(), format!("#!/bin/sh\n{script}"))?;
        fs::set_permissions(workspace.server(), fs::Permissions::from_mode(0o755))?;
        Ok(workspace)
    }

    /// The path of the script that starts a server. It takes the configuration file as its argument, and system
    /// properties in `SERVER_JVMFLAGS`.
    #[must_use]
    pub fn server(&self) -> PathBuf {
        self.path().join("server")
    }

    /// The temporary directory, which is deleted when the workspace is dropped.
    #[must_use]
    pub fn path(&self) -> &Path {
        self.directory.path()
    }

    /// Keeps the directory with its logs, and returns its path.
    #[must_use]
    pub fn keep(mut self) -> PathBuf {
        self.directory.disable_cleanup(true);
        self.directory.path().to_owned()
    }

    /// Runs a test runner until it exits, kills its remaining child processes, and returns the path of its log. The
    /// exit status is ignored, because failed tests appear in the runner's report.
    ///
    /// # Errors
    /// Fails if the runner cannot be started, or does not exit within `limit`.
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
        // Kill any servers that the tests left running. The process group may already be empty.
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

/// Reads the report file of a test runner.
///
/// # Errors
/// Fails with the end of `log` if the runner wrote no report.
pub fn report(path: &Path, log: &Path) -> Result<String> {
    match fs::read_to_string(path) {
        Ok(text) => Ok(text),
        Err(_) => bail!("the tests left no report: {}", shell::log_tail(log)),
    }
}
