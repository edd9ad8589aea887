//! Manages a server child process: its log, its memory usage and its termination. The process is killed on drop, even
//! if the test fails.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use anyhow::{Context, Result};
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};

use super::wait_for;
use crate::shell;

/// Timeout for a graceful shutdown, after which the process counts as hung.
const TERMINATE_LIMIT: Duration = Duration::from_secs(60);

/// A child process; dropping it kills it.
#[derive(Debug)]
pub struct Process {
    child: Child,
    log: PathBuf,
    /// Length of the log file in bytes when the process started.
    log_from: usize,
}

/// Memory usage of a process in bytes, as reported by the kernel.
#[derive(Debug, Clone, Copy)]
pub struct Memory {
    /// Current resident set size (`VmRSS`).
    pub resident: u64,
    /// Peak resident set size (`VmHWM`).
    pub peak: u64,
}

impl Process {
    /// Starts `command` with its output appended to `log`.
    ///
    /// # Errors
    /// When the program or the log cannot be opened.
    pub fn start(command: &mut Command, log: &Path) -> Result<Self> {
        Self::start_logging_stderr(command.stdout(open_log(log)?), log)
    }

    /// Starts `command` with only its standard error appended to `log`.
    ///
    /// # Errors
    /// As [`Process::start`].
    pub fn start_logging_stderr(command: &mut Command, log: &Path) -> Result<Self> {
        let file = open_log(log)?;
        let log_from = usize::try_from(file.metadata()?.len())?;
        let child = command
            .stdin(Stdio::null())
            .stderr(file)
            .spawn()
            .with_context(|| format!("cannot start {}", command.get_program().display()))?;
        Ok(Self {
            child,
            log: log.to_owned(),
            log_from,
        })
    }

    /// The process id.
    #[must_use]
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// Returns the exit status, or `None` while the process runs.
    ///
    /// # Errors
    /// Fails if the system call fails.
    pub fn ended(&mut self) -> Result<Option<ExitStatus>> {
        Ok(self.child.try_wait()?)
    }

    /// Returns this process's part of the log, without the output of earlier processes.
    ///
    /// # Errors
    /// Fails if the log cannot be read.
    pub fn said(&self) -> Result<String> {
        let text = fs::read(&self.log)?;
        let own = text.get(self.log_from..).unwrap_or_default();
        Ok(String::from_utf8_lossy(own).into_owned())
    }

    /// Sends SIGKILL, and waits until the process has exited.
    ///
    /// # Errors
    /// Fails if the system call fails.
    pub fn kill(&mut self) -> Result<()> {
        self.child.kill()?;
        self.child.wait()?;
        Ok(())
    }

    /// Sends SIGTERM, and returns the exit status.
    ///
    /// # Errors
    /// Fails if the process does not exit in time.
    pub fn terminate(&mut self) -> Result<ExitStatus> {
        if let Some(status) = self.child.try_wait()? {
            return Ok(status);
        }
        self.signal(Signal::TERM)?;
        self.wait(TERMINATE_LIMIT)
    }

    /// Sends SIGSTOP, to simulate a stalled machine. Returns true once all threads have stopped, or false if the process has
    /// exited.
    ///
    /// # Errors
    /// Fails if the system call fails.
    pub fn pause(&self) -> Result<bool> {
        self.signal(Signal::STOP)?;
        let options = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
        let status = waitid(WaitId::Pid(Pid::from_child(&self.child)), options)?;
        Ok(status.is_some_and(|status| status.stopped()))
    }

    /// Resumes the process after [`Process::pause`].
    ///
    /// # Errors
    /// Fails if the process is gone.
    pub fn go_on(&self) -> Result<()> {
        self.signal(Signal::CONT)
    }

    /// Sends a signal, without waiting for its effect.
    ///
    /// # Errors
    /// When the process is gone.
    pub fn signal(&self, signal: Signal) -> Result<()> {
        Ok(kill_process(Pid::from_child(&self.child), signal)?)
    }

    /// Waits until the process exits, and returns the exit status.
    ///
    /// # Errors
    /// Fails if the process still runs after `limit`.
    pub fn wait(&mut self, limit: Duration) -> Result<ExitStatus> {
        let child = &mut self.child;
        wait_for("the end of a server", limit, || {
            child.try_wait()?.context("it is running")
        })
    }

    /// Reads the process's memory usage from `/proc`.
    ///
    /// # Errors
    /// When the process is gone.
    pub fn memory(&self) -> Result<Memory> {
        let text = fs::read_to_string(format!("/proc/{}/status", self.id()))?;
        let field = |name: &str| -> Result<u64> {
            let line = text.lines().find_map(|line| line.strip_prefix(name));
            let kib = line.and_then(|rest| rest.trim().strip_suffix("kB"));
            let kib = kib.with_context(|| format!("no {name} in the process status"))?;
            Ok(kib.trim().parse::<u64>()? * 1024)
        };
        Ok(Memory {
            resident: field("VmRSS:")?,
            peak: field("VmHWM:")?,
        })
    }

    /// Reads the CPU time that the process has used from `/proc`.
    ///
    /// # Errors
    /// When the process is gone.
    pub fn cpu_time(&self) -> Result<Duration> {
        let stat = fs::read_to_string(format!("/proc/{}/stat", self.id()))?;
        // The name of the program may contain anything. utime and stime are in hundredths of a second.
        let (_, fields) = stat.rsplit_once(") ").context("no process status")?;
        let ticks = fields.split(' ').skip(11).take(2).map(str::parse::<u64>);
        Ok(Duration::from_millis(10 * ticks.sum::<Result<u64, _>>()?))
    }

    /// The end of the log, for error messages.
    #[must_use]
    pub fn log_tail(&self) -> String {
        shell::log_tail(&self.log)
    }
}

fn open_log(log: &Path) -> Result<File> {
    let file = File::options().create(true).append(true).open(log);
    file.with_context(|| format!("cannot write {}", log.display()))
}

impl Drop for Process {
    fn drop(&mut self) {
        // `kill` fails only if the process has already exited.
        if self.child.kill().is_ok() {
            drop(self.child.wait());
        }
    }
}
