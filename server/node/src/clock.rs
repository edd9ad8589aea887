//! The only place of this crate that asks what time it is.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use zk_core::{Mono, Now};

/// Whole milliseconds, without the 128-bit arithmetic of [`Duration::as_millis`].
#[must_use]
pub fn ms(time: Duration) -> u64 {
    let whole = time.as_secs().saturating_mul(1000);
    whole.saturating_add(u64::from(time.subsec_millis()))
}

fn wall_ms() -> i64 {
    let wall = SystemTime::now().duration_since(UNIX_EPOCH);
    i64::try_from(ms(wall.unwrap_or_default())).unwrap_or(i64::MAX)
}

/// One reading of the clocks, for all that happens in a step of the core.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Reading {
    /// Time since the start, for metrics and traces.
    pub(crate) elapsed: Duration,
    /// The same for the core.
    pub(crate) now: Now,
}

impl Reading {
    fn at(elapsed: Duration) -> Self {
        let now = Now {
            mono: Mono::from_ms(ms(elapsed)),
            wall_ms: wall_ms(),
        };
        Self { elapsed, now }
    }
}

/// Measures from the start of the process.
#[derive(Debug, Clone, Copy)]
pub struct Clock {
    start: Instant,
}

impl Clock {
    /// Starts at zero.
    #[must_use]
    pub fn start() -> Self {
        Self {
            start: Instant::now(),
        }
    }

    /// What the core gets with an input.
    #[must_use]
    pub fn now(self) -> Now {
        self.read().now
    }

    /// Reads both clocks.
    pub(crate) fn read(self) -> Reading {
        Reading::at(self.elapsed())
    }

    /// Reads the monotonic clock, and the time of day only if a millisecond has begun since `last`.
    pub(crate) fn read_after(self, last: Reading) -> Reading {
        let elapsed = self.elapsed();
        if ms(elapsed) == last.now.mono.as_ms() {
            return Reading { elapsed, ..last };
        }
        Reading::at(elapsed)
    }

    /// Milliseconds since the start.
    #[must_use]
    pub fn elapsed_ms(self) -> u64 {
        ms(self.elapsed())
    }

    /// Time since the start, as fine as the system has it.
    #[must_use]
    pub fn elapsed(self) -> Duration {
        self.start.elapsed()
    }

    /// The moment `at` as the runtime's timers want it.
    #[must_use]
    pub fn instant(self, at: Mono) -> tokio::time::Instant {
        tokio::time::Instant::from_std(self.start + Duration::from_millis(at.as_ms()))
    }

    /// The wall's time now, epoch ms.
    #[must_use]
    pub fn wall_ms(self) -> i64 {
        wall_ms()
    }

    /// The wall's time at `at` as far as it can be foreseen, epoch ms.
    #[must_use]
    pub fn wall_ms_at(self, at: Mono) -> i64 {
        let now = self.now();
        let signed = |mono: Mono| i64::try_from(mono.as_ms()).unwrap_or(i64::MAX);
        let ahead = signed(at).saturating_sub(signed(now.mono));
        now.wall_ms.saturating_add(ahead)
    }

    /// A number that differs from one start to the next, for jitter and session ids.
    #[must_use]
    pub fn seed(self) -> u64 {
        let wall = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        let mix = u64::try_from(wall.as_nanos() & u128::from(u64::MAX)).unwrap_or(1);
        mix ^ (u64::from(std::process::id()) << 40)
    }
}
