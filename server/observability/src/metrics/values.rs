//! Lock-free metric primitives: counters, gauges, summaries and size statistics.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use quorate_process::clock::ms;

use super::histogram::Buckets;
use super::quantiles::{Distribution, Quantiles};

/// Number of buckets in the histogram of a summary. Their bounds double from 1 ms to about a minute.
const BUCKETS: u32 = 17;

/// An atomic counter that only increases, unless it is reset.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    /// Increments the counter by one.
    pub fn inc(&self) {
        self.add(1);
    }

    /// Increments the counter by `n`.
    pub fn add(&self, n: u64) {
        self.0.fetch_add(n, Relaxed);
    }

    /// Returns the current count.
    #[must_use]
    pub fn value(&self) -> u64 {
        self.0.load(Relaxed)
    }

    /// Resets the counter to zero.
    pub fn reset(&self) {
        self.0.store(0, Relaxed);
    }
}

/// An enum whose variants are the values of a metric label.
pub trait LabelValue: Copy + PartialEq + 'static {
    /// The name of the metric label.
    const LABEL: &'static str;
    /// All values of the label, in export order.
    const ALL: &'static [Self];
    /// Returns this variant's label value.
    fn name(self) -> &'static str;
}

/// A counter family with one counter for each value of the label `K`.
#[derive(Debug)]
pub struct LabelledCounter<K>(Vec<(K, Counter)>);

impl<K: LabelValue> Default for LabelledCounter<K> {
    fn default() -> Self {
        let kinds = K::ALL.iter();
        Self(kinds.map(|kind| (*kind, Counter::default())).collect())
    }
}

impl<K: LabelValue> LabelledCounter<K> {
    /// Increments the counter for the label value `kind`.
    pub fn count(&self, kind: K) {
        if let Some(counter) = self.counter(kind) {
            counter.inc();
        }
    }

    pub(super) fn value(&self, kind: K) -> u64 {
        self.counter(kind).map_or(0, Counter::value)
    }

    fn counter(&self, kind: K) -> Option<&Counter> {
        let found = self.0.iter().find(|(k, _)| *k == kind);
        found.map(|(_, counter)| counter)
    }

    /// Iterates over the label values and their counters.
    pub fn iter(&self) -> impl Iterator<Item = (&'static str, &Counter)> {
        self.0.iter().map(|(kind, counter)| (kind.name(), counter))
    }
}

/// Tracks the last, minimum and maximum of a series of sizes.
#[derive(Debug, Default)]
pub struct SizeStats {
    /// The last size plus one, so that 0 means "no observation yet". `min` and `max` use the same encoding.
    last: AtomicU64,
    min: AtomicU64,
    max: AtomicU64,
}

impl SizeStats {
    /// Records a size. Concurrent calls are safe, but can lose an update of the minimum.
    pub fn observe(&self, size: u64) {
        let shifted = size.saturating_add(1);
        self.last.store(shifted, Relaxed);
        if shifted > self.max.load(Relaxed) {
            self.max.fetch_max(shifted, Relaxed);
        }
        let min = self.min.load(Relaxed);
        if min == 0 || shifted < min {
            self.min.store(shifted, Relaxed);
        }
    }

    /// Returns `[last, min, max]`. Each is -1 before the first observation.
    #[must_use]
    pub fn values(&self) -> [i64; 3] {
        [&self.last, &self.min, &self.max]
            .map(|n| i64::try_from(n.load(Relaxed)).unwrap_or(i64::MAX) - 1)
    }

    /// Discards all observations.
    pub fn reset(&self) {
        for n in [&self.last, &self.min, &self.max] {
            n.store(0, Relaxed);
        }
    }
}

/// An atomic gauge: a value that can increase and decrease.
#[derive(Debug, Default)]
pub struct Gauge(AtomicU64);

impl Gauge {
    /// Sets the gauge to `n`.
    pub fn set(&self, n: u64) {
        self.0.store(n, Relaxed);
    }

    /// Returns the gauge's current value.
    #[must_use]
    pub fn value(&self) -> u64 {
        self.0.load(Relaxed)
    }
}

/// A non-atomic aggregate of one thread's observations, to be merged into a [`Summary`].
#[derive(Debug, Default, Clone, Copy)]
pub(super) struct Totals {
    pub(super) count: u64,
    pub(super) sum: u64,
    pub(super) min: u64,
    pub(super) max: u64,
    pub(super) last: u64,
}

impl Totals {
    /// Creates totals for `count` values of which only the sum is known. The mean stands in for min, max and last.
    pub(super) fn with_sum(sum: u64, count: u64) -> Self {
        Self {
            sum,
            ..Self::repeated(sum / count.max(1), count)
        }
    }

