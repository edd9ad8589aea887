//! Starts detached processes, and finds and kills them later.
//!
//! The kernel reuses pids, so a process is identified by its pid together with its start time.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{self, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use rustix::io::Errno;
use rustix::process::{Pid, Signal, kill_process};
use serde::{Deserialize, Serialize};

use crate::cluster::cgroups;
use crate::cluster::layout::Layout;

/// Timeout for killed processes to exit.
const KILL_LIMIT: Duration = Duration::from_secs(10);

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The `PATH` of the cluster daemons.
const SYSTEM_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Identifies a process by pid and start time, which is safe against pid reuse.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Identity {
    /// The process id.
    pub pid: i32,
    /// Start time in clock ticks since boot.
    pub started: u64,
}

impl Identity {
    /// Reads the pid and start time of a live process. Returns `None` if the process does not exist or is a zombie.
    pub fn of(pid: i32) -> Option<Self> {
        let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
        // The command name, in parentheses, may contain spaces and parentheses, so split at the last `)`.
        let mut fields = stat.rsplit_once(')')?.1.split_whitespace();
        let state = fields.next()?;
        let started = fields.nth(18)?.parse().ok()?;
        (!matches!(state, "Z" | "X")).then_some(Self { pid, started })
    }

    /// Whether the process is still running.
    pub fn is_alive(self) -> bool {
        Self::of(self.pid) == Some(self)
    }

    fn kill(self) -> Result<()> {
        if !self.is_alive() {
            return Ok(());
        }
        let pid = Pid::from_raw(self.pid).context("pid 0")?;
        match kill_process(pid, Signal::KILL) {
            Ok(()) | Err(Errno::SRCH) => Ok(()),
            Err(error) => bail!("cannot kill process {pid:?}: {error}"),
        }
    }
}

/// The command and environment of a daemon to start.
#[derive(Debug)]
pub struct Daemon {
    /// Path of the executable.
    pub program: PathBuf,
    /// The command-line arguments.
    pub arguments: Vec<String>,
    /// Path of the network namespace to run in; `None` for the host's.
    pub namespace: Option<PathBuf>,
    /// A directory to prepend to the `PATH`.
    pub path: Option<PathBuf>,
    /// The file that receives standard output and standard error.
    pub log: PathBuf,
}

impl Daemon {
    /// Starts the daemon in a new session, so that it outlives the calling process and its terminal.
    ///
    /// # Errors
    /// Fails if the daemon cannot be started or exits at once.
    pub fn start(self) -> Result<Identity> {
        let log = File::options()
            .create(true)
            .append(true)
            .open(&self.log)
            .with_context(|| format!("cannot write {}", self.log.display()))?;
        // Neither nsenter nor setsid forks here: the pid stays that of the program.
        let mut command = match &self.namespace {
            Some(namespace) => {
                let mut command = Command::new("nsenter");
                command
                    .arg(format!("--net={}", namespace.display()))
                    .arg("setsid");
                command
            }
            None => Command::new("setsid"),
        };
        let path = match &self.path {
            Some(first) => format!("{}:{SYSTEM_PATH}", first.display()),
            None => SYSTEM_PATH.to_owned(),
        };
        let child = command
            .arg(&self.program)
            .args(&self.arguments)
            .env_clear()
            .env("PATH", path)
            .env("HOME", "/")
            .current_dir("/")
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()
            .with_context(|| format!("cannot start {}", self.program.display()))?;
        let pid = i32::try_from(child.id())?;
        Identity::of(pid).with_context(|| {
            format!(
                "{} ended at once; see {}",
                self.program.display(),
                self.log.display()
            )
        })
    }
}

/// Sends SIGKILL to the processes, and waits until all have exited.
///
/// # Errors
/// Fails if a process is still alive after the timeout.
pub fn kill(identities: &[Identity]) -> Result<()> {
    for identity in identities {
        identity.kill()?;
    }
    if gone_within(identities, KILL_LIMIT) {
        return Ok(());
    }
    let left: Vec<_> = identities
        .iter()
        .filter(|identity| identity.is_alive())
        .collect();
    bail!("processes survive SIGKILL: {left:?}");
}

fn gone_within(identities: &[Identity], limit: Duration) -> bool {
    let began = Instant::now();
    while identities.iter().any(|identity| identity.is_alive()) {
        if began.elapsed() > limit {
            return false;
        }
        thread::sleep(POLL_INTERVAL);
    }
    true
}

/// Finds a cluster's processes without using its state file. A process counts if it is in one of the cluster's cgroups or
/// network namespaces, or runs a cluster component with one of the cluster's directories in its arguments.
pub fn discover(layout: &Layout) -> BTreeSet<Identity> {
    let mut pids: BTreeSet<i32> = BTreeSet::new();
    for node in layout.nodes() {
        pids.extend(cgroups::processes(&node.cgroup()));
    }
    let namespaces: Vec<PathBuf> = layout
        .nodes_and_machines()
        .iter()
        .filter_map(|node| namespace_of(&node.namespace_path()))
        .collect();
    let own = i32::try_from(process::id()).unwrap_or(0);
    for pid in all_pids().into_iter().filter(|pid| *pid != own) {
        let inside = fs::read_link(format!("/proc/{pid}/ns/net"))
            .is_ok_and(|namespace| namespaces.contains(&namespace));
        if inside || serves(layout, pid) {
            pids.insert(pid);
        }
    }
    pids.into_iter().filter_map(Identity::of).collect()
}

/// Formats a process's pid and command line for an error message.
pub fn describe(identity: Identity) -> String {
    let command = fs::read(format!("/proc/{}/cmdline", identity.pid)).unwrap_or_default();
    let text = String::from_utf8_lossy(&command).replace('\0', " ");
    let short: String = text.chars().take(120).collect();
    format!("process {} ({})", identity.pid, short.trim())
}

fn serves(layout: &Layout, pid: i32) -> bool {
    let Ok(program) = fs::read_link(format!("/proc/{pid}/exe")) else {
        return false;
    };
    if !layout
        .programs()
        .iter()
        .any(|directory| program.starts_with(directory))
    {
        return false;
    }
    let arguments = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    let arguments = String::from_utf8_lossy(&arguments);
    [layout.state(), layout.run()].iter().any(|directory| {
        let directory = format!("{}/", directory.display());
        arguments.contains(&directory)
    })
}

/// Returns the id of the network namespace file `path`, in the form of the link `/proc/PID/ns/net`: `net:[INODE]`.
fn namespace_of(path: &Path) -> Option<PathBuf> {
    use std::os::unix::fs::MetadataExt;
    let inode = fs::metadata(path).ok()?.ino();
    Some(PathBuf::from(format!("net:[{inode}]")))
}

fn all_pids() -> Vec<i32> {
    let Ok(entries) = fs::read_dir("/proc") else {
        return Vec::new();
    };
    entries
        .filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn process_is_alive_only_if_pid_and_start_time_match() {
        let own = Identity::of(i32::try_from(process::id()).unwrap()).unwrap();
        assert!(own.is_alive());
        assert!(
            !Identity {
                started: own.started + 1,
                ..own
            }
            .is_alive()
        );
    }

    #[test]
    fn daemon_is_alive_until_killed() {
        let directory = tempfile::tempdir().unwrap();
        let daemon = Daemon {
            program: "sleep".into(),
            arguments: vec!["1000".into()],
            namespace: None,
            path: None,
            log: directory.path().join("log"),
        };
        let identity = daemon.start().unwrap();
        assert!(identity.is_alive());
        kill(&[identity]).unwrap();
        assert!(!identity.is_alive());
    }
}
