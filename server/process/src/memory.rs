//! Detects the memory limit of this process and divides it into budgets.
//!
//! The tree and its snapshot need the most memory, and their size is up to the users. Memory that clients can make the
//! server hold gets small budgets: an eighth each for one reply, incoming requests and watches, and less for
//! sessions and the committed log. Slow clients may together keep three times the largest reply alive. The disk backlog and the
//! send queues to other servers have separate limits. The queues shrink when little memory is free (`memory/pressure.rs`).

pub mod pressure;

use std::path::Path;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use quorate_settings::{MemoryLimits, Settings};
use zk_core::HistoryLimits;

/// Maximum size of the in-memory committed log, in bytes. A learner that is further behind is synchronized from disk.
const HISTORY_MAX: u64 = 8 << 20;

/// Maximum bytes queued for one peer: a few seconds at full network speed. A learner that is further behind catches up
/// faster by synchronizing again.
const LINK_MAX: u64 = 256 << 20;

/// Maximum bytes of transactions queued for the disk.
const DISK_BACKLOG_MAX: u64 = 256 << 20;

/// The memory limit in bytes to assume if neither `/proc` nor a cgroup reports one.
const FALLBACK_MEMORY: u64 = 1 << 30;

/// The memory limit of this process in bytes, detected on first use.
static MEMORY: LazyLock<AtomicU64> =
    LazyLock::new(|| read_limit().unwrap_or(FALLBACK_MEMORY).into());

/// Interval at which the limit is read again, because a container can be resized in place.
const LIMIT_INTERVAL: Duration = Duration::from_secs(2);

/// Bytes of memory per permitted session, which yields the default session limit. A session takes a few hundred bytes,
/// but its connection takes much more.
const PER_SESSION: u64 = 8 * 1024;

/// Returns the memory limit of this process in bytes: that of its cgroup, or the machine's memory.
#[must_use]
pub fn limit_bytes() -> u64 {
    MEMORY.load(Relaxed)
}

/// Keeps [`limit_bytes`] up to date.
pub async fn watch_limit() {
    loop {
        tokio::time::sleep(LIMIT_INTERVAL).await;
        if let Ok(Some(bytes)) = tokio::task::spawn_blocking(read_limit).await
            && MEMORY.swap(bytes, Relaxed) != bytes
        {
            tracing::info!("the memory limit is now {} MiB", bytes >> 20);
        }
    }
}

fn read_limit() -> Option<u64> {
    detect_memory_limit(Path::new("/proc"), Path::new("/sys/fs/cgroup"))
}

/// Returns the size in bytes of the largest snapshot that a running server will restore. By the end of a restore, the
/// data is in memory twice.
pub fn restore_bytes() -> u64 {
    (limit_bytes() / 4).min(pressure::queue_bytes() / 4 * 3)
}

/// Returns the limits, in transactions and in bytes, of the in-memory committed log.
pub fn history_limits(s: &Settings) -> HistoryLimits {
    let bytes = MemoryBudgets::for_process(&s.limits.memory).history_bytes;
    HistoryLimits {
        len: s.history_len,
        concurrent_snapshots: s.concurrent_snapshots,
        bytes: usize::try_from(bytes).unwrap_or(usize::MAX),
    }
}

/// The memory budgets for queues, watches and sessions, derived from the memory limit of the process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemoryBudgets {
    /// Maximum bytes of one reply, and a third of the memory for all slow clients.
    pub replies_bytes: u64,
    /// Maximum bytes of requests that wait for the server.
    pub requests_bytes: u64,
    /// Maximum bytes used by watches.
    pub watches_bytes: u64,
    /// Maximum number of sessions.
    pub sessions: u64,
    /// Maximum bytes of the in-memory committed log, from which reconnecting learners are synchronized.
    pub history_bytes: u64,
    /// Maximum bytes of transactions queued for the disk.
    pub disk_backlog_bytes: u64,
    /// Maximum bytes of packets queued for one peer. A whole DIFF must fit, which can reach a third of the snapshot
    /// size.
    pub link_bytes: u64,
}

impl MemoryBudgets {
    /// Computes the budgets from the memory limit of this process. Limits in `settings` override the computed values.
    #[must_use]
    pub fn for_process(settings: &MemoryLimits) -> Self {
        Self::for_memory(settings, limit_bytes())
    }

    fn for_memory(settings: &MemoryLimits, memory: u64) -> Self {
        let eighth = memory / 8;
        Self {
            replies_bytes: settings.replies_bytes.unwrap_or(eighth),
            requests_bytes: eighth,
            watches_bytes: settings.watches_bytes.unwrap_or(eighth),
            sessions: settings.sessions.unwrap_or(memory / PER_SESSION),
            history_bytes: (memory / 128).min(HISTORY_MAX),
            disk_backlog_bytes: eighth.min(DISK_BACKLOG_MAX),
            link_bytes: (memory / 3).min(LINK_MAX),
        }
    }
}

