//! The seeded random number generator from which all choices of a run derive.

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng as _, SeedableRng};

/// A seeded random number generator. All randomness in a run comes from instances of this type.
#[derive(Debug)]
pub(crate) struct Dice(ChaCha8Rng);

impl Dice {
    pub(crate) fn new(seed: u64) -> Self {
        Self(ChaCha8Rng::seed_from_u64(seed))
    }

    /// Returns a uniformly distributed number in `low..=high`.
    pub(crate) fn between(&mut self, low: u64, high: u64) -> u64 {
        debug_assert!(low <= high, "{low}..={high}");
        low + self.0.next_u64() % (high - low + 1)
    }

    /// Returns an approximately log-uniform number in `low..=high`: each doubling is equally likely.
    pub(crate) fn log_uniform(&mut self, low: u64, high: u64) -> u64 {
        let from = low << self.between(0, u64::from((high / low).ilog2()));
        self.between(from, high.min(from * 2))
    }

    /// Returns a random number in `0..n`, or 0 if `n` is 0.
    pub(crate) fn below(&mut self, n: usize) -> usize {
        let n = u64::try_from(n).unwrap_or(u64::MAX).max(1);
        usize::try_from(self.0.next_u64() % n).unwrap_or(0)
    }

    /// Returns true with a probability of `percent` in 100.
    pub(crate) fn percent(&mut self, percent: u64) -> bool {
        self.0.next_u64() % 100 < percent
    }

    /// Returns true with a probability of `n` in 1000.
    pub(crate) fn per_mille(&mut self, n: u64) -> bool {
        self.0.next_u64() % 1000 < n
    }

    /// Returns a random element of `items`, or `None` if it is empty.
    pub(crate) fn pick<T: Copy>(&mut self, items: &[T]) -> Option<T> {
        items.get(self.below(items.len())).copied()
    }
}
