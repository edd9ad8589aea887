//! The trace sampling ratio, and a deterministic sampler that applies it.

use std::fmt;
use std::str::FromStr;
use std::sync::atomic::{AtomicU64, Ordering};

use thiserror::Error;

/// 2^64 divided by the golden ratio. Its multiples spread evenly over `u64` (a Weyl sequence), so sampling is not
/// biased by periodic request patterns.
const STRIDE: u64 = 0x9E37_79B9_7F4A_7C15;

/// The fraction of operations to trace, from 0 to 1.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Ratio(f64);

impl Eq for Ratio {}

/// The string is not a number from 0 to 1.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error(
    "{0:?} is not a ratio; write a number from 0 to 1, for example 0.01 to trace one request in a hundred"
)]
pub struct ParseRatioError(String);

impl Ratio {
    /// Trace every operation.
    pub const ALL: Self = Self(1.0);

    /// Trace one operation in a hundred.
    pub const HUNDREDTH: Self = Self(0.01);
}

impl fmt::Display for Ratio {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl FromStr for Ratio {
    type Err = ParseRatioError;

    fn from_str(text: &str) -> Result<Self, ParseRatioError> {
        let part: Option<f64> = text.parse().ok();
        part.filter(|part| (0.0..=1.0).contains(part))
            .map(Self)
            .ok_or_else(|| ParseRatioError(text.chars().take(64).collect()))
    }
}

/// A deterministic, lock-free sampler that selects a fixed fraction of operations for tracing.
#[derive(Debug)]
pub struct Sampler {
    /// An operation is sampled if the next sequence value is below this threshold. `None` samples every operation.
    threshold: Option<u64>,
    sequence: AtomicU64,
}

impl Sampler {
    /// Creates a sampler that selects the fraction `ratio` of all operations.
    #[must_use]
    pub fn new(ratio: Ratio) -> Self {
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            clippy::cast_precision_loss,
            reason = "a part of the range; what the numbers lose is far less than one of a million"
        )]
        let below = (ratio.0 < 1.0).then_some((ratio.0 * u64::MAX as f64) as u64);
        Self {
            threshold: below,
            sequence: AtomicU64::new(0),
        }
    }

    /// Advances the sampler and returns whether the next operation should be traced.
    pub fn should_sample(&self) -> bool {
        self.threshold
            .is_none_or(|below| self.sequence.fetch_add(STRIDE, Ordering::Relaxed) < below)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(ratio: &str, of: usize) -> usize {
        let sampler = Sampler::new(ratio.parse().unwrap());
        (0..of).filter(|_| sampler.should_sample()).count()
    }

    #[test]
    fn sampled_fraction_matches_the_ratio() {
        assert_eq!(chosen("1", 1000), 1000);
        assert_eq!(chosen("0", 1000), 0);
        for (ratio, expected) in [("0.01", 1000_usize), ("0.5", 50_000), ("0.001", 100)] {
            let chosen = chosen(ratio, 100_000);
            assert!(chosen.abs_diff(expected) <= 2, "{ratio}: {chosen}");
        }
    }

    #[test]
    fn alternating_callers_are_sampled_equally() {
        let sampler = Sampler::new("0.1".parse().unwrap());
        let mut counts = [0_usize; 2];
        for turn in 0..20_000 {
            if sampler.should_sample() {
                counts[turn % 2] += 1;
            }
        }
        assert!(counts[0].abs_diff(counts[1]) < 10, "{counts:?}");
    }

    #[test]
    fn ratio_that_is_not_a_number_from_0_to_1_is_rejected() {
        for text in ["", "-0.1", "1.1", "NaN", "inf", "1%"] {
            let why = text.parse::<Ratio>().unwrap_err().to_string();
            assert!(why.contains("from 0 to 1"), "{why}");
        }
    }
}
