//! Limits a server's resources with a cgroup and a file descriptor limit.

use std::fs;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};
use quorate_testkit::linux;
use quorate_testkit::peers::Process;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

const MOUNT: &str = "/sys/fs/cgroup";

/// Maximum attempts to remove a cgroup whose process has just exited.
const REMOVALS_MAX: usize = 100;

/// A cgroup (v1 or v2) with a memory limit or a CPU quota.
#[derive(Debug)]
pub(crate) struct Cgroup {
    group: PathBuf,
    /// The original cgroup of the harness process.
    home: PathBuf,
}

impl Cgroup {
    /// Creates a group with a memory limit.
    pub(crate) fn with_memory(name: &str, bytes: u64) -> Result<Self> {
        let group = Self::create("memory", name)?;
        group.limit_memory(bytes)?;
        Ok(group)
    }

    /// Changes the memory limit.
    pub(crate) fn limit_memory(&self, bytes: u64) -> Result<()> {
        self.set(
            if is_unified() {
                "memory.max"
            } else {
                "memory.limit_in_bytes"
            },
            &bytes.to_string(),
        )
    }

    /// Creates a group that may use `percent` of one core in each period of 100 ms. Its weight is high, so that other
    /// load on the machine does not lower that share.
    pub(crate) fn with_cpu(name: &str, percent: u64) -> Result<Self> {
        let group = Self::create("cpu", name)?;
        let (quota, weight) = if is_unified() {
            ("cpu.max", "cpu.weight")
        } else {
            ("cpu.cfs_quota_us", "cpu.shares")
        };
        group.set(quota, &(percent * 1000).to_string())?;
        group.set(weight, "10000")?;
        Ok(group)
    }

    fn create(controller: &str, name: &str) -> Result<Self> {
        let (root, controller) = if is_unified() {
            let root = PathBuf::from(MOUNT);
            fs::write(
                root.join("cgroup.subtree_control"),
                format!("+{controller}"),
            )
            .with_context(|| format!("cannot enable the {controller} controller"))?;
            (root, "")
        } else {
            (Path::new(MOUNT).join(controller), controller)
        };
        let own = fs::read_to_string("/proc/self/cgroup")?;
        let path = own.lines().find_map(|line| {
            let mut fields = line.splitn(3, ':').skip(1);
            let is_it = fields.next()?.split(',').any(|name| name == controller);
            fields.next().filter(|_| is_it)
        });
        let home = root.join(path.unwrap_or_default().trim_start_matches('/'));
        let group = root.join(name);
        fs::create_dir(&group).with_context(|| format!("cannot make {}", group.display()))?;
        Ok(Self { group, home })
    }

    fn set(&self, file: &str, value: &str) -> Result<()> {
        fs::write(self.group.join(file), value).with_context(|| format!("cannot set {file}"))
    }

    /// Moves a process into the group.
    pub(crate) fn add(&self, process: &Process) -> Result<()> {
        enter(&self.group, process.id())
    }

    /// Moves a process back to the cgroup of the harness.
    pub(crate) fn release(&self, process: &Process) -> Result<()> {
        enter(&self.home, process.id())
    }

    /// Runs `work` with the harness inside the cgroup, so that the processes that it starts stay in the cgroup.
    pub(crate) fn within<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<T> {
        enter(&self.group, std::process::id())?;
        let outcome = work();
        enter(&self.home, std::process::id())?;
        outcome
    }
}

fn is_unified() -> bool {
    Path::new(MOUNT).join("cgroup.controllers").exists()
}

fn enter(group: &Path, pid: u32) -> Result<()> {
    fs::write(group.join("cgroup.procs"), pid.to_string())
        .with_context(|| format!("cannot enter {}", group.display()))
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        for _ in 0..REMOVALS_MAX {
            if fs::remove_dir(&self.group).is_ok() {
                return;
            }
            thread::sleep(Duration::from_millis(20));
        }
        eprintln!("{} is left behind", self.group.display());
    }
}

/// Sets the soft and hard limits of open files of a newly started process to `max`.
pub(crate) fn limit_files(process: &Process, max: u64) -> Result<()> {
    linux::limit_open_files(i32::try_from(process.id())?, max).context("cannot limit files")
}

/// Raises this process's soft limit of open files to its hard limit.
pub(crate) fn open_many() -> Result<()> {
    let own = getrlimit(Resource::Nofile);
    let all = Rlimit {
        current: own.maximum,
        ..own
    };
    setrlimit(Resource::Nofile, all).context("cannot open more files")
}
