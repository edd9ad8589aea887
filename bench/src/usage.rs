//! Reads CPU time, context switches, open files and device statistics from the Linux kernel.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use rustix::fs::{major, minor};
use rustix::time::{ClockId, clock_gettime};

/// The time unit of `/proc/PID/stat` and `/proc/stat`: one `USER_HZ` tick, which is 10 ms on Linux.
const TICK: Duration = Duration::from_millis(10);

/// Returns the user plus system CPU time of a process.
///
/// The kernel has two lower bounds: the process total is rounded down to ticks, and the exact times of the threads omit
/// those that have exited. The larger one is returned.
///
/// # Errors
/// Fails if the process has exited.
pub fn process_cpu_time(id: u32) -> Result<Duration> {
    let path = format!("/proc/{id}/stat");
    let text = fs::read_to_string(&path).with_context(|| format!("no {path}"))?;
    let total = parse_process_time(&text).with_context(|| format!("no times in {path}"))?;
    let mut threads = Duration::ZERO;
    for thread in fs::read_dir(format!("/proc/{id}/task"))? {
        threads += Duration::from_nanos(schedstat(&thread?.path(), 0).unwrap_or_default());
    }
    Ok(total.max(threads))
}

/// Returns the CPU time of the JIT compiler threads of a JVM, or zero for another process.
///
/// # Errors
/// Fails if the process has exited.
pub fn compiler_cpu_time(id: u32) -> Result<Duration> {
    let mut time = Duration::ZERO;
    for thread in fs::read_dir(format!("/proc/{id}/task"))? {
        let thread = thread?.path();
        // HotSpot's names, such as `C2 CompilerThread0`, are cut to 15 characters.
        if fs::read_to_string(thread.join("comm")).is_ok_and(|name| name.contains(" CompilerThre"))
        {
            time += Duration::from_nanos(schedstat(&thread, 0).unwrap_or_default());
        }
    }
    Ok(time)
}

/// Returns the model of the machine's CPU, if the kernel names it.
#[must_use]
pub fn cpu_model() -> Option<String> {
    let text = fs::read_to_string("/proc/cpuinfo").ok()?;
    let line = text.lines().find(|line| line.starts_with("model name"))?;
    Some(line.split_once(':')?.1.trim().to_owned())
}

/// Reads one field of the scheduler's statistics from a thread's directory in `/proc`. `None` if the thread has exited, or
/// if the kernel keeps no such statistics.
fn schedstat(directory: &Path, field: usize) -> Option<u64> {
    let text = fs::read_to_string(directory.join("schedstat")).ok()?;
    text.split_whitespace().nth(field)?.parse().ok()
}

/// Returns the number of times that the running threads of a process were scheduled.
///
/// # Errors
/// Fails if the process has exited.
pub fn context_switches(id: u32) -> Result<u64> {
    let mut switches = 0;
    for thread in fs::read_dir(format!("/proc/{id}/task"))? {
        switches += schedstat(&thread?.path(), 2).unwrap_or_default();
    }
    Ok(switches)
}

/// Parses `utime + stime` from `/proc/PID/stat`. Fields are counted from the last parenthesis, because the command name
/// may contain any character.
fn parse_process_time(stat: &str) -> Option<Duration> {
    let (_, fields) = stat.rsplit_once(") ")?;
    let mut times = fields.split(' ').skip(11);
    let mut next = || times.next()?.parse::<u32>().ok();
    Some(TICK * next()?.checked_add(next()?)?)
}

/// Returns the number of open file descriptors of a process.
///
/// # Errors
/// Fails if the process has exited.
pub fn open_files(id: u32) -> Result<usize> {
    let path = format!("/proc/{id}/fd");
    Ok(fs::read_dir(&path)
        .with_context(|| format!("no {path}"))?
        .count())
}

/// Returns the CPU time of the calling thread.
///
/// # Errors
/// Does not fail in practice, because the clock is never negative.
pub fn thread_cpu_time() -> Result<Duration> {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    Ok(Duration::try_from(time)?)
}