    /// Creates totals for `count` observations of the same `value`.
    pub(super) fn repeated(value: u64, count: u64) -> Self {
        Self {
            count,
            sum: value * count,
            min: value,
            max: value,
            last: value,
        }
    }

    pub(super) fn observe(&mut self, value: u64) {
        self.min = if self.count == 0 {
            value
        } else {
            self.min.min(value)
        };
        self.max = self.max.max(value);
        self.count += 1;
        self.sum += value;
        self.last = value;
    }
}

/// A lock-free summary of observed values: count, sum, minimum, maximum and approximate quantiles.
#[derive(Debug)]
pub struct Summary {
    sum: AtomicU64,
    min: AtomicU64,
    max: AtomicU64,
    quantiles: Quantiles,
}

impl Default for Summary {
    fn default() -> Self {
        Self {
            sum: AtomicU64::new(0),
            min: AtomicU64::new(u64::MAX),
            max: AtomicU64::new(0),
            quantiles: Quantiles::default(),
        }
    }
}

impl Summary {
    /// Records one value.
    pub fn observe(&self, value: u64) {
        self.update_totals(value, value, value);
        self.quantiles.observe(value, 1);
    }

    /// Merges a batch of observations. The quantiles treat each value in the batch as the batch's mean.
    pub(super) fn add(&self, totals: &Totals) {
        if let Some(mean) = totals.sum.checked_div(totals.count) {
            self.update_totals(totals.sum, totals.min, totals.max);
            self.quantiles.observe(mean, totals.count);
        }
    }

    /// Updates the sum, minimum and maximum. Skips needless writes, because most values are 0 ms and no new extreme,
    /// and an atomic load is much cheaper than an atomic update.
    fn update_totals(&self, sum: u64, min: u64, max: u64) {
        if sum > 0 {
            self.sum.fetch_add(sum, Relaxed);
        }
        if min < self.min.load(Relaxed) {
            self.min.fetch_min(min, Relaxed);
        }
        if max > self.max.load(Relaxed) {
            self.max.fetch_max(max, Relaxed);
        }
    }

    /// Returns the approximate quantile at `per_mille` (500 is the median), or 0 before the first observation.
    #[must_use]
    pub fn quantile(&self, per_mille: u64) -> u64 {
        self.quantiles.quantile(per_mille)
    }

    pub(super) fn distribution(&self) -> Distribution {
        self.quantiles.distribution()
    }

    /// Returns a summary of milliseconds as a histogram. The summary's own quantiles cover all time since the start,
    /// whereas Prometheus can compute those of any period from buckets.
    pub(super) fn buckets(&self) -> Buckets {
        let distribution = self.distribution();
        // Durations are rounded down, so exactly those below a bound are recorded below it.
        let bucket = |bound_ms: u64| (bound_ms * 1000, distribution.count_below(bound_ms));
        Buckets {
            cumulative: (0..BUCKETS).map(|power| bucket(1 << power)).collect(),
            count: distribution.count(),
            sum_us: self.sum().saturating_mul(1000),
        }
    }

    /// Discards all observations.
    pub fn reset(&self) {
        self.sum.store(0, Relaxed);
        self.min.store(u64::MAX, Relaxed);
        self.max.store(0, Relaxed);
        self.quantiles.reset();
    }

    /// Records a duration in whole milliseconds.
    pub fn observe_ms(&self, took: Duration) {
        self.observe(ms(took));
    }

    /// Returns the number of observations.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.quantiles.count()
    }

    /// Returns the sum of all observed values.
    #[must_use]
    pub fn sum(&self) -> u64 {
        self.sum.load(Relaxed)
    }

    /// Returns the smallest observed value, or 0 before the first observation.
    #[must_use]
    pub fn min(&self) -> u64 {
        Some(self.min.load(Relaxed))
            .filter(|n| *n != u64::MAX)
            .unwrap_or(0)
    }

    /// Returns the largest observed value, or 0 before the first observation.
    #[must_use]
    pub fn max(&self) -> u64 {
        self.max.load(Relaxed)
    }

    /// Formats the mean with one to four decimal places, as Apache does.
    #[must_use]
    pub fn mean_text(&self) -> String {
        let (count, sum) = (u128::from(self.count()), u128::from(self.sum()));
        let scaled = (sum * 10_000 + count / 2).checked_div(count).unwrap_or(0);
        let text = format!("{}.{:04}", scaled / 10_000, scaled % 10_000);
        let short = text.trim_end_matches('0');
        if short.ends_with('.') {
            format!("{short}0")
        } else {
            short.to_owned()
        }
    }
}

