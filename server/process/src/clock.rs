//! The process clock: monotonic time since startup and wall-clock time, in the form that the core receives with each
//! input.
//!
//! The core never reads a clock itself. Other modules of this crate also use `Instant` and `SystemTime` directly, for
//! example for timeouts.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use nix::time::{ClockId, clock_gettime};
use zk_core::{Mono, Now};

/// Converts a duration to whole milliseconds, without the 128-bit arithmetic of [`Duration::as_millis`].
#[must_use]
pub fn ms(time: Duration) -> u64 {
    let whole = time.as_secs().saturating_mul(1000);
    whole.saturating_add(u64::from(time.subsec_millis()))
}

/// Reads the monotonic clock. A write does so more than ten times, and the checked arithmetic of [`Instant`] costs more
/// than the reading. This must go through libc: in a static binary rustix finds no vDSO, and makes a system call each time.
fn monotonic_ns() -> u64 {
    let time = clock_gettime(ClockId::CLOCK_MONOTONIC).expect("every system has a monotonic clock");
    time.tv_sec().cast_unsigned() * 1_000_000_000 + time.tv_nsec().cast_unsigned()
}

fn wall_ms() -> i64 {
    let wall = SystemTime::now().duration_since(UNIX_EPOCH);
    i64::try_from(ms(wall.unwrap_or_default())).unwrap_or(i64::MAX)
}

/// One reading of the monotonic and wall clocks, shared by everything that happens in one step of the core.
#[derive(Debug, Clone, Copy)]
pub struct ClockReading {
    /// Time since the process started, at full resolution, for metrics and traces.
    pub elapsed: Duration,
    /// The monotonic and wall-clock time in milliseconds, as passed to the core.
    pub now: Now,
}

impl ClockReading {
    fn at(elapsed: Duration) -> Self {
        let now = Now {
            mono: Mono::from_ms(ms(elapsed)),
            wall_ms: wall_ms(),
        };
        Self { elapsed, now }
    }
}

/// A monotonic clock that counts from the start of the process. It also provides the wall-clock time.
#[derive(Debug, Clone, Copy)]
pub struct Clock {
    start_ns: u64,
    seed: u64,
}

impl Clock {
    /// Creates a clock whose monotonic time starts at zero now.
    #[must_use]
    pub fn start() -> Self {
        let wall = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        let mix = u64::try_from(wall.as_nanos() & u128::from(u64::MAX)).unwrap_or(1);
        Self {
            start_ns: monotonic_ns(),
            seed: mix ^ (u64::from(std::process::id()) << 40),
        }
    }

    /// Returns the current time in the form that the core receives with each input.
    #[must_use]
    pub fn now(self) -> Now {
        self.read().now
    }

    /// Reads the monotonic clock and the wall clock.
    pub fn read(self) -> ClockReading {
        ClockReading::at(self.elapsed())
    }

    /// Reads the monotonic clock. Reuses the wall-clock time of `last` if both readings fall in the same millisecond.
    pub fn read_after(self, last: ClockReading) -> ClockReading {
        let elapsed = self.elapsed();
        if ms(elapsed) == last.now.mono.as_ms() {
            return ClockReading { elapsed, ..last };
        }
        ClockReading::at(elapsed)
    }

    /// Returns the milliseconds since the process started.
    #[must_use]
    pub fn elapsed_ms(self) -> u64 {
        ms(self.elapsed())
    }

    /// Returns the time since the process started, at the system's full resolution.
    #[must_use]
    pub fn elapsed(self) -> Duration {
        Duration::from_nanos(monotonic_ns().saturating_sub(self.start_ns))
    }

    /// Converts the core's monotonic time `at` to an instant for tokio's timers.
    #[must_use]
    pub fn instant(self, at: Mono) -> tokio::time::Instant {
        let remaining = Duration::from_millis(at.as_ms()).saturating_sub(self.elapsed());
        tokio::time::Instant::from_std(Instant::now() + remaining)
    }

    /// Returns the current wall-clock time in Unix milliseconds.
    #[must_use]
    pub fn wall_ms(self) -> i64 {
        wall_ms()
    }

    /// Estimates the wall-clock time at the monotonic time `at`, in Unix milliseconds.
    #[must_use]
    pub fn wall_ms_at(self, at: Mono) -> i64 {
        let now = self.now();
        let signed = |mono: Mono| i64::try_from(mono.as_ms()).unwrap_or(i64::MAX);
        let ahead = signed(at).saturating_sub(signed(now.mono));
        now.wall_ms.saturating_add(ahead)
    }

    /// Returns this run's seed for jitter and ids. It mixes the start time and the process id, so it differs between starts.
    #[must_use]
    pub fn seed(self) -> u64 {
        self.seed
    }
}
