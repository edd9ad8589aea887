//! Limits a server's resources with a memory cgroup and a file descriptor limit.

use std::fs;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::linux;
use crate::peers::Process;

const MOUNT: &str = "/sys/fs/cgroup";

/// Maximum attempts to remove a cgroup whose process has just exited.
const REMOVALS_MAX: usize = 100;

/// A cgroup (v1 or v2) with a memory limit.
#[derive(Debug)]
pub(crate) struct MemoryCgroup {
    group: PathBuf,
    /// The original cgroup of the harness process.
    home: PathBuf,
}

impl MemoryCgroup {
    /// Makes a group of this name.
    pub(crate) fn new(name: &str, bytes: u64) -> Result<Self> {
        let unified = Path::new(MOUNT).join("cgroup.controllers").exists();
        let (root, file) = if unified {
            let root = PathBuf::from(MOUNT);
            fs::write(root.join("cgroup.subtree_control"), "+memory")
                .context("cannot hand down the memory controller")?;
            (root, "memory.max")
        } else {
            (Path::new(MOUNT).join("memory"), "memory.limit_in_bytes")
        };
        let own = fs::read_to_string("/proc/self/cgroup")?;
        let controller = if unified { "" } else { "memory" };
        let path = own.lines().find_map(|line| {
            let mut fields = line.splitn(3, ':').skip(1);
            let is_it = fields.next()?.split(',').any(|name| name == controller);
            fields.next().filter(|_| is_it)
        });
        let home = root.join(path.unwrap_or_default().trim_start_matches('/'));
        let group = root.join(name);
        fs::create_dir(&group).with_context(|| format!("cannot make {}", group.display()))?;
        let cage = Self { group, home };
        fs::write(cage.group.join(file), bytes.to_string()).context("cannot limit memory")?;
        Ok(cage)
    }

    /// Does `work`, and whatever process it starts stays in the group.
    pub(crate) fn within<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<T> {
        enter(&self.group)?;
        let outcome = work();
        enter(&self.home)?;
        outcome
    }
}

fn enter(group: &Path) -> Result<()> {
    fs::write(group.join("cgroup.procs"), std::process::id().to_string())
        .with_context(|| format!("cannot enter {}", group.display()))
}

impl Drop for MemoryCgroup {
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

/// Lets a process that has just begun open `max` files, and no more whatever it tries.
pub(crate) fn limit_files(process: &Process, max: u64) -> Result<()> {
    linux::limit_open_files(i32::try_from(process.id())?, max).context("cannot limit files")
}

/// Lets this process open as many as it may.
pub(crate) fn open_many() -> Result<()> {
    let own = getrlimit(Resource::Nofile);
    let all = Rlimit {
        current: own.maximum,
        ..own
    };
    setrlimit(Resource::Nofile, all).context("cannot open more files")
}
