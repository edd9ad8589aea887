//! Time types. The core state machine has no clock: the IO shell that drives it passes the time with each input.

use std::time::Duration;

/// A monotonic timestamp: milliseconds since an arbitrary origin.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Mono(u64);

impl Mono {
    /// Creates the timestamp `ms` milliseconds after the origin.
    #[must_use]
    pub const fn from_ms(ms: u64) -> Self {
        Self(ms)
    }

    /// Milliseconds since the origin.
    #[must_use]
    pub const fn as_ms(self) -> u64 {
        self.0
    }

    /// Returns the timestamp `ms` milliseconds later, saturating on overflow.
    #[must_use]
    pub const fn plus(self, ms: u64) -> Self {
        Self(self.0.saturating_add(ms))
    }

    /// Returns the timestamp `ms` milliseconds earlier, saturating at the origin.
    pub(crate) const fn minus(self, ms: u64) -> Self {
        Self(self.0.saturating_sub(ms))
    }

    /// Returns the time elapsed since `earlier`, or zero if `earlier` is after `self`.
    #[must_use]
    pub const fn since(self, earlier: Self) -> Duration {
        Duration::from_millis(self.0.saturating_sub(earlier.0))
    }
}

/// The readings of both clocks at the moment an input is handled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Now {
    /// The monotonic clock, used for all timeouts and deadlines.
    pub mono: Mono,
    /// The wall clock in ms since the Unix epoch, used for transaction timestamps, session ids and the first epoch
    /// after a restore.
    pub wall_ms: i64,
}
