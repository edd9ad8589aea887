//! Runs load programs that use third-party client libraries. Each runs until its standard input closes, then prints a
//! report.

use std::io::{BufRead, BufReader, Read};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, anyhow, ensure};
use serde::Deserialize;
use tempfile::NamedTempFile;

use crate::shell;

/// A running client program.
#[derive(Debug)]
pub struct Program {
    /// The name of the client library.
    pub name: &'static str,
    child: Child,
    stdout: BufReader<ChildStdout>,
    /// The program's standard error, to which its clients log connection events.
    log: NamedTempFile,
}

/// The JSON report that a client program prints before it exits.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Report {
    /// Number of successful operations.
    pub operations: u64,
    /// Number of watch events.
    pub events: u64,
    /// Lost connections, as (Unix time in milliseconds, port or id of the server).
    #[serde(default)]
    lost: Vec<(f64, u16)>,
    /// Number of lost sessions, for programs that continue in a new session. Other programs report an error instead.
    #[serde(default)]
    pub sessions_lost: usize,
    /// The errors that the program did not expect.
    pub errors: Vec<String>,
}

impl Report {
    /// Iterates over the lost connections, as (Unix time in milliseconds, port or id of the server).
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "a date"
    )]
    pub fn losses(&self) -> impl Iterator<Item = (u64, u16)> {
        let lost = self.lost.iter();
        lost.map(|(at_ms, server)| (*at_ms as u64, *server))
    }
}

impl Program {
    /// Starts each of `commands` with `clients` clients, and waits until all clients have connected to `connect`.
    ///
    /// # Errors
    /// Fails if a program does not start or cannot connect.
    pub fn start(
        commands: Vec<(&'static str, Command)>,
        connect: &str,
        clients: usize,
    ) -> Result<Vec<Self>> {
        let mut programs = Vec::new();
        for (name, mut command) in commands {
            let log = NamedTempFile::new()?;
            let mut child = command
                .arg(connect)
                .arg(clients.to_string())
                .stdin(Stdio::piped())
                .stdout(Stdio::piped())
                .stderr(log.reopen()?)
                .spawn()
                .with_context(|| format!("{name}: cannot start"))?;
            let stdout = child.stdout.take().context("no output")?;
            let stdout = BufReader::new(stdout);
            programs.push(Self {
                name,
                child,
                stdout,
                log,
            });
        }
        for program in &mut programs {
            let mut line = String::new();
            program.stdout.read_line(&mut line)?;
            ensure!(
                line.trim() == "ready",
                "{} says {line:?}: {}",
                program.name,
                shell::log_tail(program.log.path())
            );
        }
        Ok(programs)
    }

    /// Stops the program and returns its report, even if the report lists errors.
    ///
    /// # Errors
    /// Fails if the program prints no valid report.
    pub fn report(&mut self) -> Result<Report> {
        let name = self.name;
        drop(self.child.stdin.take());
        let mut text = String::new();
        self.stdout.read_to_string(&mut text)?;
        let status = self.child.wait()?;
        let log = || shell::log_tail(self.log.path());
        ensure!(
            status.success(),
            "{name} ended with {status}: {text}{}",
            log()
        );
        serde_json::from_str(&text).with_context(|| format!("{name}: {text}"))
    }

    /// Stops the program, and returns its report after `check` has accepted it.
    ///
    /// # Errors
    /// Fails if a client lost its session or a watch, or got a wrong answer, or if `check` fails. The log file is then kept.
    pub fn finish(mut self, check: impl FnOnce(&Report) -> Result<()>) -> Result<Report> {
        let (name, report) = (self.name, self.report()?);
        let checked = match report.errors.as_slice() {
            [] => check(&report),
            errors => Err(anyhow!("{errors:?}")),
        };
        self.log.disable_cleanup(checked.is_err());
        checked.with_context(|| format!("{name}, whose log is {}", self.log.path().display()))?;
        Ok(report)
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        // If the kill fails, the program has already exited.
        if self.child.kill().is_ok() {
            drop(self.child.wait());
        }
    }
}

/// Returns the Unix time in milliseconds.
pub fn now_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    u64::try_from(since.unwrap_or_default().as_millis()).unwrap_or(0)
}