/// Formats a number of millionths as a decimal with one to six places: 20000 becomes `0.02`.
pub(super) fn format_millionths(millionths: u64) -> String {
    let text = format!("{}.{:06}", millionths / 1_000_000, millionths % 1_000_000);
    let short = text.trim_end_matches('0');
    if short.ends_with('.') {
        format!("{short}0")
    } else {
        short.to_owned()
    }
}

/// Accumulates the total duration of outages, such as periods without a leader.
#[derive(Debug)]
pub struct OutageTimer {
    /// Total duration of the finished outages, in ms.
    finished_ms: AtomicU64,
    /// Start of the current outage, in ms since process start; [`u64::MAX`] if there is no outage.
    since_ms: AtomicU64,
}

impl Default for OutageTimer {
    fn default() -> Self {
        Self {
            finished_ms: AtomicU64::new(0),
            since_ms: AtomicU64::new(u64::MAX),
        }
    }
}

impl OutageTimer {
    /// Starts an outage at `now_ms`, unless one is already in progress.
    pub fn begin(&self, now_ms: u64) {
        if self.since_ms.load(Relaxed) == u64::MAX {
            self.since_ms.store(now_ms, Relaxed);
        }
    }

    /// Ends the current outage and returns its duration in ms, or `None` if there is none. Must not run concurrently
    /// with itself or with [`Self::begin`].
    pub fn end(&self, now_ms: u64) -> Option<u64> {
        let since = self.since_ms.load(Relaxed);
        if since == u64::MAX {
            return None;
        }
        let took = now_ms.saturating_sub(since);
        self.finished_ms.fetch_add(took, Relaxed);
        self.since_ms.store(u64::MAX, Relaxed);
        Some(took)
    }

    /// Returns the total outage time up to `now_ms`, including the current outage, in ms.
    #[must_use]
    pub fn total_ms(&self, now_ms: u64) -> u64 {
        let since = self.since_ms.load(Relaxed).min(now_ms);
        self.finished_ms.load(Relaxed) + (now_ms - since)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summary_of_milliseconds_has_exact_histogram_buckets() {
        let summary = Summary::default();
        for us in [0, 999, 1000, 1999, 31_999, 32_000, 70_000_000] {
            summary.observe_ms(Duration::from_micros(us));
        }
        let buckets = summary.buckets();
        assert_eq!(buckets.cumulative[..2], [(1000, 2), (2000, 4)]);
        assert_eq!(buckets.cumulative[5..7], [(32_000, 5), (64_000, 6)]);
        assert_eq!(buckets.cumulative.last(), Some(&(65_536_000, 6)));
        assert_eq!((buckets.count, buckets.sum_us), (7, 70_065_000));
    }

    #[test]
    fn outage_total_includes_ongoing_outage() {
        let absence = OutageTimer::default();
        assert_eq!((absence.total_ms(50), absence.end(50)), (0, None));
        absence.begin(100);
        absence.begin(150);
        assert_eq!(absence.total_ms(180), 80);
        assert_eq!(absence.end(200), Some(100));
        absence.begin(300);
        assert_eq!((absence.total_ms(300), absence.total_ms(310)), (100, 110));
    }

    #[test]
    fn ratio_in_millionths_is_formatted_as_decimal_fraction() {
        for (millionths, text) in [(0, "0.0"), (20_000, "0.02"), (1_000_000, "1.0")] {
            assert_eq!(format_millionths(millionths), text);
        }
    }

    #[test]
    fn size_stats_are_minus_one_without_samples() {
        let sizes = SizeStats::default();
        assert_eq!(sizes.values(), [-1, -1, -1]);
        for size in [5, 0, 3] {
            sizes.observe(size);
        }
        assert_eq!(sizes.values(), [3, 0, 5]);
        sizes.reset();
        assert_eq!(sizes.values(), [-1, -1, -1]);
    }

    #[test]
    fn mean_is_formatted_with_up_to_four_decimals_as_in_apache() {
        let summary = Summary::default();
        assert_eq!(summary.mean_text(), "0.0");
        for value in [1, 2, 2] {
            summary.observe(value);
        }
        assert_eq!(summary.mean_text(), "1.6667");
        summary.observe(3);
        assert_eq!(summary.mean_text(), "2.0");
        assert_eq!(
            (summary.min(), summary.max(), summary.count(), summary.sum()),
            (1, 3, 4, 8)
        );
    }
}
