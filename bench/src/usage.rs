//! What processes cost, as the kernel accounts it.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result};
use rustix::time::{ClockId, clock_gettime};

/// The unit of `/proc/PID/stat` and `/proc/stat`: `USER_HZ`, a hundredth of a second wherever Linux runs.
const TICK: Duration = Duration::from_millis(10);

/// The processor time of a process, user and system.
///
/// # Errors
/// When it is gone.
pub fn of_process(id: u32) -> Result<Duration> {
    let path = format!("/proc/{id}/stat");
    let text = fs::read_to_string(&path).with_context(|| format!("no {path}"))?;
    process_time(&text).with_context(|| format!("no times in {path}"))
}

/// The name of the program may have anything in it; what counts is behind its last parenthesis.
fn process_time(stat: &str) -> Option<Duration> {
    let (_, fields) = stat.rsplit_once(") ")?;
    let mut times = fields.split(' ').skip(11);
    let mut next = || times.next()?.parse::<u32>().ok();
    Some(TICK * next()?.checked_add(next()?)?)
}

/// The open files and sockets of a process.
///
/// # Errors
/// When it is gone.
pub fn open_files(id: u32) -> Result<usize> {
    let path = format!("/proc/{id}/fd");
    Ok(fs::read_dir(&path)
        .with_context(|| format!("no {path}"))?
        .count())
}

/// The processor time of the calling thread.
///
/// # Errors
/// Never: a clock does not run backwards.
pub fn of_thread() -> Result<Duration> {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    Ok(Duration::try_from(time)?)
}

/// The processor time of everything on the machine.
///
/// # Errors
/// When there is no `/proc`.
pub fn of_machine() -> Result<Duration> {
    let text = fs::read_to_string("/proc/stat").context("no /proc/stat")?;
    machine_time(&text).context("no times in /proc/stat")
}

/// user, nice, system, idle, iowait, irq, softirq, steal: all but the two in which nobody worked.
fn machine_time(stat: &str) -> Option<Duration> {
    let line = stat.lines().next()?.strip_prefix("cpu ")?;
    let times = line.split_whitespace().map(|time| time.parse::<u64>().ok());
    let times: Vec<u64> = times.take(8).collect::<Option<_>>()?;
    let [user, nice, system, _, _, irq, softirq, steal] = times.try_into().ok()?;
    let ticks = user + nice + system + irq + softirq + steal;
    Some(Duration::from_millis(ticks * 10))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_whatever_the_program_is_called() {
        let stat = "7 (a) b (c) S 1 7 7 0 -1 4194560 9 0 0 0 250 50 0 0 20 0 1 0 5 6 7";
        assert_eq!(process_time(stat), Some(Duration::from_secs(3)));
        assert_eq!(process_time("7 (a"), None);
        let machine = "cpu  100 0 50 9999 9999 1 2 47 0 0\ncpu0 1 2 3\n";
        assert_eq!(machine_time(machine), Some(Duration::from_secs(2)));
    }
}