/// Returns the busy CPU time of the whole machine, summed over all cores.
///
/// # Errors
/// Fails if `/proc/stat` cannot be read or parsed.
pub fn machine_cpu_time() -> Result<Duration> {
    let text = fs::read_to_string("/proc/stat").context("no /proc/stat")?;
    parse_machine_time(&text).context("no times in /proc/stat")
}

/// Sums the first eight CPU time fields of `/proc/stat`, except `idle` and `iowait`.
fn parse_machine_time(stat: &str) -> Option<Duration> {
    let line = stat.lines().next()?.strip_prefix("cpu ")?;
    let times = line.split_whitespace().map(|time| time.parse::<u64>().ok());
    let times: Vec<u64> = times.take(8).collect::<Option<_>>()?;
    let [user, nice, system, _, _, irq, softirq, steal] = times.try_into().ok()?;
    let ticks = user + nice + system + irq + softirq + steal;
    Some(Duration::from_millis(ticks * 10))
}

/// A block device, identified by the file of its statistics.
#[derive(Debug)]
pub struct Device(PathBuf);

/// The writes that a block device has completed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct DeviceWrites {
    /// Bytes written.
    pub bytes: u64,
    /// Write requests, without the empty ones that only flush the device's cache.
    pub operations: u64,
}

impl Device {
    /// Finds the device of the file system that holds `path`. `None` if it has none, as tmpfs and FUSE.
    ///
    /// # Errors
    /// Fails if `path` does not exist.
    pub fn of(path: &Path) -> Result<Option<Self>> {
        let number = fs::metadata(path)?.dev();
        let file = PathBuf::from(format!(
            "/sys/dev/block/{}:{}/stat",
            major(number),
            minor(number)
        ));
        Ok(file.exists().then_some(Self(file)))
    }

    /// Reads the device's counters.
    ///
    /// # Errors
    /// Fails if the device is gone.
    pub fn writes(&self) -> Result<DeviceWrites> {
        let text = fs::read_to_string(&self.0)?;
        parse_device_writes(&text).with_context(|| format!("no writes in {}", self.0.display()))
    }
}

impl DeviceWrites {
    /// The writes between `earlier` and these counters.
    #[must_use]
    pub fn since(self, earlier: Self) -> Self {
        Self {
            bytes: self.bytes.saturating_sub(earlier.bytes),
            operations: self.operations.saturating_sub(earlier.operations),
        }
    }
}

/// Parses a device's `stat` file, in which a sector has 512 bytes and a flush also counts as a write.
fn parse_device_writes(stat: &str) -> Option<DeviceWrites> {
    let field = |at| stat.split_whitespace().nth(at)?.parse::<u64>().ok();
    let (writes, sectors, flushes) = (field(4)?, field(6)?, field(15)?);
    Some(DeviceWrites {
        bytes: sectors * 512,
        operations: writes.saturating_sub(flushes),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn device_writes_are_counted_in_bytes_and_without_flushes() {
        let stat = "  9 0 72 1  30 5 16 4  0 3 5  0 0 0 0  10 2\n";
        let (bytes, operations) = (16 * 512, 20);
        assert_eq!(
            parse_device_writes(stat),
            Some(DeviceWrites { bytes, operations })
        );
    }

    #[test]
    fn cpu_times_are_parsed_even_with_parentheses_in_the_process_name() {
        let stat = "7 (a) b (c) S 1 7 7 0 -1 4194560 9 0 0 0 250 50 0 0 20 0 1 0 5 6 7";
        assert_eq!(parse_process_time(stat), Some(Duration::from_secs(3)));
        assert_eq!(parse_process_time("7 (a"), None);
        let machine = "cpu  100 0 50 9999 9999 1 2 47 0 0\ncpu0 1 2 3\n";
        assert_eq!(parse_machine_time(machine), Some(Duration::from_secs(2)));
    }
}
