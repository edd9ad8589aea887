//! Approximate quantiles from a fixed-size log-linear histogram, with a relative error of at most 1/8.
//!
//! Apache's metrics providers keep samples instead. Buckets whose width grows with the value need no lock.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// Each value below this threshold has its own bucket.
const EXACT: u64 = 16;

/// Number of buckets per power of two, for values of `EXACT` and above.
const PER_OCTAVE: u64 = 8;

/// Exponent of the largest power of two that has buckets. Larger values fall into the last bucket.
const OCTAVE_MAX: u64 = 40;

/// Total number of buckets: 16 exact ones, plus 8 for each power of two from 2^4 to 2^40.
const LEN: usize = 16 + 37 * 8;

/// A lock-free log-linear histogram: the number of observations in each bucket.
#[derive(Debug)]
pub(super) struct Quantiles(Box<[AtomicU64]>);

impl Default for Quantiles {
    fn default() -> Self {
        Self((0..LEN).map(|_| AtomicU64::new(0)).collect())
    }
}

/// Returns the index of the bucket that contains `value`.
fn bucket(value: u64) -> u64 {
    if value < EXACT {
        return value;
    }
    let octave = u64::from(value.ilog2());
    if octave > OCTAVE_MAX {
        return LEN as u64 - 1;
    }
    let within = (value >> (octave - 3)) - PER_OCTAVE;
    EXACT + (octave - 4) * PER_OCTAVE + within
}

/// Returns the smallest value that falls into `bucket`.
fn floor(bucket: u64) -> u64 {
    if bucket < EXACT {
        return bucket;
    }
    let (octave, within) = ((bucket - EXACT) / PER_OCTAVE, (bucket - EXACT) % PER_OCTAVE);
    (PER_OCTAVE + within) << (octave + 1)
}

/// Returns the smallest value of the bucket that contains the quantile, or 0 without observations.
fn quantile(counts: impl Iterator<Item = u64> + Clone, per_mille: u64) -> u64 {
    let total: u64 = counts.clone().sum();
    let wanted = total.saturating_mul(per_mille).div_ceil(1000).max(1);
    let mut seen = 0;
    for (at, count) in (0..).zip(counts) {
        seen += count;
        if seen >= wanted {
            return floor(at);
        }
    }
    0
}

impl Quantiles {
    pub(super) fn observe(&self, value: u64, times: u64) {
        let at = usize::try_from(bucket(value)).unwrap_or(LEN - 1);
        if let Some(count) = self.0.get(at) {
            count.fetch_add(times, Relaxed);
        }
    }

    pub(super) fn count(&self) -> u64 {
        self.0.iter().map(|n| n.load(Relaxed)).sum()
    }

    pub(super) fn quantile(&self, per_mille: u64) -> u64 {
        quantile(self.0.iter().map(|n| n.load(Relaxed)), per_mille)
    }

    pub(super) fn distribution(&self) -> Distribution {
        Distribution(self.0.iter().map(|n| n.load(Relaxed)).collect())
    }

    pub(super) fn reset(&self) {
        for count in &self.0 {
            count.store(0, Relaxed);
        }
    }
}

/// A copy of the bucket counts of [`Quantiles`].
#[derive(Debug, Clone)]
pub(super) struct Distribution(Vec<u64>);

impl Distribution {
    /// Returns the observations since the copy `earlier`, or since the last reset if a count has fallen.
    pub(super) fn since(&self, earlier: &Self) -> Self {
        let pairs = self.0.iter().zip(&earlier.0);
        let added: Option<_> = pairs.map(|(now, then)| now.checked_sub(*then)).collect();
        added.map_or_else(|| self.clone(), Self)
    }

    pub(super) fn count(&self) -> u64 {
        self.0.iter().sum()
    }

    /// Returns the number of observations below `limit`. This is exact for a power of two.
    pub(super) fn count_below(&self, limit: u64) -> u64 {
        let below = (0..bucket(limit)).zip(&self.0);
        below.map(|(_, count)| count).sum()
    }

    pub(super) fn quantile(&self, per_mille: u64) -> u64 {
        quantile(self.0.iter().copied(), per_mille)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bucket_floor_is_within_one_eighth_of_value() {
        for value in (0..4096).chain((12..60).map(|n| (1_u64 << n) - 1)) {
            let low = floor(bucket(value));
            assert!(low <= value, "{value}");
            if value < 1 << 40 {
                assert!(value - low <= value / 8, "{value} in the bucket from {low}");
            }
            assert!(bucket(value) < LEN as u64, "{value}");
        }
    }

    #[test]
    fn median_and_p999_match_samples_and_reset_to_zero() {
        let quantiles = Quantiles::default();
        assert_eq!(quantiles.quantile(500), 0);
        for value in 1..=100 {
            quantiles.observe(value % 10, 1);
        }
        assert_eq!((quantiles.quantile(500), quantiles.quantile(999)), (4, 9));
        quantiles.reset();
        assert_eq!(quantiles.quantile(999), 0);
    }
}
