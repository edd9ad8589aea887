//! The seeded random number generator from which all choices of a run derive.
//!
//! It is ChaCha, whose output is stable across platforms and versions, so a recorded seed replays the same run.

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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_uniform_stays_in_range_and_often_yields_both_small_and_large_values() {
        let mut dice = Dice::new(1);
        let all: Vec<u64> = (0..1000).map(|_| dice.log_uniform(10, 10_000)).collect();
        assert!(all.iter().all(|n| (10..=10_000).contains(n)));
        assert!(all.iter().filter(|n| **n < 100).count() > 250);
        assert!(all.iter().filter(|n| **n > 1_000).count() > 250);
    }

    #[test]
    fn same_seed_yields_the_same_random_sequence() {
        let draw = |seed| {
            let mut dice = Dice::new(seed);
            (0..32).map(|_| dice.between(3, 900)).collect::<Vec<_>>()
        };
        assert_eq!(draw(7), draw(7));
        assert_ne!(draw(7), draw(8));
        assert!(draw(7).iter().all(|n| (3..=900).contains(n)));
    }
}