/// Returns the smaller of the machine's memory and the limits of this process's cgroups. Checks both cgroup v1 and v2,
/// because a machine may use both.
fn detect_memory_limit(proc: &Path, groups: &Path) -> Option<u64> {
    let own = std::fs::read_to_string(proc.join("self/cgroup")).unwrap_or_default();
    let limits = own.lines().filter_map(|line| {
        let (_, line) = line.split_once(':')?;
        let (controllers, path) = line.split_once(':')?;
        let path = path.trim_start_matches('/');
        if controllers.is_empty() {
            return lowest_cgroup_limit(groups, path, "memory.max");
        }
        let is_memory = controllers.split(',').any(|name| name == "memory");
        let root = groups.join("memory");
        is_memory.then(|| lowest_cgroup_limit(&root, path, "memory.limit_in_bytes"))?
    });
    limits.chain(machine_memory(proc)).min()
}

fn machine_memory(proc: &Path) -> Option<u64> {
    let text = std::fs::read_to_string(proc.join("meminfo")).ok()?;
    let line = text.lines().find_map(|l| l.strip_prefix("MemTotal:"))?;
    let kib: u64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    Some(kib * 1024)
}

/// Returns the lowest limit of the cgroup `path` and its ancestors. Missing directories are skipped: a container may
/// see the host's cgroup path while only its own cgroup is mounted, as the root.
fn lowest_cgroup_limit(root: &Path, path: &str, file: &str) -> Option<u64> {
    let group = root.join(path);
    let up = group.ancestors().take_while(|dir| dir.starts_with(root));
    let limits = up.filter_map(|dir| {
        let text = std::fs::read_to_string(dir.join(file)).ok()?;
        text.trim().parse::<u64>().ok()
    });
    limits.min()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    const UNSET: MemoryLimits = MemoryLimits {
        replies_bytes: None,
        watches_bytes: None,
        sessions: None,
    };

    fn reported(own: &str, files: &[(&str, &str)]) -> Option<u64> {
        let dir = tempfile::tempdir().unwrap();
        let (proc, groups) = (dir.path().join("proc"), dir.path().join("groups"));
        fs::create_dir_all(proc.join("self")).unwrap();
        fs::write(proc.join("self/cgroup"), own).unwrap();
        fs::write(
            proc.join("meminfo"),
            "MemTotal:    8000 kB\nMemFree: 1 kB\n",
        )
        .unwrap();
        for (path, text) in files {
            let path = groups.join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        detect_memory_limit(&proc, &groups)
    }

    #[test]
    fn memory_limit_is_smallest_in_cgroup_hierarchy() {
        assert_eq!(reported("", &[]), Some(8_192_000));
        let two = [
            ("pod/memory.max", "5000\n"),
            ("pod/box/memory.max", "max\n"),
        ];
        assert_eq!(reported("0::/pod/box\n", &two), Some(5000));
        let one = [
            ("memory/memory.limit_in_bytes", "9223372036854771712\n"),
            ("memory/a/memory.limit_in_bytes", "7000\n"),
            ("memory/a/b/memory.limit_in_bytes", "6000\n"),
        ];
        assert_eq!(
            reported("4:cpu:/x\n3:memory:/a/b\n0::/\n", &one),
            Some(6000)
        );
        assert_eq!(reported("4:cpu:/x\n3:memory:/\n", &one), Some(8_192_000));
        // In a container, `/proc/self/cgroup` can show the host's path while the container's cgroup is mounted as the
        // root.
        let inner = [("memory.max", "4000\n")];
        assert_eq!(reported("0::/system/box-1\n", &inner), Some(4000));
    }

    #[test]
    fn default_budgets_use_under_half_of_memory_and_settings_override_them() {
        let memory = 512 << 20;
        let all = MemoryBudgets::for_memory(&UNSET, memory);
        assert_eq!((all.replies_bytes, all.sessions), (64 << 20, 65_536));
        let used = all.replies_bytes + all.requests_bytes + all.watches_bytes + memory / 16;
        let used = used + all.history_bytes;
        assert!(used < memory / 2);
        assert_eq!(
            MemoryBudgets::for_memory(&UNSET, 64 << 30).history_bytes,
            HISTORY_MAX
        );
        let set = MemoryLimits {
            replies_bytes: Some(1),
            watches_bytes: Some(2),
            sessions: Some(3),
        };
        let all = MemoryBudgets::for_memory(&set, memory);
        assert_eq!(
            (all.replies_bytes, all.watches_bytes, all.sessions),
            (1, 2, 3)
        );
        assert!(MemoryBudgets::for_process(&UNSET).sessions > 1000);
    }
}
